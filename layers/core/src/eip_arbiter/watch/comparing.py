"""The per-minute comparison of each cluster with EC2's tags: they hold as they are now."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from functools import cached_property

from eip_contract.report import ReportRejected

from eip_arbiter.arbitrate.registering import Registry
from eip_arbiter.decision.snapshot import Node, Snapshot
from eip_arbiter.looks import Preflight
from eip_arbiter.ports import MoveFailedError, Surveyed, Tagged, Telemetry


@dataclass(frozen=True)
class Tags:
    """What EC2's tags say at one instant; None for what it did not tell, and `failed` says why."""

    addresses: Surveyed | None
    instances: Mapping[str, tuple[str, Node]] | None
    failed: MoveFailedError | None = None

    @cached_property
    def owners(self) -> Mapping[str, str]:
        """The cluster that each allocation is tagged for."""
        clusters = self.addresses.clusters if self.addresses else {}
        return {_what(each): of for of, found in clusters.items() for each in found.places}

    def elsewhere(self, snapshot: Snapshot) -> frozenset[str]:
        """The cluster's allocations that are tagged for other clusters."""
        mine = {address.allocation_id for address in snapshot.addresses.values()}
        me = snapshot.cluster_id
        return frozenset(a for a in mine if self.owners.get(_what(a), me) != me)


def _what(allocation_id: str) -> str:
    """An allocation without whose it is, which some ids say after a `=`."""
    return allocation_id.partition("=")[0]


def read_tags(survey: Preflight, telemetry: Telemetry) -> Tags:
    """What the tags say now, as far as EC2 tells: a run goes on without it."""
    addresses = None
    try:
        addresses = survey.surveyed()
        for kind, why in addresses.untold.items():
            telemetry.failed(f"no {kind} can be compared with its tags: {why}")
        return Tags(addresses, survey.instances())
    except MoveFailedError as error:
        telemetry.failed(f"EC2 does not tell of its tags: {error}")
        return Tags(addresses, None, error)


def as_tagged(
    snapshot: Snapshot, tags: Tags, found: Tagged, registry: Registry
) -> tuple[Snapshot, tuple[str, ...] | None]:
    """Makes the state agree with the tags; returns what of them waits, None if nobody can tell."""
    try:
        if tags.instances is not None:
            snapshot = registry.agree_nodes(snapshot, tags.instances)
        tagged = registry.located(snapshot, found.addresses)
        return registry.agree(snapshot, tagged, tags.elsewhere(snapshot))
    except ReportRejected as refused:
        return snapshot, (str(refused),)
    except MoveFailedError as error:
        registry.telemetry.failed(f"EC2 does not tell: {error}", cluster=snapshot.cluster_id)
        return snapshot, None
