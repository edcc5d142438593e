"""Runs once for each change of a cluster: `leave`, `remove-node` and `remove-ip`.

`cluster`, `node` and `ip` each have one command with its options. Start with `ip`.
"""
