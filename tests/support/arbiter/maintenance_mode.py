"""What `test_maintenance_mode.py` shares with other tests."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from eip_contract.report import NodeReport, NodeState
from eip_contract.service import ServiceInstance, ServiceReport, ServiceState

from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter


def with_maintenance_mode(report: NodeReport) -> NodeReport:
    return replace(report, pacemaker_state=NodeState.MAINTENANCE)


def report_unmanaged_on_n1(cluster: Cluster, node: str, **changes: Any) -> NodeReport:
    """Return a report in maintenance mode that still shows the service on n1."""
    report = cluster.report(node, state="started" if node == "n1" else "stopped", **changes)
    service = ServiceReport(
        (ServiceInstance("n1", ServiceState.RUNNING),), ("n1",), is_unmanaged=True
    )
    resources = {"eip": replace(report.resources["eip"], service=service)}
    return with_maintenance_mode(replace(report, resources=resources))


def move_manually_to_n2(cluster: Cluster, local: LocalArbiter) -> None:
    local.deliver(cluster.runs("n1", peers=(cluster.instance("n2"),)))
    cluster.world.associate("n2")
    for _ in range(3):
        local.deliver(report_unmanaged_on_n1(cluster, "n1", public_ips=()), after_seconds=9)
        local.deliver(report_unmanaged_on_n1(cluster, "n2", public_ips=(cluster.public_ip,)))
