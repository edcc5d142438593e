"""The reconciler, a Lambda function that checks every cluster once a minute.

The reconciler compares the stored state with EC2, sends alerts about problems, and resumes stalled
moves. It does not move floating IPs itself, but hands each move to the arbitration function.
"""
