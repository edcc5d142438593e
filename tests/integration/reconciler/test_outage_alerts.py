"""Tests for the DOWN alerts that reports trigger between two runs of the reconciler."""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest
from eip_arbiter.arbitration.handler import ArbitrationHandler
from eip_arbiter.arbitration.notifications import (
    EMAIL,
    EVENT,
    PROBLEM_OPENED,
    PROBLEM_RESOLVED,
    EmailPostponedError,
    Notification,
)
from eip_arbiter.reconciler.delivery import MAX_UNSENT_ALERTS, SEND_LEASE_MS, AlertSender
from eip_contract.report import NodeReport, PacemakerStatus
from eip_contract.service import ServiceInstance, ServiceStatus

from tests.support.cluster_driver import Cluster
from tests.support.fake_notifier import NullNotifier
from tests.support.invocations import lines
from tests.support.lambda_context import FakeLambdaContext
from tests.support.local_arbiter import LocalArbiter
from tests.support.local_reconciler import LocalReconciler
from tests.support.stack_fixtures import NewCluster
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.limits import Limit

ONE_OUTAGE = [PROBLEM_OPENED, PROBLEM_RESOLVED]


class Harness(NullNotifier):
    """Delivers reports, checks for outages after each, and records the alerts of each channel."""

    def __init__(self, local: LocalArbiter, cluster: Cluster) -> None:
        self.local, self.cluster = local, cluster
        self.sent: dict[str, list[str]] = {EVENT: [], EMAIL: []}
        self.accepts: Callable[[str], bool] = lambda _channel: True
        self.sender = AlertSender(replace(local.arbiter, notifier=self), local.fleet)

    def send(self, notification: Notification, channel: str) -> bool:
        if is_accepted := self.accepts(channel):
            self.sent[channel].append(notification.detail_type)
        return is_accepted

    def deliver(self, report: NodeReport, after_seconds: float = 0) -> None:
        self.local.wait_while_reporting(self.cluster, report.instance_id, after_seconds)
        self.sender.check_outages(self.local.arbiter.on_report(report, self.local.now_ms), "")

    def deliver_via_url(self, report: NodeReport, after_seconds: float = 0) -> None:
        self.local.wait_while_reporting(self.cluster, report.instance_id, after_seconds)
        handler = ArbitrationHandler(
            self.local.arbiter,
            lambda _: {},
            lambda state, may_retry: self.sender.check_outages(state, "", may_retry=may_retry),
        )
        caller = f"arn:aws:sts::{self.cluster.aws.account_id}:assumed-role/n/{report.instance_id}"
        request = {"authorizer": {"iam": {"userArn": caller}}, "timeEpoch": self.local.now_ms}
        event = {"requestContext": request, "body": json.dumps(report.to_detail())}
        response = handler(event, FakeLambdaContext(self.local.timeouts_ms["Arbitration"]))
        assert response is not None
        assert response["statusCode"] == 200

    def report_after(self, seconds: float, state: str) -> None:
        """Report that the resource on n1 has been in a state for the time that now passes."""
        self.deliver(self.cluster.runs("n1", state=state, for_ms=int(seconds * 1000)), seconds)


@pytest.fixture
def web(local: LocalArbiter, cluster: Cluster) -> Harness:
    local.settle_on_n1(cluster)
    local.wait(60)
    return Harness(local, cluster)


def test_ten_outages_in_an_hour_each_send_an_alert_in_time_and_a_resolution(web: Harness) -> None:
    for count in range(1, 11):
        # The report that triggers the alert can be up to one report interval later than this one.
        web.report_after(Limit.DOWN_ALERT.seconds - Limit.HEARTBEAT.seconds, "stopped")
        web.report_after(5, "started")
        assert web.sent == {EVENT: ONE_OUTAGE * count, EMAIL: ONE_OUTAGE * count}
    web.report_after(8, "stopped")
    assert len(web.sent[EMAIL]) == 20, "a brief gap is not alerted, however often it occurs"


def test_survivor_that_uses_only_the_function_url_triggers_both_alerts(web: Harness) -> None:
    web.deliver_via_url(web.cluster.stands_by("n2", lost=("n1",)))
    assert web.sent[EMAIL] == [PROBLEM_OPENED]
    web.deliver_via_url(web.cluster.runs("n1", lost=("n2",)), 1)
    assert web.sent[EMAIL] == ONE_OUTAGE


def test_function_url_checks_for_outages_only_once_a_claim_is_old(web: Harness) -> None:
    web.deliver_via_url(web.cluster.claims("n1", lost=(), for_ms=6_000))
    assert not web.cluster.snapshot.has_outage
    web.deliver_via_url(web.cluster.claims("n1", lost=(), for_ms=106_000), 100)
    assert web.sent[EMAIL] == [PROBLEM_OPENED]


def test_failed_delivery_is_not_retried_while_a_node_waits_for_the_response(web: Harness) -> None:
    web.accepts = lambda channel: channel == EMAIL
    web.report_after(20, "stopped")
    web.accepts = lambda _channel: True
    web.deliver_via_url(web.cluster.runs("n1", state="stopped"), 20)
    assert web.sent[EVENT] == []
    web.report_after(1, "stopped")
    assert web.sent[EVENT] == [PROBLEM_OPENED]


