"""Judges the addresses: whether they can come here, and whether this machine would answer."""

from __future__ import annotations

import os
import re
import shlex
import socket
from collections.abc import Iterator
from pathlib import Path

from eip_contract.state import ClusterStatus

from eip_agent.answer.troubles import describe_problems
from eip_agent.calls.commands import QUERY_TIMEOUT_SECONDS, run_command
from eip_agent.calls.ways import find_source_address
from eip_agent.doctor.finding import Finding, failure, ok, warning
from eip_agent.settings import Settings

CLUSTER_TAG = "eip-arbiter:cluster"
_ANY_PORT = 9
_BY_FILE = {
    "cloud-netconfig": ("sysconfig/network/ifcfg-*", "CLOUD_NETCONFIG_MANAGE"),
    "ec2-net-utils": ("sysconfig/network-scripts/ifcfg-*", "EC2SYNC"),
}
_BY_TIMER = {
    "nm-cloud-setup": "nm-cloud-setup.timer",
    "amazon-ec2-net-utils": "refresh-policy-routes@*.timer",
}
_NO_PLACE = {
    False: "assign one: aws ec2 assign-private-ip-addresses, or correct the address's tag "
    "eip-arbiter:private-ip-index",
    True: "aws ec2 modify-network-interface-attribute --no-source-dest-check "
    "--network-interface-id ...",
}
"""What to do where an address cannot come here; by whether it is an overlay address."""


def judge_addresses(status: ClusterStatus, settings: Settings, here: str) -> Iterator[Finding]:
    """Judges each address for the instance `here`."""
    for resource in sorted(set(settings.resources) - set(status.addresses)):
        todo = f"tag the Elastic IP: {CLUSTER_TAG} = {settings.cluster_id}"
        todo += f", eip-arbiter:resource = {resource}" if resource != "eip" else ""
        todo += "; for an overlay address, tag its route tables"
        text = f"the control plane knows no address for resource {resource}"
        yield failure("Address", text, todo)
    for resource, address in status.addresses.items():
        ip, is_overlay = address.ip, not address.metadata_ip
        holder = status.node(address.holder).name or address.holder or "no node"
        text = f"{ip} ({resource}) is on {holder}"
        if resource in settings.resources and (lacks := status.interface_problem(here, resource)):
            text += f"; it cannot come to this instance, which {lacks}, says EC2"
            yield warning("Address", text, _NO_PLACE[is_overlay])
        elif resource in settings.resources:
            yield ok("Address", text)
        if is_overlay and not ip.startswith("pl-"):  # only EC2 knows what is in a prefix list
            yield _overlay(ip, resource, holder, is_holder=address.holder == here)
    if not all(address.metadata_ip for address in status.addresses.values()):
        yield from judge_network_services(settings.systemctl)
    for text in describe_problems({"endangered": status.node(here).endangered_ip}, "endangered"):
        yield failure("Own Elastic IP", text, "move it to another private address, or take it off")


def judge_network_services(systemctl: str, etc: str = "/etc") -> Iterator[Finding]:
    """The services of cloud images that remove each address which EC2 has not assigned."""
    check, does = "Network service", "removes the overlay address from its interface"
    for name, (files, switch) in _BY_FILE.items():
        is_on = re.compile(rf"^{switch}=['\"]?yes", re.MULTILINE)
        for path in sorted(Path(etc).glob(files)):
            if os.access(path, os.R_OK) and is_on.search(path.read_text(errors="replace")):
                todo = f"sed -i 's/^{switch}=.*/{switch}=no/' {path}"
                yield warning(check, f"{name} {does}", todo)
    for name, timer in _BY_TIMER.items():
        if (
            run_command([*shlex.split(systemctl), "is-active", timer], QUERY_TIMEOUT_SECONDS).status
            == 0
        ):
            units = timer.replace("*", ""), timer.replace("*", "").replace(".timer", ".service")
            todo = f"systemctl stop '{timer}'; systemctl mask {' '.join(units)}"
            yield warning(check, f"{name} {does}", todo)


def _overlay(ip: str, resource: str, holder: str, *, is_holder: bool) -> Finding:
    """Only the active node has it on an interface; packets to it start from itself there."""
    check, family = "Overlay address", socket.AF_INET6 if ":" in ip else socket.AF_INET
    is_local = find_source_address(family, (ip, _ANY_PORT)) == ip
    if is_holder and not is_local:
        text = f"{ip} is routed to this node, but no interface here has it: nobody answers"
        todo = f"put an ocf:heartbeat:IPaddr2 with ip={ip} into the group of {resource}"
        todo += "; if it is there, a network service removes the address: see docs/overlay.md"
        return failure(check, text, todo)
    if is_local and not is_holder:
        todo = "look for a second copy of the service (crm_mon -1), or remove it: ip address"
        text = f"{ip} is on an interface here, but {holder} is the active node"
        return warning(check, text, todo)
    text = "on an interface here" if is_holder else "not on an interface of this standby"
    return ok(check, f"{ip} is {text}")
