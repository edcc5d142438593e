"""The actions `pause`, `resume`, `silence`, `remove-node` and `leave`.

An action that changes the state saves its history entry, with the operator's name, in the same
write. `silence` and `leave` write their entries afterward.
"""

from __future__ import annotations

import secrets
from collections.abc import Collection
from datetime import datetime
from typing import Any

from eip_contract.validation import format_untrusted

from eip_arbiter.api.requests import (
    TRIES,
    ConflictError,
    Dependencies,
    Payload,
    RefusedError,
    find_node,
    load_cluster,
    require_committed,
)
from eip_arbiter.arbitration import history
from eip_arbiter.decision import liveness, membership
from eip_arbiter.decision.models import DAY_MS, ClusterState, HistoryFacts, get_report_versions
from eip_arbiter.ports import Conflict
from eip_arbiter.text import format_time, format_timestamp, join_names

LONGEST_PAUSE_DAYS = 7
LONGEST_SILENCE_DAYS = 90
A_TIME = "2026-11-22T23:00:00Z"
_ON_NODES = "sudo eip-agent setup --leave"


def pause(deps: Dependencies, fields: Payload) -> dict[str, Any]:
    """Grants nothing for so many `minutes`, or `until` a time, but by order.

    A move that was granted goes on.
    """
    now = deps.arbiter.clock()
    until_ms = ends_at_ms(fields, now, LONGEST_PAUSE_DAYS)
    said = fields.said()
    snapshot = load_cluster(deps.arbiter.store, fields)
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
    after = require_committed(deps.arbiter.store.write(snapshot, paused_state, entry=line))
    deps.arbiter.flush_outbox(after)
    return {
        "outcome": "paused",
        "until_ms": until_ms,
        "until": format_timestamp(until_ms),
        "message": sentence,
    }


def resume(deps: Dependencies, fields: Payload) -> dict[str, Any]:
    """Ends the pause that stands, and decides at once what it held back.

    Where other writes come first, one of them may be a pause: nobody asked for the end of that.
    """
    now = deps.arbiter.clock()
    author = fields.author()
    snapshot = load_cluster(deps.arbiter.store, fields)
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
                deps.arbiter.store.write(snapshot, snapshot.with_pause(0), (), line)
            )
        except ConflictError:
            snapshot = load_cluster(deps.arbiter.store, fields)
            if snapshot.paused_until_ms in (meant, 0):
                continue
            told = f"{paused(snapshot)}, which came after your `resume`; another one ends it"
            raise RefusedError(told) from None
        deps.arbiter.reconcile_after_command(after)
        return {"outcome": "resumed", "message": sentence}
    raise RefusedError("the state changed again and again, and nothing was done; ask again")


def silence(deps: Dependencies, fields: Payload) -> dict[str, Any]:
    """Nobody is told of a problem and its consequences for a while; `end` ends that."""
    now = deps.arbiter.clock()
    key, author = fields.key("problem"), fields.author()
    until_ms = 0 if fields.flag("end") else ends_at_ms(fields, now, LONGEST_SILENCE_DAYS)
    snapshot = load_cluster(deps.arbiter.store, fields)
    seen = deps.fleet.read_last_check(snapshot.cluster_id)
    listed = [problem.key for problem in deps.checker.check_cluster(snapshot, seen).problems]
    if key not in (*listed, *seen.alerts, *seen.silences):
        has = f"it has {', '.join(listed) or 'none'}"
        raise RefusedError(f"{snapshot.cluster_id} has no problem {key}: {has}")
    over = {name: 0 for name, at_ms in seen.silences.items() if at_ms <= now}
    deps.fleet.save_silences(snapshot.cluster_id, {**over, key: until_ms})
    sentence = f"{key} is silenced {f'until {format_time(until_ms)}' if until_ms else 'no longer'}"
    facts = HistoryFacts(by=fields.by)
    entry = history.build_standalone_entry(snapshot, now, "silence", sentence + author, facts)
    deps.arbiter.write_history([entry])
    return {"outcome": "ok", "until_ms": until_ms or None, "message": sentence}


