"""Explain why an outage continues, and suggest how to repair it or a node.

`health.readiness` defines the terms.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple

from eip_contract.fencing import FAILED
from eip_contract.service import INTERRUPTED_STATES

from eip_arbiter.decision import liveness, rules
from eip_arbiter.decision.context import RuleContext
from eip_arbiter.decision.models import Node
from eip_arbiter.health.models import Ec2Findings
from eip_arbiter.health.outages import Outage, find_address_outage
from eip_arbiter.health.readiness import (
    Readiness,
    get_current_failure,
    get_holder_resource,
    get_reported_resource,
    list_reachable_reports,
    list_standby_nodes,
    not_ready_reason,
    unreachable_reason,
)
from eip_arbiter.health.serving import is_recovering, observe_service
from eip_arbiter.health.waits import Wait, find_wait
from eip_arbiter.ports import TAG_CLUSTER, TAG_PRIVATE_IP_PREFIX, UNAUTHORIZED
from eip_arbiter.text import join_names


class Repair(NamedTuple):
    """A fix that the API function cannot apply, so that an operator must run it in a shell.

    Attributes:
        advice: Sentences that state where to run the command, or which IAM permission it needs.
            They must make sense without the command, which the history and summaries omit.
        command: The shell command.
        needs_region: True for an `aws` command, which does not have its `--region` option yet.
    """

    advice: str
    command: str
    needs_region: bool = False


def find_outage_wait(context: RuleContext, findings: Ec2Findings) -> Wait | None:
    """Return what Pacemaker is waiting for, unless the outage has its cause in EC2."""
    return None if find_address_outage(context, findings) else find_wait(context)


def explain_outage(
    context: RuleContext, findings: Ec2Findings, outage: Outage, readiness: Readiness
) -> list[str]:
    """Return messages that state the cause of an outage, and why no standby node has taken over."""
    failures = find_failed_resources(context)
    messages = []
    for resource in dict.fromkeys(failures.values()):
        names = sorted(context.node_name(id_) for id_ in failures if failures[id_] == resource)
        messages.append(f"{resource} failed on {join_names(names)}")
    if context.address.holder not in failures or find_address_outage(context, findings):
        messages.insert(0, outage.reason)
    if wait := find_outage_wait(context, findings):
        messages.append(wait.message)
    return [
        *messages,
        *_describe_unverified_runs(context),
        *_explain_no_takeover(context, readiness),
    ]


def find_failed_resources(context: RuleContext) -> dict[str, str]:
    """Return the name of the resource that has failed on each reachable node, by instance ID."""
    return {
        node.instance_id: name
        for node in filter(None, (context.holder, *list_standby_nodes(context)))
        if (name := get_current_failure(context, node))
        if not unreachable_reason(context, node) and context.resource_state(node) != "starting"
    }


def _describe_unverified_runs(context: RuleContext) -> list[str]:
    """Return a message for each node that runs the service, but is not a confirmed member."""
    state, resource = context.state, context.address.resource
    states = (report.resources.get(resource) for report in list_reachable_reports(context))
    names = {name for each in states if each and each.service for name in each.service.active_on}
    names -= {node.name for node in state.verified_nodes.values()}
    fact = "is not a confirmed member of the cluster"
    # An instance's own report is only a hint, for the case that no member can see the instance.
    return [f"Pacemaker runs {resource} on {name}, which {fact}" for name in sorted(names)] or [
        f"{instance_id} reports that it runs {resource}, but {fact}"
        for instance_id, node in sorted(state.nodes.items())
        if instance_id not in state.verified_nodes and context.is_claiming(node)
    ]


def _explain_no_takeover(context: RuleContext, readiness: Readiness) -> list[str]:
    """Return the reasons why no standby node has taken over, other than a failed resource."""
    messages, failures = [], find_failed_resources(context)
    for node in list_standby_nodes(context):
        reason = readiness.node_reasons.get(node.instance_id)
        if node.instance_id in failures:
            reason = context.unavailable_reason(node) or context.unsuitable_reason(node)
        elif context.is_claiming(node) and not unreachable_reason(context, node):
            verb = "running" if context.resource_state(node) == "started" else "starting"
            reason = f"is {verb} {context.address.resource}" + (f", but {reason}" if reason else "")
        messages += [f"{node.name} {reason}"] if reason else []
    # `readiness.reason` applies to the failover as a whole. It is added only if no move is in
    # progress, because during a move it would repeat the reason for the outage.
    has_general_reason = readiness.verdict == "no" and readiness.reason and not context.is_moving
    return [*messages, readiness.reason] if has_general_reason else messages


def suggest_remediation(context: RuleContext, findings: Ec2Findings) -> dict[str, Any]:
    """Return the API request that operators should send during an outage.

    The request omits the cluster ID. The action is "failover" if that would end the outage, and
    "status" if Pacemaker is recovering the service or waiting to do so. Otherwise it is "doctor",
    which runs diagnostics.
    """
    is_ip_misplaced = find_address_outage(context, findings) is not None
    standbys = list_standby_nodes(context)
    if wait := find_outage_wait(context, findings):
        return {"action": "doctor" if wait.stage == FAILED else "status"}
    nodes = [*standbys, context.holder] if context.holder else standbys
    is_in_transition = (
        is_recovering(context)
        or any(observe_service(context, node).state in ("starting", "stopping") for node in nodes)
        or context.best_claimant  # The arbiter is about to move the IP to that node.
    )
    if is_ip_misplaced or is_in_transition or context.request_address.request:
        return {"action": "doctor" if is_ip_misplaced else "status"}
    # If Pacemaker keeps the followed resource on a node without the rest of its service, nothing
    # shows that a forced failover would start the rest.
    reported = get_holder_resource(context)
    if reported.state == "started" and reported.could_run is not False:
        return {"action": "doctor"}
    # Sort the ready nodes first, because an operator might have excluded the others on purpose.
    nodes.sort(key=lambda node: bool(not_ready_reason(context, node)))
    target = next((node for node in nodes if _can_force_failover(context, node, findings)), None)
    if target is None or _is_free_to_take_over(context, target):
        return {"action": "doctor"}
    return {**_build_failover(context, target), "force": True}


def _build_failover(context: RuleContext, target: Node) -> dict[str, Any]:
    # The target's name is used only if it is unique and has no dot. Otherwise, the instance ID is
    # used. Email and chat programs might display a name with a dot as a link.
    is_name_usable = len(context.state.find_nodes(target.name)) == 1 and "." not in target.name
    selector = {"resource": context.address.resource} if len(context.state.addresses) > 1 else {}
    name = target.name if is_name_usable else target.instance_id
    return {"action": "failover", "target": name, **selector}


def _is_free_to_take_over(context: RuleContext, node: Node) -> bool:
    """Return True if the holder has left the partition and no obstacle for the node is known.

    That is the normal state between the end of fencing and the start of the service.
    """
    report, holder = node.report, context.holder
    if report is None or holder is None or holder.name in report.members:
        return False
    return report.quorate and not not_ready_reason(context, node)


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
    # A forced failover does not create quorum. Of the obstacles that it clears, reports show only
    # standby mode and failures.
    report = node.report
    is_clearable = reported.failed_resource or (report and report.pacemaker_state == "standby")
    return bool(report and report.quorate and (reported.could_run is not False or is_clearable))


def find_outage_repair(
    context: RuleContext, findings: Ec2Findings, remediation: Mapping[str, Any]
) -> Repair | None:
    """Return the fix for the cause of an outage, or None if `remediation` is the best advice.

    `remediation` is the result of `suggest_remediation`. Removing the cause is preferred to a
    forced failover, because it overrides no safety rule.
    """
    if remediation["action"] not in ("doctor", "failover"):
        return None
    if wait := find_outage_wait(context, findings):
        return _find_fencing_repair(wait)
    nodes = [context.holder] if context.holder else []
    # A repaired standby node would not get the IP while the IP is misplaced.
    if not find_address_outage(context, findings):
        standbys = list_standby_nodes(context)
        # A node that already runs the service lacks only a usable network interface.
        for node in filter(context.is_claiming, standbys):
            if repair := _find_private_ip_repair(context, node):
                return repair
        nodes += [node for node in standbys if not context.ineligible_reason(node)]
    if "target" in remediation:
        # The target can serve soon, so do not wait for a boot or change any other standby node.
        preferred = (context.holder, *context.state.find_nodes(remediation["target"]))
        nodes = [n for n in nodes if n in preferred and not unreachable_reason(context, n)]
    elif any(
        _is_free_to_take_over(context, n) and _can_force_failover(context, n, findings)
        for n in nodes
    ):
        return None  # No fault of another node explains why Pacemaker has not used that node.
    # Online nodes come first, because an operator might be working on the others.
    nodes.sort(key=lambda node: bool(context.unavailable_reason(node)))
    return next(filter(None, (find_repair(context, node, findings) for node in nodes)), None)


def _find_fencing_repair(wait: Wait) -> Repair | None:
    """Return the command that shows why fencing is stuck, or None if it is not stuck.

    The command changes nothing, because a wrong `stonith_admin --confirm` can corrupt data.
    """
    if wait.stage != FAILED:
        return None
    advice = (
        "check the fence device and its permissions. A forced failover does not skip fencing. "
        f"Investigate {_format_location(wait.witness)}"
    )
    return Repair(advice, "stonith_admin --history '*' --verbose")


def build_split_brain_repair(context: RuleContext, holder: Node, *, is_served: bool) -> Repair:
    """Return the command that shows why fencing is stuck, or which of Corosync's links are down."""
    wait = find_wait(context)
    if wait and (repair := _find_fencing_repair(wait)):
        return repair
    check = f"the network between the nodes {_format_location(holder)}"
    advice = (
        "if the nodes share or replicate data, power off the nodes that cannot "
        f"reach {holder.name} before you repair the network. Check {check}"
    )
    # The other nodes are needed if the holder has no quorum, does not serve or might be fenced.
    has_fencing = any(report.fencing for report in list_reachable_reports(context))
    if wait or has_fencing or context.is_in_minority(holder) or not is_served:
        advice = f"check {check}"
    return Repair(advice, "corosync-cfgtool -s")


