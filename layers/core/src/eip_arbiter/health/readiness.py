"""Failover readiness and outage detection for one floating IP.

`check_readiness` predicts whether a failover would work now, and `find_outage` determines whether
the service is down. `health.problems` turns both results into problems. The functions take a
`RuleContext`, which holds the cluster state, the IP and the current time, and some also take the
`Ec2Findings` from the last periodic check of EC2.

Terms:

- The *holder* is the node that the arbiter has assigned the IP to. During a move, it is the move's
  target. Every other node is a *standby node*.
- The *resource* is the Pacemaker resource that represents the IP.
- A node *claims* the IP by reporting that Pacemaker is starting or running the resource there.
- A node *suspects* a peer after it loses contact with that peer in Corosync.
- A *failover request* is an operator's request to move the service to a specific node.
- A *dry run* asks EC2 whether a move of the IP to a node would be allowed, without moving the IP.

A node's report includes two predictions by Pacemaker, each of which is None if it is unknown:

- `could_run` is True if Pacemaker would run the resource on this node in a failover, and False if
  it would not.
- `next_node` names the node that would run the resource if the holder failed. It is "" if no node
  would run the resource.

Functions whose names end in `_reason` return a phrase that follows a node's name in a message, such
as "is in standby mode".
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

from eip_contract.report import OUTAGE_GRACE_MS, ReasonCode, ResourceState
from eip_contract.validation import SUBJECT_PATTERN

from eip_arbiter.decision import liveness, rules
from eip_arbiter.decision.context import RuleContext
from eip_arbiter.decision.models import LastReport, Node
from eip_arbiter.health.models import Ec2Findings
from eip_arbiter.ports import TAG_CLUSTER, UNAUTHORIZED
from eip_arbiter.text import defang_links, format_age, join_names, quote_untrusted, sanitize

DESCRIBE_LAG_MS = 60_000
"""How long after a move EC2 and the instance metadata might still show the IP's old location."""
OVERRIDDEN_BY_FORCE = frozenset(
    {
        ReasonCode.BANNED_BY_COMMAND,
        ReasonCode.DEPENDENCY_BANNED_BY_COMMAND,
        ReasonCode.NODE_STANDBY,
        ReasonCode.RESOURCE_FAILED,
        ReasonCode.START_RETRYING,
    }
)
"""The reason codes that a forced failover can override. Each explains why a resource cannot run."""
_CLEAR_BAN = (
    "resource {subject} is banned from {node}",
    "crm_resource --clear --resource {subject} --node {node_argument}",
)
_REPAIRS: Mapping[ReasonCode | None, tuple[str, str]] = {
    ReasonCode.RESOURCE_FAILED: (
        "resource {subject} failed on {node}",
        "crm_resource --cleanup --resource {subject}",
    ),
    ReasonCode.BANNED_BY_COMMAND: _CLEAR_BAN,
    ReasonCode.DEPENDENCY_BANNED_BY_COMMAND: _CLEAR_BAN,
    ReasonCode.BANNED_BY_CONSTRAINT: (
        "delete the constraint if it is unintended (with crmsh: crm configure delete {subject})",
        "pcs constraint delete {subject}",
    ),
    ReasonCode.RESOURCE_BLOCKED: (
        "stop the blocked resource manually first",
        "crm_resource --cleanup",
    ),
    ReasonCode.MAINTENANCE_MODE: (
        "end maintenance mode when the work is finished",
        "crm_attribute --name maintenance-mode --delete",
    ),
    ReasonCode.NODE_MAINTENANCE: (
        "end the maintenance of {node} when the work is finished",
        "crm_attribute --node {node_argument} --name maintenance --delete",
    ),
}
"""Templates for the advice and the command, for each reason code that has a known fix.

Pacemaker's own tools are preferred, because a cluster has either pcs or crmsh.
"""


class Repair(NamedTuple):
    """A fix that the API function cannot apply, so that an operator must run it in a shell.

    Attributes:
        advice: Sentences that state where to run the command, or which IAM permission it needs.
        command: The shell command.
        needs_region: True for an `aws` command, which does not have its `--region` option yet.
    """

    advice: str
    command: str
    needs_region: bool = False


