"""Runs once: `eip-agent setup --leave`, which restores the movers.

plan: What remains to be done, and the reasons to refuse. Start reading here.
restoring: Brings the saved definitions up to date.
farewell: Sends the node's last report.
"""
