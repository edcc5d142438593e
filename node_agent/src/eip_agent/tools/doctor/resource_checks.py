"""Checks of the resources that the agent watches, and of the alert that notifies the agent.

The resource checks use Pacemaker's tools to get effective values. Two XML documents appear here:
`cib.root` is the CIB itself, and `cib.status` is the output of `crm_mon` for that CIB. No
Pacemaker tool evaluates alerts, so the alert check reads the CIB directly.

The arbiter is the service on AWS that moves each floating IP between the cluster's nodes. A watched
resource is a Pacemaker resource that the agent's `resources` setting lists. Its floating IP follows
it from node to node. A parameter named `check` is the check name for the findings.
"""

from __future__ import annotations

import os
import re
import xml.etree.ElementTree as ET
from collections.abc import Collection, Iterator, Mapping

from eip_contract.report import ReasonCode

from eip_agent.config import Settings
from eip_agent.node_state import Placement
from eip_agent.pacemaker.cib import Cib
from eip_agent.pacemaker.constraints import FALSE_VALUES
from eip_agent.pacemaker.crm_mon import (
    MERGE_BAN_PREFIX,
    MOVE_BAN_PREFIX,
    find_assigned_nodes,
    find_duplicates,
    find_group_or_self,
    find_not_installed,
    find_primitives,
    find_running_nodes,
    find_top_level,
    get_base_name,
)
from eip_agent.pacemaker.forecast.placement import build_unknown_placements, predict_placements
from eip_agent.pacemaker.forecast.takeover import EventKind, Takeovers
from eip_agent.pacemaker.ip_agents import get_local_id
from eip_agent.pacemaker.multiple_active import STOP_UNEXPECTED_MIN_VERSION
from eip_agent.pacemaker.promotion_order import (
    LOOP_REMEDIATION,
    find_missing_demotion_orders,
    find_missing_orders,
)
from eip_agent.system import CommandError
from eip_agent.tools.doctor.findings import (
    TEST_WITH_SWITCHOVER,
    Finding,
    failure,
    note,
    ok,
    warning,
)
from eip_agent.tools.doctor.merge import check_failback

RESOURCE_AGENT = "ocf:eip-arbiter:eip"
ALERT_AGENT = "/usr/lib/eip-agent/eip-agent-alert"

START_TIMEOUT_SECONDS = 60.0
"""The recommended timeout of the resource agent's start operation."""
MIN_START_TIMEOUT_SECONDS = 20.0
"""The shortest start timeout that satisfies the timing rule in docs/internals/architecture.md."""
_MAX_MONITOR_INTERVAL_SECONDS = 60.0

# The spellings of true that Pacemaker accepts.
TRUE_VALUES = ("true", "yes", "on", "1", "y")

EXCLUDED_NODE_CHECK = "Excluded node"
# The reasons that the configuration causes: a ban, or a missing location in an opt-in cluster.
_EXCLUSION_CODES = (ReasonCode.BANNED_BY_CONSTRAINT, ReasonCode.LEFT_STOPPED)

_ALERT_CHECK = "Pacemaker alert"
_REQUIRED_ALERT_KINDS = ("nodes", "resources")
_DEFAULT_SOCKET = Settings.socket


# Failover prediction


def try_predict_placements(cib: Cib, holders: Mapping[str, str]) -> dict[str, Placement]:
    """Ask Pacemaker's scheduler where each floating IP's resource would run after a failover.

    `holders` maps each resource to the node that has its floating IP. If a Pacemaker command fails,
    the function returns an unknown placement for each resource, with the error in `reason`.
    """
    try:
        return predict_placements(cib, holders)
    except (CommandError, OSError) as error:
        return build_unknown_placements(cib.settings.resources, error)


