"""What EC2 says of instances: which cluster one is tagged for, and the facts that count there."""

from __future__ import annotations

from ipaddress import IPv4Address
from typing import TYPE_CHECKING

from eip_arbiter.aws.ec2_address import public_ip
from eip_arbiter.aws.tags import (
    TAG_CLUSTER,
    TAG_INTERFACE,
    TAG_NOFAILOVER,
    TAG_PRIORITY,
    read_boolean,
    read_integer,
    tags_to_dict,
    validate_instance_tags,
)
from eip_arbiter.decision.snapshot import Node

if TYPE_CHECKING:
    from collections.abc import Sequence

    from mypy_boto3_ec2.type_defs import InstanceNetworkInterfaceTypeDef, InstanceTypeDef

_AWS = "amazon"


def node_of(instance: InstanceTypeDef) -> tuple[str, Node] | None:
    """The cluster of an instance, "" without the tag, and its facts; None without an interface."""
    tags = tags_to_dict(instance.get("Tags", []))
    interfaces = instance.get("NetworkInterfaces", [])
    # AWS does not say that a terminated instance is described without its interfaces.
    if not interfaces or instance.get("State", {}).get("Name") == "terminated":
        return None
    interface = _interface(interfaces, tags.get(TAG_INTERFACE))
    given = {each["NetworkInterfaceId"] for each in interfaces}
    return tags.get(TAG_CLUSTER, ""), Node(
        instance_id=instance["InstanceId"],
        interface_id=interface["NetworkInterfaceId"],
        private_ips=_private_ips(interface),
        priority=read_integer(tags, TAG_PRIORITY),
        nofailover=read_boolean(tags, TAG_NOFAILOVER),
        source_dest_check_off=interface.get("SourceDestCheck") is False,
        has_multiple_interfaces=len(interfaces) > 1,
        tag_errors=validate_instance_tags(tags, given, interface["NetworkInterfaceId"]),
        own_elastic_ips={
            place["PrivateIpAddress"]: public_ip(place["Association"])
            for each in interfaces
            for place in each.get("PrivateIpAddresses", [])
            # The owner of what a subnet assigns by itself is AWS: EC2 gives and takes that.
            if place.get("Association", {}).get("IpOwnerId", _AWS) != _AWS
        },
    )


def _private_ips(interface: InstanceNetworkInterfaceTypeDef) -> tuple[str, ...]:
    """The interface's private addresses: the primary one, then the others by number.

    EC2 describes them in any order.
    """
    found = {place["PrivateIpAddress"] for place in interface.get("PrivateIpAddresses", [])}
    primary = interface.get("PrivateIpAddress")
    if primary is None:
        return ()  # An interface with IPv6 addresses only: no Elastic IP can be there.
    return (primary, *sorted(found - {primary}, key=IPv4Address))


def _interface(
    interfaces: Sequence[InstanceNetworkInterfaceTypeDef], wanted: str | None
) -> InstanceNetworkInterfaceTypeDef:
    """The interface that the instance's tag names, else the primary one."""
    for interface in interfaces:
        if interface["NetworkInterfaceId"] == wanted:
            return interface
    return min(interfaces, key=_place)


def _place(interface: InstanceNetworkInterfaceTypeDef) -> tuple[int, int]:
    """The network card and the device there: each card may have a device 0."""
    attached = interface.get("Attachment", {})
    return attached.get("NetworkCardIndex", 0), attached.get("DeviceIndex", 0)
