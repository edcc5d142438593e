"""Tests for the forced disassociation of an address that EC2 fails to move.

During an outage, EC2 can fail for hours to move any address that is associated. The arbiter then
disassociates the address before it associates the address with the new holder.
"""

from __future__ import annotations

from dataclasses import replace

import pytest
from eip_arbiter.arbitration.mover import FORCE_DISASSOCIATE_AFTER_MS, Mover
from eip_arbiter.decision.models import Address, ClusterState, Node, Phase, Policy
from eip_arbiter.ports import (
    ALREADY_ASSOCIATED,
    UNAUTHORIZED,
    Association,
    Ec2Error,
    FailureKind,
    FloatingIps,
)
from eip_contract.report import ResourceState
from eip_contract.state import ElasticIp

from tests.support import builders
from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter
from tools.lab.emulator.cloud import AwsEmulator

NODE = replace(builders.node(2, None), private_ips=("10.0.0.2",))
MOVING_ADDRESS = Address(
    *("eip", ElasticIp("eipalloc-1", 0), "203.0.113.1"),
    term=7,
    holder=NODE.instance_id,
    phase=Phase.MOVING,
    association_id="eipassoc-1",
    interface_id="eni-lost",
    changed_at_ms=0,
    resume_count=1,
)


class FakeProvider:
    """A provider that fails to move an address until the address is disassociated."""

    def __init__(self) -> None:
        self.calls = list[str]()

    def associate(
        self,
        _elastic_ip: ElasticIp,
        interface_id: str,
        _private_ip: str,
        _instance_id: str = "",
        *,
        allow_reassociation: bool = True,
        trust_describe: bool = False,
    ) -> str:
        assert trust_describe
        self.calls.append(
            f"to {interface_id}" if allow_reassociation else f"to {interface_id} if it is free"
        )
        if "off eipassoc-1" not in self.calls:
            raise Ec2Error("Unavailable", "not now")
        return "eipassoc-2"

    def disassociate(self, association_id: str) -> None:
        self.calls.append(f"off {association_id}")

    def dry_run(self, *_args: object, **_kwargs: str) -> None:
        raise AssertionError("A move must not make a dry run")

    def locate(self, _elastic_ip: ElasticIp, after_ms: int = 0) -> Association | None:
        raise AssertionError(after_ms)


def move(ec2: FakeProvider, address: Address, now_ms: int, node: Node = NODE) -> str:
    with_deadline = replace(address, deadline_ms=now_ms + 10_000)
    state = ClusterState("web", 1, {NODE.instance_id: node}, {"eip": with_deadline})
    result = Mover({ElasticIp.kind: ec2}, Policy(), lambda: now_ms).move(
        state, with_deadline, check_first=False
    )
    return result.association.association_id


def test_recorded_association_is_removed_after_one_minute() -> None:
    ec2 = FakeProvider()
    assert move(ec2, MOVING_ADDRESS, FORCE_DISASSOCIATE_AFTER_MS) == "eipassoc-2"
    assert ec2.calls == ["off eipassoc-1", f"to {NODE.interface_id} if it is free"]


def test_denied_disassociation_does_not_count_as_a_denial_for_the_new_node() -> None:
    class UntaggedProvider(FakeProvider):
        def disassociate(self, association_id: str) -> None:
            raise Ec2Error(UNAUTHORIZED, association_id, FailureKind.DENIED)

    ec2 = UntaggedProvider()
    with pytest.raises(Ec2Error, match="not now"):
        move(ec2, MOVING_ADDRESS, FORCE_DISASSOCIATE_AFTER_MS)
    assert ec2.calls == [f"to {NODE.interface_id}"]


def test_reassociation_stays_allowed_for_a_node_with_its_own_elastic_ip() -> None:
    """Otherwise, EC2 would reject the call because the private IP already has an Elastic IP."""
    ec2 = FakeProvider()
    node = replace(NODE, own_elastic_ips={"10.0.0.2": "203.0.113.99"})
    assert move(ec2, MOVING_ADDRESS, FORCE_DISASSOCIATE_AFTER_MS, node) == "eipassoc-2"
    assert ec2.calls == ["off eipassoc-1", f"to {NODE.interface_id}"]


