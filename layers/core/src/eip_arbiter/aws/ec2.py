"""EC2 as the rooms see it: its instances, and its addresses of every kind."""

from __future__ import annotations

from collections.abc import Collection
from typing import TYPE_CHECKING

from eip_arbiter.aws.clients import EC2_CONFIG, EC2_ROUTE_READ_CONFIG
from eip_arbiter.aws.ec2_address import ElasticIpProvider
from eip_arbiter.aws.ec2_calls import call_once, call_paginated
from eip_arbiter.aws.ec2_instances import node_of
from eip_arbiter.aws.ec2_kinds import AddressProvider, Kinds
from eip_arbiter.aws.tags import TAG_CLUSTER
from eip_arbiter.decision.snapshot import Address, Node
from eip_arbiter.ports import Ec2Error, TaggedAddresses
from eip_arbiter.settings import Settings

if TYPE_CHECKING:
    from botocore.config import Config
    from mypy_boto3_ec2 import EC2Client

    from eip_arbiter.aws.route_clients import Ec2ClientFactory

INSTANCES_PER_PAGE = 1000


class Ec2(Kinds):
    """Implements `FloatingIps`, `Inventory` and `Preflight`, for Elastic IPs and `further` kinds.

    No question is asked twice, since a later report or check asks it again.
    """

    def __init__(self, client: EC2Client, *further: AddressProvider, stack: str = "") -> None:
        super().__init__(ElasticIpProvider(client, stack), *further)
        self._client = client

    def find_sibling_interfaces(self, cluster_id: str, nodes: Collection[Node]) -> set[str]:
        """One DescribeInstances. Whoever may only tag cannot change an instance's profile."""
        tagged = {"Name": f"tag:{TAG_CLUSTER}", "Values": [cluster_id]}
        reservations = call_paginated(
            self._client.describe_instances, "Reservations", Filters=[tagged]
        )
        found = [instance for each in reservations for instance in each["Instances"]]
        profiles = {i["InstanceId"]: i.get("IamInstanceProfile", {}).get("Arn") for i in found}
        ours = {profiles[node.instance_id] for node in nodes if node.instance_id in profiles}
        alike = (i for i in found if profiles[i["InstanceId"]] in ours)
        return {e["NetworkInterfaceId"] for i in alike for e in i.get("NetworkInterfaces", [])}

    def describe_node(self, instance_id: str) -> tuple[str, Node] | None:
        """One DescribeInstances."""
        try:
            answer = call_once(self._client.describe_instances, InstanceIds=[instance_id])
        except Ec2Error as error:
            if error.code.startswith("InvalidInstanceID"):
                return None
            raise
        # EC2 documents both for an instance that is not the account's: an error, and an empty list.
        return next((node_of(each["Instances"][0]) for each in answer["Reservations"]), None)

    def describe_addresses(self, cluster_id: str) -> tuple[Address, ...]:
        """One call for each kind."""
        found = self.scan_tags(cluster_id)
        if not found.clusters and found.describe_errors:
            text = "; ".join(found.describe_errors.values())
            raise Ec2Error("NotAllTold", text)
        return found.clusters.get(cluster_id, TaggedAddresses()).addresses

    def describe_tagged_nodes(self) -> dict[str, tuple[str, Node]]:
        """One DescribeInstances for all clusters of the region, and more if there are many."""
        call, tagged = self._client.describe_instances, {"Name": "tag-key", "Values": [TAG_CLUSTER]}
        reservations = call_paginated(
            call, "Reservations", Filters=[tagged], MaxResults=INSTANCES_PER_PAGE
        )
        described = [instance for each in reservations for instance in each["Instances"]]
        found = {instance["InstanceId"]: node_of(instance) for instance in described}
        return {instance_id: node for instance_id, node in found.items() if node}


def build_ec2(
    settings: Settings,
    ec2: EC2Client,
    for_routes: Ec2ClientFactory | None = None,
    config: Config = EC2_CONFIG,
) -> Ec2:
    """EC2 with the kinds that a stack moves: Elastic IPs, and routes where it may change them.

    `for_routes` makes the clients for routes, by the settings where it is not given. `config` is
    that of `ec2`.
    """
    if not settings.moves_routes:
        return Ec2(ec2, stack=settings.stack_name)
    # Few stacks need them, and what a function imports delays its start.
    from eip_arbiter.aws.ec2_routes import RouteProvider  # noqa: PLC0415
    from eip_arbiter.aws.route_clients import build_client_factory  # noqa: PLC0415

    make = for_routes or build_client_factory(settings.routes_role)
    routes = RouteProvider(make(config), make(EC2_ROUTE_READ_CONFIG), stack=settings.stack_name)
    return Ec2(ec2, routes, stack=settings.stack_name)
