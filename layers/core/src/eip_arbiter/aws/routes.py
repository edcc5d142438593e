"""Overlay addresses: in each declared route table, a route to the active node's interface.

EC2 changes a route by one call for each table, and has no call for all of them. So a move is done
once every table was changed, and a table that failed is the only one that the next try calls for.
A route is changed only where its table's tags declare it for this address.
"""

from __future__ import annotations

import tempfile
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from concurrent.futures import Executor, ThreadPoolExecutor
from dataclasses import dataclass, field
from ipaddress import ip_address, ip_network
from pathlib import Path
from typing import TYPE_CHECKING

import boto3
from botocore.config import Config
from botocore.session import Session

from eip_arbiter.aws.clients import call_dry_run, call_once, call_paginated
from eip_arbiter.aws.tags import (
    DEFAULT_RESOURCE,
    TAG_REQUIRE_ADDRESS,
    TAG_RESOURCE,
    TAG_STACK,
    read_boolean,
    tags_to_dict,
    validate_address_tags,
    validate_stack_tag,
)
from eip_arbiter.config import EC2_CALL_MS, EC2_CONNECT_SECONDS, EC2_READ_SECONDS
from eip_arbiter.decision.models import Address, build_location_id
from eip_arbiter.ports import (
    DEADLINE_TOO_NEAR,
    ROUTES_NOT_CHANGED,
    Association,
    Ec2Error,
    FailureKind,
    TaggedAddresses,
)

if TYPE_CHECKING:
    from mypy_boto3_ec2 import EC2Client
    from mypy_boto3_ec2.type_defs import RouteTableTypeDef, RouteTypeDef

# What a route table's tags declare: which addresses its routes are, and whose.
#
# One tag for each address: the key names the destination, the value the cluster, and then what an
# Elastic IP would have as tags of its own: `eip-arbiter:route:10.99.0.10/32` = `web resource=vip`.

TAG_ROUTES = "eip-arbiter:routes"
"""On each table whose routes the arbiter may change, whatever its value: a policy cannot ask for
the keys below, which name the destinations."""
ROUTE_TAG_PREFIX = "eip-arbiter:route:"
_OPTIONS = (TAG_RESOURCE, TAG_REQUIRE_ADDRESS, TAG_STACK)


@dataclass(frozen=True, slots=True)
class RouteTag:
    """What one table says of one destination; `options` are by the keys of an address's tags."""

    cluster: str
    options: Mapping[str, str] = field(default_factory=dict)

    @property
    def resource(self) -> str:
        """Pacemaker's resource."""
        return self.options.get(TAG_RESOURCE) or DEFAULT_RESOURCE

    @property
    def require_address(self) -> bool:
        """Whether the service must wait until the routes lead to its node."""
        return read_boolean(self.options, TAG_REQUIRE_ADDRESS)

    def wrong_of(self, destination: str) -> str:
        """Which of it cannot be taken; "" for nothing. Nothing can be taken instead."""
        unknown = [key for key in self.options if key not in _OPTIONS]
        found = [
            "" if _is_single(destination) else "only a /32, a /128 or a prefix list is moved",
            f"nobody knows its {unknown[0].rpartition(':')[2]}" if unknown else "",
            validate_address_tags(self.options),
        ]
        return "; ".join(text for text in found if text)


def declared(table: RouteTableTypeDef) -> dict[str, RouteTag]:
    """By destination, what a table's tags say; a value without a cluster declares nothing."""
    tags = tags_to_dict(table.get("Tags", []))
    return {
        _canonical(key.removeprefix(ROUTE_TAG_PREFIX)): _read(value)
        for key, value in tags.items()
        if key.startswith(ROUTE_TAG_PREFIX) and value.split()
    }


def _read(value: str) -> RouteTag:
    cluster, *options = value.split()
    pairs = (option.partition("=") for option in options)
    return RouteTag(cluster, {f"eip-arbiter:{name}": said for name, _, said in pairs})


