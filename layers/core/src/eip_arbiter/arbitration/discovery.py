"""How nodes and addresses come into the state, change there and leave it: as EC2's tags say now.

A report's own word about its cluster counts for nothing here. A node's first report and each start
of its agent register it; the watch compares every node and address each minute.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, replace

from eip_contract.report import NodeReport, ReportRejected

from eip_arbiter.arbitration.history import build_entry, describe_address
from eip_arbiter.arbitration.ratelimit import NotTaggedError
from eip_arbiter.decision import liveness
from eip_arbiter.decision import membership as members
from eip_arbiter.decision.models import (
    Address,
    ClusterState,
    HistoryEntry,
    HistoryFacts,
    Membership,
    Node,
    Phase,
    TagChange,
    get_report_versions,
)
from eip_arbiter.ports import Committed, Ec2Error, Inventory, Store, Telemetry


@dataclass(frozen=True)
class Discovery:
    """Makes the state agree with EC2's tags. A lost race is left to the next look."""

    store: Store
    inventory: Inventory
    telemetry: Telemetry
    clock: Callable[[], int]

    def register(self, report: NodeReport) -> None:
        """Takes the reporting node into the state, and has its cluster's addresses agree with EC2.

        A node that EC2 says belongs elsewhere leaves the cluster of its report.

        Raises:
            ReportRejected: reason `not_tagged`, or of a cluster that has no address yet
                `unknown_cluster` or `ambiguous_address`; nothing was registered.
            MoveFailedError: EC2 did not answer; nothing was changed.
        """
        cluster_id, instance_id = report.cluster_id, report.instance_id
        found = self.inventory.describe_node(instance_id)
        if found is None or found[0] != cluster_id:
            if found is not None:
                self._leave(cluster_id, instance_id, found[0])
            raise NotTaggedError(
                f"{instance_id} is not tagged eip-arbiter:cluster={cluster_id}",
                found[0] if found else None,
            )
        tagged = self.inventory.describe_addresses(cluster_id)
        if not tagged:
            raise ReportRejected(
                "unknown_cluster", f"no address is tagged eip-arbiter:cluster={cluster_id}"
            )
        before = self.store.read(cluster_id) or ClusterState(cluster_id, 0)
        if not before.addresses:
            plan_sync(before, tagged)  # Reject ambiguous tags before anything is written.
        of_cluster = (*tagged, *before.addresses.values())
        node = replace(
            _for_cluster(found[1], of_cluster), registered_incarnation=report.incarnation
        )
        tagged = self.mark_addresses_in_use(before, tagged, node)
        good = tuple(address for address in tagged if not address.tag_errors)
        if not good and not before.addresses:
            why = "; ".join(f"{address.ip}: {address.tag_errors}" for address in tagged)
            raise ReportRejected("unknown_cluster", f"no address can be taken as tagged: {why}")
        former = self.store.register(cluster_id, node, () if before.addresses else good)
        warnings = _losses(report.node_name, node, tagged) + _wrong_tags(node, *tagged)
        self.telemetry.info(
            "Node registered",
            rule="registered",
            cluster=cluster_id,
            node=report.node_name,
            instance=instance_id,
            addresses=[address.ip for address in tagged],
            details=warnings.removeprefix("; ") or None,
        )
        if former and former != cluster_id and (left := self.store.read(former)):
            # A tag may be a typo. Only this ends a membership: its agent reports elsewhere too.
            left = self._take_out(left, {instance_id: cluster_id})
            self.save_membership(left, members.remove_terminated(left, (instance_id,)))
        snapshot = self.store.read(cluster_id)
        if snapshot is not None:
            snapshot = self._agree_as_far_as_possible(snapshot, tagged)
            # Those whom a new node replaces may have gone without an event.
            is_new = instance_id not in snapshot.verified_nodes
            heard = [i for i, n in snapshot.nodes.items() if liveness.is_fresh(n, self.clock())]
            alive = heard if is_new else snapshot.membership.members
            self._forget_terminated(self._agree_members(snapshot, alive))

    def save_membership(self, snapshot: ClusterState, membership: Membership) -> ClusterState:
        """Writes who belongs to the cluster, where that has changed."""
        if membership == snapshot.membership:
            return snapshot
        outcome = self.store.write(snapshot, replace(snapshot, membership=membership))
        if not isinstance(outcome, Committed):
            return snapshot
        sentence = f"the members are {', '.join(membership.members) or 'all terminated'}"
        self.telemetry.info(
            "Membership changed", rule="members", cluster=snapshot.cluster_id, details=sentence
        )
        return outcome.state

    def _agree_members(self, snapshot: ClusterState, alive: Collection[str]) -> ClusterState:
        """Asks EC2 about the other members: one stays until it is terminated, tagged or not."""
        doubted, gone = (
            [i for i in members.remove_terminated(snapshot).members if i not in alive],
            [],
        )
        with contextlib.suppress(Ec2Error):  # the watch asks again
            gone = [i for i in doubted if self.inventory.describe_node(i) is None]
        return self.save_membership(snapshot, members.remove_terminated(snapshot, gone))

    def mark_addresses_in_use(
        self, snapshot: ClusterState, tagged: tuple[Address, ...], *joining: Node
    ) -> tuple[Address, ...]:
        """Marks what was never granted and is in use: tags alone must not take it from there."""
        nodes, found = (*snapshot.nodes.values(), *joining), []
        granted = {a.ip for a in snapshot.addresses.values() if a.rule}
        for tag in tagged:
            is_new = tag.interface_id and tag.ip not in granted
            places = tag.targets_excluding(nodes) if is_new else set()
            foreign = bool(
                places
                and places - self.inventory.find_sibling_interfaces(snapshot.cluster_id, nodes)
            )
            found.append(
                replace(tag, discovered_at_ms=self.clock() if is_new else 0, is_foreign=foreign)
            )
        return tuple(found)

    def _agree_as_far_as_possible(
        self, snapshot: ClusterState, tagged: tuple[Address, ...]
    ) -> ClusterState:
        """A wrong tag on one address must not keep a node out that another one may need."""
        try:
            return self.sync_addresses(snapshot, tagged)[0]
        except ReportRejected as refused:
            self.telemetry.error(
                "Address tags were not applied", cluster=snapshot.cluster_id, error=str(refused)
            )
            return snapshot

    def sync_addresses(
        self, snapshot: ClusterState, tagged: tuple[Address, ...], elsewhere: Collection[str] = ()
    ) -> tuple[ClusterState, tuple[str, ...]]:
        """Makes the cluster's addresses agree with EC2's tags, in one write.

        Args:
            snapshot: the cluster as it is in the state.
            tagged: all addresses that EC2 has tagged for the cluster.
            elsewhere: the allocations that EC2 has tagged for other clusters.

        Returns:
            The newest snapshot, and what of the tags has to wait, in words.

        Raises:
            ReportRejected: reason `ambiguous_address`; nothing was changed.
        """
        plan = plan_sync(snapshot, tagged, elsewhere)
        if plan.addresses == snapshot.addresses:
            return snapshot, plan.tag_errors
        outcome = self.store.write(snapshot, replace(snapshot, addresses=plan.addresses))
        if not isinstance(outcome, Committed):
            return snapshot, plan.tag_errors
        for change, address, sentence in plan.changes:
            facts = HistoryFacts(tag_change=change)
            self.telemetry.info(
                "Address tag change applied",
                rule=change.value,
                cluster=snapshot.cluster_id,
                resource=address.resource,
                address=address.ip,
                details=sentence,
            )
            self.store.append_history(self._line(snapshot, address, sentence, facts))
        return outcome.state, plan.tag_errors

    def sync_nodes(
        self, snapshot: ClusterState, instances: Mapping[str, tuple[str, Node]]
    ) -> ClusterState:
        """Takes up what EC2 says of the nodes now, and takes out who belongs elsewhere.

        EC2's list by tag may lag behind, so one who is not in it is asked about by its id. One that
        EC2 does not know, or that is terminated, stays: its silence and EC2's events tell of it.
        Where such an event came nobody is asked: a lost zone leaves many, and time for few calls.

        Args:
            snapshot: the cluster as it is in the state.
            instances: by instance id, the cluster and the facts of all that EC2 has tagged.

        Raises:
            MoveFailedError: EC2 did not answer; whoever was not compared yet stays as it was.
        """
        gone, changed = {}, False
        addresses = tuple(snapshot.addresses.values())
        for node in snapshot.nodes.values():
            found = instances.get(node.instance_id)
            if found is None and not (node.ec2_event and node.ec2_event.state == "terminated"):
                found = self.inventory.describe_node(node.instance_id)
            if found is None:
                continue
            now = replace(
                _for_cluster(found[1], addresses),
                registered_incarnation=node.registered_incarnation,
            )
            if found[0] != snapshot.cluster_id:
                if not members.is_kept_without_tag(snapshot, node, found[0], self.clock()):
                    gone[node.instance_id] = found[0]
                    continue
                now = replace(now, tag_errors=f"it lacks eip-arbiter:cluster={snapshot.cluster_id}")
            if now != replace(node, report=None, challenge_since_ms=None, ec2_event=None):
                self.store.register(snapshot.cluster_id, now, ())
                changed = True
                self.telemetry.info(
                    "Node changed in EC2",
                    rule="changed",
                    cluster=snapshot.cluster_id,
                    node=node.name,
                    instance=node.instance_id,
                    details=_facts(now) + _losses(node.name, now, addresses) + _wrong_tags(now),
                )
        if changed:
            snapshot = self.store.read(snapshot.cluster_id) or snapshot
        snapshot = self._agree_members(snapshot, instances)
        return self._take_out(snapshot, gone) if gone else snapshot

    def _leave(self, cluster_id: str, instance_id: str, belongs_to: str) -> None:
        """Takes a node out of a cluster, if it is still registered there."""
        snapshot = self.store.read(cluster_id)
        node = snapshot.nodes.get(instance_id) if snapshot else None
        if (
            snapshot
            and node
            and not members.is_kept_without_tag(snapshot, node, belongs_to, self.clock())
        ):
            self._take_out(snapshot, {instance_id: belongs_to})

    def _take_out(self, snapshot: ClusterState, gone: Mapping[str, str]) -> ClusterState:
        """Forgets nodes that EC2 says belong to another cluster, or to none ("").

        What one of them holds is with nobody then. No EC2 call is made: the address stays on the
        instance until a node of the cluster claims it. One to which an address is being moved stays
        until that has ended: a call that is under way would land on whoever gets it meanwhile.
        """
        at_ms = self.clock()
        goes_to = {
            a.holder
            for a in snapshot.addresses.values()
            if a.phase is Phase.MOVING and at_ms < a.deadline_ms
        }
        gone = {i: to for i, to in gone.items() if i in snapshot.nodes.keys() - goes_to}
        if not gone:
            return snapshot
        told = {i: _belongs_elsewhere(snapshot, i, belongs_to) for i, belongs_to in gone.items()}
        lines = [
            self._line(
                snapshot,
                a,
                f"{told[a.holder]}, and {a.ip} ({a.resource}) is with nobody",
                HistoryFacts(node=snapshot.nodes[a.holder].name, tag_change=TagChange.NODE_REMOVED),
            )
            for a in snapshot.addresses.values()
            if a.holder in told
        ]
        # The first one is part of the change, so that a crash leaves none of it untold.
        after, read_set = snapshot.without_nodes(gone), get_report_versions(snapshot, gone)
        outcome = self.store.write(snapshot, after, read_set, lines[0] if lines else None)
        if not isinstance(outcome, Committed):
            return snapshot
        for instance_id, sentence in told.items():
            self.telemetry.info(
                "Node removed",
                rule="removed",
                cluster=snapshot.cluster_id,
                instance=instance_id,
                details=sentence,
            )
        for entry in lines:
            self.store.append_history(entry)
        if lines:
            self.store.remove_from_outbox(snapshot.cluster_id, [lines[0].version])
        return outcome.state

    def _line(
        self, snapshot: ClusterState, address: Address, text: str, facts: HistoryFacts
    ) -> HistoryEntry:
        """A line of history about an address that tags changed, not a decision."""
        return build_entry(snapshot, address, self.clock(), "tags", text, facts=facts)

    def _forget_terminated(self, snapshot: ClusterState) -> None:
        """A cluster whose instances are replaced again and again must not grow for ever."""
        gone = list_removable_nodes(snapshot)
        if not gone:
            return
        after, read_set = snapshot.without_nodes(gone), get_report_versions(snapshot, gone)
        if isinstance(self.store.write(snapshot, after, read_set), Committed):
            self.telemetry.info(
                "Terminated nodes removed",
                rule="removed",
                cluster=snapshot.cluster_id,
                details=", ".join(gone),
            )