@dataclass(frozen=True, slots=True)
class Readiness:
    """A prediction of whether a floating IP would fail over if its holder failed now.

    Attributes:
        verdict: "yes", "no" or "unknown".
        node_reasons: Why a standby node cannot take over, by instance ID. Each reason is a phrase
            that follows the node's name. Nodes that are ready have no entry.
        next_nodes: Each standby node's prediction of where Pacemaker would start the resource. The
            key is the name of the predicting node. The value is the name of the predicted node, or
            "" if the resource would not start.
        blocking_nodes: The instance IDs of the standby nodes that cause a verdict of "no".
        reason: An explanation of the verdict beyond `node_reasons`, or "" if there is none.
    """

    verdict: str = "yes"
    node_reasons: Mapping[str, str] = field(default_factory=dict)
    next_nodes: Mapping[str, str] = field(default_factory=dict)
    blocking_nodes: Collection[str] = ()
    reason: str = ""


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


# The condition of individual nodes.


def list_standby_nodes(context: RuleContext) -> list[Node]:
    """Return all cluster members except the IP's holder, sorted by name."""
    nodes = (node for node in context.state.verified_nodes.values() if node is not context.holder)
    return sorted(nodes, key=lambda node: (node.name, node.instance_id))


def list_reachable_reports(context: RuleContext) -> list[LastReport]:
    """Return the last report of each cluster member that is currently reachable."""
    nodes = context.state.verified_nodes.values()
    return [node.report for node in nodes if node.report and not unreachable_reason(context, node)]


def get_reported_resource(context: RuleContext, node: Node) -> ResourceState:
    """Return the status of the IP's resource from the node's last report.

    If the node has not reported on the resource, the result has the state "unknown" and a duration
    of 0.
    """
    resources = node.report.resources if node.report else {}
    return resources.get(context.address.resource, ResourceState("unknown", 0))


def get_holder_resource(context: RuleContext) -> ResourceState:
    """Return the status of the IP's resource on the holder, or "unknown" if it is unreachable."""
    if context.holder is None or unreachable_reason(context, context.holder):
        return ResourceState("unknown", 0)
    return get_reported_resource(context, context.holder)


def not_ready_reason(
    context: RuleContext, node: Node, findings: Ec2Findings | None = None
) -> str | None:
    """Return why the node is not ready to take over the IP, or None if it is ready.

    Moving the IP to a node can displace an Elastic IP that the node already has. The arbiter still
    fails over to such a node as a last resort, but the node counts as not ready, so that operators
    are warned. Failed EC2 dry runs are considered only if `findings` is given.
    """
    dry_run_error = findings.dry_run_errors.get(node.instance_id) if findings else None
    reason = (
        unreachable_reason(context, node)
        or context.unavailable_reason(node)
        or context.unsuitable_reason(node)
        or partitioned_reason(context, node)
        or cannot_run_reason(context, node)
        or context.cannot_take_over_reason(node)
    )
    if dry_run_error and not reason:
        return f"cannot get the floating IP: an EC2 dry run failed with {sanitize(dry_run_error)}"
    return reason


def unreachable_reason(context: RuleContext, node: Node) -> str | None:
    """Return why the node is considered unreachable, or None if it is reachable.

    A node is unreachable if its report is overdue, if EC2 shows it as shutting down or off, or if a
    peer has lost contact with it since its last report. The last condition detects a failure
    sooner, because a peer usually notices the failure before the node's next report is overdue.
    """
    if not context.is_fresh(node) or liveness.shutdown_state(node):
        return context.unavailable_reason(node)
    peer = liveness.find_suspecting_peer(context.state, node, context.now_ms)
    return f"has not reported since {peer.name} lost contact with it" if peer else None


def partitioned_reason(context: RuleContext, node: Node) -> str | None:
    """Return a reason if the node has lost both quorum and contact with the holder.

    The result is None if the node has quorum or can reach the holder. The result is also None if
    the holder is missing, is unreachable or lacks quorum itself.
    """
    holder = context.holder
    members = node.report.members if node.report else ()
    if holder is None or holder.name in members or unreachable_reason(context, holder):
        return None
    is_isolated = context.is_in_minority(node) and not context.is_in_minority(holder)
    return f"cannot reach {holder.name} and has no quorum" if is_isolated else None


def cannot_run_reason(context: RuleContext, node: Node) -> str | None:
    """Return a reason if Pacemaker would not run the IP's resource on the node, or else None."""
    reported = get_reported_resource(context, node)
    # A node that is already starting or running the resource can evidently run it.
    if reported.could_run is not False or context.is_claiming(node):
        return None
    return f"cannot run {context.address.resource}{format_pacemaker_reason(reported)}"


