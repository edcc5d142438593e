"""Forty clusters on the deployed template, in minutes that nobody waits for. `MINUTES=120`.

The shipped arbiter, watch and announcer run in this process, on the stack's table, bus and topic.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest
from eip_arbiter.arbitration.notifications import ADDRESS_MOVED, Notification
from eip_arbiter.aws.ec2 import Ec2
from eip_arbiter.aws.fleet_store import DynamoDbFleetStore
from eip_arbiter.reconciler.loop import Reconciler
from support.alert_receivers import delivered
from support.cluster_driver import Cluster
from support.local_arbiter import Local
from support.local_reconciler import Watched
from support.random_problems import IN_A_PAUSE, KINDS, Trouble, by_minute, drawn, wrong

from lab.embedded.cloud import EmbeddedAws
from lab.mailbox import Mailbox

pytestmark = pytest.mark.timeout(1_800)


def say(cluster: Cluster, trouble: Trouble | None, minute: int) -> None:
    """What its operator does and its nodes report in a minute."""
    if trouble and (trouble.kind, trouble.begins) == (IN_A_PAUSE, minute):
        minutes = trouble.ends - trouble.begins
        cluster.local.operate({"action": "pause", "cluster": cluster.id, "minutes": minutes})
    first, second = KINDS[trouble.kind][1:] if trouble else ({}, {})
    for make, name, said in ((cluster.runs, "n1", first), (cluster.stands_by, "n2", second)):
        if said is not None:
            changes = dict(said)
            state = changes.pop("pacemaker_state", "online")
            report = make(name, **changes)
            cluster.local.hear(replace(report, pacemaker=replace(report.pacemaker, state=state)), 0)


def test_each_trouble_is_one_alert_on_the_pager_and_one_mail_at_each_end(
    aws: EmbeddedAws, local: Local, new_cluster: Callable[..., Cluster]
) -> None:
    minutes, clusters = int(os.environ.get("MINUTES", "16")), [new_cluster() for _ in range(40)]
    for cluster in clusters:
        local.settle_on_n1(cluster)
    events, mailbox = list[dict[str, Any]](), Mailbox(aws)
    aws.events.subscribe(lambda _bus, event: events.append(event))
    arbiter = replace(local.arbiter, notifier=local.announcer(aws))
    memory = DynamoDbFleetStore(local.dynamodb, local.settings.table_name)
    watch = Reconciler(arbiter, Ec2(local.ec2), memory, lambda _: None, local.settings.cli_options)
    troubles = drawn([c.id for c in clusters], minutes, seed=2, most_gap=max(minutes // 4, 6))
    at, began_ms, paged, beats = by_minute(troubles), local.now_ms, [], 0
    names = {n.instance_id: name for c in clusters for name, n in c.world.nodes.items()}
    for minute in range(1, minutes):
        local.now_ms = began_ms + 60_000 * minute
        for cluster in clusters:
            say(cluster, at.get((cluster.id, minute)), minute)
        watch.run()
        for sent in (sent for event in events for sent in delivered("pager", event)):
            key = "/".join(names.get(p, p) for p in sent.get("dedup_key", "").split("/")[2:])
            paged += [(minute, sent["event_action"], key)] if sent else []
            beats += not sent
        events.clear()
    print(f"{len(troubles)} troubles, {len(paged) // 2} alerts")  # noqa: T201 - for `-rP`
    assert len(paged) > 40
    assert wrong(troubles, paged) == []
    assert beats == minutes - 1
    assert len(mailbox.new()) == len(paged)


@pytest.mark.parametrize("service", ["sns", "events"])
def test_the_pager_gets_each_end_once_whichever_service_fails_meanwhile(
    aws: EmbeddedAws, local: Local, cluster: Cluster, service: str
) -> None:
    local.settle_on_n1(cluster)
    events = list[dict[str, Any]]()
    aws.events.subscribe(lambda _bus, event: events.append(event))
    arbiter = replace(local.arbiter, notifier=local.announcer(aws))
    watch, key = replace(Watched(local, cluster).watch, arbiter=arbiter), f"{cluster.id}/eip/down"
    for minute in range(9):
        if minute in (0, 5):
            aws.faults.set("error", service=service, code="AccessDenied", status=403)
        if minute in (3, 7):
            aws.faults.clear()
        local.hear(cluster.runs("n1", state="stopped" if minute < 5 else "started"), 60)
        local.hear(cluster.stands_by("n2"))
        watch.run()
    told = [e["detail-type"] for e in events if e["detail"].get("key") == key]
    assert told == ["Problem Opened", "Problem Resolved"]
    watch.fleet_store.save_silences(cluster.id, {key: 2**42})
    local.hear(cluster.runs("n1"), 3_600)
    watch.run()
    assert not watch.fleet_store.read_last_check(cluster.id).silences.get(key), (
        "the next outage is another one"
    )


def test_a_nodes_name_is_no_link_in_a_mail(aws: EmbeddedAws, local: Local) -> None:
    mailbox, announcer = Mailbox(aws), local.announcer(aws)
    said = {"message": "www.evil.example cannot take over.", "details": "See www.evil.example."}
    announcer.enqueue(Notification(ADDRESS_MOVED, {**said, "cluster_id": "web", "runbook": "x"}))
    assert announcer.flush()
    (mail,) = mailbox.new()
    assert mail.subject == "www[.]evil[.]example cannot take over."
