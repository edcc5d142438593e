"""What a report says and how soon it is sent: pure functions of one `NodeState`.

What a report says and how soon it is sent: pure functions of one `NodeState`.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping

from eip_contract.report import NodeReport, ResourceState
from eip_contract.state import SETTLED, AddressStatus
from eip_contract.validation import NAME_PATTERN
from eip_contract.vote import LEASE_MS, Ballot

from eip_agent.config import Settings
from eip_agent.ownership import SETTLED_STATES, get_resource_state, is_running_on_holder
from eip_agent.state import NEVER, VOTE_PENDING, NodeState

URGENT_SECONDS, PRESSING_SECONDS = 30.0, 300.0
"""How long a claim is repeated at the claim's cadence, and at the alert one: then it is no news."""

DELIVERY_SECONDS = 3.0
"""EventBridge and Lambda deliver within half a second as a rule."""

PLACEMENT_MAX_AGE_SECONDS = 600.0
"""For so long an answer of Pacemaker's scheduler counts after `outlook` last confirmed it."""


def list_pending_claims(snapshot: NodeState, states: Mapping[str, str]) -> tuple[str, ...]:
    """Resources that run or start here without our knowing that the address is ours."""
    return tuple(
        resource
        for resource, state in sorted(states.items())
        if state == "starting" or (state == "started" and not _held(snapshot, resource))
    )


def _held(snapshot: NodeState, resource: str) -> bool:
    """Whether the address is ours, or also served at its holder."""
    address = snapshot.get_address(resource)
    if address is None or address.holder is None:
        return False
    if address.holder == snapshot.instance_id:
        return True
    return resource not in snapshot.last_actions and is_running_here_and_on_holder(
        snapshot, resource, address
    )


def is_running_here_and_on_holder(
    snapshot: NodeState, resource: str, address: AddressStatus
) -> bool:
    """Whether Pacemaker runs a resource here and on the holder, both in its sight.

    Of one that is watched as it is, a clone that runs on every node, that is no split-brain.
    """
    running_on = snapshot.resources.running_on.get(resource, frozenset())
    return snapshot.node_name in running_on and is_running_on_holder(snapshot, resource, address)


def list_health_failures(snapshot: NodeState) -> tuple[str, ...]:
    """What makes this node unhealthy now; a view that only stands tells how it was.

    Whether bad health matters is Pacemaker's to say: by `allow-unhealthy-nodes`, or by a strategy
    that weighs it against a base, it may well run the service here, and then it needs its address.
    """
    found = () if snapshot.errors.cluster_poll else snapshot.pacemaker.health_failures
    is_tolerated = (
        snapshot.now - snapshot.readiness.checked_at <= PLACEMENT_MAX_AGE_SECONDS
        and found == snapshot.readiness.ignored_health_failures
    )
    return () if is_tolerated else found


def choose_report_interval(
    snapshot: NodeState,
    settings: Settings,
    suspects: frozenset[str],
    pending: tuple[str, ...],
    pending_seconds: float = 0.0,
) -> float:
    """How soon the next report follows when nothing changes.

    `pending_seconds` is for how long the youngest of the pending claims has stood as it is.
    """
    if snapshot.quorum_vote.state == VOTE_PENDING or (pending and pending_seconds < URGENT_SECONDS):
        return settings.claim_seconds
    if _needs_answer(snapshot) or (pending and pending_seconds < PRESSING_SECONDS):
        return settings.fast_report_seconds
    # Who cannot see a cut might answer calmly while the other side counts on an answer each second.
    unseen = snapshot.errors.cluster_poll or snapshot.corosync.query_failed
    troubled = snapshot.pacemaker.state in ("unknown", "pending") or unseen
    is_missed = any(_is_missed(snapshot, name) for name in snapshot.pending_cleanups)
    alert = suspects or _is_challenged(snapshot) or troubled or is_missed
    return settings.fast_report_seconds if alert else settings.report_seconds


def is_urgent(snapshot: NodeState, report: NodeReport) -> bool:
    """Whether an address may come, go or stay by this very report."""
    is_release = report.cause == "release"
    return (
        report.opens_challenge or is_release or _is_challenged(snapshot) or _needs_answer(snapshot)
    )


def _is_challenged(snapshot: NodeState) -> bool:
    """Return True if an address of this node is contested, or its move needs a report to resume.

    A move to a stopped node can wait indefinitely, so it is not urgent until the resource starts.
    """

    def is_waiting(address: AddressStatus) -> bool:
        is_running = get_resource_state(snapshot, address.resource) in ("starting", "started")
        return address.target_stopped and not is_running

    addresses = snapshot.arbiter.status.addresses.values() if snapshot.arbiter.status else ()
    return any(
        each.is_contested or (each.phase != SETTLED and not is_waiting(each))
        for each in addresses
        if each.holder == snapshot.instance_id
    )


