"""`eip-agent doctor`."""
