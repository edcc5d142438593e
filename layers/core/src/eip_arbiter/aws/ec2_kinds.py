"""The kinds of address that EC2 has, behind one port: an id tells by itself whose it is."""

from __future__ import annotations

from typing import Protocol

from eip_arbiter.floating_ips import FloatingIps
from eip_arbiter.ports import (
    ROUTES_NOT_CHANGED,
    Association,
    Ec2Error,
    FailureKind,
    TaggedAddresses,
    TagScan,
)


class AddressProvider(FloatingIps, Protocol):
    """One kind: the calls that move it, and those that only look.

    Each call raises `MoveFailedError` if EC2 refuses it or does not answer in time.
    """

    name: str
    """As `decision.snapshot.Address.kind` has it."""

    def knows(self, any_id: str) -> bool:
        """Whether an address or association with this id is of this kind."""

    def tagged(self, cluster_id: str | None = None) -> dict[str, TaggedAddresses]:
        """By cluster, the addresses that are tagged for it; of one cluster if it is named."""

    def check_reachability(self, cluster_id: str) -> list[tuple[str, bool]]:
        """Who reaches the cluster's addresses, in sentences, each with whether that is fine."""


class Kinds:
    """All of them as one."""

    def __init__(self, *kinds: AddressProvider) -> None:
        self._kinds = kinds

    def associate(
        self,
        allocation_id: str,
        interface_id: str,
        private_ip: str,
        instance_id: str = "",
        *,
        take: bool = True,
        told: bool = False,
    ) -> str:
        """As `FloatingIps`."""
        place = interface_id, private_ip, instance_id
        return self._of(allocation_id).associate(allocation_id, *place, take=take, told=told)

    def disassociate(self, association_id: str) -> None:
        """As `FloatingIps`."""
        self._of(association_id).disassociate(association_id)

    def locate(self, allocation_id: str, after_ms: int = 0) -> Association | None:
        """As `FloatingIps`."""
        return self._of(allocation_id).locate(allocation_id, after_ms)

    def dry_run(
        self, allocation_id: str, interface_id: str, private_ip: str, instance_id: str = ""
    ) -> str | None:
        """As `Kind`."""
        return self._of(allocation_id).dry_run(allocation_id, interface_id, private_ip, instance_id)

    def scan_tags(self, cluster_id: str | None = None) -> TagScan:
        """The tagged addresses of all kinds; of one cluster if it is named.

        Trouble with one kind must not stop the clusters that have only others.

        Raises:
            MoveFailedError: EC2 told of none of the kinds.
        """
        clusters: dict[str, TaggedAddresses] = {}
        failed: dict[str, Ec2Error] = {}
        for kind in self._kinds:
            try:
                found = kind.tagged(cluster_id)
            except Ec2Error as error:
                failed[kind.name] = error
                continue
            for cluster, tagged in found.items():
                before = clusters.get(cluster, TaggedAddresses())
                clusters[cluster] = TaggedAddresses(
                    (*before.addresses, *tagged.addresses),
                    {**before.associations, **tagged.associations},
                )
        if len(failed) == len(self._kinds):
            raise next(iter(failed.values()))
        return TagScan(clusters, {kind: str(error) for kind, error in failed.items()})

    def check_reachability(self, cluster_id: str) -> list[tuple[str, bool]]:
        """As `Kind`, of all kinds together."""
        return [each for kind in self._kinds for each in kind.check_reachability(cluster_id)]

    def _of(self, any_id: str) -> AddressProvider:
        for kind in self._kinds:
            if kind.knows(any_id):
                return kind
        text = f"{any_id} is an overlay address, and OverlayAddresses of this stack is not yes"
        raise Ec2Error(ROUTES_NOT_CHANGED, text, FailureKind.REJECTED)
