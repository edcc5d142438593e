"""Pure functions that determine the contents and timing of this node's reports.

`eip_agent.heartbeat` sends the reports to the arbiter, the service that moves floating IPs.

Terms:
    holder: The node to which the arbiter has assigned a floating IP.
    claim: A node's request for a floating IP. An IP is contested if a node other than its holder
        claims it.
    observed resource: A resource that does not use this project's OCF resource agent. The agent
        learns its state only by polling Pacemaker.
    suspect: A peer with which this node has lost contact.
    placement: A prediction by Pacemaker's scheduler of where a resource could run.
"""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Mapping

from eip_contract.report import MissingService, NodeReport, ReasonCode, ResourceState
from eip_contract.service import MAX_SERVICE_ENTRIES, ServiceStatus, keep_valid_name
from eip_contract.state import SETTLED, AddressStatus
from eip_contract.validation import NAME_PATTERN, SUBJECT_PATTERN

from eip_agent.node_state import NEVER, NodeState, Placement
from eip_agent.ownership import (
    MANAGED_STATES,
    SETTLED_STATES,
    get_resource_state,
    is_running_on_holder,
    is_view_current,
)
from eip_agent.timing import (
    CLAIM_INTERVAL_SECONDS,
    FAST_REPORT_INTERVAL_SECONDS,
    REPORT_INTERVAL_SECONDS,
    STATUS_POLL_SECONDS,
)

NEW_CLAIM_SECONDS = 30.0
"""Up to this age, a pending claim is repeated every `CLAIM_INTERVAL_SECONDS`."""
RECENT_CLAIM_SECONDS = 300.0
"""Up to this age, a pending claim is repeated at least every `FAST_REPORT_INTERVAL_SECONDS`."""
DELIVERY_SECONDS = 3.0
"""The time allowed for a report to reach the arbiter. Delivery usually takes under 0.5 seconds."""
PLACEMENT_MAX_AGE_SECONDS = 600.0
"""How long a prediction of Pacemaker's scheduler stays valid after it was last confirmed."""
_MAX_TEXT_LENGTH = 120


def list_pending_claims(snapshot: NodeState, states: Mapping[str, str]) -> tuple[str, ...]:
    """Return the resources that wait for their floating IP on this node.

    A starting resource always counts. A started resource counts if it still needs the arbiter to
    assign the IP. `states` maps each resource's name to its state on this node.
    """
    return tuple(
        resource
        for resource, state in sorted(states.items())
        if state == "starting"
        or (state == "started" and not _is_claim_unnecessary(snapshot, resource))
    )


def _is_claim_unnecessary(snapshot: NodeState, resource: str) -> bool:
    """Return True if a resource that runs here has no need to ask the arbiter for its IP."""
    address = snapshot.get_address(resource)
    if address is None or address.holder is None:
        return False
    if address.holder == snapshot.instance_id:
        return True
    # The IP is assigned to another node. That is fine for a clone that runs on both nodes and does
    # not use `ocf:eip-arbiter:eip`. Only resources of that type appear in `last_actions`.
    return resource not in snapshot.last_actions and is_running_here_and_on_holder(
        snapshot, resource, address
    )


def is_running_here_and_on_holder(
    snapshot: NodeState, resource: str, address: AddressStatus
) -> bool:
    """Return True if Pacemaker runs the resource both here and on the holder of its IP.

    The holder is the node to which the arbiter has assigned the IP. It must be a reachable peer.
    For a clone that does not use `ocf:eip-arbiter:eip`, running on both nodes is normal and does
    not indicate split-brain.
    """
    running_on = snapshot.resources.running_on.get(resource, frozenset())
    return snapshot.node_name in running_on and is_running_on_holder(snapshot, resource, address)


def list_health_failures(snapshot: NodeState) -> tuple[str, ...]:
    """Return why Pacemaker considers this node unhealthy, even if it runs resources here anyway.

    The result is empty if the last cluster poll failed, because the data is then outdated.
    """
    return () if snapshot.errors.cluster_poll else snapshot.pacemaker.health_problems