def check_placement(  # noqa: PLR0911 - one return per outcome
    resource: str,
    placement: Placement,
    node: str,
    cluster_nodes: Collection[str],
    refused_starts: Collection[str] = (),
) -> Finding:
    """Check that this node could run a resource, and that a failover would have a target.

    Args:
        resource: A name from the agent's `resources` setting.
        placement: The prediction of Pacemaker's scheduler. `could_run` is True if this node could
            run the resource, False if it could not, and None if that is unknown. `next_node` is
            the node that would take over from the active node, "" if no node would, and None if
            that is unknown.
        node: This node's name.
        cluster_nodes: The names of all nodes except Pacemaker Remote nodes. Empty if unknown.
        refused_starts: The resources whose failure on this node the agent will clean up.
    """
    check = f"Failover of {resource}"
    reason = placement.reason
    target = placement.next_node
    has_failed = placement.reason_code is ReasonCode.RESOURCE_FAILED
    if has_failed and placement.reason_subject in refused_starts:
        message = f"{node} was refused the IP, and tries again as soon as the arbiter allows it"
        return warning(check, message, "On your workstation, run: eip-arbiter doctor")
    if placement.could_run is False:
        message = f"{node} cannot take over {resource}: {reason}"
        # A node that only provides quorum is excluded on purpose.
        is_excluded = placement.reason_code in _EXCLUSION_CODES
        if is_excluded and target is None:
            message += "; it is unknown whether another node can"
            return warning(check, message, "Run the doctor on the other standby nodes.")
        if is_excluded and target != node and target in cluster_nodes:
            return note(EXCLUDED_NODE_CHECK, f"{message}; the failover target is {target}")
        return failure(check, message, _suggest_placement_fix(resource, placement))
    if placement.could_run is None:
        message = f"cannot determine whether {node} could take over {resource}: {reason}"
        if placement.reason_code is ReasonCode.CLUSTER_TOO_LARGE:
            return warning(check, message, TEST_WITH_SWITCHOVER)
        return warning(check, message, "Run the doctor as root while Pacemaker is running.")
    if target is None:
        message = f"{node} could run {resource}, but the failover target is unknown: {reason}"
        return warning(check, message, "Run: corosync-quorumtool -s")
    if not target:  # The empty string means that the scheduler found no node.
        message = f"no node would take over {resource}: {reason}"
        return failure(check, message, "Run the doctor on the standby nodes to find the cause.")
    if cluster_nodes and target not in cluster_nodes:
        message = f"the failover target is {target}, a remote node, which cannot have a floating IP"
        return failure(check, message, f"Run: pcs constraint location {resource} avoids {target}")
    return ok(check, f"{node} could run {resource}; the failover target is {target}")


def _suggest_placement_fix(resource: str, placement: Placement) -> str:
    """Return the remediation for a resource that could not run on this node."""
    subject = placement.reason_subject
    if placement.reason_code is ReasonCode.AGENT_MISSING:
        return "Reinstall its package: resource-agents for IPaddr2, and otherwise eip-agent."
    if placement.reason_code is ReasonCode.INTERFACE_MISSING:
        remediation = f"Rename the interface, or give {subject} a rule that sets nic for this node."
        if subject == get_local_id(resource):
            remediation += (
                f" If setup created {subject}, it can fix this without a restart."
                " On the active node, run: eip-agent setup --option nic=lo"
            )
        return remediation
    return f"Check the constraints and failures. Run: crm_resource --why --resource {resource}"


def check_takeovers(cib: Cib) -> Iterator[Finding]:
    """Check that each floating IP's service would run wherever a simulated event leaves the IP.

    Resources that are stopped already are ignored, because the arbiter reports them as a problem.
    A service in maintenance is skipped, because Pacemaker would move only its managed parts.
    """
    takeovers = Takeovers(cib)
    for ip in filter(takeovers.is_managed, cib.settings.resources):
        check, initial = f"Service of {ip}", takeovers.initial.status
        service = takeovers.graph.find_service(ip)
        service = [name for name in service if name != ip and find_running_nodes(initial, name)]
        for event in takeovers.list_events(ip) if service else ():
            status = takeovers.simulate(event).status
            nodes = find_running_nodes(status, ip)
            missing = [name for name in service if not nodes & find_running_nodes(status, name)]
            if nodes and missing:
                message = f"if {event}, {ip} would run on {min(nodes)} without {', '.join(missing)}"
                remediation = f"Check the scores and stickiness. Run: crm_resource --stack -r {ip}"
                # Finite scores and `critical=false` exist so that a single failed resource does not
                # move the others, so a separation after a ban can be intended.
                if event.kind is not EventKind.BAN:
                    yield failure(check, message, remediation)
                    break
                yield note(check, message)
        yield from check_failback(takeovers, ip)


