"""Runs `doctor` for one cluster, or for all clusters in parallel."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor, as_completed
from typing import Any

from eip_contract.responses import DoctorResponse, ListResponse
from rich.progress import track

from eip_arbiter_cli.client.errors import CommandError
from eip_arbiter_cli.diagnose.network import add_network_checks
from eip_arbiter_cli.terminal.options import Context
from eip_arbiter_cli.terminal.output import FleetResult, create_console

_PARALLEL_CLUSTERS = 8
"""A new account can run only ten Lambda functions at once, and a failover needs one of them."""


def check_cluster(
    context: Context, cluster: str, described: dict[str, list[Any]]
) -> DoctorResponse:
    """Run the arbiter's checks and the network checks for one cluster."""
    return add_network_checks(
        context, context.control_plane.send("doctor", cluster=cluster), described
    )


def check_fleet(context: Context, fleet: ListResponse) -> FleetResult:
    """Check each cluster of a `list` response. One that cannot be checked has not passed."""
    names = sorted(each["cluster"] for each in fleet["clusters"])
    console, pool = create_console(stderr=True), ThreadPoolExecutor(_PARALLEL_CLUSTERS)
    described = dict[str, list[Any]]()
    futures = {name: pool.submit(check_cluster, context, name, described) for name in names}
    try:
        for _ in track(
            as_completed(futures.values()),
            f"Checking {len(names)} clusters",
            total=len(names),
            console=console,
            transient=True,
            disable=not console.is_terminal,
        ):
            pass
    finally:
        pool.shutdown(wait=False, cancel_futures=True)
    results, errors = [], {}
    for name, future in futures.items():
        try:
            results.append(future.result())
        except CommandError as error:
            errors[name] = str(error)
    passed, total = sum(x["outcome"] == "ok" for x in results), len(names) + fleet["omitted"]
    unread = f" {fleet['omitted']} could not be listed in time." if fleet["omitted"] else ""
    return {
        "outcome": "ok" if passed == total else "problems",
        "clusters": results,
        "errors": errors,
        "message": f"{passed} of {total} clusters passed.{unread}",
    }
