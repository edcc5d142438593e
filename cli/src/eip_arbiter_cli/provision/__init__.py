"""Reads and changes a cluster's tags, IAM policies and agents, for `join` and `remove`.

Start with `account`, which collects the planned changes, and applies them after a confirmation.
"""
