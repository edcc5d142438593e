"""A new node can take over even if its only peer was terminated just before the node reported."""

from __future__ import annotations

from dataclasses import replace

from eip_arbiter.decision.membership import update_membership
from eip_arbiter.decision.models import ClusterState, Grant, Membership

from tests.support.builders import (
    N1,
    N2,
    N3,
    claiming,
    get_decision,
    instance_id,
    node_report,
    silent_node,
    snapshot,
    with_ec2_state,
)


def apply_report_from_n3(terminated_peer: int, removed: tuple[str, ...] = ()) -> ClusterState:
    """Return the state after n3 names its peer. The members are n1 and n2, and n4 is a clone."""
    terminated = [with_ec2_state("terminated", silent_node(number)) for number in (1, 4)]
    state = replace(
        snapshot(*terminated, claiming(3)), membership=Membership((N1, N2), removed=removed)
    )
    report = node_report(3, peers=(instance_id(terminated_peer),))
    return replace(state, membership=update_membership(state, report))


def test_peer_of_a_terminated_member_gets_the_ip() -> None:
    state = apply_report_from_n3(terminated_peer=1)
    assert state.membership == Membership(members=(N2,), joining=(N3,))
    assert isinstance(get_decision(state), Grant)


def test_peer_of_a_terminated_clone_stays_unverified() -> None:
    assert N3 not in apply_report_from_n3(terminated_peer=4).verified_nodes


def test_removed_instance_stays_unverified_if_it_names_a_terminated_member() -> None:
    assert N3 not in apply_report_from_n3(terminated_peer=1, removed=(N3,)).verified_nodes
