"""`eip-agent setup`."""
