"""Determines whether a cluster is fully healthy according to Pacemaker, EC2 and the arbiter."""

from __future__ import annotations

import time
from collections.abc import Set as AbstractSet
from typing import Any

from tools.lab.deployment import get_status
from tools.lab.environment import local_ip_resource
from tools.lab.faults.base import Lab
from tools.lab.limits import Limit
from tools.lab.random_faults.record import FinalState

_STABLE_SECONDS = 1.0
_POLL_SECONDS = 0.2


class UnhealthyClusterError(Exception):
    """The cluster is not healthy enough for a run and must be replaced."""


class HealthMonitor:
    """Polls a lab and remembers the most recent results.

    Attributes:
        started_on: The nodes on which Pacemaker runs the resources.
        addresses: The arbiter's status of each IP, by resource name.
    """

    def __init__(self, lab: Lab) -> None:
        self._lab = lab
        self._failures: tuple[str, ...] = ()
        self.started_on: tuple[str, ...] = ()
        self.addresses: dict[str, dict[str, Any]] = {
            name: {"active_node": None, "term": 0, "phase": ""} for name in lab.world.resources
        }

    def wait_until_healthy(self, dead_nodes: AbstractSet[str] = frozenset()) -> str:
        """Wait until the cluster, except for the dead nodes, has been healthy for a second.

        Returns:
            An empty string, or the problem that remained at the timeout.
        """
        timeout_seconds = (
            Limit.HEALTHY_IN_LAB.seconds + self._lab.world.auto_ips.max_offline_seconds
        )
        deadline = time.monotonic() + timeout_seconds
        healthy_since: float | None = None
        while time.monotonic() < deadline:
            problem = self._find_node_problem(dead_nodes) or self._find_arbiter_problem(dead_nodes)
            now = time.monotonic()
            healthy_since = None if problem else healthy_since or now
            if healthy_since is not None and now - healthy_since >= _STABLE_SECONDS:
                break
            time.sleep(_POLL_SECONDS)
        if problem:
            # Refresh `addresses`, because the loop skips the arbiter while a node has a problem.
            self._find_arbiter_problem(dead_nodes)
        return problem

    def build_final_state(self, resource: str, recovery_seconds: float, problem: str) -> FinalState:
        """Describe the state of one IP after the most recent poll."""
        address = self.addresses[resource]
        return FinalState(
            recovery_seconds=recovery_seconds,
            problem=problem,
            started_on=self.started_on,
            ec2_holder=self._lab.world.holder(resource) or "",
            table_holder=address["active_node"] or "",
            table_term=int(address["term"]),
            phase=address["phase"],
            failures=self._failures,
            constraints=self._count_move_constraints(),
        )

    def _find_node_problem(self, dead_nodes: AbstractSet[str]) -> str:
        """Check Pacemaker and the agent on each live node, and return the first problem."""
        lab = self._lab
        nodes = tuple(sorted(set(lab.cluster.nodes) - dead_nodes))
        resources = [*lab.world.resources, *map(local_ip_resource, lab.world.overlays)]
        placements: set[tuple[str, ...]] = set()
        for node in nodes:
            view = lab.cluster.view(node)
            if view is None:
                return f"Pacemaker does not respond on {node}"
            self._failures = tuple(
                f"{f.operation} on {f.node}: {f.exit_status} {f.exit_reason}".strip()
                for f in view.failures
            )
            if view.online != nodes or view.dc is None or view.failures:
                return f"{node} reports {view}; failures: {'; '.join(self._failures) or 'none'}"
            placements |= {view.started_on(resource) for resource in resources}
            if not lab.cluster.node(node).pids("eip-agent"):
                return f"the agent is not running on {node}"
        if len(placements) != 1:
            return f"Pacemaker reports different locations for the resources: {sorted(placements)}"
        (self.started_on,) = placements
        running = tuple(node for node in nodes if lab.deployment.running_since(node) is not None)
        if len(self.started_on) != 1 or running != self.started_on:
            return f"the resource is started on {self.started_on}; its state file is on {running}"
        return ""

    def _find_arbiter_problem(self, dead_nodes: AbstractSet[str]) -> str:
        """Check the arbiter's status, compare it with EC2, and return the first problem."""
        if disconnected := self._lab.world.auto_ips.offline_nodes() - dead_nodes:
            return f"{' and '.join(sorted(disconnected))} cannot reach AWS yet"
        status = get_status(self._lab.aws)
        self.addresses |= {address["resource"]: address for address in status["addresses"]}
        for address in status["addresses"]:
            if address["split_brain"] or address["request"] or address["phase"] != "settled":
                return f"the arbiter reports an unsettled IP: {address}"
        for node in status["nodes"]:
            if node["node"] in dead_nodes:
                continue
            if set(node["suspects"]) - dead_nodes or node["pacemaker"] != "online":
                return f"the arbiter reports an unhealthy node: {node}"
        for resource, address in self.addresses.items():
            holders = {address["active_node"], self._lab.world.holder(resource), *self.started_on}
            if len(holders) != 1:
                return f"Pacemaker, the arbiter and EC2 disagree about {resource}: {holders}"
        return ""

    def _count_move_constraints(self) -> int:
        """Count the constraints that manual moves and failover requests have left in the CIB."""
        cluster, query = self._lab.cluster, ["cibadmin", "-Q", "-o", "constraints"]
        for node in cluster.nodes:
            if cluster.view(node) is not None:
                xml = cluster.run(node, query, check=False).stdout
                return xml.count('id="cli-') + xml.count('<rsc_location id="eip-arbiter-move-')
        return 0