def test_node_that_backdates_its_outages_cannot_flood_operators(web: Harness) -> None:
    for state in ("stopped", "started") * 3:
        web.deliver(web.cluster.runs("n1", state=state, for_ms=60_000), 1)
    assert web.sent[EMAIL] == ONE_OUTAGE


def test_new_cluster_has_the_grace_period_of_a_start(local: LocalArbiter, cluster: Cluster) -> None:
    web = Harness(local, cluster)
    for seconds in (0, 10, 60):
        web.deliver(cluster.report("n1"), seconds)
    assert web.sent[EMAIL] == []
    web.deliver(cluster.report("n1"), 40)
    assert web.sent[EMAIL] == [PROBLEM_OPENED]


@pytest.mark.parametrize(("up_seconds", "expected"), [(60, []), (300, [PROBLEM_OPENED])])
def test_silence_of_an_outage_covers_a_relapse_but_not_a_later_outage(
    web: Harness, up_seconds: int, expected: list[str]
) -> None:
    web.local.fleet.save_silences(web.cluster.id, {f"{web.cluster.id}/eip/down": 2**42})
    web.report_after(20, "stopped")
    web.report_after(5, "started")
    web.report_after(up_seconds, "started")
    LocalReconciler(web.local, web.cluster).run_once(0)
    web.report_after(20, "stopped")
    assert web.sent[EMAIL] == expected


def test_slow_start_is_timed_from_the_stop_before_it(web: Harness) -> None:
    web.report_after(12, "stopped")
    web.report_after(80, "starting")
    assert web.sent[EMAIL] == []
    due_seconds = Limit.DOWN_ALERT_IN_RECOVERY.seconds - 2 * Limit.HEARTBEAT.seconds
    web.report_after(due_seconds - 92, "starting")
    assert web.sent[EMAIL] == [PROBLEM_OPENED]


@pytest.mark.parametrize("has_request", [False, True])
def test_stopped_service_is_alerted_without_a_second_grace_period(
    web: Harness, has_request: bool
) -> None:
    if has_request:
        web.deliver(web.cluster.runs("n1"))
        web.deliver(web.cluster.stands_by("n2"))
        web.local.call_api({"action": "failover", "cluster": web.cluster.id, "target": "n2"})
        assert web.cluster.address.request
    failed = ServiceStatus((ServiceInstance("n1", "failed", "nginx"),), interrupted_for_ms=16_000)
    web.deliver(web.cluster.runs("n1", service=failed))
    assert web.sent[EMAIL] == [PROBLEM_OPENED]


def test_failover_sends_no_alert_if_node_died_long_after_its_last_report(web: Harness) -> None:
    web.report_after(10, "started")
    report = web.cluster.stands_by("n2", lost=("n1",))
    web.deliver(replace(report, suspects=(replace(report.suspects[0], for_ms=6_000),)), 17)
    assert web.cluster.snapshot.has_outage
    for seconds in range(6):
        web.deliver(web.cluster.claims("n2", for_ms=1_000 * seconds), 1)
    web.deliver(web.cluster.runs("n2", lost=("n1",)), 1)
    assert (web.cluster.holder, web.sent[EMAIL]) == ("n2", [])


def test_report_after_an_outage_makes_only_one_aws_call(aws: AwsEmulator, web: Harness) -> None:
    version = web.cluster.snapshot.version
    web.report_after(20, "stopped")
    web.report_after(5, "started")
    since = aws.journal.now()
    web.report_after(10, "started")
    assert [call.operation for call in web.cluster.calls(since, "local")] == ["UpdateItem"]
    assert web.cluster.snapshot.version == version, "a new version could fail a move's commit"


def test_silenced_outage_enters_the_timeline_but_sends_no_alert(web: Harness) -> None:
    web.local.fleet.save_silences(web.cluster.id, {f"{web.cluster.id}/eip/down": 2**42})
    web.report_after(20, "stopped")
    assert web.local.fleet.read_last_check(web.cluster.id).timeline.state == "down"
    assert web.sent == {EVENT: [], EMAIL: []}


@pytest.mark.parametrize(("failing", "working"), [(EMAIL, EVENT), (EVENT, EMAIL)])
def test_unsent_alerts_outlast_their_outage_and_keep_their_order(
    web: Harness, failing: str, working: str
) -> None:
    web.accepts = lambda channel: channel == working
    web.report_after(20, "stopped")
    web.report_after(5, "started")
    assert web.sent == {failing: [], working: ONE_OUTAGE}
    web.accepts = lambda _channel: True
    web.report_after(20, "stopped")
    assert web.sent[failing] == web.sent[working] == [*ONE_OUTAGE, PROBLEM_OPENED]


