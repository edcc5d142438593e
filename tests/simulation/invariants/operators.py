"""What an operator is told is true: refused means nothing changed, accepted means it is on record.

"Unknown" (an error, or an answer that says so) is allowed either way.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from tests.simulation.invariants import availability, queries
from tests.simulation.product import ClusterState, FailoverRequest
from tools.lab.limits import Allowance, Limit

if TYPE_CHECKING:
    from tests.simulation.invariants.observer import Observer
    from tests.simulation.model.lambda_runtime import Invocation

DONE = ("moved", "accepted", "canceled", "paused", "resumed")


def check_response_matches_state(
    _observer: Observer, payload: dict[str, Any], answer: Any, invocation: Invocation
) -> str | None:
    """Refused: the state is as it was. Done: the history has it, with its author."""
    verb = payload["action"]
    changed = [what for what in invocation.writes if what in ("address", "pause")]
    outcome = answer.get("outcome") if isinstance(answer, dict) else ""
    if outcome == "refused" and changed:
        return f"{verb} was refused ({answer}), and yet the state was changed"
    if outcome not in DONE:
        return None
    # A line that waits in the state is on record: whoever comes next tells it.
    snapshot = invocation.store.read(payload["cluster"])
    waiting = snapshot.outbox if snapshot else ()
    lines = [*waiting, *reversed(list(invocation.store.history.values()))]
    if any(line.facts.by == payload["by"] for line in lines):
        return None
    return f"{verb} was answered with {outcome!r}, and the history has no line of its author"


def check_target_is_unambiguous(_observer: Observer, read: ClusterState, target: str) -> str | None:
    """Operators name a node; one whose name two registered nodes say is refused.

    By what was read then: a node that takes the name later changes nothing of whom was meant.
    """
    named = read.nodes[target].name
    twins = [i for i, node in read.nodes.items() if node.report and node.name == named]
    return f"an order was taken for {named}, which is {twins}" if len(twins) > 1 else None


def track_request(
    observer: Observer, resource: str, order: FailoverRequest, given_at: float
) -> None:
    """Counts whether an order is served in time; where nothing else is wrong, it has to be.

    Not one that is taken back or replaced, or whose target cannot serve at some time meanwhile.
    """
    node, counts = observer.node(order.target), observer.world.result.counts
    cluster = observer.get_cluster(node)
    if resource not in node.peer.resources:  # A tag has given the IP a name that Pacemaker lacks.
        counts["order taken back, or its target could not serve"] += 1
        return
    group = cluster.pacemaker.configuration.group or (resource,)
    is_void = order.id in observer.canceled_requests or order.id not in observer.accepted_requests
    has_failed = not node.could_run(resource) and not any(map(node.has_pending_cleanup, group))
    error_rates = (
        ", while AWS had faults" if observer.world.error_rates.last_error_at > given_at else ""
    )
    if observer.world.error_rates.outage_at > given_at:
        error_rates = ", while EC2, Lambda or DynamoDB was down"
    # The move itself may cut the target's way to AWS.
    has_it = not queries.is_elsewhere(observer, cluster, group[0], [node]) and node.powered
    able = availability.is_eligible if has_it else availability.can_serve
    could = (has_it or not has_failed) and all(able(observer, node, r) for r in group)
    if all(
        queries.is_running(node, r) and not queries.is_elsewhere(observer, cluster, r, [node])
        for r in group
    ):
        counts[f"order served within 15 s{error_rates}"] += 1
    elif is_void or not could:
        counts["order taken back, or its target could not serve"] += 1
    elif observer.now - given_at < Limit.FAILOVER_REQUEST.seconds:
        observer.world.loop.at(0.5, lambda: track_request(observer, resource, order, given_at))
    else:
        counts[f"order not served within 15 s{error_rates}"] += 1
        observer.check(check_request_completes_in_time, order, given_at, has_it)


def check_request_completes_in_time(
    observer: Observer, order: FailoverRequest, given_at: float, has_ip: bool
) -> str | None:
    """Return the violation for an overdue failover request, unless another fault delayed it."""
    since = given_at - Allowance.REQUEST_DURING_FAULTS.seconds
    faults = [fault for fault in observer.faults if fault.at + fault.seconds > since]
    # The request itself is one of the faults.
    has_other_fault = len(faults) > 1 or observer.world.error_rates.last_error_at >= since
    allows = observer.allowances.allows
    if allows(Allowance.REQUEST_DURING_FAULTS, has_other_fault):
        return None
    if allows(Allowance.REQUEST_AFTER_MOVE, has_ip):
        return None
    return f"{order.id} to {observer.node(order.target).key} is not served"


def check_request_outcome_is_recorded(observer: Observer) -> str | None:
    """Each order ends, and the history says why."""
    facts = (entry.facts for entry in observer.world.region.store.history.values())
    ended = {each.ended_request_id for each in facts if each.request_outcome and each.reason}
    lost = [order for order in observer.accepted_requests if order not in ended]
    return f"nothing says what became of {lost}" if lost else None


def check_request_author_is_recorded(observer: Observer) -> str | None:
    """Each order that ever stood is in the history with its author, whatever its operator heard."""
    history = observer.world.region.store.history.values()
    authors = {(entry.facts.request_id, entry.facts.by) for entry in history}
    for order_id in observer.accepted_requests:
        # The arbiter itself requests the way back, on behalf of the original request's author.
        original = order_id.removesuffix("-back")
        if (original, f"op-{original}") not in authors:
            return f"order {order_id} stood, and the history does not say who gave it"
    return None


def check_pause_is_not_shortened(
    observer: Observer, before: ClusterState, until_ms: int
) -> str | None:
    """A pause ends earlier than was said only by `resume`."""
    now_ms = observer.world.region.clock_ms()
    stands = before.paused_until_ms > now_ms
    slack_ms = 1000 * observer.allowances.extra_seconds(Allowance.CONCURRENT_PAUSE)
    if until_ms == 0 or not stands or until_ms >= before.paused_until_ms - slack_ms:
        return None
    left = (before.paused_until_ms - until_ms) // 1000
    return f"a pause of {before.cluster_id} was made {left} s shorter by another one"
