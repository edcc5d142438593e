"""Apply decisions to the stored state of a floating IP, and check the safety invariants.

A *grant* makes a node the *holder* of an IP and increments the IP's *term*. The IP is then moving
until EC2 confirms the move. A *claim* is a node's report that it is starting or running the IP's
resource.

These functions are pure. A change that would violate an invariant raises an error, so that a bug
stops here and never reaches EC2.
"""

from __future__ import annotations

from dataclasses import replace

from eip_arbiter.decision.models import (
    DRIFT_RULE,
    Address,
    Change,
    FailoverRequest,
    Grant,
    Phase,
    Policy,
    Resume,
    Update,
)

REQUEST_RULE = "R020"
"""The ID of the rule that grants an IP to the target of an operator's failover request."""
MAX_ENDED_REQUESTS = 5
"""How many ended failover requests an address remembers, so that a retry has no effect."""


class InvariantViolatedError(AssertionError):
    """A change is unsafe and must not be committed. The message names the violated invariant."""


def apply_change(address: Address, change: Change, policy: Policy, now_ms: int) -> Address:
    """Return the address as it will be after the change is committed.

    Raises:
        InvariantViolatedError: The change violates invariant I1 or I3. I1 requires that a grant
            increases the term by exactly one and that no other change affects the term. I3 requires
            that only a grant changes the holder, and that every grant is based on a report, or
            on a reported move that EC2 has confirmed.
    """
    updated = _build_next_address(address, change, policy, now_ms)
    if not isinstance(change, Update) and (interface_id := change.assumed_interface_id):
        # Another resource agent moves the IP, so there is no EC2 call to wait for. The location is
        # known only if EC2 last showed the IP on the same interface and no move has begun since.
        updated = replace(updated, phase=Phase.SETTLED, interface_id=interface_id)
        is_unchanged = address.phase is Phase.SETTLED and address.interface_id == interface_id
        if address.is_location_assumed or not is_unchanged:
            updated = replace(updated, association_id=None, is_location_assumed=True)
    is_grant = isinstance(change, Grant)
    move = None if isinstance(change, Resume) else change.fallback_move
    if move:
        moves = {**address.fallback_moves, move.instance_id: move.at_ms}
        updated = replace(updated, fallback_moves=moves)
    if move and is_grant:
        updated = confirm_move(updated, move.association_id, move.interface_id, now_ms)
    # `is_grant` counts as 1 for a grant and as 0 otherwise.
    if updated.term != address.term + is_grant:
        raise InvariantViolatedError(f"I1: term {address.term} -> {updated.term} by {change.rule}")
    if updated.holder != address.holder and not is_grant:
        raise InvariantViolatedError(f"I3: the holder changed without a grant by {change.rule}")
    # `read_set` lists the reports that the change is based on.
    if is_grant and not (change.read_set or (move and move.interface_id)):
        raise InvariantViolatedError(f"I3: a grant without a claim by {change.rule}")
    return updated


def _build_next_address(address: Address, change: Change, policy: Policy, now_ms: int) -> Address:
    """Return the address with the change applied, without checking the invariants."""
    if isinstance(change, Update):
        is_stopped = address.target_stopped or change.starts_waiting
        return replace(
            with_request(address, change.request),
            split_brain_claimant=change.split_brain_claimant,
            target_stopped=is_stopped,
        )
    deadline_ms = now_ms + policy.move_timeout_ms
    if address.is_location_assumed or address.phase is Phase.SETTLED:
        # The check of a location is a new move, even if it keeps the term.
        address = replace(
            address, phase=Phase.MOVING, changed_at_ms=now_ms, is_location_assumed=False
        )
    if isinstance(change, Resume):
        return replace(
            address,
            deadline_ms=deadline_ms,
            target_stopped=change.target_stopped,
            resume_count=address.resume_count + 1,
        )
    # The change is a grant.
    return replace(
        address,
        holder=change.holder,
        term=address.term + 1,
        phase=Phase.MOVING,
        deadline_ms=deadline_ms,
        changed_at_ms=now_ms,
        # A drift repair only returns the IP to its holder, so it keeps the time of the grant.
        granted_at_ms=address.granted_at_ms if change.rule == DRIFT_RULE else now_ms,
        rule=change.rule,
        target_stopped=False,
        resume_count=0,
        discovered_at_ms=0,
        is_foreign=False,
        split_brain_claimant=None,
    )


def with_request(address: Address, request: FailoverRequest | None) -> Address:
    """Return the address with `request` as its pending failover request.

    Pass None to remove the pending request. If this ends a previous request, that request's
    fingerprint (a short hash) is stored. If a client sends the ended request again, the arbiter
    then recognizes it and does not run it a second time.
    """
    previous = address.request
    if previous is None or (request and request.id == previous.id):
        return replace(address, request=request)
    ended = (*address.ended_requests, previous.fingerprint)[-MAX_ENDED_REQUESTS:]
    return replace(address, request=request, ended_requests=ended)


def confirm_move(address: Address, association_id: str, interface_id: str, now_ms: int) -> Address:
    """Return the address as it is after EC2 has confirmed the move to the current holder."""
    # A drift repair moves the IP back to a holder that reported the IP as missing. If the
    # association ID is unchanged afterward, the IP had never left the holder.
    was_false_drift = address.rule == DRIFT_RULE and association_id == address.association_id
    return replace(
        address,
        phase=Phase.SETTLED,
        association_id=association_id,
        interface_id=interface_id,
        changed_at_ms=now_ms,
        false_drift_count=(address.false_drift_count + 1) if was_false_drift else 0,
        throttled=False,
    )
