"""Invariants that the responses to operators are accurate, and that their requests complete.

A response with an error or an unknown outcome is valid whether or not the state changed.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from tests.simulation.invariants import NOT_APPLICABLE, availability, queries
from tests.simulation.product import ClusterState, FailoverRequest
from tools.lab.limits import Allowance, Limit

if TYPE_CHECKING:
    from tests.simulation.invariants.observer import Observer
    from tests.simulation.model.lambda_runtime import Invocation

SUCCESS_OUTCOMES = ("moved", "accepted", "canceled")


def check_response_matches_state(
    _observer: Observer, payload: dict[str, Any], response: Any, invocation: Invocation
) -> str | None:
    """Check that a refusal changed nothing, and that a success is recorded with its author."""
    action = payload["action"]
    outcome = response.get("outcome") if isinstance(response, dict) else ""
    if outcome == "refused" and "address" in invocation.writes:
        return f"{action} was refused ({response}), but the state was changed"
    if outcome not in SUCCESS_OUTCOMES:
        return None if outcome == "refused" else NOT_APPLICABLE
    # An entry in the outbox counts, because the next invocation writes it to the history.
    snapshot = invocation.store.read(payload["cluster"])
    waiting = snapshot.outbox if snapshot else ()
    entries = [*waiting, *reversed(list(invocation.store.history.values()))]
    if any(entry.facts.by == payload["by"] for entry in entries):
        return None
    return f"{action} returned {outcome!r}, but the history has no entry with its author"


def check_target_is_unambiguous(
    _observer: Observer, decision_state: ClusterState, target: str
) -> str | None:
    """Check that no failover request is accepted for a name that two nodes report.

    The check uses the state that the arbiter had read. A node that takes the name later does not
    change which node the operator meant. A terminated instance does not count, because its
    replacement usually has the same name.
    """
    name = decision_state.nodes[target].name
    matches = [
        instance_id
        for instance_id, node in decision_state.nodes.items()
        if node.report and node.name == name
        if not (node.ec2_event and node.ec2_event.state in ("shutting-down", "terminated"))
    ]
    return f"the accepted target {name} matches {matches}" if len(matches) > 1 else None


def track_request(
    observer: Observer, resource: str, request: FailoverRequest, requested_at: float
) -> None:
    """Poll a failover request until it completes or is overdue, and count the outcome.

    A request is exempt from the time limit if it is canceled or replaced, or if its target is
    unable to serve at any poll.
    """
    node, counts = observer.node(request.target), observer.world.result.counts
    cluster = observer.get_cluster(node)
    if resource not in node.peer.resources:  # A tag has given the IP a name that Pacemaker lacks.
        counts["request canceled, or its target could not serve"] += 1
        return
    group = cluster.pacemaker.configuration.group or (resource,)
    is_canceled = (
        request.id in observer.canceled_requests or request.id not in observer.accepted_requests
    )
    has_failed = not node.could_run(resource) and not any(map(node.has_pending_cleanup, group))
    suffix = (
        ", while AWS had faults" if observer.world.error_rates.last_error_at > requested_at else ""
    )
    if observer.world.error_rates.outage_at > requested_at:
        suffix = ", while EC2, Lambda or DynamoDB was down"
    # The move itself may interrupt the target's access to AWS.
    has_ip = not queries.is_elsewhere(observer, cluster, group[0], [node]) and node.powered
    is_able = availability.is_eligible if has_ip else availability.can_serve
    can_complete = (has_ip or not has_failed) and all(is_able(observer, node, r) for r in group)
    if all(
        queries.is_running(node, r) and not queries.is_elsewhere(observer, cluster, r, [node])
        for r in group
    ):
        counts[f"request served within 15 s{suffix}"] += 1
        observer.mark_applied("request_completes_in_time")
    elif is_canceled or not can_complete:
        counts["request canceled, or its target could not serve"] += 1
    elif observer.now - requested_at < Limit.FAILOVER_REQUEST.seconds:
        observer.world.loop.at(
            0.5, lambda: track_request(observer, resource, request, requested_at)
        )
    else:
        counts[f"request not served within 15 s{suffix}"] += 1
        observer.check(check_request_completes_in_time, request, requested_at, has_ip)


def check_request_completes_in_time(
    observer: Observer, request: FailoverRequest, requested_at: float, has_ip: bool
) -> str | None:
    """Return the violation for an overdue failover request, unless another fault delayed it."""
    since = requested_at - Allowance.REQUEST_DURING_FAULTS.seconds
    faults = [fault for fault in observer.faults if fault.at + fault.seconds > since]
    # The request itself is one of the faults.
    has_other_fault = len(faults) > 1 or observer.world.error_rates.last_error_at >= since
    # The fault `duplicate_name` counts as two: it makes the request, and it misconfigures an agent.
    target = observer.node(request.target)
    has_other_fault |= target.reported_name != target.name
    allows = observer.allowances.allows
    if allows(Allowance.REQUEST_DURING_FAULTS, has_other_fault):
        return NOT_APPLICABLE
    if allows(Allowance.REQUEST_AFTER_MOVE, has_ip):
        return NOT_APPLICABLE
    return f"{request.id} to {target.key} did not complete in time"


def check_request_outcome_is_recorded(observer: Observer) -> str | None:
    """Check that the history has an outcome and a reason for every accepted failover request."""
    if not observer.accepted_requests:
        return NOT_APPLICABLE
    facts = (entry.facts for entry in observer.world.region.store.history.values())
    ended = {each.ended_request_id for each in facts if each.request_outcome and each.reason}
    lost = [request_id for request_id in observer.accepted_requests if request_id not in ended]
    return f"the history has no outcome for {lost}" if lost else None


def check_request_author_is_recorded(observer: Observer) -> str | None:
    """Check that the history names the author of every stored request, whatever the response."""
    if not observer.accepted_requests:
        return NOT_APPLICABLE
    history = observer.world.region.store.history.values()
    authors = {(entry.facts.request_id, entry.facts.by) for entry in history}
    for request_id in observer.accepted_requests:
        if (request_id, f"op-{request_id}") not in authors:
            return f"the history has no author for request {request_id}"
    return None
