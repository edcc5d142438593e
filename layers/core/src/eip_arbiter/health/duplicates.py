"""Evaluates the agents' reports of resources that stay active on multiple nodes.

Every node of a partition sees all of its resources, so one agent's report is enough. The node that
runs the stale instance often has no working agent.
"""

from __future__ import annotations

from eip_contract.report import Duplicate, ResourceState

from eip_arbiter.decision.context import RuleContext
from eip_arbiter.decision.models import Node
from eip_arbiter.health.models import Ec2Findings
from eip_arbiter.health.readiness import (
    get_reported_resource,
    list_standby_nodes,
    unreachable_reason,
)
from eip_arbiter.health.remediation import Repair
from eip_arbiter.text import defang_links


def find_duplicate(context: RuleContext) -> Duplicate | None:
    """Return a duplicate in the IP's service, with untrusted names, or None if there is none."""
    return next((state.duplicate for state in _list_states(context) if state.duplicate), None)


def find_member_inheriting_block(context: RuleContext) -> str:
    """Return the untrusted name of a member of the IP's group that inherits `block`, or ""."""
    return next(filter(None, (state.inherits_block for state in _list_states(context))), "")


def build_repair(context: RuleContext, findings: Ec2Findings | None) -> Repair:
    """Return the command that stops the duplicates on a node that does not have the IP.

    `findings` is None unless the last periodic check ran after the duplicate had appeared.
    """
    command = f"eip-agent stop-duplicates {context.address.resource} --keep"
    location = "Stop the duplicate as root on every other node"
    node = _find_confirmed_holder(context, findings)
    if node is None:
        advice = f"check in EC2 which node has {context.address.ip}, and replace NODE with its name"
        return Repair(f"{advice}. {location}", f"{command} NODE")
    advice = f"{node.name} ({node.instance_id}) has the floating IP"
    name = node.report.node_name if node.report else ""
    if not name or defang_links(name) != name:  # Email would turn such a name into a link.
        advice, name = f"{advice}, so replace NODE with its name", "NODE"
    return Repair(f"{advice}. {location}", f"{command} {name}")


def _find_confirmed_holder(context: RuleContext, findings: Ec2Findings | None) -> Node | None:
    """Return the holder if EC2 or instance metadata confirms it, and neither contradicts it.

    The grant alone is not enough, because an operator may have moved the IP with break-glass.
    """
    holder, ip = context.holder, context.address.ip
    if holder is None or context.is_moving or (findings and findings.wrong_location):
        return None
    is_in_metadata = {
        node.instance_id: ip in node.report.public_ips
        for node in _list_reachable_nodes(context)
        if node.report and node.report.public_ips is not None
    }
    is_confirmed = is_in_metadata.pop(holder.instance_id, False)
    if findings and not (findings.describe_error or findings.is_untagged):
        is_confirmed = True
    return holder if is_confirmed and not any(is_in_metadata.values()) else None


def _list_reachable_nodes(context: RuleContext) -> list[Node]:
    nodes = (context.holder, *list_standby_nodes(context))
    return [node for node in nodes if node and not unreachable_reason(context, node)]


def _list_states(context: RuleContext) -> list[ResourceState]:
    return [get_reported_resource(context, node) for node in _list_reachable_nodes(context)]
