"""Checks of the arbiter's state for this node, and of whether the node can accept its IPs."""

from __future__ import annotations

import os
import re
import socket
import time
from collections.abc import Iterator
from pathlib import Path

from eip_contract.state import AddressStatus, ClusterStatus, NodeStatus, get_private_ip

from eip_agent.aws.http import find_source_address
from eip_agent.config import Settings
from eip_agent.system import QUERY_TIMEOUT_SECONDS, run_command
from eip_agent.tools.doctor.findings import (
    ENABLE_AGENT,
    RESTART_AGENT,
    AgentStatus,
    Finding,
    failure,
    ok,
    warning,
)
from eip_agent.tools.status import describe_problems

ARBITER_CHECK = "Arbiter"

CLUSTER_TAG = "eip-arbiter:cluster"
# The agent keeps reporting after the doctor has read its status, so the arbiter can be ahead of
# that status. The agent cannot send more than this number of reports during one run of the doctor.
_MAX_REPORTS_DURING_RUN = 1000
_ROUTE_LOOKUP_PORT = 9  # Any port works, because a route lookup sends no packet.

# Network services that an interface file enables: (file pattern under /etc, variable).
_IFCFG_SERVICES = {
    "cloud-netconfig": ("sysconfig/network/ifcfg-*", "CLOUD_NETCONFIG_MANAGE"),
    "ec2-net-utils": ("sysconfig/network-scripts/ifcfg-*", "EC2SYNC"),
}
# Network services that a systemd timer runs.
_TIMER_SERVICES = {
    "nm-cloud-setup": "nm-cloud-setup.timer",
    "amazon-ec2-net-utils": "refresh-policy-routes@*.timer",
}


def check_arbiter_state(
    status: ClusterStatus, settings: Settings, instance_id: str, agent_status: AgentStatus
) -> Iterator[Finding]:
    """Check the arbiter's records of the floating IPs, this instance and the other nodes."""
    yield from check_addresses(status, settings, instance_id)
    node = status.node(instance_id)
    if node.tag_errors:
        yield warning("Tags", f"{instance_id}: {node.tag_errors}", "Correct the instance's tags.")
    if node.last_report is None:  # The arbiter has no report from this instance.
        yield _diagnose_unregistered_node(settings.cluster_id, instance_id, agent_status)
        return
    if node.name != settings.node_name:
        message = f"the arbiter knows this node as {node.name}, not as {settings.node_name}"
        yield warning(ARBITER_CHECK, message, RESTART_AGENT)
    # An instance has a name in the arbiter's state only after its agent has reported.
    peer_names = sorted(
        peer.name for peer_id, peer in status.nodes.items() if peer.name and peer_id != instance_id
    )
    if not peer_names:
        message = "no other node is registered with the arbiter, so no node could take over"
        yield failure(ARBITER_CHECK, message, "Install the agent on the other nodes.")
    yield _check_report_delivery(node.last_report, agent_status, peer_names)


def _diagnose_unregistered_node(
    cluster_id: str, instance_id: str, agent_status: AgentStatus
) -> Finding:
    """Return a failure that explains why the arbiter has no report from this instance.

    The agent's `reports_sent` counter is the number of reports that EventBridge has accepted.
    """
    tag = f"{CLUSTER_TAG}={cluster_id}"
    if not agent_status.get("reports_sent"):
        message = f"the arbiter has accepted no report from {instance_id}"
        return failure(
            ARBITER_CHECK, message, f"Tag the instance with {tag}, then start the agent."
        )
    message = (
        f"EventBridge accepts reports from {instance_id}, but the arbiter does not. The instance"
        f" probably lacks the tag {tag}, which takes up to a minute to apply. The arbitration"
        " function's log shows other causes."
    )
    remediation = (
        f"You need ec2:CreateTags. Run: aws ec2 create-tags --resources {instance_id}"
        f" --tags Key={CLUSTER_TAG},Value={cluster_id}"
    )
    return failure(ARBITER_CHECK, message, remediation)


