"""Tests for alert delivery, including a run of many clusters on a simulated clock.

The shipped arbiter, reconciler, notifier and mailer run in this process, and use the table, the
bus and the topic of the deployed template.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Any

import pytest
from botocore.config import Config
from eip_arbiter.arbitration.notifications import ADDRESS_MOVED, Notification
from eip_arbiter.aws.ec2 import Ec2
from eip_arbiter.aws.fleet_store import DynamoDbFleetStore
from eip_arbiter.reconciler.loop import Reconciler
from eip_contract.report import NodeState

from tests.support import local_arbiter
from tests.support.alert_receivers import render_payloads
from tests.support.cluster_driver import Cluster
from tests.support.injected_problems import (
    KINDS,
    InjectedProblem,
    by_minute,
    list_paging_errors,
)
from tests.support.local_arbiter import LocalArbiter
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.mailbox import Mailbox

pytestmark = [pytest.mark.nightly, pytest.mark.timeout(300), pytest.mark.slow]


@pytest.fixture(scope="module", autouse=True)
def long_client_timeouts() -> Iterator[None]:
    """Give the arbiter's AWS clients enough time for the emulator on a busy machine.

    In production, some calls are retried after one second, which can send an alert twice.
    """
    timeouts = Config(connect_timeout=60, read_timeout=60)
    with pytest.MonkeyPatch.context() as patch:
        for name in ("DYNAMODB_CONFIG", "EC2_CONFIG", "EVENTS_CONFIG"):
            patch.setattr(local_arbiter, name, getattr(local_arbiter, name).merge(timeouts))
        yield


def plan_problems(cluster_ids: list[str]) -> list[InjectedProblem]:
    """Return one problem of each kind, each in its own cluster, at varying times."""
    problems = []
    for index, kind in enumerate(KINDS):
        begins = 2 + index % 2
        duration = 1 if kind == "a blip" else 4 + index % 3
        problems.append(InjectedProblem(cluster_ids[index], kind, begins, begins + duration))
    return problems


def simulate_minute(cluster: Cluster, problem: InjectedProblem | None) -> None:
    """Send the nodes' reports for one minute."""
    n1_changes, n2_changes = KINDS[problem.kind][1:] if problem else ({}, {})
    for build_report, name, node_changes in (
        (cluster.runs, "n1", n1_changes),
        (cluster.stands_by, "n2", n2_changes),
    ):
        if node_changes is not None:
            changes = dict(node_changes)
            state = changes.pop("pacemaker_state", "online")
            report = build_report(name, **changes)
            cluster.local.wait_while_reporting(cluster, report.instance_id, 0)
            cluster.local.deliver(replace(report, pacemaker_state=NodeState(state)), 0)


def test_each_problem_pages_and_emails_once_when_opened_and_once_when_resolved(
    aws: AwsEmulator, local: LocalArbiter, new_cluster: Callable[..., Cluster]
) -> None:
    minutes = 11
    # The last cluster stays healthy.
    clusters = [new_cluster() for _ in range(len(KINDS) + 1)]
    for cluster in clusters:
        local.settle_on_n1(cluster)
    events, mailbox = list[dict[str, Any]](), Mailbox(aws)
    aws.events.subscribe(lambda _bus, event: events.append(event))
    arbiter = replace(local.arbiter, notifier=local.build_notifier(aws))
    fleet_store = DynamoDbFleetStore(local.dynamodb, local.settings.table_name)
    mailer, options = local.build_mailer(aws), local.settings.cli_options
    reconciler = Reconciler(
        arbiter, Ec2(local.ec2), fleet_store, lambda _: None, local.wait, mailer, options
    )
    problems = plan_problems([cluster.id for cluster in clusters])
    problems_by_minute, start_ms = by_minute(problems), local.now_ms
    pager_events, heartbeats = [], 0
    for minute in range(1, minutes):
        local.now_ms = start_ms + 60_000 * minute
        for cluster in clusters:
            simulate_minute(cluster, problems_by_minute.get((cluster.id, minute)))
        reconciler.run()
        for sent in (sent for event in events for sent in render_payloads("pager", event)):
            key = "/".join(sent.get("dedup_key", "").split("/")[-2:])
            pager_events += [(minute, sent["event_action"], key)] if sent else []
            heartbeats += not sent
        events.clear()
    assert len(pager_events) == 2 * sum(bool(alert_key) for alert_key, _, _ in KINDS.values())
    assert list_paging_errors(problems, pager_events) == []
    assert heartbeats == minutes - 1
    emails = mailbox.receive()
    assert len(emails) == len({minute for minute, _, _ in pager_events})
    assert sum(email.text.count("Runbook: ") for email in emails) == len(pager_events)


def test_node_name_in_email_is_not_a_link(aws: AwsEmulator, local: LocalArbiter) -> None:
    mailbox, mailer = Mailbox(aws), local.build_mailer(aws)
    detail = {"message": "www.evil.example cannot take over.", "details": "See www.evil.example."}
    move = Notification(ADDRESS_MOVED, {**detail, "cluster_id": "web", "runbook": "x", "at_ms": 0})
    assert mailer.send({"web": [move]}, [])
    (email,) = mailbox.receive()
    assert email.subject == "www[.]evil[.]example cannot take over."
