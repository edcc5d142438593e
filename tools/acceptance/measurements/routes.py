"""How EC2 handles route changes. These steps add a test route to the nodes' route table."""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from tools.acceptance import evaluation
from tools.acceptance.checks import Result
from tools.acceptance.errors import AcceptanceError, PrerequisiteError
from tools.acceptance.measurements import addresses
from tools.acceptance.on_node import commands
from tools.acceptance.run import OVERLAY_IP, Run

TEST_IP = "10.98.0.10"
"""The destination of the test route. No tag names this address, so the arbiter ignores the route.
A leftover route is deleted together with its table."""
_ROUTE_TABLES = ("Routes", "FirstClientRoutes", "SecondClientRoutes")
"""The example cluster has one route table for the nodes, and one for the clients in each zone."""
_REPETITIONS = 3
_CLOCK_SKEW_SECONDS = 1.0
_PROBE = "route_traffic"


def find_stale_tables(run: Run, interface: str) -> list[str]:
    """Wait for all routes of the overlay IP to point to an interface. Return tables that do not."""
    if run.has_measured("describe_routes") and run.results["describe_routes"].values["max"] is None:
        return []  # DescribeRouteTables lags too much in this account to be useful.
    resources = run.stacks.get_resources(run.names.cluster_stack)
    tables = [resources[logical_id] for logical_id in _ROUTE_TABLES]

    def find_stale() -> list[str]:
        targets = _get_targets(run, OVERLAY_IP, tables)
        return [table for table in tables if targets.get(table) != interface]

    run.timing.poll(lambda: not find_stale(), run.timing.propagation_timeout)
    return find_stale()


def measure_moves(run: Run) -> list[Result]:
    """Time ReplaceRoute and the lag of DescribeRouteTables, then check a dry run."""
    ec2, timeout = run.client("ec2"), run.timing.propagation_timeout
    first, second = addresses.create_interface(run), addresses.create_interface(run)
    route = _create_test_route(run, second)
    table = route["RouteTableId"]

    def has_target(interface: str) -> bool:
        return _get_targets(run, TEST_IP, [table]).get(table) == interface

    def move(interface: str) -> Callable[[], bool]:
        ec2.replace_route(**route, NetworkInterfaceId=interface)
        return lambda: has_target(interface)

    durations, lags = addresses.move_back_and_forth(run, [first, second], move)
    # Wait for a known state, or a stale description would be blamed on the dry run.
    last_lag = addresses.measure_lag(move(first), timeout)
    code = addresses.try_call(ec2.replace_route, **route, NetworkInterfaceId=second, DryRun=True)
    time.sleep(run.timing.settle_delay)
    dry_run = evaluation.evaluate_route_dry_run(code, is_unchanged=has_target(first))
    if None in [*lags, last_lag]:
        dry_run = Result("dry_run_route", str(PrerequisiteError("describe_routes")), "skipped")
    _delete_route_and_interfaces(run, route, first, second)
    return [
        evaluation.evaluate_call_times("replace_route", durations),
        evaluation.evaluate_describe_lag("describe_routes", lags, timeout),
        dry_run,
    ]


def measure_traffic(run: Run) -> list[Result]:
    """Switch the test route to and from the active node while the standby node connects via it."""
    active, standby = (run.get_instances()[node] for node in run.get_active_and_standby())
    unattached, attached = addresses.create_interface(run), run.get_interface(active)
    route, window = _create_test_route(run, unattached), run.timing.route_window
    run.nodes.run(active, commands.add_address(TEST_IP))
    duration = run.timing.propagation_timeout + 2 * _REPETITIONS * window
    run.nodes.run(standby, commands.INSTALL_PROBE)
    run.nodes.run(standby, commands.start_probe("page", _PROBE, TEST_IP, f"{duration:.0f}"))
    time.sleep(run.timing.settle_delay)
    move_times = []
    for interface in [attached, unattached] * _REPETITIONS:
        run.client("ec2").replace_route(**route, NetworkInterfaceId=interface)
        move_times.append(time.time())
        time.sleep(window)
    changes = json.loads(run.nodes.run(standby, commands.run_probe("show", _PROBE)))["changes"]
    run.nodes.run(active, commands.remove_address(TEST_IP))
    _delete_route_and_interfaces(run, route, unattached)
    if not any(change["ok"] for change in changes):
        raise AcceptanceError(f"The web server on {active} was never reachable at {TEST_IP}")
    lags = find_traffic_lags(changes, move_times, window)
    return [evaluation.evaluate_route_traffic(lags[::2], lags[1::2], window)]


def find_traffic_lags(
    changes: Sequence[Mapping[str, Any]], move_times: Sequence[float], window_seconds: float
) -> list[float | None]:
    """Return how many seconds each route change took to affect the probe's traffic.

    Args:
        changes: The probe's observations, oldest first. Each has the Unix time `at` which the web
            server became reachable (`ok` is True) or unreachable (`ok` is False).
        move_times: The Unix time of each route change. The first one makes the web server
            reachable, the second one makes it unreachable, and so on.
        window_seconds: The time allowed for each route change. The result is None for a route
            change that had no effect within this time.
    """
    lags = list[float | None]()
    for index, moved_at in enumerate(move_times):
        expected_ok = index % 2 == 0
        delays = [change["at"] - moved_at for change in changes if change["ok"] is expected_ok]
        # The probe uses the node's clock, so an immediate effect can appear to precede the move.
        in_window = [delay for delay in delays if -_CLOCK_SKEW_SECONDS <= delay < window_seconds]
        lags.append(max(0.0, in_window[0]) if in_window else None)
    return lags


def _create_test_route(run: Run, interface: str) -> dict[str, str]:
    """Create the test route, and return the EC2 parameters that identify it."""
    ec2, table = run.client("ec2"), run.ensure_network()["Routes"]
    route = {"RouteTableId": table, "DestinationCidrBlock": f"{TEST_IP}/32"}
    addresses.try_call(ec2.delete_route, **route)  # A failed step may have left the route.
    ec2.create_route(**route, NetworkInterfaceId=interface)
    return route


def _delete_route_and_interfaces(run: Run, route: Mapping[str, str], *interfaces: str) -> None:
    run.client("ec2").delete_route(**route)
    for interface in interfaces:
        run.client("ec2").delete_network_interface(NetworkInterfaceId=interface)


def _get_targets(run: Run, address: str, tables: list[str]) -> dict[str, str]:
    """Return the interface to which each table routes an address."""
    return {
        table["RouteTableId"]: route.get("NetworkInterfaceId", "")
        for table in run.client("ec2").describe_route_tables(RouteTableIds=tables)["RouteTables"]
        for route in table["Routes"]
        if route.get("DestinationCidrBlock") == f"{address}/32"
    }
