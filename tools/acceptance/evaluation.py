"""Pure functions that compare measurements with what EIP Arbiter was designed for.

All times are in seconds. A time of None means that the awaited event did not occur before the
timeout, which is passed as `waited`.
"""

from __future__ import annotations

import itertools
import statistics
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from tools.acceptance.checks import Result, pass_if
from tools.acceptance.recommendations import (
    EC2_READ_SECONDS,
    require_valid_setting,
)
from tools.acceptance.web_client import Response

MAX_DESCRIBE_ADDRESSES_LAG = 60
"""The reconciler ignores an address for this long after a move."""
MAX_DESCRIBE_ROUTES_LAG = 15
"""The arbiter trusts DescribeRouteTables this long after a move."""
MAX_METADATA_LAG = 45
"""The status allows instance metadata 60 s to show a move, and a node needs time to report it."""
MAX_ROUTE_TRAFFIC_LAG = 2.0
"""The arbiter assumes that a route applies when the call returns. This allows for clock skew."""
MAX_ASSOCIATE_OUTAGE = 20.0
"""The arbiter tolerates this much silence from a node that has just received an address."""
MAX_DISASSOCIATE_OUTAGE = 300.0
"""AWS documents that a new public IP replaces a removed Elastic IP "within a few minutes"."""
NEGLIGIBLE_OUTAGE = 1.0
"""A single lost packet does not count as an outage."""
MAX_FAILOVER_SECONDS = 60
"""The time until the status shows the service and all of its addresses on the new node."""
MAX_CLIENT_DOWNTIME = 30.0
"""Ten seconds for the failover, plus the longest reported delay until traffic follows."""


@dataclass(frozen=True, slots=True)
class Outage:
    """How long a node could not reach AWS. `seconds` is None if the outage outlasted `waited`."""

    seconds: float | None
    waited: float

    def __str__(self) -> str:
        return "no outage" if self.seconds == 0 else _format_time(self.seconds, self.waited)


def find_outage(changes: Sequence[Mapping[str, Any]], start: float, end: float) -> Outage:
    """Return the time from the first failure to the last recovery between `start` and `end`.

    Args:
        changes: A probe's state changes as `{"at": time, "ok": bool}`, oldest first.
        start: The time of the event that may cause an outage, by the probe's clock.
        end: The time after which failures are no longer attributed to that event.
    """
    in_window = [change for change in changes if start <= change["at"] <= end]
    failures = [change["at"] for change in in_window if not change["ok"]]
    if not failures:
        return Outage(0.0, end - start)
    if not in_window[-1]["ok"]:
        return Outage(None, end - failures[0])
    return Outage(in_window[-1]["at"] - failures[0], end - start)


def evaluate_outages(check_id: str, associate: Outage, disassociate: Outage) -> Result:
    """Evaluate a node's access to AWS. Only access via public IPv4 may be interrupted."""
    limits = (NEGLIGIBLE_OUTAGE, NEGLIGIBLE_OUTAGE)
    if check_id == "ipv4_outage":
        limits = (MAX_ASSOCIATE_OUTAGE, MAX_DISASSOCIATE_OUTAGE)
    passed = _is_below(associate.seconds, limits[0]) and _is_below(disassociate.seconds, limits[1])
    message = f"after association: {associate}; after disassociation: {disassociate}"
    values = {"associate": associate.seconds, "disassociate": disassociate.seconds}
    waited = {"associate": associate.waited, "disassociate": disassociate.waited}
    return Result(check_id, message, pass_if(passed), values, waited)


def evaluate_call_times(check_id: str, durations: Sequence[float]) -> Result:
    """Evaluate EC2 calls by their median duration, because the arbiter retries a slow call."""
    median, longest = statistics.median(durations), max(durations)
    message = f"{len(durations)} calls: median {median:.2f} s, max {longest:.2f} s"
    if slow := sum(duration >= EC2_READ_SECONDS for duration in durations):
        message += f"; the arbiter would retry {slow} of them"
    status, values = pass_if(median < EC2_READ_SECONDS), {"median": median, "max": longest}
    return require_valid_setting(Result(check_id, message, status, values))


