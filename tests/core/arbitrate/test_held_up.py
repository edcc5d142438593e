"""Invocations that are held up between a grant and its call."""

from __future__ import annotations

from dataclasses import replace

from core.arbitrate.moving import ASSOCIATE, StallsAfterTheGrant
from core.harness import Cluster
from core.local import Local
from eip_arbiter.decision.snapshot import Phase


def test_an_invocation_that_was_held_up_does_not_call_ec2_too_late_to_finish(
    cluster: Cluster, local: Local
) -> None:
    local.settle_on_n1(cluster)
    claim = local.n1_dies(cluster)
    policy = local.arbiter.policy
    stalls = StallsAfterTheGrant(local, (policy.move_ms - policy.ec2_call_ms) / 1000 + 0.001)
    replace(local.arbiter, store=stalls).on_report(claim, local.now_ms)
    assert ASSOCIATE not in local.calls.made
    assert local.told.of("count") == ["MoveFailed"]
    assert "DeadlineTooNear" in str(local.told)
    assert (cluster.address.phase, cluster.world.holder()) == (Phase.MOVING, "n1")
    soon_ms = local.now_ms + policy.retry_ms
    assert cluster.address.deadline_ms == soon_ms, "no call is under way that could land"


def test_an_invocation_that_was_held_up_a_little_moves(cluster: Cluster, local: Local) -> None:
    local.settle_on_n1(cluster)
    claim = local.n1_dies(cluster)
    policy = local.arbiter.policy
    stalls = StallsAfterTheGrant(local, (policy.move_ms - policy.ec2_call_ms) / 1000)
    replace(local.arbiter, store=stalls).on_report(claim, local.now_ms)
    assert cluster.world.holder() == "n2"
