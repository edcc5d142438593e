"""What a cluster's addresses become when EC2's tags say something else than the state. Pure.

There is one entry for each allocation. Holder, term and grant stay with the allocation when its
resource is renamed; they stay with the resource when its Elastic IP is exchanged.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace

from eip_contract.report import ReportRejected

from eip_arbiter.arbitrate.narrating import describe_address
from eip_arbiter.decision.history import TagChange
from eip_arbiter.decision.snapshot import Address, ClusterState, Phase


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
            if entry is not None and entry.serve_without != tag.serve_without:
                does = "may start without it" if tag.serve_without else "waits for it"
                sentence = (
                    f"the service of {describe_address(tag)} {does} from now on, by EC2's tags"
                )
                entry = replace(entry, serve_without=tag.serve_without)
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
