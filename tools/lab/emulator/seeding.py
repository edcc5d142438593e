"""Creates a test cluster's EC2 resources directly in moto's backend.

Hundreds of tests each create a cluster. Through EC2's API, that took longer than most tests do.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

from moto.ec2.models import ec2_backends

from tools.lab.emulator.moto_services import get_lock

if TYPE_CHECKING:
    from tools.lab.emulator.cloud import AwsEmulator

_IMAGE_ID = "ami-12c6146b"  # A placeholder. No instance is ever booted.


def create_network(aws: AwsEmulator) -> tuple[str, list[str]]:
    """Create a VPC with an internet gateway, and return its ID and a subnet in zones a, b and c."""
    ec2: Any = ec2_backends[aws.account_id][aws.region]
    with get_lock("ec2"):
        vpc = ec2.create_vpc("10.0.0.0/16", ipv6_cidr_block_network_border_group=aws.region)
        ec2.attach_internet_gateway(ec2.create_internet_gateway().id, vpc.id)
        subnets = [
            ec2.create_subnet(vpc.id, f"10.0.{index}.0/24", availability_zone=aws.region + letter)
            for index, letter in enumerate("abc")
        ]
    return vpc.id, [subnet.id for subnet in subnets]


def launch_instance(
    aws: AwsEmulator, subnet_id: str, private_ip: str, tags: Mapping[str, str]
) -> dict[str, Any]:
    """Launch an instance without the source/destination check, and tag it and its interface.

    Returns:
        The instance's IDs, MAC address and zone, in the format of DescribeInstances.
    """
    ec2: Any = ec2_backends[aws.account_id][aws.region]
    with get_lock("ec2"):
        (instance,) = ec2.run_instances(
            *(_IMAGE_ID, 1, None, []),
            instance_type="t3.micro",
            is_instance_type_default=True,  # Skips a slow search of all instance types.
            region_name=aws.region,
            subnet_id=subnet_id,
            private_ip=private_ip,
            associate_public_ip=None,  # The subnet decides.
        ).instances
        interface = instance.nics[0]
        ec2.create_tags([instance.id, interface.id], dict(tags))
        ec2.modify_instance_attribute(instance.id, "source_dest_check", False)
        zone = ec2.get_subnet(subnet_id).availability_zone
    return {
        "InstanceId": instance.id,
        "NetworkInterfaces": [
            {"NetworkInterfaceId": interface.id, "MacAddress": interface.mac_address}
        ],
        "Placement": {"AvailabilityZone": zone},
    }


def allocate_address(aws: AwsEmulator, tags: Mapping[str, str]) -> Sequence[str]:
    """Allocate an Elastic IP, and return its allocation ID and its address."""
    ec2: Any = ec2_backends[aws.account_id][aws.region]
    with get_lock("ec2"):
        address = ec2.allocate_address("vpc", tags=dict(tags))
    return address.allocation_id, address.public_ip
