"""Determines whether a starting resource must wait for its floating IP. This module does no I/O.

A resource agent such as `awseip` ends its start only after the IP has moved, so the resources that
are ordered after it start with the IP. Its replacement, `node_agent/ocf/floating-ip`, keeps that
order by waiting for the daemon's *verdict*. The script limits the wait, and never fails because of
it.

A start must not wait in a partition whose other side keeps the IP. If the partitions merged during
that wait, Pacemaker would restart the service on the node that has the IP.
"""

from __future__ import annotations

import enum

from eip_contract.report import CLAIMING_STATES, EXCLUSIVE_QUORUM_MODES

from eip_agent.snapshot import DELIVERY_SECONDS, NEVER, Condition, Snapshot, Task, is_claim

_METADATA_LAG_SECONDS = 10.0
"""How long after a grant an IP in instance metadata might still be left over from before."""


class Verdict(enum.Enum):
    """What a start must do. The script reads the values.

    Attributes:
        WAIT: The IP can be expected on this node.
        MOVED: EC2 has confirmed the move, so only the parameter `api_delay` remains.
        GO: Instance metadata shows the IP, or waiting would not help.
    """

    WAIT = "wait"
    MOVED = "moved"
    GO = "go"


def list_verdicts(snapshot: Snapshot) -> dict[str, Verdict]:
    """Return the verdict for each followed resource, which must be ready before a start begins."""
    return {name: _decide(snapshot, name) for name in snapshot.settings.resources}


def _decide(snapshot: Snapshot, name: str) -> Verdict:
    address = snapshot.addresses.get(name)
    if address is None:
        is_unknown = snapshot.confirmed is None and _can_get_ip(snapshot)
        return Verdict.WAIT if is_unknown else Verdict.GO
    has_arrived = _has_arrived(snapshot, name)
    # Instance metadata keeps showing an IP for a moment after the IP has left.
    is_in_metadata = address.ip in (snapshot.public_ips or ())
    # If EC2's response is lost, the arbiter confirms the move only when it repeats the call.
    is_unconfirmed = snapshot.get_age(Condition.UNFINISHED, name) > _METADATA_LAG_SECONDS
    if is_in_metadata and (has_arrived or is_unconfirmed or not snapshot.is_arbiter_state_current):
        return Verdict.GO
    if has_arrived:
        return Verdict.MOVED
    is_denied = snapshot.is_holder(name) and address.decision.is_denied
    if is_denied or _is_holder_serving(snapshot, name):
        return Verdict.GO
    # A node that has lost its public IP cannot report, but a peer can report the start for it.
    can_see_witnessed_move = not address.is_overlay_ip and not _may_be_partitioned(snapshot)
    return Verdict.WAIT if _can_get_ip(snapshot) or can_see_witnessed_move else Verdict.GO


def _has_arrived(snapshot: Snapshot, name: str) -> bool:
    """Return True if the IP is known to be here, by evidence from after the start has begun."""
    own = snapshot.get_report(snapshot.identity.instance_id)
    is_current = bool(snapshot.is_arbiter_state_current and own and is_claim(own, name))
    return (is_current and snapshot.has_ip(name)) or snapshot.get_fallback(name).located_at > NEVER


def _can_get_ip(snapshot: Snapshot) -> bool:
    """Return False if this node is cut off from AWS, or has neither an arbiter nor a fallback."""
    if snapshot.errors[Task.DYNAMODB] and snapshot.errors[Task.EVENTBRIDGE]:
        return False
    return snapshot.settings.has_fallback or snapshot.silence_seconds < 2 * DELIVERY_SECONDS


def _may_be_partitioned(snapshot: Snapshot) -> bool:
    """Return True if an unreachable peer might run the service, and merge with this node later."""
    return bool(snapshot.lost_peers) and not _are_absent_peers_stopped(snapshot)


def _are_absent_peers_stopped(snapshot: Snapshot) -> bool:
    cluster = snapshot.cluster
    has_sole_quorum = cluster.quorate and cluster.quorum_mode in EXCLUSIVE_QUORUM_MODES
    return cluster.has_fencing or (has_sole_quorum and cluster.stops_without_quorum)


def _is_holder_serving(snapshot: Snapshot, name: str) -> bool:
    """Return True if another node has the IP, and runs the resource too."""
    if snapshot.is_holder(name):
        return False
    # Until a poll has seen this node's start, it may also have missed the holder's stop.
    if snapshot.get_state(name) in CLAIMING_STATES and snapshot.is_active_on_holder(name):
        return True
    report = snapshot.get_report(snapshot.get_holder(name))
    own = snapshot.get_report(snapshot.identity.instance_id)
    if not (report and own and is_claim(report, name)) or _are_absent_peers_stopped(snapshot):
        return False
    # A cluster manager that has started in a partition does not list its peers as lost.
    if not snapshot.lost_peers and report.node_name in snapshot.cluster.members:
        return False
    # A dead node's last report can also claim the IP, but it shows this node as reachable.
    node = snapshot.cluster.node_name
    has_lost_this_node = node not in report.members or node in report.suspects
    silence_seconds = (own.received_at_ms - report.received_at_ms) / 1000
    is_on_time = silence_seconds < report.next_report_within_ms / 1000 + DELIVERY_SECONDS
    return has_lost_this_node and is_on_time
