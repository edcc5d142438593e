"""The operator's verbs: what a manual invoke of `functions/operate` can ask for.

Requests are plain JSON; a request that cannot be carried out raises `RefusedError` with the reason
and changes nothing. What was done is in the history, with who asked, since both are one write.
Where the table does not answer that write, the outcome is `unknown`. `events/invoke/` has samples.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any

from eip_contract.fields import format_untrusted

from eip_arbiter.arbitrate import narrating
from eip_arbiter.arbitrate.arbitration import Arbiter
from eip_arbiter.decision import members
from eip_arbiter.decision.history import HistoryFacts
from eip_arbiter.operate.orders import Wait, cancel, move_ip, request_failover
from eip_arbiter.operate.outcomes import accepted
from eip_arbiter.operate.pausing import pause, resume
from eip_arbiter.operate.requests import (
    TRIES,
    ConflictError,
    Payload,
    RefusedError,
    find_node,
    load_cluster,
    require_committed,
)
from eip_arbiter.ports import StoreError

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
        "move": lambda payload: move_ip(arbiter, payload),
        "cancel": lambda payload: cancel(arbiter, payload),
        "pause": lambda payload: pause(arbiter, payload),
        "resume": lambda payload: resume(arbiter, payload),
        "forget": lambda payload: forget(arbiter, payload),
        **(further or {}),
    }
    verb = payload.get("verb") if isinstance(payload, dict) else None
    if not isinstance(verb, str) or verb not in verbs:
        what = "missing" if verb is None else format_untrusted(verb)
        raise RefusedError(f"the verb is {what}: it is one of {', '.join(sorted(verbs))}")
    try:
        return _in_spite_of_others(verbs[verb], payload)
    except StoreError as error:
        if verb in ("list", "status", "history", "plan", "doctor"):
            raise RefusedError(f"the table cannot be read: {error}") from error
        sentence = f"{verb} may or may not have been done ({error}); `status` and `history` tell"
        arbiter.telemetry.failed(sentence)
        return {"outcome": "unknown", "sentence": sentence}


def _in_spite_of_others(verb: Verb, payload: Mapping[str, Any]) -> dict[str, Any]:
    for _ in range(TRIES - 1):
        with suppress(ConflictError):
            return verb(payload)
    return verb(payload)


def forget(arbiter: Arbiter, payload: Mapping[str, Any]) -> dict[str, Any]:
    """Takes a node with all that is known of it out of the state; one that reports comes back."""
    fields, now = Payload("forget", payload), arbiter.clock()
    name = fields.name("node", "the node that is to be forgotten")
    author = fields.author()
    snapshot = load_cluster(arbiter.store, fields)
    node = find_node(snapshot, name)
    if snapshot.vote_holder == node.instance_id:
        raise RefusedError(f"{node.name} has the third vote: stop its instance first")
    for address in snapshot.addresses.values():
        it = narrating.describe_address(address)
        if address.holder == node.instance_id:
            raise RefusedError(
                f"{node.name} has {it}: `failover` or `move` it to another node first"
            )
        if address.request and address.request.target == node.instance_id:
            raise RefusedError(f"order {address.request.id} is to move {it} to {node.name}")
    who = f"{node.name} ({node.instance_id})" if node.report else node.instance_id
    sentence = f"{who} is forgotten; if its agent still reports, it registers again"
    facts = HistoryFacts(node=node.name, by=fields.by)
    line = narrating.build_entry(snapshot, None, now, "forget", sentence + author, facts=facts)
    after = require_committed(arbiter.store.forget(snapshot, (node.instance_id,), line))
    after = arbiter.outbox.flush(after, after.outbox)
    arbiter.discovery.save_membership(after, members.remove_terminated(after, (node.instance_id,)))
    return {"outcome": "forgotten", "sentence": sentence}
