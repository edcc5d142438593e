"""An instance that only claims to have joined the cluster can neither hide nor cause a problem."""

from __future__ import annotations

from typing import Any

import pytest
from eip_arbiter.health.checker import ClusterHealth
from eip_contract.service import ServiceInstance, ServiceReport, ServiceState
from eip_contract.state import Membership, Node

from tests.support.builders import N1, N2, N3, PUBLIC_IP, with_ec2_state
from tests.support.health.problems import DISABLED, assess, n1, n2

JOINING = Membership((N1, N2), joining=(N3,))
SILENT = n1(ago_ms=90_000), n2(ago_ms=90_000)
OFF = tuple(with_ec2_state("stopped", node) for node in SILENT)
HEALTHY = n1(ago_ms=5_000), n2()
CASES: dict[str, tuple[tuple[Node, ...], dict[str, Any]]] = {
    # Each case is the members, and the report with which n3 would change their status.
    "service disabled": (OFF, DISABLED),
    "resource missing": (SILENT, {"is_missing": True, "members": ("n1", "n3")}),
    "maintenance mode": (SILENT, {"pacemaker_state": "maintenance", "members": ("n3",)}),
    "sees the service": (
        SILENT,
        {"service": ServiceReport((ServiceInstance("n1", ServiceState.RUNNING),))},
    ),
    "has the service and the IP": (OFF, {"state": "started", "public_ips": (PUBLIC_IP,)}),
    "ready to take over": ((n1(), n2(pacemaker_state="standby")), {}),
    "has lost the active node": (HEALTHY, {"members": ("n3",), "suspects": {"n1": 4_000}}),
    "sees a stopped service": ((n1(ago_ms=90_000), n2()), {"service": ServiceReport()}),
    "fencing has failed": (HEALTHY, {"fencing": {"n1": "failed"}}),
    "not set up": (HEALTHY, {"externally_managed": ("eip",)}),
}


def summarize(cluster: ClusterHealth) -> object:
    """Return the cluster's status, without the problems of n3 itself."""
    (health,) = cluster.addresses
    problems = [
        (each.key, each.message) for each in cluster.problems if each.kind != "configuration"
    ]
    return problems, health.availability.verdict, health.failover


@pytest.mark.parametrize("name", CASES)
def test_report_counts_only_after_a_member_has_confirmed_its_sender(name: str) -> None:
    members, fields = CASES[name]
    nodes, expected = (*members, n2(3, **fields)), summarize(assess(*members))
    assert summarize(assess(*nodes, membership=JOINING)) == expected
    assert summarize(assess(*nodes, membership=Membership((N1, N2, N3)))) != expected
    assert summarize(assess(*nodes)) != expected, "without a membership, every node is trusted"


def test_joining_instance_is_listed_as_unverified() -> None:
    (problem,) = assess(n1(), n2(), n2(3), membership=JOINING).problems
    assert problem.key == "web/configuration"
    assert "no member has confirmed" in problem.details
