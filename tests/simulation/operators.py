"""What an operator is told is true: refused means nothing changed, accepted means it is on record.

"Unknown" (an error, or an answer that says so) is allowed either way.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from tests.simulation import standing_by, truth
from tests.simulation.product import ClusterState, FailoverRequest
from tools.lab.limits import Allowance, Limit

if TYPE_CHECKING:
    from tests.simulation.invocation import Invocation
    from tests.simulation.watch import Watch

DONE = ("moved", "accepted", "canceled", "paused", "resumed")


def answer_is_true(
    _watch: Watch, payload: dict[str, Any], answer: Any, invocation: Invocation
) -> str | None:
    """Refused: the state is as it was. Done: the history has it, with its author."""
    verb = payload["action"]
    changed = [what for what in invocation.wrote if what in ("address", "pause")]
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


def one_target(_watch: Watch, read: ClusterState, target: str) -> str | None:
    """Operators name a node; one whose name two registered nodes say is refused.

    By what was read then: a node that takes the name later changes nothing of whom was meant.
    """
    named = read.nodes[target].name
    twins = [i for i, node in read.nodes.items() if node.report and node.name == named]
    return f"an order was taken for {named}, which is {twins}" if len(twins) > 1 else None


def follow(watch: Watch, resource: str, order: FailoverRequest, given_at: float) -> None:
    """Counts whether an order is served in time; where nothing else is wrong, it has to be.

    Not one that is taken back or replaced, or whose target cannot serve at some time meanwhile.
    """
    node, counts = watch.node(order.target), watch.world.result.counts
    cluster = watch.cluster_of(node)
    if resource not in node.peer.resources:  # A tag has given the IP a name that Pacemaker lacks.
        counts["order taken back, or its target could not serve"] += 1
        return
    group = cluster.pacemaker.configuration.group or (resource,)
    is_void = order.id in watch.cancelled or order.id not in watch.orders_taken
    has_failed = not node.could_run(resource) and not any(map(node.owes, group))
    weather = ", while AWS had faults" if watch.world.weather.struck_at > given_at else ""
    if watch.world.weather.outage_at > given_at:
        weather = ", while EC2, Lambda or DynamoDB was down"
    # The move itself may cut the target's way to AWS.
    has_it = not truth.is_elsewhere(watch, cluster, group[0], [node]) and node.powered
    able = standing_by.may_serve if has_it else standing_by.could_serve
    could = (has_it or not has_failed) and all(able(watch, node, r) for r in group)
    if all(
        truth.runs(node, r) and not truth.is_elsewhere(watch, cluster, r, [node]) for r in group
    ):
        counts[f"order served within 15 s{weather}"] += 1
    elif is_void or not could:
        counts["order taken back, or its target could not serve"] += 1
    elif watch.now - given_at < Limit.FAILOVER_REQUEST.seconds:
        watch.world.loop.at(0.5, lambda: follow(watch, resource, order, given_at))
    else:
        counts[f"order not served within 15 s{weather}"] += 1
        watch.check(i9_orders, order, given_at, has_it)


def i9_orders(watch: Watch, order: FailoverRequest, given_at: float, has_ip: bool) -> str | None:
    """Return the violation for an overdue failover request, unless another fault delayed it."""
    since = given_at - Allowance.REQUEST_DURING_FAULTS.seconds
    faults = [fault for fault in watch.faults if fault.at + fault.seconds > since]
    # The request itself is one of the faults.
    has_other_fault = len(faults) > 1 or watch.world.weather.struck_at >= since
    allows = watch.allowances.allows
    if allows(Allowance.REQUEST_DURING_FAULTS, has_other_fault):
        return None
    if allows(Allowance.REQUEST_AFTER_MOVE, has_ip):
        return None
    return f"{order.id} to {watch.node(order.target).key} is not served"


def i9_orders_end(watch: Watch) -> str | None:
    """Each order ends, and the history says why."""
    facts = (entry.facts for entry in watch.world.region.store.history.values())
    ended = {each.ended_request_id for each in facts if each.request_outcome and each.reason}
    lost = [order for order in watch.orders_taken if order not in ended]
    return f"nothing says what became of {lost}" if lost else None


def orders_are_on_record(watch: Watch) -> str | None:
    """Each order that ever stood is in the history with its author, whatever its operator heard."""
    history = watch.world.region.store.history.values()
    authors = {(entry.facts.request_id, entry.facts.by) for entry in history}
    for order_id in watch.orders_taken:
        # The arbiter itself requests the way back, on behalf of the original request's author.
        original = order_id.removesuffix("-back")
        if (original, f"op-{original}") not in authors:
            return f"order {order_id} stood, and the history does not say who gave it"
    return None


def pause_is_not_shortened(watch: Watch, before: ClusterState, until_ms: int) -> str | None:
    """A pause ends earlier than was said only by `resume`."""
    now_ms = watch.world.region.clock_ms()
    stands = before.paused_until_ms > now_ms
    slack_ms = 1000 * watch.allowances.extra_seconds(Allowance.CONCURRENT_PAUSE)
    if until_ms == 0 or not stands or until_ms >= before.paused_until_ms - slack_ms:
        return None
    left = (before.paused_until_ms - until_ms) // 1000
    return f"a pause of {before.cluster_id} was made {left} s shorter by another one"
