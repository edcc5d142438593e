"""Runs all the time: `eip-agent run`.

`main` starts a thread for each task. `tasks` connects `eip_agent.rules` to the adapters, so start
reading there. `status_writer`, `storage` and `log` write what the daemon keeps on the node.
"""
