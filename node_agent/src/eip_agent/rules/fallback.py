"""Determines whether this node must move a floating IP itself. This module does no I/O.

A confirmed member takes the IP if the followed resource runs there, no node awaits fencing, the
arbiter does not do its job, and EC2 shows the IP on no other member that runs the resource. The
rule compares the wanted state with the real state every few seconds, so it also repairs a late or
failed EC2 call. `find_objection` is the rule, and the rest of the module maintains its inputs.

Without the arbiter, a node cannot tell a dead peer from a partition. A *rival* is an unreachable
node that has the IP and is known to have outlived the loss of contact. It keeps the IP for two
minutes after the last such evidence. The wait must end, because EC2 shows a crashed instance as
running. There is no rival if the lack of quorum stops the service in every other partition.
"""

from __future__ import annotations

import math
from dataclasses import replace

from eip_contract.address import Address, Ec2Observation
from eip_contract.report import (
    EXCLUSIVE_QUORUM_MODES,
    NOT_RUNNING_STATES,
    STEADY_REPORT_INTERVAL_MS,
    NodeState,
)
from eip_contract.service import ServiceState
from eip_contract.state import ClusterState, Membership

from eip_agent.cluster import Mode
from eip_agent.rules.snapshot import (
    NEVER,
    SETTLING_SECONDS,
    STATE_READ_SECONDS,
    Condition,
    FallbackCheck,
    FallbackState,
    Rival,
    SavedState,
    Snapshot,
    is_claim,
)

_SILENCE_SECONDS = 5.0
"""How long the arbiter may leave a report unconfirmed. This overlaps Corosync's own timeouts."""
_UNFINISHED_SECONDS = 10.0
"""How long the arbiter may take to move an IP that it has granted to this node."""
_UNOPPOSED_SECONDS = STEADY_REPORT_INTERVAL_MS / 1000 + _SILENCE_SECONDS
"""How long the arbiter may ignore a claim that the holder does not repeat. A holder that is unaware
of the claim reports at the steady interval. After a move in a split-brain, the arbiter waits longer
than this for the new holder to reconnect, but that holder is then protected as a rival."""
_RIVAL_SECONDS = 120.0
"""How long a rival keeps the IP. With 20 s, a partition of 75 s moved the IP four times."""
_SUSPENDED_SECONDS = STATE_READ_SECONDS + 1
"""The gap between two snapshots above which the node counts as having been suspended. A running
agent creates a snapshot at each read of the arbiter's state. With Corosync's default timeouts, no
peer takes over during a shorter gap."""
FULL_CHECK_SECONDS = 86_400.0
"""The interval between full checks of a working fallback. CloudTrail records each dry run as a
write, which can trigger a user's alarms."""


def find_objection(snapshot: Snapshot, name: str) -> str:
    """Return why this node must not move a followed resource's IP now, or "" if it must.

    Look up the IP in EC2 first, and pass the result to `record_location`.
    """
    if objection := _find_local_objection(snapshot, name):
        return objection
    if snapshot.now < _get_overdue_at(snapshot, name):
        return "the arbiter is responding"
    if snapshot.now < snapshot.get_fallback(name).isolated_until:
        return "this node could not reach EC2 either, so the arbiter may be up"
    return _find_location_objection(snapshot, name)


def list_objections(snapshot: Snapshot) -> dict[str, str]:
    """Return the result of `find_objection` for each followed resource, for display."""
    return {name: find_objection(snapshot, name) for name in snapshot.settings.resources}


def get_needed_at(snapshot: Snapshot, name: str) -> float:
    """Return from when the rule needs an IP's location, or infinity if it does not."""
    return math.inf if _find_local_objection(snapshot, name) else _get_overdue_at(snapshot, name)


def is_waiting(snapshot: Snapshot) -> bool:
    """Return True if the arbiter is overdue, and this node runs a resource without its IP."""
    return any(
        get_needed_at(snapshot, name) <= snapshot.now and not snapshot.get_fallback(name).has_ip
        for name in snapshot.addresses
    )


def _get_overdue_at(snapshot: Snapshot, name: str) -> float:
    """Return from when the arbiter is overdue with storing a report, a move or a decision."""
    holder_claim = snapshot.get_holder_claim(name)
    return min(
        snapshot.get_since(Condition.UNCONFIRMED, snapshot.confirmed) + _SILENCE_SECONDS,
        snapshot.get_since(Condition.UNFINISHED, name) + _UNFINISHED_SECONDS,
        snapshot.get_since(Condition.UNOPPOSED, name, holder_claim) + _UNOPPOSED_SECONDS,
    )


