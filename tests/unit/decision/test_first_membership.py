"""After a lost table, the first report of the node that has the address keeps copies out."""

from __future__ import annotations

from dataclasses import replace

import pytest
from eip_arbiter.decision import membership
from eip_arbiter.decision.models import Grant, Membership
from support.builders import (
    N1,
    N2,
    N3,
    address,
    claiming,
    dead,
    decided,
    holding,
    instance_id,
    node_report,
    snapshot,
    standing_by,
)

FOUND_ON_N1 = address(holder=None, rule="")


@pytest.mark.parametrize(("number", "is_served"), [(2, True), (3, False)])
def test_only_the_real_standby_is_served_before_the_second_report(
    number: int, is_served: bool
) -> None:
    known = membership.update_membership(
        snapshot(dead(), at=FOUND_ON_N1), node_report(1, peers=(N2,))
    )
    later = replace(snapshot(dead(), claiming(number, node_name="n2")), membership=known)
    assert isinstance(decided(later), Grant) == is_served


def test_a_holder_whose_standby_is_down_founds_the_cluster() -> None:
    assert membership.update_membership(snapshot(dead()), node_report(1, peers=(N2,))).members == (
        N1,
        N2,
    )


def test_copies_that_report_first_found_nothing() -> None:
    copies = snapshot(claiming(3), standing_by(4), at=FOUND_ON_N1)
    assert not membership.update_membership(copies, node_report(3, peers=(instance_id(4),))).members
    assert not membership.update_membership(copies, node_report(4, peers=(N3,))).members


@pytest.mark.parametrize(("other_holder", "expected"), [(N1, (N1, N2)), (N3, (N3,))])
def test_copies_become_the_members_only_with_the_last_address(
    other_holder: str, expected: tuple[str, ...]
) -> None:
    addresses = {
        "eip": address(holder=N3),
        "db": replace(address(holder=other_holder), resource="db"),
    }
    both = replace(
        snapshot(dead(), holding(3)), addresses=addresses, membership=Membership((N1, N2))
    )
    assert membership.update_membership(both, node_report(3)).members == expected