def get_fencing_states(snapshot: NodeState) -> Mapping[str, str]:
    """Return `NodeReport.fencing`, which is empty if Pacemaker's view is unavailable."""
    return snapshot.history.fencing.states if snapshot.pacemaker.state in SETTLED_STATES else {}


def choose_report_interval(
    snapshot: NodeState,
    suspects: frozenset[str],
    pending_claims: tuple[str, ...],
    claim_age_seconds: float = 0.0,
) -> float:
    """Return the number of seconds until the next report, assuming that nothing changes.

    `suspects` names the peers with which this node has lost contact. `pending_claims` lists the
    resources that wait for their floating IP. `claim_age_seconds` is the shortest of those waits.
    """
    # Report most often while a new claim is waiting for the arbiter's decision.
    if pending_claims and claim_age_seconds < NEW_CLAIM_SECONDS:
        return CLAIM_INTERVAL_SECONDS
    if pending_claims and claim_age_seconds < RECENT_CLAIM_SECONDS:
        return FAST_REPORT_INTERVAL_SECONDS
    # A node that cannot poll the cluster may be in a partition without knowing it. The arbiter then
    # expects a report every second as proof that the node is alive.
    has_poll_error = snapshot.errors.cluster_poll or snapshot.corosync.query_failed
    is_state_uncertain = snapshot.pacemaker.state in ("unknown", "pending") or has_poll_error
    # A resource is in `pending_cleanups` if this daemon made one of its actions fail, for example
    # because the arbiter refused a start. If such a resource runs nowhere, report often. The reason
    # for the refusal can end at any time, but the arbiter decides again only when it gets a report.
    is_resource_down = any(
        _is_stopped_everywhere(snapshot, name) for name in snapshot.pending_cleanups
    )
    if _has_contested_or_moving_ip(snapshot) or is_state_uncertain or is_resource_down:
        return FAST_REPORT_INTERVAL_SECONDS
    return FAST_REPORT_INTERVAL_SECONDS if suspects else REPORT_INTERVAL_SECONDS


def is_urgent(snapshot: NodeState, report: NodeReport) -> bool:
    """Return True if this report can decide which node gets a floating IP."""
    # A release means that a resource has stopped here, so another node may take its IP.
    is_release = report.cause == "release"
    return (
        report.opens_challenge  # A peer is lost, or a resource waits for its floating IP.
        or is_release
        or _has_contested_or_moving_ip(snapshot)
    )


def _has_contested_or_moving_ip(snapshot: NodeState) -> bool:
    """Return True if a floating IP that is assigned to this node is contested or moving.

    An IP is contested if another node requests it too. An IP is moving until the arbiter has
    finished moving it here. Each report makes the arbiter resume an unfinished move.

    A move is ignored while the resource is stopped on this node, because the resource can stay
    stopped indefinitely.
    """

    def is_waiting_for_start(address: AddressStatus) -> bool:
        is_running = get_resource_state(snapshot, address.resource) in ("starting", "started")
        # `target_stopped` means that the arbiter last saw the resource stopped on this node.
        return address.target_stopped and not is_running

    addresses = snapshot.arbiter.status.addresses.values() if snapshot.arbiter.status else ()
    return any(
        address.is_contested or (address.phase != SETTLED and not is_waiting_for_start(address))
        for address in addresses
        if address.holder == snapshot.instance_id
    )


def is_arbiter_receiving(snapshot: NodeState) -> bool:
    """Return True if the arbiter's status has recently shown a new report from this node."""
    # Allow time for the next report to become due, for its delivery, and for the next status poll.
    round_trip_seconds = REPORT_INTERVAL_SECONDS + DELIVERY_SECONDS + STATUS_POLL_SECONDS
    seen_at = snapshot.arbiter.report_seen_at.get(snapshot.instance_id, NEVER)
    return snapshot.now - seen_at < round_trip_seconds


def is_report_undelivered(snapshot: NodeState, report: NodeReport, accepted_at: float) -> bool:
    """Return True if AWS accepted a report, but the report did not reach the arbiter in time.

    `accepted_at` is a monotonic time. The result is False for an instance that is not registered
    with the arbiter, because the arbiter never stores the reports of such an instance.
    """
    # The `(incarnation, seq)` of the newest report that the arbiter has stored for this node.
    stored_number = snapshot.own_node.last_report
    # Only a status that was read after the delivery deadline can show that the report is missing.
    is_delivery_due = snapshot.arbiter.read_at > accepted_at + DELIVERY_SECONDS
    return (
        stored_number is not None
        and is_delivery_due
        and stored_number < (report.incarnation, report.seq)
    )