def _belongs_elsewhere(snapshot: ClusterState, instance_id: str, belongs_to: str) -> str:
    tag = f"is tagged eip-arbiter:cluster={belongs_to}" if belongs_to else "lost its tag"
    name = snapshot.nodes[instance_id].name
    return f"{name} ({instance_id}) {tag}: it has no say in {snapshot.cluster_id} now"


def _for_cluster(node: Node, addresses: Collection[Address]) -> Node:
    """What counts of a node for the cluster's addresses.

    They are not among its own, wherever EC2 last saw them. Whether it takes packets for any address
    matters only to one that belongs to no private address.
    """
    of_cluster = {address.ip for address in addresses}
    own = {place: ip for place, ip in node.own_elastic_ips.items() if ip not in of_cluster}
    is_asked = any(address.private_ip_index is None for address in addresses)
    return replace(
        node, own_elastic_ips=own, source_dest_check_off=node.source_dest_check_off and is_asked
    )


def _losses(name: str, node: Node, addresses: Collection[Address]) -> str:
    """What a move to this node would cost somebody, in words; "" for nothing."""
    lost = sorted(
        {own for a in addresses if (own := node.displaced_elastic_ip(a.private_ip_index))}
    )
    return f"; {name} would lose its own Elastic IP {', '.join(lost)}" if lost else ""


