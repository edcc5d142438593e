"""Tests for moves that fail in EC2: which calls are retried, and when."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest
from eip_arbiter.arbitration.arbiter import MIN_CALL_MS
from eip_arbiter.ports import Store
from eip_contract.address import Phase
from eip_contract.report import ResourceReport, ResourceState
from eip_contract.state import ClusterState

from tests.support.cluster_driver import Cluster
from tests.support.invocations import lines, list_reasons, messages, metrics
from tests.support.local_arbiter import LocalArbiter
from tests.support.moves import ASSOCIATE, after_the_deadline, changes_of_place, moved_once_to
from tests.support.stack_fixtures import needs_dynamodb
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.faults import Fault

pytestmark = pytest.mark.usefixtures("each_store")


@pytest.mark.slow
def test_move_completes_in_the_same_invocation_if_ec2_throttles_once(
    aws: AwsEmulator,
    cluster: Cluster,
    local: LocalArbiter,
    inject_associate_fault: Callable[..., Fault],
) -> None:
    local.settle_on_n1(cluster)
    claim = local.time_out_n1(cluster)
    since, throttled = aws.journal.now(), inject_associate_fault("throttle", times=1)
    local.deliver(claim)
    assert throttled.hits == 1
    assert local.telemetry.get_labels("count") == ["MoveTime", "Moves"]
    assert (cluster.address.decision.phase, cluster.address.decision.term) == (Phase.SETTLED, 2)
    assert moved_once_to(cluster, "n2", since)


def test_move_fails_promptly_if_the_retry_delay_of_ec2_exceeds_the_remaining_time(
    aws: AwsEmulator, cluster: Cluster, local: LocalArbiter
) -> None:
    local.settle_on_n1(cluster)
    claim = local.time_out_n1(cluster)
    aws.faults.set(
        "throttle", principal="local", operation="AssociateAddress", retry_after_ms=20_000
    )
    started_at = time.monotonic()
    local.deliver(claim)
    assert time.monotonic() - started_at < 5
    assert local.telemetry.get_labels("count") == ["MoveFailed"]
    assert "Move failed; will retry" in str(local.telemetry)


@pytest.mark.slow
def test_move_waits_for_a_response_that_takes_four_seconds(
    aws: AwsEmulator, cluster: Cluster, local: LocalArbiter
) -> None:
    local.settle_on_n1(cluster)
    claim, since = local.time_out_n1(cluster), aws.journal.now()
    aws.faults.set("slow", principal="local", operation="AssociateAddress", seconds=4)
    local.deliver(claim)
    assert local.telemetry.get_labels("count") == ["MoveTime", "Moves"]
    assert moved_once_to(cluster, "n2", since)


@needs_dynamodb
@pytest.mark.slow
def test_function_logs_the_failed_move_before_its_timeout_if_ec2_does_not_respond(
    aws: AwsEmulator, cluster: Cluster
) -> None:
    cluster.settle_on_n1()
    aws.faults.set("slow", principal="Arbitration", service="dynamodb", seconds=0.5, times=2)
    aws.faults.set("blackhole", principal="Arbitration", service="ec2", operation="A*")
    cluster.send(cluster.report("n1", for_ms=0, public_ips=(cluster.public_ip,)))
    invocation = cluster.send(cluster.claims("n2", lost=()))
    assert invocation.error is None
    assert "Move failed; will retry: ReadTimeoutError" in messages(invocation)
    assert [entry["term"] for entry in lines(invocation, "ERROR")] == [2]


def test_ec2_call_is_left_to_the_next_report_if_the_function_would_time_out_first(
    cluster: Cluster, local: LocalArbiter
) -> None:
    local.settle_on_n1(cluster)
    claim = local.time_out_n1(cluster)
    local.arbiter.for_invocation(MIN_CALL_MS - 1).on_report(claim, local.now_ms)
    assert ASSOCIATE not in local.calls.made
    local.deliver(cluster.claims("n2", for_ms=3_100))
    assert cluster.world.holder() == "n2"


def test_interrupted_call_keeps_the_full_deadline_even_if_its_retry_is_throttled(
    cluster: Cluster, local: LocalArbiter, inject_associate_fault: Callable[..., Fault]
) -> None:
    """The first call may still be in progress in EC2, whatever the result of the retry is."""
    local.settle_on_n1(cluster)
    claim = local.time_out_n1(cluster)
    inject_associate_fault("refuse", times=1)
    inject_associate_fault("throttle", times=1)
    local.deliver(claim)
    remaining_ms = cluster.address.decision.deadline_ms - local.now_ms
    assert remaining_ms == local.arbiter.policy.lease_ms


def test_throttled_move_is_retried_under_the_same_grant_after_two_seconds(
    aws: AwsEmulator,
    cluster: Cluster,
    local: LocalArbiter,
    inject_associate_fault: Callable[..., Fault],
) -> None:
    local.settle_on_n1(cluster)
    claim = local.time_out_n1(cluster)
    since, throttled = aws.journal.now(), inject_associate_fault("throttle", times=2)
    local.deliver(claim)
    assert throttled.hits == 2
    assert local.telemetry.get_labels("count") == ["MoveFailed"]
    assert (cluster.holder, cluster.address.decision.phase) == ("n2", Phase.MOVING)
    local.clear_records()
    local.deliver(cluster.claims("n2"), after_seconds=1.5)
    assert local.telemetry.get_labels("kept") == ["waiting"]
    assert changes_of_place(cluster, since) == []
    local.deliver(cluster.claims("n2"), after_seconds=1)
    assert local.telemetry.get_labels("decided")[0] == "move-delayed"
    assert (cluster.address.decision.phase, cluster.address.decision.term) == (Phase.SETTLED, 2)
    assert moved_once_to(cluster, "n2", since)
    grants = cluster.history("grant")
    assert [entry["rule"]["S"] for entry in grants] == ["no-active-node", "active-node-silent"]
    second = grants[1]["message"]["S"]
    assert second.startswith(f"n2 gets {cluster.public_ip} (eip): n1 stopped")
    (delay,) = cluster.history("update")
    assert delay["message"]["S"].endswith("to n2 is delayed: RequestLimitExceeded")


@pytest.mark.slow
@needs_dynamodb
def test_denied_move_is_logged_counted_and_retried_later(
    aws: AwsEmulator,
    cluster: Cluster,
    local: LocalArbiter,
    inject_associate_fault: Callable[..., Fault],
) -> None:
    cluster.settle_on_n1()
    since = aws.journal.now()
    fault = inject_associate_fault(
        "error", principal="Arbitration", code="UnauthorizedOperation", status=403
    )
    cluster.send(cluster.report("n1"))
    granted = cluster.send(cluster.claims("n2", lost=()))
    assert granted.error is None
    assert list_reasons(granted)[:2] == ["resource-stopped", "move-delayed"]
    (entry,) = lines(granted, "ERROR")
    assert entry["message"] == "Move failed; will retry"
    assert entry["error"].startswith("UnauthorizedOperation")
    assert (entry["cluster"], entry["term"], entry["phase"]) == (cluster.id, 2, "moving")
    assert metrics(granted) == [("MoveFailed", "Cluster", cluster.id, 1)]
    assert (cluster.holder, cluster.address.decision.phase) == ("n2", Phase.MOVING)
    assert cluster.world.holder() == "n1"

    fault.clear()
    after_the_deadline(local)
    local.now_ms = max(local.now_ms, cluster.address.decision.deadline_ms)
    local.deliver(cluster.claims("n2", lost=()))
    assert local.telemetry.get_labels("decided")[0] == "move-delayed"
    assert moved_once_to(cluster, "n2", since)


@pytest.mark.slow
def test_move_is_repeated_after_a_lost_response_and_the_address_moves_once(
    aws: AwsEmulator,
    cluster: Cluster,
    local: LocalArbiter,
    inject_associate_fault: Callable[..., Fault],
) -> None:
    local.settle_on_n1(cluster)
    claim = local.time_out_n1(cluster)
    since, fault = aws.journal.now(), inject_associate_fault("lost_reply")
    local.deliver(claim)
    assert fault.hits == 2, "The client retries once if a call gets no response"
    assert cluster.address.decision.deadline_ms == local.now_ms + local.arbiter.policy.lease_ms
    assert (cluster.address.decision.phase, cluster.world.holder()) == (Phase.MOVING, "n2")
    fault.clear()
    after_the_deadline(local)
    local.clear_records()
    local.deliver(cluster.claims("n2"))
    assert local.calls.made.count(ASSOCIATE) == 1
    assert cluster.address.decision.phase is Phase.SETTLED
    assert cluster.address.observed.association_id == cluster.moves()[-1].association_id
    assert moved_once_to(cluster, "n2", since)


def test_two_addresses_move_together_to_separate_private_ips(
    aws: AwsEmulator, new_cluster: Callable[..., Cluster], local: LocalArbiter
) -> None:
    cluster = new_cluster(resources=("eip", "vip"))

    def resource_states(state: str, for_ms: int = 0) -> dict[str, ResourceReport]:
        return {
            resource: ResourceReport(ResourceState(state), for_ms) for resource in ("eip", "vip")
        }

    pending_claims = ("eip", "vip")
    local.deliver(
        cluster.claims(
            "n1", lost=(), resources=resource_states("starting"), pending_claims=pending_claims
        )
    )
    local.deliver(cluster.stands_by("n2", resources=resource_states("stopped")))
    since = aws.journal.now()
    local.deliver(cluster.report("n1", resources=resource_states("stopped")))
    local.deliver(
        cluster.claims(
            "n2", lost=(), resources=resource_states("starting"), pending_claims=pending_claims
        )
    )
    n2 = cluster.world.nodes["n2"]
    moves = aws.journal.moves(since=since)
    assert [(m.operation, m.to_private_ip) for m in moves] == [
        (ASSOCIATE, private_ip) for private_ip in n2.private_ips
    ]
    assert [cluster.world.holder(resource) for resource in pending_claims] == ["n2", "n2"]
    terms = [address.decision.term for address in cluster.snapshot.addresses.values()]
    assert terms == [2, 2]


class ConflictingStore:
    """A store in which another commit overtakes the first write that shortens a deadline."""

    def __init__(self, store: Store) -> None:
        self._store, self.overtaken = store, False

    def write(self, before: ClusterState, after: ClusterState, *args: Any, **kwargs: Any) -> Any:
        old, new = before.addresses["eip"], after.addresses["eip"]
        is_shortened = (
            old.decision.phase is Phase.MOVING
            and new.decision.deadline_ms < old.decision.deadline_ms
        )
        if is_shortened and not self.overtaken:
            self.overtaken = True
            self._store.write(before, before)
        return self._store.write(before, after, *args, **kwargs)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._store, name)


def test_throttled_move_gets_a_short_deadline_despite_a_concurrent_commit(
    inject_associate_fault: Callable[..., Fault], cluster: Cluster, local: LocalArbiter
) -> None:
    local.settle_on_n1(cluster)
    inject_associate_fault("throttle", times=2)
    store = ConflictingStore(local.arbiter.store)
    claim = local.time_out_n1(cluster)
    replace(local.arbiter, store=store).on_report(claim, local.now_ms)
    assert store.overtaken
    remaining_ms = cluster.address.decision.deadline_ms - local.now_ms
    assert 0 < remaining_ms <= local.arbiter.policy.retry_delay_ms
