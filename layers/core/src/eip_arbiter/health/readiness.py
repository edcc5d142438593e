"""Predict whether a failover of one floating IP would work now.

`check_readiness` is the entry point. The functions take a `RuleContext`, which holds the cluster
state, the IP and the current time. Some also take the `Ec2Findings` from the last check of EC2.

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
from dataclasses import dataclass, field, replace

from eip_contract.reply import SPLIT_BRAIN
from eip_contract.report import ReasonCode, ResourceState
from eip_contract.validation import SUBJECT_PATTERN

from eip_arbiter.decision import liveness
from eip_arbiter.decision.context import RuleContext
from eip_arbiter.decision.models import LastReport, Node
from eip_arbiter.health.models import Ec2Findings
from eip_arbiter.text import join_names, quote_untrusted, sanitize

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
UNMET_REQUIREMENTS = (ReasonCode.AGENT_MISSING, ReasonCode.INTERFACE_MISSING)
"""The faults of a node that its agent detects before Pacemaker does."""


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
        or context.cannot_start_reason(node)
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


def find_witness_of_lost_aws(context: RuleContext, node: Node) -> str | None:
    """Return the name of a peer that sees the agent of a silent node failing to reach AWS."""
    if context.is_fresh(node) or liveness.shutdown_state(node):
        return None
    peers = (peer for peer in list_reachable_reports(context) if node.name not in peer.suspects)
    return next((peer.node_name for peer in peers if node.name in peer.peers_without_aws), None)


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
    if reported.could_run is not False or _is_chosen_by_pacemaker(context, node):
        return None
    if (
        SUBJECT_PATTERN.match(failed := reported.failed_resource)
        and failed != context.address.resource
    ):
        return f"cannot run {context.address.resource}, because {failed} failed on {node.name}"
    return f"cannot run {context.address.resource}{format_pacemaker_reason(reported)}"


def _is_chosen_by_pacemaker(context: RuleContext, node: Node) -> bool:
    """Return True if the node claims the IP, or has stopped doing so only because of a split-brain.

    Pacemaker records a refused start as a failure, and so predicts that the node cannot run the
    resource. However, the node's agent clears that failure as soon as the holder fails.
    """
    return context.is_claiming(node) or was_refused_in_split_brain(context, node)


def was_refused_in_split_brain(context: RuleContext, node: Node) -> bool:
    """Return True if the node's failure is only a start that the arbiter has refused."""
    reported = get_reported_resource(context, node)
    failed = context.state.addresses.get(reported.reason_subject)
    reply = failed.replies.get(node.instance_id) if failed else None
    was_refused = reply is not None and reply.reason == SPLIT_BRAIN
    has_failed = reported.reason_code is ReasonCode.RESOURCE_FAILED
    return has_failed and was_refused


def format_pacemaker_reason(reported: ResourceState) -> str:
    """Return the reported explanation as a suffix for a message, or "" if there is none."""
    source = "its agent" if reported.reason_code in UNMET_REQUIREMENTS else "Pacemaker"
    return f": {source} reports {quote_untrusted(reported.reason)}" if reported.reason else ""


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


def is_excluded_on_purpose(context: RuleContext, node: Node, findings: Ec2Findings) -> bool:
    """Return True if the node has no fault that would keep it from running the service.

    If such a node cannot take over, the cause is configuration that is probably intentional, such
    as a Pacemaker constraint.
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
    if reported.could_run is False and reported.reason_code is None:
        return False
    has_failed = reported.reason_code in (ReasonCode.RESOURCE_FAILED, ReasonCode.START_RETRYING)
    return not (
        reported.state == "failed" or has_failed or reported.reason_code in UNMET_REQUIREMENTS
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
    return (is_external and not is_leaving) or is_resource_uncreated(context)


def is_resource_uncreated(context: RuleContext) -> bool:
    """Return True if the IP's resource does not exist yet. After a grant, it counts as deleted."""
    nodes = filter(context.is_fresh, context.state.verified_nodes.values())
    return not (context.address.rule or context.holder) and any(
        get_reported_resource(context, node).reason_code is ReasonCode.RESOURCE_MISSING
        # Setup creates the resource in maintenance mode, so it cannot start until that mode ends.
        or (node.report and node.report.pacemaker_state == "maintenance")
        for node in nodes
    )


def check_readiness(context: RuleContext, findings: Ec2Findings) -> Readiness:
    """Predict whether the IP would fail over if its holder failed now."""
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
        predicted = node.name if _is_chosen_by_pacemaker(context, node) else reported.next_node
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
