"""Tests that the event of a move is immediate, and that the next run sends its email."""

from __future__ import annotations

import pytest
from eip_arbiter.arbitration.notifications import ADDRESS_MOVED
from eip_arbiter.text import format_time

from tests.support.alerted_cluster import AlertedCluster
from tests.support.cluster_driver import Cluster
from tests.support.invocations import Invocations
from tests.support.local_arbiter import LocalArbiter
from tests.support.stack_fixtures import needs_dynamodb
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.mailbox import Email, Mailbox

pytestmark = pytest.mark.usefixtures("each_store")


@pytest.fixture
def web(local: LocalArbiter, cluster: Cluster) -> AlertedCluster:
    return AlertedCluster.create_healthy(local, cluster)


def receive_move_email(web: AlertedCluster, active: str, standby: str, moves: int = 1) -> Email:
    """Assert that the events have been sent already, and that only the next run sends an email."""
    assert (web.receive_event_types(), web.receive_subjects()) == ([ADDRESS_MOVED] * moves, [])
    web.run_after_reports(web.cluster.runs(active), web.cluster.stands_by(standby))
    (email,) = web.mailbox.receive()
    web.run_after_reports(web.cluster.runs(active), web.cluster.stands_by(standby))
    assert (web.receive_event_types(), web.receive_subjects()) == ([], [])
    return email


def test_failover_is_emailed_with_its_reason(web: AlertedCluster) -> None:
    cluster = web.cluster
    web.local.deliver(cluster.report("n1"))
    web.local.deliver(cluster.claims("n2", lost=()))
    email = receive_move_email(web, "n2", "n1")
    assert email.subject == f"{cluster.id}: {cluster.public_ip} moved from n1 to n2."
    assert "Reason: n1 is not running the resource." in email.text


@pytest.mark.slow
def test_failover_before_the_first_check_is_emailed(local: LocalArbiter, cluster: Cluster) -> None:
    local.settle_on_n1(cluster)
    web = AlertedCluster(local, cluster)
    local.deliver(cluster.report("n1"))
    local.deliver(cluster.claims("n2", lost=()))
    assert receive_move_email(web, "n2", "n1").subject.endswith("moved from n1 to n2.")


def test_move_and_return_between_two_runs_share_one_email(web: AlertedCluster) -> None:
    for old, new in (("n1", "n2"), ("n2", "n1")):
        web.local.deliver(web.cluster.report(old))
        web.local.deliver(web.cluster.claims(new, lost=()))
    email = receive_move_email(web, "n1", "n2", moves=2)
    assert email.subject.endswith("was assigned to n1 again.")
    assert "Reason: n2 is not running the resource. It was assigned 2 times" in email.text


@pytest.mark.slow
def test_fallback_move_is_emailed_with_its_node_and_time(web: AlertedCluster) -> None:
    cluster, local = web.cluster, web.local
    local.deliver(cluster.runs("n1", peers=(cluster.instance("n2"),)))
    local.deliver(cluster.stands_by("n2", peers=(cluster.instance("n1"),)))
    cluster.world.associate("n2")
    moved_at_ms = local.now_ms + 6_000
    local.deliver(cluster.runs("n2", lost=("n1",), fallback_moved_at_ms=moved_at_ms), 40)
    email = receive_move_email(web, "n2", "n1")
    assert email.subject.endswith("moved from n1 to n2.")
    assert f"n2 moved the IP itself at {format_time(moved_at_ms)}" in email.text


@pytest.mark.slow
def test_drift_repair_is_emailed_with_its_reason(web: AlertedCluster) -> None:
    web.cluster.world.associate("n2")
    web.local.deliver(web.cluster.runs("n1", public_ips=()), 10)
    assert web.cluster.world.holder() == "n1"
    email = receive_move_email(web, "n1", "n2")
    assert email.subject.endswith(
        f"clients were affected until {web.cluster.public_ip} was moved back to n1."
    )
    (entry, *_) = web.local.query("history", web.cluster)["entries"]
    assert f"Reason: {entry['facts']['reason']}." in email.text


@pytest.mark.slow_after_first
@pytest.mark.parametrize("seconds_between_runs", [20, 60])
def test_false_drift_is_not_emailed(web: AlertedCluster, seconds_between_runs: int) -> None:
    cluster = web.cluster
    for _ in range(4):
        missing = cluster.runs("n1", public_ips=())
        web.run_after_reports(missing, cluster.stands_by("n2"), seconds=seconds_between_runs)
    web.run_while_healthy()
    assert (cluster.address.observed.is_verified, cluster.address.decision.term) == (True, 1)
    assert (web.receive_event_types(), web.receive_subjects()) == ([], [])


def test_false_drift_that_ends_before_the_next_run_is_not_emailed(web: AlertedCluster) -> None:
    web.local.deliver(web.cluster.runs("n1", public_ips=()), 10)
    assert (web.cluster.address.observed.is_verified, web.cluster.address.decision.term) == (
        True,
        1,
    )
    web.run_while_healthy(50)
    assert (web.receive_event_types(), web.receive_subjects()) == ([], [])


def test_first_grant_is_not_emailed(local: LocalArbiter, cluster: Cluster) -> None:
    web = AlertedCluster(local, cluster)
    web.run_after_reports(cluster.stands_by("n2"), seconds=0)
    local.deliver(cluster.claims("n1", lost=()))
    web.run_while_healthy()
    assert (web.receive_event_types(), web.receive_subjects()) == ([ADDRESS_MOVED], [])


@needs_dynamodb
@pytest.mark.slow
def test_only_the_deployed_reconciler_publishes_to_sns(aws: AwsEmulator, cluster: Cluster) -> None:
    cluster.settle_on_n1()
    mailbox, since = Mailbox(aws), aws.journal.now()
    cluster.send(cluster.runs("n1", state="failed", for_ms=600_000))
    cluster.send(cluster.keeps_claiming("n2", lost=()))
    cluster.send(cluster.runs("n2", next_report_within_ms=30_000))
    assert {call.service for call in cluster.calls(since)} == {"dynamodb", "ec2", "events"}
    assert mailbox.receive() == []
    aws.invoke("Reconciler", {})
    # On a busy machine, the function's call can time out and be repeated, although it succeeds.
    emails = Invocations.eventually(lambda: [vars(each) for each in mailbox.receive()], 60)
    assert f"{cluster.id}: {cluster.public_ip} moved from n1 to n2." in emails[0]["text"]
