"""Tests of stack updates during a failover, in which both versions work on the same move."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

import pytest
from eip_arbiter.config import EC2_READ_SECONDS
from eip_contract.address import Phase

from tests.support.cluster_driver import Cluster
from tests.support.invocations import Invocations
from tests.support.local_arbiter import LocalArbiter
from tests.support.stack_updates import update_stack
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.intrinsics import TemplateError
from tools.lab.emulator.stack import Stack

Update = Callable[..., Stack]
ROLE = "arn:aws:iam::123456789012:role/routes"
NEW_SETTING = {"RouteTablesRole": ROLE}
"""A setting that changes the functions' environment, but not how an Elastic IP moves."""


@pytest.fixture
def update(aws: AwsEmulator) -> Iterator[Update]:
    """Provide a function that updates the stack's parameters, and restore them after the test."""
    apply = partial(update_stack, aws)
    yield apply
    apply()


def release_address(cluster: Cluster) -> None:
    """Report that n1 has released its address, as in a planned stop."""
    cluster.send(cluster.report("n1", state="stopped", public_ips=(cluster.public_ip,)))


def eventually(condition: Callable[[], Any], description: str, seconds: float = 15) -> None:
    deadline = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < deadline, (
            f"timed out after {seconds} s waiting until {description}"
        )
        time.sleep(0.02)


@pytest.mark.slow
def test_update_during_ec2_call_loses_no_report_or_history_entry(
    aws: AwsEmulator, cluster: Cluster, invocations: Invocations, update: Update
) -> None:
    cluster.settle_on_n1()
    release_address(cluster)
    since = aws.journal.now()
    delay = aws.faults.set(
        "slow", principal="Arbitration", operation="AssociateAddress", seconds=30, times=1
    )
    first = cluster.put(cluster.claims("n2", lost=()))
    eventually(lambda: delay.hits == 1, "the EC2 call is delayed")
    assert (cluster.address.decision.phase, cluster.holder) == (Phase.MOVING, "n2")
    before = cluster.table().keys()
    update(NEW_SETTING)
    meanwhile = [cluster.put(cluster.claims("n2", lost=())) for _ in range(3)]
    for event in meanwhile:
        (invocation,) = invocations.of_event(event)
        assert invocation.error is None
    # A move after the delayed call has timed out is a valid retry.
    early_moves = [move for move in cluster.moves(since) if move.at < since + EC2_READ_SECONDS]
    assert early_moves == [], "another invocation made the move"
    delay.clear()
    (first_invocation,) = invocations.of_event(first)
    assert first_invocation.error is None
    # On a slow machine, the delayed call times out. Either the same invocation or a later claim
    # then retries the move.
    eventually(
        lambda: (
            cluster.address.decision.phase is Phase.SETTLED
            or (cluster.send(cluster.claims("n2", lost=())).error is not None)
        ),
        "the move is completed",
    )
    assert cluster.address.decision.term == 2
    assert cluster.world.holder() == "n2"
    assert [m.to_instance for m in cluster.moves(since) if m.from_instance != m.to_instance] == [
        cluster.instance("n2")
    ]
    assert cluster.granted_terms() == [1, 2]
    assert before <= cluster.table().keys()
    assert aws.functions.get("Arbitration").spec.environment["ROUTES_ROLE"] == ROLE
    assert cluster.send(cluster.runs("n2")).error is None, "the new version failed"


@pytest.mark.slow
def test_move_started_by_old_version_is_resumed_by_new_version(
    aws: AwsEmulator, cluster: Cluster, local: LocalArbiter, update: Update
) -> None:
    local.settle_on_n1(cluster)
    claim = local.time_out_n1(cluster)
    since = aws.journal.now()
    refused = aws.faults.set("refuse", principal="local", operation="AssociateAddress")
    local.deliver(claim)
    assert refused.hits >= 1
    refused.clear()
    assert (cluster.address.decision.phase, cluster.holder) == (Phase.MOVING, "n2")
    update(NEW_SETTING)
    newer = LocalArbiter(aws)
    assert newer.settings.routes_role == ROLE
    newer.now_ms = local.now_ms
    newer.deliver(cluster.claims("n2"), after_seconds=local.arbiter.policy.lease_ms / 1000)
    assert newer.telemetry.get_labels("decided")[0] == "move-delayed"
    assert (cluster.address.decision.phase, cluster.address.decision.term) == (Phase.SETTLED, 2)
    assert cluster.world.holder() == "n2"
    assert [m.operation for m in cluster.moves(since)] == ["AssociateAddress"]
    assert cluster.granted_terms() == [1, 2]


@pytest.mark.slow
def test_update_replaces_execution_environments_of_old_version(
    aws: AwsEmulator, cluster: Cluster, update: Update
) -> None:
    cluster.settle_on_n1()
    cluster.send(cluster.runs("n1"))
    old = aws.functions.get("Arbitration").environments()
    assert old
    update(NEW_SETTING)
    assert cluster.send(cluster.runs("n1")).cold
    assert not any(environment.alive for environment in old)


def test_emulator_refuses_unsupported_update_and_names_the_resource(
    aws: AwsEmulator, update: Update
) -> None:
    update({"NotifyEmail": "somebody@example.com"})
    with pytest.raises(TemplateError, match=r"cannot delete.*EmailSubscription"):
        update()
    aws.stack.resources.pop("EmailSubscription")