def find_setup_problem(state: ClusterState, instance_id: str, name: str) -> str:
    """Return why a node could not take an IP in any outage, given the saved state."""
    node, address = state.nodes.get(instance_id), state.addresses.get(name)
    if node is None:
        return "the arbiter has not registered this instance"
    if address is None:
        return f"the arbiter knows no floating IP that follows {name}"
    if not state.is_confirmed_member(instance_id):
        return "no other node has confirmed that this instance is a member of the cluster"
    if address.observed.is_foreign:
        return f"{address.ip} is in use outside the cluster"
    problem = node.interface_problem(address.floating_ip)
    return f"this node {problem}" if problem else ""


def _find_local_objection(snapshot: Snapshot, name: str) -> str:
    """Return an objection that depends on neither the arbiter's health nor EC2, or ""."""
    cluster = snapshot.cluster
    if not snapshot.settings.has_fallback:
        return "the fallback is disabled"
    if problem := find_setup_problem(
        snapshot.saved.arbiter_state, snapshot.identity.instance_id, name
    ):
        return problem
    is_active = cluster.node_name in snapshot.get_service(name).active_on
    is_managed = cluster.state in (NodeState.ONLINE, NodeState.STANDBY)
    objections = {
        f"this node's state is {cluster.state}": not is_managed,
        f"{name} does not run on this node": not is_active,
        "this node has no quorum, so it must stop the resource": cluster.must_stop_resources,
        "another resource agent moves the IP": snapshot.is_moved_externally(name),
        f"{' and '.join(sorted(cluster.unclean))} must be fenced first": bool(cluster.unclean),
    }
    return next((objection for objection, applies in objections.items() if applies), "")


def _find_location_objection(snapshot: Snapshot, name: str) -> str:
    """Return why the IP must stay where the last lookup found it, or ""."""
    state = snapshot.get_fallback(name)
    # A clone runs on several nodes. An unreachable peer counts until it has left the membership,
    # because only then is it known which side has quorum.
    active_on = snapshot.get_service(name).active_on
    peers = [node for node in active_on if node != snapshot.cluster.node_name]
    if state.has_ip:
        return "this node has the IP"
    if rival := find_rival(snapshot, name):
        return (
            f"{snapshot.get_node_name(rival)} has the IP, and may still be serving in a partition"
        )
    # If the lookup has failed, move the IP anyway, unless a peer also runs the resource or instance
    # metadata shows the IP here. Otherwise, every holder would repeat its move during an outage.
    is_in_metadata = snapshot.addresses[name].ip in (snapshot.public_ips or ())
    if state.location is None and (peers or is_in_metadata):
        return "EC2 does not show where the IP is, and it may already be in the right place"
    if objection := _find_peer_objection(snapshot, name):
        return objection
    if peers and peers[0] < snapshot.cluster.node_name:
        return f"{peers[0]} runs {name} too, and the first node by name moves the IP"
    return ""


def _find_peer_objection(snapshot: Snapshot, name: str) -> str:
    """Return why the IP must stay on the member on which the last lookup found it, or ""."""
    service, location = snapshot.get_service(name), snapshot.get_fallback(name).location
    for node in snapshot.arbiter_state.nodes.values():
        peer = snapshot.get_node_name(node.instance_id)
        if peer == snapshot.cluster.node_name or location != frozenset({node.interface_id}):
            continue
        if peer in service.active_on:
            return f"{peer} has the IP, and runs {name} too"
        # A refresh erases the state on all nodes, and each node's probe ends at another time.
        if service.resource_states.get(peer) == ServiceState.UNKNOWN:
            return f"{peer} has the IP, and the state of {name} on that node is unknown"
        # An operator may have moved the service there without the cluster manager's knowledge.
        if service.mode is Mode.UNMANAGED and peer in snapshot.cluster.members:
            return f"{peer} has the IP, and {name} is unmanaged"
    return ""


def find_rival(snapshot: Snapshot, name: str) -> str:
    """Return the instance ID of the rival that keeps an IP for now, or ""."""
    state = snapshot.get_fallback(name)
    if state.rival is None or snapshot.now >= state.rival.expires_at:
        return ""
    cluster = snapshot.cluster
    has_sole_quorum = cluster.quorate and cluster.quorum_mode in EXCLUSIVE_QUORUM_MODES
    if has_sole_quorum and cluster.stops_without_quorum and not _has_just_resumed(snapshot):
        return ""  # Pacemaker stops the service in every other partition.
    interface_id = _get_interface_id(snapshot, state.rival.instance_id)
    is_there = state.location is None or interface_id in state.location
    return state.rival.instance_id if is_there else ""


def _get_interface_id(snapshot: Snapshot, instance_id: str) -> str:
    node = snapshot.arbiter_state.nodes.get(instance_id)
    return node.interface_id if node else ""