def format_pacemaker_reason(reported: ResourceState) -> str:
    """Return Pacemaker's explanation as a suffix for a message, or "" if there is none."""
    return f": Pacemaker reports {quote_untrusted(reported.reason)}" if reported.reason else ""


def is_split_from_holder(context: RuleContext, node: Node) -> bool:
    """Return True if the node is in a split-brain with the IP's holder.

    Such a node is still reporting, and acts as if it were allowed to run the service without the
    holder.
    """
    report, holder_name = node.report, context.node_name(context.address.holder)
    if report is None or unreachable_reason(context, node):
        return False
    has_lost_holder = holder_name not in report.members and report.pacemaker_state == "online"
    # The node is in a split-brain if the arbiter has already recorded its claim as one. A node that
    # has lost contact with the holder also counts, unless the node has lost quorum too, because
    # Pacemaker does not start the service without quorum.
    return node.instance_id == context.address.split_brain_claimant or (
        has_lost_holder and not partitioned_reason(context, node)
    )


def describe_switchover_blocker(context: RuleContext, target: Node) -> str | None:
    """Return why the holder cannot hand the service over to `target`, or None if it can.

    The holder must be healthy, in contact with the target, and serving every IP of the group.
    """
    holder = context.holder
    if holder is None:
        return f"no node has {context.address.ip}"
    if reason := unreachable_reason(context, holder) or context.unavailable_reason(holder):
        return f"{holder.name} {reason}"
    if context.resource_state(holder) == "unknown":
        return f"{holder.name} does not report the state of {context.address.resource}"
    if is_split_from_holder(context, target):
        return f"{target.name} has lost contact with {holder.name}"
    outages = (find_outage(context.for_address(ip), Ec2Findings()) for ip in context.group)
    return next((outage.reason for outage in outages if outage), None)


def is_excluded_on_purpose(context: RuleContext, node: Node, findings: Ec2Findings) -> bool:
    """Return True if the node has no fault that would keep it from running the service.

    If such a node cannot take over, the cause is configuration that is probably intentional, such
    as a tag or a Pacemaker constraint.
    """
    fault = (
        unreachable_reason(context, node)
        or partitioned_reason(context, node)
        or context.unavailable_reason(node)
    )
    if fault or node.instance_id in findings.dry_run_errors:
        return False
    reported = get_reported_resource(context, node)
    # If Pacemaker would not run the resource and the reason is unknown, the cause might be a
    # failure. Treat that case as a fault, so that the node's problem is not hidden.
    if reported.could_run is False and reported.reason_code in (None, ReasonCode.UNKNOWN):
        return False
    has_failed = reported.reason_code in (ReasonCode.RESOURCE_FAILED, ReasonCode.START_RETRYING)
    return not (reported.state == "failed" or has_failed)


def list_nodes_without_quorum_device(context: RuleContext) -> list[str]:
    """Return the sorted names of the nodes that are unable to use the quorum device.

    The quorum device is the arbiter's vote in Corosync. A node's report has a `ballot` only if the
    node uses the quorum device. The list is empty unless at least one reachable node uses the
    quorum device, has a peer and suspects no peer.
    """
    nodes = context.state.verified_nodes.values()
    reports = list_reachable_reports(context)
    if not any(
        report.ballot and len(report.members) > 1 and not report.suspects for report in reports
    ):
        return []
    return sorted(
        # A `ring` of 0 means that the node's agent cannot pass the vote on to Corosync.
        node.name
        for node in nodes
        if unreachable_reason(context, node) or not node.ballot.ring
    )


# Failover readiness.


def is_awaiting_setup(context: RuleContext) -> bool:
    """Return True if the cluster has joined, but `eip-agent setup` has not run for this IP.

    Either another resource agent still manages the IP, or its resource has not been created. A
    cluster that is leaving also uses another resource agent, but it needs no setup.
    """
    reports = list_reachable_reports(context)
    is_external = any(context.address.resource in report.externally_managed for report in reports)
    is_leaving = any(report.is_uninstalled for report in reports) or liveness.has_left(
        context.holder
    )
    return (is_external and not is_leaving) or _is_resource_uncreated(context)