# Resource configuration


def check_resource(cib: Cib, resource: str, failed_resources: Collection[str]) -> Iterator[Finding]:
    """Check the configuration of a resource and of the other members of its group.

    Args:
        cib: A copy of the live CIB.
        resource: A name from the agent's `resources` setting.
        failed_resources: The names of all resources that have failed on this node.

    Raises:
        CommandError: A Pacemaker command failed.
    """
    check = f"Resource {resource}"
    # The outermost group, clone or bundle that contains the resource, or the resource itself.
    top_level = find_top_level(cib.status, resource)
    if top_level is None:
        message = f"the `resources` setting lists {resource}, but Pacemaker has no such resource"
        remediation = (
            f"If the name is correct, run: pcs resource create {resource} {RESOURCE_AGENT}"
            " op start timeout=60s monitor interval=10s meta multiple-active=block"
        )
        yield failure(check, message, remediation)
        return
    members = _find_members(cib, resource, top_level)
    # A past failure is only a note. `check_placement` reports whether it prevents a failover.
    for member in sorted(set(members).intersection(failed_resources)):
        remediation = f"Fix the cause first. Then run: crm_resource --cleanup --resource {member}"
        yield note(check, f"{member} has failed on this node", remediation)
    yield from _check_stickiness(cib, resource, top_level)
    yield from _check_enabled(cib, check, members)
    yield from _check_managed(cib, check, members)
    yield from _check_runs_on_one_cluster_node(cib, resource, top_level)
    yield from _check_promotion_order(cib, check, resource)

    # Find the members that use this project's resource agent. There may be none, because a floating
    # IP can also follow an ordinary resource.
    ip_resources = {
        member
        for member, instances in members.items()
        if any(instance.get("resource_agent") == RESOURCE_AGENT for instance in instances)
    }
    if not ip_resources:
        yield note(check, f"the floating IP follows {resource} without {RESOURCE_AGENT}")
    for member in sorted(ip_resources):
        yield from _check_ip_resource(cib, check, member)
        yield from _check_installed(cib, check, member)
    for member in members:
        # Check the services that run with the IP, unless they are in a clone or a bundle.
        if member not in ip_resources and top_level.tag in ("resource", "group"):
            yield from _check_service_multiple_active(cib, member)
    yield from _check_constraints(cib, {resource, get_base_name(top_level), *members})


def _find_members(cib: Cib, resource: str, top_level: ET.Element) -> dict[str, list[ET.Element]]:
    """Map the name of each primitive in the resource's group to its `crm_mon` elements.

    The names are in the group's order, and a cloned primitive has one element per instance. If
    `resource` is a primitive without a group, the result contains only that primitive.

    `top_level` is the resource's outermost group, clone or bundle in the `crm_mon` XML. For a
    resource without a parent, it is the resource's own element.
    """
    members: dict[str, list[ET.Element]] = {}
    for instance in find_primitives(top_level, find_group_or_self(cib.status, resource)):
        members.setdefault(get_base_name(instance), []).append(instance)
    return members


def _check_stickiness(cib: Cib, resource: str, top_level: ET.Element) -> Iterator[Finding]:
    """Warn if resource-stickiness is 0, which lets the resource move back after a failover.

    `top_level` is the resource's outermost group, clone or bundle in the `crm_mon` XML. For a
    resource without a parent, it is the resource's own element.
    """
    configured = cib.get_meta(resource, "resource-stickiness")
    pacemaker_default = "1" if top_level.tag == "clone" else "0"
    stickiness = configured or pacemaker_default
    if stickiness != "0":
        return
    # `owner` is the primitive, group or clone that sets the stickiness. It is "" if the value is a
    # default, in which case the command changes the resource defaults.
    owner = _find_attribute_owner(cib, resource, "resource-stickiness") if configured else ""
    command = f"pcs resource meta {owner}" if owner else "pcs resource defaults update"
    message = "resource-stickiness is 0, so the service moves back when a failed node returns"
    # A higher value could outweigh a finite colocation, and keep the IP from following its service.
    yield warning(f"Resource {resource}", message, f"Run: {command} resource-stickiness=1")


