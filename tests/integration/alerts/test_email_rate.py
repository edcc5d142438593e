"""Tests of the email rate limit, with the production stores on the emulator's table."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import replace
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest
from botocore.config import Config
from eip_arbiter.arbitration.notifications import EmailPostponedError
from eip_arbiter.aws.dynamodb import DynamoDbStore
from eip_arbiter.aws.email_limiter import (
    ROUTINE_SLOTS,
    SLOT_LEASE_MS,
    SLOTS,
    URGENT_ONLY_MS,
    EmailLimiter,
    EmailStore,
)
from eip_arbiter.aws.fleet_store import DynamoDbFleetStore
from eip_arbiter.aws.notifier import AwsNotifier
from eip_arbiter.reconciler import email_backlog
from eip_arbiter.reconciler.delivery import AlertSender
from eip_contract.report import NodeReport

from tests.support.cleanup import remove_new_resources
from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter, client
from tests.support.stack_fixtures import NewCluster
from tools.lab.emulator.cloud import AwsEmulator


class Stack:
    """Runs invocations that share only the table, and records each email's time and subject."""

    def __init__(self, aws: AwsEmulator, local: LocalArbiter) -> None:
        self.local, self.emails = local, list[tuple[int, str]]()
        # The emulator handles one call at a time, which would exceed the production timeouts.
        table = client(aws, "dynamodb", Config(max_pool_connections=50)), local.settings.table_name
        self.store, self.fleet = DynamoDbStore(*table), DynamoDbFleetStore(*table)
        self.slots = EmailStore(*table)

    def build_limiter(self, *, is_reconciler: bool = False) -> EmailLimiter:
        return EmailLimiter(
            self.slots, self.local.arbiter.clock, self.local.telemetry, is_reconciler
        )

    def build_sender(self, *, is_reconciler: bool = False) -> AlertSender:
        events = Mock(put_events=lambda **_: {"Entries": [{}]})
        limiter = self.build_limiter(is_reconciler=is_reconciler)
        notifier = AwsNotifier(events, self.local.settings, self.local.telemetry, limiter)
        notifier.sns = self
        return AlertSender(
            replace(self.local.arbiter, store=self.store, notifier=notifier), self.fleet
        )

    def publish(self, **request: Any) -> None:
        self.emails.append((self.local.now_ms, request["Subject"]))

    def deliver(self, report: NodeReport) -> None:
        sender = self.build_sender()
        state = sender.arbiter.on_report(report, self.local.now_ms)
        sender.check_outages(state, "", may_retry=False)

    def send_backlog(self, clusters: list[Cluster]) -> None:
        results = {each.id: self.fleet.read_last_check(each.id) for each in clusters}
        sender = self.build_sender(is_reconciler=True)
        email_backlog.EmailBacklog(sender, self.local.now_ms + 40_000).send(results, "")

    def take_slots(self, count: int, *, is_urgent: bool = True) -> list[bool]:
        """Try to take slots without releasing them, and return whether each attempt succeeded."""
        now_ms = self.local.now_ms
        return [bool(self.slots.take_slot(now_ms, is_urgent=is_urgent)) for _ in range(count)]

    @property
    def peak(self) -> int:
        """The most emails in any period of one second."""
        times = sorted(at_ms for at_ms, _ in self.emails)
        return max(bisect_right(times, at_ms + 1_000) - index for index, at_ms in enumerate(times))


@pytest.fixture
def stack(
    aws: AwsEmulator, local: LocalArbiter, monkeypatch: pytest.MonkeyPatch
) -> Iterator[Stack]:
    monkeypatch.setattr(email_backlog, "time", SimpleNamespace(sleep=local.wait))
    with remove_new_resources(aws):
        yield Stack(aws, local)


def create_clusters(new_cluster: NewCluster, local: LocalArbiter, count: int) -> list[Cluster]:
    """Create clusters whose active node n1 has been silent for a minute."""
    clusters = [new_cluster() for _ in range(count)]
    for cluster in clusters:
        local.settle_on_n1(cluster)
    for cluster in clusters:
        local.wait_while_reporting(cluster, cluster.instance("n2"), 60 * (cluster is clusters[0]))
    return clusters


def test_reconciler_sends_one_email_per_second_if_the_slots_cannot_be_stored(
    stack: Stack, new_cluster: NewCluster, local: LocalArbiter
) -> None:
    clusters = create_clusters(new_cluster, local, 3)
    stack.slots = EmailStore(local.dynamodb, "missing-table")
    for cluster in clusters:
        stack.deliver(cluster.stands_by("n2", lost=("n1",)))
    assert stack.emails == []
    stack.send_backlog(clusters)
    assert (len({subject for _, subject in stack.emails}), stack.peak) == (3, 1)


def test_slot_of_a_slow_call_is_free_only_a_second_after_the_call_returns(stack: Stack) -> None:
    limiter = stack.build_limiter()
    with ExitStack() as calls:
        for _ in SLOTS:
            calls.enter_context(limiter.hold_slot(is_urgent=True))
        stack.local.wait(4)
        with pytest.raises(EmailPostponedError):
            calls.enter_context(limiter.hold_slot(is_urgent=True))
    stack.local.wait(1)
    assert stack.take_slots(1) == [False]
    stack.local.wait(0.1)
    assert all(stack.take_slots(len(SLOTS)))


def test_routine_emails_leave_a_slot_for_outages_and_yield_to_a_postponed_one(stack: Stack) -> None:
    assert sum(stack.take_slots(len(SLOTS), is_urgent=False)) == len(ROUTINE_SLOTS)
    stack.local.now_ms += SLOT_LEASE_MS - 1
    assert stack.take_slots(2) == [True, False]
    stack.local.now_ms += 1
    assert stack.take_slots(1, is_urgent=False) == [False]
    stack.local.now_ms += URGENT_ONLY_MS
    assert stack.take_slots(1, is_urgent=False) == [True]
