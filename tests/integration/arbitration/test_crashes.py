"""Tests that later reports recover from a crash after any AWS call.

Each scenario lists the AWS calls that it makes without a crash, and the process crashes after each
of them in turn. Afterward, the address must be on the correct node and must have moved at most
once, each grant must have one history entry, and terms must only have increased.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass

import pytest
from eip_contract.address import Phase
from eip_contract.report import NodeReport

from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter
from tools.lab.emulator.cloud import AwsEmulator

pytestmark = pytest.mark.slow

Step = Callable[[], object]
TimedReport = tuple[float, NodeReport]
"""The delay in seconds since the previous step, and the report to send."""
COMMIT_CALLS = ("GetItem", "UpdateItem")
"""The calls that read the newest state and commit a step, together with its history entry."""
OUTBOX_CALLS = ("PutItem", "UpdateItem")
"""The calls that copy an entry to the history and clear the outbox."""
LOOKUP_CALLS = (*COMMIT_CALLS, "DescribeAddresses", "UpdateItem")
MOVE_CALLS = (*COMMIT_CALLS, "AssociateAddress", "UpdateItem", *OUTBOX_CALLS)
HISTORY_CALLS = (*COMMIT_CALLS, *OUTBOX_CALLS)


@dataclass(frozen=True)
class Scenario:
    """A step that crashes, the reports that follow it, and the expected result.

    Attributes:
        name: The label of the scenario in test IDs.
        calls: The AWS calls that the step makes if it does not crash.
        prepare: Sets up the cluster and returns the step.
        then: Yields the reports that follow. The crashed step is not retried automatically.
        holder: The node that must have the address at the end.
        unless_crashed_before: The number of calls that must complete for the step to take effect.
    """

    name: str
    calls: tuple[str, ...]
    prepare: Callable[[Cluster, LocalArbiter], Step]
    then: Callable[[Cluster], Iterator[TimedReport]]
    holder: str
    unless_crashed_before: int = 0


def first_claim(cluster: Cluster, local: LocalArbiter) -> Step:
    claim = cluster.claims("n2", lost=())
    return lambda: local.deliver(claim)


def dead_holder(cluster: Cluster, local: LocalArbiter) -> Step:
    local.settle_on_n1(cluster)
    claim = local.time_out_n1(cluster)
    return lambda: local.deliver(claim)


def unfinished_move(cluster: Cluster, local: LocalArbiter) -> Step:
    local.run_and_crash(after=3, what=dead_holder(cluster, local))
    claim = cluster.claims("n2")
    return lambda: local.deliver(claim, after_seconds=11)


def drifted_address(cluster: Cluster, local: LocalArbiter) -> Step:
    local.settle_on_n1(cluster)
    cluster.world.associate("n2")
    report = cluster.runs("n1", public_ips=())
    local.wait_while_reporting(cluster, report.instance_id, 65)
    return lambda: local.deliver(report)


def split_brain(cluster: Cluster, local: LocalArbiter) -> Step:
    local.settle_on_n1(cluster)
    local.deliver(cluster.claims("n2"))
    local.clear_records()
    holder_report = cluster.runs("n1", lost=("n2",), next_report_within_ms=1_000)
    return lambda: local.deliver(holder_report)


def failover_requested(cluster: Cluster, local: LocalArbiter) -> Step:
    local.settle_on_n1(cluster)
    return lambda: local.request_failover(cluster)


def failover_completed(cluster: Cluster, local: LocalArbiter) -> Step:
    failover_requested(cluster, local)()
    local.deliver(cluster.claims("n2", lost=()))
    claim = cluster.completes("n2")
    return lambda: local.deliver(claim)


def n2_keeps_claiming(cluster: Cluster) -> Iterator[TimedReport]:
    """Yield the claims that n2 repeats until it has the address, then a steady-state report."""
    yield 1, cluster.claims("n2")
    yield 11, cluster.claims("n2", for_ms=12_000)
    for seconds in range(13, 16):  # After that gap, the holder has another 3 s to report.
        yield 1, cluster.claims("n2", for_ms=1_000 * seconds)
    yield 1, cluster.runs("n2")


def n2_registers_and_claims(cluster: Cluster) -> Iterator[TimedReport]:
    """Yield the reports of n2 as a new node.

    After a lookup that did not lead to a registration, the arbiter waits five seconds before it
    looks up the node in EC2 again.
    """
    yield 5, cluster.claims("n2")
    yield from n2_keeps_claiming(cluster)


def n1_stays_active(cluster: Cluster) -> Iterator[TimedReport]:
    """Yield steady-state reports with accurate instance metadata, in which n1 is active."""
    for seconds in (1, 19):
        public_ips = (cluster.public_ip,) if cluster.world.holder() == "n1" else ()
        yield seconds, cluster.runs("n1", public_ips=public_ips)
        yield 0.1, cluster.stands_by("n2")


def pacemaker_follows_request(cluster: Cluster) -> Iterator[TimedReport]:
    """Yield reports of both nodes, in which the resource moves if the request was accepted."""
    yield 9, cluster.runs("n1")
    yield 3, cluster.stands_by("n2")
    if cluster.address.decision.request:
        yield 1, cluster.stands_by("n1")
        yield 0.1, cluster.claims("n2", lost=())
        yield 0.1, cluster.completes("n2")


def n2_stays_active(cluster: Cluster) -> Iterator[TimedReport]:
    yield 9, cluster.stands_by("n1")
    yield 1, cluster.completes("n2")


DESCRIBE_CALLS = ("UpdateItem", "DescribeInstances", "DescribeAddresses")
REGISTER_CALLS = (*DESCRIBE_CALLS, "GetItem", "PutItem", "PutItem")
SCENARIOS = [
    Scenario(
        "the first claim of a new cluster",
        # The second UpdateItem adds the cluster to the list of clusters.
        (*REGISTER_CALLS, "UpdateItem", "UpdateItem", "GetItem", "UpdateItem", *MOVE_CALLS),
        first_claim,
        n2_registers_and_claims,
        "n2",
    ),
    Scenario("a dead holder", ("UpdateItem", *MOVE_CALLS), dead_holder, n2_keeps_claiming, "n2"),
    Scenario(
        "an unfinished move is retried",
        ("UpdateItem", "UpdateItem", *MOVE_CALLS),  # A second write records the gap in the reports.
        unfinished_move,
        n2_keeps_claiming,
        "n2",
    ),
    Scenario(
        "an address that drifted",
        ("UpdateItem", *LOOKUP_CALLS, *MOVE_CALLS),
        drifted_address,
        n1_stays_active,
        "n1",
    ),
    Scenario(
        "a split-brain is recorded",
        ("UpdateItem", *HISTORY_CALLS),
        split_brain,
        n1_stays_active,
        "n1",
    ),
    Scenario(
        "a failover request is accepted",
        ("GetItem", "AssociateAddress", "UpdateItem", *OUTBOX_CALLS),
        failover_requested,
        pacemaker_follows_request,
        "n2",
        unless_crashed_before=3,
    ),
    Scenario(
        "a failover request is completed",
        ("UpdateItem", *HISTORY_CALLS),
        failover_completed,
        n2_stays_active,
        "n2",
    ),
]
CRASH_POINTS = [
    pytest.param(scenario, after, id=f"{scenario.name}-{after}-{call}")
    for scenario in SCENARIOS
    for after, call in enumerate(scenario.calls, start=1)
]


@pytest.mark.parametrize(("scenario", "after"), CRASH_POINTS)
def test_later_reports_recover_from_a_crash_after_any_call(
    aws: AwsEmulator, cluster: Cluster, local: LocalArbiter, scenario: Scenario, after: int
) -> None:
    step = scenario.prepare(cluster, local)
    since = aws.journal.now()
    local.clear_records()
    if after < len(scenario.calls):
        local.run_and_crash(after, step)
    else:  # No call follows the last one, so this case checks the run without a crash.
        step()
        assert tuple(local.calls.made) == scenario.calls
        assert cluster.holder == scenario.holder or cluster.address.decision.request
    for seconds, report in scenario.then(cluster):
        local.deliver(report, after_seconds=seconds)

    took_effect = after >= scenario.unless_crashed_before
    address = cluster.address
    assert cluster.holder == (scenario.holder if took_effect else "n1")
    assert cluster.world.holder() == cluster.holder
    assert (
        address.decision.phase,
        address.decision.request,
        address.decision.split_brain_claimant,
    ) == (
        Phase.SETTLED,
        None,
        None,
    )
    assert len([m for m in cluster.moves(since) if m.from_interface != m.to_interface]) <= 1
    assert cluster.granted_terms() == list(range(1, address.decision.term + 1))
