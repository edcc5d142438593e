"""Tests for the disassociation of an Elastic IP that EC2 fails to move.

During an outage, EC2 can fail for hours to move any address that is associated. The arbiter then
disassociates the address before it associates the address with the new holder.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
from eip_arbiter.decision.steps import STUCK_MOVE_MS
from eip_arbiter.ports import Ec2Error
from eip_contract.address import ElasticIp, FailureKind, Phase

from tests.support.cluster_driver import Cluster
from tests.support.fake_notifier import RecordingNotifier
from tests.support.local_arbiter import LocalArbiter, SimulatedCrash

pytestmark = pytest.mark.usefixtures("each_store")

STUCK_SECONDS = STUCK_MOVE_MS / 1000


class Outage:
    """An Elastic IP provider that fails to move any associated address.

    Attributes:
        calls: "move" or "disassociate" for each attempted change.
        move_failure: How a move of an associated address fails, or None if the outage is over.
        disassociation_seconds: How long a disassociation takes on the arbiter's clock.
        disassociation_error: The exception that a disassociation raises instead of taking effect.
        notifier: Records the arbiter's events.
    """

    def __init__(self, cluster: Cluster, local: LocalArbiter) -> None:
        self._cluster, self._local = cluster, local
        self._real = local.arbiter.providers[ElasticIp.kind]
        self.calls: list[str] = []
        self.move_failure: FailureKind | None = FailureKind.UNKNOWN
        self.disassociation_seconds = 0.0
        self.disassociation_error: Exception | None = None
        self.notifier = RecordingNotifier()

    def associate(self, *arguments: Any, trust_describe: bool = False) -> str:
        self.calls.append("move")
        if self.move_failure and self._cluster.world.holder():
            raise Ec2Error("Unavailable", "the address is associated", self.move_failure)
        return self._real.associate(*arguments, trust_describe=trust_describe)

    def disassociate(self, association_id: str) -> None:
        self.calls.append("disassociate")
        self._local.wait(self.disassociation_seconds)
        if self.disassociation_error:
            raise self.disassociation_error
        self._real.disassociate(association_id)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._real, name)

    def claim_after(self, *delays_seconds: float) -> None:
        """Deliver a claim of n2 after each delay."""
        for seconds in delays_seconds:
            self._local.deliver(self._cluster.claims("n2", state="started", for_ms=3_000), seconds)


@pytest.fixture
def outage(cluster: Cluster, local: LocalArbiter) -> Outage:
    """Return an outage in which n1 has died, so that the next claim of n2 begins a move."""
    local.settle_on_n1(cluster)
    local.time_out_n1(cluster)
    outage = Outage(cluster, local)
    local.arbiter = replace(
        local.arbiter, providers={ElasticIp.kind: outage}, notifier=outage.notifier
    )
    return outage


@pytest.mark.parametrize("failure", [FailureKind.UNKNOWN, FailureKind.REJECTED])
def test_stuck_move_completes_after_one_minute_with_one_grant_and_one_event(
    cluster: Cluster, outage: Outage, failure: FailureKind
) -> None:
    outage.move_failure = failure
    outage.claim_after(0, STUCK_SECONDS - 1)
    assert outage.calls == ["move", "move"]
    outage.claim_after(10)
    assert outage.calls[2:] == ["disassociate", "move"]
    assert (cluster.world.holder(), cluster.address.decision.phase) == ("n2", Phase.SETTLED)
    reasons = [entry["rule"]["S"] for entry in cluster.history()]
    assert reasons == ["no-active-node", "active-node-silent", "move-delayed"]
    (event,) = outage.notifier.records
    assert event.detail["message"].endswith("moved from n1 to n2.")
    assert event.detail["details"] == "Reason: n1 stopped reporting."


@pytest.mark.parametrize("seconds", [4, 7])
def test_move_follows_a_slow_disassociation_by_the_next_report(
    cluster: Cluster, outage: Outage, seconds: float
) -> None:
    outage.disassociation_seconds = seconds
    outage.claim_after(0, STUCK_SECONDS, 0.25)
    assert outage.calls == ["move", "disassociate", "move"]
    assert cluster.world.holder() == "n2"


@pytest.mark.slow_after_first
@pytest.mark.parametrize(
    ("failure", "seconds"),
    [(FailureKind.DENIED, 0), (FailureKind.UNKNOWN, 7)],
    ids=["denied", "hanging"],
)
def test_failing_disassociation_alternates_with_moves_until_the_outage_ends(
    cluster: Cluster, outage: Outage, failure: FailureKind, seconds: float
) -> None:
    outage.disassociation_error = Ec2Error("Failed", "not disassociated", failure)
    outage.disassociation_seconds = seconds
    outage.claim_after(0, STUCK_SECONDS, 0.25, 10, 0.25)
    assert outage.calls == ["move", "disassociate", "move", "disassociate", "move"]
    assert not cluster.address.decision.is_denied, "EC2 has not refused the new node"
    outage.move_failure = None
    outage.claim_after(10, 0.25)
    assert cluster.world.holder() == "n2"


def test_next_attempt_is_a_move_if_the_function_ends_during_the_disassociation(
    outage: Outage,
) -> None:
    outage.disassociation_error = SimulatedCrash()
    with pytest.raises(SimulatedCrash):
        outage.claim_after(0, STUCK_SECONDS)
    outage.claim_after(10)
    assert outage.calls == ["move", "disassociate", "move"]


def test_move_completes_if_the_response_of_the_disassociation_is_lost(
    cluster: Cluster, outage: Outage
) -> None:
    cluster.aws.faults.set("lost_reply", principal="local", operation="DisassociateAddress")
    outage.claim_after(0, STUCK_SECONDS)
    assert (cluster.world.holder(), cluster.address.decision.phase) == ("n2", Phase.SETTLED)


@pytest.mark.slow_after_first
@pytest.mark.parametrize(
    "failure", [FailureKind.THROTTLED, FailureKind.DENIED, FailureKind.NOT_SENT]
)
def test_ip_is_disassociated_only_once_the_failures_suggest_an_outage(
    cluster: Cluster, outage: Outage, failure: FailureKind
) -> None:
    """When an Availability Zone fails, many addresses move at once, so throttling is likely."""
    outage.move_failure = failure
    outage.claim_after(0, STUCK_SECONDS, 2, 2)
    assert outage.calls == ["move"] * 4
    outage.move_failure = FailureKind.UNKNOWN
    outage.claim_after(2, 10)
    assert cluster.world.holder() == "n2"


@pytest.mark.parametrize("code", ["Unavailable", ""], ids=["from EC2", "from a front end"])
def test_server_error_is_not_a_denial(cluster: Cluster, local: LocalArbiter, code: str) -> None:
    local.settle_on_n1(cluster)
    cluster.aws.faults.set("error", operation="AssociateAddress", code=code, status=503)
    local.deliver(local.time_out_n1(cluster))
    assert cluster.address.decision.failure in (FailureKind.UNKNOWN, FailureKind.REJECTED)


def test_ip_is_not_disassociated_if_a_failed_call_has_moved_it(
    cluster: Cluster, outage: Outage
) -> None:
    outage.claim_after(0)
    cluster.world.associate("n2")
    outage.claim_after(STUCK_SECONDS)
    assert (outage.calls, cluster.address.decision.phase) == (["move"], Phase.SETTLED)


@pytest.mark.slow_after_first
@pytest.mark.parametrize("evidence", ["own report", "membership"])
def test_ip_is_not_disassociated_from_a_node_that_still_serves(
    cluster: Cluster, local: LocalArbiter, outage: Outage, evidence: str
) -> None:
    outage.claim_after(0)
    for _ in range(8):
        local.wait(10)
        if evidence == "own report":
            local.deliver(cluster.report("n1", state="started", active_on=()))
        local.deliver(cluster.claims("n2", lost=("n1",) if evidence == "own report" else ()))
    assert cluster.world.holder() == "n1"
    assert "disassociate" not in outage.calls
