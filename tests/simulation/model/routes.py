"""Simulated VPC route tables, with their routes, tags and permissions.

An overlay IP is on an interface only if all of its routes target that interface. While the routes
differ, the journal in `ModelEc2` shows the IP as unassociated. The routes that EC2 reports may be
several seconds old.
"""

from __future__ import annotations

import math
from collections.abc import Collection
from dataclasses import dataclass, field
from typing import Any

from tests.simulation.model.ec2 import (
    DESCRIBE_LAG_FACTOR,
    MANUAL_CHANGE_TERM,
    MAX_DESCRIBE_LAG_SECONDS,
    AssociationChange,
    ModelEc2,
)
from tests.simulation.product import ROUTE_TAG_PREFIX, TAG_ROUTES, Address, Association, RouteSet

DEFAULT_ROUTE = "0.0.0.0/0"


@dataclass
class Table:
    """A route table. `routes` maps each destination to an interface or a gateway."""

    table_id: str
    vpc_id: str
    routes: dict[str, str]
    stale_targets: dict[str, list[tuple[float, str]]] = field(default_factory=dict)
    """By destination, the earlier targets ("" for none) and until when EC2 still reports each."""

    def describe(self, now: float, destination: str) -> str:
        """Return the target that EC2 reports for a route, which may be stale."""
        stale = self.stale_targets.get(destination, [])
        while stale and stale[0][0] <= now:
            stale.pop(0)
        return stale[0][1] if stale else self.routes.get(destination, "")


@dataclass(frozen=True, slots=True)
class RouteChange:
    """One write to a route, which may leave the target unchanged.

    Attributes:
        ip_change: The write as an association change in this table only. Its allocation ID is "" if
            the route belongs to no overlay IP.
        move: The move of the overlay IP, if this write completed one.
    """

    table_id: str
    destination: str
    ip_change: AssociationChange
    move: AssociationChange | None