def _is_reachable(snapshot: Snapshot, instance_id: str) -> bool:
    cluster, name = snapshot.cluster, snapshot.get_node_name(instance_id)
    is_peer = name != cluster.node_name and name in cluster.members
    return cluster.is_joined and is_peer and name not in snapshot.lost_peers


def _has_just_resumed(snapshot: Snapshot) -> bool:
    """Return True if the cluster manager may still show the cluster as it was before a suspension.

    The peers have then formed their own partition, although this node lists them as members.
    """
    return snapshot.now < snapshot.resumed_at + SETTLING_SECONDS


# The results of EC2 calls.


def record_location(snapshot: Snapshot, name: str, location: frozenset[str] | None) -> Snapshot:
    """Return the snapshot after a lookup in EC2. `location` is None if EC2 returned an error."""
    state = replace(snapshot.get_fallback(name), location=location, polled_at=snapshot.now)
    isolated_until = min(state.isolated_until, snapshot.now + _SILENCE_SECONDS)
    state = replace(state, isolated_until=isolated_until)
    if location is None:
        return _with_state(snapshot, name, state)
    own_id = snapshot.identity.instance_id
    if location == {_get_interface_id(snapshot, own_id)}:
        return record_arrival(snapshot, name, state.attempted_at_ms)
    for instance_id, node in snapshot.arbiter_state.nodes.items():
        has_taken_ip = state.has_ip and instance_id != own_id and node.interface_id in location
        may_be_partitioned = _has_just_resumed(snapshot) or not _is_reachable(snapshot, instance_id)
        if has_taken_ip and may_be_partitioned:
            state = replace(state, rival=Rival(instance_id, snapshot.now + _RIVAL_SECONDS))
    return _with_state(snapshot, name, replace(state, has_ip=False, located_at=NEVER))


def record_isolation(snapshot: Snapshot, name: str) -> Snapshot:
    """Return the snapshot after a lookup that got no response.

    When this node's network returns, the arbiter must get its time to respond. Otherwise a standby
    node that was isolated could take the IP just before the partitions merge.
    """
    state = replace(snapshot.get_fallback(name), polled_at=snapshot.now, isolated_until=math.inf)
    return _with_state(snapshot, name, state)


def record_stopped_rival(snapshot: Snapshot, name: str) -> Snapshot:
    """Return the snapshot after EC2 has shown that the rival's instance is not running."""
    return _with_state(snapshot, name, replace(snapshot.get_fallback(name), rival=None))


def record_attempt(snapshot: Snapshot, name: str, at_ms: int) -> Snapshot:
    """Return the snapshot after a call has ended. The move itself can cut off EC2's response."""
    return _with_state(snapshot, name, replace(snapshot.get_fallback(name), attempted_at_ms=at_ms))


def record_arrival(snapshot: Snapshot, name: str, moved_at_ms: int) -> Snapshot:
    """Return the snapshot after EC2 has shown an IP here. `moved_at_ms` is 0 without a move."""
    if moved_at_ms:
        moves = {**snapshot.saved.moves, name: moved_at_ms}
        snapshot = replace(snapshot, saved=replace(snapshot.saved, moves=moves))
    state = FallbackState(has_ip=True, polled_at=snapshot.now, located_at=snapshot.now)
    return _with_state(snapshot, name, state)


def record_check(snapshot: Snapshot, before: Snapshot, error: str) -> Snapshot:
    """Return the snapshot after a check that began at `before`. `error` is "" if it has passed."""
    last, now = snapshot.fallback_check, snapshot.now
    if needs_full_check(before):
        is_repeated_failure = error and last.error and not is_check_outdated(before)
        failing_since = last.failing_since if is_repeated_failure else now
        check = FallbackCheck(error, now, failing_since, before.saved, before.public_ips, now)
    elif error and last.has_unconfirmed_error:
        check = replace(
            last, error=error, checked_at=now, failing_since=now, has_unconfirmed_error=False
        )
    else:
        # Read checks are frequent, so a single error must cause neither a problem nor a dry run.
        check = replace(last, checked_at=now, has_unconfirmed_error=bool(error))
    return replace(snapshot, fallback_check=check)


def needs_full_check(snapshot: Snapshot) -> bool:
    """Return True if the next check must include a dry run. Only a full check clears an error."""
    check = snapshot.fallback_check
    is_expired = snapshot.now >= check.fully_checked_at + FULL_CHECK_SECONDS
    return bool(check.error) or is_expired or is_check_outdated(snapshot)


def is_check_outdated(snapshot: Snapshot) -> bool:
    """Return True if the last check no longer applies. The route to EC2 can need a public IP."""
    check = snapshot.fallback_check
    return check.saved != snapshot.saved or snapshot.public_ips not in (None, check.public_ips)


def _with_state(snapshot: Snapshot, name: str, state: FallbackState) -> Snapshot:
    return replace(snapshot, fallback={**snapshot.fallback, name: state})