def _canonical(destination: str) -> str:
    """As EC2 writes it."""
    try:
        return str(ip_network(destination))
    except ValueError:
        return destination


def wrong_entries(entries: Iterable[str]) -> str:
    """Why a prefix list with these entries cannot be moved, "" if it can."""
    ranges = [entry for entry in entries if not _is_single(entry)]
    return f"{ranges[0]} in it is no single address" if ranges else ""


def _is_single(destination: str) -> bool:
    """Whether a route to it takes nobody else's packets; of a prefix list its own entries tell."""
    if destination.startswith("pl-"):
        return True
    try:
        network = ip_network(destination)
    except ValueError:
        return False
    return network.prefixlen == network.max_prefixlen


# What route tables say of overlay addresses: which there are, where each is, who reaches it.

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
            require_address=said.require_address,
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


SIDE_BY_SIDE = 50
"""So many tables are changed at once: EC2 takes no more calls at once from an account."""
NO_ROUTE = ("InvalidParameterValue", "InvalidRoute.NotFound")
"""EC2's codes where a route that is to be replaced is gone; the first has other reasons as well."""


class RouteProvider:
    """Implements `ec2.AddressProvider`; each call ends within `settings.EC2_CALL_MS`.

    `looks` has the short time-outs of `aws.clients.EC2_GLANCE_CONFIG`. The simulation replaces
    `monotonic`, `sleep` and `new_pool` to run the calls in virtual time.
    """

    def __init__(
        self,
        client: EC2Client,
        looks: EC2Client,
        *,
        stack: str = "",
        monotonic: Callable[[], float] = time.monotonic,
        sleep: Callable[[float], None] = time.sleep,
        new_pool: Callable[[int], Executor] = ThreadPoolExecutor,
    ) -> None:
        self._monotonic, self._sleep, self._new_pool = monotonic, sleep, new_pool
        self._client, self._looks, self._stack = client, looks, stack

    def associate(
        self,
        allocation_id: str,
        interface_id: str,
        private_ip: str,  # noqa: ARG002 - a route leads to an interface
        instance_id: str = "",  # noqa: ARG002 - and needs no permission for it
        *,
        allow_reassociation: bool = True,  # noqa: ARG002 - a route is never with nobody
        trust_describe: bool = False,
    ) -> str:
        """Has each table lead to the interface, all side by side.

        It is done once EC2 has answered for each of them. Nothing waits until its descriptions
        agree, since they are late. For the same reason, a table is skipped only with
        `trust_describe`.

        Raises:
            MoveFailedError: names each table that does not lead there; the others do.
        """
        place, ends = RouteSet.of(allocation_id), self._monotonic() + EC2_CALL_MS / 1000
        try:
            elsewhere = self._elsewhere(place, interface_id)
            left, make = elsewhere if trust_describe else place.tables, True
        except Ec2Error as unseen:
            if unseen.is_permanent:
                raise Ec2Error(ROUTES_NOT_CHANGED, str(unseen), FailureKind.REJECTED) from unseen
            # EC2 does not tell. To set a route twice does no harm, but to make one that nobody
            # declares any more would.
            left, make = place.tables, False
        if left:
            self._change(place, left, interface_id, ends, make)
        return f"{allocation_id}@{interface_id}"

    def disassociate(self, association_id: str) -> None:
        """Does nothing: a route is replaced in one call, and never removed."""

    def locate(self, allocation_id: str, after_ms: int = 0) -> Association | None:
        """One DescribeRouteTables, which may lag behind a change."""
        self._sleep(after_ms / 1000)
        place = RouteSet.of(allocation_id)
        return where(place, self._seen(place))

    def dry_run(self, allocation_id: str, interface_id: str, *_place: str) -> str | None:
        """Make one ReplaceRoute dry run for each table, in parallel.

        A refusal for one table is definite even if EC2 does not respond for another.
        """
        place = RouteSet.of(allocation_id)
        inconclusive: list[Ec2Error] = []

        def refusal(table: str) -> str | None:
            route = {"RouteTableId": table, "NetworkInterfaceId": interface_id, **place.parameter}
            try:
                code = call_dry_run(self._client.replace_route, **route)
            except Ec2Error as error:
                inconclusive.append(error)
                return None
            return code and f"{code} ({table})"

        with self._new_pool(min(len(place.tables), SIDE_BY_SIDE)) as pool:
            refusals = [each for each in pool.map(refusal, place.tables) if each]
        if inconclusive and not refusals:
            raise inconclusive[0]
        return next(iter(refusals), None)

    def tagged(self, cluster_id: str | None = None) -> dict[str, TaggedAddresses]:
        """One DescribeRouteTables, and one call more for each prefix list."""
        found: dict[str, TaggedAddresses] = {}
        for each in carried(_described(self._client, "tag-key", TAG_ROUTES)):
            if cluster_id not in (None, each.place.cluster):
                continue
            address = each.address(self._wrong_list(each.place.destination), self._stack)
            before = found.get(each.place.cluster, TaggedAddresses())
            places = {**before.associations, str(each.place): where(each.place, each.tables)}
            found[each.place.cluster] = TaggedAddresses((*before.addresses, address), places)
        return found

    def check_reachability(self, cluster_id: str) -> list[tuple[str, bool]]:
        """Which subnets reach the cluster's addresses: one DescribeRouteTables for each VPC."""
        of_cluster = [
            each
            for each in carried(_described(self._client, "tag-key", TAG_ROUTES))
            if each.place.cluster == cluster_id
        ]
        vpcs = {table["VpcId"] for each in of_cluster for table in each.tables}
        tables = {vpc: _described(self._client, "vpc-id", vpc) for vpc in vpcs}
        return [reach(each, tables[each.tables[0]["VpcId"]]) for each in of_cluster]

    def _seen(self, place: RouteSet) -> list[RouteTableTypeDef]:
        return _described(self._looks, "route-table-id", *place.tables)

    def _wrong_list(self, destination: str) -> str:
        """Why a prefix list cannot be moved; "" where it can, and for a single address.

        Raises:
            MoveFailedError: EC2 did not say what is in it.
        """
        if not destination.startswith("pl-"):
            return ""
        try:
            answer = call_once(
                self._client.get_managed_prefix_list_entries, PrefixListId=destination
            )
        except Ec2Error as error:
            if not error.is_permanent:
                raise
            return f"its entries cannot be read: {error.code}"
        return wrong_entries(entry["Cidr"] for entry in answer["Entries"])

    def _elsewhere(self, place: RouteSet, interface_id: str) -> tuple[str, ...]:
        """The tables that do not lead to the interface.

        Raises:
            MoveFailedError: a table does not declare the route any more, or EC2 did not answer.
        """
        tables = {table["RouteTableId"]: table for table in self._seen(place)}
        undeclared = [
            name
            for name in place.tables
            if name not in tables or not _is_declared(tables[name], place, self._stack)
        ]
        if undeclared:
            tag = f"{ROUTE_TAG_PREFIX}{place.destination}={place.cluster}"
            text = f"{', '.join(undeclared)} is not tagged {tag} for this stack"
            raise Ec2Error(ROUTES_NOT_CHANGED, text, FailureKind.REJECTED)
        return tuple(
            name for name in place.tables if target(tables[name], place.destination) != interface_id
        )

    def _change(
        self, place: RouteSet, tables: Collection[str], interface_id: str, ends: float, make: bool
    ) -> None:
        """Changes these tables side by side; `make` as in `_lead`.

        Raises:
            MoveFailedError: one for all that failed, or there was no time left for a call.
        """
        if not self._has_time(ends):
            # As before a call for an Elastic IP: an invocation that stalled must not act late.
            text = "the look at the route tables left no time for the change"
            raise Ec2Error(DEADLINE_TOO_NEAR, text, FailureKind.NOT_SENT)
        with self._new_pool(min(len(tables), SIDE_BY_SIDE)) as pool:
            errors = pool.map(lambda t: self._lead(place, t, interface_id, ends, make), tables)
            answers = zip(tables, errors, strict=True)
            failed = {table: error for table, error in answers if error}
        if failed:
            raise _unfinished(place, failed)

    def _lead(
        self, place: RouteSet, table: str, interface_id: str, ends: float, make: bool
    ) -> Ec2Error | None:
        """Changes the route in one table; returns what went wrong.

        One that is gone is made anew if `make`, and if there is time left for a second call.
        """
        route = {"RouteTableId": table, "NetworkInterfaceId": interface_id, **place.parameter}
        try:
            call_once(self._client.replace_route, **route)
        except Ec2Error as error:
            if error.code not in NO_ROUTE or not make or not self._has_time(ends):
                return error
            try:
                call_once(self._client.create_route, **route)
            except Ec2Error as second:
                return second
        return None

    def _has_time(self, ends: float) -> bool:
        """Return True if one more call would finish by `ends`."""
        return self._monotonic() + EC2_CONNECT_SECONDS + EC2_READ_SECONDS <= ends


