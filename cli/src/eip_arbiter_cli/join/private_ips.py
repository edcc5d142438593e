"""Propose the private IP that each Elastic IP maps to on a node, for `join` to record in tags.

The arbiter follows these tags (see `eip_arbiter.arbitration.private_ips`). Without a tag, it goes
only by an Elastic IP's index. `join` sees all nodes at once and shows its proposal to the user, so
it also avoids the private IPs that have a node's own Elastic IP.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from eip_contract.ec2 import Ec2Object, list_private_ips
from eip_contract.tags import TAG_PRIVATE_IP_PREFIX

from eip_arbiter_cli.provision.account import Account

SEVERAL_ADDRESSES_HINT = "See 'Several addresses' in docs/network.md."
"""The remediation for nodes that have too few private IPs for their Elastic IPs."""


def propose_private_ips(
    interface: Ec2Object,
    interfaces: Collection[Ec2Object],
    elastic_ips: Mapping[str, Ec2Object],
    indexes: Mapping[str, int],
    recorded: Mapping[str, str],
) -> tuple[dict[str, str], list[str]]:
    """Propose a private IP of one node for each of the cluster's Elastic IPs.

    Args:
        interface: The node's network interface for floating IPs.
        interfaces: The network interfaces of all nodes.
        elastic_ips: All Elastic IPs in the region, by public IP.
        indexes: The private IP index of each of the cluster's Elastic IPs, by public IP.
        recorded: The choices that the instance's tags or the arbiter already have, by public IP.

    Returns:
        The private IP by public IP, without the Elastic IPs for which none is left. The second
        value lists the Elastic IPs for which the node has several equally suitable private IPs.
    """
    private_ips = list_private_ips(interface)
    associated = {
        ip: address.get("PrivateIpAddress", "")
        for ip, address in elastic_ips.items()
        if address.get("NetworkInterfaceId") == interface["NetworkInterfaceId"]
    }
    chosen = {ip: private_ips[0] for ip, index in indexes.items() if index == 0 and private_ips}
    # The index never changes, so it is still 0 if each node got its own Elastic IP after `join`.
    if any(associated[ip] in private_ips[:1] for ip in associated.keys() - indexes.keys()):
        chosen = {
            ip: primary
            for ip, primary in chosen.items()
            if not any(_is_on_secondary_ip(elastic_ips[ip], each) for each in interfaces)
        }
    chosen |= {ip: associated[ip] for ip in indexes if associated.get(ip) in private_ips[1:]}
    chosen |= recorded
    ambiguous = []
    for ip in sorted(indexes.keys() - chosen.keys(), key=indexes.__getitem__):
        unused = [each for each in private_ips[1:] if each not in chosen.values()]
        # A private IP that has one of the node's own Elastic IPs is the last resort.
        candidates = [each for each in unused if each not in associated.values()] or unused
        if candidates:
            at_index = (each for each in candidates if private_ips.index(each) == indexes[ip])
            chosen[ip] = next(at_index, candidates[0])
        if len(candidates) > 1:
            ambiguous.append(ip)
    return chosen, ambiguous


def could_move_private_ip(
    address: Ec2Object, target: Ec2Object, interfaces: Collection[Ec2Object]
) -> bool:
    """Return True if an Elastic IP is on a secondary private IP that could move to `target`.

    `interfaces` are the nodes' network interfaces. A private IP can move only within its subnet.
    """
    return any(
        _is_on_secondary_ip(address, source) and source["SubnetId"] == target["SubnetId"]
        for source in interfaces
    )


def _is_on_secondary_ip(address: Ec2Object, interface: Ec2Object) -> bool:
    return (
        interface["NetworkInterfaceId"] == address.get("NetworkInterfaceId")
        and address.get("PrivateIpAddress") in list_private_ips(interface)[1:]
    )


def advise_assigning(account: Account, interface: Ec2Object, private_ip: str | None) -> str:
    """Return the advice to assign a private IP to an interface. With None, EC2 picks the IP."""
    option = (
        f"--private-ip-addresses {private_ip}"
        if private_ip
        else "--secondary-private-ip-address-count 1"
    )
    return (
        "Assign the IP, and then repeat `join`. "
        "You need ec2:AssignPrivateIpAddresses. Run: aws ec2 assign-private-ip-addresses "
        f"--network-interface-id {interface['NetworkInterfaceId']} {option} {account.region_option}"
    )


def advise_tagging(account: Account, instance_id: str, resource: str) -> str:
    """Return the advice to choose an instance's private IP for a resource."""
    return (
        f"You need ec2:CreateTags. Run: aws ec2 create-tags --resources {instance_id} "
        f"--tags Key={TAG_PRIVATE_IP_PREFIX}{resource},Value=PRIVATE-IP {account.region_option}"
    )
