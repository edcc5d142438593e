"""Tests the email rate limit with 40 concurrent invocations.

Senders run in real threads, but on a fake clock, so that a slow machine cannot hide a burst.
"""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor

import pytest
from eip_arbiter.aws.email_limiter import (
    SLOT_LEASE_MS,
    SLOTS,
)

from tests.integration.alerts import test_email_rate
from tests.integration.alerts.test_email_rate import Stack, create_clusters
from tests.support.local_arbiter import LocalArbiter
from tests.support.stack_fixtures import NewCluster

pytestmark = pytest.mark.nightly

stack = test_email_rate.stack


@pytest.mark.timeout(900)
def test_zone_outage_of_40_clusters_stays_within_the_limit_and_loses_no_email(
    stack: Stack, new_cluster: NewCluster, local: LocalArbiter
) -> None:
    clusters = create_clusters(new_cluster, local, 40)
    with ThreadPoolExecutor(len(clusters)) as pool:
        for seconds in (0, 1.1):
            local.wait(seconds)
            list(pool.map(stack.deliver, [each.stands_by("n2", lost=("n1",)) for each in clusters]))
    assert len(stack.emails) == 2 * len(SLOTS), "reports retry the postponed emails"
    # Some clusters fail over while no slot is free. Their moves do not wait for one.
    for seconds in (1.7, 1.7, 1.6):  # A longer gap between claims would give n1 more time.
        for cluster in clusters[:6]:
            local.deliver(cluster.keeps_claiming("n2"), 0)
        local.wait(seconds)
    assert all(stack.take_slots(len(SLOTS)))
    for cluster in clusters[:6]:
        stack.deliver(cluster.claims("n2", for_ms=5_000))
        assert cluster.world.holder() == "n2"
    local.wait(SLOT_LEASE_MS / 1000)
    for _ in range(2):  # The second run must find nothing to send.
        stack.send_backlog(clusters)
    assert stack.peak == len(SLOTS) <= 10
    subjects = [subject for _, subject in stack.emails]
    assert [subject.startswith("DOWN") for subject in subjects] == [True] * 40 + [False] * 6
    assert all(any(f"{each.id} " in text for text in subjects[:40]) for each in clusters)
    assert all("moved from n1 to n2" in subject for subject in subjects[40:])
    assert "EventsLost" not in local.telemetry.get_labels("count")
