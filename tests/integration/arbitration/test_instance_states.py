"""Tests for EC2 instance state events.

An event proves that a holder is stopping. It has no effect on the address for any other instance.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

import pytest

from tests.support.arbiter.instance_states import change_instance_state
from tests.support.cluster_driver import Cluster
from tests.support.invocations import list_reasons
from tests.support.local_arbiter import LocalArbiter
from tests.support.local_reconciler import LocalReconciler
from tests.support.stack_fixtures import needs_dynamodb
from tools.lab.emulator.cloud import AwsEmulator

pytestmark = pytest.mark.usefixtures("each_store")


@pytest.mark.slow_after_first
@needs_dynamodb
@pytest.mark.parametrize(
    "states", [("stopping", "stopped"), ("shutting-down", "terminated")], ids="-".join
)
def test_claimant_gets_the_address_immediately_when_the_holder_instance_stops(
    aws: AwsEmulator, cluster: Cluster, states: tuple[str, ...]
) -> None:
    cluster.settle_on_n1()
    waiting = cluster.send(cluster.keeps_claiming("n2"))
    assert list_reasons(waiting) == ["waiting"]
    since = aws.journal.now()
    invocations = change_instance_state(cluster, "n1", *states)
    assert [invocation.error for invocation in invocations] == [None, None]
    assert cluster.world.holder() == cluster.holder == "n2"
    assert (cluster.address.decision.rule, cluster.address.decision.term) == ("instance-stopped", 2)
    assert [call.operation for call in cluster.calls(since, "Arbitration")].count(
        "AssociateAddress"
    ) == 1
    (entry,) = cluster.history("grant")[1:]
    assert "EC2 reports that n1 is" in entry["message"]["S"]


@pytest.mark.slow
@needs_dynamodb
def test_failover_happens_and_termination_is_noticed_if_the_state_events_are_lost(
    aws: AwsEmulator, cluster: Cluster, local: LocalArbiter, local_reconciler: LocalReconciler
) -> None:
    """EC2 sends each event once, and Lambda does not retry it."""
    instance = cluster.instance("n1")
    aws.faults.set("error", service="dynamodb", principal="Arbitration")
    invocations = change_instance_state(cluster, "n1", "shutting-down", "terminated")
    assert all(invocation.error for invocation in invocations)

    local.deliver(local.time_out_n1(cluster))
    assert cluster.world.holder() == cluster.holder == "n2"

    local_reconciler.run_once()
    event = cluster.snapshot.nodes[instance].ec2_event
    assert event is not None
    assert event.state == "terminated"


@pytest.mark.parametrize("minutes", [1, 3])
def test_delayed_state_event_applies_if_the_node_has_not_reported_since(
    cluster: Cluster, local: LocalArbiter, minutes: int
) -> None:
    local.settle_on_n1(cluster)
    event_at_ms = local.now_ms
    local.wait(60 * minutes)
    local.arbiter.on_instance_state(cluster.instance("n1"), "stopping", event_at_ms)
    local.deliver(cluster.claims("n2"))
    assert (cluster.holder, cluster.address.decision.rule) == ("n2", "instance-stopped")


def test_delayed_state_event_is_ignored_if_the_node_kept_reporting(
    cluster: Cluster, local: LocalArbiter
) -> None:
    local.settle_on_n1(cluster)
    event_at_ms = local.now_ms
    for _ in range(6):
        local.deliver(cluster.runs("n1"), after_seconds=10)
    local.arbiter.on_instance_state(cluster.instance("n1"), "stopping", event_at_ms)
    local.deliver(cluster.claims("n2"))
    assert cluster.holder == "n1"


@needs_dynamodb
def test_claim_after_a_state_event_is_granted_immediately(
    aws: AwsEmulator, cluster: Cluster
) -> None:
    cluster.settle_on_n1()
    since = aws.journal.now()
    change_instance_state(cluster, "n1", "stopping", "stopped")
    assert cluster.moves(since) == [], "The address must not move without a claim"
    assert list_reasons(cluster.send(cluster.claims("n2"))) == [
        "instance-stopped",
        "instance-stopped",
    ]
    assert cluster.world.holder() == "n2"


@needs_dynamodb
def test_state_event_of_an_unknown_instance_costs_one_read_and_changes_nothing(
    aws: AwsEmulator, cluster: Cluster
) -> None:
    before, since = cluster.table(), aws.journal.now()
    stopping, stopped = change_instance_state(cluster, "n1", "stopping", "stopped")
    assert (stopping.error, stopping.logs, stopped.error, stopped.logs) == (None, (), None, ())
    assert [call.operation for call in cluster.calls(since, "Arbitration")] == [
        "GetItem",
        "GetItem",
    ]
    assert cluster.table() == before


def test_agent_restart_invalidates_a_state_event(cluster: Cluster, local: LocalArbiter) -> None:
    local.settle_on_n1(cluster)
    local.arbiter.on_instance_state(cluster.instance("n1"), "stopped", local.now_ms)
    local.deliver(cluster.runs("n1", incarnation=2))
    local.deliver(cluster.claims("n2"))
    assert local.telemetry.get_labels("kept") == ["waiting"]
    assert cluster.world.holder() == "n1"


def test_state_event_from_long_before_the_last_report_is_ignored(
    cluster: Cluster, local: LocalArbiter
) -> None:
    # The event may predate the instance's last start, after which the new agent already reported.
    local.settle_on_n1(cluster)
    local.arbiter.on_instance_state(cluster.instance("n1"), "stopping", local.now_ms - 31_000)
    local.deliver(cluster.claims("n2"))
    assert cluster.world.holder() == "n1"
    assert cluster.holder == "n1"


def test_older_state_event_does_not_replace_a_newer_one(
    cluster: Cluster, local: LocalArbiter
) -> None:
    local.settle_on_n1(cluster)
    store, instance = local.arbiter.store, cluster.instance("n1")
    store.record_instance_state(instance, "terminated", local.now_ms)
    late = store.record_instance_state(instance, "shutting-down", local.now_ms - 1)
    assert late is not None
    for state in (late, cluster.snapshot):
        evidence = state.nodes[instance].ec2_event
        assert evidence is not None
        assert evidence.state == "terminated"


def settle_without_n3(cluster: Cluster, local: LocalArbiter) -> None:
    """Make n1 active and n2 a standby node. Later, n3 replaces one of them under the same name."""
    local.deliver(cluster.claims("n1", lost=()))
    local.deliver(cluster.stands_by("n2"))
    local.wait(0.001)
    local.deliver(cluster.runs("n1", for_ms=0))
    local.clear_records()


def test_replacement_with_the_same_name_takes_over_and_the_old_node_is_removed(
    new_cluster: Callable[[int], Cluster], local: LocalArbiter
) -> None:
    cluster = new_cluster(3)
    settle_without_n3(cluster, local)
    local.arbiter.on_instance_state(cluster.instance("n2"), "terminated", local.now_ms)
    local.deliver(replace(cluster.claims("n3"), node_name="n2"))
    assert set(cluster.snapshot.nodes) == {cluster.instance("n1"), cluster.instance("n3")}
    assert local.telemetry.get_labels("decided") == ["registered", "removed"]
    for for_ms in (2_000, 4_000):
        local.deliver(replace(cluster.claims("n3", for_ms=for_ms), node_name="n2"), after_seconds=2)
    assert cluster.world.holder() == "n3"
    status = local.call_api({"action": "status", "cluster": cluster.id})
    assert status["addresses"][0]["active_node"] == "n2"


def test_terminated_holder_is_not_removed_while_it_has_the_address(
    new_cluster: Callable[[int], Cluster], local: LocalArbiter
) -> None:
    cluster = new_cluster(3)
    settle_without_n3(cluster, local)
    local.arbiter.on_instance_state(cluster.instance("n1"), "terminated", local.now_ms)
    local.deliver(replace(cluster.stands_by("n3"), node_name="n1"))
    assert cluster.instance("n1") in cluster.snapshot.nodes
    local.deliver(replace(cluster.claims("n3"), node_name="n1"))
    assert (cluster.world.holder(), cluster.address.decision.rule) == ("n3", "instance-stopped")
