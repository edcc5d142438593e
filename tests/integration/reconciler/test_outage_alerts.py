"""Tests of when an outage is alerted, and of the emails that it causes."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

import pytest
from eip_arbiter.arbitration.notifications import PROBLEM_OPENED, PROBLEM_RESOLVED
from eip_contract.report import NodeReport, NodeState
from eip_contract.service import ServiceInstance, ServiceReport, ServiceState
from eip_contract.takeovers import CHECK_SORT_KEY

from tests.support.alerted_cluster import AlertedCluster, with_lost_peer
from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter
from tests.support.local_reconciler import LocalReconciler
from tests.support.stack_fixtures import NewCluster, needs_dynamodb
from tools.lab.limits import Limit

pytestmark = pytest.mark.usefixtures("each_store")

OUTAGES: dict[str, Callable[[Cluster, float], list[NodeReport]]] = {
    "service-failed": lambda cluster, seconds: [
        cluster.runs("n1", state="failed", for_ms=int(seconds * 1000)),
        cluster.stands_by("n2"),
    ],
    "active-node-dead": lambda cluster, seconds: [
        # Corosync needs a second to notice.
        with_lost_peer(cluster.stands_by("n2", lost=("n1",)), max(0, seconds - 1))
    ],
    "all-nodes-dead": lambda _cluster, _seconds: [],
}
"""Builds the reports that a cluster sends a number of seconds into each kind of outage."""
PHASES_SECONDS = (0, 11.9, 12.1, 14.9, 16, 59.9)
"""Times from the start of an outage to the next run, on both sides of each timeout."""


@pytest.fixture
def web(local: LocalArbiter, cluster: Cluster) -> AlertedCluster:
    return AlertedCluster.create_healthy(local, cluster)


@pytest.mark.slow
@pytest.mark.timeout(300)
@pytest.mark.parametrize("outage", OUTAGES)
def test_each_outage_is_alerted_once_and_in_time_in_any_phase_of_the_schedule(
    web: AlertedCluster, outage: str
) -> None:
    for phase_seconds in PHASES_SECONDS:
        start_ms, subjects = web.local.now_ms, list[str]()
        for seconds in (phase_seconds, phase_seconds + 60):
            web.local.now_ms = start_ms + int(seconds * 1000)
            web.run_after_reports(*OUTAGES[outage](web.cluster, seconds), seconds=0)
            if web.local.now_ms - start_ms <= Limit.DOWN_ALERT.seconds * 1000:
                subjects += web.receive_subjects()
        assert [subject[:4] for subject in subjects] == ["DOWN"], phase_seconds
        web.run_while_healthy()
        assert web.receive_subjects() == [web.resolved_subject]
        assert web.receive_event_types() == [PROBLEM_OPENED, PROBLEM_RESOLVED]
        web.run_while_healthy()


@pytest.mark.slow
def test_brief_interruption_is_not_alerted_however_often_a_run_sees_it(web: AlertedCluster) -> None:
    for _ in range(3):
        web.run_while_stopped(8)
        web.run_while_healthy()
    assert (web.receive_subjects(), web.receive_event_types()) == ([], [])


@pytest.mark.slow
def test_slow_start_is_timed_from_the_stop_before_it(web: AlertedCluster) -> None:
    web.run_while_stopped(12)
    assert web.receive_subjects() == []
    web.run_while_stopped(5, "starting")
    assert web.receive_subjects() == [web.down_subject]


@pytest.mark.slow
def test_new_cluster_that_does_not_start_is_alerted_after_the_grace_period(
    local: LocalArbiter, cluster: Cluster
) -> None:
    web = AlertedCluster(local, cluster)
    for seconds in (0, 10):
        web.run_after_reports(cluster.report("n1"), seconds=seconds)
    assert web.receive_subjects() == []
    web.run_after_reports(cluster.report("n1"))
    assert web.receive_subjects() == [web.down_subject]


@pytest.mark.slow_after_first
@pytest.mark.parametrize("has_request", [False, True])
def test_stopped_service_is_alerted_without_a_second_grace_period(
    web: AlertedCluster, has_request: bool
) -> None:
    if has_request:
        web.local.request_failover(web.cluster)
        assert web.cluster.address.decision.request
    failed = ServiceReport(
        (ServiceInstance("n1", ServiceState.FAILED, "nginx"),), interrupted_for_ms=16_000
    )
    web.run_after_reports(web.cluster.runs("n1", service=failed), seconds=0)
    assert web.receive_subjects() == [web.down_subject]


@pytest.mark.slow
def test_failover_sends_no_alert_if_node_died_long_after_its_last_report(
    web: AlertedCluster,
) -> None:
    cluster = web.cluster
    web.run_after_reports(with_lost_peer(cluster.stands_by("n2", lost=("n1",)), 6), seconds=17)
    assert web.health.outage
    for seconds in range(6):
        web.run_after_reports(with_lost_peer(cluster.claims("n2"), 7 + seconds), seconds=1)
    web.run_after_reports(cluster.runs("n2", lost=("n1",)), seconds=1)
    assert cluster.holder == "n2"
    assert PROBLEM_OPENED not in web.receive_event_types()


@pytest.mark.slow
@pytest.mark.slow_after_first
@pytest.mark.parametrize("is_slow", [False, True])
def test_crash_of_a_node_sends_each_email_once_and_no_resolution_reads_like_an_outage(
    web: AlertedCluster, is_slow: bool
) -> None:
    cluster, local = web.cluster, web.local
    if is_slow:  # Pacemaker needs two minutes to fence n1.
        for seconds in (60, 120):
            web.run_after_reports(with_lost_peer(cluster.stands_by("n2", lost=("n1",)), seconds))
    local.deliver(local.time_out_n1(cluster))
    for _ in range(5):
        web.run_after_reports(cluster.runs("n2", lost=("n1",)))
    rebooted = cluster.stands_by("n1", incarnation=2)
    joining = replace(rebooted, pacemaker_state=NodeState.PENDING)
    web.run_after_reports(cluster.runs("n2"), joining)
    for _ in range(2):
        web.run_after_reports(cluster.runs("n2"), cluster.stands_by("n1", incarnation=2))

    emails, moved = web.mailbox.receive(), f"{cluster.id}: {cluster.public_ip} moved from n1 to n2."
    resolved = f"Resolved: {cluster.id} is serving again, but is still at risk."
    assert [email.subject for email in emails] == [
        *([web.down_subject, resolved] if is_slow else [moved]),
        f"{cluster.id} is at risk: no node could take over if the active node failed.",
        f"Resolved: {cluster.id} is ok again.",
    ]
    headlines = [line for email in emails for line in email.headlines if cluster.id in line]
    assert len(headlines) == len(set(headlines))
    assert moved in headlines
    for email in emails:
        assert not email.subject.startswith("Resolved") or "DOWN" not in email.text


@pytest.mark.slow_after_first
@pytest.mark.parametrize("outage_seconds", [30, 240])
@pytest.mark.parametrize("first", ["", "n1", "n2"], ids=["reconciler", "active", "standby"])
def test_return_of_the_arbiter_from_an_outage_sends_no_alert(
    web: AlertedCluster, first: str, outage_seconds: int
) -> None:
    def report_at_the_end_of_the_wait(seconds: float) -> None:
        web.local.wait(min(seconds, Limit.HEARTBEAT.seconds))
        web.send_heartbeats()

    web.reconciler = replace(web.reconciler, sleep=report_at_the_end_of_the_wait)
    if first:
        build_report = web.cluster.runs if first == "n1" else web.cluster.stands_by
        web.local.deliver(build_report(first), outage_seconds)
    web.run_once(0 if first else outage_seconds)
    assert web.reconciler.fleet_store.read_last_check(web.cluster.id).alerts == {}
    assert (web.receive_subjects(), web.receive_event_types()) == ([], [])


@pytest.mark.slow
def test_silence_of_an_outage_ends_with_the_outage(web: AlertedCluster) -> None:
    web.run_while_stopped()
    key = f"{web.cluster.id}/down"
    web.local.fleet.save_silences(web.cluster.id, {key: 2**42})
    for _ in range(2):
        web.run_while_stopped()
    down, silenced = web.receive_subjects()
    assert (down, silenced.partition(",")[0]) == (web.down_subject, f"Silenced: {key}")
    web.run_while_healthy()
    assert (web.last_check.silences, web.receive_subjects()) == ({}, [])
    web.run_while_stopped()
    assert web.receive_subjects() == [web.down_subject]


@pytest.mark.slow
@needs_dynamodb
def test_idle_cluster_causes_no_write_to_its_check_item(web: AlertedCluster) -> None:
    keys = list[str]()

    def record_key(params: dict[str, dict[str, dict[str, str]]], **_more: object) -> None:
        keys.append((params.get("Key") or params["Item"])["sk"]["S"])

    hooks = [f"provide-client-params.dynamodb.{name}" for name in ("UpdateItem", "PutItem")]
    for hook in hooks:
        web.local.dynamodb.meta.events.register(hook, record_key)
    try:
        for _ in range(3):
            web.run_while_healthy()
        idle_keys = set(keys)
        web.run_while_stopped()
    finally:
        for hook in hooks:
            web.local.dynamodb.meta.events.unregister(hook, record_key)
    assert idle_keys == {"state", "last-run"}, "only the reports and the start and end of each run"
    assert CHECK_SORT_KEY in keys


def test_instance_that_only_claims_to_have_joined_cannot_prevent_an_alert(
    new_cluster: NewCluster, local: LocalArbiter
) -> None:
    cluster = new_cluster(nodes=3)
    n1, n2, n3 = map(cluster.instance, ("n1", "n2", "n3"))
    pair = ("n1", "n2")
    local.deliver(cluster.claims("n1", lost=(), members=pair))
    local.deliver(cluster.stands_by("n2", peers=(n1,), members=pair))
    local.deliver(cluster.runs("n1", peers=(n2,), members=pair))
    reconciler = LocalReconciler(local, cluster)
    for member in (n1, n2):
        local.wait(1)
        local.arbiter.on_instance_state(member, "stopped", local.now_ms)
    local.wait(59)
    local.deliver(cluster.stands_by("n3", peers=(n1,), service=ServiceReport(is_disabled=True)))
    reconciler.run_once(1)
    assert cluster.snapshot.membership.joining == (n3,)
    assert [each.detail.get("kind") for each in reconciler.notifier.records] == ["down"]
    assert [node["node"] for node in local.query("status", cluster)["nodes"]] == ["n1", "n2"]
