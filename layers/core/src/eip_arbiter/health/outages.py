"""Detect that the service of a floating IP is down.

`health.readiness` defines the terms.
"""

from __future__ import annotations

from dataclasses import dataclass

from eip_contract.report import OUTAGE_GRACE_MS, ReasonCode

from eip_arbiter.decision import liveness
from eip_arbiter.decision.context import RuleContext
from eip_arbiter.decision.models import Node
from eip_arbiter.health.models import Ec2Findings
from eip_arbiter.health.readiness import (
    format_pacemaker_reason,
    get_reported_resource,
    is_resource_uncreated,
    is_split_from_holder,
    list_reachable_reports,
    list_standby_nodes,
    not_ready_reason,
    unreachable_reason,
)
from eip_arbiter.text import format_age, sanitize

DESCRIBE_LAG_MS = 60_000
"""How long after a move EC2 and the instance metadata might still show the IP's old location."""


@dataclass(frozen=True, slots=True)
class Outage:
    """A period during which no node is serving a floating IP.

    Attributes:
        reason: Why the service is down.
        since_ms: When the outage began, in milliseconds since the epoch, or 0 if that is unknown.
        is_confirmed: False if the service might still be running on a node that cannot reach AWS.
    """

    reason: str
    since_ms: int
    is_confirmed: bool = True


def describe_switchover_blocker(context: RuleContext, target: Node) -> str | None:
    """Return why the holder cannot hand the service over to `target`, or None if it can.

    The holder must be healthy, in contact with the target, and serving every IP of the group.
    """
    holder = context.holder
    if holder is None:
        return f"no node has {context.address.ip}"
    if reason := unreachable_reason(context, holder) or context.cannot_start_reason(holder):
        return f"{holder.name} {reason}"
    if context.resource_state(holder) == "unknown":
        return f"{holder.name} does not report the state of {context.address.resource}"
    if is_split_from_holder(context, target):
        return f"{target.name} has lost contact with {holder.name}"
    outages = (find_outage(context.for_address(ip), Ec2Findings()) for ip in context.group)
    return next((outage.reason for outage in outages if outage), None)


def find_outage(context: RuleContext, findings: Ec2Findings) -> Outage | None:
    """Return the IP's current outage, or None if the IP is being served or might be.

    Missing information alone does not confirm an outage, because a holder might still be serving
    while its agent is not reporting or cannot query Pacemaker.
    """
    address, nodes = context.address, context.state.verified_nodes.values()
    serving = (_may_serve_without_grant(context, other) for other in list_standby_nodes(context))
    if is_resource_uncreated(context) or any(serving):
        return None
    nodes_with_ip = (node for node in nodes if node.interface_id == address.interface_id)
    node = context.location or next(nodes_with_ip, None)
    if node is None:
        unassigned = Outage(f"{address.ip} is not assigned to any node", address.changed_at_ms)
        # No node has the IP. If the IP is on a network interface outside the cluster, it might be
        # served there, so only an IP without any interface counts as an outage.
        return None if address.interface_id else unassigned
    # While a cluster is being migrated to the arbiter, the cluster is paused and its previous
    # resource agent still moves the IP. The IP has no holder then, which is not an outage.
    if context.holder is None and context.is_paused:
        return None
    outage = _find_node_outage(context, node) or find_address_outage(context, findings)
    return outage or _find_service_outage(context, node)


def _may_serve_without_grant(context: RuleContext, node: Node) -> bool:
    """Return True if both the service and the IP might be on this standby node.

    An operator might have moved both manually. Another resource agent moves the IP with each start,
    even if the arbiter does not record the move, as during a pause.
    """
    report, address = node.report, context.address
    if report is None:
        return False
    if address.resource in report.externally_managed and not context.is_fresh(node):
        # The other resource agent works without reports, as long as the node is in Corosync.
        is_member = any(node.name in peer.members for peer in list_reachable_reports(context))
        return is_member and not (context.holder and context.is_claiming(context.holder))
    # Shortly after a move, the previous holder's instance metadata might still show the IP. A
    # report from that period is therefore no evidence of a manual move.
    is_current = report.sent_at_ms - address.changed_at_ms >= DESCRIBE_LAG_MS
    is_in_metadata = is_current and address.ip in (report.public_ips or ())
    has_ip = is_in_metadata or address.resource in report.externally_managed
    is_running = context.resource_state(node) == "started"
    return has_ip and is_running and not unreachable_reason(context, node)


