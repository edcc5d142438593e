"""Where moto's route tables differ from Amazon's, and who is told of a changed route.

They replace methods of moto's classes in this process, once. Moto's types are internal, so values
of its classes are `Any` here.
"""

from __future__ import annotations

import copy
import time
from collections.abc import Callable
from typing import Any

from moto.ec2.exceptions import EC2ClientError, RouteAlreadyExistsError
from moto.ec2.models.route_tables import Route, RouteBackend, RouteTable
from moto.ec2.responses.route_tables import RouteTables
from moto.ec2.utils import generate_route_id

from tools.lab.emulator.assumptions import corrects

Told = Callable[[str, str, str, str, str], None]
"""Takes the operation, the table, the destination, and the interfaces before and after."""

_DESTINATIONS = (
    "destination_cidr_block",
    "destination_ipv6_cidr_block",
    "destination_prefix_list_id",
)
"""How moto names a destination, in the order of its arguments."""

_told: Told = lambda *_: None  # noqa: E731 - nobody listens
_lag: Callable[[], float] = lambda: 0.0  # noqa: E731 - nothing is late
_before: dict[str, list[tuple[float, str, Any]]] = {}
"""By table, when a route changed, its destination, and the route before; None for none."""
_original_create: Any = RouteBackend.create_route
_original_replace: Any = RouteBackend.replace_route
_original_delete: Any = RouteBackend.delete_route
_original_answers = {
    name: getattr(RouteTables, name) for name in ("create_route", "replace_route", "delete_route")
}


def install(told: Told, lag_seconds: Callable[[], float]) -> None:
    """Puts the corrections in force.

    Args:
        told: is called for each changed route, while EC2's lock is held.
        lag_seconds: how far EC2's descriptions are behind.
    """
    # Moto's classes are global to the process as well.
    global _told, _lag
    _told, _lag = told, lag_seconds
    _before.clear()
    backend: Any = RouteBackend
    backend.create_route = _create
    backend.replace_route = _told_of("ReplaceRoute", _original_replace)
    backend.delete_route = _told_of("DeleteRoute", _original_delete)
    route: Any = Route
    route.state, route.instance_id = property(_state), property(_instance_id)
    table: Any = RouteTable
    table.routes = property(_routes)
    for name, original in _original_answers.items():
        setattr(RouteTables, name, _with_dry_run(original))


def _with_dry_run(original: Any) -> Any:
    @corrects("dry-run-of-a-route")
    def answered(self: Any) -> Any:
        """Moto carries the dry run of a route's change out."""
        self.error_on_dryrun()
        return original(self)

    return answered


@corrects("routes-are-created-once", "route-to-a-prefix-list")
def _create(self: Any, route_table_id: str, *arguments: Any, **named: Any) -> Any:
    """Moto replaces a route that is there, and loses the prefix list of one to an interface."""
    given = dict(zip(_DESTINATIONS, arguments, strict=False)) | named
    destination = next(filter(None, map(given.get, _DESTINATIONS)), "")
    table = self.get_route_table(route_table_id)
    if any(_destination(route) == destination for route in _all(table)):
        raise RouteAlreadyExistsError(destination)
    listed = given.get("destination_prefix_list_id")
    if listed and listed not in self.managed_prefix_lists:
        raise EC2ClientError("InvalidPrefixListID.NotFound", f"There is no prefix list {listed}.")
    made = _original_create(self, route_table_id, *arguments, **named)
    if listed:
        del table._routes[made.id]  # noqa: SLF001
        made.destination_prefix_list = self.managed_prefix_lists[listed]
        made.id = generate_route_id(table.id, listed)
        table._routes[made.id] = made  # noqa: SLF001
    _changed("CreateRoute", None, made)
    return made


def _told_of(operation: str, original: Any) -> Any:
    @corrects("routes-are-told")
    def changed(self: Any, route_table_id: str, *arguments: Any, **named: Any) -> Any:
        """ReplaceRoute or DeleteRoute, with the listener told."""
        table = self.get_route_table(route_table_id)
        before = {_destination(route): copy.copy(route) for route in _all(table)}
        route = original(self, route_table_id, *arguments, **named)
        after = route if operation == "ReplaceRoute" else None
        _changed(operation, before[_destination(route)], after)
        return route

    return changed


def _changed(operation: str, before: Any, after: Any) -> None:
    """Remembers a change for late descriptions, and tells of it; one of both may be None."""
    route = after or before
    if route.local:
        return
    table_id, destination = route.route_table.id, _destination(route)
    _before.setdefault(table_id, []).append((time.monotonic(), destination, before))
    led, leads = (each.network_interface_id or "" if each else "" for each in (before, after))
    _told(operation, table_id, destination, led, leads)


@corrects("late-route-tables")
def _routes(table: Any) -> list[Any]:
    """DescribeRouteTables is eventually consistent: it may tell of the routes of a while ago."""
    since = time.monotonic() - _lag()
    shown = {_destination(route): route for route in _all(table)}
    changed = reversed(_before.get(table.id, ()))  # the earliest one since then has the last word
    shown |= {destination: before for at, destination, before in changed if at > since}
    return [route for route in shown.values() if route]


def _all(table: Any) -> list[Any]:
    """The routes that are in force."""
    return list(table._routes.values())  # noqa: SLF001


@corrects("blackhole-routes")
def _state(route: Any) -> str:
    """Moto shows each route as active; EC2 says `blackhole` where its target takes no packets."""
    if route.interface is None:
        return "active"
    instance = route.interface.instance
    return "active" if instance is not None and instance.state == "running" else "blackhole"


@corrects("routes-name-their-instance")
def _instance_id(route: Any) -> str | None:
    """Moto tells of an instance only where the call named it; EC2 names the interface's too."""
    target = route.interface.instance if route.interface else route.instance
    return target.id if target else None


def _destination(route: Any) -> str:
    return str(
        route.destination_cidr_block
        or route.destination_ipv6_cidr_block
        or route.destination_prefix_list_id
    )
