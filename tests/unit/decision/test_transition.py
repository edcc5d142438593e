"""How a decision changes an address, and which changes must never be committed."""

from __future__ import annotations

import pytest
from eip_arbiter.decision.models import Grant, Phase, ReportVersion, Update
from eip_arbiter.decision.transition import InvariantViolatedError, apply_change, confirm_move

from tests.support.builders import (
    N1,
    N2,
    NOW,
    POLICY,
    address,
    claiming,
    get_decision,
    silent_node,
    snapshot,
)

READ_SET = (ReportVersion(N2, 1, 102),)


def grant(rule: str = "R070", holder: str = N2) -> Grant:
    return Grant(rule, "a message", READ_SET, holder)


def test_grant_increments_the_term_and_starts_a_move_with_a_deadline() -> None:
    after = apply_change(address(), grant(), POLICY, NOW)
    assert (after.term, after.holder, after.phase) == (8, N2, Phase.MOVING)
    assert after.deadline_ms == NOW + POLICY.move_timeout_ms


def test_grant_keeps_the_previous_association_id() -> None:
    after = apply_change(address(), grant(), POLICY, NOW)
    assert after.association_id == address().association_id


def test_grant_clears_the_split_brain_claimant() -> None:
    contested = address(split_brain_claimant=N2)
    assert apply_change(contested, grant(), POLICY, NOW).split_brain_claimant is None


def test_update_changes_only_the_split_brain_claimant() -> None:
    after = apply_change(address(), Update("R072", "a message", READ_SET, N2, None), POLICY, NOW)
    assert after == address(split_brain_claimant=N2)


def test_grant_with_an_empty_read_set_violates_an_invariant() -> None:
    with pytest.raises(InvariantViolatedError, match="I3"):
        apply_change(address(), Grant("R070", "a message", (), N2), POLICY, NOW)


def test_confirming_a_move_records_the_new_association_and_interface() -> None:
    moving = apply_change(address(), grant(), POLICY, NOW)
    settled = confirm_move(moving, "eipassoc-8", "eni-2", NOW + 40)
    assert settled.phase is Phase.SETTLED
    assert (settled.association_id, settled.interface_id) == ("eipassoc-8", "eni-2")
    assert settled.term == 8


def test_read_set_of_a_grant_includes_the_holder_and_the_claimant() -> None:
    decision = get_decision(snapshot(silent_node(silent_ms=9_000), claiming()))
    assert isinstance(decision, Grant)
    assert {version.instance_id for version in decision.read_set} == {N1, N2}
