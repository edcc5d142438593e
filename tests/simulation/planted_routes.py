"""Bugs planted in the moves of overlay addresses."""

# ruff: noqa: ARG005, SLF001 - planted bugs ignore what they should look at

from __future__ import annotations

from typing import Any

from eip_arbiter.aws import routes
from eip_arbiter.aws.routes import TAG_ROUTES, RouteProvider, RouteSet, parse_route_tags

from tests.simulation.mutant import Patch, mutant


@mutant
def settled_with_one_table_missing() -> list[Patch]:
    """What some tables took is done, whatever became of the others."""
    lead = RouteProvider._update_route

    def lead_some(self: RouteProvider, *move: Any) -> None:
        lead(self, *move)

    return [(RouteProvider, "_update_route", lead_some)]


@mutant
def toggled_to_whoever_does_not_have_it() -> list[Patch]:
    """A move changes sides in each table, also in those that an earlier try had changed."""
    elsewhere, lead = RouteProvider._find_outdated_tables, RouteProvider._update_route
    led: dict[str, str] = {}

    def looked(self: RouteProvider, place: RouteSet, interface_id: str) -> tuple[str, ...]:
        led.update(routes._get_targets(self._read_tables(place), place.destination))
        return elsewhere(self, place, interface_id)

    def toggle(
        self: RouteProvider, place: RouteSet, table: str, interface_id: str, *more: Any
    ) -> Any:
        others = [led[name] for name in place.tables if led.get(name) not in (interface_id, "")]
        is_there = led.get(table) == interface_id
        return lead(self, place, table, others[0] if is_there and others else interface_id, *more)

    return [
        (RouteProvider, "_find_outdated_tables", looked),
        (RouteProvider, "_update_route", toggle),
    ]


@mutant
def resumed_on_a_table_of_another_cluster() -> list[Patch]:
    """The tables of an address are all that declare it, whichever cluster's they are."""
    change = RouteProvider._update_tables

    def change_all(self: RouteProvider, place: RouteSet, _tables: Any, *how: Any) -> None:
        tables = routes._describe_tables(self._read_client, "tag-key", TAG_ROUTES)
        declaring = [t["RouteTableId"] for t in tables if place.destination in parse_route_tags(t)]
        change(self, place, declaring, *how)

    return [(RouteProvider, "_update_tables", change_all)]


@mutant
def default_route_touched() -> list[Patch]:
    """A destination that is read wrongly stands for all."""
    parameter = property(lambda self: {"DestinationCidrBlock": "0.0.0.0/0"})
    return [(RouteSet, "destination_parameter", parameter)]