def _format_location(node: Node) -> str:
    # The instance ID is included because a node chooses its own name.
    return f"as root on {node.name} ({node.instance_id})"


def find_repair(context: RuleContext, node: Node, findings: Ec2Findings) -> Repair | None:
    """Return the fix for the fault that keeps a node from serving, or None if it is unknown."""
    # Starting the instance now could keep the fence agent from ever seeing it stopped.
    if wait := find_wait(context, node):
        return _find_fencing_repair(wait)
    if liveness.shutdown_state(node) in ("stopping", "stopped"):
        # If the whole cluster is off, one node alone would not get quorum.
        nodes = [node] if list_reachable_reports(context) else context.state.verified_nodes.values()
        ids = {n.instance_id for n in nodes if n is node or liveness.shutdown_state(n) == "stopped"}
        advice = "starting an instance needs the ec2:StartInstances permission"
        command = f"aws ec2 start-instances --instance-ids {' '.join(sorted(ids))}"
        return Repair(advice, command, needs_region=True)
    if not unreachable_reason(context, node) and (repair := _find_private_ip_repair(context, node)):
        return repair
    # A standby node gets no new dry run until its other faults are fixed. On the holder, the denied
    # move comes first, because no client can reach the node until EC2 allows the move.
    # An outage can be alerted before a dry run shows the error, so the usual error is assumed.
    assumed_error = UNAUTHORIZED if node is context.holder and context.address.is_denied else None
    is_denied = findings.dry_run_errors.get(node.instance_id, assumed_error) == UNAUTHORIZED
    # An overlay IP has no `private_ip_index`, and its permission does not depend on a node's tags.
    is_denied &= context.address.private_ip_index is not None
    if is_denied and (node is context.holder or not not_ready_reason(context, node)):
        advice = (
            "the arbiter is denied ec2:AssociateAddress, probably because of a missing tag or a "
            "service control policy. Restoring the tag needs the ec2:CreateTags permission"
        )
        tag = f"Key={TAG_CLUSTER},Value={context.state.cluster_id}"
        options = f"--tags {tag} --resources {node.instance_id} {node.interface_id}"
        return Repair(advice, f"aws ec2 create-tags {options}", needs_region=True)
    if fix := _find_node_command(context, node):
        advice, command = fix
        return Repair(f"{advice}. Fix this {_format_location(node)}", command)
    return build_node_diagnosis(node) if _has_pacemaker_fault(context, node) else None


