"""What `test_cost.py` shares with other tests."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from eip_contract.report import (
    MAX_NODES,
    NodeReport,
)
from eip_contract.service import ServiceInstance, ServiceReport, ServiceState

from tests.support.cluster_driver import Cluster

HOST_NAMES = tuple(
    f"ip-10-123-145-{101 + n}.eu-central-1.compute.internal" for n in range(MAX_NODES)
)


def value_bytes(value: dict[str, Any]) -> int:
    """Return the size of an attribute value as DynamoDB bills it.

    https://docs.aws.amazon.com/amazondynamodb/latest/developerguide/CapacityUnitCalculations.html
    """
    ((kind, plain),) = value.items()
    if kind == "S":
        return len(plain.encode())
    if kind == "N":
        # One byte per two significant digits, plus one byte, plus one byte for a minus sign.
        return (len(str(plain).lstrip("-").strip("0")) + 1) // 2 + 1 + str(plain).startswith("-")
    if kind in ("BOOL", "NULL"):
        return 1
    if kind == "L":
        return 3 + sum(1 + value_bytes(entry) for entry in plain)
    assert kind == "M", kind
    return 3 + sum(1 + len(name.encode()) + value_bytes(entry) for name, entry in plain.items())


def item_bytes(item: dict[str, Any]) -> int:
    return sum(len(name.encode()) + value_bytes(value) for name, value in item.items())


def build_heartbeat(cluster: Cluster, node: str) -> NodeReport:
    """Build a report of an agent that has run for weeks, in a cluster with full EC2 host names."""
    is_active = node == "n1"
    service = ServiceReport(
        instances=(ServiceInstance(HOST_NAMES[0], ServiceState.RUNNING),),
        active_on=HOST_NAMES[:1],
        resources=("eip", "nginx") if is_active else (),
    )
    report = (cluster.runs if is_active else cluster.stands_by)(
        node,
        node_name=HOST_NAMES[0 if is_active else 1],
        incarnation=1_790_000_123,
        seq=345_678,
        for_ms=3_456_789_123,
        service=service,
        peers=(cluster.instance("n2" if is_active else "n1"),),
        has_fallback=True,
    )
    return replace(report, members=HOST_NAMES[:2], age_ms=4_321)
