"""How nodes and addresses come into the state, change there and leave it: as EC2's tags say now.

A report's own word about its cluster counts for nothing here. A node's first report and each start
of its agent register it; the watch compares every node and address each minute.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field, replace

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
            plan_sync(
                before, tagged, self.clock()
            )  # A double is refused before anything is written.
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
        self.telemetry.decided(
            "registered",
            f"{report.node_name} joins with {', '.join(a.ip for a in tagged)} in view"
            + _losses(report.node_name, node, tagged)
            + _wrong_tags(node, *tagged),
            cluster=cluster_id,
            instance=instance_id,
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
        outcome = self.store.admit(snapshot, membership)
        if not isinstance(outcome, Committed):
            return snapshot
        sentence = f"the members are {', '.join(membership.members) or 'all terminated'}"
        self.telemetry.decided("members", sentence, cluster=snapshot.cluster_id)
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
            self.telemetry.failed(
                f"the addresses stay as they are: {refused}", cluster=snapshot.cluster_id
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
        plan = plan_sync(snapshot, tagged, self.clock(), elsewhere)
        if plan.addresses == snapshot.addresses:
            return snapshot, plan.tag_errors
        outcome = self.store.readdress(snapshot, plan.addresses)
        if not isinstance(outcome, Committed):
            return snapshot, plan.tag_errors
        resources = {a.allocation_id: a.resource for a in snapshot.addresses.values()}
        for change, address, sentence in plan.changes:
            before = resources[address.allocation_id] if change is TagChange.RENAMED else ""
            facts = HistoryFacts(tag_change=change, previous_resource=before)
            self.telemetry.decided(change.value, sentence, cluster=snapshot.cluster_id)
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
                self.telemetry.decided(
                    "changed",
                    f"EC2 describes {node.name} anew: {_facts(now)}"
                    + _losses(node.name, now, addresses)
                    + _wrong_tags(now),
                    cluster=snapshot.cluster_id,
                    instance=node.instance_id,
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
        outcome = self.store.forget(snapshot, tuple(gone), lines[0] if lines else None)
        if not isinstance(outcome, Committed):
            return snapshot
        for instance_id, sentence in told.items():
            self.telemetry.decided(
                "removed", sentence, cluster=snapshot.cluster_id, instance=instance_id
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
        if gone and isinstance(self.store.forget(snapshot, gone), Committed):
            self.telemetry.decided(
                "removed",
                f"{', '.join(gone)} is terminated, says EC2",
                cluster=snapshot.cluster_id,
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


# What a cluster's addresses become when EC2's tags say something else than the state. Pure.
#
# There is one entry for each allocation. Holder, term and grant stay with the allocation when its
# resource is renamed; they stay with the resource when its Elastic IP is exchanged.


@dataclass(frozen=True, slots=True)
class SyncPlan:
    """The addresses as they are to be, by resource.

    `changes`: of each what it is called, the address, and a sentence. `waits`: what of the tags is
    not taken up yet, in words.
    """

    addresses: Mapping[str, Address]
    changes: tuple[tuple[TagChange, Address, str], ...]
    tag_errors: tuple[str, ...]


def plan_sync(
    snapshot: ClusterState,
    tagged: tuple[Address, ...],
    now_ms: int,
    elsewhere: Collection[str] = (),
) -> SyncPlan:
    """What the state's addresses become by the tags.

    An address that has lost its tag stays: whether that was a mistake or on purpose only time
    tells. One that is tagged for another cluster leaves.

    Args:
        snapshot: the cluster as it is in the state.
        tagged: all addresses that EC2 has tagged for the cluster.
        now_ms: the arbiter's clock.
        elsewhere: the allocations that EC2 has tagged for other clusters.

    Raises:
        ReportRejected: reason `ambiguous_address`: two addresses would displace each other, by
            the tags alone or beside what the state has.
    """
    good = tuple(tag for tag in tagged if not tag.tag_errors)
    _refuse_doubles(snapshot.cluster_id, good)
    making = _Making(snapshot, good, now_ms, frozenset(a.allocation_id for a in tagged))
    making.waits += (
        f"{tag.ip} is not taken up as it is tagged: {tag.tag_errors}"
        for tag in tagged
        if tag.tag_errors
    )
    making.keep_untagged(elsewhere)
    making.take_known()
    making.take_choice()
    making.reindex()
    making.add_new()
    return SyncPlan(making.entries, tuple(making.changes), tuple(making.waits))


@dataclass
class _Making:
    """An agreement that is being made, step by step in the order of the methods.

    `tagged` are those whose tags can be taken; whatever else is tagged for the cluster stays as it
    is in the state, and is only in `every_allocation`.
    """

    snapshot: ClusterState
    tagged: tuple[Address, ...]
    now_ms: int
    every_allocation: frozenset[str]
    entries: dict[str, Address] = field(default_factory=dict)
    changes: list[tuple[TagChange, Address, str]] = field(default_factory=list)
    waits: list[str] = field(default_factory=list)
    new: list[Address] = field(default_factory=list)

    @property
    def allocations(self) -> frozenset[str]:
        """Those that are tagged for this cluster."""
        return frozenset(address.allocation_id for address in self.tagged)

    def keep_untagged(self, elsewhere: Collection[str]) -> None:
        """What is not tagged for this cluster stays, unless it is tagged for another one."""
        names = {tag.resource for tag in self.tagged}
        for resource, address in self.snapshot.addresses.items():
            if address.allocation_id in self.allocations:
                continue
            if address.allocation_id not in elsewhere:
                self.entries[resource] = address
            elif resource not in names:
                sentence = (
                    f"{describe_address(address)} is tagged for another cluster and leaves this one"
                )
                self.changes.append((TagChange.REMOVED, address, sentence))

    def take_known(self) -> None:
        """Each tagged address of which the state knows the allocation, or the resource."""
        known = {address.allocation_id: address for address in self.snapshot.addresses.values()}
        for tag in self.tagged:
            there = self.snapshot.addresses.get(tag.resource)
            mine = known.get(tag.allocation_id)
            if mine is not None and mine.resource == tag.resource:
                is_same = (mine.interface_id, mine.is_foreign) == (tag.interface_id, tag.is_foreign)
                self.entries[tag.resource] = mine if mine.rule or is_same else _exchanged(mine, tag)
            elif mine is not None:
                _refuse_taken_name(self.snapshot.cluster_id, tag, there)
                sentence = f"{describe_address(mine)} is {tag.resource} from now on, by EC2's tags"
                self._change(TagChange.RENAMED, replace(mine, resource=tag.resource), sentence)
            elif there is not None and there.allocation_id not in self.every_allocation:
                self._change(TagChange.EXCHANGED, _exchanged(there, tag), _of_exchange(there, tag))
            else:
                self.new.append(tag)

    def take_choice(self) -> None:
        """What people choose by a tag alone: whether the service may start without it."""
        for tag in self.tagged:
            entry = self.entries.get(tag.resource)
            if entry is not None and entry.require_address != tag.require_address:
                does = "waits for it" if tag.require_address else "may start without it"
                sentence = (
                    f"the service of {describe_address(tag)} {does} from now on, by EC2's tags"
                )
                entry = replace(entry, require_address=tag.require_address)
                self._change(TagChange.START_POLICY_CHANGED, entry, sentence)

    def reindex(self) -> None:
        """All other private addresses at once, or none: by halves, two would have one place."""
        moved = [(self.entries[tag.resource], tag) for tag in self.tagged if self._is_moved(tag)]
        reasons = (_must_wait(self.snapshot, entry, tag, self.now_ms) for entry, tag in moved)
        self.waits += (why for why in reasons if why)
        names = {tag.resource for _, tag in moved}
        # One that has lost its tag, or that this list is too old to know of, keeps its place.
        taken = {e.private_ip_index for r, e in self.entries.items() if r not in names} - {None}
        self.waits += (
            f"{describe_address(tag)} is moved once private address number {tag.private_ip_index} is free"
            for _, tag in moved
            if tag.private_ip_index in taken
        )
        for entry, tag in moved if not self.waits else ():
            sentence = (
                f"{describe_address(tag)} belongs on its node's private address number {tag.private_ip_index} "
                "from now on, by EC2's tags"
            )
            self._change(TagChange.REINDEXED, _reindexed(entry, tag, self.now_ms), sentence)

    def _is_moved(self, tag: Address) -> bool:
        entry = self.entries.get(tag.resource)
        return entry is not None and entry.private_ip_index != tag.private_ip_index

    def add_new(self) -> None:
        """Each with a term as high as any: a resource's terms grow, whichever address had it."""
        taken = {e.private_ip_index: e for e in self.entries.values() if self._is_in_use(e)}
        taken.pop(None, None)  # There is room for any number of those.
        term = max((address.term for address in self.snapshot.addresses.values()), default=0)
        for tag in self.new:
            if tag.private_ip_index in taken:
                self.waits.append(
                    f"{describe_address(tag)} is added once private address number {tag.private_ip_index} is "
                    f"free, where {describe_address(taken[tag.private_ip_index])} is"
                )
            else:
                self._change(
                    TagChange.ADDED,
                    replace(tag, term=term),
                    f"{describe_address(tag)} is tagged for this cluster",
                )

    def _is_in_use(self, entry: Address) -> bool:
        """Whether it is tagged, or has lost its tag while a node still speaks of its resource."""
        reports = (node.report for node in self.snapshot.verified_nodes.values())
        spoken_of = any(report and entry.resource in report.resources for report in reports)
        return entry.allocation_id in self.every_allocation or spoken_of

    def _change(self, what: TagChange, address: Address, sentence: str) -> None:
        self.entries[address.resource] = address
        self.changes.append((what, address, sentence))