def _has_pacemaker_fault(context: RuleContext, node: Node) -> bool:
    """Return True if the node reports that its service is broken, or that it could not run it."""
    reported = get_reported_resource(context, node)
    is_partial = (
        reported.state == "started" and observe_service(context, node).state in INTERRUPTED_STATES
    )
    has_fault = is_partial or reported.state == "failed" or reported.could_run is False
    return has_fault and not unreachable_reason(context, node)


def _find_private_ip_repair(context: RuleContext, node: Node) -> Repair | None:
    """Return the command that gives a node its private IP for the Elastic IP, if it lacks one."""
    index = context.address.private_ip_index
    if index is None or not node.private_ips or not node.interface_problem(index):
        return None
    tag = f"{TAG_PRIVATE_IP_PREFIX}{context.address.resource}"
    advice = (
        f"to use an existing private IP, name it in the tag {tag} of {node.instance_id}. "
        "Assigning a private IP needs the ec2:AssignPrivateIpAddresses permission"
    )
    ip = node.chosen_private_ip(index)
    # New private IPs fill the free indexes in ascending order.
    count = index + 1 - sum(bool(each) for each in node.private_ips[:index])
    option = (
        f"--private-ip-addresses {ip}" if ip else f"--secondary-private-ip-address-count {count}"
    )
    command = f"aws ec2 assign-private-ip-addresses --network-interface-id {node.interface_id}"
    return Repair(advice, f"{command} {option}", needs_region=True)


