"""The agent's integration with Pacemaker and Corosync. `source` is the daemon's entry point."""
