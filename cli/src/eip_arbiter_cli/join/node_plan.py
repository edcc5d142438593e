"""Plan the changes that `join` makes to a cluster's nodes: policy, interfaces and private IPs."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial

from eip_contract.ec2 import Ec2Object, list_private_ips
from eip_contract.tags import (
    TAG_CLUSTER,
    TAG_INTERFACE,
    TAG_PRIVATE_IP_PREFIX,
    get_tags,
)

from eip_arbiter_cli.join.private_ips import (
    SEVERAL_ADDRESSES_HINT,
    advise_assigning,
    advise_tagging,
    could_move_private_ip,
    propose_private_ips,
)
from eip_arbiter_cli.provision.account import (
    Account,
    Change,
    PreconditionError,
    format_instance,
    index_interfaces,
    validate_tag,
)
from eip_arbiter_cli.provision.addresses import (
    is_route_destination,
)
from eip_arbiter_cli.provision.ec2_view import ClusterAddresses, Ec2View

_IPV4_PATTERN = re.compile(r"[0-9]{1,3}(\.[0-9]{1,3}){3}\Z")
"""The form of a private IP in a tag."""


def check_node(account: Account, node: Ec2Object, *, has_role: bool) -> Iterator[str]:
    """Yield each setting that keeps an instance from running the agent."""
    name, instance = format_instance(node), f"--instance-id {node['InstanceId']}"
    if node.get("MetadataOptions", {}).get("HttpEndpoint") == "disabled":
        yield (
            f"The agent needs instance metadata, which is disabled on {name}. You need "
            "ec2:ModifyInstanceMetadataOptions. Run: aws ec2 modify-instance-metadata-options "
            f"{instance} --http-endpoint enabled {account.region_option}"
        )
    if not has_role:
        yield (
            f"{name} has no IAM role. Create an instance profile with a role for EC2 (it needs no "
            "policy). You need ec2:AssociateIamInstanceProfile and iam:PassRole to attach it. "
            f"Run: aws ec2 associate-iam-instance-profile {instance} "
            f"--iam-instance-profile Name=PROFILE {account.region_option}"
        )


def plan_node_policy(
    account: Account, nodes_by_role: Mapping[str, Sequence[Ec2Object]]
) -> list[Change]:
    """Return the changes that attach the node policy to each node's IAM role that lacks it."""
    attach = partial(account.call, "iam", "attach_role_policy", PolicyArn=account.node_policy_arn)
    return [
        (f"attach the stack's node policy to the role {role}", partial(attach, RoleName=role))
        for role in nodes_by_role
        if not account.has_node_policy(role)
    ]


def plan_nodes(
    account: Account, nodes: Sequence[Ec2Object], view: Ec2View, addresses: set[str]
) -> tuple[dict[str, Ec2Object], list[Change]]:
    """Return each node's interface for the addresses, by instance ID, and the nodes' changes.

    If a node has the tag `TAG_INTERFACE`, the node keeps the interface in that tag. A node that
    has lost the tag keeps the secondary interface that the arbiter uses. All other nodes use
    the same device index as the interfaces that the cluster already uses (the lowest index, if
    they differ). If the cluster uses no interface yet, they use the primary one.
    """
    cluster_tag = {TAG_CLUSTER: account.cluster}
    # An interface is in use if it has one of the addresses or if a node's tag names it.
    in_use = {target for ip in addresses for target in view.find_targets(ip).values()}
    in_use |= {get_tags(node).get(TAG_INTERFACE, "") for node in nodes}
    attached = [interface for node in nodes for interface in node["NetworkInterfaces"]]
    by_id = {interface["NetworkInterfaceId"]: interface for interface in attached}
    indexes = [by_id[key]["Attachment"]["DeviceIndex"] for key in in_use & set(by_id)]
    device_index = min(indexes, default=0)
    # DescribeInstances omits the tags of network interfaces.
    id_filter = {"network-interface-id": sorted(by_id)}
    described = account.describe("network_interfaces", "NetworkInterfaces", id_filter)
    interface_tags = {item["NetworkInterfaceId"]: get_tags(item) for item in described}
    has_overlay_ip = any(map(is_route_destination, addresses))
    interfaces, changes = {}, list[Change]()
    for node in nodes:
        name = format_instance(node)
        tags = get_tags(node)
        devices = index_interfaces(node)
        interface = by_id.get(tags.get(TAG_INTERFACE, ""))
        member = account.members.get(node["InstanceId"])
        registered_id = member["interface"] if member else ""
        if interface is None and by_id.get(registered_id) is not devices.get(0):
            interface = by_id.get(registered_id)
        if interface not in node["NetworkInterfaces"]:
            interface = devices.get(device_index)
        if interface is None:
            problem = f"{name} has no network interface at device index {device_index}"
            raise PreconditionError(f"{problem}. Attach one.")
        interfaces[node["InstanceId"]] = interface
        eni_id = interface["NetworkInterfaceId"]
        # The primary interface (device index 0) is the default, so it needs no tag that names
        # it.
        interface_tag = {} if interface is devices.get(0) else {TAG_INTERFACE: eni_id}
        changes += account.build_tagging(
            name, {node["InstanceId"]: tags}, cluster_tag | interface_tag
        )
        current_tags = {eni_id: interface_tags.get(eni_id, {})}
        changes += account.build_tagging(f"its interface {eni_id}", current_tags, cluster_tag)
        # EC2 drops the traffic for an overlay IP while the source/destination check is on.
        if has_overlay_ip and interface.get("SourceDestCheck", True):
            description = f"disable the source/destination check of {eni_id}"
            params = {"NetworkInterfaceId": eni_id, "SourceDestCheck": {"Value": False}}
            call = partial(account.call, "ec2", "modify_network_interface_attribute", **params)
            changes.append((description, call))
    return interfaces, changes


