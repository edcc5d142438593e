"""Keeps a running service from appearing stopped after a cleanup or a refresh.

Both commands erase a resource's operation history, and `crm_mon` then shows it as stopped. A real
stop or failure always leaves an entry. However, `crm_mon` also omits a probe that found the
resource stopped, so a missing history means "unknown" only until the probe should have begun.
"""

from __future__ import annotations

import xml.etree.ElementTree as ET
from collections.abc import Collection
from dataclasses import replace

from eip_contract.service import RUNNING, UNKNOWN, ServiceInstance, ServiceStatus

from eip_agent.pacemaker.crm_mon import get_base_name

PROBE_DELAY_SECONDS = 5.0
"""How long Pacemaker may take to begin a probe. `ServiceGraph` detects one that has begun."""


def find_nodes_without_history(
    status: ET.Element, parts: Collection[str], nodes: Collection[str]
) -> frozenset[str]:
    """Return the nodes on which `crm_mon` shows no completed operation for one of the resources."""
    recorded = {
        (get_base_name(history), node.get("name"))
        for node in status.iterfind("node_history/node")
        for history in node.iterfind("resource_history")
        if any(operation.get("call") != "-1" for operation in history)  # -1 means pending.
    }
    return frozenset(node for node in nodes for part in parts if (part, node) not in recorded)


class ErasedHistoryDetector:
    """Follows one service across polls."""

    def __init__(self) -> None:
        self._running_on: set[str] = set()
        self._erased_at: dict[str, float] = {}

    def update(
        self, status: ServiceStatus, nodes_without_history: Collection[str], now: float
    ) -> ServiceStatus:
        """Record a poll at the monotonic time `now`, and return its corrected status."""
        previous = {**self._erased_at, **dict.fromkeys(self._running_on, now)}
        self._running_on = {each.node for each in status.instances if each.state == RUNNING}
        self._erased_at = {
            node: erased_at
            for node, erased_at in previous.items()
            if node in nodes_without_history and node not in self._running_on
            if now - erased_at < PROBE_DELAY_SECONDS
        }
        instances = {each.node: each for each in status.instances}
        instances |= {node: ServiceInstance(node, UNKNOWN) for node in sorted(self._erased_at)}
        return replace(status, instances=tuple(instances.values()))
