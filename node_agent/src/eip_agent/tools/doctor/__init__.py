"""`eip-agent doctor`: check whether this node is ready for a failover, without changing anything.

`main` runs the checks and prints the results. Each check returns or yields `findings.Finding`
records.
"""
