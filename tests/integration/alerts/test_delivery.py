"""Tests that alerts survive failed calls, crashes and concurrent runs."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import Any

import pytest
from botocore.client import BaseClient
from eip_arbiter.arbitration.notifications import ADDRESS_MOVED, PROBLEM_OPENED, PROBLEM_RESOLVED
from eip_arbiter.reconciler.delivery import MAX_UNSENT

from tests.support.alerted_cluster import AlertedCluster
from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter
from tests.support.stack_fixtures import needs_dynamodb
from tools.lab.emulator.cloud import AwsEmulator

pytestmark = [pytest.mark.timeout(300), pytest.mark.usefixtures("each_store")]

ONE_OUTAGE = [PROBLEM_OPENED, PROBLEM_RESOLVED]


class ProcessKilled(BaseException):
    """Simulates the end of the process, which no error handler can catch."""


@pytest.fixture
def web(local: LocalArbiter, cluster: Cluster) -> AlertedCluster:
    return AlertedCluster.create_healthy(local, cluster)


@contextmanager
def intercept_calls(action: Callable[[int], None]) -> Iterator[list[str]]:
    """Call `action` before each AWS call of this thread, with the number of earlier calls.

    Yields:
        The operation names of the calls so far.
    """
    operations, thread = list[str](), threading.current_thread()
    make_call = vars(BaseClient)["_make_api_call"]

    def intercept(client: BaseClient, operation: str, params: Any) -> Any:
        if threading.current_thread() is thread:
            operations.append(operation)
            action(len(operations) - 1)
        return make_call(client, operation, params)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(BaseClient, "_make_api_call", intercept)
        yield operations


def start_outage(web: AlertedCluster) -> None:
    """Report an outage that the next run must alert."""
    web.local.wait_while_reporting(web.cluster, web.cluster.instance("n2"), 60)
    web.local.deliver(web.cluster.runs("n1", state="stopped", for_ms=30_000))


def end_outage(web: AlertedCluster) -> None:
    """Let the service recover, and assert that exactly one resolution arrives."""
    web.run_while_healthy()
    assert web.receive_subjects() == [web.resolved_subject]
    assert web.receive_event_types() == [PROBLEM_RESOLVED]


def count_calls_of_an_alerting_run(web: AlertedCluster) -> int:
    start_outage(web)
    with intercept_calls(lambda _count: None) as operations:
        web.run_once(0)
    assert "Publish" in operations
    assert web.receive_subjects() == [web.down_subject]
    assert web.receive_event_types() == [PROBLEM_OPENED]
    end_outage(web)
    return len(operations)


def test_failed_email_is_retried_by_the_next_run_without_repeating_the_events(
    aws: AwsEmulator, web: AlertedCluster
) -> None:
    aws.faults.set("error", principal="local", operation="Publish", status=400)
    web.run_while_stopped()
    web.run_while_healthy()
    assert (web.receive_subjects(), web.receive_event_types()) == ([], ONE_OUTAGE)
    assert web.local.telemetry.get_labels("count") == ["EventsLost"] * 2
    aws.faults.clear()
    for _ in range(2):
        web.run_while_healthy()
    (email,) = web.mailbox.receive()
    assert email.subject == web.resolved_subject, "the subject must show the current state"
    assert email.headlines[:2] == [web.resolved_subject, web.down_subject]
    assert web.receive_event_types() == []


@pytest.mark.slow
def test_subject_is_the_alert_if_the_service_failed_again_while_sns_was_down(
    aws: AwsEmulator, web: AlertedCluster
) -> None:
    aws.faults.set("error", principal="local", operation="Publish", status=400)
    web.run_while_stopped()
    web.run_while_healthy()
    aws.faults.clear()
    web.run_while_stopped()
    (email,) = web.mailbox.receive()
    assert email.subject == web.down_subject
    assert email.headlines[:3] == [web.down_subject, web.resolved_subject, web.down_subject]


@pytest.mark.slow
def test_failed_events_are_retried_by_the_next_run_in_order_without_repeating_the_emails(
    aws: AwsEmulator, web: AlertedCluster
) -> None:
    aws.faults.set("error", principal="local", operation="PutEvents", status=400)
    web.run_while_stopped()
    aws.faults.clear()
    # The heartbeat and the alert fail again. The resolution must not overtake the alert.
    aws.faults.set("error", principal="local", operation="PutEvents", status=400, times=2)
    web.run_while_healthy()
    assert web.receive_subjects() == [web.down_subject, web.resolved_subject]
    assert web.receive_event_types() == []
    for expected in (ONE_OUTAGE, []):
        web.run_while_healthy()
        assert (web.receive_subjects(), web.receive_event_types()) == ([], expected)


@needs_dynamodb
@pytest.mark.slow
def test_crash_at_any_call_loses_no_alert_and_does_not_block_the_next_scheduled_run(
    web: AlertedCluster,
) -> None:
    for fatal_call in range(count_calls_of_an_alerting_run(web)):

        def kill(count: int, fatal_call: int = fatal_call) -> None:
            if count >= fatal_call:
                raise ProcessKilled

        start_outage(web)
        with intercept_calls(kill), pytest.raises(ProcessKilled):
            web.run_once(0)
        web.run_while_stopped()
        # A crash between sending and recording the delivery repeats the alert.
        assert web.receive_subjects() in ([web.down_subject], [web.down_subject] * 2), fatal_call
        assert web.receive_event_types() in ([PROBLEM_OPENED], [PROBLEM_OPENED] * 2), fatal_call
        end_outage(web)


@needs_dynamodb
@pytest.mark.slow
def test_second_run_that_starts_at_any_call_of_the_first_does_not_repeat_the_alert(
    web: AlertedCluster,
) -> None:
    for overlap_call in range(count_calls_of_an_alerting_run(web)):

        def run_again(count: int, overlap_call: int = overlap_call) -> None:
            if count == overlap_call:
                web.run_once(0.1)

        start_outage(web)
        with intercept_calls(run_again):
            web.run_once(0)
        assert web.receive_subjects() == [web.down_subject], overlap_call
        assert web.receive_event_types() == [PROBLEM_OPENED], overlap_call
        end_outage(web)


@pytest.mark.slow
def test_full_queues_drop_their_oldest_alerts(aws: AwsEmulator, web: AlertedCluster) -> None:
    for operation in ("PutEvents", "Publish"):
        aws.faults.set("error", principal="local", operation=operation, status=400)
    for _ in range(MAX_UNSENT // 2 + 1):
        web.run_while_stopped()
        web.run_while_healthy()
    result = web.last_check
    assert len(result.unsent_events) == len(result.unsent_emails) == MAX_UNSENT
    assert result.unsent_events[-1]["detail"]["at_ms"] == web.local.now_ms
    aws.faults.clear()
    web.run_while_healthy()
    assert web.receive_event_types() == ONE_OUTAGE * (MAX_UNSENT // 2)
    assert web.receive_subjects() == [web.resolved_subject]


def test_full_queue_keeps_the_alert_of_an_outage(aws: AwsEmulator, web: AlertedCluster) -> None:
    aws.faults.set("error", principal="local", operation="Publish", status=400)
    web.run_while_stopped()
    (alert,) = web.last_check.unsent_emails
    fields = {"cluster_id": web.cluster.id, "details": "", "runbook": "address-moved", "at_ms": 0}
    moves = [
        {"detail_type": ADDRESS_MOVED, "detail": {**fields, "message": f"Move {number}."}}
        for number in range(MAX_UNSENT - 1)
    ]
    full = replace(web.last_check, unsent_emails=(alert, *moves))
    web.local.fleet.save_check(web.cluster.id, full)
    aws.faults.clear()
    web.run_while_healthy()
    (email,) = web.mailbox.receive()
    assert {web.down_subject, web.resolved_subject, "Move 1."} <= set(email.headlines)
    assert "Move 0." not in email.headlines