def _is_resource_uncreated(context: RuleContext) -> bool:
    """Return True if the IP's resource does not exist yet. After a grant, it counts as deleted."""
    nodes = filter(context.is_fresh, context.state.verified_nodes.values())
    return not (context.address.rule or context.holder) and any(
        get_reported_resource(context, node).reason_code is ReasonCode.RESOURCE_MISSING
        # Setup creates the resource in maintenance mode, so it cannot start until that mode ends.
        or (node.report and node.report.pacemaker_state == "maintenance")
        for node in nodes
    )


def check_readiness(context: RuleContext, findings: Ec2Findings) -> Readiness:
    """Predict whether the IP would fail over if its holder failed now.

    The prediction ignores whether an operator has paused automatic failover.
    """
    standbys = list_standby_nodes(context)
    node_reasons = {
        node.instance_id: reason
        for node in standbys
        if (reason := not_ready_reason(context, node, findings))
    }
    ready = {node.name: node for node in standbys if node.instance_id not in node_reasons}
    next_nodes = _predict_next_nodes(context, ready)
    result = Readiness("no", node_reasons, next_nodes)
    if blocker := _describe_failover_blocker(context, findings):
        return replace(result, reason=blocker)
    if not ready:
        return replace(result, blocking_nodes=tuple(node_reasons))
    # Pacemaker chooses where the service starts. The failover therefore fails if any standby node
    # predicts that Pacemaker would choose a node that is not ready, or no node at all.
    if unusable := {reporter: name for reporter, name in next_nodes.items() if name not in ready}:
        blocking = [node.instance_id for node in standbys if node.name in unusable.values()]
        reporter = min(unusable)
        reason = _describe_bad_placement(context, reporter, unusable[reporter])
        return replace(result, blocking_nodes=blocking, reason=reason)
    # The verdict is "yes" only if there is a predicted node and every predicted node has reported
    # whether it could run the resource. Otherwise, the verdict is "unknown".
    targets = [ready[name] for name in next_nodes.values()]
    unconfirmed = [node for node in targets if not _has_prediction(context, node)]
    if not targets:
        unconfirmed = list(ready.values())
    reason = _describe_missing_prediction(context, unconfirmed[0]) if unconfirmed else ""
    if findings.describe_error:
        error = sanitize(findings.describe_error)
        reason = f"the location of the floating IP could not be read from EC2: {error}"
    return replace(result, verdict="unknown" if reason else "yes", reason=reason)


def _describe_failover_blocker(context: RuleContext, findings: Ec2Findings) -> str | None:
    """Return why a failover to any node would fail, or None if there is no such general reason."""
    address = context.address
    if findings.is_untagged:
        return f"{address.ip} has lost its eip-arbiter:cluster tag or was released"
    if unfinished := _describe_unfinished_move(context):
        return unfinished
    if not list_standby_nodes(context):
        return "the cluster has no other node"
    if context.holder is None:
        stay_reason = liveness.in_use_reason(context.state, address, context.now_ms)
        unrequested = f"have not requested {address.ip} yet, so the arbiter has not moved it"
        return f"the nodes {stay_reason or unrequested}"
    nodes = [node for node in context.state.verified_nodes.values() if context.is_fresh(node)]
    for node in nodes:
        # Reports identify peers by name, so the arbiter cannot distinguish two nodes that have the
        # same name. A duplicate name therefore counts as a blocker.
        instance_ids = sorted(other.instance_id for other in nodes if other.name == node.name)
        if len(instance_ids) > 1:
            return f"{join_names(instance_ids)} both report as {node.name}"
    return None


def _describe_unfinished_move(context: RuleContext) -> str | None:
    """Return why a move of the IP is waiting or overdue, or None if there is no such move."""
    address, target = context.address, context.node_name(context.address.holder)
    if node := context.move_blocked_by:
        return (
            f"the move to {target} is waiting, because {target} is not running {address.resource} "
            f"and {node.name} may be running it"
        )
    elapsed_ms = context.now_ms - address.changed_at_ms
    is_overdue = context.is_moving and elapsed_ms >= context.policy.move_timeout_ms
    return f"EC2 has not confirmed the move to {target}" if is_overdue else None