def _unfinished(place: RouteSet, failed: Mapping[str, Ec2Error]) -> Ec2Error:
    """One error for all tables that failed.

    It is a denial, after which another node may fare better, only where EC2 refuses the node's
    interface in every table. Any other refusal is one of tables or rights, and the same for all.
    """
    first = next(iter(failed.values()))
    is_of_node = len(failed) == len(place.tables) and "NetworkInterface" in first.code
    if not all(error.is_definite for error in failed.values()):
        kind = FailureKind.UNKNOWN
    else:
        kind = FailureKind.REJECTED if first.is_denial and not is_of_node else first.kind
    return Ec2Error(
        first.code if is_of_node or first.kind is FailureKind.THROTTLED else ROUTES_NOT_CHANGED,
        f"{', '.join(failed)} (of {len(place.tables)} tables) not changed: {first}",
        kind,
    )


def _is_declared(table: RouteTableTypeDef, place: RouteSet, stack: str) -> bool:
    found = declared(table).get(place.destination)
    return bool(
        found and found.cluster == place.cluster and not validate_stack_tag(found.options, stack)
    )


def _described(client: EC2Client, name: str, *values: str) -> list[RouteTableTypeDef]:
    """The tables that a filter finds.

    Raises:
        MoveFailedError: EC2 refused or did not answer in time.
    """
    wanted = [{"Name": name, "Values": list(values)}]
    return call_paginated(client.describe_route_tables, "RouteTables", Filters=wanted)


# EC2 clients for route tables, which belong to another account where the VPC is shared.

Ec2ClientFactory = Callable[[Config], "EC2Client"]
_STS_CONFIG = Config(connect_timeout=0.5, read_timeout=1, retries={"total_max_attempts": 1})
"""Credentials are renewed long before they end, and a move must not wait for a silent STS."""
_PROFILE = """\
[profile routes]
role_arn = {role_arn}
role_session_name = eip-arbiter
credential_source = Environment
sts_regional_endpoints = regional
"""


def build_client_factory(role_arn: str) -> Ec2ClientFactory:
    """Makes clients that act as this role, or as the function itself without one.

    botocore assumes a role and renews its credentials by a profile, which it reads from a file.
    """
    if not role_arn:
        return lambda config: boto3.client("ec2", config=config)
    path = Path(tempfile.gettempdir(), "eip-arbiter-routes.ini")
    path.write_text(_PROFILE.format(role_arn=role_arn))
    session = Session(profile="routes")
    session.set_config_variable("config_file", str(path))
    session.set_default_client_config(_STS_CONFIG)
    return lambda config: boto3.Session(botocore_session=session).client("ec2", config=config)