def _check_enabled(
    cib: Cib, check: str, members: Mapping[str, list[ET.Element]]
) -> Iterator[Finding]:
    """Check for disabled members. If the first member is disabled, the whole group is stopped.

    `members` maps the name of each primitive in a group to its `crm_mon` elements, in group order.
    """
    disabled = sorted(
        member
        for member, instances in members.items()
        if any(instance.get("target_role", "").lower() == "stopped" for instance in instances)
    )
    if not disabled:
        return
    first_member = next(iter(members))
    if first_member in disabled:
        message = f"{first_member} is disabled: its target-role is Stopped"
        yield failure(check, message, f"Run: {_build_enable_command(cib, first_member)}")
    else:
        message = f"{', '.join(disabled)} is disabled, so later members of the group do not run"
        command = _build_enable_command(cib, disabled[0])
        yield note(check, message, f"If this is unintended, run: {command}")


def _build_enable_command(cib: Cib, resource: str) -> str:
    """Return the command that enables a resource by removing its `target-role`.

    The attribute can be set on the resource, on its group or clone, or in the resource defaults.
    """
    if owner := _find_attribute_owner(cib, resource, "target-role"):
        return f"pcs resource enable {owner}"
    return "pcs resource defaults update target-role="


def _check_managed(
    cib: Cib, check: str, members: Mapping[str, list[ET.Element]]
) -> Iterator[Finding]:
    """Check for blocked or unmanaged members, which Pacemaker does not move.

    `members` maps the name of each primitive in a group to its `crm_mon` elements, in group order.
    """
    if not find_duplicates(cib.status).keys().isdisjoint(members):
        return  # `check_merge` reports this block, which a cleanup would not end.
    for member, instances in members.items():
        if any(instance.get("blocked") == "true" for instance in instances):
            message = f"{member} is blocked: it failed to stop, or it failed with on-fail=block"
            remediation = (
                f"Fix the cause first. Then run: crm_resource --cleanup --resource {member}"
            )
            yield failure(check, message, remediation)
        elif any(instance.get("managed") == "false" for instance in instances):
            message = f"Pacemaker does not manage {member}"
            yield failure(check, message, _build_unmanaged_remediation(cib, member))


def _build_unmanaged_remediation(cib: Cib, resource: str) -> str:
    """Find the setting that makes a resource unmanaged, and return how to remove that setting."""
    if cib.get_meta(resource, "maintenance").lower() in TRUE_VALUES:
        attribute = "maintenance"
    elif cib.get_meta(resource, "is-managed").lower() not in ("", *TRUE_VALUES):  # "" is unset.
        attribute = "is-managed"
    else:
        return f"End maintenance mode for the cluster or for the node that runs {resource}."
    if owner := _find_attribute_owner(cib, resource, attribute):
        return f"Run: crm_resource --resource {owner} --meta --delete-parameter {attribute}"
    return f"Run: pcs resource defaults update {attribute}="


def _find_attribute_owner(cib: Cib, resource: str, attribute: str) -> str:
    """Find where a resource's meta attribute is set, so that a remediation can change it there.

    Returns:
        The ID of the primitive, group or clone that sets the attribute, or "" if the resource
        defaults set it. If the search finds neither, the function assumes that `resource` itself
        sets the attribute, and returns that ID.
    """
    nvpair_path = f"meta_attributes/nvpair[@name='{attribute}']"
    # A primitive's value overrides that of its group or clone. Reverse document order visits
    # children before their parents, so the first match is the effective one.
    for element in reversed(cib.root.findall("configuration/resources//*")):
        sets_attribute = element.find(nvpair_path) is not None
        if sets_attribute and any(inner.get("id") == resource for inner in element.iter()):
            return element.get("id", "")
    if cib.root.find(f"configuration/rsc_defaults/{nvpair_path}") is not None:
        return ""
    return resource


