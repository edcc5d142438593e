"""The verbs `pause` and `resume`, and what is said of a pause that stands."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime
from typing import Any

from eip_contract.fields import format_untrusted

from eip_arbiter.arbitrate import narrating
from eip_arbiter.arbitrate.arbitration import Arbiter
from eip_arbiter.arbitrate.narrating import format_timestamp
from eip_arbiter.decision.history import HistoryFacts
from eip_arbiter.decision.policy import DAY_MS
from eip_arbiter.decision.snapshot import ClusterState
from eip_arbiter.operate.requests import (
    TRIES,
    ConflictError,
    Payload,
    RefusedError,
    load_cluster,
    require_committed,
)
from eip_arbiter.ports import PauseSaid

LONGEST_PAUSE_DAYS = 7
A_TIME = "2026-11-22T23:00:00Z"


def paused(snapshot: ClusterState) -> str:
    """Until when a cluster is paused, by whom, and which pause that one replaced."""
    said = [snapshot.paused_by] if snapshot.paused_by else []
    said += [f"before it was paused {snapshot.replaced_pause}"] if snapshot.replaced_pause else []
    until = format_timestamp(snapshot.paused_until_ms)
    return f"{snapshot.cluster_id} is paused until {until}{_in_brackets('; '.join(said))}"


def pause(arbiter: Arbiter, payload: Mapping[str, Any]) -> dict[str, Any]:
    """Grants nothing for so many `minutes`, or `until` a time, but by order.

    A move that was granted goes on.
    """
    fields, now = Payload("pause", payload), arbiter.clock()
    until_ms = ends_at_ms(fields, now, LONGEST_PAUSE_DAYS)
    said = fields.said()
    snapshot = load_cluster(arbiter.store, fields)
    cluster, minutes = snapshot.cluster_id, -(-(until_ms - now) // 60_000)
    moves = "no automatic failover, and no address follows a service that Pacemaker moves"
    sentence = f"{cluster} is paused for {minutes} min: {moves}"
    replaced = ""
    if snapshot.paused_until_ms > now:
        stands = format_timestamp(snapshot.paused_until_ms)
        replaced = f"until {stands}" + _in_brackets(snapshot.paused_by)
        if until_ms < snapshot.paused_until_ms:
            raise RefusedError(
                f"{cluster} is paused {replaced} already, which is longer; `resume` ends it"
            )
        sentence += f"; it was paused {replaced} before"
    facts = HistoryFacts(by=fields.by, until_ms=until_ms)
    line = narrating.build_entry(
        snapshot, None, now, "pause", sentence + _in_brackets(said), facts=facts
    )
    kept = PauseSaid(said, replaced)
    after = require_committed(arbiter.store.pause(snapshot, until_ms, line, kept))
    arbiter.outbox.flush(after, after.outbox)
    return {
        "outcome": "paused",
        "until_ms": until_ms,
        "until": format_timestamp(until_ms),
        "sentence": sentence,
    }


def ends_at_ms(fields: Payload, now_ms: int, most_days: int) -> int:
    """When a pause or a silence ends: in so many `minutes`, or at a time with its zone."""
    by_time, by_minutes = fields.has("until"), fields.has("minutes")
    if not by_time:
        return now_ms + 60_000 * fields.whole("minutes", 1, most_days * 24 * 60)
    if by_minutes:
        fields.wrong("until is given beside minutes: only one can say when it ends")
        return now_ms
    value = fields.payload["until"]
    try:
        at = datetime.fromisoformat(value)
    except (TypeError, ValueError):
        at = None
    if at is None or at.tzinfo is None:
        lack = ", which has no zone" if at else ""
        fields.wrong(f"until is {format_untrusted(value)}{lack}: it is a time like {A_TIME}")
        return now_ms
    until_ms = int(at.timestamp() * 1000)
    if until_ms <= now_ms:
        fields.wrong(
            f"until is {format_untrusted(value)}, which is past: it is {format_timestamp(now_ms)} now"
        )
    elif until_ms > now_ms + most_days * DAY_MS:
        fields.wrong(
            f"until is {format_untrusted(value)}, which is more than {most_days} days ahead"
        )
    return until_ms


def resume(arbiter: Arbiter, payload: Mapping[str, Any]) -> dict[str, Any]:
    """Ends the pause that stands, and decides at once what it held back.

    Where other writes come first, one of them may be a pause: nobody asked for the end of that.
    """
    fields, now = Payload("resume", payload), arbiter.clock()
    author = fields.author()
    snapshot = load_cluster(arbiter.store, fields)
    meant = snapshot.paused_until_ms
    sentence = f"{snapshot.cluster_id} was not paused"
    if meant > now:
        sentence = f"{snapshot.cluster_id} fails over automatically again"
        who = _in_brackets(snapshot.paused_by)
        sentence += f"; its pause{who} would have ended at {format_timestamp(meant)}"
    facts = HistoryFacts(by=fields.by)
    for _ in range(TRIES):
        line = narrating.build_entry(snapshot, None, now, "resume", sentence + author, facts=facts)
        try:
            after = require_committed(arbiter.store.pause(snapshot, 0, line))
        except ConflictError:
            snapshot = load_cluster(arbiter.store, fields)
            if snapshot.paused_until_ms in (meant, 0):
                continue
            told = f"{paused(snapshot)}, which came after your `resume`; another one ends it"
            raise RefusedError(told) from None
        arbiter.reconcile_after_command(after)
        return {"outcome": "resumed", "sentence": sentence}
    raise RefusedError("the state changed again and again, and nothing was done; ask again")


def _in_brackets(said: str) -> str:
    return f" ({said})" if said else ""
