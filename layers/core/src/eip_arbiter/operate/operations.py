"""The operator's verbs: what a manual invoke of `functions/operate` can ask for.

Requests are plain JSON; a request that cannot be carried out raises `RefusedError` with the reason
and changes nothing. What was done is in the history, with who asked, since both are one write.
Where the table does not answer that write, the outcome is `unknown`. `events/invoke/` has samples.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from eip_contract.fields import shown

from eip_arbiter.arbitrate import narrating
from eip_arbiter.arbitrate.arbitration import Arbiter
from eip_arbiter.arbitrate.narrating import moment
from eip_arbiter.decision import claims, decide, members
from eip_arbiter.decision.case import Case
from eip_arbiter.decision.snapshot import (
    Address,
    Node,
    Order,
    Snapshot,
)
from eip_arbiter.fleet.addresses import told
from eip_arbiter.fleet.checks import troubles
from eip_arbiter.fleet.clusters import assess
from eip_arbiter.fleet.survey import FleetReader
from eip_arbiter.looks import Ec2Word, Seen
from eip_arbiter.operate.orders import Wait, cancel, move, order
from eip_arbiter.operate.outcomes import accepted
from eip_arbiter.operate.pausing import pause, paused, resume
from eip_arbiter.operate.requests import (
    TRIES,
    OvertakenError,
    RefusedError,
    Request,
    known_cluster,
    known_node,
    unless_lost,
)
from eip_arbiter.ports import StoreUnansweredError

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
        "status": lambda payload: status(arbiter, payload),
        "failover": lambda payload: order(arbiter, payload, invocation_id, wait),
        "switchover": lambda payload: order(arbiter, payload, invocation_id, wait),
        "move": lambda payload: move(arbiter, payload),
        "cancel": lambda payload: cancel(arbiter, payload),
        "pause": lambda payload: pause(arbiter, payload),
        "resume": lambda payload: resume(arbiter, payload),
        "forget": lambda payload: forget(arbiter, payload),
        **(further or {}),
    }
    verb = payload.get("verb") if isinstance(payload, dict) else None
    if not isinstance(verb, str) or verb not in verbs:
        what = "missing" if verb is None else shown(verb)
        raise RefusedError(f"the verb is {what}: it is one of {', '.join(sorted(verbs))}")
    try:
        return _in_spite_of_others(verbs[verb], payload)
    except StoreUnansweredError as error:
        if verb in ("list", "status", "history", "plan"):
            raise RefusedError(f"the table cannot be read: {error}") from error
        sentence = f"{verb} may or may not have been done ({error}); `status` and `history` tell"
        arbiter.telemetry.failed(sentence)
        return {"outcome": "unknown", "sentence": sentence}


def _in_spite_of_others(verb: Verb, payload: Mapping[str, Any]) -> dict[str, Any]:
    for _ in range(TRIES - 1):
        try:
            return verb(payload)
        except OvertakenError:
            continue
    return verb(payload)


def status(
    arbiter: Arbiter, payload: Mapping[str, Any], memory: FleetReader | None = None
) -> dict[str, Any]:
    """Who holds each address, whether each node speaks, and what the rules say right now.

    `memory` has what the watch saw last; with it, `state` and `needs` are the same as in `list`.
    """
    fields = Request("status", payload)
    snapshot = known_cluster(arbiter.store, fields)
    now = arbiter.clock()
    until_ms = snapshot.paused_until_ms if snapshot.paused_until_ms > now else None
    places = [narrating.where(snapshot, address) for address in snapshot.addresses.values()]
    held_back = [paused(snapshot)] if until_ms else []
    seen = memory.seen(snapshot.cluster_id) if memory else Seen()
    whole = assess(snapshot, seen, arbiter.policy, now)
    wrong = troubles(snapshot, arbiter.policy, now)
    return {
        "outcome": "ok",
        "cluster": snapshot.cluster_id,
        "state": whole.state,
        "needs": list(whole.needs),
        "version": snapshot.version,
        "paused_until_ms": until_ms,
        "paused_until": moment(until_ms) if until_ms else None,
        "paused_by": (snapshot.paused_by or None) if until_ms else None,
        "pause_replaced": (snapshot.pause_replaced or None) if until_ms else None,
        "addresses": [
            _address_status(arbiter, snapshot, address, now, seen.ec2.get(address.resource))
            for address in snapshot.addresses.values()
        ],
        "nodes": [
            _node_status(snapshot, node, now)
            for node in sorted(snapshot.own.values(), key=lambda node: node.name)
        ],
        "troubles": wrong,
        "sentence": "; ".join([*whole.wrong, *held_back, *places])
        or f"{snapshot.cluster_id} has no address",
    }


def forget(arbiter: Arbiter, payload: Mapping[str, Any]) -> dict[str, Any]:
    """Takes a node with all that is known of it out of the state; one that reports comes back."""
    fields, now = Request("forget", payload), arbiter.clock()
    name = fields.name("node", "the node that is to be forgotten")
    author = fields.author()
    snapshot = known_cluster(arbiter.store, fields)
    node = known_node(snapshot, name)
    for address in snapshot.addresses.values():
        it = f"{address.public_ip} ({address.resource})"
        if address.holder == node.instance_id:
            raise RefusedError(
                f"{node.name} holds {it}: `failover` or `move` it to another node first"
            )
        if address.order and address.order.target == node.instance_id:
            raise RefusedError(f"order {address.order.id} is to move {it} to {node.name}")
    who = f"{node.name} ({node.instance_id})" if node.report else node.instance_id
    sentence = f"{who} is forgotten; if its agent still reports, it registers anew"
    line = narrating.line(snapshot, None, now, f"forget: {sentence}{author}")
    after = unless_lost(arbiter.store.forget(snapshot, (node.instance_id,), line))
    after = arbiter.outbox.tell(after, after.waiting)
    arbiter.registry.admit(after, members.without(after, (node.instance_id,)))
    return {"outcome": "forgotten", "sentence": sentence}


def _address_status(
    arbiter: Arbiter, snapshot: Snapshot, address: Address, now_ms: int, word: Ec2Word | None
) -> dict[str, Any]:
    decision = decide(snapshot, address.resource, arbiter.policy, now_ms)
    case = Case(snapshot, address, arbiter.policy, now_ms)
    holder = snapshot.nodes.get(address.holder) if address.holder else None
    return {
        "resource": address.resource,
        "public_ip": address.public_ip,
        "holder": holder.name if holder else None,
        "holder_instance": address.holder,
        "since": moment(address.changed_at_ms),
        "since_ms": address.changed_at_ms,
        "term": address.term,
        "phase": address.phase.value,
        "granted_by": address.rule,
        "order": case.ordered.order and order_status(snapshot, case.ordered.order),
        "split_brain": address.rival is not None,
        "failover": told(case, word).readiness.failover,
        "now": {"rule": decision.rule, "sentence": decision.sentence},
    }


def order_status(snapshot: Snapshot, order: Order) -> dict[str, Any]:
    """A standing order, as `status` and `list` show it."""
    target = snapshot.nodes.get(order.target)
    return {
        "id": order.id,
        "target": target.name if target else order.target,
        "force": order.force,
        "issued": moment(order.issued_at_ms),
        "until": moment(order.until_ms),
    }


def _node_status(snapshot: Snapshot, node: Node, now_ms: int) -> dict[str, Any]:
    report = node.report
    lost = {node.would_lose(a.private_ip_index) for a in snapshot.addresses.values()}
    facts = {
        "node": node.name,
        "instance": node.instance_id,
        "would_lose": sorted(own for own in lost if own),
    }
    if report is None:
        return {**facts, "report": None}
    return {
        **facts,
        "report": f"{report.incarnation}.{report.seq}",
        "report_age_ms": now_ms - report.said_at_ms,
        "silent": not claims.is_fresh(node, now_ms)
        or claims.lost_by(snapshot, node, now_ms) is not None,
        "pacemaker": report.pacemaker_state,
        "quorate": report.quorate,
        "members": list(report.members),
        "suspects": sorted(report.suspects),
        "resources": {name: state.state for name, state in report.resources.items()},
        "failing": list(report.failing),
        "ec2": node.ec2.state if node.ec2 else None,
    }