# What the cluster and the arbiter show.


def observe(previous: Snapshot, snapshot: Snapshot) -> Snapshot:
    """Return the snapshot with `fallback`, `saved` and `resumed_at` updated after any change."""
    if not snapshot.settings.has_fallback:
        return snapshot
    if snapshot.now - previous.now > _SUSPENDED_SECONDS:
        snapshot = replace(snapshot, resumed_at=snapshot.now)
    states = {name: _observe_address(previous, snapshot, name) for name in snapshot.addresses}
    saved = snapshot.saved
    if snapshot.arbiter_state is not previous.arbiter_state or snapshot.peers != previous.peers:
        saved = _build_saved_state(snapshot)
    return replace(snapshot, fallback=states, saved=saved)


def _observe_address(previous: Snapshot, snapshot: Snapshot, name: str) -> FallbackState:
    state = replace(snapshot.get_fallback(name), rival=_update_rival(previous, snapshot, name))
    if snapshot.get_state(name) in NOT_RUNNING_STATES:
        return FallbackState(rival=state.rival)
    if snapshot.is_arbiter_state_current and _get_overdue_at(snapshot, name) > snapshot.now:
        return FallbackState(has_ip=snapshot.has_ip(name), rival=state.rival)
    return state


def _update_rival(previous: Snapshot, snapshot: Snapshot, name: str) -> Rival | None:
    address, rival = snapshot.addresses[name], snapshot.get_fallback(name).rival
    is_new_grant = (
        name in previous.addresses
        and previous.addresses[name].decision.term != address.decision.term
    )
    if rival and is_new_grant and address.decision.holder != rival.instance_id:
        rival = None  # The arbiter has overruled the rival.
    if address.decision.holder and _has_holder_outlived_contact(previous, snapshot, address):
        return Rival(address.decision.holder, snapshot.now + _RIVAL_SECONDS)
    if rival and _is_reachable(snapshot, rival.instance_id):
        # During a merge, the cluster manager can briefly show the rival's resources as stopped.
        return rival._replace(expires_at=min(rival.expires_at, snapshot.now + SETTLING_SECONDS))
    return rival


def _has_holder_outlived_contact(previous: Snapshot, snapshot: Snapshot, address: Address) -> bool:
    """Return True if the holder has just reported that it is serving in another partition.

    The report's content is the evidence, because the last report of a dead node can be read after
    the loss of contact. With fencing, Pacemaker starts the resource here only after the holder has
    been fenced, so the holder's reports do not matter.
    """
    report = snapshot.get_report(address.decision.holder)
    if report is None:
        return False
    old = previous.get_report(address.decision.holder)
    is_new_report = old is not None and old.number != report.number
    # This node may have read the report just before the grant, and the move can delay the next one.
    has_replaced_this_node = previous.is_holder(address.resource)
    own_name = snapshot.cluster.node_name
    return (
        (is_new_report or has_replaced_this_node)
        and not report.is_late
        and not snapshot.is_holder(address.resource)
        and not snapshot.cluster.has_fencing
        and is_claim(report, address.resource)
        and (own_name not in report.members or own_name in report.suspects)
    )


def _build_saved_state(snapshot: Snapshot) -> SavedState:
    state, own_id = snapshot.arbiter_state, snapshot.identity.instance_id
    names = {id_: name for id_ in state.nodes if (name := snapshot.get_node_name(id_))}
    unrecorded_moves = {
        name: at_ms
        for name, at_ms in snapshot.saved.moves.items()
        if name in snapshot.addresses
        if snapshot.addresses[name].decision.fallback_moves.get(own_id) != at_ms
    }
    reduced = reduce_state(state, own_id, has_peer=bool(snapshot.peers))
    return SavedState(reduced, names, unrecorded_moves)


def reduce_state(state: ClusterState, instance_id: str, *, has_peer: bool) -> ClusterState:
    """Return the part of the arbiter's state that stays valid during an outage.

    Args:
        state: The arbiter's state.
        instance_id: This instance's ID.
        has_peer: Whether this node has seen another instance in its membership. That confirms the
            node until the arbiter has a list of members, which a new cluster lacks for a moment.
    """
    addresses = {
        name: Address(
            name, ip.floating_ip, ip.ip, observed=Ec2Observation(is_foreign=ip.observed.is_foreign)
        )
        for name, ip in state.addresses.items()
    }
    # Every change of the result repeats the dry run, which the restart of a peer must not cause.
    nodes = {
        node_id: replace(node.without_events(), registered_incarnation=0)
        for node_id, node in state.nodes.items()
    }
    members = state.membership.members or ((instance_id,) if has_peer else ())
    return ClusterState("", 0, nodes, addresses, membership=Membership(members))
