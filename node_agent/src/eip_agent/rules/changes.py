"""Determines what to change in the cluster, and when. This module does no I/O.

Every change can abort Pacemaker's current transition. That is dangerous for a promotable clone:
PostgreSQL Automatic Failover checks that the replica has all data only if the demotion and the
promotion share one transition. The rule numbers refer to docs/internals/switchover.md.
"""

from __future__ import annotations

from collections.abc import Iterator

from eip_contract.report import RequestState

from eip_agent.cluster import (
    BeginMove,
    Change,
    ClearObstacles,
    EndMove,
    EndSetup,
    Move,
    PublishInstanceId,
    RepeatProbe,
    SetPreference,
)
from eip_agent.rules.arrival import must_restart
from eip_agent.rules.failover_request import find_blocker, is_staying_here
from eip_agent.rules.snapshot import DELIVERY_SECONDS, Condition, Snapshot

_MAX_WAIT_SECONDS = 120.0
"""A cluster with a resource in a restart loop is never idle, so a change cannot wait forever."""
_MAX_PROMOTION_WAIT_SECONDS = 600.0
"""The limit while a clone has no primary. It might never get one, so this wait must end too."""
_MIN_BAN_AGE_SECONDS = 10.0
"""Pacemaker can still be idle just after a ban is created, for example with `transition-delay`."""
_AWS_TIMEOUT_SECONDS = 10.0
"""A target that has had no contact with AWS for this long probably cannot get the IP."""


def plan_changes(snapshot: Snapshot) -> list[Change]:
    """Return the changes that the cluster needs, most important first."""
    if not snapshot.cluster.is_joined:
        return []
    planners = (
        _end_moves,
        _begin_move,
        _update_preferences,
        _publish_instance_id,
        _repeat_probes,
        _end_setup,
    )
    return [change for planner in planners for change in planner(snapshot)]


def needs_idle_dc(snapshot: Snapshot, change: Change) -> bool:
    """Return True if a change could do harm during a transition."""
    # Erasing a history while a probe is due can make the controller of Pacemaker 2.1.5 exit.
    return snapshot.cluster.is_fragile or isinstance(change, RepeatProbe)


def is_safe(snapshot: Snapshot, change: Change) -> bool:
    """Return True if a change may be made now (rule 3). Each change has its own time limit."""
    if snapshot.is_dc_idle or not needs_idle_dc(snapshot, change):
        return True
    # A failure of the target has already aborted the transition, and the service has no node now.
    failed_moves = (move for move in snapshot.cluster.moves if _has_target_failed(snapshot, move))
    if any(change == EndMove(move.request_id) for move in failed_moves):
        return True
    # A forced failover accepts a loss of writes, and must first remove any earlier ban.
    is_forced = snapshot.request and snapshot.request.force
    can_lose_writes = snapshot.cluster.lacks_primary and not is_forced
    limit = _MAX_PROMOTION_WAIT_SECONDS if can_lose_writes else _MAX_WAIT_SECONDS
    return snapshot.now - snapshot.pending_changes.get(change, snapshot.now) >= limit


def _begin_move(snapshot: Snapshot) -> Iterator[Change]:
    """Yield the next step of a failover request to this node. No step is repeated (rule 1)."""
    request, progress = snapshot.request, snapshot.progress
    if (
        not request
        or not progress
        or progress.id != request.id
        or progress.state != RequestState.SEEN
    ):
        return
    if is_staying_here(snapshot, request.resource) or not snapshot.is_arbiter_state_current:
        return
    clear = ClearObstacles(progress.id, request.resource)
    begin = BeginMove(progress.id, request.resource)
    if request.force and clear not in snapshot.applied_changes:
        yield clear
    elif begin not in snapshot.applied_changes and not find_blocker(snapshot, request):
        yield begin


def _end_moves(snapshot: Snapshot) -> Iterator[Change]:
    """Yield the removal of each ban whose move is over, whichever node created it (rule 2)."""
    requests = (address.decision.request for address in snapshot.arbiter_state.addresses.values())
    pending_ids = {request.id for request in requests if request}
    for move in snapshot.cluster.moves:
        seen_at = snapshot.get_since(Condition.MOVE, move.request_id)
        age = snapshot.now - seen_at
        # Reads from DynamoDB are eventually consistent, so a ban can appear before its request.
        has_request_ended = (
            move.request_id not in pending_ids
            and snapshot.state_read_at >= seen_at + DELIVERY_SECONDS
        )
        has_target_lost_aws = (
            move.target == snapshot.cluster.node_name
            and min(age, snapshot.silence_seconds) >= _AWS_TIMEOUT_SECONDS
        )
        is_finished = snapshot.is_dc_idle and age >= _MIN_BAN_AGE_SECONDS
        is_over = has_request_ended or has_target_lost_aws or is_finished
        if is_over or _has_target_failed(snapshot, move):
            yield EndMove(move.request_id)


def _has_target_failed(snapshot: Snapshot, move: Move) -> bool:
    return move.has_failed or move.target not in snapshot.cluster.available


def _update_preferences(snapshot: Snapshot) -> Iterator[Change]:
    """Yield the preferences that make a merge keep each service on the node that has its IP.

    The write also raises the CIB's epoch, so the configuration of this partition normally wins.
    """
    node = snapshot.cluster.node_name
    # If the IPs of one service have different holders, their agents must not overwrite each other.
    names = {snapshot.get_service(name).anchor: name for name in sorted(snapshot.addresses)}
    for name in names.values():
        service = snapshot.get_service(name)
        if snapshot.cluster.has_fencing or snapshot.is_moved_externally(name):
            # With fencing, partitions never merge, and an old preference could cause a failback.
            if service.preferred_node:
                yield SetPreference(name, "")
        elif service.preferred_node != node and _is_ip_known_here(snapshot, name):
            is_leaving = any(move.target != node for move in service.moves)
            if node in service.active_on and not is_leaving:
                yield SetPreference(name, node)


def _is_ip_known_here(snapshot: Snapshot, name: str) -> bool:
    """Return True if EC2 has just shown an IP here, or a responding arbiter has moved it here."""
    is_located = snapshot.now - snapshot.get_fallback(name).located_at < DELIVERY_SECONDS
    return is_located or (snapshot.has_ip(name) and snapshot.is_arbiter_state_current)


def _publish_instance_id(snapshot: Snapshot) -> Iterator[Change]:
    """Yield the change with which the peers can confirm that this instance is a member."""
    cluster = snapshot.cluster
    is_outdated = cluster.node_name in cluster.without_resource_agents
    if is_outdated or snapshot.identity.instance_id not in cluster.instance_ids:
        yield PublishInstanceId(snapshot.identity.instance_id)


def _repeat_probes(snapshot: Snapshot) -> Iterator[Change]:
    """Yield the changes for a node that got the package, or a floating IP, too late."""
    yield from map(RepeatProbe, snapshot.cluster.failed_probes)
    for name, replacement in snapshot.cluster.replacements.items():
        if must_restart(snapshot, name):
            yield RepeatProbe(replacement.resource)


def _end_setup(snapshot: Snapshot) -> Iterator[Change]:
    """Yield the change that lets the cluster fail over after `setup` has died with its node."""
    if snapshot.cluster.is_setup_abandoned and not snapshot.cluster.must_stop_resources:
        yield EndSetup()
