"""What is told on the bus and to people, and that telling never hurts a move."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path
from typing import Any

import jsonschema
import pytest
from eip_arbiter.arbitration.notifications import SOURCE
from eip_contract.report import DETAIL_TYPE, ResourceState
from support.cluster_driver import Cluster
from support.invocations import lines, metrics
from support.local_arbiter import Local

from lab.embedded.cloud import EmbeddedAws

pytestmark = pytest.mark.long

EVENTS = Path(__file__).parents[3] / "events"
Event = dict[str, Any]


@pytest.fixture(scope="module")
def bus(running: EmbeddedAws) -> list[Event]:
    """All that the control plane announces, as it is accepted by the bus."""
    heard: list[Event] = []

    def listen(_bus: str, event: Event) -> None:
        if event["detail-type"] != DETAIL_TYPE and event["source"] == SOURCE:
            heard.append(event)

    running.events.subscribe(listen)
    return heard


def told(bus: list[Event], cluster: Cluster, kind: str = "") -> list[Event]:
    """The details of what was announced about a cluster, each checked against its schema."""
    found = [event for event in bus if event["detail"].get("cluster_id") == cluster.id]
    for event in found:
        name = f"{event['detail-type'].lower().replace(' ', '-')}.schema.json"
        jsonschema.validate(event["detail"], json.loads((EVENTS / name).read_text()))
    return [event["detail"] for event in found if kind in ("", event["detail-type"])]


@pytest.fixture
def talking(aws: EmbeddedAws, local: Local) -> Local:
    """The arbiter in this process, with a bus."""
    local.arbiter = replace(local.arbiter, notifier=local.announcer(aws))
    return local


def test_a_move_is_told_once_after_it_settled(
    aws: EmbeddedAws, cluster: Cluster, bus: list[Event]
) -> None:
    cluster.settle_on_n1()
    since = aws.journal.now()
    cluster.say(cluster.report("n1", cause="release", for_ms=0, public_ips=(cluster.public_ip,)))
    cluster.say(cluster.claims("n2", lost=()))
    cluster.say(cluster.runs("n2"))
    (moved,) = told(bus, cluster)
    assert (moved["from"]["node"], moved["active_node"]["node"], moved["rule"]) == (
        "n1",
        "n2",
        "R061",
    )
    assert moved["term"] == 2
    assert moved["message"] == f"{cluster.id}: {cluster.public_ip} moved from n1 to n2."
    assert moved["details"] == "Reason: n1 is not running the resource."
    operations = [call.operation for call in cluster.calls(since)]
    assert operations[-3:] == ["PutEvents", "Publish", "UpdateItem"], "before n2's next word"
    assert operations.count("PutEvents") == 1


def test_a_holder_that_denies_its_address_has_not_moved_it(
    cluster: Cluster, talking: Local, bus: list[Event]
) -> None:
    talking.settle_on_n1(cluster)
    for _ in range(4):
        talking.hear(cluster.runs("n1", public_ips=()), after_seconds=20)
    assert (cluster.address.rule, cluster.world.holder()) == ("R080", "n1")
    assert told(bus, cluster) == []
    assert "Moves" not in talking.told.of("count")


def test_a_move_whose_reply_was_lost_is_told_though_it_is_found_done(
    aws: EmbeddedAws, cluster: Cluster, talking: Local, bus: list[Event]
) -> None:
    talking.settle_on_n1(cluster)
    aws.faults.set("lost_reply", principal="local", operation="AssociateAddress", times=2)
    talking.hear(cluster.report("n1", cause="release"))
    talking.hear(cluster.claims("n2", lost=()))
    talking.hear(cluster.claims("n2", lost=()), after_seconds=11)
    (moved,) = told(bus, cluster, "Address Moved")
    assert (moved["from"]["node"], moved["active_node"]["node"]) == ("n1", "n2")


class TestWhenTheBusIsAway:
    def test_the_move_is_made_and_what_was_not_told_is_counted_and_logged_in_full(
        self, aws: EmbeddedAws, cluster: Cluster, bus: list[Event]
    ) -> None:
        cluster.settle_on_n1()
        aws.faults.set("throttle", principal="Arbitration", operation="PutEvents")
        cluster.say(cluster.report("n1", cause="release"))
        granted = cluster.say(cluster.claims("n2", lost=()))
        assert (granted.error, cluster.world.holder()) == (None, "n2")
        assert cluster.address.phase.value == "settled"
        assert told(bus, cluster) == []
        (line,) = lines(granted, "ERROR")
        assert line["message"] == "Notification was not sent"
        assert line["event_type"] == "Address Moved"
        assert line["error"]
        assert line["event_detail"]["message"].endswith("moved from n1 to n2.")
        counted = [found for found in metrics(granted) if found[0] == "EventsLost"]
        assert counted == [
            ("EventsLost", "Cluster", cluster.id, 1),
            ("EventsLost", "Stack", "eip-arbiter", 1),
        ]

    def test_a_bus_that_swallows_everything_leaves_the_invocation_in_time(
        self, aws: EmbeddedAws, cluster: Cluster
    ) -> None:
        cluster.settle_on_n1()
        aws.faults.set("blackhole", principal="Arbitration", operation="PutEvents")
        cluster.say(cluster.report("n1", cause="release"))
        granted = cluster.say(cluster.claims("n2", lost=()))
        assert (granted.error, cluster.world.holder()) == (None, "n2")

    def test_an_entry_that_eventbridge_refuses_is_counted_too(
        self, aws: EmbeddedAws, cluster: Cluster, local: Local, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        local.settle_on_n1(cluster)
        local.arbiter = replace(local.arbiter, notifier=local.announcer(aws))
        monkeypatch.setattr("eip_arbiter.aws.notifier.SOURCE", "aws.ec2")
        local.hear(cluster.report("n1", cause="release"))
        local.hear(cluster.claims("n2", lost=()))
        assert cluster.world.holder() == "n2"
        assert "EventsLost" in local.told.of("count")
        assert "NotAuthorizedForSource" in str(local.told)


def test_two_addresses_that_move_at_once_are_told_after_both_have_settled(
    aws: EmbeddedAws, new_cluster: Any, talking: Local, bus: list[Event]
) -> None:
    cluster = new_cluster(resources=("eip", "vip"))
    both = {
        "resources": {name: ResourceState("started", 0) for name in ("eip", "vip")},
        "awaiting": ("eip", "vip"),
    }
    since = aws.journal.now()
    talking.hear(cluster.claims("n1", lost=(), **both))
    operations = [call.operation for call in cluster.calls(since, "local")]
    assert operations.count("AssociateAddress") == 2
    assert operations[-4:] == ["PutEvents", "Publish"] * 2
    assert sorted(moved["resource"] for moved in told(bus, cluster)) == ["eip", "vip"]