def _check_runs_on_one_cluster_node(
    cib: Cib, resource: str, top_level: ET.Element
) -> Iterator[Finding]:
    """Warn if a resource runs on multiple nodes, or on a remote or guest node.

    `top_level` is the resource's outermost group, clone or bundle in the `crm_mon` XML. For a
    resource without a parent, it is the resource's own element.
    """
    check = f"Resource {resource}"
    condition = "If the agent should watch this resource"
    if command := _build_instance_limit_command(cib, resource, top_level):
        message = f"{resource} runs on multiple nodes, but its floating IP can follow only one"
        yield warning(check, message, f"{condition}, run: {command}")
    remote_nodes = {
        node.get("name", "") for node in cib.status.iterfind("nodes/node[@type='remote']")
    }
    remote_hosts = sorted(remote_nodes & find_assigned_nodes(cib.status, resource))
    # Bundles are exempt. Pacemaker lists their containers as remote nodes, but each container runs
    # on a cluster node, whose agent reports the resource.
    if remote_hosts and top_level.tag != "bundle":
        message = f"{resource} runs on {', '.join(remote_hosts)}, a remote node, which has no agent"
        command = f"pcs constraint location {resource} avoids {remote_hosts[0]}"
        yield warning(check, message, f"{condition}, run: {command}")


def _build_instance_limit_command(cib: Cib, resource: str, top_level: ET.Element) -> str:
    """Return the command that limits a clone or bundle to one active or promoted instance.

    The result is "" if the resource already has that limit, or is not in a clone or bundle.

    `top_level` is the resource's outermost group, clone or bundle in the `crm_mon` XML. For a
    resource without a parent, it is the resource's own element.
    """
    top_id = get_base_name(top_level)
    if top_level.tag == "clone" and _count_instances(top_level) > 1:
        is_promotable = top_level.get("multi_state") == "true"
        if not is_promotable:
            return f"pcs resource meta {top_id} clone-max=1"
        # The floating IP follows the promoted instance, so only one instance may be promoted.
        # master-max is the old name of promoted-max. If both are unset (""), the limit is 1.
        max_promoted = cib.get_meta(top_id, "promoted-max") or cib.get_meta(top_id, "master-max")
        if max_promoted not in ("", "1"):
            return f"pcs resource meta {top_id} promoted-max=1"
    if top_level.tag == "bundle" and len(top_level.findall("replica")) > 1:
        container = cib.root.find(f".//bundle[@id='{top_id}']/*")  # <docker> or <podman>
        options = {} if container is None else container.attrib
        # `masters` is the old name of `promoted-max`.
        has_one_promoted = options.get("promoted-max", options.get("masters")) == "1"
        # The floating IP can follow the promoted replica if there is exactly one. For that,
        # `resource` must be the primitive inside the bundle. If `resource` is the bundle itself
        # (`top_id`), the eip-agent daemon cannot see which replica is promoted.
        if not has_one_promoted or resource == top_id:
            return f"pcs resource bundle update {top_id} container replicas=1"
    return ""


def _count_instances(clone: ET.Element) -> int:
    """Count a clone's instances, except for orphans, which Pacemaker is about to remove."""
    count = 0
    for child in clone:
        is_orphan = any(primitive.get("orphaned") == "true" for primitive in child.iter("resource"))
        if child.tag in ("resource", "group") and not is_orphan:
            count += 1
    return count


def _check_installed(cib: Cib, check: str, resource: str) -> Iterator[Finding]:
    """Check that no node that may run the resource has a "not installed" probe result for it.

    A node that only provides quorum needs no agent if it is banned or in standby mode.
    """
    top_level = find_top_level(cib.status, resource)
    names = set() if top_level is None else set(map(get_base_name, top_level.iter()))
    banned = {ban.get("node") for ban in cib.status.iter("ban") if ban.get("resource") in names}
    for element in cib.status.iterfind("nodes/node[@type='member'][@standby='false']"):
        node = element.get("name", "")
        if node not in banned and resource in find_not_installed(cib.status, node):
            message = f"{node} cannot take over: Pacemaker has recorded {resource} as not installed"
            command = f"crm_resource --refresh --resource {resource} --node {node}"
            yield failure(check, message, f"Start the agent there. If this remains, run: {command}")


