"""What an address becomes by a decision, and the invariants that every step must keep.

Pure like the rules. A step that would break an invariant raises instead: a bug must stop here, not
at EC2.
"""

from __future__ import annotations

from dataclasses import replace

from eip_contract.reply import EC2_DENIED, UNUSABLE_INTERFACE

from eip_arbiter.decision.models import (
    DRIFT_RULE,
    HOUR_MS,
    MANUAL_RULE,
    Address,
    Change,
    FailoverRequest,
    Grant,
    Phase,
    Policy,
    Resume,
    Update,
)

ORDERED = ("R020", MANUAL_RULE)
REMEMBERED_ORDERS = 5
"""So many of an address's orders are known after their end. Each takes 17 bytes of the item."""


class InvariantViolatedError(AssertionError):
    """A step that must never be committed; the message names the invariant."""


def apply_change(address: Address, change: Change, policy: Policy, now_ms: int) -> Address:
    """The address after the change is committed.

    Raises:
        InvariantViolatedError: when the step would break an invariant.
    """
    after = _next(address, change, policy, now_ms)
    granted = isinstance(change, Grant)
    if after.term != address.term + granted:
        raise InvariantViolatedError(f"I1: term {address.term} -> {after.term} by {change.rule}")
    if after.holder != address.holder and not granted:
        raise InvariantViolatedError(f"I3: the holder changed without a grant by {change.rule}")
    if granted and not change.read_set and change.rule != MANUAL_RULE:
        raise InvariantViolatedError(f"I3: a grant without a claim by {change.rule}")
    return after


def _next(address: Address, change: Change, policy: Policy, now_ms: int) -> Address:
    if isinstance(change, Update):
        stopped = address.target_stopped or change.starts_waiting
        return replace(
            with_request(address, change.request), replies=change.replies, target_stopped=stopped
        )
    deadline_ms = now_ms + policy.move_timeout_ms
    if isinstance(change, Resume):
        return replace(address, deadline_ms=deadline_ms, target_stopped=change.target_stopped)
    is_failover = address.holder not in (None, change.holder) and change.rule not in ORDERED
    earlier = address.consecutive_failovers if now_ms - address.granted_at_ms < HOUR_MS else 0
    return replace(
        address,
        holder=change.holder,
        term=address.term + 1,
        phase=Phase.MOVING,
        deadline_ms=deadline_ms,
        changed_at_ms=now_ms,
        granted_at_ms=address.granted_at_ms if change.rule == DRIFT_RULE else now_ms,
        rule=change.rule,
        target_stopped=False,
        discovered_at_ms=0,
        is_foreign=False,
        consecutive_failovers=earlier + 1 if is_failover else 0,
        takeovers=change.takeovers or address.takeovers,
        # What EC2 thinks of a node is as true under the next grant.
        replies={
            i: a for i, a in address.replies.items() if a.reason in (EC2_DENIED, UNUSABLE_INTERFACE)
        },
    )


def with_request(address: Address, order: FailoverRequest | None) -> Address:
    """The address with this order in place of the one that stands, which is remembered."""
    before = address.request
    if before is None or (order and order.id == before.id):
        return replace(address, request=order)
    ended = (*address.ended_requests, before.fingerprint)[-REMEMBERED_ORDERS:]
    return replace(address, request=order, ended_requests=ended)


def confirm_move(address: Address, association_id: str, interface_id: str, now_ms: int) -> Address:
    """The address after EC2 was seen to agree with the grant in force."""
    denied = address.rule == DRIFT_RULE and association_id == address.association_id
    return replace(
        address,
        phase=Phase.SETTLED,
        association_id=association_id,
        interface_id=interface_id,
        changed_at_ms=now_ms,
        false_drift_count=address.false_drift_count + 1 if denied else 0,
        throttled=False,
    )
