"""Duplicate, late and reordered reports have the same result as reports in order (I5)."""

from __future__ import annotations

import contextlib
import random
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta

import pytest
from eip_contract.address import Phase
from eip_contract.report import NodeReport, ReportRejected

from tests.support.cluster_driver import Cluster
from tests.support.invocations import lines
from tests.support.local_arbiter import LocalArbiter
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.tampering import Tampering

SentReport = tuple[float, NodeReport]
"""The time at which a node sent a report, in seconds, and the report."""


def power_loss(cluster: Cluster) -> Iterator[SentReport]:
    """Yield the reports of a failover in which n1 loses power after 3 s.

    n2 suspects n1, and then keeps claiming the address because it receives no status.
    """
    yield 0, cluster.stands_by("n2")
    yield 1, cluster.runs("n1")
    for second in (4, 5, 6):
        yield second, cluster.stands_by("n2", lost=("n1",), next_report_within_ms=1_000)
    for second in range(7, 30):
        yield second, cluster.claims("n2", for_ms=1_000 * (second - 7))


def planned_stop(cluster: Cluster) -> Iterator[SentReport]:
    """Yield the reports of a planned move from n1 to n2, in which n2 receives no status."""
    yield 0, cluster.stands_by("n2")
    yield 1, cluster.runs("n1")
    yield 3, cluster.stands_by("n1", for_ms=0)
    for second in range(4, 30):
        yield second, cluster.claims("n2", lost=(), for_ms=1_000 * (second - 4))
        if second % 10 == 0:
            yield second, cluster.stands_by("n1", for_ms=1_000 * (second - 3))


def simulate_delivery(
    sent: Iterator[SentReport], seed: int
) -> list[tuple[float, float, NodeReport]]:
    """Simulate EventBridge: duplicate half of the reports, and delay each delivery by up to 20 s.

    Return (arrival time, send time, report) for each delivery, with the times in seconds.
    """
    rng = random.Random(seed)  # noqa: S311 - must be repeatable, and is not a secret
    tampering = Tampering(0.0, 0.5, (0.0, 20.0), lambda _event: True, rng)
    deliveries = [
        (at + delay, at, report)
        for at, report in sent
        for delay in tampering.delays(report.to_detail())
    ]
    assert tampering.hits["duplicate"]
    return sorted(deliveries, key=lambda delivery: delivery[:2])


@pytest.mark.slow
@pytest.mark.parametrize("seed", [2, 9, 11])
@pytest.mark.parametrize("scenario", [power_loss, planned_stop])
def test_address_moves_once_when_reports_are_delayed_by_up_to_20_seconds(
    aws: AwsEmulator,
    cluster: Cluster,
    local: LocalArbiter,
    scenario: Callable[[Cluster], Iterator[SentReport]],
    seed: int,
) -> None:
    local.settle_on_n1(cluster)
    started_ms, since = local.now_ms, aws.journal.now()
    for at, sent_at, report in simulate_delivery(scenario(cluster), seed):
        local.now_ms = started_ms + int(at * 1000)
        with contextlib.suppress(ReportRejected):  # Reordered reports are rejected.
            local.arbiter.on_report(report, started_ms + int(sent_at * 1000))
    while cluster.holder != "n2" and local.now_ms < started_ms + 90_000:
        local.deliver(cluster.claims("n2"), after_seconds=1)
    local.deliver(cluster.runs("n2", lost=("n1",)), after_seconds=10)
    assert (cluster.holder, cluster.world.holder()) == ("n2", "n2")
    assert (cluster.address.decision.phase, cluster.address.decision.term) == (Phase.SETTLED, 2)
    assert [move.to_instance for move in cluster.moves(since)] == [cluster.instance("n2")]


@pytest.mark.slow
def test_claim_delayed_too_long_by_eventbridge_is_not_granted(cluster: Cluster) -> None:
    cluster.send(cluster.stands_by("n2"))
    accepted_at = datetime.now(UTC) - timedelta(seconds=40)
    delayed = cluster.send(cluster.claims("n1", lost=()), Time=accepted_at)
    assert delayed.error is None
    assert cluster.address.decision.holder is None
    report = cluster.snapshot.nodes[cluster.instance("n1")].report
    assert report is not None
    assert 38_000 < report.delay_ms < 60_000
    cluster.send(cluster.claims("n1", lost=()))
    assert cluster.holder == "n1"


@pytest.mark.slow
def test_address_moves_once_when_eventbridge_duplicates_and_reorders_reports(
    aws: AwsEmulator, cluster: Cluster
) -> None:
    cluster.settle_on_n1()
    since = aws.journal.now()
    tampering = aws.events.tamper(duplicate=0.5, delay_seconds=(0.0, 1.0), seed=5)
    sent = [
        cluster.put(cluster.stands_by("n1", for_ms=0)),
        *(cluster.put(cluster.claims("n2", lost=())) for _ in range(5)),
        cluster.put(cluster.stands_by("n1")),
    ]
    deliveries = len(sent) + tampering.hits["duplicate"]
    invocations = cluster.invocations.wait(lambda payload: payload.get("id") in sent, deliveries)
    tampering.clear()
    assert [invocation.error for invocation in invocations] == [None] * deliveries
    # With this seed, reports are duplicated and reordered, so some arrive too late to be applied.
    assert any(entry.get("reason") == "duplicate" for each in invocations for entry in lines(each))
    cluster.send(cluster.claims("n2", lost=()))
    cluster.send(cluster.runs("n2"))
    assert (cluster.holder, cluster.world.holder()) == ("n2", "n2")
    assert [move.to_instance for move in cluster.moves(since)] == [cluster.instance("n2")]
    assert cluster.granted_terms() == [1, 2]
