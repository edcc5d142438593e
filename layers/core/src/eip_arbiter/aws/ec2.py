"""EC2 as the rooms see it: its instances, and its addresses of every kind."""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Mapping, Sequence
from functools import partial
from ipaddress import IPv4Address
from typing import TYPE_CHECKING, Any, Protocol

from eip_arbiter.aws.clients import (
    EC2_CONFIG,
    EC2_ROUTE_READ_CONFIG,
    call_dry_run,
    call_once,
    call_paginated,
    call_with_retry,
)
from eip_arbiter.aws.tags import (
    DEFAULT_RESOURCE,
    TAG_CLUSTER,
    TAG_INTERFACE,
    TAG_NOFAILOVER,
    TAG_PRIORITY,
    TAG_PRIVATE_IP_INDEX,
    TAG_REQUIRE_ADDRESS,
    TAG_RESOURCE,
    TAG_STACK,
    read_boolean,
    read_integer,
    tags_to_dict,
    validate_address_tags,
    validate_instance_tags,
    validate_stack_tag,
)
from eip_arbiter.config import EC2_RETRY_WINDOW_SECONDS, Settings
from eip_arbiter.decision.models import ELASTIC_IP, Address, Node
from eip_arbiter.ports import (
    DEADLINE_TOO_NEAR,
    ROUTES_NOT_CHANGED,
    UNAUTHORIZED,
    Association,
    Ec2Error,
    FailureKind,
    FloatingIps,
    TaggedAddresses,
    TagScan,
)

if TYPE_CHECKING:
    from collections.abc import Sequence

    from botocore.config import Config
    from mypy_boto3_ec2 import EC2Client
    from mypy_boto3_ec2.type_defs import (
        AddressTypeDef,
        InstanceNetworkInterfaceTypeDef,
        InstanceTypeDef,
    )

    from eip_arbiter.aws.routes import Ec2ClientFactory


class AddressProvider(FloatingIps, Protocol):
    """One kind: the calls that move it, and those that only look.

    Each call raises `MoveFailedError` if EC2 refuses it or does not answer in time.
    """

    def tagged(self, cluster_id: str | None = None) -> dict[str, TaggedAddresses]:
        """By cluster, the addresses that are tagged for it; of one cluster if it is named."""

    def check_reachability(self, cluster_id: str) -> list[tuple[str, bool]]:
        """Who reaches the cluster's addresses, in sentences, each with whether that is fine."""


class Providers(dict[str, AddressProvider]):
    """The providers that a stack has, by `Address.kind`."""

    def __missing__(self, kind: str) -> AddressProvider:
        """Raise `Ec2Error`, because the state can have an overlay IP that the stack cannot move."""
        message = "the address is an overlay IP, and EnableOverlayIps of this stack is not true"
        raise Ec2Error(ROUTES_NOT_CHANGED, message, FailureKind.REJECTED)


# Elastic IPs in EC2.
#
# Disassociation goes by association id only: an old id cannot remove somebody's new association. An
# association is one call with AllowReassociation, so the address is never with nobody.
#
# EC2 knows an instance with one interface by either id, and asks IAM about the tags of what the
# call names. By the instance, the interface needs no tag. By the interface, an instance that lost
# its tag still gets the address. AWS promises neither, so where one is refused the other is tried.


