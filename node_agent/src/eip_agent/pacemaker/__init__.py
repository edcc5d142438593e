"""Everything that knows Pacemaker or Corosync."""
