"""The operator's verbs: what a manual invoke of `functions/operate` can ask for.

Requests are plain JSON; a request that cannot be carried out raises `RefusedError` with the reason
and changes nothing. What was done is in the history, with who asked, since both are one write.
Where the table does not answer that write, the outcome is `unknown`. `events/invoke/` has samples.
"""

from __future__ import annotations

import secrets
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from datetime import datetime
from typing import Any, Protocol

from eip_contract.validation import format_untrusted

from eip_arbiter.api.failover import Wait, accepted, cancel, move_ip, request_failover
from eip_arbiter.api.requests import (
    TRIES,
    ConflictError,
    Payload,
    RefusedError,
    find_node,
    load_cluster,
    require_committed,
)
from eip_arbiter.arbitration import history
from eip_arbiter.arbitration.arbiter import Arbiter
from eip_arbiter.decision import liveness, membership
from eip_arbiter.decision.models import DAY_MS, ClusterState, HistoryFacts, get_report_versions
from eip_arbiter.health.problems import FleetReader
from eip_arbiter.ports import Conflict, StoreError
from eip_arbiter.text import format_timestamp, join_names

Verb = Callable[[Mapping[str, Any]], dict[str, Any]]


def operate(
    arbiter: Arbiter,
    payload: Any,
    invocation_id: str,
    further: Mapping[str, Verb] | None = None,
    wait: Wait = accepted,
) -> dict[str, Any]:
    """Carries out one verb and answers it; `further` are verbs beside those of this module.

    Raises:
        RefusedError: for an unknown verb, a malformed request, or one that is not to be carried
            out.
    """
    verbs: dict[str, Verb] = {
        "failover": lambda payload: request_failover(arbiter, payload, invocation_id, wait),
        "switchover": lambda payload: request_failover(arbiter, payload, invocation_id, wait),
        "move-ip": lambda payload: move_ip(arbiter, payload),
        "cancel": lambda payload: cancel(arbiter, payload),
        "pause": lambda payload: pause(arbiter, payload),
        "resume": lambda payload: resume(arbiter, payload),
        "remove-node": lambda payload: forget(arbiter, payload),
        **(further or {}),
    }
    verb = payload.get("action") if isinstance(payload, dict) else None
    if not isinstance(verb, str) or verb not in verbs:
        what = "missing" if verb is None else format_untrusted(verb)
        raise RefusedError(f"the action is {what}: it is one of {', '.join(sorted(verbs))}")
    try:
        return _in_spite_of_others(verbs[verb], payload)
    except StoreError as error:
        if verb in ("list", "status", "history", "plan", "doctor"):
            raise RefusedError(f"the table cannot be read: {error}") from error
        sentence = f"{verb} may or may not have been done ({error}); `status` and `history` tell"
        arbiter.telemetry.failed(sentence)
        return {"outcome": "unknown", "message": sentence}


def _in_spite_of_others(verb: Verb, payload: Mapping[str, Any]) -> dict[str, Any]:
    for _ in range(TRIES - 1):
        with suppress(ConflictError):
            return verb(payload)
    return verb(payload)


def forget(arbiter: Arbiter, payload: Mapping[str, Any]) -> dict[str, Any]:
    """Takes a node with all that is known of it out of the state; one that reports comes back."""
    fields, now = Payload("remove-node", payload), arbiter.clock()
    name = fields.name("node", "the node that is to be forgotten")
    author = fields.author()
    snapshot = load_cluster(arbiter.store, fields)
    node = find_node(snapshot, name)
    if snapshot.vote_holder == node.instance_id:
        raise RefusedError(f"{node.name} has the third vote: stop its instance first")
    for address in snapshot.addresses.values():
        it = history.describe_address(address)
        if address.holder == node.instance_id:
            raise RefusedError(
                f"{node.name} has {it}: `failover` or `move-ip` it to another node first"
            )
        if address.request and address.request.target == node.instance_id:
            raise RefusedError(f"order {address.request.id} is to move {it} to {node.name}")
    who = f"{node.name} ({node.instance_id})" if node.report else node.instance_id
    sentence = f"{who} is forgotten; if its agent still reports, it registers again"
    facts = HistoryFacts(node=node.name, by=fields.by)
    line = history.build_entry(snapshot, None, now, "remove-node", sentence + author, facts=facts)
    removed = snapshot.without_nodes([node.instance_id])
    read_set = get_report_versions(snapshot, [node.instance_id])
    after = require_committed(arbiter.store.write(snapshot, removed, read_set, line))
    after = arbiter.flush_outbox(after)
    arbiter.discovery.save_membership(
        after, membership.remove_terminated(after, (node.instance_id,))
    )
    return {"outcome": "removed", "message": sentence}