@pytest.mark.parametrize(
    ("address", "now_ms"),
    [
        (MOVING_ADDRESS, FORCE_DISASSOCIATE_AFTER_MS - 1),
        (replace(MOVING_ADDRESS, resume_count=2), FORCE_DISASSOCIATE_AFTER_MS),
        (replace(MOVING_ADDRESS, denied_term=MOVING_ADDRESS.term), FORCE_DISASSOCIATE_AFTER_MS),
        (replace(MOVING_ADDRESS, interface_id=NODE.interface_id), FORCE_DISASSOCIATE_AFTER_MS),
        (replace(MOVING_ADDRESS, association_id=None), FORCE_DISASSOCIATE_AFTER_MS),
    ],
    ids=["too early", "alternate attempt", "denied", "already on target", "not associated"],
)
def test_address_is_not_disassociated_unless_all_conditions_are_met(
    address: Address, now_ms: int
) -> None:
    ec2 = FakeProvider()
    with pytest.raises(Ec2Error, match="not now"):
        move(ec2, address, now_ms)
    assert ec2.calls == [f"to {NODE.interface_id}"]


def test_associated_address_is_not_taken_without_reassociation(
    cluster: Cluster, local: LocalArbiter
) -> None:
    """This test runs the real provider against the AWS emulator.

    The next attempt may take the address if the grant is still current.
    """
    cluster.world.associate("n1")
    address = cluster.world.addresses["eip"]
    target = (
        ElasticIp(address.allocation_id, 0),
        cluster.world.nodes["n2"].interface_id,
        cluster.world.nodes["n2"].private_ips[0],
    )
    with pytest.raises(Ec2Error) as raised:
        local.arbiter.providers[ElasticIp.kind].associate(*target, allow_reassociation=False)
    assert (raised.value.code, raised.value.is_definite) == (ALREADY_ASSOCIATED, True)
    assert not raised.value.is_denial
    assert cluster.world.holder() == "n1"


@pytest.mark.parametrize("code", ["Unavailable", ""], ids=["from EC2", "from a front end"])
def test_server_error_is_not_a_denial(
    aws: AwsEmulator, cluster: Cluster, local: LocalArbiter, code: str
) -> None:
    local.settle_on_n1(cluster)
    aws.faults.set("error", service="ec2", operation="AssociateAddress", code=code, status=503)
    local.deliver(local.time_out_n1(cluster))
    address = cluster.address
    assert (address.phase, cluster.holder) == (Phase.MOVING, "n2")
    assert address.denied_term != address.term, "EC2 did not deny the call"


FAILURE_KINDS = {
    "RequestLimitExceeded": FailureKind.THROTTLED,
    "UnauthorizedOperation": FailureKind.DENIED,
    "DeadlineTooNear": FailureKind.NOT_SENT,
}


class OutageProvider:
    """A wrapper of the emulator's provider that fails to move any associated address.

    If `first` is set, the next call fails with that error code instead.
    """

    def __init__(self, real: FloatingIps, first: str) -> None:
        self.real, self.first = real, first
        self.taken_off = 0

    def associate(
        self,
        elastic_ip: ElasticIp,
        interface_id: str,
        private_ip: str,
        _instance_id: str = "",
        *,
        allow_reassociation: bool = True,
        trust_describe: bool = False,
    ) -> str:
        if self.first:
            code, self.first = self.first, ""
            raise Ec2Error(code, "not now", FAILURE_KINDS[code])
        if self.real.locate(elastic_ip) is not None:
            raise Ec2Error("Unavailable", "nothing that is associated is moved")
        return self.real.associate(
            elastic_ip,
            interface_id,
            private_ip,
            allow_reassociation=allow_reassociation,
            trust_describe=trust_describe,
        )

    def disassociate(self, association_id: str) -> None:
        self.taken_off += 1
        self.real.disassociate(association_id)

    def dry_run(self, *_args: object, **_kwargs: str) -> None:
        raise AssertionError("A move must not make a dry run")

    def locate(self, elastic_ip: ElasticIp, after_ms: int = 0) -> Association | None:
        return self.real.locate(elastic_ip, after_ms)


@pytest.mark.parametrize("first", ["RequestLimitExceeded", "UnauthorizedOperation"])
def test_error_of_the_first_attempt_does_not_prevent_forced_disassociation(
    cluster: Cluster, local: LocalArbiter, first: str
) -> None:
    """When an Availability Zone fails, many addresses move at once, so throttling is likely."""
    local.settle_on_n1(cluster)
    claim = local.time_out_n1(cluster)
    ec2 = OutageProvider(local.arbiter.providers[ElasticIp.kind], first)
    local.arbiter = replace(local.arbiter, providers={ElasticIp.kind: ec2})
    local.deliver(claim)
    started_at_ms = local.now_ms
    while (
        cluster.world.holder() != "n2"
        and local.now_ms - started_at_ms < 2 * FORCE_DISASSOCIATE_AFTER_MS
    ):
        local.deliver(cluster.claims("n2", state="started"), after_seconds=3)
    assert (cluster.world.holder(), ec2.taken_off) == ("n2", 1)


