"""Determines the progress of an operator's request to move a service here. It does no I/O.

A request is `seen` until its ban exists, and then `moving` until it is `done` or has `failed`. The
scheduler's prediction only decides whether the move may begin. Only the arbiter ends a request.
"""

from __future__ import annotations

from eip_contract.report import NodeState, RequestProgress, RequestState
from eip_contract.validation import to_valid_text

from eip_agent.cluster import BeginMove
from eip_agent.rules.snapshot import SETTLING_SECONDS, Condition, IncomingRequest, Snapshot

_CONFIRMATION_SECONDS = 10.0
"""If other resources keep the cluster busy, a move is done after the service has run this long."""
_MAX_PREDICTION_AGE_SECONDS = 5.0
"""After the cluster has changed, a prediction stays valid until it is this old.

Twice the time that the prediction took is added, so that a slow node can use its predictions.
"""


def update_progress(snapshot: Snapshot) -> RequestProgress | None:
    """Return the progress after a poll of the cluster, or None if there is no request."""
    request, progress = snapshot.request, snapshot.progress
    if request is None:
        return None
    if progress is None or progress.id != request.id:
        progress = RequestProgress(request.id, RequestState.SEEN)
    if progress.state == RequestState.FAILED:
        return progress
    if is_staying_here(snapshot, request.resource):
        # The transition includes the first monitor, so the poll must have begun after its end.
        is_settled = snapshot.get_since(Condition.IDLE, progress) <= snapshot.polled_at
        is_lasting = snapshot.get_age(Condition.SERVING, request.resource) >= _CONFIRMATION_SECONDS
        return (
            RequestProgress(progress.id, RequestState.DONE)
            if is_settled or is_lasting
            else progress
        )
    has_ban = any(move.request_id == progress.id for move in snapshot.cluster.moves)
    if has_ban or progress.state != RequestState.SEEN:
        progress = RequestProgress(progress.id, RequestState.MOVING)
    if reason := _find_failure(snapshot, request, progress):
        return RequestProgress(progress.id, RequestState.FAILED, to_valid_text(reason))
    return progress


def _find_failure(snapshot: Snapshot, request: IncomingRequest, progress: RequestProgress) -> str:
    """Return why a request whose service does not run here has failed, or "" if it has not."""
    name, node = request.resource, snapshot.cluster.node_name
    service, has_begun = snapshot.get_service(name), progress.state == RequestState.MOVING
    if has_begun and (part := service.find_failed_start(node)):
        return f"{part} failed on {node}"
    if snapshot.get_age(Condition.IDLE, progress) < SETTLING_SECONDS:
        return ""
    if not has_begun:
        is_asking = snapshot.prediction.asked_at < _get_seen_at(snapshot, request)
        if is_asking and snapshot.is_arbiter_state_current:
            return ""  # The query has its own timeout.
        was_tried = BeginMove(progress.id, name) in snapshot.applied_changes
        write_error = "the ban cannot be created; see the agent's log" if was_tried else ""
        return find_blocker(snapshot, request) or write_error
    if failures := service.failures.get(node):
        return f"{failures[0].resource} failed on {node}"
    return f"Pacemaker does not run {name} on {node}"


def is_staying_here(snapshot: Snapshot, name: str) -> bool:
    """Return True if a service runs on this node, and no move is taking it to another node."""
    moves, node = snapshot.get_service(name).moves, snapshot.cluster.node_name
    return snapshot.is_serving(name) and all(move.target == node for move in moves)


def find_blocker(snapshot: Snapshot, request: IncomingRequest) -> str:
    """Return why a move to this node might only stop the service, or "" if the move may begin."""
    cluster, service = snapshot.cluster, snapshot.get_service(request.resource)
    to_fence = cluster.unclean
    if cluster.has_fencing:  # These members become unclean after the membership's timeout.
        to_fence |= snapshot.lost_peers.intersection(cluster.members)
    failed_start = service.find_failed_start(cluster.node_name)
    blockers = (
        (not snapshot.is_arbiter_state_current, "cannot reach AWS"),
        (service.error, service.error),
        (cluster.state != NodeState.ONLINE, f"the node's state is {cluster.state}"),
        # The service would stop immediately, but start only after fencing has succeeded.
        (
            to_fence and set(service.active_on) - to_fence,
            f"Pacemaker must first fence {', '.join(sorted(to_fence))}",
        ),
        (service.moves, "another move of the service has not ended"),
        # The agents would attribute that failure to this move, and remove the ban too early.
        (failed_start, f"{failed_start} failed on {cluster.node_name} earlier and needs a cleanup"),
    )
    blocker = next((message for applies, message in blockers if applies), "")
    return blocker or _find_scheduler_blocker(snapshot, request)


def _find_scheduler_blocker(snapshot: Snapshot, request: IncomingRequest) -> str:
    name, node = request.resource, snapshot.cluster.node_name
    # A simulation runs no resource agent, so it can be wrong. Red health is a fact.
    if request.force and not snapshot.cluster.health_failures:
        return ""
    if not is_prediction_current(snapshot, request):
        return "Pacemaker's scheduler has not responded"
    could_run = snapshot.prediction.could_run.get(name)
    if could_run is None:
        return f"it is unknown whether Pacemaker would run {name} on {node}"
    if could_run is False:
        return (
            f"Pacemaker would not run {name} on {node}, or its stickiness would not keep it there"
        )
    return ""


def is_prediction_current(snapshot: Snapshot, request: IncomingRequest) -> bool:
    """Return True if the scheduler was asked after the request arrived, and about this state."""
    prediction = snapshot.prediction
    age = snapshot.now - prediction.asked_at - 2 * prediction.duration_seconds
    is_valid = prediction.revision == snapshot.cluster.revision or age < _MAX_PREDICTION_AGE_SECONDS
    return is_valid and prediction.asked_at >= _get_seen_at(snapshot, request)


def _get_seen_at(snapshot: Snapshot, request: IncomingRequest) -> float:
    return snapshot.get_since(Condition.REQUEST, request.id)