def _is_stopped_everywhere(snapshot: NodeState, resource: str) -> bool:
    """Return True if Pacemaker shows that the resource runs on no node.

    Pacemaker's view is trusted only while this node is online, in standby mode or in maintenance
    mode (`SETTLED_STATES`).
    """
    return snapshot.pacemaker.state in SETTLED_STATES and not snapshot.resources.running_on.get(
        resource
    )


def find_shared_group(snapshot: NodeState, resource: str) -> str:
    """Return the name of the Pacemaker group or clone that contains the resource.

    Return "" unless the daemon also reports on another resource in that group or clone.
    """
    # `top_level` maps each reported resource to its outermost group or clone. A resource without a
    # parent maps to itself.
    top_level = snapshot.resources.top_level
    members = [name for name, group in top_level.items() if group == top_level.get(resource)]
    if len(members) <= 1:
        return ""
    # Pacemaker allows group names that are invalid in a report. Identify such a group by the member
    # name that sorts first.
    return top_level[resource] if NAME_PATTERN.match(top_level[resource]) else min(members)


def to_report_text(message: str) -> str:
    """Restrict a message to printable ASCII and to the length that a node report allows."""
    text = re.sub(r"[^\x20-\x7e]", "?", message)
    return text if len(text) <= _MAX_TEXT_LENGTH else f"{text[: _MAX_TEXT_LENGTH - 3]}..."


def describe_resource(snapshot: NodeState, resource: str, state: ResourceState) -> ResourceState:
    """Return a report's entry with the observed service and the scheduler's prediction added."""
    service, placement = snapshot.services.get(resource), get_placement(snapshot, resource)
    code, message, subject = placement.reason_code, placement.reason, placement.reason_subject
    is_inactive = state.state not in ("starting", "started")
    if snapshot.pacemaker.state in SETTLED_STATES and is_inactive:
        if service.inactive_reason and not snapshot.services.error:
            placement, (code, message, subject) = Placement(False, ""), service.inactive_reason
        elif state.state != "unknown" and placement.could_run is not False:
            # The prediction may predate the stop. Replace only its explanation.
            code, message = snapshot.poll.stop_reasons.get(resource, (code, message))
    status = describe_service(snapshot, resource, is_started=state.state == "started")
    missing = service.missing if snapshot.pacemaker.state in MANAGED_STATES else None
    has_run = resource in snapshot.last_actions or resource in snapshot.history.fully_started_at
    if status is None and not (missing and missing.is_fault):
        missing = MissingService(resource, "unknown") if state.state == "started" else None
    # Operators often disable a service before they stop Pacemaker, which remains planned work.
    reason = service.inactive_reason
    was_disabled = reason and reason.code is ReasonCode.RESOURCE_DISABLED
    if was_disabled and is_inactive and snapshot.pacemaker.state not in SETTLED_STATES:
        status = ServiceStatus(is_disabled=True)
    return dataclasses.replace(
        state,
        could_run=placement.could_run,
        next_node=placement.next_node,
        reason=to_report_text(message),
        reason_code=code,
        reason_subject=subject if SUBJECT_PATTERN.match(subject) else "",
        missing_service=missing,
        service=status,
        never_started=state.state == "unknown" and not has_run,
        starts_before_promotion=service.starts_before_promotion,
        lacks_merge_settings=service.lacks_merge_settings,
        inherits_block=service.inherits_block,
    )


def describe_service(
    snapshot: NodeState, resource: str, *, is_started: bool = True
) -> ServiceStatus | None:
    """Return `ResourceState.service`, or None if the last poll or its evaluation has failed."""
    service = snapshot.services.get(resource)
    if not (service.status and is_view_current(snapshot)) or snapshot.services.error:
        return None
    since, names = service.interrupted_since, tuple(filter(keep_valid_name, service.parts))
    return dataclasses.replace(
        service.status,
        resources=names[:MAX_SERVICE_ENTRIES] if is_started else (),
        interrupted_for_ms=0 if since is None else max(1, int((snapshot.now - since) * 1000)),
    )


