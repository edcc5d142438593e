"""What `test_fallback.py` shares with other tests."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest
from eip_arbiter.arbitration.notifications import ADDRESS_MOVED, PROBLEM_OPENED, Notification
from eip_contract.address import Phase
from eip_contract.report import NodeReport

from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter
from tests.support.local_reconciler import LocalReconciler, SingleClusterEc2
from tests.support.stack_fixtures import NewCluster

VIP = "10.99.0.10"
both_kinds = pytest.mark.parametrize("web", ["elastic-ip", "route"], indirect=True)


class Web(LocalReconciler):
    """Two confirmed members that have the fallback. The service and its IP begin on n1."""

    def __init__(self, local: LocalArbiter, cluster: Cluster) -> None:
        super().__init__(local, cluster)
        ec2 = SingleClusterEc2(local.ec2, cluster.id, local.arbiter.providers)  # type: ignore[arg-type]
        self.reconciler = replace(self.reconciler, ec2=ec2)
        self.moved_at_ms: dict[str, int] = {}
        local.deliver(cluster.stands_by("n2"))
        local.deliver(cluster.claims("n1", lost=()))
        # The reconciler ignores an IP's location during the first minute after a move.
        local.wait(70)
        for _ in range(3):
            local.wait(7)
            self.deliver(self.report("n1", "started"))
            self.deliver(self.report("n2", "stopped"))
        self.notifier.records.clear()
        self.since = cluster.aws.journal.now()

    def report(self, node: str, state: str, *, alone: bool = False, **changes: Any) -> NodeReport:
        """Build a report with the node's true metadata and its last fallback move."""
        cluster, peer = self.cluster, "n2" if node == "n1" else "n1"
        has_ip = cluster.world.holder() == node and not cluster.world.overlays
        fields = {
            "state": state,
            "for_ms": 20_000,
            "has_fallback": True,
            "peers": (cluster.instance(peer),),
            "public_ips": (cluster.public_ip,) if has_ip else (),
            "pending_claims": ("eip",) if state == "started" and cluster.holder != node else (),
            "fallback_moved_at_ms": self.moved_at_ms.get(node, 0),
            "lost": (peer,) if alone else (),
            "next_report_within_ms": 1_000 if alone else 10_000,
        }
        report = cluster.report(node, **(fields | changes))
        return replace(report, suspects={peer: 20_000} if alone else {})

    def deliver(self, report: NodeReport, after_seconds: float = 0.2, delay_ms: int = 0) -> None:
        """Handle a report that was in transit for `delay_ms`."""
        self.local.wait(after_seconds)
        self.local.arbiter.on_report(report, self.local.now_ms - delay_ms)

    def run_while(self, action: Callable[[], None]) -> None:
        """Run the reconciler, and call `action` if the reconciler waits for reports."""
        self.reconciler = replace(self.reconciler, sleep=lambda _: action())
        self.run_once(1)

    def move_ip(self, node: str) -> None:
        """Move the IP in EC2, without the arbiter."""
        world = self.cluster.world
        if not world.overlays:
            world.associate(node)
        for table in world.overlays["eip"].tables if world.overlays else ():
            self.cluster.aws.client("ec2", "lab").replace_route(
                RouteTableId=table,
                DestinationCidrBlock=f"{VIP}/32",
                NetworkInterfaceId=world.nodes[node].interface_id,
            )
        self.since = self.cluster.aws.journal.now()

    def use_fallback(self, node: str, outage_seconds: float = 40) -> None:
        """Let an outage of the arbiter pass, in which the node moves the IP to itself after 6 s."""
        self.move_ip(node)
        self.moved_at_ms[node] = self.local.now_ms + 6_000
        self.local.wait(outage_seconds)

    def list_sent(self, detail_type: str) -> list[Notification]:
        return [each for each in self.notifier.records if each.detail_type == detail_type]

    def list_history(self) -> list[dict[str, Any]]:
        """Return the history entries of fallback moves, newest first."""
        entries = self.local.query("history", self.cluster)["entries"]
        return [entry for entry in entries if entry["rule"] == "fallback"]

    def assert_adopted_on_n2(self) -> None:
        address = self.cluster.address
        assert (self.cluster.holder, address.decision.rule, address.decision.phase) == (
            "n2",
            "fallback",
            Phase.SETTLED,
        )
        assert self.cluster.world.holder() == "n2"
        assert self.cluster.world.moves("eip", self.since) == []
        assert len(self.list_sent(ADDRESS_MOVED)) == 1
        assert "down" not in [each.detail["kind"] for each in self.list_sent(PROBLEM_OPENED)]


@pytest.fixture
def web(request: pytest.FixtureRequest, new_cluster: NewCluster, local: LocalArbiter) -> Web:
    if getattr(request, "param", "") == "route":
        request.getfixturevalue("routing")
        return Web(local, new_cluster(resources=(), overlays={"eip": VIP}))
    return Web(local, new_cluster())
