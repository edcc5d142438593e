"""Checks of what happens to a service when partitions merge, and of what a merge has left behind.

The `resource_checks` module defines the terms. A parameter named `ip` is a watched resource.
"""

from __future__ import annotations

from collections.abc import Iterator

from eip_agent.pacemaker import multiple_active
from eip_agent.pacemaker.cib import Cib
from eip_agent.pacemaker.constraints import INFINITY, expand, list_pairs
from eip_agent.pacemaker.crm_mon import (
    find_duplicates,
    find_group_or_self,
    find_running_nodes,
    get_base_name,
    get_cluster_options,
)
from eip_agent.pacemaker.forecast.takeover import Event, EventKind, Takeovers
from eip_agent.pacemaker.ip_agents import get_local_id
from eip_agent.pacemaker.service_graph import ServiceGraph
from eip_agent.tools.doctor.findings import Finding, failure, warning
from eip_agent.tools.status import describe_duplicate_remediation, describe_inherited_block

# With Corosync's `two_node` option, both partitions of a cluster of this size keep quorum.
_TWO_NODES = 2
_RUN_SETUP = "Run: eip-agent setup"


def check_merge(cib: Cib, ip: str) -> Iterator[Finding]:
    """Check for duplicates, and for settings that make a merge harmful, without a simulation."""
    service, duplicates = (
        ServiceGraph(cib.root, cib.status).find_service(ip),
        find_duplicates(cib.status),
    )
    if names := [name for name in service if name in duplicates]:
        nodes = sorted({node for name in names for node in duplicates[name]})
        message = f"active on multiple nodes ({', '.join(nodes)}): {', '.join(names)}"
        blocked = map(get_base_name, cib.status.iterfind("resources//resource[@blocked='true']"))
        if not set(blocked).isdisjoint(service):
            message += "; the service is blocked, so Pacemaker does not recover it"
        yield failure(f"Duplicates of {ip}", message, describe_duplicate_remediation(ip))
    if multiple_active.is_ip_resource(cib.root, ip):
        yield from _check_group(cib, ip)
    if multiple_active.is_fencing_enabled(cib.root):
        return
    yield from _check_layout(cib, ip, service)
    if multiple_active.has_unsplit_local_order(cib.root, ip):
        message = (
            f"the order of {get_local_id(ip)} and {ip} is symmetrical, so when partitions merge,"
            " Pacemaker may restart the service on the node that has the IP"
        )
        yield warning(f"Local order of {ip}", message, _RUN_SETUP)
    if get_local_id(ip) in service:  # Only an overlay IP has a local resource.
        yield from _check_quorum_loss(cib, ip)
        yield from _check_start_order(cib, ip)
    for clone in cib.status.iterfind("resources/clone[@multi_state='true']"):
        if any(get_base_name(instance) in service for instance in clone.iter("resource")):
            message = (
                f"without fencing, both partitions can promote {clone.get('id')}, and when they"
                " merge, Pacemaker may demote the node that has the IP, which loses its writes"
            )
            yield warning(f"Promotion for {ip}", message, "Configure fencing.")


def _check_layout(cib: Cib, ip: str, service: list[str]) -> Iterator[Finding]:
    """Warn about a service outside the IP's group that may not return quickly after a merge."""
    paths = "resources/resource", "resources/group/resource"  # Clones have no duplicates.
    uncloned = {get_base_name(each) for path in paths for each in cib.status.iterfind(path)}
    group = expand(cib.root, find_group_or_self(cib.status, ip))
    ungrouped = uncloned.intersection(service).difference(group, [get_local_id(ip)])
    unrelated = uncloned.difference(service)
    preferred = {
        primary
        for rule in cib.root.iterfind("configuration/constraints/rsc_colocation")
        for (dependent, _), (primary, _), score in list_pairs(cib.root, rule)
        if dependent in group and primary in unrelated and 0 < score < INFINITY
    }
    if preferred:
        name, risk = min(preferred), "its finite colocation lets it start on a node without the IP"
    elif ungrouped and unrelated:
        name, risk = min(ungrouped), f"it must wait for other resources, such as {min(unrelated)}"
    else:
        return
    message = f"{name} is not in the group of {ip}, so it stops when partitions merge, and {risk}"
    remediation = f"Configure fencing, or put {ip} and {name} into one group."
    yield warning(f"Layout of {ip}", message, remediation)


