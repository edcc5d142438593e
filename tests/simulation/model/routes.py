"""Simulated VPC route tables, with their routes, tags and permissions.

An overlay IP is on an interface only if all of its routes target that interface. While the routes
differ, `ModelEc2` shows the IP as unassociated. The routes that EC2 reports may be
several seconds old. A route to a stopped or terminated instance is a blackhole route.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection
from dataclasses import dataclass, field
from typing import Any

from eip_arbiter.ports import Association, TaggedAddress
from eip_contract.address import Location, OverlayIp
from eip_contract.tags import TAG_ROUTE_PREFIX, TAG_ROUTES

from tests.simulation.model.ec2 import (
    DESCRIBE_LAG_FACTOR,
    MANUAL_CHANGE_TERM,
    MAX_DESCRIBE_LAG_SECONDS,
    AssociationChange,
    ModelEc2,
)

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


class RouteTables:
    """All route tables of the region. `ec2` holds the addresses and announces each change."""

    def __init__(self, ec2: ModelEc2) -> None:
        self._ec2 = ec2
        self._tables: dict[str, Table] = {}
        self._overlay_ips: dict[tuple[str, str], OverlayIp] = {}
        """The overlay IP that each route belongs to, by table and destination."""

        self.forbidden: Counter[str] = Counter()
        """By table, the number of faults that make EC2 deny all changes to it."""

    def add_address(
        self, cluster_id: str, address: TaggedAddress, *, vpc_id: str, interface_id: str
    ) -> None:
        """Tag the route tables of an overlay IP and create its routes, as an operator does."""
        overlay_ip = address.floating_ip
        assert isinstance(overlay_ip, OverlayIp)
        self._ec2.addresses[address.id] = (cluster_id, address)
        for table_id in overlay_ip.route_table_ids:
            gateway = f"igw-{vpc_id.removeprefix('vpc-')}"
            self._tables.setdefault(table_id, Table(table_id, vpc_id, {DEFAULT_ROUTE: gateway}))
            self._overlay_ips[table_id, overlay_ip.destination] = overlay_ip
        self.set_all_routes_manually(0.0, overlay_ip, interface_id, lag=0.0)

    def set_all_routes_manually(
        self, now: float, overlay_ip: OverlayIp, interface_id: str, *, lag: float
    ) -> None:
        """Change all routes of an IP, bypassing the arbiter. An empty target deletes them."""
        for table_id in overlay_ip.route_table_ids:
            self.set_route_manually(now, table_id, overlay_ip, interface_id, lag=lag)

    def set_route_manually(
        self, now: float, table_id: str, overlay_ip: OverlayIp, interface_id: str, *, lag: float
    ) -> None:
        """Change one route of an IP, bypassing the arbiter. An empty target deletes it."""
        destination = overlay_ip.destination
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
    ) -> None:
        """Set the target of a route. An empty target deletes the route."""
        table = self._tables[table_id]
        previous = table.routes.get(destination, "")
        stale = table.stale_targets.setdefault(destination, [])
        visible_at = now + min(lag * DESCRIBE_LAG_FACTOR, MAX_DESCRIBE_LAG_SECONDS)
        stale.append((max([visible_at, *(at for at, _ in stale[-1:])]), previous))
        table.routes[destination] = target
        if not target:
            del table.routes[destination]
        overlay_ip = self._overlay_ips[table_id, destination]
        before, after = (_to_association(each) for each in (previous, target))
        self._ec2.set_overlay_target(overlay_ip.id, self._find_common_target(overlay_ip))
        change = AssociationChange(
            now, overlay_ip.id, before, after, term, requested_at, visible_at
        )
        self._ec2.on_change(change)

    def _find_common_target(self, overlay_ip: OverlayIp) -> Association | None:
        """Return the common target of an IP's routes, or None if they differ."""
        targets = {
            self._tables[name].routes.get(overlay_ip.destination, "")
            for name in overlay_ip.route_table_ids
        }
        return _to_association(targets.pop()) if len(targets) == 1 else None

    def target(self, table_id: str, destination: str) -> str | None:
        """Return a route's actual target: "" if the route is missing, None if the table is."""
        table = self._tables.get(table_id)
        return None if table is None else table.routes.get(destination, "")

    def describe(self, now: float, table_ids: Collection[str] | None) -> list[dict[str, Any]]:
        """Return the given tables, or all tables, in the format of DescribeRouteTables."""
        return [
            {
                "RouteTableId": table.table_id,
                "VpcId": table.vpc_id,
                "Tags": self._describe_tags(table.table_id),
                "Routes": _describe_routes(table, now, self._find_dead_interfaces(now)),
            }
            for table in self._tables.values()
            if table_ids is None or table.table_id in table_ids
        ]

    def _find_dead_interfaces(self, now: float) -> set[str]:
        """Return the interfaces of stopped and terminated instances."""
        return {
            instance.node.interface_id
            for instance_id, instance in self._ec2.instances.items()
            if self._ec2.describe_state(now, instance_id) != "running"
        }

    def _describe_tags(self, table_id: str) -> list[dict[str, str]]:
        tags = {TAG_ROUTES: "yes"}
        for (route_table_id, destination), overlay_ip in self._overlay_ips.items():
            if route_table_id != table_id or overlay_ip.id in self._ec2.untagged:
                continue
            cluster_id, address = self._ec2.addresses[overlay_ip.id]
            tags[f"{TAG_ROUTE_PREFIX}{destination}"] = f"{cluster_id} resource={address.resource}"
        return [{"Key": key, "Value": value} for key, value in tags.items()]


def _describe_routes(table: Table, now: float, dead_interfaces: set[str]) -> list[dict[str, str]]:
    described = {
        name: table.describe(now, name) for name in {**table.routes, **table.stale_targets}
    }
    return [
        {
            "DestinationCidrBlock": destination,
            "GatewayId" if target.startswith("igw-") else "NetworkInterfaceId": target,
            "State": "blackhole" if target in dead_interfaces else "active",
        }
        for destination, target in described.items()
        if target
    ]


def _to_association(interface_id: str) -> Association | None:
    return Association(Location(interface_id), interface_id) if interface_id else None