class RouteTables:
    """All route tables of the region. `ec2` holds the addresses and the journal."""

    def __init__(self, ec2: ModelEc2) -> None:
        self._ec2 = ec2
        self._tables: dict[str, Table] = {}
        self._allocation_ids: dict[tuple[str, str], str] = {}
        """The overlay IP that each route belongs to, by table and destination."""

        self._journals: dict[str, dict[str, list[AssociationChange]]] = {}
        self._refused: dict[str, list[float]] = {}
        """By table, the start time of each fault that currently denies changes to it."""

        self._refused_until: dict[str, float] = {}

    def add_address(
        self, cluster_id: str, address: Address, *, vpc_id: str, interface_id: str
    ) -> None:
        """Tag the route tables of an overlay IP and create its routes, as an operator does."""
        allocation_id = address.allocation_id
        self._ec2.addresses[allocation_id] = (cluster_id, address)
        route_set = RouteSet.parse(allocation_id)
        for table_id in route_set.tables:
            gateway = f"igw-{vpc_id.removeprefix('vpc-')}"
            self._tables.setdefault(table_id, Table(table_id, vpc_id, {DEFAULT_ROUTE: gateway}))
            self._allocation_ids[table_id, route_set.destination] = allocation_id
        self.set_all_routes_manually(0.0, allocation_id, interface_id, lag=0.0)

    def set_all_routes_manually(
        self, now: float, allocation_id: str, interface_id: str, *, lag: float
    ) -> None:
        """Change all routes of an IP, bypassing the arbiter. An empty target deletes them."""
        for table_id in RouteSet.parse(allocation_id).tables:
            self.set_route_manually(now, table_id, allocation_id, interface_id, lag=lag)

    def set_route_manually(
        self, now: float, table_id: str, allocation_id: str, interface_id: str, *, lag: float
    ) -> None:
        """Change one route of an IP, bypassing the arbiter. An empty target deletes it."""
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
        """Set the target of a route. An empty target deletes the route."""
        table = self._tables[table_id]
        previous = table.routes.get(destination, "")
        stale = table.stale_targets.setdefault(destination, [])
        visible_at = now + min(lag * DESCRIBE_LAG_FACTOR, MAX_DESCRIBE_LAG_SECONDS)
        stale.append((max([visible_at, *(at for at, _ in stale[-1:])]), previous))
        table.routes[destination] = target
        if not target:
            del table.routes[destination]
        allocation_id = self._allocation_ids.get((table_id, destination), "")
        before, after = (_to_association(table_id, each) for each in (previous, target))
        move = None
        if allocation_id:
            common_target = self._find_common_target(allocation_id)
            move = self._ec2.set_overlay_target(
                now, allocation_id, common_target, term=term, requested_at=requested_at
            )
        ip_change = AssociationChange(now, allocation_id, before, after, term, requested_at)
        self._journals.setdefault(allocation_id, {}).setdefault(table_id, []).append(ip_change)
        return RouteChange(table_id, destination, ip_change, move)

    def _find_common_target(self, allocation_id: str) -> Association | None:
        """Return the common target of an IP's routes, or None if they differ."""
        route_set = RouteSet.parse(allocation_id)
        targets = {
            self._tables[name].routes.get(route_set.destination, "") for name in route_set.tables
        }
        return _to_association(allocation_id, targets.pop()) if len(targets) == 1 else None

    def journals(self, allocation_id: str) -> list[list[AssociationChange]]:
        """Return the changes in each table of an overlay IP. An Elastic IP has none."""
        return list(self._journals.get(allocation_id, {}).values())

    def target(self, table_id: str, destination: str) -> str | None:
        """Return a route's actual target: "" if the route is missing, None if the table is."""
        table = self._tables.get(table_id)
        return None if table is None else table.routes.get(destination, "")

    def owner(self, table_id: str, destination: str) -> str:
        """Return the cluster that a table's tags assign a route to, or "" if there is none."""
        allocation_id = self._allocation_ids.get((table_id, destination), "")
        is_tagged = allocation_id and allocation_id not in self._ec2.untagged
        return self._ec2.addresses[allocation_id][0] if is_tagged else ""

    def list_tables(self, cluster_id: str) -> list[tuple[str, str]]:
        """Return the table ID and allocation ID of each route of a cluster."""
        return [
            (table_id, allocation_id)
            for (table_id, _), allocation_id in self._allocation_ids.items()
            if self._ec2.addresses[allocation_id][0] == cluster_id
        ]

    # Permissions.

    def forbid(self, now: float, table_id: str) -> None:
        """Make EC2 deny all changes to a table."""
        self._refused.setdefault(table_id, []).append(now)

    def allow(self, now: float, table_id: str) -> None:
        """Undo one call to `forbid`."""
        self._refused[table_id].pop()
        self._refused_until[table_id] = now

    def is_forbidden(self, table_id: str) -> bool:
        """Return True if EC2 currently denies changes to a table."""
        return bool(self._refused.get(table_id))

    def refused_until(self, allocation_id: str) -> float:
        """Return when EC2 stopped denying changes to an IP's tables; infinity if it still does."""
        if allocation_id not in self._allocation_ids.values():
            return 0.0
        return max(
            math.inf if self.is_forbidden(table_id) else self._refused_until.get(table_id, 0.0)
            for table_id in RouteSet.parse(allocation_id).tables
        )

    # API responses.

    def describe(self, now: float, table_ids: Collection[str] | None) -> list[dict[str, Any]]:
        """Return the given tables, or all tables, in the format of DescribeRouteTables."""
        return [
            {
                "RouteTableId": table.table_id,
                "VpcId": table.vpc_id,
                "Tags": self._describe_tags(table.table_id),
                "Routes": _describe_routes(table, now),
            }
            for table in self._tables.values()
            if table_ids is None or table.table_id in table_ids
        ]

    def _describe_tags(self, table_id: str) -> list[dict[str, str]]:
        tags = {TAG_ROUTES: "yes"}
        for (route_table_id, destination), allocation_id in self._allocation_ids.items():
            if route_table_id != table_id or allocation_id in self._ec2.untagged:
                continue
            cluster_id, address = self._ec2.addresses[allocation_id]
            address = self._ec2.retagged.get(allocation_id, address)
            option = " require-address=true" if address.require_address else ""
            tag_value = f"{cluster_id} resource={address.resource}{option}"
            tags[f"{ROUTE_TAG_PREFIX}{destination}"] = tag_value
        return [{"Key": key, "Value": value} for key, value in tags.items()]


def _describe_routes(table: Table, now: float) -> list[dict[str, str]]:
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


def _to_association(name: str, interface_id: str) -> Association | None:
    return Association(f"{name}@{interface_id}", interface_id, "") if interface_id else None
