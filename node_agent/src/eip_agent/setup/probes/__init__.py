"""Runs once before a swap, to test the new resource agent.

monitor: Runs the agent's monitor on this node. Start reading here.
peers: Has the other nodes run the tests too.
ec2_checks: Asks EC2 whether a restored agent could move its IP.
callers: Calls EC2 without the fallback's permissions.
"""
