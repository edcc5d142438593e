"""Read the region's tags, apply them to a cluster, and find its floating IPs' faults in EC2."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from functools import cached_property

from eip_contract.address import Address, AddressId
from eip_contract.report import ReportRejected
from eip_contract.state import ClusterState, Node
from eip_contract.tags import TAG_CLUSTER

from eip_arbiter.arbitration.discovery import Discovery, identify
from eip_arbiter.decision.context import DecisionContext
from eip_arbiter.decision.liveness import shutdown_state
from eip_arbiter.decision.policy import Policy
from eip_arbiter.health.models import Ec2Findings, Ec2Reader
from eip_arbiter.health.serving import DESCRIBE_LAG_MS
from eip_arbiter.ports import (
    Association,
    Ec2Error,
    Inventory,
    TaggedAddresses,
    TagScan,
    Telemetry,
)

Associations = Mapping[AddressId, Association | None]
"""Where EC2 has each address, by `Address.id`. None means that the address is not associated."""


@dataclass(frozen=True)
class RegionTags:
    """The tagged addresses and instances of the region, as read at the start of a run.

    Attributes:
        addresses: The tagged addresses, or None if they could not be read.
        instances: The cluster ID and the EC2 data of each tagged instance, by instance ID, or None
            if they could not be read.
        error: The error that prevented a read, if any.
        interfaces: The result of `Ec2Reader.describe_tagged_interfaces`, or None if that call
            failed. The call is made only if an instance has several interfaces.
    """

    addresses: TagScan | None
    instances: Mapping[str, tuple[str, Node]] | None
    error: Ec2Error | None = None
    interfaces: Mapping[str, str] | None = None

    @cached_property
    def owners(self) -> Mapping[AddressId, str]:
        """Return the cluster that each address is tagged for, by `Address.id`."""
        clusters = self.addresses.clusters if self.addresses else {}
        return {
            address_id: cluster_id
            for cluster_id, tagged in clusters.items()
            for address_id in tagged.associations
        }

    def find_retagged_addresses(self, state: ClusterState) -> frozenset[AddressId]:
        """Return the IDs of this cluster's addresses that another cluster has taken over.

        The tag alone might be a typo, so EC2 must also show the address on that cluster's nodes.
        """
        return frozenset(
            address.id
            for address, owner in self.list_other_owners(state)
            if self._is_on_nodes_of(address.id, owner)
        )

    def list_other_owners(self, state: ClusterState) -> list[tuple[Address, str]]:
        """Return each of a cluster's addresses that is tagged for another cluster, with that ID."""
        owners = ((each, self.owners.get(each.id)) for each in state.addresses.values())
        return [(each, owner) for each, owner in owners if owner and owner != state.cluster_id]

    def _is_on_nodes_of(self, address_id: AddressId, owner: str) -> bool:
        actual = self.addresses and self.addresses.clusters[owner].associations[address_id]
        nodes = (
            node for cluster_id, node in (self.instances or {}).values() if cluster_id == owner
        )
        return bool(actual and actual.location.targets <= {node.interface_id for node in nodes})


def read_tags(ec2: Ec2Reader, telemetry: Telemetry) -> RegionTags:
    """Read the tagged addresses and instances of the region.

    An EC2 error is logged and returned in the result, so that the run can continue without tags.
    """
    addresses = instances = None
    try:
        addresses = ec2.scan_tags()
        for kind, message in addresses.describe_errors.items():
            telemetry.error("Tag scan failed for an address kind", kind=kind, error=message)
        instances = ec2.describe_tagged_nodes()
        has_several = any(node.has_multiple_interfaces for _, node in instances.values())
        interfaces = ec2.describe_tagged_interfaces() if has_several else {}
        return RegionTags(addresses, instances, interfaces=interfaces)
    except Ec2Error as error:
        telemetry.error("Tag scan failed", error=str(error))
        return RegionTags(addresses, instances, error)


def is_outdated(scan: TagScan, state: ClusterState, inventory: Inventory) -> bool:
    """Return True if a scan differs from a cluster's IPs, and the tags have changed since the scan.

    A run reads the tags before the states. Its scan could therefore undo a command that has changed
    the IPs in between, or report that change as a fault.
    """
    scanned = set(map(identify, scan.for_cluster(state).addresses))
    stored = state.addresses.values()
    if scanned == set(map(identify, stored)) or any(scan.get_error(state, ip) for ip in stored):
        return False
    try:
        current = inventory.describe_addresses(state.cluster_id)
    except Ec2Error:
        return not scan.describe_errors  # A lasting error must not suspend the cluster's checks.
    return set(map(identify, current)) != scanned