def _find_node_outage(context: RuleContext, node: Node) -> Outage | None:
    """Return an outage if `node` appears to be down, or else None.

    `node` is the node that has the IP. The outage is unconfirmed if the node is unreachable and no
    peer is able to report whether the node is still in Corosync.
    """
    reason = unreachable_reason(context, node)
    since_ms = node.report.sent_at_ms if node.report else 0
    # Two cases need no evidence from peers. A reachable node has no outage, and a node that EC2
    # shows as shutting down or off has a confirmed outage.
    if reason is None or liveness.shutdown_state(node):
        return Outage(f"{node.name} {reason}", since_ms) if reason else None
    reports = list_reachable_reports(context)
    peer_reports = [
        report for report in reports if report.pacemaker_state not in ("offline", "unknown")
    ]
    # If a peer still sees the node in Corosync, the node is alive and only its reports are missing.
    # That is not an outage.
    if any(node.name in peer.members and node.name not in peer.suspects for peer in peer_reports):
        return None
    # A peer loses contact with the node if the node has died, but also in a split-brain. In a
    # split-brain, the node is alive and reports again within `challenge_timeout_ms`. There is
    # therefore no outage yet if a peer lost contact less than that time ago. The wait is skipped if
    # the node's report is already overdue. `suspects` holds the milliseconds since the loss of
    # contact, and the default makes the comparison false for a peer that does not suspect the node.
    wait_ms = context.policy.challenge_timeout_ms if context.is_fresh(node) else 0
    if any(peer.suspects.get(node.name, wait_ms) < wait_ms for peer in peer_reports):
        return None
    # The node probably kept serving for some time after its last report, and counting that time
    # would make a normal failover look slow. The node had certainly failed when a peer lost contact
    # with it, or when its next report was due.
    witnesses = [peer for peer in peer_reports if node.name in peer.suspects]
    if node.report and witnesses:
        lost_at_ms = min(peer.sent_at_ms - peer.suspects[node.name] for peer in witnesses)
        since_ms = max(since_ms, min(lost_at_ms, since_ms + node.report.next_report_within_ms))
    return Outage(f"{node.name} {reason}", since_ms, is_confirmed=bool(peer_reports))


def find_address_outage(context: RuleContext, findings: Ec2Findings) -> Outage | None:
    """Return an outage if the IP is not on the node that should serve it, or else None."""
    address = context.address
    ip, holder_name = address.ip, context.node_name(address.holder)
    report = context.holder.report if context.holder else None
    # Instance metadata shows Elastic IPs, but not overlay IPs, which reach the node through route
    # tables. An overlay IP has no `private_ip_index`. `metadata_ips` is None if the metadata is
    # unavailable or cannot show this IP.
    metadata_ips = report.public_ips if report and address.private_ip_index is not None else None
    # Findings from before the IP's last change are out of date, so only later findings count.
    is_misplaced = findings.wrong_location and findings.at_ms >= address.changed_at_ms
    if context.move_blocked_by:
        # The move is waiting because its target is not running the service. That is an outage only
        # if traffic already goes to the target. Traffic can go there if an earlier EC2 call timed
        # out but succeeded, or if the call changed only some of the routes.
        has_moved = context.location is context.holder or is_misplaced
        reason = f"traffic for {ip} goes to {holder_name}, which is not running {address.resource}"
        return Outage(reason, 0) if has_moved else None
    if context.is_moving and ip not in (metadata_ips or ()):
        failure = "refused to move" if address.is_denied else "has not moved"
        suffix = " because of API rate limiting" if address.throttled else ""
        if code := findings.dry_run_errors.get(address.holder or ""):
            suffix = f": {sanitize(code)}"
        return Outage(f"EC2 {failure} {ip} to {holder_name}{suffix}", address.changed_at_ms)
    reason = f"{ip} was moved away from {holder_name} outside the arbiter"
    if is_misplaced:
        age = format_age(context.now_ms - findings.at_ms)
        return Outage(f"{reason}: EC2 showed it {findings.wrong_location} {age}", 0)
    # An IP that is missing from the holder's metadata is an outage only if the metadata can be
    # trusted. First, the metadata must have had time to update since the last move. Second,
    # `false_drift_count` must be 0. That field counts the consecutive times that the metadata
    # lacked the IP although EC2 had the IP on the holder.
    is_current = report is not None and report.sent_at_ms - address.changed_at_ms >= DESCRIBE_LAG_MS
    is_missing = metadata_ips is not None and ip not in metadata_ips
    return (
        Outage(reason, 0) if is_missing and is_current and not address.false_drift_count else None
    )


def _find_service_outage(context: RuleContext, node: Node) -> Outage | None:
    """Return an outage if `node` reports that the service is not running, or else None.

    `node` is the node that has the IP.
    """
    reported, resource = get_reported_resource(context, node), context.address.resource
    is_unconfigured = reported.reason_code is ReasonCode.RESOURCE_MISSING
    if node.report is None or unreachable_reason(context, node) or is_unconfigured:
        return None
    # `for_ms` is how long the resource had been in its state when the report was sent. The outage
    # on this node cannot have begun before the IP's last change.
    since_ms = max(node.report.sent_at_ms - reported.for_ms, context.address.changed_at_ms)
    if reported.state == "starting":
        return Outage(f"{node.name} is starting {resource}", since_ms)
    if reported.state in ("stopped", "failed"):
        reason = not_ready_reason(context, node) or f"is not running {resource}"
        return Outage(f"{node.name} {reason}", since_ms)
    if reported.state == "started" and (missing := reported.missing_service) and missing.is_fault:
        # The agent has already waited for the grace period before it reported the fault.
        since_ms = max(since_ms, node.report.sent_at_ms - OUTAGE_GRACE_MS)
        verb = "has" if missing.state == "failed" else "is"
        fact = f"{sanitize(missing.resource)} {verb} {missing.state} there"
        suffix = format_pacemaker_reason(reported) if reported.could_run is False else ""
        return Outage(f"{node.name} has the floating IP, but {fact}{suffix}", since_ms)
    return None