def _predict_next_nodes(context: RuleContext, ready: Mapping[str, Node]) -> dict[str, str]:
    """Return where each standby node expects Pacemaker to start the resource if the holder fails.

    The result maps the name of the reporting node to the name of the predicted node, or to "" if
    the resource would not start. `ready` contains the nodes that can take over, by name.
    """
    next_nodes = {}
    standbys = list_standby_nodes(context)
    ineligible = {node.name for node in standbys if context.ineligible_reason(node)}
    for node in standbys:
        if unreachable_reason(context, node) or partitioned_reason(context, node):
            continue
        reported = get_reported_resource(context, node)
        predicted = node.name if context.is_claiming(node) else reported.next_node
        # Use only a prediction that exists and does not name the holder. A prediction that names
        # the holder does not show what would happen if the holder failed.
        if predicted not in (None, context.node_name(context.address.holder)):
            # The arbiter never gives the IP to an ineligible node automatically. A start on such a
            # node fails, and Pacemaker then tries another node. Assume that Pacemaker ends up on
            # the ready node whose name sorts first.
            next_nodes[node.name] = (
                min(ready) if ready and predicted in ineligible else (predicted or "")
            )
    return next_nodes


def _has_prediction(context: RuleContext, node: Node) -> bool:
    """Return True if the node has reported whether Pacemaker could run the resource on it."""
    return context.is_claiming(node) or get_reported_resource(context, node).could_run is not None


def _describe_missing_prediction(context: RuleContext, node: Node) -> str:
    """Return a message that the node has not reported where Pacemaker would start the resource."""
    reported, resource = get_reported_resource(context, node), context.address.resource
    suffix = f": its agent reports {quote_untrusted(reported.reason)}" if reported.reason else ""
    return f"{node.name} has not yet reported where Pacemaker would start {resource}{suffix}"


def _describe_bad_placement(context: RuleContext, reporter: str, target: str) -> str:
    """Return a message that Pacemaker would start the resource on an unusable node, or not at all.

    `reporter` is the name of the node that made the prediction. `target` is the name of the
    predicted node, or "" if the resource would not start.
    """
    resource = context.address.resource
    if target:
        prediction = f"Pacemaker on {reporter} would start {resource} on {target}"
        return f"{prediction}, which cannot get the floating IP"
    node = next(node for node in list_standby_nodes(context) if node.name == reporter)
    reason = get_reported_resource(context, node).reason
    suffix = f": it reports {quote_untrusted(reason)}" if reason else ""
    return f"Pacemaker on {reporter} would not start {resource} on any node{suffix}"


# Outages and their remediation.


def find_outage(context: RuleContext, findings: Ec2Findings) -> Outage | None:
    """Return the IP's current outage, or None if the IP is being served or might be.

    Missing information alone does not confirm an outage, because a holder might still be serving
    while its agent is not reporting or cannot query Pacemaker.
    """
    address, nodes = context.address, context.state.verified_nodes.values()
    serving = (_may_serve_without_grant(context, other) for other in list_standby_nodes(context))
    if _is_resource_uncreated(context) or any(serving):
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
    outage = _find_node_outage(context, node) or _find_address_outage(context, findings)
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


def _find_address_outage(context: RuleContext, findings: Ec2Findings) -> Outage | None:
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
    is_running = reported.state == "started" and node.report.pacemaker_state == "online"
    if is_running and (missing := reported.missing_service) and missing.is_fault:
        # The agent has already waited for the grace period before it reported the fault.
        since_ms = max(since_ms, node.report.sent_at_ms - OUTAGE_GRACE_MS)
        verb = "has" if missing.state == "failed" else "is"
        fact = f"{sanitize(missing.resource)} {verb} {missing.state} there"
        suffix = format_pacemaker_reason(reported) if reported.could_run is False else ""
        advice = f". To find the cause, run crm_resource --why and crm_simulate -Ls on {node.name}"
        suffix += "" if _find_node_command(context, node) else advice
        return Outage(f"{node.name} has the floating IP, but {fact}{suffix}", since_ms)
    return None


def explain_no_takeover(context: RuleContext, readiness: Readiness) -> list[str]:
    """Return messages that explain why no standby node has taken over during an outage."""
    messages = []
    for node in list_standby_nodes(context):
        reason = readiness.node_reasons.get(node.instance_id)
        if _is_requesting_ip(context, node) and context.is_paused:
            reason = "cannot get the floating IP because the cluster is paused"
        elif context.is_claiming(node) and not reason:
            is_running = get_reported_resource(context, node).state == "started"
            reason = f"is {'running' if is_running else 'starting'} {context.address.resource}"
        messages += [f"{node.name} {reason}"] if reason else []
    # `readiness.reason` applies to the failover as a whole. It is added only if no move is in
    # progress, because during a move it would repeat the reason for the outage.
    has_general_reason = readiness.verdict == "no" and readiness.reason and not context.is_moving
    return [*messages, readiness.reason] if has_general_reason else messages


