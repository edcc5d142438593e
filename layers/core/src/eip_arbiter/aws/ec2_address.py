"""Elastic IPs in EC2.

Disassociation goes by association id only: an old id cannot remove somebody's new association. An
association is one call with AllowReassociation, so the address is never with nobody.

EC2 knows an instance with one interface by either id, and asks IAM about the tags of what the call
names. By the instance, the interface needs no tag. By the interface, an instance that lost its tag
still gets the address. AWS promises neither, so where one is refused the other is tried.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any

from eip_arbiter.aws.ec2_calls import call_dry_run, call_once, call_with_retry
from eip_arbiter.aws.tags import (
    DEFAULT_RESOURCE,
    TAG_CLUSTER,
    TAG_PRIVATE_IP_INDEX,
    TAG_RESOURCE,
    TAG_SERVE_WITHOUT,
    TAG_STACK,
    read_boolean,
    read_integer,
    tags_to_dict,
    validate_address_tags,
    validate_stack_tag,
)
from eip_arbiter.decision.snapshot import ELASTIC_IP, Address
from eip_arbiter.ports import (
    DEADLINE_TOO_NEAR,
    UNAUTHORIZED,
    Association,
    Ec2Error,
    FailureKind,
    TaggedAddresses,
)
from eip_arbiter.settings import EC2_RETRY_WINDOW_SECONDS

if TYPE_CHECKING:
    from mypy_boto3_ec2 import EC2Client
    from mypy_boto3_ec2.type_defs import AddressTypeDef


class ElasticIpProvider:
    """Implements `ec2_kinds.Kind`; each call ends within `settings.EC2_CALL_MS`."""

    def __init__(self, client: EC2Client, stack: str = "") -> None:
        self._client, self._stack = client, stack
        self._refused_at: dict[str, float] = {}

    name = ELASTIC_IP

    def knows(self, any_id: str) -> bool:
        """Whether it is the id of an Elastic IP, or of an association of one."""
        return any_id.startswith("eip")

    def associate(
        self,
        allocation_id: str,
        interface_id: str,
        private_ip: str,
        instance_id: str = "",
        *,
        take: bool = True,
        told: bool = False,  # noqa: ARG002 - one call does all of it
    ) -> str:
        """One AssociateAddress, or one by each name; EC2 takes the address off its old place."""
        call = partial(self._call, allocation_id, private_ip, AllowReassociation=take)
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

    def check_reachability(self, cluster_id: str) -> list[tuple[str, bool]]:  # noqa: ARG002 - as `Kind`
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
        serve_without=read_boolean(tags, TAG_SERVE_WITHOUT, default=True),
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