def evaluate_describe_lag(check_id: str, lags: Sequence[float | None], waited: float) -> Result:
    """Evaluate how long EC2 returned stale data after each move."""
    limit = MAX_DESCRIBE_ROUTES_LAG if check_id == "describe_routes" else MAX_DESCRIBE_ADDRESSES_LAG
    longest = _find_longest(lags)
    if longest is None:
        message = f"EC2 still returned the old target after {waited:.0f} s"
    else:
        late = sum(1 for lag in lags if lag)
        message = f"{late} of {len(lags)} moves appeared late, by at most {longest:.2f} s"
    return Result(check_id, message, pass_if(_is_below(longest, limit)), {"max": longest})


def evaluate_route_dry_run(code: str, *, is_unchanged: bool) -> Result:
    """Evaluate the error code and the effect of a dry run of ReplaceRoute."""
    message = f"{code}, and the route {'is unchanged' if is_unchanged else 'was changed'}"
    return Result("dry_run_route", message, pass_if(code == "DryRunOperation" and is_unchanged))


def evaluate_route_traffic(
    start_lags: Sequence[float | None], stop_lags: Sequence[float | None], waited: float
) -> Result:
    """Evaluate how soon traffic starts at a route's new target and stops at its old target."""
    start, stop = _find_longest(start_lags), _find_longest(stop_lags)
    message = (
        f"in the worst case, traffic reached the new target after {_format_time(start, waited)} "
        f"and still reached the old target for {_format_time(stop, waited)}"
    )
    passed = _is_below(_find_longest([start, stop]), MAX_ROUTE_TRAFFIC_LAG)
    return Result("route_traffic", message, pass_if(passed), {"start": start, "stop": stop})


def evaluate_metadata_lag(
    associate: float | None, disassociate: float | None, waited: tuple[float, float]
) -> Result:
    """Evaluate how long instance metadata took to show an association and a disassociation."""
    message = (
        f"after association: {_format_time(associate, waited[0])}; "
        f"after disassociation: {_format_time(disassociate, waited[1])}"
    )
    passed = _is_below(_find_longest([associate, disassociate]), MAX_METADATA_LAG)
    values = {"associate": associate, "disassociate": disassociate}
    waits = {"associate": waited[0], "disassociate": waited[1]}
    return Result("metadata_lag", message, pass_if(passed), values, waits)


def evaluate_metadata_availability(requests: int, failures: int, outage_seconds: float) -> Result:
    """Check that all metadata requests succeeded, even while the node had no IPv4 access to AWS."""
    message = (
        f"{requests - failures} of {requests} requests succeeded, in a period that included "
        f"{outage_seconds:.0f} s without IPv4 access to AWS"
    )
    return Result("metadata_availability", message, pass_if(requests > 0 and not failures))


def evaluate_forgery(check_id: str, response: str) -> Result:
    """Check that IAM denied a forged event. Another error, such as a timeout, proves nothing."""
    return Result(check_id, response, pass_if("AccessDenied" in response))


def evaluate_policy(check_id: str, expected: str, *outcomes: tuple[str, str]) -> Result:
    """Evaluate pairs of a real call and its dry run. `doctor` relies on the two agreeing."""
    texts = [real if real == dry else f"{real}, but in a dry run: {dry}" for real, dry in outcomes]
    message = "; ".join(dict.fromkeys(texts))
    return Result(check_id, message, pass_if(message == expected))


