"""EC2 moves no address that is associated, for hours: it is taken off its old place first."""

from __future__ import annotations

from dataclasses import replace

import pytest
from eip_arbiter.arbitration.mover import FORCE_DISASSOCIATE_AFTER_MS, Mover
from eip_arbiter.decision.models import ELASTIC_IP, Address, ClusterState, Node, Phase, Policy
from eip_arbiter.ports import (
    ALREADY_ASSOCIATED,
    UNAUTHORIZED,
    Association,
    Ec2Error,
    FailureKind,
    FloatingIps,
)
from support import builders
from support.cluster_driver import Cluster
from support.local_arbiter import Local

from lab.embedded.cloud import EmbeddedAws

pytestmark = pytest.mark.long

NODE = replace(builders.node(2, None), private_ips=("10.0.0.2",))
MOVED = Address(
    *("eip", "eipalloc-1", "203.0.113.1"),
    term=7,
    holder=NODE.instance_id,
    phase=Phase.MOVING,
    association_id="eipassoc-1",
    interface_id="eni-lost",
    changed_at_ms=0,
)


class Ec2:
    """Fails to move what is associated, as on that day."""

    def __init__(self) -> None:
        self.calls = list[str]()

    def associate(
        self,
        _allocation_id: str,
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

    def dry_run(self, *_place: str, **_named: str) -> None:
        raise AssertionError("a move does not rehearse")

    def locate(self, _allocation_id: str, after_ms: int = 0) -> Association | None:
        raise AssertionError(after_ms)


def move(ec2: Ec2, address: Address, now_ms: int, node: Node = NODE) -> str:
    due = replace(address, deadline_ms=now_ms + 10_000)
    snapshot = ClusterState("web", 1, {NODE.instance_id: node}, {"eip": due}, 0)
    placed = Mover({ELASTIC_IP: ec2}, Policy(), lambda: now_ms).move(
        snapshot, due, check_first=False
    )
    return placed.association.association_id


def test_after_a_minute_it_is_taken_off_by_its_recorded_association() -> None:
    ec2 = Ec2()
    assert move(ec2, MOVED, FORCE_DISASSOCIATE_AFTER_MS) == "eipassoc-2"
    assert ec2.calls == ["off eipassoc-1", f"to {NODE.interface_id} if it is free"]


def test_an_old_interface_without_the_tag_is_not_held_against_the_new_node() -> None:
    class Untagged(Ec2):
        def disassociate(self, association_id: str) -> None:
            raise Ec2Error(UNAUTHORIZED, association_id, FailureKind.DENIED)

    ec2 = Untagged()
    with pytest.raises(Ec2Error, match="not now"):
        move(ec2, MOVED, FORCE_DISASSOCIATE_AFTER_MS)
    assert ec2.calls == [f"to {NODE.interface_id}"]


def test_a_node_with_an_elastic_ip_of_its_own_gets_it_all_the_same() -> None:
    """EC2 would refuse to put it beside the other one."""
    ec2 = Ec2()
    own = replace(NODE, own_elastic_ips={"10.0.0.2": "203.0.113.99"})
    assert move(ec2, MOVED, FORCE_DISASSOCIATE_AFTER_MS, own) == "eipassoc-2"
    assert ec2.calls == ["off eipassoc-1", f"to {NODE.interface_id}"]


@pytest.mark.parametrize(
    ("address", "now_ms"),
    [
        (MOVED, FORCE_DISASSOCIATE_AFTER_MS - 1),
        (MOVED, FORCE_DISASSOCIATE_AFTER_MS + Policy().move_timeout_ms),
        (replace(MOVED, denied_term=MOVED.term), FORCE_DISASSOCIATE_AFTER_MS),
        (replace(MOVED, interface_id=NODE.interface_id), FORCE_DISASSOCIATE_AFTER_MS),
        (replace(MOVED, association_id=None), FORCE_DISASSOCIATE_AFTER_MS),
    ],
    ids=["may end soon", "every other try", "EC2 says no", "is there already", "is nowhere"],
)
def test_it_stays_where_it_is_otherwise(address: Address, now_ms: int) -> None:
    ec2 = Ec2()
    with pytest.raises(Ec2Error, match="not now"):
        move(ec2, address, now_ms)
    assert ec2.calls == [f"to {NODE.interface_id}"]


def test_what_somebody_got_meanwhile_is_not_taken(cluster: Cluster, local: Local) -> None:
    """The shipped call at the embedded EC2; the next try may take it, if the grant still stands."""
    cluster.world.associate("n1")
    address = cluster.world.addresses["eip"]
    there = (
        address.allocation_id,
        cluster.world.nodes["n2"].interface_id,
        cluster.world.nodes["n2"].private_ips[0],
    )
    with pytest.raises(Ec2Error) as refused:
        local.arbiter.providers[ELASTIC_IP].associate(*there, allow_reassociation=False)
    assert (refused.value.code, refused.value.is_definite) == (ALREADY_ASSOCIATED, True)
    assert not refused.value.is_denial
    assert cluster.world.holder() == "n1"


@pytest.mark.parametrize("code", ["Unavailable", ""], ids=["EC2's own", "a front end's"])
def test_a_server_error_is_no_refusal_whoever_gives_it(
    aws: EmbeddedAws, cluster: Cluster, local: Local, code: str
) -> None:
    local.settle_on_n1(cluster)
    aws.faults.set("error", service="ec2", operation="AssociateAddress", code=code, status=503)
    local.hear(local.n1_dies(cluster))
    address = cluster.address
    assert (address.phase, cluster.holder) == (Phase.MOVING, "n2")
    assert address.denied_term != address.term, "EC2 never said no"


KINDS = {
    "RequestLimitExceeded": FailureKind.THROTTLED,
    "UnauthorizedOperation": FailureKind.DENIED,
    "DeadlineTooNear": FailureKind.NOT_SENT,
}


class Outage:
    """The embedded EC2 on that day; the first call meets something else."""

    def __init__(self, real: FloatingIps, first: str) -> None:
        self.real, self.first = real, first
        self.taken_off = 0

    def associate(
        self,
        allocation_id: str,
        interface_id: str,
        private_ip: str,
        _instance_id: str = "",
        *,
        allow_reassociation: bool = True,
        trust_describe: bool = False,
    ) -> str:
        if self.first:
            code, self.first = self.first, ""
            raise Ec2Error(code, "not now", KINDS[code])
        if self.real.locate(allocation_id) is not None:
            raise Ec2Error("Unavailable", "nothing that is associated is moved")
        return self.real.associate(
            allocation_id,
            interface_id,
            private_ip,
            allow_reassociation=allow_reassociation,
            trust_describe=trust_describe,
        )

    def disassociate(self, association_id: str) -> None:
        self.taken_off += 1
        self.real.disassociate(association_id)

    def dry_run(self, *_place: str, **_named: str) -> None:
        raise AssertionError("a move does not rehearse")

    def locate(self, allocation_id: str, after_ms: int = 0) -> Association | None:
        return self.real.locate(allocation_id, after_ms)


@pytest.mark.parametrize("first", ["RequestLimitExceeded", "UnauthorizedOperation"])
def test_what_ec2_said_at_first_does_not_bar_the_way_out(
    cluster: Cluster, local: Local, first: str
) -> None:
    """With a zone everybody's addresses move at once, so the first call may well be throttled."""
    local.settle_on_n1(cluster)
    claim = local.n1_dies(cluster)
    ec2 = Outage(local.arbiter.providers[ELASTIC_IP], first)
    local.arbiter = replace(local.arbiter, providers={ELASTIC_IP: ec2})
    local.hear(claim)
    began_ms = local.now_ms
    while (
        cluster.world.holder() != "n2" and local.now_ms - began_ms < 2 * FORCE_DISASSOCIATE_AFTER_MS
    ):
        local.hear(cluster.claims("n2", state="started"), after_seconds=3)
    assert (cluster.world.holder(), ec2.taken_off) == ("n2", 1)


def test_a_throttled_move_is_tried_again_soon_and_never_takes_the_way_out(
    cluster: Cluster, local: Local
) -> None:
    local.settle_on_n1(cluster)
    claim, as_usual = local.n1_dies(cluster), local.arbiter
    ec2 = Outage(as_usual.providers[ELASTIC_IP], "RequestLimitExceeded")
    local.arbiter = replace(as_usual, providers={ELASTIC_IP: ec2})
    local.hear(claim)
    local.wait(FORCE_DISASSOCIATE_AFTER_MS / 1000)
    retry_seconds = as_usual.policy.retry_delay_ms / 1000
    # A try for which no time was left says nothing about EC2.
    for code in ("RequestLimitExceeded", "DeadlineTooNear") * 6:
        ec2.first = code
        local.hear(cluster.claims("n2", state="started"), after_seconds=retry_seconds)
        assert not ec2.first, "it was tried"
    assert (cluster.world.holder(), ec2.taken_off) == ("n1", 0)
    local.arbiter = as_usual
    local.hear(cluster.claims("n2", state="started"), after_seconds=retry_seconds)
    assert (cluster.world.holder(), cluster.address.throttled) == ("n2", False)


def test_a_call_without_an_answer_may_have_moved_it(cluster: Cluster, local: Local) -> None:
    """EC2 may then refuse to put there what is there already: its documents do not say."""
    local.settle_on_n1(cluster)
    ec2 = Unanswered(local.arbiter.providers[ELASTIC_IP])
    local.arbiter = replace(local.arbiter, providers={ELASTIC_IP: ec2})
    local.hear(local.n1_dies(cluster))
    ec2.loses_answers = False
    local.hear(
        cluster.claims("n2", state="started"), after_seconds=FORCE_DISASSOCIATE_AFTER_MS // 1000
    )
    assert (cluster.world.holder(), ec2.taken_off) == ("n2", 1), "this try was the way out"
    assert cluster.address.phase is Phase.SETTLED


class Unanswered(Outage):
    """Moves the address, and its answer is lost."""

    def __init__(self, real: FloatingIps) -> None:
        super().__init__(real, first="")
        self.loses_answers = True

    def associate(
        self,
        allocation_id: str,
        interface_id: str,
        private_ip: str,
        _instance_id: str = "",
        *,
        allow_reassociation: bool = True,
        trust_describe: bool = False,
    ) -> str:
        if not allow_reassociation and self.real.locate(allocation_id):
            raise Ec2Error(ALREADY_ASSOCIATED, "it is with somebody", FailureKind.REJECTED)
        association_id = self.real.associate(
            allocation_id,
            interface_id,
            private_ip,
            allow_reassociation=allow_reassociation,
            trust_describe=trust_describe,
        )
        if self.loses_answers:
            raise Ec2Error("ReadTimeoutError", "no answer")
        return association_id
