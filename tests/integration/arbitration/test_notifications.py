"""Tests for the events about moves, whose failure must never affect a move."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path
from typing import Any

import jsonschema
import pytest
from eip_arbiter.arbitration.notifications import SOURCE
from eip_contract.report import DETAIL_TYPE, ResourceReport, ResourceState

from tests.support.cluster_driver import Cluster
from tests.support.invocations import lines, metrics
from tests.support.local_arbiter import LocalArbiter
from tools.lab.emulator.cloud import AwsEmulator

EVENTS = Path(__file__).parents[3] / "events"
Event = dict[str, Any]


@pytest.fixture(scope="module")
def bus(module_aws: AwsEmulator) -> list[Event]:
    """Collect every event from the control plane that the event bus accepts."""
    events: list[Event] = []

    def listen(_bus: str, event: Event) -> None:
        if event["detail-type"] != DETAIL_TYPE and event["source"] == SOURCE:
            events.append(event)

    module_aws.events.subscribe(listen)
    return events


def published_details(bus: list[Event], cluster: Cluster, kind: str = "") -> list[Event]:
    """Return the details of a cluster's events, after validating each against its schema."""
    found = [event for event in bus if event["detail"].get("cluster_id") == cluster.id]
    for event in found:
        name = f"{event['detail-type'].lower().replace(' ', '-')}.schema.json"
        jsonschema.validate(event["detail"], json.loads((EVENTS / name).read_text()))
    return [event["detail"] for event in found if kind in ("", event["detail-type"])]


@pytest.fixture
def publishing_arbiter(aws: AwsEmulator, local: LocalArbiter) -> LocalArbiter:
    """Return the in-process arbiter, configured to publish events."""
    local.arbiter = replace(local.arbiter, notifier=local.build_notifier(aws))
    return local


@pytest.mark.slow
def test_move_is_published_once_after_it_settles(
    aws: AwsEmulator, cluster: Cluster, bus: list[Event]
) -> None:
    cluster.settle_on_n1()
    since = aws.journal.now()
    cluster.send(cluster.report("n1", for_ms=0, public_ips=(cluster.public_ip,)))
    cluster.send(cluster.claims("n2", lost=()))
    cluster.send(cluster.runs("n2"))
    (moved,) = published_details(bus, cluster)
    assert (moved["from"]["node"], moved["active_node"]["node"], moved["rule"]) == (
        "n1",
        "n2",
        "resource-stopped",
    )
    assert moved["term"] == 2
    assert moved["message"] == f"{cluster.id}: {cluster.public_ip} moved from n1 to n2."
    assert moved["details"] == "Reason: n1 is not running the resource."
    operations = [call.operation for call in cluster.calls(since)]
    assert operations[-4:] == ["PutEvents", "PutItem", "UpdateItem", "UpdateItem"], (
        "The notification must be sent before the next report of n2"
    )
    assert operations.count("PutEvents") == 1


@pytest.mark.slow
def test_no_move_is_published_if_the_holder_wrongly_reports_a_missing_address(
    cluster: Cluster, publishing_arbiter: LocalArbiter, bus: list[Event]
) -> None:
    publishing_arbiter.settle_on_n1(cluster)
    bus.clear()  # Only the first cluster of a module settles through a real grant.
    for _ in range(4):
        publishing_arbiter.deliver(cluster.runs("n1", public_ips=()), after_seconds=20)
    assert (cluster.address.decision.term, cluster.world.holder()) == (1, "n1")
    assert published_details(bus, cluster) == []
    assert "Moves" not in publishing_arbiter.telemetry.get_labels("count")


@pytest.mark.slow
def test_move_is_published_even_if_the_ec2_response_was_lost(
    aws: AwsEmulator, cluster: Cluster, publishing_arbiter: LocalArbiter, bus: list[Event]
) -> None:
    publishing_arbiter.settle_on_n1(cluster)
    aws.faults.set("lost_reply", principal="local", operation="AssociateAddress", times=2)
    publishing_arbiter.deliver(cluster.report("n1"))
    publishing_arbiter.deliver(cluster.claims("n2", lost=()))
    publishing_arbiter.deliver(cluster.claims("n2", lost=()), after_seconds=11)
    (moved,) = published_details(bus, cluster, "Address Moved")
    assert (moved["from"]["node"], moved["active_node"]["node"]) == ("n1", "n2")


class TestEventBusUnavailable:
    @pytest.mark.slow
    def test_move_completes_and_the_lost_event_is_counted_and_logged_in_full(
        self, aws: AwsEmulator, cluster: Cluster, bus: list[Event]
    ) -> None:
        cluster.settle_on_n1()
        aws.faults.set("throttle", principal="Arbitration", operation="PutEvents")
        cluster.send(cluster.report("n1"))
        granted = cluster.send(cluster.claims("n2", lost=()))
        assert (granted.error, cluster.world.holder()) == (None, "n2")
        assert cluster.address.decision.phase.value == "settled"
        assert published_details(bus, cluster) == []
        (entry,) = lines(granted, "ERROR")
        assert entry["message"] == "Notification was not sent"
        assert entry["event_type"] == "Address Moved"
        assert entry["error"]
        assert entry["event_detail"]["message"].endswith("moved from n1 to n2.")
        counted = [found for found in metrics(granted) if found[0] == "EventsLost"]
        assert counted == [
            ("EventsLost", "Cluster", cluster.id, 1),
            ("EventsLost", "Stack", "eip-arbiter", 1),
        ]

    @pytest.mark.slow
    def test_invocation_finishes_in_time_if_eventbridge_does_not_respond(
        self, aws: AwsEmulator, cluster: Cluster
    ) -> None:
        cluster.settle_on_n1()
        aws.faults.set("blackhole", principal="Arbitration", operation="PutEvents")
        cluster.send(cluster.report("n1"))
        granted = cluster.send(cluster.claims("n2", lost=()))
        assert (granted.error, cluster.world.holder()) == (None, "n2")

    def test_entry_that_eventbridge_rejects_is_counted_as_lost(
        self,
        aws: AwsEmulator,
        cluster: Cluster,
        local: LocalArbiter,
        monkeypatch: pytest.MonkeyPatch,
    ) -> None:
        local.settle_on_n1(cluster)
        local.arbiter = replace(local.arbiter, notifier=local.build_notifier(aws))
        monkeypatch.setattr("eip_arbiter.aws.notifier.SOURCE", "aws.ec2")
        local.deliver(cluster.report("n1"))
        local.deliver(cluster.claims("n2", lost=()))
        assert cluster.world.holder() == "n2"
        assert "EventsLost" in local.telemetry.get_labels("count")
        assert "NotAuthorizedForSource" in str(local.telemetry)


@pytest.mark.slow
def test_simultaneous_moves_are_published_after_both_have_settled(
    aws: AwsEmulator, new_cluster: Any, publishing_arbiter: LocalArbiter, bus: list[Event]
) -> None:
    cluster = new_cluster(resources=("eip", "vip"))
    overrides = {
        "resources": {name: ResourceReport(ResourceState.STARTED, 0) for name in ("eip", "vip")},
        "pending_claims": ("eip", "vip"),
    }
    since = aws.journal.now()
    publishing_arbiter.deliver(cluster.claims("n1", lost=(), **overrides))
    operations = [call.operation for call in cluster.calls(since, "local")]
    assert operations.count("AssociateAddress") == 2
    assert "AssociateAddress" not in operations[operations.index("PutEvents") :]
    assert sorted(moved["resource"] for moved in published_details(bus, cluster)) == ["eip", "vip"]
