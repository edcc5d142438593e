"""Decide which node of a cluster gets a floating IP.

This package is pure: it does not read a clock or a setting, use the network, or write logs. Callers
pass in everything, and they store and apply the result.

- `ranking` chooses the node that should have an IP. Start reading there.
- `steps` compares that choice with the IP's location, and returns the next step.
- `reasons` names the causes of those steps.
- `failover_requests` ends operators' failover requests.
- `silence`, `witness`, `liveness` and `context` interpret the nodes' reports.
- `membership` tracks which instances belong to the cluster.
- `policy` has the timeouts.

`eip_contract.state` defines the cluster state.
"""

from eip_arbiter.decision.steps import decide

__all__ = ["decide"]
