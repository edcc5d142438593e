"""Limits the rate of emails across all concurrent invocations of the stack's functions.

SNS suspends an email subscription that exceeds 10 messages per second, while Publish keeps
succeeding: https://docs.aws.amazon.com/sns/latest/dg/sns-email-notifications.html

The item `watch` / `emails` has one attribute per *slot*, with the time at which the slot becomes
free. A sender holds a slot from before its Publish call until a second after the call has returned.
However the calls' latencies vary, SNS therefore gets at most one email per slot in any second.

The limiter never waits, because waiting invocations would use up the Lambda concurrency that moves
need. An email that gets no slot is stored and sent later; see `reconciler.email_backlog`.
"""

from __future__ import annotations

import json
import secrets
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass

from eip_contract.state import CHECK_SORT_KEY

from eip_arbiter.arbitration.notifications import EmailPostponedError, Notification
from eip_arbiter.aws.codec import Changes
from eip_arbiter.aws.dynamodb import Expression, Table, UpdateResult
from eip_arbiter.ports import StoreError, Telemetry

SLOTS = tuple(f"slot{number}" for number in range(5))
"""Half of SNS's limit. The rest is for botocore's retry of a call that timed out, and for
CloudWatch alarms, which publish to the topic directly."""
ROUTINE_SLOTS = SLOTS[:4]
"""The slots for emails that are not urgent. The other slot is reserved for outages."""
COOLDOWN_MS = 1_050
"""How long a slot stays taken after its email: one second, plus a margin for clock skew."""
SLOT_LEASE_MS = 12_000
"""When a crashed sender's slot becomes free. This covers two AWS calls and the cooldown."""
URGENT_UNTIL = "urgent_until"
"""The attribute with the time until which only urgent emails are sent."""
URGENT_ONLY_MS = 2_000
"""How long other emails yield to a postponed urgent email. This covers two fast reports."""
MOVE_EMAIL_PREFIX = "move "
"""The prefix of the attributes of a cluster's check item that hold postponed emails about moves."""


class EmailStore(Table):
    """Stores the slots and the postponed emails about moves. Methods can raise `StoreError`."""

    def take_slot(self, now_ms: int, *, is_urgent: bool) -> str | None:
        """Take a free slot and return its name, or return None if the email must wait."""
        slots = list(SLOTS if is_urgent else ROUTINE_SLOTS)
        gates = () if is_urgent else (URGENT_UNTIL,)
        while slots:
            # A random choice keeps concurrent senders from competing for the same slot.
            slot = secrets.choice(slots)
            template = "(attribute_not_exists({0}) OR {0} <= {1})"
            conditions = [Expression(template, (name,), now_ms) for name in (slot, *gates)]
            item, is_taken, _ = self._update_slots({(slot,): now_ms + SLOT_LEASE_MS}, *conditions)
            if is_taken:
                return slot
            if any(item.get(name, 0) > now_ms for name in gates):
                return None
            slots = [name for name in slots if name != slot and item.get(name, 0) <= now_ms]
        if is_urgent:
            self._update_slots({(URGENT_UNTIL,): now_ms + URGENT_ONLY_MS})
        return None

    def release_slot(self, slot: str, taken_at_ms: int, now_ms: int) -> None:
        """Start a slot's cooldown, unless its lease has expired and another sender has taken it."""
        is_own = Expression("{} = {}", (slot,), taken_at_ms + SLOT_LEASE_MS)
        self._update_slots({(slot,): now_ms + COOLDOWN_MS}, is_own)

    def save_move_email(self, move: Notification) -> None:
        """Add an email to `CheckResult.move_emails`, with a write that cannot conflict."""
        name = f"{MOVE_EMAIL_PREFIX}{move.detail['at_ms']} {move.detail['resource']}"
        changes: Changes = {(name,): json.dumps(move.detail)}
        self._update_item(move.detail["cluster_id"], changes, sort_key=CHECK_SORT_KEY)

    def _update_slots(self, changes: Changes, *conditions: Expression) -> UpdateResult:
        return self._update_by_key({"pk": "watch", "sk": "emails"}, changes, conditions)


@dataclass
class EmailLimiter:
    """Decides whether an email may be sent now.

    Attributes:
        store: Holds the slots.
        clock: Returns the time in milliseconds since the epoch.
        telemetry: Logs the failures of `store`.
        has_fallback_slot: Whether to use one slot in memory if `store` fails. Only the reconciler
            may do so, because only that function has no concurrent invocations.
        fallback_free_at_ms: When the slot in memory becomes free.
    """

    store: EmailStore
    clock: Callable[[], int]
    telemetry: Telemetry
    has_fallback_slot: bool = False
    fallback_free_at_ms: int = 0

    @contextmanager
    def hold_slot(self, *, is_urgent: bool) -> Iterator[None]:
        """Hold a slot while the `with` block publishes one email.

        Raises:
            EmailPostponedError: No slot is available.
        """
        now_ms, slot, uses_fallback = self.clock(), None, False
        try:
            slot = self.store.take_slot(now_ms, is_urgent=is_urgent)
        except StoreError as error:
            self.telemetry.error("Email rate check failed; emails are delayed", error=str(error))
            uses_fallback = self.has_fallback_slot and now_ms >= self.fallback_free_at_ms
        if not (slot or uses_fallback):
            raise EmailPostponedError
        try:
            yield
        finally:
            if slot:
                with suppress(StoreError):  # The slot becomes free when its lease expires.
                    self.store.release_slot(slot, now_ms, self.clock())
            else:
                self.fallback_free_at_ms = self.clock() + COOLDOWN_MS
