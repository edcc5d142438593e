"""Modelled route tables: where their routes lead, what their tags declare, who is refused.

An overlay address is at an interface when each of its tables leads there, and nowhere while they
differ: `ModelEc2` has that in its journal. What EC2 tells of a route may be some seconds old.
"""

from __future__ import annotations

import math
from collections.abc import Collection
from dataclasses import dataclass, field
from typing import Any

from tests.simulation.model.ec2 import (
    DESCRIBED_SECONDS,
    DESCRIBED_SOONER,
    MANUAL_CHANGE_TERM,
    AssociationChange,
    ModelEc2,
)
from tests.simulation.product import ROUTE_TAG_PREFIX, TAG_ROUTES, Address, Association, RouteSet

DEFAULT_ROUTE = "0.0.0.0/0"


@dataclass
class Table:
    """One route table: by destination, where a route leads, an interface or a gateway."""

    table_id: str
    vpc_id: str
    routes: dict[str, str]
    stale_targets: dict[str, list[tuple[float, str]]] = field(default_factory=dict)
    """By destination: until when EC2 tells of where a route led before a change, "" for nowhere."""

    def describe(self, now: float, destination: str) -> str:
        """Where EC2 says that a route leads."""
        told = self.stale_targets.get(destination, [])
        while told and told[0][0] <= now:
            told.pop(0)
        return told[0][1] if told else self.routes.get(destination, "")


@dataclass(frozen=True, slots=True)
class RouteChange:
    """One route that changed, or was written anew as it was.

    `ip_change`: the same as an association of this table alone; its allocation is "" where no
    address
    has this route. `move`: that of the whole address, if its last table completed one.
    """

    table_id: str
    destination: str
    ip_change: AssociationChange
    move: AssociationChange | None


