"""Three kinds of failover, each starting from a healthy cluster."""

from __future__ import annotations

import math
import re
import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from datetime import datetime

from tools.acceptance import evaluation
from tools.acceptance.checks import Result
from tools.acceptance.errors import AcceptanceError, PrerequisiteError
from tools.acceptance.measurements import addresses, routes
from tools.acceptance.on_node import commands
from tools.acceptance.run import RESOURCE, Run, index_addresses, is_serving
from tools.acceptance.web_client import Response

_FAILURE = re.compile(r"<failure [^>]*>")
_OPERATION, _NODE = re.compile(r'op_key="([^"]*)"'), re.compile(r'node="([^"]*)"')


def measure_manual_failover(run: Run) -> list[Result]:
    """Request a failover via the arbiter's API."""

    def trigger(_active: str, standby: str) -> float:
        started_at = time.time()
        run.call_api(
            "failover", resource=RESOURCE, target=standby, by="acceptance", reason="acceptance test"
        )
        return started_at

    return _measure_failover(run, "failover", trigger)


def measure_switchover(run: Run) -> list[Result]:
    """Move the resource with Pacemaker, which makes the arbiter move the addresses."""

    def trigger(active: str, standby: str) -> float:
        return _run_delayed(run, active, commands.move_resource(RESOURCE, standby))

    return _measure_failover(run, "switchover", trigger, commands.clear_bans(RESOURCE))


def measure_power_loss(run: Run) -> list[Result]:
    """Reboot the active node without a shutdown."""

    def trigger(active: str, _standby: str) -> float:
        return _run_delayed(run, active, commands.POWER_LOSS)

    return _measure_failover(run, "power_loss", trigger)


def parse_timestamp(output: str) -> float:
    """Parse the Unix time that a node printed, or raise `AcceptanceError`."""
    try:
        timestamp = float(output)
    except ValueError:
        timestamp = math.nan
    if not math.isfinite(timestamp):
        raise AcceptanceError(f"Expected a timestamp from the node, but got {output!r}")
    return timestamp


def parse_failures(xml: str) -> list[str]:
    """Return the failed operations in the output of `crm_mon --output-as=xml`."""
    return [
        f"{' '.join(_OPERATION.findall(element))} on {' '.join(_NODE.findall(element))}"
        for element in _FAILURE.findall(xml)
    ]


def _run_delayed(run: Run, node: str, command: str) -> float:
    """Send a delayed command to a node, and return the time at which it will take effect."""
    output = run.nodes.run(run.get_instances()[node], command)
    return parse_timestamp(output) + commands.DELAY_SECONDS


def _measure_failover(
    run: Run, check_id: str, trigger: Callable[[str, str], float], follow_up: str = ""
) -> list[Result]:
    """Trigger a failover, and return one result for the cluster and one for the web client.

    Args:
        run: The current run.
        check_id: The kind of failover.
        trigger: Receives the active and the standby node, starts the failover, and returns the
            Unix time at which it starts.
        follow_up: A command for the new active node that lets the old one take over again.
    """
    _require_healthy(run, check_id)
    timing, interval = run.timing, run.timing.fast_poll_interval
    active, standby = run.get_active_and_standby()
    old_term = index_addresses(run.call_api("status"))[RESOURCE]["term"]
    address = run.stacks.get_outputs(run.names.cluster_stack)["PublicAddress"]
    instance = run.get_instances()[standby]
    run.log(f"Failing over from {active} to {standby}")
    with run.account.web_client.poll_page(address) as responses:
        client_error = _wait_for_page(run, responses)
        started_at = trigger(active, standby)
        timing.wait_for(
            lambda: _has_taken_over(run, standby),
            f"the service and its addresses to move to {standby}",
            timing.failover_timeout,
            min(1.0, interval),
        )
        service_start = time.time() - started_at
        if not client_error:
            timing.poll(lambda: responses[-1].node == standby, timing.client_timeout, interval)
            time.sleep(timing.settle_delay)  # More downtime may follow the first response.
    client_id, waited = f"{check_id}_client", time.time() - started_at
    client_result = (
        Result(client_id, client_error, "error")
        if client_error
        else evaluation.evaluate_downtime(client_id, responses, standby, started_at, waited)
    )

    granted_at = _find_grant_time(run, old_term)
    grant = granted_at - started_at if granted_at else None
    stale_tables = routes.find_stale_tables(run, run.get_interface(instance))
    if follow_up:
        run.nodes.run(instance, follow_up)
    problem, repair = run.restore_health(timing.health_timeout)
    failures = []
    if run.has_measured("systems_manager"):
        failures = parse_failures(run.nodes.run(instance, commands.CLUSTER_STATUS))
    result = evaluation.evaluate_failover(check_id, grant, service_start, failures, stale_tables)
    if problem:
        run.unhealthy_since = check_id if run.find_problem() else ""
        message = f"{result.message}; the cluster did not recover: {problem} The test {repair}."
        result = replace(result, message=message, status="unexpected")
    return [result, client_result]


def _has_taken_over(run: Run, node: str) -> bool:
    try:
        return is_serving(run.call_api("status"), node)
    except AcceptanceError:
        return False  # One failed API call does not mean that the failover failed.


def _require_healthy(run: Run, check_id: str) -> None:
    """Raise an error unless the cluster is healthy. Wait only briefly if a repair failed before."""
    if not run.unhealthy_since:
        run.restore_health(run.timing.health_timeout)
    if not run.wait_until_healthy(run.timing.settle_delay):
        if run.unhealthy_since:
            raise PrerequisiteError(run.unhealthy_since)
        run.unhealthy_since = check_id
        raise AcceptanceError(f"The cluster was already unhealthy: {run.find_problem()}")
    run.unhealthy_since = ""


def _wait_for_page(run: Run, responses: Sequence[Response]) -> str:
    """Wait for the web client's first response. Return an error message, or "" on success."""
    try:
        addresses.require_client_ip(run)
        run.timing.wait_for(lambda: responses, "the web page", run.timing.client_timeout, 0.05)
    except AcceptanceError as error:
        return str(error)
    return ""


def _find_grant_time(run: Run, old_term: int) -> float | None:
    """Return when the Elastic IP's next term started, by the arbiter's clock."""
    times = [
        datetime.fromisoformat(entry["at"]).timestamp()
        for entry in run.call_api("history")["entries"]
        if entry["resource"] == RESOURCE and entry["term"] > old_term
    ]
    return min(times, default=None)
