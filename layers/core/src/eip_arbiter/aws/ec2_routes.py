"""Overlay addresses: in each declared route table, a route to the active node's interface.

EC2 changes a route by one call for each table, and has no call for all of them. So a move is done
once every table was changed, and a table that failed is the only one that the next try calls for.
A route is changed only where its table's tags declare it for this address.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Mapping
from concurrent.futures import Executor, ThreadPoolExecutor
from typing import TYPE_CHECKING

from eip_arbiter.aws.ec2_calls import call_dry_run, call_once, call_paginated
from eip_arbiter.aws.route_tables import ROUTE_KIND, RouteSet, carried, reach, target, where
from eip_arbiter.aws.route_tags import ROUTE_TAG_PREFIX, TAG_ROUTES, declared, wrong_entries
from eip_arbiter.aws.tags import validate_stack_tag
from eip_arbiter.ports import (
    DEADLINE_TOO_NEAR,
    ROUTES_NOT_CHANGED,
    Association,
    Ec2Error,
    FailureKind,
    TaggedAddresses,
)
from eip_arbiter.settings import EC2_CALL_MS, EC2_CONNECT_SECONDS, EC2_READ_SECONDS

if TYPE_CHECKING:
    from mypy_boto3_ec2 import EC2Client
    from mypy_boto3_ec2.type_defs import RouteTableTypeDef

SIDE_BY_SIDE = 50
"""So many tables are changed at once: EC2 takes no more calls at once from an account."""
NO_ROUTE = ("InvalidParameterValue", "InvalidRoute.NotFound")
"""EC2's codes where a route that is to be replaced is gone; the first has other reasons as well."""


class RouteProvider:
    """Implements `ec2_kinds.Kind`; each call ends within `settings.EC2_CALL_MS`.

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

    name = ROUTE_KIND

    def knows(self, any_id: str) -> bool:
        """Whether an address or association with this id is a route."""
        return any_id.startswith("rtb-")

    def associate(
        self,
        allocation_id: str,
        interface_id: str,
        private_ip: str,  # noqa: ARG002 - a route leads to an interface
        instance_id: str = "",  # noqa: ARG002 - and needs no permission for it
        *,
        take: bool = True,  # noqa: ARG002 - a route is never with nobody
        told: bool = False,
    ) -> str:
        """Has each table lead to the interface, all side by side.

        It is done once EC2 has answered for each of them. Nothing waits until its descriptions
        agree, since they are late. For the same reason a table is left out only if `told`.

        Raises:
            MoveFailedError: names each table that does not lead there; the others do.
        """
        place, ends = RouteSet.of(allocation_id), self._monotonic() + EC2_CALL_MS / 1000
        try:
            elsewhere = self._elsewhere(place, interface_id)
            left, make = elsewhere if told else place.tables, True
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