class ElasticIpProvider:
    """Implements `ec2.AddressProvider`; each call ends within `settings.EC2_CALL_MS`."""

    def __init__(self, client: EC2Client, stack: str = "") -> None:
        self._client, self._stack = client, stack
        self._refused_at: dict[str, float] = {}

    def associate(
        self,
        allocation_id: str,
        interface_id: str,
        private_ip: str,
        instance_id: str = "",
        *,
        allow_reassociation: bool = True,
        trust_describe: bool = False,  # noqa: ARG002 - one call does all of it
    ) -> str:
        """One AssociateAddress, or one by each name; EC2 takes the address off its old place."""
        call = partial(
            self._call, allocation_id, private_ip, AllowReassociation=allow_reassociation
        )
        again_until, errors = time.monotonic() + EC2_RETRY_WINDOW_SECONDS, list[Ec2Error]()
        for name in self._names(interface_id, instance_id):
            if errors and time.monotonic() > again_until:
                if name in self._refused_at:
                    break
                text = f"no time is left to try by {name} after {errors[0]}"
                raise Ec2Error(DEADLINE_TOO_NEAR, text, FailureKind.NOT_SENT)
            try:
                answer = call(name, call_once if errors else call_with_retry)
            except Ec2Error as error:
                if not error.is_denial:
                    raise
                self._refused_at[name] = time.monotonic()
                errors.append(error)
                continue
            self._refused_at.pop(name, None)
            return str(answer["AssociationId"])
        raise min(errors, key=lambda error: error.code == UNAUTHORIZED)

    def _names(self, *ids: str) -> list[str]:
        """The ids in the order to try: the instance first, unless it was refused more recently."""
        return sorted(filter(None, reversed(ids)), key=lambda i: self._refused_at.get(i, 0.0))

    def _call(
        self, allocation_id: str, private_ip: str, name: str, how: Callable[..., Any], **more: bool
    ) -> Any:
        by = {"InstanceId" if name.startswith("i-") else "NetworkInterfaceId": name}
        place = {"AllocationId": allocation_id, "PrivateIpAddress": private_ip, **by}
        return how(self._client.associate_address, **place, **more)

    def disassociate(self, association_id: str) -> None:
        """One DisassociateAddress; an association that is gone was removed before."""
        try:
            call_with_retry(self._client.disassociate_address, AssociationId=association_id)
        except Ec2Error as error:
            if error.code != "InvalidAssociationID.NotFound":
                raise

    def locate(self, allocation_id: str, after_ms: int = 0) -> Association | None:
        """One DescribeAddresses, which may lag behind an association."""
        time.sleep(after_ms / 1000)
        answer = call_with_retry(self._client.describe_addresses, AllocationIds=[allocation_id])
        return _association(answer["Addresses"][0])

    def dry_run(
        self, allocation_id: str, interface_id: str, private_ip: str, instance_id: str = ""
    ) -> str | None:
        """One AssociateAddress with DryRun, or one by each name."""
        call, codes = partial(self._call, allocation_id, private_ip, AllowReassociation=True), []
        for name in self._names(interface_id, instance_id):
            code: str | None = call(name, call_dry_run)
            if code is None:
                return None
            if code == UNAUTHORIZED:
                self._refused_at[name] = time.monotonic()
            codes.append(code)
        return min(codes, key=lambda code: code == UNAUTHORIZED)

    def tagged(self, cluster_id: str | None = None) -> dict[str, TaggedAddresses]:
        """One DescribeAddresses by tag."""
        wanted = {"Name": "tag-key", "Values": [TAG_CLUSTER]}
        if cluster_id is not None:
            wanted = {"Name": f"tag:{TAG_CLUSTER}", "Values": [cluster_id]}
        answer = call_once(self._client.describe_addresses, Filters=[wanted])
        of_cluster: dict[str, list[AddressTypeDef]] = {}
        for found in answer["Addresses"]:
            of_cluster.setdefault(tags_to_dict(found.get("Tags", []))[TAG_CLUSTER], []).append(
                found
            )
        return {
            cluster: TaggedAddresses(
                tuple(_address(each, self._stack) for each in found),
                {each["AllocationId"]: _association(each) for each in found},
            )
            for cluster, found in of_cluster.items()
        }

    def check_reachability(self, cluster_id: str) -> list[tuple[str, bool]]:  # noqa: ARG002
        """Nothing: the whole Internet reaches an Elastic IP."""
        return []


def public_ip(described: Mapping[str, Any]) -> str:
    """The address that clients use; in a Wavelength Zone it is the carrier's."""
    return str(described.get("PublicIp") or described.get("CarrierIp", ""))