def _of_exchange(known: Address, tag: Address) -> str:
    if known.ip == tag.ip:
        what = tag.allocation_id.partition(":")[0]  # what follows names the address once more
        return f"{describe_address(tag)} is {what} from now on, by EC2's tags"
    return f"{tag.ip} takes the place of {known.ip} for {tag.resource}, by EC2's tags"


def _exchanged(known: Address, tag: Address) -> Address:
    """The entry is of another Elastic IP now, or of one that has moved before its first grant.

    The holder and the term stay, so nobody wins or loses a claim by it; R080 associates it once
    the holder tells that it is not there. One that is in use outside the cluster inherits no grant.
    """
    return replace(
        replace(known, holder=None, rule="", phase=Phase.SETTLED) if tag.is_foreign else known,
        discovered_at_ms=tag.discovered_at_ms,
        is_foreign=tag.is_foreign,
        allocation_id=tag.allocation_id,
        ip=tag.ip,
        kind=tag.kind,
        association_id=tag.association_id,
        interface_id=tag.interface_id,
    )


def _must_wait(snapshot: ClusterState, entry: Address, tag: Address, now_ms: int) -> str | None:
    """Why another private address is not taken up yet, or None.

    All of a cluster wait for each other: taken up by halves, two addresses could have one place.
    """
    holder = snapshot.nodes.get(entry.holder) if entry.holder else None
    why = None
    if now_ms < snapshot.paused_until_ms:
        why = "the cluster is paused"
    elif entry.phase is Phase.MOVING and now_ms < entry.deadline_ms:
        why = "it is being moved"
    elif holder and holder.interface_problem(tag.private_ip_index):
        why = f"{holder.name} has no such private address"
    tagged = f"is tagged eip-arbiter:private-ip-index={tag.private_ip_index}"
    return f"{describe_address(tag)} {tagged}, which waits: {why}" if why else None


def _reindexed(entry: Address, tag: Address, now_ms: int) -> Address:
    """Under the grant in force; R031 puts it on the other private address of the same node."""
    entry = replace(entry, private_ip_index=tag.private_ip_index)
    if entry.holder is None:
        return entry
    return replace(entry, phase=Phase.MOVING, deadline_ms=now_ms, changed_at_ms=now_ms)


def _refuse_taken_name(cluster_id: str, tag: Address, there: Address | None) -> None:
    """Another address has the new name in the state.

    Raises:
        ReportRejected: reason `ambiguous_address`.
    """
    if there is not None and there.allocation_id != tag.allocation_id:
        raise ReportRejected(
            "ambiguous_address",
            f"{tag.ip} of cluster {cluster_id} is tagged eip-arbiter:resource="
            f"{tag.resource}, which is {there.ip} in the state; give it another name",
        )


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