# The verbs `pause` and `resume`, and what is said of a pause that stands.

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
    line = history.build_entry(
        snapshot, None, now, "pause", sentence + _in_brackets(said), facts=facts
    )
    paused_state = snapshot.with_pause(until_ms, said, replaced)
    after = require_committed(arbiter.store.write(snapshot, paused_state, entry=line))
    arbiter.flush_outbox(after)
    return {
        "outcome": "paused",
        "until_ms": until_ms,
        "until": format_timestamp(until_ms),
        "message": sentence,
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
        line = history.build_entry(snapshot, None, now, "resume", sentence + author, facts=facts)
        try:
            after = require_committed(
                arbiter.store.write(snapshot, snapshot.with_pause(0), (), line)
            )
        except ConflictError:
            snapshot = load_cluster(arbiter.store, fields)
            if snapshot.paused_until_ms in (meant, 0):
                continue
            told = f"{paused(snapshot)}, which came after your `resume`; another one ends it"
            raise RefusedError(told) from None
        arbiter.reconcile_after_command(after)
        return {"outcome": "resumed", "message": sentence}
    raise RefusedError("the state changed again and again, and nothing was done; ask again")


def _in_brackets(said: str) -> str:
    return f" ({said})" if said else ""


# The verb `leave`: the arbiter forgets a whole cluster, once none of its nodes depends on it.

_ON_NODES = "sudo eip-agent setup --leave"


class SilenceStore(FleetReader, Protocol):
    """Stores the silences that operators set for problems."""

    def save_silences(self, cluster_id: str, until_ms: Mapping[str, int]) -> None:
        """Store when each silence ends, by problem key. A time of 0 ends the silence."""


def leave(arbiter: Arbiter, table: SilenceStore, payload: Mapping[str, Any]) -> dict[str, Any]:
    """The history stays, and the next per-minute check closes the alerts."""
    fields, now = Payload("leave", payload), arbiter.clock()
    cluster, gone = fields.name("cluster", "the cluster"), fields.names("gone")
    is_dry, author = fields.flag("dry_run"), fields.author()
    fields.complete()
    snapshot = arbiter.store.read(cluster)
    if snapshot is None or snapshot.is_empty:
        return {"outcome": "ok", "known": False, "message": f"nothing is known of {cluster}"}
    _refuse_while_needed(snapshot, gone, now)
    if is_dry:
        return {"outcome": "ok", "known": True, "message": f"{cluster} can leave"}
    snapshot = arbiter.flush_outbox(snapshot)
    if silences := table.read_last_check(cluster).silences:
        table.save_silences(cluster, dict.fromkeys(silences, 0))
    if isinstance(arbiter.store.write(snapshot, snapshot.cleared(secrets.token_hex(4))), Conflict):
        raise ConflictError("the state changed meanwhile and nothing was done; ask again")
    sentence = f"{cluster} has left the arbiter"
    facts = HistoryFacts(by=fields.by)
    arbiter.write_history(
        [history.build_entry(snapshot, None, now, "leave", sentence + author, facts=facts)]
    )
    return {"outcome": "removed", "known": True, "message": sentence}


def _refuse_while_needed(snapshot: ClusterState, gone: Collection[str], now_ms: int) -> None:
    """Silence is not evidence: a node has left when its agent, EC2 or the operator says so."""
    holders = {address.holder for address in snapshot.addresses.values()}
    nodes = sorted(snapshot.nodes.values(), key=lambda n: (n.instance_id not in holders, n.name))
    nodes = [n for n in nodes if not liveness.has_left(n)]
    nodes = [n for n in nodes if liveness.shutdown_state(n) != "terminated"]
    if heard := [node.name for node in nodes if liveness.is_fresh(node, now_ms)]:
        raise RefusedError(
            f"the agent still reports on {join_names(heard)}. Type on {', then on '.join(heard)}: "
            f"{_ON_NODES}"
        )
    if silent := [n.name for n in nodes if n.name not in gone and n.instance_id not in gone]:
        raise RefusedError(
            f"Pacemaker on {join_names(silent)} may still need the arbiter: the agent is silent, and "
            f"has not said that it left. Type there: {_ON_NODES}. If you have done so, or a node "
            f"is gone permanently, add: {' '.join(f'--gone {name}' for name in silent)}"
        )
