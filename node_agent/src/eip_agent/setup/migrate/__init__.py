"""Runs once: `eip-agent setup`, which replaces the movers.

plan: What remains to be done. Start reading here.
checks: The reasons not to set up a cluster. Add a new check here, and call it in `plan`,
        or in `eip_agent.setup.command` if it needs Pacemaker's tools.
replacements: Which resource gets which agent.
review: Which findings the operator accepts.
settling: Waits until the arbiter knows the result.
"""