def _wrong_tags(node: Node, *addresses: Address) -> str:
    """Which tags cannot be taken as they are; "" for none."""
    wrong = [
        node.tag_errors,
        *(f"{a.ip}: {a.tag_errors}" for a in addresses if a.tag_errors),
    ]
    return "".join(f"; {text}" for text in wrong if text)


def _facts(node: Node) -> str:
    nofailover = ", nofailover" if node.nofailover else ""
    ips = ", ".join(node.private_ips) or "no private address"
    return f"{node.interface_id} with {ips}, priority {node.priority}{nofailover}"


def list_removable_nodes(snapshot: ClusterState) -> tuple[str, ...]:
    """Terminated instances that no address is or will be on."""
    wanted = {address.holder for address in snapshot.addresses.values()}
    wanted |= {a.request.target for a in snapshot.addresses.values() if a.request}
    return tuple(
        node.instance_id
        for node in snapshot.nodes.values()
        if node.ec2_event
        and node.ec2_event.state == "terminated"
        and node.instance_id not in wanted
    )


# Pure functions that compare a cluster's stored floating IPs with their EC2 tags.
#
# The first grant fixes an IP's allocation, resource name and private IP index. A later edit of
# those tags is reported and not applied, so a typo cannot move the IP or disable its failover.

_MISMATCH_REMEDY = "restore the tag, or run 'leave' and then 'join' to apply it"


