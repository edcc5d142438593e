"""The reconciler, a Lambda function that checks every cluster once a minute.

The reconciler compares the stored state with EC2, sends alerts about problems, and retries stalled
moves. To move a floating IP, the reconciler calls the `arbitration` package in its own process.
"""
