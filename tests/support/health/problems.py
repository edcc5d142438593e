"""What `test_problems.py` shares with other tests."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from eip_arbiter.health.checker import ClusterHealth, HealthChecker
from eip_arbiter.health.models import CheckResult, Ec2Findings
from eip_contract.address import ElasticIp, FailoverRequest, Phase
from eip_contract.service import ServiceInstance, ServiceReport, ServiceState
from eip_contract.state import Membership, Node

from tests.support.builders import (
    N1,
    N2,
    N3,
    NOW,
    POLICY,
    PUBLIC_IP,
    address,
    claiming,
    node,
    snapshot,
    standing_by,
    with_ec2_state,
)

CHECKER = HealthChecker(POLICY, lambda: NOW)
BANNED: dict[str, Any] = {"could_run": False}
FAILED: dict[str, Any] = {"could_run": False, "failed_resource": "app"}
DISABLED: dict[str, Any] = {"could_run": False, "service": ServiceReport(is_disabled=True)}
WITHOUT_APP = ServiceReport((ServiceInstance("n1", ServiceState.STOPPED, "app"),))
LOST_N1: dict[str, Any] = {"members": ("n2",), "suspects": {"n1": 30_000}}
LOST_N2: dict[str, Any] = {"members": ("n1",), "suspects": {"n2": 5_000}}
PENDING_REQUEST = {"request": FailoverRequest("o-1", N2, False, NOW - 5_000, NOW + 60_000)}


def n1(**changes: Any) -> Node:
    """Return the active node, which runs the resource and has the floating IP."""
    return standing_by(1, **{"state": "started", "public_ips": (PUBLIC_IP,), **changes})


def n2(number: int = 2, **changes: Any) -> Node:
    """Return a standby node that could run the service."""
    return standing_by(number, **{"public_ips": (), **changes})


def service_on_n1(state: str, resource: str = "") -> ServiceReport:
    return ServiceReport((ServiceInstance("n1", ServiceState(state), resource),))


def assess(
    *nodes: Node, at: Any = None, ec2: Any = None, tags: Any = (), **changes: Any
) -> ClusterHealth:
    """Return the health of a cluster of these nodes, or of a healthy two-node cluster.

    `at` overrides fields of the address, `ec2` of the EC2 findings, and `changes` of the cluster's
    state. `tags` lists tag errors.
    """
    floating_ip = address(**{"changed_at_ms": NOW - 600_000, **(at or {})})
    state = replace(snapshot(*(nodes or (n1(), n2())), at=floating_ip), **changes)
    return CHECKER.check_cluster(state, CheckResult({"eip": Ec2Findings(NOW, **(ec2 or {}))}, tags))


def list_kinds(cluster: ClusterHealth) -> list[str]:
    return [problem.kind for problem in cluster.problems]


DEAD_N1 = n1(ago_ms=35_000)
DOWN = {
    # Each case is a cluster, and the complete details of its outage.
    "holder dead, standby node banned": (
        assess(DEAD_N1, n2(**LOST_N1, **BANNED)),
        "n1 stopped reporting 35 s ago. n2 is not ready: Pacemaker would not run eip on n2.",
    ),
    "holder dead, no response from the scheduler": (
        assess(DEAD_N1, n2(**LOST_N1, could_run=None)), "n1 stopped reporting 35 s ago.",
    ),
    "holder being fenced": (
        assess(DEAD_N1, n2(**LOST_N1, fencing={"n1": "pending"})),
        "n1 stopped reporting 35 s ago. Pacemaker is fencing n1.",
    ),
    "fencing failed": (
        assess(DEAD_N1, n2(**LOST_N1, fencing={"n1": "failed"})),
        "n1 stopped reporting 35 s ago. Pacemaker failed to fence n1.",
    ),
    "standby node without quorum": (
        assess(DEAD_N1, n2(**LOST_N1, quorate=False)),
        "n1 stopped reporting 35 s ago. n2 has no quorum.",
    ),
    "holder without quorum": (
        assess(n1(state="stopped", quorate=False), n2(ago_ms=90_000)),
        "eip is stopped on n1. n1 has no quorum. n2 stopped reporting 90 s ago.",
    ),
    "holder fenced": (
        assess(DEAD_N1, n2(**LOST_N1, fencing={"n1": "clean"})), "n1 stopped reporting 35 s ago.",
    ),
    "resource failed on both nodes": (
        assess(n1(state="failed", **FAILED), n2(**FAILED)),
        (
            "app failed on n1. n2 is not ready: Pacemaker would not run eip on n2, "
            "and app failed on n2."
        ),
    ),
    "partial failure": (assess(n1(service=WITHOUT_APP), n2()), "app is stopped on n1."),
    "resource failed, standby node dead": (
        assess(n1(state="failed", **FAILED), n2(ago_ms=90_000)),
        "app failed on n1. n2 stopped reporting 90 s ago.",
    ),
    "resource stopped on both nodes": (assess(n1(state="stopped"), n2()), "eip is stopped on n1."),
    "route points to another interface": (
        assess(ec2={"wrong_location": "on eni-9"}),
        "203.0.113.10 was moved away from n1 outside the arbiter: EC2 showed it on eni-9 0 s ago.",
    ),
    "EC2 has not moved the IP": (
        assess(n1(public_ips=()), n2(), at={"phase": Phase.MOVING}),
        "EC2 has not moved 203.0.113.10 to n1.",
    ),
    "IP not assigned": (
        assess(n1(state="stopped"), n2(), at={"holder": None, "location": None}),
        "203.0.113.10 is not assigned to any node.",
    ),
    "one node in standby mode, another available": (
        assess(DEAD_N1, n2(**LOST_N1, pacemaker_state="standby"), n2(3, **LOST_N1)),
        "n1 stopped reporting 35 s ago. n2 is in standby mode.",
    ),
    "another node is about to get the IP": (
        assess(DEAD_N1, claiming(state="started", public_ips=(), **LOST_N1)),
        "n1 stopped reporting 35 s ago. eip is started on n2.",
    ),
    "resource starting": (assess(n1(state="starting"), n2()), "eip is starting on n1."),
    "resource runs only on the node without the IP": (
        assess(n1(state="starting"), n2(state="started")),
        "eip is starting on n1. eip is started on n2.",
    ),
}  # fmt: skip
THREE_NODES: dict[str, Any] = {"members": ("n1", "n2", "n3"), "quorum_mode": "majority"}
PARTITIONED: dict[str, Any] = {**THREE_NODES, "members": ("n3",), "quorate": False}
NO_SCHEDULER_RESULT: dict[str, Any] = {"could_run": None}
THIRD_NODE_TAKES_OVER: dict[str, Any] = {"could_run": None}
NO_STANDBY, NOT_REPORTING = "no-standby", "not-reporting"
SERVED = {
    # Each case is a cluster, the kind of its only problem, whether a standby node is ready, and
    # text that the message must contain.
    "silent standby node": (assess(n1(), n2(ago_ms=22_001)), NO_STANDBY, "no", "n2 stopped"),
    "standby node lost": (assess(n1(**LOST_N2), n2(ago_ms=9_000)), NO_STANDBY, "no", "contact"),
    "stopping standby node": (
        assess(n1(), with_ec2_state("stopping", n2())), NO_STANDBY, "no", "according to EC2",
    ),
    "standby node never reported": (assess(n1(), node(2, None)), NO_STANDBY, "no", "never"),
    "standby node without Pacemaker": (
        assess(n1(), n2(pacemaker_state="offline")), NO_STANDBY, "no", "does not run Pacemaker",
    ),
    "unhealthy n2": (
        assess(n1(), n2(health_failures=("/a full",))), NO_STANDBY, "no", "“/a full”",
    ),
    "failed standby node": (assess(n1(), n2(state="failed")), NO_STANDBY, "no", "failed to run"),
    "banned standby node": (assess(n1(), n2(**BANNED)), NO_STANDBY, "no", "would not run"),
    "EC2 denies the dry run for the standby node": (
        assess(ec2={"dry_run_errors": {N2: "No"}}), "move-refused", "no", "failed with No",
    ),
    "standby node died after a failed dry run": (
        assess(n1(), n2(ago_ms=60_000), ec2={"dry_run_errors": {N2: "No"}}),
        NO_STANDBY, "no", "n2 stopped",
    ),
    "standby node without the private IP": (
        assess(
            replace(n1(), private_ips=("10.0.0.1", "10.0.0.50")), n2(),
            at={"floating_ip": ElasticIp("eipalloc-1", 1)},
        ),
        NO_STANDBY, "no", "has no private IP at index 1",
    ),
    "standby node with its own Elastic IP": (
        assess(n1(), replace(n2(), own_elastic_ips={"10.0.1.10": "198.51.100.7"})),
        NO_STANDBY, "no", "would lose its own Elastic IP 198.51.100.7",
    ),
    "silent holder whose service its peer cannot observe": (
        assess(n1(ago_ms=60_000), n2()), "unknown", "yes", "n1 stopped reporting 60 s ago",
    ),
    "silent holder whose service its peer sees": (
        assess(n1(ago_ms=60_000), n2(service=service_on_n1("running"))),
        NOT_REPORTING, "yes", "does not report (n1). n1 stopped reporting 60 s ago",
    ),
    "holder cannot read Pacemaker": (
        assess(n1(state="unknown", pacemaker_state="unknown"), n2()),
        "unknown", "yes", "cannot read Pacemaker",
    ),
    "holder does not report the resource": (
        assess(n1(resources={}), n2()), "unknown", "yes", "does not report the state of eip",
    ),
    "restarted resource": (
        assess(n1(service=service_on_n1("restarted", "app")), n2()),
        "unknown", "yes", "app was restarted on n1",
    ),
    "new resource": (
        assess(n1(service=service_on_n1("new", "backup")), n2()),
        "unknown", "yes", "backup was added to the service, and is not running on n1 yet",
    ),
    "split-brain": (
        assess(n1(**LOST_N2), claiming(state="started", public_ips=())), "split-brain", "yes",
        "n2 cannot reach n1, which has the floating IP. eip runs on both n1 and n2.",
    ),
    "maintenance": (
        assess(n1(pacemaker_state="maintenance"), n2(pacemaker_state="maintenance")),
        NO_STANDBY, "no", "n1 is in maintenance mode",
    ),
    "failed fencing of another node": (
        assess(n1(fencing={"n3": "failed"}), n2()), NO_STANDBY, "no", "failed to fence n3",
    ),
    "no other node": (assess(n1()), NO_STANDBY, "no", "has no other node"),
    "scheduler unavailable": (
        assess(n1(), n2(**NO_SCHEDULER_RESULT)), NO_STANDBY, "unknown",
        "it is unknown whether a node could take over. n2 has not reported whether Pacemaker",
    ),
    "same name": (assess(n1(), n2(), n2(3, node_name="n2")), NO_STANDBY, "no", "both"),
    "tag removed": (assess(ec2={"is_untagged": True}), NO_STANDBY, "no", "has lost its"),
    "move visible on the node but not confirmed by EC2": (
        assess(at={"phase": Phase.MOVING}), NO_STANDBY, "no", "has not confirmed",
    ),
    "second IP with the same tag": (assess(tags=("a and b",)), "configuration", "yes", "a and b"),
    "fallback fails on a node": (
        assess(n1(has_fallback=True), n2(has_fallback=True, fallback_error="denied")),
        "configuration", "yes", "The fallback might not work, because n2 reports “denied”",
    ),
    "pending failover request": (
        assess(n1(**BANNED), n2(**NO_SCHEDULER_RESULT), at=PENDING_REQUEST),
        "planned", "unknown", "has not seen",
    ),
    "unverified instance": (
        assess(n1(), n2(), n2(3), membership=Membership((N1, N2), (), {N3: "drill"})),
        "configuration", "yes", "Corosync cluster drill",
    ),
    "unverified instance without a stored report": (
        assess(
            n1(), n2(), replace(n2(3), report=None),
            membership=Membership((N1, N2), (), {N3: "drill"}),
        ),
        "configuration", "yes", "Corosync cluster drill",
    ),
    "one of two standby nodes dead": (
        assess(n1(), n2(), n2(3, ago_ms=60_000)), NOT_REPORTING, "yes", "n3 stopped reporting",
    ),
    "one of two standby nodes without Pacemaker": (
        assess(n1(), n2(), n2(3, pacemaker_state="offline")), NOT_REPORTING, "yes", "n3 does not",
    ),
    "Pacemaker might choose a node without a private IP": (
        assess(n1(), n2(), replace(n2(3), private_ips=())),
        NO_STANDBY, "unknown", "n3 has no private",
    ),
    "Pacemaker might choose a node that EC2 denies": (
        assess(n1(), n2(), n2(3), ec2={"dry_run_errors": {N3: "No"}}),
        "move-refused", "unknown", "dry run failed",
    ),
    "Pacemaker chooses a node without a private IP": (
        assess(n1(), n2(**THIRD_NODE_TAKES_OVER), replace(n2(3), private_ips=())),
        NO_STANDBY, "no", "n3 has no private",
    ),
    "node that Pacemaker chooses is silent": (
        assess(n1(), n2(**THIRD_NODE_TAKES_OVER), n2(3, ago_ms=60_000)),
        NO_STANDBY, "unknown", "n3 stopped reporting",
    ),
    "replica without a score": (
        assess(n1(), n2(**BANNED, may_lack_score=True)), NO_STANDBY, "no", "eip-agent-assume",
    ),
    "only eligible standby node dead": (
        assess(n1(), n2(ago_ms=60_000), n2(3, **BANNED)), NO_STANDBY, "no", "n2 stopped",
    ),
    "one of three nodes partitioned": (
        assess(n1(**THREE_NODES), n2(**THREE_NODES), n2(3, **PARTITIONED)),
        "split-brain", "yes", "n3 cannot reach n1 and has no quorum",
    ),
}  # fmt: skip
TWO_IPS = {"eip": address(), "db": address(resource="db", ip="203.0.113.11")}
