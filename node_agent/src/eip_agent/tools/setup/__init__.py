"""The `eip-agent setup` command, which configures Pacemaker and Corosync to use the arbiter."""