@dataclass(slots=True)
class SyncPlan:
    """The result of comparing the stored floating IPs with their tags.

    Attributes:
        addresses: The floating IPs to store, by resource name.
        changes: The type, the floating IP and the history message of each change.
        tag_errors: One message for each tag that was not applied.
    """

    addresses: dict[str, Address]
    changes: tuple[tuple[TagChange, Address, str], ...] = ()
    tag_errors: tuple[str, ...] = ()

    def record(self, change: TagChange, address: Address, message: str) -> None:
        """Store a new or changed floating IP, and add the change to the history."""
        self.addresses[address.resource] = address
        self.changes += ((change, address, f"{describe_address(address)} {message}"),)


def plan_sync(
    state: ClusterState, tagged: tuple[Address, ...], elsewhere: Collection[str] = ()
) -> SyncPlan:
    """Return the floating IPs that the cluster has after its tags are applied.

    An IP that has lost its tag stays, because the tag may have been removed by mistake. An IP that
    is tagged for another cluster is removed. An IP with an invalid tag is not changed or added.

    Args:
        state: The stored cluster.
        tagged: All floating IPs that are tagged for the cluster.
        elsewhere: The allocation IDs that are tagged for other clusters.

    Raises:
        ReportRejected: With reason `ambiguous_address` if two tagged IPs have the same resource
            name or private IP index.
    """
    valid = tuple(tag for tag in tagged if not tag.tag_errors)
    _refuse_doubles(state.cluster_id, valid)
    errors = (
        f"{t.ip} is not taken up as it is tagged: {t.tag_errors}" for t in tagged if t.tag_errors
    )
    plan = SyncPlan(dict(state.addresses), tag_errors=tuple(errors))
    tagged_ids = {tag.allocation_id for tag in tagged}
    new = []
    for tag in valid:
        stored = _find_stored(state, tag, tagged_ids)
        if stored is None:
            new.append(tag)
        elif stored.rule or not _list_mismatches(stored, tag):
            _update_address(plan, stored, tag)
        else:
            # The IP was never granted, so no node depends on it and its tags can still be fixed.
            del plan.addresses[stored.resource]
            new.append(tag)
    for address in [a for a in plan.addresses.values() if a.allocation_id in elsewhere]:
        plan.record(TagChange.REMOVED, address, "is tagged for another cluster and leaves this one")
        del plan.addresses[address.resource]
    for tag in new:
        _add_address(plan, state, tag, tagged_ids)
    return plan