def _check_report_delivery(
    last_accepted: tuple[int, int], agent_status: AgentStatus, peer_names: list[str]
) -> Finding:
    """Compare the last report that the arbiter accepted with the last one that the agent sent.

    A report's number is the pair (incarnation, sequence). The incarnation increases when the agent
    restarts, and the sequence increases with each report.

    Args:
        last_accepted: The number of the last report that the arbiter accepted from this node.
        agent_status: The running agent's status. Its `report` key holds the agent's last report.
        peer_names: The names of the other registered nodes, which are only used in the message.
    """
    accepted = f"the arbiter last accepted report {last_accepted[0]}.{last_accepted[1]}"
    report = agent_status.get("report")
    if not report:
        message = f"{accepted}; the permission to publish cannot be verified without an agent"
        return warning(ARBITER_CHECK, message, ENABLE_AGENT)
    incarnation, sequence = report["incarnation"], report["seq"]
    sent = f"{incarnation}.{sequence}"
    age_seconds = max(0.0, time.time() - report["observed_at_ms"] / 1000)
    # The agent has sent more reports since the doctor read `agent_status`, so `last_accepted` may
    # be slightly higher. A much higher value must have come from another agent process.
    if last_accepted > (incarnation, sequence + _MAX_REPORTS_DURING_RUN):
        message = f"{accepted}, which is ahead of {sent}, so it rejects the agent's current reports"
        remediation = (
            "Rule out a wrong clock and a second agent that reports as this instance. Then run:"
            " eip-arbiter remove-node CLUSTER NODE"
        )
        return failure(ARBITER_CHECK, message, remediation)
    if last_accepted < (incarnation, sequence - 1):  # The latest report may still be in transit.
        message = f"{accepted}, but the agent sent {sent} {age_seconds:.0f} s ago"
        remediation = (
            "Check the EventBridge rule, the dead-letter queue and the arbitration function's log."
        )
        return failure(ARBITER_CHECK, message, remediation)
    message = f"{accepted} ({age_seconds:.0f} s old)"
    if peer_names:
        message += f"; other registered nodes: {', '.join(peer_names)}"
    return ok(ARBITER_CHECK, message)


# Floating IPs


def check_addresses(
    status: ClusterStatus, settings: Settings, instance_id: str
) -> Iterator[Finding]:
    """Check that each configured resource has a floating IP that would work on this instance."""
    for resource in sorted(set(settings.resources) - set(status.addresses)):
        tags = f"{CLUSTER_TAG}={settings.cluster_id}"
        if resource != "eip":  # An IP without a resource tag belongs to the resource "eip".
            tags += f" and eip-arbiter:resource={resource}"
        message = f"the arbiter has no floating IP for resource {resource}"
        remediation = (
            f"Tag the Elastic IP with {tags}. For an overlay IP, see OVERLAY IPS in man eip-agent."
        )
        yield failure("Address", message, remediation)

    has_overlay_ip = False
    for resource, address in status.addresses.items():
        is_overlay = not address.elastic_ip  # `elastic_ip` is set only for an Elastic IP.
        has_overlay_ip = has_overlay_ip or is_overlay
        holder_name = status.node(address.holder).name or address.holder or "no node"
        if resource in settings.resources:
            location = f"{address.ip} ({resource}) is on {holder_name}"
            problem = status.interface_problem(instance_id, resource)
            yield _check_interface(location, problem, is_overlay=is_overlay)
            if not problem:
                yield from _check_secondary_ip(status.node(instance_id), address)
        # For an overlay IP, `address.ip` is the destination of a VPC route, which can be the ID of
        # a prefix list. Skip a prefix list, because only EC2 knows which addresses it contains.
        if is_overlay and not address.ip.startswith("pl-"):
            is_holder = address.holder == instance_id
            yield _check_overlay_ip(address.ip, resource, holder_name, is_holder=is_holder)
    if has_overlay_ip:
        yield from check_network_services()

    # EC2 allows one Elastic IP per private IP, so a floating IP that moves here can displace this
    # node's own Elastic IP. `endangered_ip` is the Elastic IP at risk, or "" if there is none.
    endangered_ip = status.node(instance_id).endangered_ip
    # Reuse the message of `eip-agent status`. `describe_problems` expects a status response and the
    # key to describe, so wrap the value in a dictionary. An empty value produces no message.
    for message in describe_problems({"endangered_ip": endangered_ip}, "endangered_ip"):
        remediation = f"Associate {endangered_ip} with another private IP address."
        yield failure("Node's Elastic IP", message, remediation)