@pytest.mark.parametrize("offset_seconds", [5, 15])
def test_retries_once_a_minute_alternate_between_both_kinds_of_attempt(
    cluster: Cluster, local: LocalArbiter, offset_seconds: int
) -> None:
    """The kind of attempt must not depend on the time, because retries can be periodic."""

    class FailingProvider(OutageProvider):
        def disassociate(self, association_id: str) -> None:
            self.taken_off += 1
            raise Ec2Error("Unavailable", association_id)

    local.settle_on_n1(cluster)
    ec2 = FailingProvider(local.arbiter.providers[ElasticIp.kind], first="")
    local.arbiter = replace(local.arbiter, providers={ElasticIp.kind: ec2})
    local.deliver(local.time_out_n1(cluster))
    local.wait(offset_seconds)
    totals = []
    for _ in range(4):
        local.deliver(cluster.claims("n2"), after_seconds=60)
        totals.append(ec2.taken_off)
    assert totals == [1, 1, 2, 2]


def test_throttled_move_is_retried_soon_and_never_forces_a_disassociation(
    cluster: Cluster, local: LocalArbiter
) -> None:
    local.settle_on_n1(cluster)
    claim, original_arbiter = local.time_out_n1(cluster), local.arbiter
    ec2 = OutageProvider(original_arbiter.providers[ElasticIp.kind], "RequestLimitExceeded")
    local.arbiter = replace(original_arbiter, providers={ElasticIp.kind: ec2})
    local.deliver(claim)
    local.wait(FORCE_DISASSOCIATE_AFTER_MS / 1000)
    retry_seconds = original_arbiter.policy.retry_delay_ms / 1000
    # An attempt that was skipped for lack of time is no evidence of an outage.
    for code in ("RequestLimitExceeded", "DeadlineTooNear") * 6:
        ec2.first = code
        local.deliver(cluster.claims("n2", state="started"), after_seconds=retry_seconds)
        assert not ec2.first, "The arbiter must have attempted the move"
    assert (cluster.world.holder(), ec2.taken_off) == ("n1", 0)
    local.arbiter = original_arbiter
    local.deliver(cluster.claims("n2", state="started"), after_seconds=retry_seconds)
    assert (cluster.world.holder(), cluster.address.throttled) == ("n2", False)


def test_forced_disassociation_completes_a_move_whose_response_was_lost(
    cluster: Cluster, local: LocalArbiter
) -> None:
    """The call without a response may have moved the address.

    EC2 may then reject an association that already exists. Its documentation does not cover this.
    """
    local.settle_on_n1(cluster)
    ec2 = LostResponseProvider(local.arbiter.providers[ElasticIp.kind])
    local.arbiter = replace(local.arbiter, providers={ElasticIp.kind: ec2})
    local.deliver(local.time_out_n1(cluster))
    ec2.loses_responses = False
    local.deliver(
        cluster.claims("n2", state="started"), after_seconds=FORCE_DISASSOCIATE_AFTER_MS // 1000
    )
    assert (cluster.world.holder(), ec2.taken_off) == ("n2", 1), "This attempt must disassociate"
    assert cluster.address.phase is Phase.SETTLED


class LostResponseProvider(OutageProvider):
    """A provider that moves the address but loses the response."""

    def __init__(self, real: FloatingIps) -> None:
        super().__init__(real, first="")
        self.loses_responses = True

    def associate(
        self,
        elastic_ip: ElasticIp,
        interface_id: str,
        private_ip: str,
        _instance_id: str = "",
        *,
        allow_reassociation: bool = True,
        trust_describe: bool = False,
    ) -> str:
        if not allow_reassociation and self.real.locate(elastic_ip):
            raise Ec2Error(ALREADY_ASSOCIATED, "already associated", FailureKind.REJECTED)
        association_id = self.real.associate(
            elastic_ip,
            interface_id,
            private_ip,
            allow_reassociation=allow_reassociation,
            trust_describe=trust_describe,
        )
        if self.loses_responses:
            raise Ec2Error("ReadTimeoutError", "no answer")
        return association_id


@pytest.mark.parametrize("evidence", ["own report", "membership"])
def test_ip_is_not_disassociated_from_a_node_that_still_serves(
    cluster: Cluster, local: LocalArbiter, evidence: str
) -> None:
    local.settle_on_n1(cluster)
    ec2 = OutageProvider(local.arbiter.providers[ElasticIp.kind], first="")
    local.arbiter = replace(local.arbiter, providers={ElasticIp.kind: ec2})
    local.deliver(local.time_out_n1(cluster))

    for _ in range(10):
        local.wait(10)
        if evidence == "own report":
            local.deliver(cluster.report("n1", resources={"eip": ResourceState("started", 0)}))
        local.deliver(cluster.claims("n2", lost=("n1",) if evidence == "own report" else ()))

    assert (cluster.world.holder(), ec2.taken_off) == ("n1", 0)