def _address(found: AddressTypeDef, stack: str) -> Address:
    tags = tags_to_dict(found.get("Tags", []))
    tag_it = f"aws ec2 create-tags --resources {found['AllocationId']} --tags"
    return Address(
        resource=tags.get(TAG_RESOURCE) or DEFAULT_RESOURCE,
        allocation_id=found["AllocationId"],
        ip=public_ip(found),
        private_ip_index=read_integer(tags, TAG_PRIVATE_IP_INDEX),
        require_address=read_boolean(tags, TAG_REQUIRE_ADDRESS),
        stack_tag_advice="" if TAG_STACK in tags else f"{tag_it} Key={TAG_STACK},Value={stack}",
        tag_errors=validate_stack_tag(tags, stack) or validate_address_tags(tags),
        association_id=found.get("AssociationId") or None,
        interface_id=found.get("NetworkInterfaceId") or None,
    )


def _association(found: AddressTypeDef) -> Association | None:
    if not found.get("AssociationId"):
        return None
    return Association(
        association_id=found["AssociationId"],
        interface_id=found.get("NetworkInterfaceId", ""),
        private_ip=found.get("PrivateIpAddress", ""),
    )


# What EC2 says of instances: which cluster one is tagged for, and the facts that count there.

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


INSTANCES_PER_PAGE = 1000


class Ec2:
    """Implements `Inventory` and `Ec2Reader`.

    No Describe call is retried, because a later report or check repeats it.

    Attributes:
        providers: The provider of each kind of floating IP that the stack supports.
    """

    def __init__(self, client: EC2Client, stack: str = "") -> None:
        self._client = client
        self.providers = Providers({ELASTIC_IP: ElasticIpProvider(client, stack)})

    def scan_tags(self, cluster_id: str | None = None) -> TagScan:
        """The tagged addresses of all kinds; of one cluster if it is named.

        Trouble with one kind must not stop the clusters that have only others.

        Raises:
            MoveFailedError: EC2 told of none of the kinds.
        """
        clusters: dict[str, TaggedAddresses] = {}
        failed: dict[str, Ec2Error] = {}
        for kind, provider in self.providers.items():
            try:
                found = provider.tagged(cluster_id)
            except Ec2Error as error:
                failed[kind] = error
                continue
            for cluster, tagged in found.items():
                before = clusters.get(cluster, TaggedAddresses())
                clusters[cluster] = TaggedAddresses(
                    (*before.addresses, *tagged.addresses),
                    {**before.associations, **tagged.associations},
                )
        if len(failed) == len(self.providers):
            raise next(iter(failed.values()))
        return TagScan(clusters, {kind: str(error) for kind, error in failed.items()})

    def check_reachability(self, cluster_id: str) -> list[tuple[str, bool]]:
        """Return the reachability findings of all providers."""
        return [each for p in self.providers.values() for each in p.check_reachability(cluster_id)]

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
    adapter = Ec2(ec2, settings.stack_name)
    if settings.moves_routes:
        # Few stacks use overlay IPs, and every import delays the function's cold start.
        from eip_arbiter.aws import routes  # noqa: PLC0415

        make = for_routes or routes.build_client_factory(settings.routes_role)
        adapter.providers[routes.ROUTE_KIND] = routes.RouteProvider(
            make(config), make(EC2_ROUTE_READ_CONFIG), stack=settings.stack_name
        )
    return adapter


# The Availability Zones of instances, for the dashboard's picture. Nothing is decided by them.


class ZoneCache:
    """Asks once for each instance, since none ever changes its zone."""

    def __init__(self, client: EC2Client) -> None:
        self._client = client
        self._known: dict[str, str] = {}

    def get_zones(self, instance_ids: Sequence[str]) -> Mapping[str, str]:
        """One DescribeInstances, and none once all are known. Without an answer: what is known."""
        if unknown := [each for each in instance_ids if each not in self._known]:
            # As a filter, an instance that is gone is no error.
            wanted = [{"Name": "instance-id", "Values": unknown}]
            try:
                answer = call_once(self._client.describe_instances, Filters=wanted)
            except Ec2Error:
                return self._known
            for reservation in answer["Reservations"]:
                for instance in reservation["Instances"]:
                    zone = instance["Placement"]["AvailabilityZone"]
                    self._known[instance["InstanceId"]] = zone
        return self._known
