"""Routes at EC2: one of the run's own in the nodes' table, and those of the overlay address."""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from tools.acceptance import judge
from tools.acceptance.measures import addresses
from tools.acceptance.on_node import commands
from tools.acceptance.rows import Row, not_measured
from tools.acceptance.run import OVERLAY_ADDRESS, Run
from tools.acceptance.waiting import AcceptanceError, NeedsError

OWN_ADDRESS = "10.98.0.10"
"""It has no tag, so that the arbiter leaves its route alone. The route goes with its table."""
ROUNDS = 3
CLOCKS_SECONDS = 1.0
"""The clocks here and on a node may differ by so much."""
_PROBE = "packets"


def astray(run: Run, interface: str) -> list[str]:
    """The tables whose route for the overlay address does not lead there, once EC2 had its time."""
    if run.has("describe_routes") and run.rows["describe_routes"].figures["most"] is None:
        return []  # EC2 shows routes too late to say

    def found() -> list[str]:
        leads = _leads(run, OVERLAY_ADDRESS, run.tables())
        return [table for table in run.tables() if leads.get(table) != interface]

    run.pace.within(lambda: not found(), run.pace.message)
    return found()


def changes(run: Run) -> list[Row]:
    """Changes a route to and fro between two interfaces, looks each time, and then dry-runs."""
    ec2, route = run.account.client("ec2"), _own_route(run)
    places = [addresses.spare_interface(run), addresses.spare_interface(run)]
    _create(run, places[1])

    def leads_to(place: str) -> bool:
        return _leads(run, OWN_ADDRESS, [route["RouteTableId"]]).get(route["RouteTableId"]) == place

    def lead(place: str) -> Callable[[], bool]:
        ec2.replace_route(**route, NetworkInterfaceId=place)
        return lambda: leads_to(place)

    calls, lags = addresses.to_and_fro(run, places, lead)
    # Or what is late looks like a change.
    is_shown = addresses.shown_after(lead(places[0]), run.pace.message) is not None
    answered = addresses.code(
        lambda: ec2.replace_route(**route, NetworkInterfaceId=places[1], DryRun=True)
    )
    run.sleep(run.pace.lead)
    stays = leads_to(places[0])
    _tidy(run, *places)
    return [
        judge.calls("replace_route", calls),
        judge.shown("describe_routes", lags, run.pace.message),
        judge.dry_run_route(answered, stays=stays)
        if is_shown and None not in lags
        else not_measured("dry_run_route", str(NeedsError("describe_routes"))),
    ]


def packets(run: Run) -> list[Row]:
    """The standby asks the holder's page at an address that only the run's own route leads to."""
    ec2, route = run.account.client("ec2"), _own_route(run)
    holder, standby = (run.instances()[node] for node in run.holder())
    nowhere, there = addresses.spare_interface(run), run.interface(holder)
    _create(run, nowhere)
    run.nodes.run(holder, commands.add_address(OWN_ADDRESS))
    total = run.pace.message + 2 * ROUNDS * run.pace.follow
    run.nodes.run(standby, commands.bring_probe())
    run.nodes.run(standby, commands.begin("page", _PROBE, OWN_ADDRESS, f"{total:.0f}"))
    run.sleep(run.pace.lead)
    moments = []
    for place in [there, nowhere] * ROUNDS:
        ec2.replace_route(**route, NetworkInterfaceId=place)
        moments.append(time.time())
        run.sleep(run.pace.follow)
    seen = json.loads(run.nodes.run(standby, commands.ask("show", _PROBE)))["changes"]
    run.nodes.run(holder, commands.remove_address(OWN_ADDRESS))
    _tidy(run, nowhere)
    if not any(change["ok"] for change in seen):
        raise AcceptanceError(f"the page of {holder} never answered at {OWN_ADDRESS}")
    lags = followed(seen, moments, run.pace.follow)
    return [judge.packets(lags[::2], lags[1::2], run.pace.follow)]


def followed(
    seen: Sequence[Mapping[str, Any]], moments: Sequence[float], seconds: float
) -> list[float | None]:
    """Seconds from each change of the route until the page answered, and no longer did, in turn.

    None where that was not seen in so many seconds.
    """
    lags = list[float | None]()
    for number, moment in enumerate(moments):
        alike = [c["at"] - moment for c in seen if c["ok"] is (number % 2 == 0)]
        lag = next((lag for lag in alike if -CLOCKS_SECONDS <= lag < seconds), None)
        lags.append(None if lag is None else max(0.0, lag))
    return lags


def _own_route(run: Run) -> dict[str, str]:
    return {"RouteTableId": run.network()["Routes"], "DestinationCidrBlock": f"{OWN_ADDRESS}/32"}


def _create(run: Run, interface: str) -> None:
    """Makes the run's own route; a step that broke may have left it."""
    ec2, route = run.account.client("ec2"), _own_route(run)
    addresses.code(lambda: ec2.delete_route(**route))
    ec2.create_route(**route, NetworkInterfaceId=interface)


def _tidy(run: Run, *interfaces: str) -> None:
    """Takes the run's own route away, and what it led to."""
    ec2 = run.account.client("ec2")
    ec2.delete_route(**_own_route(run))
    for interface in interfaces:
        ec2.delete_network_interface(NetworkInterfaceId=interface)


def _leads(run: Run, address: str, tables: list[str]) -> dict[str, str]:
    """By table, the interface to which EC2 shows its route for an address."""
    found = run.account.client("ec2").describe_route_tables(RouteTableIds=tables)
    return {
        table["RouteTableId"]: route.get("NetworkInterfaceId", "")
        for table in found["RouteTables"]
        for route in table["Routes"]
        if route.get("DestinationCidrBlock") == f"{address}/32"
    }