@dataclass(frozen=True)
class PrivateIpPlanner:
    """Chooses the private IP to which each Elastic IP maps on each node.

    Attributes:
        account: The account that contains the nodes.
        view: What EC2 shows, without an Elastic IP that is being replaced.
        interfaces: The network interface that receives the floating IPs, by instance ID.
        addresses: The cluster's addresses after this command's changes.
        warnings: The problems that `plan` has found, and that do not stop `join`.
    """

    account: Account
    view: Ec2View
    interfaces: Mapping[str, Ec2Object]
    addresses: ClusterAddresses
    warnings: list[str] = field(default_factory=list)

    def plan(self, node: Ec2Object, old_resources: Mapping[str, str]) -> list[Change]:
        """Return the change that names a node's secondary private IP for each Elastic IP.

        `old_resources` is `addresses.resources` before this command's changes.

        Raises:
            PreconditionError: Two Elastic IPs would share a private IP, or a new Elastic IP
                seems to depend on a private IP that moves between the nodes.
        """
        name, instance_id = format_instance(node), node["InstanceId"]
        interface = self.interfaces[instance_id]
        assigned = list_private_ips(interface)
        chosen, ambiguous = propose_private_ips(
            interface,
            self.interfaces.values(),
            self.view.elastic_ips,
            self.addresses.private_ip_indexes,
            self._read_private_ips(node, old_resources),
        )
        # The node's Elastic IPs that do not belong to the cluster, by private IP.
        own_elastic_ips = {
            address.get("PrivateIpAddress"): ip
            for ip, address in self.view.elastic_ips.items()
            if address.get("NetworkInterfaceId") == interface["NetworkInterfaceId"]
            and ip not in self.addresses.private_ip_indexes
        }
        desired = {}
        for ip in self.addresses.private_ip_indexes:
            private_ip, resource = chosen.get(ip), self.addresses.resources[ip]
            if private_ip is None or private_ip not in assigned:
                self._report_missing_private_ip(
                    node, ip, private_ip, is_new=ip not in old_resources
                )
                continue
            if others := [other for other in chosen if other != ip and chosen[other] == private_ip]:
                problem = f"{ip} and {others[0]} would both use {private_ip} on {name}"
                raise PreconditionError(f"{problem}. {SEVERAL_ADDRESSES_HINT}")
            if own_ip := own_elastic_ips.get(private_ip):
                problem = f"{name} loses its own Elastic IP {own_ip} when {ip} moves there"
                self.warnings.append(f"{problem}. Associate {own_ip} with another private IP.")
            if ip in ambiguous:
                self.warnings.append(
                    f"{name} has several secondary private IPs, and {ip} will use {private_ip}. "
                    "If the service listens on another one, name that IP in a tag. "
                    + advise_tagging(self.account, instance_id, resource)
                )
            if private_ip != assigned[0]:
                desired[TAG_PRIVATE_IP_PREFIX + resource] = private_ip
        return self.account.build_tagging(name, {instance_id: get_tags(node)}, desired)

    def _read_private_ips(
        self, node: Ec2Object, old_resources: Mapping[str, str]
    ) -> dict[str, str]:
        """Return the private IPs in a node's tags or else in the arbiter's state, by Elastic IP."""
        member = self.account.members.get(node["InstanceId"])
        stored = member["private_ips"] if member else {}
        assigned = list_private_ips(self.interfaces[node["InstanceId"]])
        recorded = {}
        for ip, index in self.addresses.private_ip_indexes.items():
            resource = old_resources.get(ip, self.addresses.resources[ip])
            key = TAG_PRIVATE_IP_PREFIX + resource
            if tagged := get_tags(node).get(key):
                recorded[ip] = validate_tag(format_instance(node), key, tagged, _IPV4_PATTERN)
            # With index 0, the primary private IP of this or a former interface is only a default.
            elif (value := stored.get(resource)) and (index or value in assigned[1:]):
                recorded[ip] = value
        return recorded

    def _report_missing_private_ip(
        self, node: Ec2Object, ip: str, private_ip: str | None, *, is_new: bool
    ) -> None:
        """Warn that a node lacks a private IP for an Elastic IP, or refuse if awsvip is likely."""
        interface, address = self.interfaces[node["InstanceId"]], self.view.elastic_ips[ip]
        lack = f"does not have the private IP {private_ip}" if private_ip else "has no private IP"
        problem = f"{format_instance(node)} {lack} for {ip}."
        if is_new and could_move_private_ip(address, interface, self.interfaces.values()):
            raise PreconditionError(
                f"{problem} If awsvip moves {address['PrivateIpAddress']} between the nodes, the "
                "Elastic IP moves with it, so the arbiter cannot control the Elastic IP. In that "
                "case, see 'Clusters with awsvip' in docs/network.md. Otherwise, give the node "
                f"its own secondary private IP. {advise_assigning(self.account, interface, None)}"
            )
        self.warnings.append(f"{problem} {advise_assigning(self.account, interface, private_ip)}")
