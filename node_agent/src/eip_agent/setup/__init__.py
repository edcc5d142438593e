"""`eip-agent setup`: gives a running cluster's addresses to the arbiter, or takes them back."""