def _find_stored(state: ClusterState, tag: Address, tagged_ids: Collection[str]) -> Address | None:
    """Return the stored entry of a tagged floating IP, or None if the IP is new.

    An overlay IP's allocation ID lists its route tables, so the ID changes when a table is tagged
    or untagged. Such an IP is recognized by its destination.
    """
    for stored in state.addresses.values():
        is_same_overlay_ip = stored.private_ip_index is None and stored.ip == tag.ip
        if stored.allocation_id == tag.allocation_id or (
            is_same_overlay_ip and stored.allocation_id not in tagged_ids
        ):
            return stored
    return None


def _list_mismatches(stored: Address, tag: Address) -> tuple[str, ...]:
    """Return a message for each fixed value of a stored floating IP that its tags contradict."""
    return tuple(
        f"{stored.ip} is registered with {name}={old} but tagged {name}={new}: {_MISMATCH_REMEDY}"
        for name, old, new in (
            ("resource", stored.resource, tag.resource),
            ("private-ip-index", stored.private_ip_index, tag.private_ip_index),
        )
        if old != new
    )


def _update_address(plan: SyncPlan, stored: Address, tag: Address) -> None:
    """Apply the route tables, the start policy and, before the first grant, the location."""
    located = replace(
        stored,
        allocation_id=tag.allocation_id,
        association_id=tag.association_id,
        interface_id=tag.interface_id,
        discovered_at_ms=tag.discovered_at_ms,
        is_foreign=tag.is_foreign and not stored.rule,
    )
    has_moved = (stored.interface_id, stored.is_foreign) != (tag.interface_id, tag.is_foreign)
    if stored.allocation_id != tag.allocation_id:
        # This applies despite a mismatch. Otherwise a move would skip a table or be refused.
        tables = tag.allocation_id.partition(":")[0]
        plan.record(TagChange.ROUTE_TABLES_CHANGED, located, f"now uses the route tables {tables}")
    elif has_moved and not stored.rule:
        plan.addresses[stored.resource] = located
    plan.tag_errors += _list_mismatches(stored, tag)
    if stored.require_address != tag.require_address:
        address = replace(plan.addresses[stored.resource], require_address=tag.require_address)
        policy = "waits for it" if tag.require_address else "may start without it"
        plan.record(
            TagChange.START_POLICY_CHANGED, address, f"has a new start policy: its service {policy}"
        )


def _add_address(
    plan: SyncPlan, state: ClusterState, tag: Address, tagged_ids: Collection[str]
) -> None:
    """Add a newly tagged floating IP, unless its resource name or private IP index is in use."""
    same_name = plan.addresses.get(tag.resource)
    if same_name and (same_name.rule or same_name.allocation_id in tagged_ids):
        mismatch = f"{tag.resource} is registered with {same_name.ip} but tagged on {tag.ip}"
        plan.tag_errors += (f"resource {mismatch}: {_MISMATCH_REMEDY}",)
        return
    # An untagged IP keeps its private IP while a node still reports its resource.
    reported = {r for n in state.verified_nodes.values() if n.report for r in n.report.resources}
    index = tag.private_ip_index
    for other in plan.addresses.values():
        is_in_use = other.allocation_id in tagged_ids or other.resource in reported
        if (
            index is not None
            and other.private_ip_index == index
            and is_in_use
            and other is not same_name
        ):
            reason = f"{describe_address(other)} uses private IP index {index}"
            plan.tag_errors += (f"{describe_address(tag)} was not added, because {reason}",)
            return
    # A resource's term must never decrease, even if another IP had this resource name before.
    term = max((address.term for address in state.addresses.values()), default=0)
    plan.record(TagChange.ADDED, replace(tag, term=term), "is tagged for this cluster")


def _refuse_doubles(cluster_id: str, tagged: tuple[Address, ...]) -> None:
    """Two addresses for one resource, or for one private address, would displace each other.

    Raises:
        ReportRejected: reason `ambiguous_address`, with the tag that would tell them apart.
    """
    by_tag: tuple[tuple[str, list[object]], ...] = (
        ("eip-arbiter:resource", [a.resource for a in tagged]),
        ("eip-arbiter:private-ip-index", [a.private_ip_index for a in tagged]),
    )
    for tag, of in by_tag:
        doubled = [
            address.ip
            for address, value in zip(tagged, of, strict=True)
            if value is not None and of.count(value) > 1
        ]
        if doubled:
            raise ReportRejected(
                "ambiguous_address",
                f"{' and '.join(sorted(doubled))} of cluster {cluster_id} have the same {tag}",
            )