def get_current_ballot(snapshot: NodeState) -> Ballot | None:
    """What the quorum device says; nothing once Corosync surely counts a silent one no more."""
    return (
        snapshot.quorum_vote.ballot
        if not snapshot.quorum_vote.ballot
        or snapshot.now - snapshot.quorum_vote.updated_at < LEASE_MS / 1000
        else Ballot()
    )


def _needs_answer(snapshot: NodeState) -> bool:
    said = get_current_ballot(snapshot)
    return said is not None and said.needs_vote and not said.keeps_vote


def is_arbiter_receiving(snapshot: NodeState, settings: Settings) -> bool:
    """Whether this node's reports have lately been seen to arrive in the state."""
    echo_seconds = settings.report_seconds + DELIVERY_SECONDS + settings.status_seconds
    return (
        snapshot.now - snapshot.arbiter.report_seen_at.get(snapshot.instance_id, NEVER)
        < echo_seconds
    )


def is_report_undelivered(snapshot: NodeState, report: NodeReport, taken_at: float) -> bool:
    """Whether a report that AWS took did not come to the state: it hangs on the way there.

    One of an instance that the state does not have never comes there.
    """
    known = snapshot.own_node.last_report
    was_read = snapshot.arbiter.read_at > taken_at + DELIVERY_SECONDS
    return known is not None and was_read and known < (report.incarnation, report.seq)


def _is_missed(snapshot: NodeState, resource: str) -> bool:
    """Whether a refused start may be all that keeps a resource, which runs nowhere, from running.

    What refused it may end at any time, and each report is what the control plane acts upon.
    """
    return snapshot.pacemaker.state in SETTLED_STATES and not snapshot.resources.running_on.get(
        resource
    )


def find_shared_group(snapshot: NodeState, resource: str) -> str:
    """Pacemaker's group around a resource, if another watched resource is in it too."""
    tops = snapshot.resources.top_level
    members = [name for name, top in tops.items() if top == tops.get(resource)]
    if len(members) <= 1:
        return ""
    # A report cannot carry every name that Pacemaker allows.
    return tops[resource] if NAME_PATTERN.match(tops[resource]) else min(members)


def with_placement(snapshot: NodeState, resource: str, state: ResourceState) -> ResourceState:
    """A resource's state with what Pacemaker's scheduler would make of it; nothing while unread.

    An answer is about the view that it came with: where that is no longer to be believed, none is.
    """
    chance = snapshot.readiness.placements.get(resource)
    old = snapshot.now - snapshot.readiness.checked_at > PLACEMENT_MAX_AGE_SECONDS
    if chance is None or old or snapshot.pacemaker.state not in SETTLED_STATES:
        return state
    return dataclasses.replace(
        state,
        could_run=chance.could_run,
        next_node=chance.next_node,
        reason=chance.reason,
        reason_code=chance.reason_code,
    )


def extract_significant_fields(report: NodeReport) -> tuple[object, ...]:
    """What of a report is worth telling at once: all but counters, times and messages."""
    return (
        dataclasses.replace(report.pacemaker, dc=None),  # an election alone decides nothing
        tuple(suspect.node_name for suspect in report.suspects),
        tuple(
            (name, dataclasses.replace(entry, for_ms=0, reason=""))
            for name, entry in sorted(report.resources.items())
        ),
        report.awaiting,
        bool(report.failing),
        report.public_ips,
        _order_state(report),
        report.peers,
        report.followed,
        report.ballot,
        report.next_report_within_ms,
    )


def classify_cause(before: NodeReport | None, report: NodeReport) -> str:
    """Why a report is sent, the weightiest change first."""
    if before is None:
        return "claim" if report.awaiting else "membership"
    if set(report.awaiting) - set(before.awaiting):
        return "claim"
    running = ("started", "starting")
    for name, entry in report.resources.items():
        earlier = before.resources.get(name)
        if earlier is not None and earlier.state in running and entry.state == "stopped":
            return "release"
    peers = {entry.node_name for entry in before.suspects}
    checks = (
        ("operator", _order_state(report) != _order_state(before)),
        ("membership", report.pacemaker != before.pacemaker),
        ("membership", {entry.node_name for entry in report.suspects} != peers),
        ("resource", _states(report) != _states(before)),
        ("health", bool(report.failing) != bool(before.failing)),
        ("health", report.public_ips != before.public_ips),
    )
    return next((name for name, changed in checks if changed), "heartbeat")


def _order_state(report: NodeReport) -> tuple[str, str] | None:
    return (report.request.id, report.request.state) if report.request else None


def _states(report: NodeReport) -> dict[str, str]:
    return {name: entry.state for name, entry in report.resources.items()}