def suggest_remediation(context: RuleContext, findings: Ec2Findings) -> dict[str, Any]:
    """Return the API request that operators should send during an outage.

    The request omits the cluster ID. The action is "resume" or "failover" if that would end the
    outage, and "status" if recovery is already in progress. Otherwise it is "doctor", which runs
    diagnostics.
    """
    is_ip_misplaced = _find_address_outage(context, findings) is not None
    standbys = list_standby_nodes(context)
    is_ip_requested = any(_is_requesting_ip(context, node) for node in standbys)
    if context.is_paused and (is_ip_misplaced or is_ip_requested):
        return {"action": "resume"}
    nodes = [*standbys, context.holder] if context.holder else standbys
    is_starting = any(
        context.resource_state(node) == "starting" and not unreachable_reason(context, node)
        for node in nodes
    )
    if is_ip_misplaced or is_starting or context.request_address.request:
        return {"action": "doctor" if is_ip_misplaced else "status"}
    # If Pacemaker keeps the IP on a node without its service, the predictions omit the stopped
    # resource. Nothing then shows that a forced failover would start it.
    reported = get_holder_resource(context)
    if reported.missing_service and reported.could_run is not False:
        return {"action": "doctor"}
    # Sort the ready nodes first, because an operator might have excluded the others on purpose.
    nodes.sort(key=lambda node: bool(not_ready_reason(context, node)))
    target = next((node for node in nodes if _can_force_failover(context, node, findings)), None)
    if target is None:
        return {"action": "doctor"}
    # The target's name is used only if it is unique and has no dot. Otherwise, the instance ID is
    # used. Email and chat programs might display a name with a dot as a link.
    is_name_usable = len(context.state.find_nodes(target.name)) == 1 and "." not in target.name
    selector = {"resource": context.address.resource} if len(context.state.addresses) > 1 else {}
    name = target.name if is_name_usable else target.instance_id
    return {"action": "failover", "target": name, "force": True, **selector}


def _is_requesting_ip(context: RuleContext, node: Node) -> bool:
    """Return True if the node is reachable and needs the IP to start or run the service.

    A node also counts if its start failed and Pacemaker still bans the resource from the node
    because of that failure. The report's `claim` field stays set during such a ban.
    """
    return not unreachable_reason(context, node) and (
        context.is_claiming(node) or get_reported_resource(context, node).claim is not None
    )


def _can_force_failover(context: RuleContext, node: Node, findings: Ec2Findings) -> bool:
    """Return True if a forced failover to the node is safe to recommend and likely to work."""
    reported = get_reported_resource(context, node)
    if (
        unreachable_reason(context, node)
        or rules.target_refusal_reason(context, node, force=True)
        or (node.report and node.report.health_failures and not reported.could_run)
        or node.instance_id in findings.dry_run_errors
        or context.ineligible_reason(node)
        or context.displaced_elastic_ip(node)
        or rules.is_group_served_by(context, node)
    ):
        return False
    if reported.reason_code is None:
        # Without a reason code, recommend the node unless a prediction is negative. A `could_run`
        # of False rules out this node, and a `next_node` of "" rules out every node.
        return reported.could_run is not False and reported.next_node != ""
    return reported.reason_code in OVERRIDDEN_BY_FORCE


def find_outage_repair(
    context: RuleContext, findings: Ec2Findings, remediation: Mapping[str, Any]
) -> Repair | None:
    """Return the fix for the cause of an outage, or None if `remediation` is the best advice.

    `remediation` is the result of `suggest_remediation`. Removing the cause is preferred to a
    forced failover, because it overrides no safety rule.
    """
    if remediation["action"] not in ("doctor", "failover"):
        return None
    nodes = [context.holder] if context.holder else []
    # A repaired standby node would not get the IP during a pause, or while the IP is misplaced.
    if not (context.is_paused or _find_address_outage(context, findings)):
        nodes += [n for n in list_standby_nodes(context) if not context.ineligible_reason(n)]
    if "target" in remediation:
        # The target can serve soon, so do not wait for a boot or change any other standby node.
        preferred = (context.holder, *context.state.find_nodes(remediation["target"]))
        nodes = [n for n in nodes if n in preferred and not unreachable_reason(context, n)]
    # Online nodes come first, because an operator might be working on the others.
    nodes.sort(key=lambda node: bool(context.unavailable_reason(node)))
    return next(filter(None, (find_repair(context, node, findings) for node in nodes)), None)


