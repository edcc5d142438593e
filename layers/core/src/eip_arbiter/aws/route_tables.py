"""What route tables say of overlay addresses: which there are, where each is, who reaches it."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass
from ipaddress import ip_address, ip_network
from typing import TYPE_CHECKING

from eip_arbiter.aws.route_tags import ROUTE_TAG_PREFIX, RouteTag, declared
from eip_arbiter.aws.tags import TAG_STACK, validate_stack_tag
from eip_arbiter.decision.route_targets import build_location_id
from eip_arbiter.decision.snapshot import Address
from eip_arbiter.ports import Association

if TYPE_CHECKING:
    from mypy_boto3_ec2.type_defs import RouteTableTypeDef, RouteTypeDef

ROUTE_KIND = "route"
_DESTINATIONS = ("DestinationCidrBlock", "DestinationIpv6CidrBlock", "DestinationPrefixListId")


@dataclass(frozen=True, slots=True)
class RouteSet:
    """Which routes an address is, and whose: its id says it, `rtb-1,rtb-2:10.99.0.10/32=web`."""

    tables: tuple[str, ...]
    destination: str
    cluster: str

    @classmethod
    def of(cls, allocation_id: str) -> RouteSet:
        """The routes that an id names."""
        tables, _, declared_as = allocation_id.partition(":")
        destination, _, cluster = declared_as.partition("=")
        return cls(tuple(tables.split(",")), destination, cluster)

    def __str__(self) -> str:
        return f"{','.join(self.tables)}:{self.destination}={self.cluster}"

    @property
    def parameter(self) -> dict[str, str]:
        """How EC2's calls name the destination."""
        if self.destination.startswith("pl-"):
            return {"DestinationPrefixListId": self.destination}
        if ":" in self.destination:
            return {"DestinationIpv6CidrBlock": self.destination}
        return {"DestinationCidrBlock": self.destination}


@dataclass(frozen=True, slots=True)
class OverlayIp:
    """An address and the tables that carry it, each with what its tag says of it."""

    place: RouteSet
    tables: tuple[RouteTableTypeDef, ...]
    said: tuple[RouteTag, ...]

    @property
    def wrong(self) -> str:
        """Why it cannot be taken as it is declared; "" if it can."""
        destination = self.place.destination
        if any(other != self.said[0] for other in self.said):
            return f"its route tables have different tags {ROUTE_TAG_PREFIX}{destination}"
        return self.said[0].wrong_of(destination) or _in_range(destination, self.tables[0])

    def address(self, wrong: str = "", stack: str = "") -> Address:
        """As the arbiter takes it; `wrong` is what else is known to be."""
        association, said = where(self.place, self.tables), self.said[0]
        if all(_is_dead(table, self.place) for table in self.tables):
            association = None  # A terminated node's interface would look like somebody else's.
        return Address(
            resource=said.resource,
            allocation_id=str(self.place),
            ip=self.place.destination.partition("/")[0],
            kind=ROUTE_KIND,
            private_ip_index=None,
            serve_without=said.serve_without,
            tag_errors=self.wrong or wrong or validate_stack_tag(said.options, stack),
            stack_tag_advice=""
            if TAG_STACK in said.options
            else f"add stack={stack} to each table's tag",
            association_id=association.association_id if association else None,
            interface_id=association.interface_id if association else None,
        )


def carried(tables: Iterable[RouteTableTypeDef]) -> Iterator[OverlayIp]:
    """The addresses that these tables carry. One address belongs to one VPC."""
    found: dict[tuple[str, str, str], list[tuple[RouteTableTypeDef, RouteTag]]] = {}
    for table in sorted(tables, key=lambda table: table["RouteTableId"]):
        for destination, said in declared(table).items():
            key = said.cluster, table.get("VpcId", ""), destination
            found.setdefault(key, []).append((table, said))
    for (cluster, _, destination), carrying in sorted(found.items()):
        place = RouteSet(
            tuple(table["RouteTableId"] for table, _ in carrying), destination, cluster
        )
        yield OverlayIp(place, *zip(*carrying, strict=True))


def where(place: RouteSet, tables: Collection[RouteTableTypeDef]) -> Association | None:
    """Where an address is: at the interface that every table leads to.

    Where they differ it is nowhere as a whole; then `interface_id` is a composite ID.
    """
    targets = {table["RouteTableId"]: target(table, place.destination) for table in tables}
    if not any(targets.values()):
        return None
    interface_id = build_location_id(targets)
    return Association(f"{place}@{interface_id}", interface_id, "")


def target(table: RouteTableTypeDef, destination: str) -> str:
    """The interface that a table's route leads to, "" without a route."""
    route = _route(table, destination)
    if route is None:
        return ""
    return route.get("NetworkInterfaceId") or route.get("GatewayId") or "another-target"


def reach(address: OverlayIp, of_vpc: Collection[RouteTableTypeDef]) -> tuple[str, bool]:
    """Whose packets find the address, and whether that is fine.

    `of_vpc` are all tables of its VPC, tagged or not.
    """
    it = address.place.destination.partition("/")[0]
    used = {t["RouteTableId"] for t in of_vpc if t.get("Associations")}
    carrying = set(address.place.tables)
    if not used & carrying:
        return f"no subnet uses {', '.join(sorted(carrying))}: nobody reaches {it} by them", False
    if dead := [t["RouteTableId"] for t in address.tables if _is_dead(t, address.place)]:
        return f"packets to {it} get lost by {', '.join(dead)}: the node is stopped or gone", False
    stray = [
        table["RouteTableId"]
        for table in of_vpc
        if table["RouteTableId"] not in carrying and _route(table, address.place.destination)
    ]
    if stray:
        return f"{', '.join(stray)} has a route to {it} too, and is not tagged: it stays", False
    if others := sorted(used - carrying):
        return f"the subnets of {', '.join(others)}, not tagged for {it}, do not reach it", True
    return f"all subnets of the VPC reach {it}", True


def _route(table: RouteTableTypeDef, destination: str) -> RouteTypeDef | None:
    routes = table.get("Routes", [])
    return next((route for route in routes if destination in map(route.get, _DESTINATIONS)), None)


def _is_dead(table: RouteTableTypeDef, place: RouteSet) -> bool:
    route = _route(table, place.destination)
    return route is not None and route.get("State") == "blackhole"


def _in_range(destination: str, table: RouteTableTypeDef) -> str:
    """That the address lies in the VPC's own range, where EC2 has no route to one address."""
    if destination.startswith("pl-"):
        return ""
    ip = ip_address(destination.partition("/")[0])
    for route in table.get("Routes", []):
        block = route.get("DestinationCidrBlock") or route.get("DestinationIpv6CidrBlock")
        if route.get("GatewayId") == "local" and block and ip in ip_network(block):
            return f"it lies in the VPC's own range {block}, where EC2 takes no route to it"
    return ""