def _check_interface(location: str, problem: str, *, is_overlay: bool) -> Finding:
    """Return a finding that shows whether this instance's interface can accept a floating IP.

    Args:
        location: The start of the message, such as "203.0.113.10 (eip) is on n1".
        problem: The reason why the network interface cannot accept the IP, or "" if it can.
        is_overlay: True for an overlay IP, which requires the source/destination check to be off.
            False for an Elastic IP, which requires a private IP to associate with.
    """
    if not problem:
        return ok("Address", location)
    if is_overlay:
        remediation = (
            "You need ec2:ModifyNetworkInterfaceAttribute. Run: aws ec2"
            " modify-network-interface-attribute --no-source-dest-check --network-interface-id ID"
        )
    else:
        remediation = (
            "Use aws ec2 assign-private-ip-addresses to add the private IP, or name another one in"
            " the instance's tag eip-arbiter:private-ip:RESOURCE. You need"
            " ec2:AssignPrivateIpAddresses or ec2:CreateTags."
        )
    message = f"{location} and cannot move to this instance, which {problem}"
    return warning("Address", message, remediation)


def _check_secondary_ip(node: NodeStatus, address: AddressStatus) -> Iterator[Finding]:
    """Warn if the operating system lacks the secondary private IP that an Elastic IP maps to.

    This is not a failure, because a resource can add the IP later, or a NAT rule can translate it.
    """
    ips = node.private_ips or ()
    ip = get_private_ip(ips, address.private_ip_index)
    is_secondary = ip and ip != (node.primary_private_ip or ips[0])
    if is_secondary and find_source_address(socket.AF_INET, (ip, _ROUTE_LOOKUP_PORT)) != ip:
        message = f"{address.ip} maps to {ip} on this node, but no local interface has {ip}"
        remediation = f"Add {ip} to the network configuration, unless a Pacemaker resource adds it."
        yield warning("Private IP", message, remediation)


def _check_overlay_ip(ip: str, resource: str, holder_name: str, *, is_holder: bool) -> Finding:
    """Check that the local interfaces match the VPC route of an overlay IP.

    The route points to the active node, `holder_name`. That node must have the IP on an interface,
    and the other nodes must not. `is_holder` is True if this node is the active node.
    """
    check = "Overlay IP"
    family = socket.AF_INET6 if ":" in ip else socket.AF_INET
    # For a local destination, the kernel selects the destination itself as the source address.
    is_local = find_source_address(family, (ip, _ROUTE_LOOKUP_PORT)) == ip
    if is_holder and not is_local:
        message = f"{ip} is routed to this node, but it is not on any local interface"
        remediation = (
            f"Add an ocf:heartbeat:IPaddr2 resource with ip={ip} to the group of {resource}. If it"
            " exists, a network service is removing the IP: see OVERLAY IPS in man eip-agent."
        )
        return failure(check, message, remediation)
    if is_local and not is_holder:
        message = f"{ip} is on a local interface, but {holder_name} is the active node"
        remediation = (
            "Remove the IP from the interface, unless crm_mon shows the service on this node."
        )
        return warning(check, message, remediation)
    if is_holder:
        return ok(check, f"{ip} is on a local interface")
    return ok(check, f"{ip} is not on a local interface, as expected on a standby node")


def check_network_services(etc_dir: str = "/etc") -> Iterator[Finding]:
    """Warn about enabled network services that would remove an overlay IP from its interface.

    Some Linux cloud images include a service that removes every IP that EC2 did not assign.
    """
    check = "Network service"
    effect = "removes the overlay IP from its interface"
    for name, (file_pattern, variable) in _IFCFG_SERVICES.items():
        enabled_line = re.compile(rf"^{variable}=['\"]?yes", re.MULTILINE)
        for path in sorted(Path(etc_dir).glob(file_pattern)):
            if os.access(path, os.R_OK) and enabled_line.search(path.read_text(errors="replace")):
                remediation = f"Run: sed -i 's/^{variable}=.*/{variable}=no/' {path}"
                yield warning(check, f"{name} {effect}", remediation)
    for name, timer in _TIMER_SERVICES.items():
        if run_command(["systemctl", "is-active", timer], QUERY_TIMEOUT_SECONDS).status == 0:
            # For example, "name@*.timer" becomes the template unit name "name@".
            unit = timer.replace("*", "").removesuffix(".timer")
            remediation = (
                f"Run: systemctl stop '{timer}'; systemctl mask {unit}.timer {unit}.service"
            )
            yield warning(check, f"{name} {effect}", remediation)