def evaluate_downtime(
    check_id: str, responses: Sequence[Response], target: str, started_at: float, waited: float
) -> Result:
    """Evaluate the longest gap between two responses during a failover to the node `target`."""
    from_target = [response.at for response in responses if response.node == target]
    if not from_target:
        message = f"{target} did not respond within {waited:.0f} s"
        return Result(check_id, message, "unexpected", {"downtime": None, "recovery": None})
    if (last_node := max(responses, key=lambda response: response.at).node) != target:
        message = f"{target} responded, but then {last_node} responded again"
        return Result(check_id, message, "unexpected", {"downtime": None, "recovery": None})
    # A gap at the end of the observation counts too.
    times = [*sorted(response.at for response in responses), started_at + waited]
    # The old node responds until EC2 moves the address, so the downtime may start at any response
    # from the last one before the failover.
    since = max((at for at in times if at <= started_at), default=times[0])
    pairs = itertools.pairwise(at for at in times if at >= since)
    downtime = max((later - earlier for earlier, later in pairs), default=0.0)
    recovery = min(from_target) - started_at
    message = f"down for {downtime:.1f} s; {target} responded {recovery:.1f} s after the trigger"
    status = pass_if(max(downtime, recovery) < MAX_CLIENT_DOWNTIME)
    return Result(check_id, message, status, {"downtime": downtime, "recovery": recovery})


def evaluate_address_traffic(lags: Sequence[float | None], waited: float) -> Result:
    """Evaluate the time from the return of AssociateAddress to the node's first response."""
    known = [lag for lag in lags if lag is not None]
    if len(known) < len(lags):
        message = f"the node did not respond within {waited:.0f} s"
        return Result("address_traffic", message, "unexpected", {"max": None})
    values = {"min": min(known), "median": statistics.median(known), "max": max(known)}
    summary = ", ".join(f"{name} {seconds:.1f} s" for name, seconds in values.items())
    status = pass_if(max(known) < MAX_ASSOCIATE_OUTAGE)
    return Result("address_traffic", f"{len(known)} moves: {summary}", status, values)


def evaluate_dashboard(html: Any, nodes: Sequence[str]) -> Result:
    """Check that the dashboard function returned HTML that lists every node."""
    if not isinstance(html, str) or "<" not in html:
        return Result("dashboard", f"the response is not HTML: {str(html)[:200]}", "unexpected")
    missing = ", ".join(node for node in nodes if node not in html)
    message = f"{len(html)} characters of HTML" + (f"; missing nodes: {missing}" if missing else "")
    return Result("dashboard", message, pass_if(not missing))


def evaluate_failover(
    check_id: str,
    grant: float | None,
    service_start: float,
    failed_operations: Sequence[str],
    stale_tables: Sequence[str] = (),
) -> Result:
    """Evaluate one failover.

    Args:
        check_id: The kind of failover.
        grant: The time from the trigger until the arbiter assigned the address to the new node.
        service_start: The time from the trigger until the service ran on the new node.
        failed_operations: The failures that Pacemaker still lists afterward.
        stale_tables: The route tables that do not point to the new node.
    """
    parts = [
        "the move is missing from the arbiter's history"
        if grant is None
        else f"the arbiter assigned the address after {grant:.1f} s",
        f"the service ran on the new node after {service_start:.1f} s",
        *(f"Pacemaker operation {operation} failed" for operation in failed_operations),
        *(f"{table} does not point to the new node" for table in stale_tables),
    ]
    is_in_time = grant is not None and service_start < MAX_FAILOVER_SECONDS
    status = pass_if(is_in_time and not failed_operations and not stale_tables)
    values = {"grant": grant, "service_start": service_start}
    return Result(check_id, "; ".join(parts), status, values)


def evaluate_metrics(totals: Mapping[str, float], warnings: Sequence[str]) -> Result:
    """Evaluate the totals of the dashboard's graphs, by label, and any CloudWatch warnings."""
    summary = ", ".join(f"{label}: {total:.0f}" for label, total in totals.items()) or "no data"
    status = pass_if(totals.get("moves", 0) > 0 and not warnings)
    values = {"move_count": totals.get("moves")}
    return Result("metrics", "; ".join([summary, *warnings]), status, values)


def _find_longest(times: Sequence[float | None]) -> float | None:
    return None if None in times else max(seconds or 0.0 for seconds in times)


def _is_below(seconds: float | None, limit: float) -> bool:
    return seconds is not None and seconds < limit


def _format_time(seconds: float | None, waited: float) -> str:
    return f"more than {waited:.0f} s" if seconds is None else f"{seconds:.1f} s"