def test_full_queue_drops_its_oldest_alert(web: Harness) -> None:
    old: list[Any] = [[str(number), {}] for number in range(MAX_UNSENT_ALERTS)]
    result = replace(web.local.fleet.read_last_check(web.cluster.id), unsent={EMAIL: old})
    web.local.fleet.save_check(web.cluster.id, result)
    web.report_after(20, "stopped")
    assert web.sent[EMAIL] == [*(name for name, _ in old[1:]), PROBLEM_OPENED]


def test_full_queue_keeps_the_alert_of_an_outage(web: Harness) -> None:
    old: list[Any] = [
        ["outage", {"severity": "critical"}],
        *[["other", {}]] * (MAX_UNSENT_ALERTS - 1),
    ]
    result = replace(web.local.fleet.read_last_check(web.cluster.id), unsent={EMAIL: old})
    web.local.fleet.save_check(web.cluster.id, result)
    web.report_after(20, "stopped")
    assert web.sent[EMAIL] == ["outage", *["other"] * (MAX_UNSENT_ALERTS - 2), PROBLEM_OPENED]


def test_postponed_emails_are_sent_with_the_next_report_even_after_the_outage(web: Harness) -> None:
    def postpone(channel: str) -> bool:
        if channel == EMAIL:
            raise EmailPostponedError
        return True

    web.accepts = postpone
    web.report_after(20, "stopped")
    web.report_after(5, "started")
    assert web.sent == {EVENT: ONE_OUTAGE, EMAIL: []}
    web.accepts = lambda _channel: True
    web.deliver_via_url(web.cluster.runs("n1"), 1)
    assert web.sent == {EVENT: ONE_OUTAGE, EMAIL: ONE_OUTAGE}
    web.report_after(10, "started")
    assert not web.cluster.snapshot.has_outage


def test_concurrent_senders_send_each_alert_once(web: Harness) -> None:
    state, outdated = web.cluster.snapshot, web.local.fleet.read_last_check(web.cluster.id)

    def compete(_channel: str) -> bool:
        web.accepts = lambda _channel: True
        web.sender.save_and_send(state, outdated, [Notification(PROBLEM_OPENED, {})])
        current = web.local.fleet.read_last_check(web.cluster.id)
        web.sender.save_and_send(state, current, [])
        assert web.local.fleet.save_check(web.cluster.id, current)  # As after a zone's email.
        return True

    web.accepts = compete
    web.report_after(20, "stopped")
    state_during_outage = web.cluster.snapshot
    web.report_after(5, "started")
    web.sender.check_outages(state_during_outage, "")
    assert web.sent == {EVENT: ONE_OUTAGE, EMAIL: ONE_OUTAGE}


def test_alert_of_a_crashed_sender_is_sent_after_its_lease(web: Harness) -> None:
    def crash(_channel: str) -> bool:
        raise TimeoutError

    web.accepts = crash
    with pytest.raises(TimeoutError):
        web.report_after(20, "stopped")
    web.accepts = lambda _channel: True
    web.report_after(SEND_LEASE_MS / 1000, "stopped")
    assert web.sent == {EVENT: [PROBLEM_OPENED], EMAIL: [PROBLEM_OPENED]}


def test_deployed_function_survives_a_failed_check_and_may_send_alerts(
    aws: AwsEmulator, local: LocalArbiter, cluster: Cluster
) -> None:
    cluster.settle_on_n1()
    before = cluster.snapshot
    local.arbiter.store.write(
        before, before.with_addresses(replace(cluster.address, changed_at_ms=1))
    )
    aws.faults.set("error", principal="Arbitration", operation="GetItem", status=400)
    invocation = cluster.send(cluster.runs("n1", state="stopped"))
    assert invocation.error is None
    assert lines(invocation, "ERROR")[0]["message"] == "Outage check failed; will retry"
    aws.faults.clear()
    since = aws.journal.now()
    for state in ("stopped", "started"):
        assert lines(cluster.send(cluster.runs("n1", state=state)), "ERROR") == []
    assert [call.operation for call in cluster.calls(since)].count("Publish") == 2


def test_instance_that_only_claims_to_have_joined_cannot_prevent_an_alert(
    new_cluster: NewCluster, local: LocalArbiter
) -> None:
    cluster = new_cluster(nodes=3)
    n1, n2, n3 = map(cluster.instance, ("n1", "n2", "n3"))
    pair = PacemakerStatus("online", "n1", True, "two_node", ("n1", "n2"))
    local.deliver(cluster.claims("n1", lost=(), pacemaker=pair))
    local.deliver(cluster.stands_by("n2", peers=(n1,), pacemaker=pair))
    local.deliver(cluster.runs("n1", peers=(n2,), pacemaker=pair))
    reconciler = LocalReconciler(local, cluster)
    for member in (n1, n2):
        local.wait(1)
        local.arbiter.on_instance_state(member, "stopped", local.now_ms)
    local.wait(59)
    local.deliver(cluster.stands_by("n3", peers=(n1,), service=ServiceStatus(is_disabled=True)))
    reconciler.run_once(1)
    assert cluster.snapshot.membership.joining == (n3,)
    assert [each.detail.get("kind") for each in reconciler.notifier.records] == ["down"]
    assert [node["node"] for node in local.query("status", cluster)["nodes"]] == ["n1", "n2"]