def _check_promotion_order(cib: Cib, check: str, ip: str) -> Iterator[Finding]:
    """Warn if the IP follows a promoted instance, but does not wait for its role to change."""
    for order in find_missing_orders(cib.root, [ip]):
        remediation = LOOP_REMEDIATION if order.would_loop else "Run: eip-agent setup"
        yield warning(check, order.describe(), remediation)
    for clone in find_missing_demotion_orders(cib.root, ip):
        message = (
            f"{ip} can stop before {clone} is demoted, "
            "so a switchover fails if the replicas connect through the IP"
        )
        yield warning(check, message, "Run: eip-agent setup")


def _check_ip_resource(cib: Cib, check: str, resource: str) -> Iterator[Finding]:
    """Check the options and operations of an `ocf:eip-arbiter:eip` primitive."""
    run_update = f"Run: pcs resource update {resource}"
    if cib.get_meta(resource, "multiple-active") != "block":
        message = f"when a partition heals, Pacemaker may restart or move the healthy {resource}"
        yield warning(check, message, f"{run_update} meta multiple-active=block")
    if cib.get_meta(resource, "allow-migrate").lower() in TRUE_VALUES:
        message = (
            f"allow-migrate is enabled, but {resource} cannot migrate, so a planned move fails"
        )
        yield failure(check, message, f"{run_update} meta allow-migrate=false")
    # A simulation gives the effective timeout and interval, including defaults and rules.
    operations = _simulate_failover_operations(cib, resource)
    if not operations:
        message = f"the start timeout was not checked because no node could take over {resource}"
        yield note(check, message, "Run the doctor again when a standby node is available.")
        return
    yield _check_start_timeout(check, resource, _get_seconds(operations["start"], "timeout"))
    interval_seconds = _get_seconds(operations.get("monitor", {}), "interval")
    if not 0 < interval_seconds <= _MAX_MONITOR_INTERVAL_SECONDS:
        interval = f"{interval_seconds:g}s" if interval_seconds else "not set"
        message = f"the monitor interval is {interval}"
        yield warning(check, message, f"{run_update} op monitor interval=10s")


def _simulate_failover_operations(cib: Cib, resource: str) -> dict[str, Mapping[str, str]]:
    """Simulate the failure of the resource's node, and return the operations that would follow.

    Returns:
        A mapping from operation name, such as "start" or "monitor", to the operation's effective
        attributes. The mapping is empty if Pacemaker would not start the resource on any node.
    """
    # A failover can take several transitions, and `simulate` yields the CIB after each one. Find
    # the transition that starts the resource.
    for next_cib in cib.simulate(find_assigned_nodes(cib.status, resource)):
        operations: dict[str, Mapping[str, str]] = {}
        for action in next_cib.read_graph().iter("rsc_op"):
            attributes = action.find("attributes")
            targets = [get_base_name(primitive) for primitive in action.iterfind("primitive")]
            if attributes is None or resource not in targets:
                continue
            operation = action.get("operation", "")
            is_probe = operation == "monitor" and not _get_seconds(attributes.attrib, "interval")
            if not is_probe:
                operations[operation] = attributes.attrib
        if "start" in operations:
            return operations
    return {}


def _get_seconds(operation_attributes: Mapping[str, str], name: str) -> float:
    """Return an operation's "timeout" or "interval" in seconds, or 0 if it is not set."""
    milliseconds = operation_attributes.get(f"CRM_meta_{name}", "")
    return int(milliseconds) / 1000 if milliseconds.isdigit() else 0.0