class RouteTables:
    """All route tables of the region; `ec2` has the addresses, and the journal."""

    def __init__(self, ec2: ModelEc2) -> None:
        self._ec2 = ec2
        self._tables: dict[str, Table] = {}
        self._carried: dict[tuple[str, str], str] = {}
        """By table and destination: the address that has this route."""

        self._journals: dict[str, dict[str, list[AssociationChange]]] = {}
        self._refused: dict[str, list[float]] = {}
        """Since when changes of a table are refused, once for each who forbids it."""

        self._refused_until: dict[str, float] = {}

    def add_address(
        self, cluster_id: str, address: Address, *, vpc_id: str, interface_id: str
    ) -> None:
        """Declares an address in its tables, and makes its routes as an operator does."""
        allocation_id = address.allocation_id
        self._ec2.addresses[allocation_id] = (cluster_id, address)
        place = RouteSet.parse(allocation_id)
        for table_id in place.tables:
            gateway = f"igw-{vpc_id.removeprefix('vpc-')}"
            self._tables.setdefault(table_id, Table(table_id, vpc_id, {DEFAULT_ROUTE: gateway}))
            self._carried[table_id, place.destination] = allocation_id
        self.set_all_routes_manually(0.0, allocation_id, interface_id, lag=0.0)

    def set_all_routes_manually(
        self, now: float, allocation_id: str, interface_id: str, *, lag: float
    ) -> None:
        """Somebody changes all routes of an address by hand, or deletes them for ""."""
        for table_id in RouteSet.parse(allocation_id).tables:
            self.set_route_manually(now, table_id, allocation_id, interface_id, lag=lag)

    def set_route_manually(
        self, now: float, table_id: str, allocation_id: str, interface_id: str, *, lag: float
    ) -> None:
        """Somebody changes one route of an address by hand, or deletes it for ""."""
        destination = RouteSet.parse(allocation_id).destination
        self.change(
            now,
            table_id,
            destination,
            interface_id,
            term=MANUAL_CHANGE_TERM,
            requested_at=now,
            lag=lag,
        )

    def change(
        self,
        now: float,
        table_id: str,
        destination: str,
        target: str,
        *,
        term: int,
        requested_at: float,
        lag: float,
    ) -> RouteChange:
        """A route leads to an interface from now on, or is gone for ""."""
        table = self._tables[table_id]
        was = table.routes.get(destination, "")
        told = table.stale_targets.setdefault(destination, [])
        shown_at = now + min(lag * DESCRIBED_SOONER, DESCRIBED_SECONDS)
        told.append((max([shown_at, *(at for at, _ in told[-1:])]), was))
        table.routes[destination] = target
        if not target:
            del table.routes[destination]
        allocation_id = self._carried.get((table_id, destination), "")
        before, after = (_at(table_id, to) for to in (was, target))
        move = None
        if allocation_id:
            whole = self._whole(allocation_id)
            move = self._ec2.set_overlay_target(
                now, allocation_id, whole, term=term, requested_at=requested_at
            )
        ip_change = AssociationChange(now, allocation_id, before, after, term, requested_at)
        self._journals.setdefault(allocation_id, {}).setdefault(table_id, []).append(ip_change)
        return RouteChange(table_id, destination, ip_change, move)

    def _whole(self, allocation_id: str) -> Association | None:
        """Where all routes of an address lead, None while they differ."""
        place = RouteSet.parse(allocation_id)
        targets = {self._tables[name].routes.get(place.destination, "") for name in place.tables}
        return _at(allocation_id, targets.pop()) if len(targets) == 1 else None

    def journals(self, allocation_id: str) -> list[list[AssociationChange]]:
        """The changes of each table of an address; nothing of an Elastic IP."""
        return list(self._journals.get(allocation_id, {}).values())

    def target(self, table_id: str, destination: str) -> str | None:
        """Where a route leads now, "" without a route, None without the table."""
        table = self._tables.get(table_id)
        return None if table is None else table.routes.get(destination, "")

    def owner(self, table_id: str, destination: str) -> str:
        """The cluster for which a table's tags declare a route, "" for none."""
        allocation_id = self._carried.get((table_id, destination), "")
        is_said = allocation_id and allocation_id not in self._ec2.untagged
        return self._ec2.addresses[allocation_id][0] if is_said else ""

    def list_tables(self, cluster_id: str) -> list[tuple[str, str]]:
        """The tables of a cluster's addresses, each with the address."""
        return [
            (table_id, allocation_id)
            for (table_id, _), allocation_id in self._carried.items()
            if self._ec2.addresses[allocation_id][0] == cluster_id
        ]

    # Who may not change a table.

    def forbid(self, now: float, table_id: str) -> None:
        """From now on EC2 refuses each change of this table."""
        self._refused.setdefault(table_id, []).append(now)

    def allow(self, now: float, table_id: str) -> None:
        """Who forbade it allows it again."""
        self._refused[table_id].pop()
        self._refused_until[table_id] = now

    def is_forbidden(self, table_id: str) -> bool:
        """Whether EC2 refuses changes of this table now."""
        return bool(self._refused.get(table_id))

    def refused_until(self, allocation_id: str) -> float:
        """Until when EC2 refused to change a table of an address; for ever while it does."""
        if allocation_id not in self._carried.values():
            return 0.0
        return max(
            math.inf if self.is_forbidden(table_id) else self._refused_until.get(table_id, 0.0)
            for table_id in RouteSet.parse(allocation_id).tables
        )

    # What EC2 tells.

    def describe(self, now: float, table_ids: Collection[str] | None) -> list[dict[str, Any]]:
        """These tables, or all that are tagged, as DescribeRouteTables does."""
        return [
            {
                "RouteTableId": table.table_id,
                "VpcId": table.vpc_id,
                "Tags": self._tags(table.table_id),
                "Routes": _routes(table, now),
            }
            for table in self._tables.values()
            if table_ids is None or table.table_id in table_ids
        ]

    def _tags(self, table_id: str) -> list[dict[str, str]]:
        tags = {TAG_ROUTES: "yes"}
        for (carrying, destination), allocation_id in self._carried.items():
            if carrying != table_id or allocation_id in self._ec2.untagged:
                continue
            cluster_id, address = self._ec2.addresses[allocation_id]
            address = self._ec2.retagged.get(allocation_id, address)
            waits = " require-address=true" if address.require_address else ""
            said = f"{cluster_id} resource={address.resource}{waits}"
            tags[f"{ROUTE_TAG_PREFIX}{destination}"] = said
        return [{"Key": key, "Value": value} for key, value in tags.items()]


def _routes(table: Table, now: float) -> list[dict[str, str]]:
    described = {
        name: table.describe(now, name) for name in {**table.routes, **table.stale_targets}
    }
    return [
        {
            "DestinationCidrBlock": destination,
            "GatewayId" if target.startswith("igw-") else "NetworkInterfaceId": target,
        }
        for destination, target in described.items()
        if target
    ]


def _at(name: str, interface_id: str) -> Association | None:
    return Association(f"{name}@{interface_id}", interface_id, "") if interface_id else None
