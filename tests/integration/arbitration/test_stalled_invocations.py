"""Invocations that stall between committing a grant and calling EC2."""

from __future__ import annotations

from dataclasses import replace

import pytest
from eip_contract.address import Phase

from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter
from tests.support.moves import ASSOCIATE, StallsAfterTheGrant
from tools.lab.emulator.cloud import AwsEmulator


@pytest.mark.slow
def test_stalled_invocation_skips_an_ec2_call_that_could_miss_the_deadline(
    cluster: Cluster, local: LocalArbiter
) -> None:
    local.settle_on_n1(cluster)
    claim = local.time_out_n1(cluster)
    policy = local.arbiter.policy
    stalling_store = StallsAfterTheGrant(
        local, (policy.lease_ms - policy.ec2_call_ms) / 1000 + 0.001
    )
    # The reconciler has time to spare, so only the move's deadline limits its call.
    arbiter = local.arbiter.for_invocation(local.timeouts_ms["Reconciler"])
    replace(arbiter, store=stalling_store).on_report(claim, local.now_ms)
    assert ASSOCIATE not in local.calls.made
    assert local.telemetry.get_labels("count") == ["MoveFailed"]
    assert "DeadlineTooNear" in str(local.telemetry)
    assert (cluster.address.decision.phase, cluster.world.holder()) == (Phase.MOVING, "n1")
    retry_at_ms = local.now_ms + policy.retry_delay_ms
    assert cluster.address.decision.deadline_ms == retry_at_ms, "no EC2 call is in flight"


def test_stalled_invocation_moves_the_ip_when_just_enough_time_is_left(
    cluster: Cluster, local: LocalArbiter
) -> None:
    local.settle_on_n1(cluster)
    claim = local.time_out_n1(cluster)
    policy = local.arbiter.policy
    stalling_store = StallsAfterTheGrant(local, (policy.lease_ms - policy.ec2_call_ms) / 1000)
    # The reconciler has time to spare, so only the move's deadline limits its call.
    arbiter = local.arbiter.for_invocation(local.timeouts_ms["Reconciler"])
    replace(arbiter, store=stalling_store).on_report(claim, local.now_ms)
    assert cluster.world.holder() == "n2"


def seconds_until_moved(cluster: Cluster, local: LocalArbiter, delay_seconds: float = 0.0) -> float:
    """Repeat the claim of n2 as its agent does; each invocation is delayed after its commit."""
    started_ms = local.now_ms
    while cluster.world.holder() != "n2" and local.now_ms - started_ms < 30_000:
        local.wait(0.25)
        arbiter = replace(local.arbiter, store=StallsAfterTheGrant(local, delay_seconds))
        arbiter.on_report(cluster.claims("n2", for_ms=5_000), local.now_ms)
    return (local.now_ms - started_ms) / 1000


@pytest.mark.slow_after_first
@pytest.mark.parametrize("delay_seconds", [3.1, 5.0])
def test_move_is_retried_after_two_seconds_when_the_function_had_no_time_to_call_ec2(
    cluster: Cluster, local: LocalArbiter, delay_seconds: float
) -> None:
    local.settle_on_n1(cluster)
    claim = local.time_out_n1(cluster)
    stalling_store = StallsAfterTheGrant(local, delay_seconds)
    replace(local.arbiter, store=stalling_store).on_report(claim, local.now_ms)
    assert ASSOCIATE not in local.calls.made
    assert seconds_until_moved(cluster, local) <= 2.25


def test_move_completes_when_every_invocation_is_delayed(
    cluster: Cluster, local: LocalArbiter
) -> None:
    local.settle_on_n1(cluster)
    local.time_out_n1(cluster)
    assert seconds_until_moved(cluster, local, delay_seconds=1.6) <= 6


def test_drift_is_repaired_from_instance_metadata_if_the_lookup_fails(
    aws: AwsEmulator, cluster: Cluster, local: LocalArbiter
) -> None:
    local.settle_on_n1(cluster)
    cluster.world.associate("n2")
    aws.faults.set("error", principal="local", operation="DescribeAddresses")
    local.deliver(cluster.runs("n1", public_ips=()), after_seconds=65)
    assert cluster.world.holder() == "n1"