def _check_start_timeout(check: str, resource: str, timeout_seconds: float) -> Finding:
    """Check that the start operation has enough time to wait for the arbiter to move the IP."""
    message = f"the start timeout is {timeout_seconds:g}s"
    remediation = f"Run: pcs resource update {resource} op start timeout=60s"
    if timeout_seconds < MIN_START_TIMEOUT_SECONDS:
        message += ", so a start can time out before the arbiter decides"
        return failure(check, message, remediation)
    if timeout_seconds < START_TIMEOUT_SECONDS:
        message += ", which is too short if the move interrupts this node's connection to AWS"
        return warning(check, message, remediation)
    return ok(check, message)


def _check_service_multiple_active(cib: Cib, resource: str) -> Iterator[Finding]:
    """Check `multiple-active` of a resource that runs together with the floating IP.

    If Corosync crashes on a node, the resource keeps running there. When that node rejoins,
    Pacemaker finds the resource active on two nodes, and by default stops it on both.
    """
    if match := re.match(r"([0-9]+)\.([0-9]+)\.([0-9]+)", cib.get_option("dc-version")):
        version = tuple(int(part) for part in match.groups())
        if version < STOP_UNEXPECTED_MIN_VERSION:
            return  # This version lacks stop_unexpected. `node.check_versions` reports that.
    if cib.get_meta(resource, "multiple-active") in ("", "stop_start"):  # Unset means stop_start.
        message = (
            f"if a node rejoins while still running {resource}, Pacemaker also restarts the"
            " healthy instance"
        )
        remediation = f"Run: pcs resource meta {resource} multiple-active=stop_unexpected"
        yield warning(f"Resource {resource}", message, remediation)


def _check_constraints(cib: Cib, resources: set[str]) -> Iterator[Finding]:
    """Report location constraints that ban these resources or were left by a manual move.

    `crm_resource --ban` and `--move` create constraints whose IDs start with "cli-ban" and
    "cli-prefer".
    """
    check = "Pacemaker constraints"
    for ban in cib.status.iterfind("bans/ban"):
        resource = ban.get("resource", "?")
        constraint_id = _find_constraint_id(cib, ban.get("id", "?"))
        if resource not in resources:
            continue
        role = "the promoted role of " if ban.get("promoted-only") == "true" else ""
        message = f"{constraint_id} bans {role}{resource} from {ban.get('node', '?')}"
        if constraint_id.startswith("cli-ban"):
            message += " and remains from a manual move"
            yield warning(check, message, f"Run: crm_resource --clear --resource {resource}")
        elif constraint_id.startswith(MOVE_BAN_PREFIX):
            message += " during a failover request; a running agent removes it after the move"
            remediation = f"If no agent is running, run: pcs constraint delete {constraint_id}"
            yield warning(check, message, remediation)
        elif constraint_id.startswith(MERGE_BAN_PREFIX):
            message += " after a merge; the agents remove it when that node reaches the arbiter"
            yield note(check, message, f"On {ban.get('node', '?')}, run: eip-agent status")
        else:
            remediation = f"If this is unintended, run: pcs constraint delete {constraint_id}"
            yield note(check, message, remediation)
    for location in cib.root.iterfind("configuration/constraints/rsc_location"):
        resource = location.get("rsc", "?")
        constraint_id = location.get("id", "")
        if resource in resources and constraint_id.startswith("cli-prefer"):
            message = f"the constraint {constraint_id} remains from a manual move"
            yield warning(check, message, f"Run: crm_resource --clear --resource {resource}")


def _find_constraint_id(cib: Cib, ban_id: str) -> str:
    """Return a ban's constraint ID. For a rule-based constraint, `crm_mon` shows the rule's ID."""
    constraint = cib.root.find(f"configuration/constraints/rsc_location/rule[@id='{ban_id}']/..")
    return ban_id if constraint is None else constraint.get("id", ban_id)


# Alert configuration