def _check_quorum_loss(cib: Cib, ip: str) -> Iterator[Finding]:
    """Warn if a loss of quorum stops an overlay IP, which then cannot start without AWS."""
    policy = get_cluster_options(cib.status).get("no-quorum-policy")
    node_count = len(cib.status.findall("nodes/node[@type='member']"))
    if node_count > _TWO_NODES and policy in ("stop", "demote"):
        message = (
            f"with no-quorum-policy={policy}, a partition can stop {ip}; an overlay IP then cannot"
            " start again while the arbiter is unreachable, even after the partitions merge"
        )
        remediation = "Be prepared for a manual failover. For the steps, run: eip-agent break-glass"
        yield warning(f"Quorum loss of {ip}", message, remediation)


def _check_start_order(cib: Cib, ip: str) -> Iterator[Finding]:
    """Warn if an overlay IP restarts with a resource that both partitions start."""
    causes = set(ServiceGraph(cib.root, cib.status).find_restart_causes(ip))
    ips = {name for name in (ip, *causes) if multiple_active.is_ip_resource(cib.root, name)}
    cloned = map(get_base_name, cib.status.iterfind("resources/clone//resource"))
    if first := min(causes.difference(ips, [get_local_id(ip)], cloned), default=""):
        message = (
            f"{ip} starts after {first}, so it can restart when partitions merge; an overlay IP"
            " cannot start again while both the arbiter and any node are unreachable"
        )
        remediation = f"Configure fencing, or let {ip} start without waiting for {first}."
        yield warning(f"Start order of {ip}", message, remediation)


def _check_group(cib: Cib, ip: str) -> Iterator[Finding]:
    """Check that the IP's group has `multiple-active=block`, and that no member inherits it."""
    check, is_fenced = f"Group of {ip}", multiple_active.is_fencing_enabled(cib.root)
    can_setup_fix = is_fenced or any(multiple_active.plan_blocking(cib.root, [ip]))
    value = "stop_unexpected" if multiple_active.has_stop_unexpected(cib.root) else "stop_start"
    for member in multiple_active.find_members_inheriting_block(cib.root, ip):
        manual = f"Run: pcs resource meta {member} multiple-active={value}"
        remediation = _RUN_SETUP if can_setup_fix else manual
        yield failure(check, describe_inherited_block(member), remediation)
    for group in () if is_fenced else multiple_active.find_groups(cib.root, [ip]):
        if cib.get_meta(group, multiple_active.ATTRIBUTE) != multiple_active.BLOCK:
            message = (
                f"{group} lacks multiple-active=block, so when partitions merge, Pacemaker may stop"
                " the service on the node that has the IP"
            )
            manual = (
                "Give each member a multiple-active value that depends on no rule."
                f" Then run: pcs resource meta {group} multiple-active=block"
            )
            yield warning(check, message, _RUN_SETUP if can_setup_fix else manual)


def check_failback(takeovers: Takeovers, ip: str) -> Iterator[Finding]:
    """Warn if a location preference moves the IP back to a node that returns, without fencing."""
    cib = takeovers.initial
    has_locations = cib.root.find("configuration/constraints/rsc_location") is not None
    if not has_locations or multiple_active.is_fencing_enabled(cib.root):
        return
    for node in sorted(find_running_nodes(cib.status, ip)):
        before, after = (
            find_running_nodes(takeovers.simulate(Event(kind, node)).status, ip)
            for kind in (EventKind.STANDBY, EventKind.RETURN)
        )
        if before - {node} and after == {node}:
            message = (
                f"the preference for {node} outweighs the stickiness, so {ip} moves back when"
                f" {node} returns; during an AWS outage, {node} cannot get the IP, and the service"
                " stops"
            )
            remediation = (
                "Lower the location score, or raise resource-stickiness."
                " To see the scores, run: crm_simulate --live-check --show-scores"
            )
            yield warning(f"Failback of {ip}", message, remediation)
