"""The per-minute comparison of each cluster with EC2's tags: they hold as they are now."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from functools import cached_property

from eip_contract.report import ReportRejected

from eip_arbiter.arbitrate.registering import Registry
from eip_arbiter.decision.snapshot import Node, Snapshot
from eip_arbiter.looks import Preflight
from eip_arbiter.ports import MoveFailedError, Surveyed, Telemetry


@dataclass(frozen=True)
class Tags:
    """What EC2's tags say at one instant; no `instances` where `failed` says why."""

    addresses: Surveyed
    instances: Mapping[str, tuple[str, Node]] | None
    failed: MoveFailedError | None = None

    @cached_property
    def owners(self) -> Mapping[str, str]:
        """The cluster that each allocation is tagged for."""
        return {
            _what(allocation): of
            for of, found in self.addresses.clusters.items()
            for allocation in found.places
        }

    def elsewhere(self, snapshot: Snapshot) -> frozenset[str]:
        """The cluster's allocations that are tagged for other clusters."""
        mine = {address.allocation_id for address in snapshot.addresses.values()}
        me = snapshot.cluster_id
        return frozenset(a for a in mine if self.owners.get(_what(a), me) != me)


def _what(allocation_id: str) -> str:
    """An allocation without whose it is, which some ids say after a `=`."""
    return allocation_id.partition("=")[0]


def read_tags(survey: Preflight, telemetry: Telemetry) -> Tags:
    """What the tags say now. Without the instances the rest of a run goes on.

    Raises:
        MoveFailedError: EC2 did not tell of the addresses.
    """
    addresses = survey.surveyed()
    for kind, why in addresses.untold.items():
        telemetry.failed(f"no {kind} can be compared with its tags: {why}")
    try:
        return Tags(addresses, survey.instances())
    except MoveFailedError as error:
        telemetry.failed(f"no node can be compared with its tags: {error}")
        return Tags(addresses, None, error)


def as_tagged(
    snapshot: Snapshot, tags: Tags, registry: Registry
) -> tuple[Snapshot, tuple[str, ...]]:
    """Makes the state agree with the tags; returns what of them is not taken up, in words."""
    found = tags.addresses.of(snapshot)
    kinds = {address.kind for address in snapshot.addresses.values()}
    untold = tuple(
        f"nothing is known of its addresses of kind {kind}: {why}"
        for kind, why in tags.addresses.untold.items()
        if kind in kinds
    )
    try:
        if tags.instances is not None:
            snapshot = registry.agree_nodes(snapshot, tags.instances)
        tagged = registry.located(snapshot, found.addresses)
        snapshot, waits = registry.agree(snapshot, tagged, tags.elsewhere(snapshot))
    except (MoveFailedError, ReportRejected) as refused:
        waits = (str(refused),)
    return snapshot, (*waits, *untold)
