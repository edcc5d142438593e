"""EC2 throttles moves: each address has its turn, says when, and is not tried before."""

from __future__ import annotations

from dataclasses import replace

import pytest
from core.harness import Cluster
from core.local import Local
from eip_arbiter.decision.snapshot import Phase
from eip_arbiter.ports import StoreUnansweredError

from lab.embedded.cloud import EmbeddedAws

pytestmark = pytest.mark.long

AHEAD, STEP_MS = 100, 200
MOVE = "AssociateAddress"


@pytest.fixture
def waiting(aws: EmbeddedAws, cluster: Cluster, local: Local) -> Cluster:
    """The holder died, and EC2 throttles the move, for which a hundred others wait already."""
    local.settle_on_n1(cluster)
    claim = local.n1_dies(cluster)
    for _ in range(AHEAD):
        local.arbiter.store.take_turn(local.now_ms, STEP_MS, first=False)
    aws.faults.set("throttle", service="ec2", principal="local", operation=MOVE, times=2)
    local.hear(claim)
    return cluster


def test_it_is_not_tried_before_its_turn_and_then_at_once(waiting: Cluster, local: Local) -> None:
    address, policy = waiting.address, local.arbiter.policy
    assert (address.phase, waiting.holder) == (Phase.MOVING, "n2")
    assert address.turn_ms >= local.now_ms + AHEAD * STEP_MS
    (failed,) = (text for kind, _, text in local.told.said if kind == "failed")
    assert "EC2's limit on calls lets it have its turn in about 2" in failed
    local.forget()
    local.hear(waiting.claims("n2"), after_seconds=policy.retry_ms / 1000)
    assert MOVE not in local.calls.made
    assert local.told.said == [], "a report a second must not fill the log"
    local.now_ms = address.turn_ms
    local.hear(waiting.claims("n2"))
    assert local.calls.made.count(MOVE) == 1
    assert (waiting.address.phase, waiting.address.turn_ms) == (Phase.SETTLED, 0)
    assert waiting.world.holder() == "n2"


def test_whoever_is_granted_it_meanwhile_tries_once_and_keeps_its_turn(
    aws: EmbeddedAws, waiting: Cluster, local: Local
) -> None:
    turn_ms = waiting.address.turn_ms
    aws.faults.set("throttle", service="ec2", principal="local", operation=MOVE, times=2)
    local.wait(local.arbiter.policy.retry_ms / 1000)
    local.hear(waiting.stands_by("n2"))
    local.forget()
    local.hear(waiting.claims("n1", lost=()))
    assert local.calls.made.count(MOVE) == 2, "the call, and once more after a pause"
    assert (waiting.holder, waiting.address.turn_ms) == ("n1", turn_ms)


def test_one_with_a_priority_goes_first(aws: EmbeddedAws, cluster: Cluster, local: Local) -> None:
    local.settle_on_n1(cluster)
    tag = {"Key": "eip-arbiter:priority", "Value": "1"}
    allocation_id = cluster.address.allocation_id
    aws.client("ec2", "lab").create_tags(Resources=[allocation_id], Tags=[tag])
    local.hear(cluster.runs("n1", incarnation=2), after_seconds=30)
    assert cluster.address.goes_first
    for _ in range(AHEAD):
        local.arbiter.store.take_turn(local.now_ms, STEP_MS, first=False)
    aws.faults.set("throttle", service="ec2", principal="local", operation=MOVE, times=2)
    local.hear(local.n1_dies(cluster))
    assert cluster.address.phase is Phase.MOVING, str(local.told)
    assert cluster.address.turn_ms < local.now_ms + AHEAD * STEP_MS


def test_without_a_turn_it_is_tried_soon(aws: EmbeddedAws, cluster: Cluster, local: Local) -> None:
    local.settle_on_n1(cluster)
    claim = local.n1_dies(cluster)

    class NoTurns:
        def __getattr__(self, name: str) -> object:
            return getattr(store, name)

        def take_turn(self, *_: object, **__: object) -> int:
            raise StoreUnansweredError("not now")

    store = local.arbiter.store
    local.arbiter = replace(local.arbiter, store=NoTurns())  # type: ignore[arg-type]
    aws.faults.set("throttle", service="ec2", principal="local", operation=MOVE, times=2)
    local.hear(claim)
    assert cluster.address.turn_ms == 0
    local.hear(cluster.claims("n2"), after_seconds=local.arbiter.policy.retry_ms / 1000)
    assert cluster.world.holder() == "n2"
