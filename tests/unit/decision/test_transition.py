"""What a decision makes of an address, and the steps that must never be committed."""

from __future__ import annotations

import pytest
from eip_arbiter.decision.models import Grant, Phase, ReportVersion, Update
from eip_arbiter.decision.transition import InvariantViolatedError, apply_change, confirm_move
from support.builders import (
    N1,
    N2,
    NOW,
    POLICY,
    address,
    claiming,
    dead,
    decided,
    refused,
    snapshot,
)

SEEN = (ReportVersion(N2, 1, 102),)


def grant(rule: str = "R070", holder: str = N2) -> Grant:
    return Grant(rule, "a sentence", SEEN, holder)


def test_a_grant_raises_the_term_by_one_and_moves_until_its_deadline() -> None:
    after = apply_change(address(), grant(), POLICY, NOW)
    assert (after.term, after.holder, after.phase) == (8, N2, Phase.MOVING)
    assert after.deadline_ms == NOW + POLICY.move_timeout_ms


def test_a_grant_remembers_where_ec2_has_the_address() -> None:
    after = apply_change(address(), grant(), POLICY, NOW)
    assert after.association_id == address().association_id


def test_a_grant_ends_the_challenge() -> None:
    contested = address(replies=refused(N2, NOW - 1))
    assert apply_change(contested, grant(), POLICY, NOW).split_brain_claimant is None


def test_a_note_moves_nothing() -> None:
    refusal = refused(N2, NOW)
    after = apply_change(address(), Update("R072", "a sentence", SEEN, refusal, None), POLICY, NOW)
    assert after == address(replies=refusal)


def test_a_grant_without_evidence_is_never_committed() -> None:
    with pytest.raises(InvariantViolatedError, match="I3"):
        apply_change(address(), Grant("R070", "a sentence", (), N2), POLICY, NOW)


def test_settling_writes_where_ec2_has_it() -> None:
    moving = apply_change(address(), grant(), POLICY, NOW)
    settled = confirm_move(moving, "eipassoc-8", "eni-2", NOW + 40)
    assert settled.phase is Phase.SETTLED
    assert (settled.association_id, settled.interface_id) == ("eipassoc-8", "eni-2")
    assert settled.term == 8


def test_a_grant_rests_on_the_holder_and_on_every_claimant() -> None:
    decision = decided(snapshot(dead(silent_ms=9_000), claiming()))
    assert isinstance(decision, Grant)
    assert {seen.instance_id for seen in decision.read_set} == {N1, N2}


@pytest.mark.parametrize(
    ("change", "minutes", "count"),
    [(grant(), 59, 6), (grant(), 60, 1), (grant("R020"), 1, 0), (grant("R080", N1), 1, 0)],
    ids=["soon", "after an hour", "an order", "drift"],
)
def test_failovers_in_a_row_are_counted(change: Grant, minutes: int, count: int) -> None:
    before = address(consecutive_failovers=5, granted_at_ms=NOW - 60_000 * minutes)
    assert apply_change(before, change, POLICY, NOW).consecutive_failovers == count