def find_repair(context: RuleContext, node: Node, findings: Ec2Findings) -> Repair | None:
    """Return the fix for the fault that keeps a node from serving, or None if it is unknown."""
    if liveness.shutdown_state(node) in ("stopping", "stopped"):
        # If the whole cluster is off, one node alone would not get quorum.
        nodes = [node] if list_reachable_reports(context) else context.state.verified_nodes.values()
        ids = {n.instance_id for n in nodes if n is node or liveness.shutdown_state(n) == "stopped"}
        advice = "the suggested command needs the ec2:StartInstances permission"
        command = f"aws ec2 start-instances --instance-ids {' '.join(sorted(ids))}"
        return Repair(advice, command, needs_region=True)
    # A standby node gets no new dry run until its other faults are fixed. On the holder, the denied
    # move comes first, because it makes the start of the IP's resource fail.
    # An outage can be alerted before a dry run shows the error, so the usual error is assumed.
    assumed_error = UNAUTHORIZED if node is context.holder and context.address.is_denied else None
    is_denied = findings.dry_run_errors.get(node.instance_id, assumed_error) == UNAUTHORIZED
    # An overlay IP has no `private_ip_index`, and its permission does not depend on a node's tags.
    is_denied &= context.address.private_ip_index is not None
    if is_denied and (node is context.holder or not not_ready_reason(context, node)):
        advice = (
            "the arbiter is denied ec2:AssociateAddress, probably because of a missing tag or a "
            "service control policy. The suggested command needs the ec2:CreateTags permission"
        )
        tag = f"Key={TAG_CLUSTER},Value={context.state.cluster_id}"
        options = f"--tags {tag} --resources {node.instance_id} {node.interface_id}"
        return Repair(advice, f"aws ec2 create-tags {options}", needs_region=True)
    advice, command = _find_node_command(context, node) or ("", "")
    # The instance ID is included because a node chooses its own name.
    location = f"Run the suggested command as root on {node.name} ({node.instance_id})"
    return Repair(f"{advice}. {location}", command) if command else None


def _find_node_command(context: RuleContext, node: Node) -> tuple[str, str] | None:
    """Return advice and the command that fixes a node when run on it, or None if there is none.

    The node might be compromised. A command therefore contains no text from a report except names
    that a shell cannot interpret, that are not options, and that email does not turn into links.
    """
    if node.report is None or unreachable_reason(context, node):
        # A node that its peers have lost has more than a stopped agent.
        peers = [peer for peer in list_reachable_reports(context) if peer.members]
        is_lost = any(node.name in p.suspects or node.name not in p.members for p in peers)
        advice = "if the instance is running, its agent is stopped or cannot reach AWS"
        is_off = liveness.shutdown_state(node) or (node.report and is_lost)
        return None if is_off else (advice, "systemctl restart eip-agent")
    reported = get_reported_resource(context, node)
    # If a failure with on-fail=standby caused the standby mode, only a cleanup ends it.
    if node.report.pacemaker_state == "standby" and not reported.failed_resource:
        return "end standby mode when the node is ready", "crm_standby --delete"
    if node.report.pacemaker_state == "offline":
        return "start Pacemaker when the node is ready", "systemctl start pacemaker"
    code = ReasonCode.RESOURCE_FAILED if reported.failed_resource else reported.reason_code
    subject = reported.failed_resource or reported.reason_subject
    values = {"node": node.name}
    values["node_argument"] = "$(crm_node --name)" if "." in node.name else node.name
    if SUBJECT_PATTERN.match(subject) and defang_links(subject) == subject:
        values["subject"] = subject
    with suppress(KeyError):  # The code has no repair, or its repair needs a usable subject.
        advice, command = (template.format_map(values) for template in _REPAIRS[code])
        return advice, command
    # Only the operator knows which monitor sets the attribute. `crm_mon` hides health attributes.
    advice = "find the red health attribute, and repair the fault that its monitor detected"
    return (advice, "cibadmin --query | grep '#health'") if node.report.health_failures else None