def build_node_diagnosis(node: Node) -> Repair:
    """Return the command that lists a node's bans, failed actions and other faults."""
    return Repair(f"diagnose this {_format_location(node)}", "eip-agent doctor")


def _find_node_command(context: RuleContext, node: Node) -> tuple[str, str] | None:
    """Return advice and the command that fixes a node when run on it, or None if there is none.

    The node might be compromised, so a command contains no text from a report.
    """
    if node.report is None or unreachable_reason(context, node):
        # A node that its peers have lost has more than a stopped agent.
        peers = [peer for peer in list_reachable_reports(context) if peer.members]
        is_lost = any(node.name in p.suspects or node.name not in p.members for p in peers)
        advice = "if the instance is running, its agent is stopped or cannot reach AWS"
        is_off = liveness.shutdown_state(node) or (node.report and is_lost)
        return None if is_off else (advice, "systemctl restart eip-agent")
    # If a failure with on-fail=standby caused the standby mode, only a cleanup ends it.
    if node.report.pacemaker_state == "standby" and not get_current_failure(context, node):
        return "end standby mode when the node is ready", "crm_standby --delete"
    if node.report.pacemaker_state == "offline":
        return "start Pacemaker when the node is ready", "systemctl start pacemaker"
    # Only the operator knows which monitor sets the attribute. `crm_mon` hides health attributes.
    advice = "find the red health attribute, and repair the fault that its monitor detected"
    return (advice, "cibadmin --query | grep '#health'") if node.report.health_failures else None
