"""The verb `leave`: the arbiter forgets a whole cluster, once none of its nodes depends on it."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any, Protocol

from eip_arbiter.arbitrate import narrating
from eip_arbiter.arbitrate.arbitration import Arbiter
from eip_arbiter.decision import claims
from eip_arbiter.decision.history import HistoryFacts
from eip_arbiter.decision.snapshot import ClusterState
from eip_arbiter.decision.words import join_names
from eip_arbiter.operate.requests import ConflictError, Payload, RefusedError

_ON_NODES = "sudo eip-agent setup --leave"


class Clearing(Protocol):
    """Where a cluster is forgotten."""

    def clear(self, snapshot: ClusterState) -> bool:
        """Makes its state blank and ends its silences; false if the version no longer holds."""


def leave(arbiter: Arbiter, table: Clearing, payload: Mapping[str, Any]) -> dict[str, Any]:
    """The history stays, and the next per-minute check closes the alerts."""
    fields, now = Payload("leave", payload), arbiter.clock()
    cluster, gone = fields.name("cluster", "the cluster"), fields.names("gone")
    is_dry, author = fields.flag("dry_run"), fields.author()
    fields.complete()
    snapshot = arbiter.store.read(cluster)
    if snapshot is None or snapshot.is_empty:
        return {"outcome": "ok", "known": False, "sentence": f"nothing is known of {cluster}"}
    _refuse_while_needed(snapshot, gone, now)
    if is_dry:
        return {"outcome": "ok", "known": True, "sentence": f"{cluster} can leave"}
    snapshot = arbiter.outbox.flush(snapshot, snapshot.outbox)
    if not table.clear(snapshot):
        raise ConflictError("the state changed meanwhile and nothing was done; ask again")
    sentence = f"{cluster} has left the arbiter"
    facts = HistoryFacts(by=fields.by)
    arbiter.outbox.write_history(
        [narrating.build_entry(snapshot, None, now, "leave", sentence + author, facts=facts)]
    )
    return {"outcome": "forgotten", "known": True, "sentence": sentence}


def _refuse_while_needed(snapshot: ClusterState, gone: Collection[str], now_ms: int) -> None:
    """Silence is not evidence: a node has left when its agent, EC2 or the operator says so."""
    holders = {address.holder for address in snapshot.addresses.values()}
    nodes = sorted(snapshot.nodes.values(), key=lambda n: (n.instance_id not in holders, n.name))
    nodes = [n for n in nodes if not claims.has_left(n)]
    nodes = [n for n in nodes if claims.shutdown_state(n) != "terminated"]
    if heard := [node.name for node in nodes if claims.is_fresh(node, now_ms)]:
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