def check_alerts(alerts: ET.Element | None, socket_path: str) -> Finding:
    """Check that at least one Pacemaker alert notifies the eip-agent daemon of cluster events.

    Args:
        alerts: The CIB's `alerts` section, or None if the CIB has none.
        socket_path: The path of the agent's socket.
    """
    findings = [
        _check_alert(alert, socket_path)
        for alert in (() if alerts is None else alerts)
        if alert.tag == "alert" and alert.get("path", "").endswith("/eip-agent-alert")
    ]
    if not findings:
        message = "no alert notifies the agent, so it detects changes only at its next poll"
        remediation = f"Run: pcs alert create id=eip-agent path={ALERT_AGENT}"
        return warning(_ALERT_CHECK, message, remediation)
    # One working alert is enough. `_check_alert` returns a warning for an alert that is broken.
    working_alerts = [finding for finding in findings if finding.level != "warning"]
    return working_alerts[0] if working_alerts else findings[0]


def _check_alert(alert: ET.Element, socket_path: str) -> Finding:
    """Check that one `alert` element of the CIB notifies the agent's socket at `socket_path`."""
    alert_id = alert.get("id", "?")
    problem = _find_alert_problem(alert) or _find_recipient_problem(alert, socket_path)
    if problem:
        description, command = problem
        message = f"alert {alert_id} {description}; the agent detects changes only at its next poll"
        return warning(_ALERT_CHECK, message, f"Run: {command}")
    # A recipient's value is the socket to notify. With no recipient, the default socket is used.
    if not alert.findall("recipient") and socket_path != _DEFAULT_SOCKET:
        message = f"alert {alert_id} notifies {_DEFAULT_SOCKET}, but the agent uses {socket_path}"
        remediation = f"Run: pcs alert recipient add {alert_id} value={socket_path}"
        return note(_ALERT_CHECK, message, remediation)
    return ok(_ALERT_CHECK, f"alert {alert_id} notifies the agent of each change immediately")


def _find_alert_problem(alert: ET.Element) -> tuple[str, str] | None:
    """Check an alert's path, `enabled` attribute and event filter, in that order.

    Returns:
        (description, command to fix it) for the first problem, or None if there is no problem.
    """
    alert_id = alert.get("id", "?")
    path = alert.get("path", "")
    if path != ALERT_AGENT and not os.access(path, os.X_OK):
        description = f"runs {path}, which is not executable on this node"
        return description, f"pcs alert update {alert_id} path={ALERT_AGENT}"
    if _is_disabled(alert):
        return "is disabled", f"pcs alert update {alert_id} meta enabled=true"
    selected = {element.tag for element in alert.iterfind("select/*")}
    missing = [kind for kind in _REQUIRED_ALERT_KINDS if f"select_{kind}" not in selected]
    if selected and missing:  # An alert without a filter receives all required kinds.
        description = f"filters out events for {' and '.join(missing)}"
        return description, f"cibadmin --delete --xpath \"//alert[@id='{alert_id}']/select\""
    return None


def _find_recipient_problem(alert: ET.Element, socket_path: str) -> tuple[str, str] | None:
    """Check that one of an alert's enabled recipients is the daemon's socket, `socket_path`.

    The eip-agent-alert script treats a recipient's value as the path of the socket to notify.

    Returns:
        (description, command to fix it) if the check fails. None if the check passes or the alert
        has no recipients.
    """
    recipients = alert.findall("recipient")
    enabled_values = [
        recipient.get("value") for recipient in recipients if not _is_disabled(recipient)
    ]
    if not recipients or socket_path in enabled_values:
        return None
    # No enabled recipient is the agent's socket. Describe the problem of the first recipient.
    value = recipients[0].get("value", "")
    recipient_id = recipients[0].get("id", "?")
    if value == socket_path:
        description = f"has the recipient {value}, which is disabled"
        return description, f"pcs alert recipient update {recipient_id} meta enabled=true"
    description = (
        f"has the recipient {value!a}, which is not the agent's socket and needs its own alert"
    )
    return description, f"pcs alert recipient remove {recipient_id}"


def _is_disabled(alert_or_recipient: ET.Element) -> bool:
    nvpairs = alert_or_recipient.iterfind("meta_attributes/nvpair[@name='enabled']")
    return any(nvpair.get("value", "").lower() in FALSE_VALUES for nvpair in nvpairs)
