"""Tests of the emails and events when an Availability Zone with 40 clusters fails."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest
from eip_arbiter.arbitration.notifications import ADDRESS_MOVED, PROBLEM_OPENED, PROBLEM_RESOLVED
from eip_arbiter.aws.ec2 import Ec2
from eip_arbiter.reconciler.loop import Reconciler
from eip_contract.report import NodeReport

from tests.support.alerted_cluster import with_lost_peer
from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LONG_TIMEOUTS, LocalArbiter, client
from tests.support.stack_fixtures import NewCluster
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.mailbox import Email, Mailbox

pytestmark = pytest.mark.slow

BuildReports = Callable[[Cluster], list[NodeReport]]


class Fleet:
    """Forty clusters that are active on n1, and the production reconciler on the emulator.

    Attributes:
        losing_standby: The clusters that lose n2. They have the lowest IDs, and so sort first.
        failing_over: The clusters that lose n1, and move to n2.
        down: The clusters that lose n1, and do not start the service on n2.
        events: The type and the problem's kind of each event, by cluster ID.
    """

    def __init__(self, aws: AwsEmulator, local: LocalArbiter, new_cluster: NewCluster) -> None:
        self.local = local
        self.clusters = sorted((new_cluster() for _ in range(40)), key=lambda each: each.id)
        for cluster in self.clusters:
            local.settle_on_n1(cluster)
        self.losing_standby = self.clusters[:20]
        self.failing_over, self.down = self.clusters[20:30], self.clusters[30:]
        self.mailbox = Mailbox(aws)
        self.events = {cluster.id: list[tuple[str, str]]() for cluster in self.clusters}
        aws.events.subscribe(self._record_event)
        local.arbiter = replace(local.arbiter, notifier=local.build_notifier(aws))
        ec2 = Ec2(client(aws, "ec2", LONG_TIMEOUTS))
        self.reconciler = Reconciler(
            local.arbiter, ec2, local.fleet, lambda _: None, local.wait, local.build_mailer(aws)
        )

    def _record_event(self, _bus: str, event: dict[str, Any]) -> None:
        detail = event["detail"]
        if detail.get("cluster_id") in self.events:
            self.events[detail["cluster_id"]].append((event["detail-type"], detail.get("kind", "")))

    def report(self, seconds: float, clusters: list[Cluster], build: BuildReports) -> None:
        """Advance the clock while the nodes keep reporting, and deliver their latest reports."""
        self.local.wait(seconds)
        for cluster in clusters:
            reports = build(cluster)
            self.local.wait_while_reporting(cluster, reports[0].instance_id, 0)
            for report in reports:
                self.local.deliver(report, 0)

    def run(self) -> list[Email]:
        """Run the reconciler once, and return the emails since the last run."""
        assert self.reconciler.run()["clusters"] == len(self.clusters)
        return self.mailbox.receive()

    def build_healthy_reports(self, cluster: Cluster) -> list[NodeReport]:
        has_moved = (ADDRESS_MOVED, "") in self.events[cluster.id]
        active, standby = ("n2", "n1") if has_moved else ("n1", "n2")
        return [cluster.runs(active), cluster.stands_by(standby)]

    def build_survivor_report(self, cluster: Cluster) -> list[NodeReport]:
        if cluster in self.losing_standby:
            return [with_lost_peer(cluster.runs("n1", lost=("n2",)), 50)]
        build = cluster.stands_by if cluster in self.down else cluster.runs
        return [with_lost_peer(build("n2", lost=("n1",)), 50)]


@pytest.mark.timeout(600)
def test_zone_outage_sends_one_email_per_run_that_starts_with_every_outage(
    aws: AwsEmulator, local: LocalArbiter, new_cluster: NewCluster
) -> None:
    fleet = Fleet(aws, local, new_cluster)
    fleet.report(60, fleet.clusters, fleet.build_healthy_reports)
    assert fleet.run() == []

    for seconds in (6, 1.7, 1.7, 1.7, 1.7):
        fleet.report(
            seconds, fleet.failing_over, lambda each: [with_lost_peer(each.claims("n2"), 50)]
        )
    assert {each.world.holder() for each in fleet.failing_over} == {"n2"}
    emails_by_minute = []
    for _ in range(3):
        fleet.report(60, fleet.clusters, fleet.build_survivor_report)
        emails_by_minute.append(fleet.run())
    (outage,), no_emails, (at_risk,) = emails_by_minute
    assert no_emails == []

    assert outage.subject.startswith("DOWN: 20 clusters changed (10 DOWN, 10 moved): ")
    summary = f"Clusters that are DOWN (10): {', '.join(each.id for each in fleet.down)}"
    assert outage.headlines[0] == at_risk.headlines[0] == summary
    assert outage.headlines[1:11] == [
        f"DOWN: no node is serving {each.id} ({each.public_ip})." for each in fleet.down
    ]
    assert outage.headlines[11:-1] == [
        f"{each.id}: {each.public_ip} moved from n1 to n2." for each in fleet.failing_over
    ]
    assert at_risk.headlines[1:-1] == [
        f"{each.id} is at risk: no node could take over if the active node failed."
        for each in (*fleet.losing_standby, *fleet.failing_over)
    ]

    fleet.report(60, fleet.clusters, fleet.build_healthy_reports)
    (recovery,) = fleet.run()
    assert recovery.subject.startswith("40 clusters changed (40 resolved): ")
    assert "DOWN" not in recovery.text
    no_standby = [(PROBLEM_OPENED, "no-standby"), (PROBLEM_RESOLVED, "no-standby")]
    assert fleet.events == {
        **{each.id: no_standby for each in fleet.losing_standby},
        **{each.id: [(ADDRESS_MOVED, ""), *no_standby] for each in fleet.failing_over},
        **{each.id: [(PROBLEM_OPENED, "down"), (PROBLEM_RESOLVED, "down")] for each in fleet.down},
    }
