"""Patches that make moto's route tables behave like those of EC2 and report route changes.

The patches replace methods of moto's classes for the whole process. Moto's types are internal, so
its objects are typed as `Any`.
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

RouteListener = Callable[[str, str, str, str, str], None]
"""Receives the operation, route table ID, destination, and old and new interface IDs."""

_DESTINATIONS = (
    "destination_cidr_block",
    "destination_ipv6_cidr_block",
    "destination_prefix_list_id",
)
"""Moto's parameter names for a route destination, in positional order."""

_listener: RouteListener = lambda *_: None  # noqa: E731 - replaced by install()
_lag: Callable[[], float] = lambda: 0.0  # noqa: E731 - replaced by install()
_history: dict[str, list[tuple[float, str, Any]]] = {}
"""The changes to each table, as (time, destination, previous route or None)."""
_original_create: Any = RouteBackend.create_route
_original_replace: Any = RouteBackend.replace_route
_original_delete: Any = RouteBackend.delete_route
_original_handlers = {
    name: getattr(RouteTables, name) for name in ("create_route", "replace_route", "delete_route")
}


def install(listener: RouteListener, lag_seconds: Callable[[], float]) -> None:
    """Apply the patches.

    Args:
        listener: Called for each changed route, while the EC2 lock is held.
        lag_seconds: Returns how far EC2's Describe calls lag behind the actual state.
    """
    # This state is global because the patched classes are global.
    global _listener, _lag
    _listener, _lag = listener, lag_seconds
    _history.clear()
    backend: Any = RouteBackend
    backend.create_route = _create_route
    backend.replace_route = _with_notification("ReplaceRoute", _original_replace)
    backend.delete_route = _with_notification("DeleteRoute", _original_delete)
    route: Any = Route
    route.state, route.instance_id = property(_get_state), property(_get_instance_id)
    table: Any = RouteTable
    table.routes = property(_get_lagged_routes)
    for name, original in _original_handlers.items():
        setattr(RouteTables, name, _with_dry_run(original))


def _with_dry_run(original: Any) -> Any:
    def handle(self: Any) -> Any:
        """Honor DryRun. Moto ignores it and changes the route."""
        self.error_on_dryrun()
        return original(self)

    return handle


def _create_route(self: Any, route_table_id: str, *args: Any, **kwargs: Any) -> Any:
    """Create a route, or fail if it already exists.

    Moto overwrites an existing route. It also drops the prefix list of a route to an interface.
    """
    params = dict(zip(_DESTINATIONS, args, strict=False)) | kwargs
    destination = next(filter(None, map(params.get, _DESTINATIONS)), "")
    table = self.get_route_table(route_table_id)
    if any(_get_destination(route) == destination for route in _get_current_routes(table)):
        raise RouteAlreadyExistsError(destination)
    prefix_list_id = params.get("destination_prefix_list_id")
    if prefix_list_id and prefix_list_id not in self.managed_prefix_lists:
        raise EC2ClientError(
            "InvalidPrefixListID.NotFound", f"There is no prefix list {prefix_list_id}."
        )
    created = _original_create(self, route_table_id, *args, **kwargs)
    if prefix_list_id:
        del table._routes[created.id]  # noqa: SLF001
        created.destination_prefix_list = self.managed_prefix_lists[prefix_list_id]
        created.id = generate_route_id(table.id, prefix_list_id)
        table._routes[created.id] = created  # noqa: SLF001
    _record_change("CreateRoute", None, created)
    return created


def _with_notification(operation: str, original: Any) -> Any:
    def change_route(self: Any, route_table_id: str, *args: Any, **kwargs: Any) -> Any:
        """Replace or delete a route, and notify the listener."""
        table = self.get_route_table(route_table_id)
        before = {_get_destination(route): copy.copy(route) for route in _get_current_routes(table)}
        route = original(self, route_table_id, *args, **kwargs)
        after = route if operation == "ReplaceRoute" else None
        _record_change(operation, before[_get_destination(route)], after)
        return route

    return change_route


def _record_change(operation: str, before: Any, after: Any) -> None:
    """Add a change to the history and notify the listener. `before` or `after` can be None."""
    route = after or before
    if route.local:
        return
    table_id, destination = route.route_table.id, _get_destination(route)
    _history.setdefault(table_id, []).append((time.monotonic(), destination, before))
    old_target, new_target = (
        each.network_interface_id or "" if each else "" for each in (before, after)
    )
    _listener(operation, table_id, destination, old_target, new_target)


def _get_lagged_routes(table: Any) -> list[Any]:
    """Return the routes for DescribeRouteTables, which is eventually consistent on EC2."""
    since = time.monotonic() - _lag()
    visible = {_get_destination(route): route for route in _get_current_routes(table)}
    changes = reversed(_history.get(table.id, ()))  # Undo recent changes, newest first.
    visible |= {destination: before for at, destination, before in changes if at > since}
    return [route for route in visible.values() if route]


def _get_current_routes(table: Any) -> list[Any]:
    """Return the routes that are in effect now."""
    return list(table._routes.values())  # noqa: SLF001


def _get_state(route: Any) -> str:
    """Return `blackhole` if the target is not running, as EC2 does. Moto returns `active`."""
    if route.interface is None:
        return "active"
    instance = route.interface.instance
    return "active" if instance is not None and instance.state == "running" else "blackhole"


def _get_instance_id(route: Any) -> str | None:
    """Return the target instance. Unlike moto, EC2 includes it for a route to an interface."""
    target = route.interface.instance if route.interface else route.instance
    return target.id if target else None


def _get_destination(route: Any) -> str:
    return str(
        route.destination_cidr_block
        or route.destination_ipv6_cidr_block
        or route.destination_prefix_list_id
    )