def get_placement(snapshot: NodeState, resource: str) -> Placement:
    """Return the scheduler's prediction, or an unknown one if it is missing or outdated.

    A prediction is outdated if it has expired, or if the last poll does not confirm its reason.
    That matters most for a missing or disabled resource, because the arbiter then sends no alert.
    """
    placement, state = snapshot.forecast.placements.get(resource), snapshot.pacemaker.state
    is_expired = snapshot.now - snapshot.forecast.checked_at > PLACEMENT_MAX_AGE_SECONDS
    if placement is None or is_expired or state not in SETTLED_STATES:
        return Placement()
    was_healthy = not snapshot.forecast.health_problems
    if placement.could_run and was_healthy and snapshot.pacemaker.health_problems:
        return Placement()  # The arbiter would conclude that Pacemaker tolerates the red health.
    code, observed = placement.reason_code, snapshot.services.get(resource).inactive_reason
    if code in (ReasonCode.RESOURCE_MISSING, ReasonCode.RESOURCE_DISABLED):
        is_confirmed = observed and observed.code is code and not snapshot.services.error
        return placement if is_confirmed else Placement()
    modes = ReasonCode.NODE_STANDBY, ReasonCode.NODE_MAINTENANCE, ReasonCode.MAINTENANCE_MODE
    return Placement() if code in modes and state == "online" else placement


def extract_significant_fields(report: NodeReport) -> tuple[object, ...]:
    """Return the fields whose change triggers an immediate report.

    Counters, times and message texts are excluded. So are the steps of a service's recovery, which
    would add reports while a failover is in progress.
    """
    return (
        dataclasses.replace(report.pacemaker, dc=None),  # A DC election affects no floating IP.
        tuple(suspect.node_name for suspect in report.suspects),
        tuple(
            (name, dataclasses.replace(entry, for_ms=0, reason="", service=None))
            for name, entry in sorted(report.resources.items())
        ),
        tuple(
            service and (service.uninterrupted, service.resources, service.is_disabled)
            for service in (entry.service for entry in report.resources.values())
        ),
        report.pending_claims,  # The resources that wait for their floating IP.
        bool(report.health_failures),
        report.public_ips,
        _get_request_state(report),
        report.peers,
        tuple(report.fencing.items()),
        report.externally_managed,  # The resources whose IP is moved by another resource agent.
        report.next_report_within_ms,
    )


def classify_cause(previous: NodeReport | None, report: NodeReport) -> str:
    """Return the report's `cause`: the most important change since the previous report.

    `previous` is None for the agent's first report. The cause is "claim" if a resource has begun to
    wait for its floating IP (see `pending_claims`), and "release" if a resource has stopped.
    """
    if previous is None:
        return "claim" if report.pending_claims else "membership"
    if set(report.pending_claims) - set(previous.pending_claims):
        return "claim"
    running = ("started", "starting")
    for name, entry in report.resources.items():
        earlier = previous.resources.get(name)
        if earlier is not None and earlier.state in running and entry.state == "stopped":
            return "release"
    previous_suspects = {entry.node_name for entry in previous.suspects}
    # The remaining causes, most important first, each with whether it applies.
    checks = (
        ("operator", _get_request_state(report) != _get_request_state(previous)),
        ("membership", report.pacemaker != previous.pacemaker),
        ("membership", {entry.node_name for entry in report.suspects} != previous_suspects),
        ("resource", _get_resource_states(report) != _get_resource_states(previous)),
        ("health", bool(report.health_failures) != bool(previous.health_failures)),
        ("health", report.public_ips != previous.public_ips),
    )
    return next((name for name, changed in checks if changed), "heartbeat")


def _get_request_state(report: NodeReport) -> tuple[str, str] | None:
    """Return the ID and state of the operator's failover request, or None if there is none."""
    return (report.request.id, report.request.state) if report.request else None


def _get_resource_states(report: NodeReport) -> dict[str, str]:
    return {name: entry.state for name, entry in report.resources.items()}
