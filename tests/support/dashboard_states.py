"""The situations in which the dashboard's tests render the pages of the cluster `web`."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from eip_arbiter.health.checker import ClusterRecord
from eip_arbiter.health.models import AlertState, CheckResult
from eip_arbiter.ports import StoreError
from eip_contract.address import FailoverRequest, FailureKind, Phase
from eip_contract.history import HistoryEntry
from eip_contract.service import ServiceInstance, ServiceReport, ServiceState
from eip_contract.state import ClusterState, Node

from tests.support.builders import N2, NOW, PUBLIC_IP, resource, with_ec2_state
from tests.support.fake_fleet import (
    DAY_MS,
    FakeFleet,
    active_node,
    build_cluster,
    build_fleet,
    build_healthy_clusters,
    build_split_brain,
    standby_node,
)

LONG_CLUSTER = "payments_production_eu_central_1_primary_database_cluster_000001"
LONG_NODES = tuple(
    f"ip_10_0_{n}_10_eu_central_1_compute_internal_payments_production_{n}" for n in "12"
)
LONG_RESOURCE = "floating_ip_of_the_payments_production_primary_database_000001"


class UnreadableTable(FakeFleet):
    """A fake fleet for which every call to DynamoDB fails."""

    def read_last_run(self) -> int:
        raise StoreError("DynamoDB did not respond")


class UnreadableHistory(FakeFleet):
    """A fake fleet for which only the query of the history fails."""

    def read_history(self, *_arguments: Any) -> tuple[HistoryEntry, ...]:
        raise StoreError("DynamoDB did not respond")


def _build(*nodes: Node, alerts: Any = None, last_run_ms: int = NOW, **at: Any) -> FakeFleet:
    record = build_cluster("web", *nodes, at={"ip": PUBLIC_IP, **at})
    return _add_neighbor(replace(record, last_check=CheckResult(alerts=alerts or {})), last_run_ms)


def _add_neighbor(record: ClusterRecord, last_run_ms: int = NOW) -> FakeFleet:
    """Build a fleet with a second cluster, without which there would be no overview."""
    return build_fleet(record, *build_healthy_clusters(1), last_run_ms=last_run_ms)


def _build_n1(**changes: Any) -> Node:
    """Build the node that has the IP, but does not run the service."""
    return standby_node(1, public_ips=(PUBLIC_IP,), **changes)


def _leave(node: Node) -> Node:
    assert node.report is not None
    changes: dict[str, Any] = {"pacemaker_state": "unknown", "externally_managed": ("eip",)}
    return replace(node, report=replace(node.report, has_left=True, resources={}, **changes))


def _build_cluster_with_long_names() -> ClusterRecord:
    """Build a cluster that is down, and whose names have 60 to 64 characters."""
    first, second = LONG_NODES
    failed = ServiceReport((ServiceInstance(first, ServiceState.FAILED, LONG_RESOURCE),))
    changes: dict[str, Any] = {"could_run": False, "failed_resource": LONG_RESOURCE}
    running = resource(1, {"state": "started", "service": failed, **changes}, for_ms=60_000)
    stopped = resource(2, dict(changes), for_ms=60_000)
    nodes = (
        active_node(node_name=first, members=LONG_NODES, resources={LONG_RESOURCE: running}),
        standby_node(node_name=second, members=LONG_NODES, resources={LONG_RESOURCE: stopped}),
    )
    record = build_cluster(LONG_CLUSTER, *nodes, at={"resource": LONG_RESOURCE})
    assert record.state is not None
    addresses = {LONG_RESOURCE: record.state.addresses["eip"]}
    return replace(record, state=replace(record.state, addresses=addresses))


_LOST_N1: dict[str, Any] = {"members": ("n2",), "suspects": {"n1": 78_000}}
_LOST_N2: dict[str, Any] = {"members": ("n1",), "suspects": {"n2": 78_000}}
_NO_COROSYNC: dict[str, Any] = {
    "pacemaker_state": "offline",
    "state": "unknown",
    "for_ms": 40_000,
    "members": (),
    "quorate": False,
    "could_run": None,
}
_SILENT = (active_node(ago_ms=200_000), standby_node(ago_ms=195_000))
_ON_N2: dict[str, Any] = {"active_on": ("n2",), "for_ms": 400}
_HANDED_OVER = (_build_n1(state="stopped", **_ON_N2), standby_node(state="started", **_ON_N2))
_MOVE: dict[str, Any] = {"holder": N2, "phase": Phase.MOVING, "deadline_ms": NOW + 7_000}
_REQUEST = FailoverRequest("ops-1", N2, False, NOW - 3_000, NOW + 600_000)
_UNMANAGED = ServiceReport((ServiceInstance("n1", ServiceState.UNMANAGED, "eip"),))
_MAINTENANCE: dict[str, Any] = {"pacemaker_state": "maintenance", "service": _UNMANAGED}

STATES = {
    "healthy": _build(),
    "standby node silent": _build(active_node(**_LOST_N2), standby_node(ago_ms=80_000)),
    "standby node stopped": _build(
        active_node(**_LOST_N2), with_ec2_state("stopped", standby_node(ago_ms=80_000))
    ),
    "active node silent": _build(active_node(ago_ms=80_000), standby_node(**_LOST_N1)),
    "interrupted again": _build(
        active_node(ago_ms=80_000),
        standby_node(**_LOST_N1),
        alerts={"down": AlertState(NOW - 180_000)},
    ),
    "active agent silent": _build(active_node(ago_ms=80_000), standby_node(active_on=("n1",))),
    "after a failover": _build(
        active_node(ago_ms=80_000),
        active_node(2, for_ms=45_000, **_LOST_N1),
        holder=N2,
        changed_at_ms=NOW - 45_000,
        alerts={"no-standby": AlertState(NOW - 7_000)},
    ),
    "all nodes silent": _build(*_SILENT),
    "all nodes stopped": _build(*(with_ec2_state("stopped", node) for node in _SILENT)),
    "arbiter stalled": _build(*_SILENT, last_run_ms=NOW - 220_000),
    "move in progress": _build(*_HANDED_OVER, **_MOVE, changed_at_ms=NOW - 300),
    "failover in progress": _build(
        active_node(ago_ms=80_000),
        standby_node(state="started", for_ms=400, **_LOST_N1),
        **_MOVE,
        changed_at_ms=NOW - 2_000,
    ),
    "switchover in progress": _build(
        *_HANDED_OVER, **_MOVE, changed_at_ms=NOW - 300, request=_REQUEST
    ),
    "move overdue": _build(*_HANDED_OVER, **_MOVE, changed_at_ms=NOW - 40_000),
    "move denied": _build(
        *_HANDED_OVER, **_MOVE, changed_at_ms=NOW - 300, failure=FailureKind.DENIED
    ),
    "Corosync stopped": _build(_build_n1(**_NO_COROSYNC), standby_node(**_NO_COROSYNC)),
    "Corosync stopped after the service": _build(
        _build_n1(**_NO_COROSYNC | {"state": "stopped"}),
        standby_node(**_NO_COROSYNC | {"state": "stopped"}),
    ),
    "Corosync killed": _build(
        _build_n1(**_NO_COROSYNC, is_presumed_stopped=True),
        standby_node(**_NO_COROSYNC, is_presumed_stopped=True),
    ),
    "both in standby mode": _build(
        _build_n1(state="stopped", for_ms=30_000, pacemaker_state="standby", could_run=False),
        standby_node(pacemaker_state="standby", could_run=False),
    ),
    "standby node banned": _build(
        active_node(ago_ms=80_000), standby_node(could_run=False, **_LOST_N1)
    ),
    "IP moved away": _build(active_node(public_ips=()), standby_node()),
    "no floating IP": _add_neighbor(build_cluster("web", active_node(ago_ms=DAY_MS), addresses={})),
    "partition": _add_neighbor(build_split_brain("web")),
    "maintenance": _build(active_node(**_MAINTENANCE), standby_node(**_MAINTENANCE)),
    "reconciler late": _build(last_run_ms=NOW - 600_000),
    "nodes have left": _build(*map(_leave, _SILENT)),
    "cluster has left": _add_neighbor(ClusterRecord("web", ClusterState("web", 3, {}, {}))),
    "unknown cluster": build_fleet(*build_healthy_clusters(2)),
    "state deleted": _add_neighbor(
        ClusterRecord("web", error="the cluster is not in the table", is_missing=True)
    ),
    "state unreadable": _add_neighbor(ClusterRecord("web", error="DynamoDB did not respond")),
    "history unreadable": UnreadableHistory(
        _build(active_node(ago_ms=80_000), standby_node(**_LOST_N1)).reads
    ),
    "table unreadable": UnreadableTable({}),
}
"""The fleet in each situation."""


def build_fleet_with_long_names() -> FakeFleet:
    """Build a fleet that has long names, a long label of a state, and a long history entry."""
    text = f"{LONG_NODES[0]} gets {PUBLIC_IP} ({LONG_RESOURCE}): it had no active node"
    entry = HistoryEntry(LONG_CLUSTER, 1, LONG_RESOURCE, 1, NOW - DAY_MS, "grant", text, {})
    others = STATES["all nodes silent"].reads.values()
    return build_fleet(_build_cluster_with_long_names(), *others, lines={LONG_CLUSTER: (entry,)})