def sync_with_tags(
    state: ClusterState, tags: RegionTags, tagged: TaggedAddresses, discovery: Discovery
) -> tuple[ClusterState, tuple[str, ...] | None]:
    """Update a cluster's stored nodes and addresses to match their EC2 tags.

    Args:
        state: The stored cluster.
        tags: The tags of the whole region.
        tagged: The addresses that are tagged for this cluster.
        discovery: Writes the changes.

    Returns:
        A tuple. The first element is the newest state. The second element has one message for each
        tag that was not applied, and is None if an EC2 error prevented the comparison.
    """
    try:
        if tags.instances is not None:
            state = discovery.sync_nodes(state, tags.instances, tagged.addresses)
        addresses = discovery.mark_addresses_in_use(state, tagged.addresses)
        retagged = tags.find_retagged_addresses(state)
        state, errors = discovery.sync_addresses(state, addresses, retagged)
    except ReportRejected as error:
        return state, (str(error),)
    except Ec2Error as error:
        discovery.telemetry.error(
            "Tag sync failed; will retry", cluster=state.cluster_id, error=str(error)
        )
        return state, None
    for address, owner in tags.list_other_owners(state):
        errors += (f"{address.ip} is tagged for the cluster {owner}",)
    interface_ids = tuple(_list_interfaces_that_need_tags(state))
    if tags.interfaces is None:
        return state, None if interface_ids else errors
    for interface_id in interface_ids:
        if fault := tags.interfaces.get(interface_id, f"tag {TAG_CLUSTER} is missing"):
            errors += (f"on {interface_id}, {fault}",)
    return state, errors


def _list_interfaces_that_need_tags(state: ClusterState) -> Iterator[str]:
    """Yield the interfaces to which IAM allows a move only because of their own tags.

    If an instance has several interfaces, the move of an Elastic IP cannot name the instance.
    """
    if any(not address.is_overlay_ip for address in state.addresses.values()):
        for _, node in sorted(state.verified_nodes.items()):
            if node.has_multiple_interfaces and shutdown_state(node) != "terminated":
                yield node.interface_id


def describe_wrong_location(context: DecisionContext, associations: Associations) -> str:
    """Describe where EC2 has a misplaced address, or return "" if it is not known to be misplaced.

    The result completes the phrase "EC2 showed it ...", for example with "on eni-0abc" or "as
    unassigned". It is "" shortly after a change, because EC2's Describe calls lag behind.

    During a move, the address counts as misplaced in only one case: the move is on hold because its
    target is not running the service, but EC2 already has the address on that target.
    """
    address, holder = context.address, context.holder
    has_just_changed = context.now_ms - address.decision.changed_at_ms < DESCRIBE_LAG_MS
    if holder is None or has_just_changed or address.id not in associations:
        return ""
    actual = associations[address.id]
    if context.is_moving:
        if actual and context.move_blocked_by and holder.interface_id in actual.location.targets:
            return f"on {actual.location.describe()}"
        return ""
    if actual is None or actual.location != holder.location:
        return f"on {actual.location.describe()}" if actual else "as unassigned"
    # If the holder's interface is unsuitable for the address, there is no private IP to expect.
    expected_ip = holder.private_ip(address.floating_ip)
    is_correct = holder.interface_problem(address.floating_ip) or actual.private_ip == expected_ip
    return "" if is_correct else f"on {actual.private_ip} instead of {expected_ip}"


def find_ec2_faults(
    state: ClusterState, scan: TagScan, policy: Policy, now_ms: int
) -> dict[str, Ec2Findings]:
    """Return the findings for each address that has a fault in EC2, by resource name."""
    tagged, faults = scan.for_cluster(state), {}
    associations = tagged.associations
    conflicts = {each.ip: each.route_conflicts for each in tagged.addresses}
    for resource, address in state.addresses.items():
        context = DecisionContext(state, address, policy, now_ms)
        findings = Ec2Findings(
            wrong_location=describe_wrong_location(context, associations),
            is_untagged=address.id not in associations,
            describe_error=scan.get_error(state, address),
            route_conflicts=conflicts.get(address.ip, ()),
        )
        if findings != Ec2Findings():
            faults[resource] = replace(findings, at_ms=now_ms)
    return faults
