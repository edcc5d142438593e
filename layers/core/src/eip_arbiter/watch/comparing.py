"""The per-minute comparison of each cluster with EC2: its tags, and where its addresses are."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from functools import cached_property

from eip_contract.report import ReportRejected

from eip_arbiter.arbitrate.arbitration import Arbiter
from eip_arbiter.arbitrate.registering import Discovery
from eip_arbiter.decision.case import RuleContext
from eip_arbiter.decision.claims import is_moved_externally
from eip_arbiter.decision.route_targets import describe_location, list_targets
from eip_arbiter.decision.snapshot import ClusterState, Node
from eip_arbiter.fleet.outages import DESCRIBE_LAG_MS
from eip_arbiter.looks import Ec2Reader
from eip_arbiter.ports import Association, Ec2Error, TaggedAddresses, TagScan, Telemetry

Places = Mapping[str, Association | None]


@dataclass(frozen=True)
class RegionTags:
    """What EC2's tags say at one instant; None for what it did not tell, and `failed` says why."""

    addresses: TagScan | None
    instances: Mapping[str, tuple[str, Node]] | None
    failed: Ec2Error | None = None

    @cached_property
    def owners(self) -> Mapping[str, str]:
        """The cluster that each allocation is tagged for."""
        clusters = self.addresses.clusters if self.addresses else {}
        return {_what(each): of for of, found in clusters.items() for each in found.associations}

    def elsewhere(self, snapshot: ClusterState) -> frozenset[str]:
        """The cluster's allocations that are tagged for other clusters."""
        mine = {address.allocation_id for address in snapshot.addresses.values()}
        me = snapshot.cluster_id
        return frozenset(a for a in mine if self.owners.get(_what(a), me) != me)


def _what(allocation_id: str) -> str:
    """An allocation without whose it is, which some ids say after a `=`."""
    return allocation_id.partition("=")[0]


def read_tags(survey: Ec2Reader, telemetry: Telemetry) -> RegionTags:
    """What the tags say now, as far as EC2 tells: a run goes on without it."""
    addresses = None
    try:
        addresses = survey.scan_tags()
        for kind, why in addresses.describe_errors.items():
            telemetry.failed(f"no {kind} can be compared with its tags: {why}")
        return RegionTags(addresses, survey.describe_tagged_nodes())
    except Ec2Error as error:
        telemetry.failed(f"EC2 does not tell of its tags: {error}")
        return RegionTags(addresses, None, error)


def sync_with_tags(
    snapshot: ClusterState, tags: RegionTags, found: TaggedAddresses, registry: Discovery
) -> tuple[ClusterState, tuple[str, ...] | None]:
    """Makes the state agree with the tags; returns what of them waits, None if nobody can tell."""
    try:
        if tags.instances is not None:
            snapshot = registry.sync_nodes(snapshot, tags.instances)
        tagged = registry.mark_addresses_in_use(snapshot, found.addresses)
        return registry.sync_addresses(snapshot, tagged, tags.elsewhere(snapshot))
    except ReportRejected as refused:
        return snapshot, (str(refused),)
    except Ec2Error as error:
        registry.telemetry.failed(f"EC2 does not tell: {error}", cluster=snapshot.cluster_id)
        return snapshot, None


def describe_wrong_location(case: RuleContext, places: Places) -> str:
    """Describe where EC2 has a misplaced address, or return "" if it is not known to be misplaced.

    The result is "" shortly after a change, because EC2's descriptions lag behind. While a move
    waits, the address is misplaced if it has reached the stopped target.
    """
    address, holder, index = case.address, case.holder, case.address.private_ip_index
    is_young = case.now_ms - address.changed_at_ms < DESCRIBE_LAG_MS
    if holder is None or is_young or address.allocation_id not in places:
        return ""
    place = places[address.allocation_id]
    if case.is_moving:
        location = place.interface_id if place and case.move_blocked_by else ""
        has_arrived = holder.interface_id in list_targets(location)
        return f"on {describe_location(location)}" if has_arrived else ""
    if place is None or place.interface_id != holder.interface_id:
        return f"on {describe_location(place.interface_id)}" if place else "nowhere"
    is_right = holder.interface_problem(index) or place.private_ip == holder.private_ip(index)
    return "" if is_right else f"on {place.private_ip} instead of {holder.private_ip(index)}"


def repair_drift(arbiter: Arbiter, snapshot: ClusterState, places: Places) -> ClusterState:
    """Moves each address back that is elsewhere, and that its node cannot miss.

    R080 puts back one that left its node. The node's metadata service shows neither a route nor
    that a person, naming the instance alone, associated it with another private address.
    """
    for resource in snapshot.addresses:
        address = snapshot.addresses[resource]
        case = RuleContext(snapshot, address, arbiter.policy, arbiter.clock())
        where, place = describe_wrong_location(case, places), places.get(address.allocation_id)
        if not where or not case.holder or case.is_moving:
            continue
        if case.is_paused or is_moved_externally(case.holder, resource):
            continue
        is_here = place and place.interface_id == case.holder.interface_id
        if is_here or (address.private_ip_index is None and case.is_claiming(case.holder)):
            snapshot = arbiter.settler.restore_address(snapshot, resource, f"EC2 had it {where}")
    return snapshot
