"""Reports that come twice, late and out of order end where they would have ended in order (I5)."""

from __future__ import annotations

import contextlib
import random
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta

import pytest
from eip_arbiter.decision.models import Phase
from eip_contract.report import NodeReport, ReportRejected
from support.cluster_driver import Cluster
from support.invocations import lines
from support.local_arbiter import Local

from lab.embedded.cloud import EmbeddedAws
from lab.embedded.tampering import Tampering

pytestmark = pytest.mark.long

Sent = tuple[float, NodeReport]
"""When a node sent a report, in seconds, and the report."""


def power_loss(cluster: Cluster) -> Iterator[Sent]:
    """n1 dies after 3 s; n2 suspects it, and claims for as long as no status reaches it."""
    yield 0, cluster.stands_by("n2")
    yield 1, cluster.runs("n1")
    for second in (4, 5, 6):
        yield second, cluster.stands_by("n2", lost=("n1",), next_report_within_ms=1_000)
    for second in range(7, 30):
        yield second, cluster.claims("n2", for_ms=1_000 * (second - 7))


def planned_stop(cluster: Cluster) -> Iterator[Sent]:
    """Pacemaker stops the resource on n1 and starts it on n2, which no status reaches."""
    yield 0, cluster.stands_by("n2")
    yield 1, cluster.runs("n1")
    yield 3, cluster.stands_by("n1", cause="release", for_ms=0)
    for second in range(4, 30):
        yield second, cluster.claims("n2", lost=(), for_ms=1_000 * (second - 4))
        if second % 10 == 0:
            yield second, cluster.stands_by("n1", for_ms=1_000 * (second - 3))


def as_delivered(sent: Iterator[Sent], seed: int) -> list[tuple[float, float, NodeReport]]:
    """What EventBridge makes of it: half of it twice, each copy up to 20 s late.

    Each with the second at which it arrives, and that at which it was said.
    """
    chance = random.Random(seed)  # noqa: S311 - repeatable, and nothing secret
    tampering = Tampering(0.0, 0.5, (0.0, 20.0), lambda _event: True, chance)
    copies = [
        (at + delay, at, report)
        for at, report in sent
        for delay in tampering.delays(report.to_detail())
    ]
    assert tampering.hits["duplicate"]
    return sorted(copies, key=lambda copy: copy[:2])


@pytest.mark.parametrize("seed", [2, 9, 11])
@pytest.mark.parametrize("story", [power_loss, planned_stop])
def test_delays_of_up_to_20_s_end_on_the_same_node(
    aws: EmbeddedAws,
    cluster: Cluster,
    local: Local,
    story: Callable[[Cluster], Iterator[Sent]],
    seed: int,
) -> None:
    local.settle_on_n1(cluster)
    began_ms, since = local.now_ms, aws.journal.now()
    for at, said_at, report in as_delivered(story(cluster), seed):
        local.now_ms = began_ms + int(at * 1000)
        with contextlib.suppress(ReportRejected):  # the older ones of those out of order
            local.arbiter.on_report(report, began_ms + int(said_at * 1000))
    while cluster.holder != "n2" and local.now_ms < began_ms + 90_000:
        local.hear(cluster.claims("n2"), after_seconds=1)
    local.hear(cluster.runs("n2", lost=("n1",)), after_seconds=10)
    assert (cluster.holder, cluster.world.holder()) == ("n2", "n2")
    assert (cluster.address.phase, cluster.address.term) == (Phase.SETTLED, 2)
    assert [move.to_instance for move in cluster.moves(since)] == [cluster.instance("n2")]


def test_a_claim_that_eventbridge_kept_back_for_too_long_moves_nothing(cluster: Cluster) -> None:
    cluster.say(cluster.stands_by("n2"))
    taken_at = datetime.now(UTC) - timedelta(seconds=40)
    kept_back = cluster.say(cluster.claims("n1", lost=()), Time=taken_at)
    assert kept_back.error is None
    assert cluster.address.holder is None
    heard = cluster.snapshot.nodes[cluster.instance("n1")].report
    assert heard is not None
    assert 38_000 < heard.delay_ms < 60_000
    cluster.say(cluster.claims("n1", lost=()))
    assert cluster.holder == "n1"


def test_the_bus_doubles_delays_and_reorders_and_the_functions_end_on_the_same_node(
    aws: EmbeddedAws, cluster: Cluster
) -> None:
    cluster.settle_on_n1()
    since = aws.journal.now()
    tampering = aws.events.tamper(duplicate=0.5, delay_seconds=(0.0, 1.0), seed=5)
    sent = [
        cluster.put(cluster.stands_by("n1", cause="release", for_ms=0)),
        *(cluster.put(cluster.claims("n2", lost=())) for _ in range(5)),
        cluster.put(cluster.stands_by("n1")),
    ]
    copies = len(sent) + tampering.hits["duplicate"]
    heard = cluster.invocations.wait(lambda payload: payload.get("id") in sent, copies)
    tampering.clear()
    assert [invocation.error for invocation in heard] == [None] * copies
    # With this seed it is doubled and reordered: some came too late to count.
    assert any(line.get("reason") == "duplicate" for one in heard for line in lines(one))
    cluster.say(cluster.claims("n2", lost=()))
    cluster.say(cluster.runs("n2"))
    assert (cluster.holder, cluster.world.holder()) == ("n2", "n2")
    assert [move.to_instance for move in cluster.moves(since)] == [cluster.instance("n2")]
    assert cluster.granted_terms() == [1, 2]