def remove_node(deps: Dependencies, fields: Payload) -> dict[str, Any]:
    """Takes a node with all that is known of it out of the state; one that reports comes back."""
    now = deps.arbiter.clock()
    name = fields.name("node", "the node that is to be forgotten")
    author = fields.author()
    snapshot = load_cluster(deps.arbiter.store, fields)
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
    after = require_committed(deps.arbiter.store.write(snapshot, removed, read_set, line))
    after = deps.arbiter.flush_outbox(after)
    members = membership.remove_terminated(after, (node.instance_id,))
    deps.arbiter.discovery.save_membership(after, members)
    return {"outcome": "removed", "message": sentence}


def leave(deps: Dependencies, fields: Payload) -> dict[str, Any]:
    """The history stays, and the next per-minute check closes the alerts."""
    now = deps.arbiter.clock()
    cluster, gone = fields.name("cluster", "the cluster"), fields.names("gone")
    is_dry, author = fields.flag("dry_run"), fields.author()
    fields.complete()
    snapshot = deps.arbiter.store.read(cluster)
    if snapshot is None or snapshot.is_empty:
        return {"outcome": "ok", "known": False, "message": f"nothing is known of {cluster}"}
    _refuse_while_needed(snapshot, gone, now)
    if is_dry:
        return {"outcome": "ok", "known": True, "message": f"{cluster} can leave"}
    snapshot = deps.arbiter.flush_outbox(snapshot)
    if silences := deps.fleet.read_last_check(cluster).silences:
        deps.fleet.save_silences(cluster, dict.fromkeys(silences, 0))
    cleared = snapshot.cleared(secrets.token_hex(4))
    if isinstance(deps.arbiter.store.write(snapshot, cleared), Conflict):
        raise ConflictError("the state changed meanwhile and nothing was done; ask again")
    sentence = f"{cluster} has left the arbiter"
    facts = HistoryFacts(by=fields.by)
    entry = history.build_entry(snapshot, None, now, "leave", sentence + author, facts=facts)
    deps.arbiter.write_history([entry])
    return {"outcome": "removed", "known": True, "message": sentence}


def ends_at_ms(fields: Payload, now_ms: int, most_days: int) -> int:
    """When a pause or a silence ends: in so many `minutes`, or at a time with its zone."""
    has_until, has_minutes = fields.has("until"), fields.has("minutes")
    if not has_until:
        return now_ms + 60_000 * fields.whole("minutes", 1, most_days * 24 * 60)
    if has_minutes:
        fields.wrong("until is given beside minutes: only one can say when it ends")
        return now_ms
    prefix = f"until is {format_untrusted(fields.payload['until'])}"
    try:
        at = datetime.fromisoformat(fields.payload["until"])
    except (TypeError, ValueError):
        at = None
    if at is None or at.tzinfo is None:
        lack = ", which has no zone" if at else ""
        fields.wrong(f"{prefix}{lack}: it is a time like {A_TIME}")
        return now_ms
    until_ms = int(at.timestamp() * 1000)
    if until_ms <= now_ms:
        fields.wrong(f"{prefix}, which is past: it is {format_timestamp(now_ms)} now")
    elif until_ms > now_ms + most_days * DAY_MS:
        fields.wrong(f"{prefix}, which is more than {most_days} days ahead")
    return until_ms


def paused(snapshot: ClusterState) -> str:
    """Until when a cluster is paused, by whom, and which pause that one replaced."""
    said = [snapshot.paused_by] if snapshot.paused_by else []
    said += [f"before it was paused {snapshot.replaced_pause}"] if snapshot.replaced_pause else []
    until = format_timestamp(snapshot.paused_until_ms)
    return f"{snapshot.cluster_id} is paused until {until}{_in_brackets('; '.join(said))}"


def _in_brackets(said: str) -> str:
    return f" ({said})" if said else ""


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
            f"Pacemaker on {join_names(silent)} may still need the arbiter: the agent is silent, "
            f"and has not said that it left. Type there: {_ON_NODES}. If you have done so, or a "
            f"node is gone permanently, add: {' '.join(f'--gone {name}' for name in silent)}"
        )
