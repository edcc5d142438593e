"""What became of an order: the invoked function waits for that, so that its caller need not."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any

from eip_arbiter.arbitrate import narrating
from eip_arbiter.arbitrate.arbitration import Arbiter
from eip_arbiter.decision import claims
from eip_arbiter.decision.case import RuleContext
from eip_arbiter.decision.history import HistoryFacts, RequestOutcome
from eip_arbiter.decision.snapshot import ClusterState, FailoverRequest
from eip_arbiter.fleet.clusters import FleetReader
from eip_arbiter.fleet.problems import describe_progress
from eip_arbiter.ports import StoreError

LOOK_SECONDS = 0.25
LINES = 40
"""Enough for the five orders that are remembered, with their moves."""


def accepted(_case: RuleContext, order: FailoverRequest, _until_ms: int) -> dict[str, Any]:
    """The outcome for a caller that cannot wait."""
    return {"outcome": "accepted", "sentence": f"order {order.id} is accepted"}


@dataclass(frozen=True)
class RequestWaiter:
    """Repeats what R020 says of an order, and judges nothing itself."""

    arbiter: Arbiter
    history: FleetReader
    sleep: Callable[[float], None] = time.sleep

    def wait(self, case: RuleContext, order: FailoverRequest, until_ms: int) -> dict[str, Any]:
        """`moved` or `ended` with the reason; at `until_ms`, `accepted` and what is going on."""
        snapshot, resource = case.state, case.address.resource
        while _stands(snapshot, order) and self.arbiter.clock() < until_ms:
            self.sleep(LOOK_SECONDS)
            with contextlib.suppress(StoreError):
                snapshot = self._look(self.arbiter.store.read(snapshot.cluster_id) or snapshot)
        address = snapshot.addresses.get(resource)
        where = (
            narrating.describe_placement(snapshot, address)
            if address
            else f"{resource} has no address"
        )
        if _stands(snapshot, order):
            now = replace(case, state=snapshot, address=address or case.address)
            sentence = f"{describe_progress(now, order)}; {where}"
            return {"outcome": "accepted", "progress": _progress(now, order), "sentence": sentence}
        end = self._find_end(snapshot, order)
        if end is None or end.request_outcome is None:
            return {"outcome": "unknown", "sentence": f"the order is over, see `history`; {where}"}
        outcome = "moved" if end.request_outcome is RequestOutcome.COMPLETED else "ended"
        return {"outcome": outcome, "sentence": f"{end.reason}; {where}"}

    def _look(self, snapshot: ClusterState) -> ClusterState:
        """While all nodes are silent, no report has the rules end the order."""
        now_ms = self.arbiter.clock()
        is_heard = any(claims.is_fresh(node, now_ms) for node in snapshot.verified_nodes.values())
        return snapshot if is_heard else self.arbiter.reconcile_after_command(snapshot)

    def _find_end(self, snapshot: ClusterState, order: FailoverRequest) -> HistoryFacts | None:
        """Return the facts of the newest history entry that ends this request."""
        entries = list(reversed(snapshot.outbox))
        with contextlib.suppress(StoreError):
            entries += self.history.read_history(snapshot.cluster_id, LINES)
        return next((e.facts for e in entries if e.facts.ended_request_id == order.id), None)


def _progress(case: RuleContext, order: FailoverRequest) -> dict[str, Any]:
    """Return the state of a pending request as fields, so that a client can detect changes."""
    target = case.state.nodes.get(order.target)
    reported = target.report.request if target and target.report else None
    return {
        "state": reported.state if reported else "pending",
        "resource_states": {
            n.name: case.resource_state(n) for n in case.state.verified_nodes.values()
        },
        "active_node": case.holder.name if case.holder else None,
        "phase": case.address.phase.value,
    }


def _stands(snapshot: ClusterState, order: FailoverRequest) -> bool:
    return any(a.request and a.request.id == order.id for a in snapshot.addresses.values())
