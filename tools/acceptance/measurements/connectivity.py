"""The standby node's access to AWS while it receives and loses the test Elastic IP."""

from __future__ import annotations

import json
import time
from collections.abc import Sequence
from typing import Any

from tools.acceptance import evaluation
from tools.acceptance.checks import Result
from tools.acceptance.errors import AcceptanceError
from tools.acceptance.measurements import addresses
from tools.acceptance.on_node import commands
from tools.acceptance.run import Run

_METADATA_PROBE = "metadata"
_MIN_WINDOW_SECONDS = 60.0
"""EC2 applies a disassociation asynchronously, so an outage may start this much later."""
_FAMILIES = {"ipv4_outage": "ipv4", "ipv6_outage": "ipv6", "endpoint_outage": "ipv4"}
"""The address family for each check. A check's ID is also the name of its probe."""


def measure_without_endpoints(run: Run) -> list[Result]:
    """Observe IPv4, IPv6 and instance metadata at the same time."""
    # A resumed run may already have added the endpoints.
    run.stacks.set_parameter(run.names.cluster_stack, "PrivateEndpoints", "no")
    unsupported = run.account.unsupported
    check_ids = [name for name in ("ipv4_outage", "ipv6_outage") if name not in unsupported]
    return _measure_outages(run, check_ids, run.timing.disassociate_window, with_metadata=True)


def measure_with_endpoints(run: Run) -> list[Result]:
    """Add VPC endpoints to the example cluster, and observe the access via these endpoints."""
    run.stacks.set_parameter(run.names.cluster_stack, "PrivateEndpoints", "yes")
    time.sleep(run.timing.dns_delay)
    window = min(_MIN_WINDOW_SECONDS, run.timing.disassociate_window)
    return _measure_outages(run, ["endpoint_outage"], window, with_metadata=False)


def _measure_outages(
    run: Run, check_ids: Sequence[str], window: float, *, with_metadata: bool
) -> list[Result]:
    """Associate and disassociate the test address, then observe the node for up to `window`."""
    timing = run.timing
    _, standby = run.get_active_and_standby()
    instance = run.get_instances()[standby]
    interface = run.get_interface(instance)
    probes = [*check_ids, _METADATA_PROBE] if with_metadata else check_ids
    preparation = timing.propagation_timeout + timing.disassociate_window + timing.settle_delay
    _start_probes(run, instance, probes, preparation + timing.associate_window + window)
    # The node may still be recovering from the loss of the cluster's address in a failover.
    _wait_for_access(run, instance, check_ids, timing.disassociate_window)
    time.sleep(timing.settle_delay)

    run.log(f"Associating the test Elastic IP with {standby}")
    # The node's clock may be behind, so all times are moved back. This is safe because nothing
    # happens during the settle delay.
    skew = timing.settle_delay / 2
    associated_at = time.time() - skew
    association = addresses.associate(run, interface)
    call_seconds = time.time() - skew - associated_at
    time.sleep(timing.associate_window)

    run.log(f"Disassociating the test Elastic IP, and watching {standby} for up to {window:.0f} s")
    disassociated_at = time.time() - skew
    addresses.disassociate(run, association)
    time.sleep(min(_MIN_WINDOW_SECONDS, window))
    _wait_for_access(run, instance, check_ids, window - _MIN_WINDOW_SECONDS)
    ended_at = time.time()

    records = {probe: _read_probe(run, instance, probe) for probe in probes}
    results, ipv4_seconds = [], 0.0
    for check_id in check_ids:
        if error := _validate_record(check_id, records[check_id], associated_at):
            results.append(Result(check_id, error, "error"))
            continue
        outages = (
            evaluation.find_outage(records[check_id]["changes"], associated_at, disassociated_at),
            evaluation.find_outage(records[check_id]["changes"], disassociated_at, ended_at),
        )
        results.append(evaluation.evaluate_outages(check_id, *outages))
        if check_id == "ipv4_outage":
            ipv4_seconds = sum(o.waited if o.seconds is None else o.seconds for o in outages)
    if with_metadata:
        record = records[_METADATA_PROBE]
        ip, end = addresses.describe_test_address(run)["PublicIp"], record["until"]
        # The lag of the association counts from the return of the call.
        added = _find_lag(record, ip, True, (associated_at, disassociated_at), skew + call_seconds)
        removed = _find_lag(record, ip, False, (disassociated_at, end), skew)
        waited = (disassociated_at - associated_at, end - disassociated_at)
        requests, failures = record["requests"], record["failures"]
        results.append(evaluation.evaluate_metadata_lag(added, removed, waited))
        results.append(evaluation.evaluate_metadata_availability(requests, failures, ipv4_seconds))
    return results


def _find_lag(
    record: Any, ip: str, is_listed: bool, period: tuple[float, float], offset: float
) -> float | None:
    """Return how far into `period`, minus `offset`, instance metadata added or removed `ip`."""
    start, end = period
    for change in record["changes"]:
        listed = change["addresses"]
        if start <= change["at"] <= end and listed is not None and (ip in listed) is is_listed:
            return max(0.0, float(change["at"] - start - offset))
    return None


def _start_probes(run: Run, instance: str, probes: Sequence[str], seconds: float) -> None:
    run.nodes.run(instance, commands.INSTALL_PROBE)
    for probe in probes:
        if probe == _METADATA_PROBE:
            command = commands.start_probe("metadata", probe, f"{seconds:.0f}")
        else:
            command = commands.start_probe("aws", probe, _FAMILIES[probe], f"{seconds:.0f}")
        run.nodes.run(instance, command)
    run.timing.wait_for(
        lambda: all(_try_read_probe(run, instance, probe) for probe in probes),
        "the probes to start",
        run.timing.propagation_timeout,
    )


def _wait_for_access(run: Run, instance: str, probes: Sequence[str], timeout: float) -> None:
    """Wait until the node responds and all these probes reach AWS, or until the timeout."""
    deadline = time.monotonic() + timeout
    while (remaining := deadline - time.monotonic()) > 0:
        records = [_try_read_probe(run, instance, probe, remaining) for probe in probes]
        if all(record and record["changes"][-1]["ok"] for record in records):
            return
        time.sleep(min(remaining, run.timing.poll_interval))


def _read_probe(run: Run, instance: str, probe: str, timeout: float | None = None) -> Any:
    return json.loads(run.nodes.run(instance, commands.run_probe("show", probe), timeout=timeout))


def _try_read_probe(run: Run, instance: str, probe: str, timeout: float | None = None) -> Any:
    """Return a probe's record, or None if the probe has not started or the node is unreachable."""
    try:
        return _read_probe(run, instance, probe, timeout)
    except AcceptanceError:
        return None


def _validate_record(check_id: str, record: Any, associated_at: float) -> str | None:
    """Return an error if the probe was already failing, or used the wrong kind of endpoint."""
    earlier = [change["ok"] for change in record["changes"] if change["at"] < associated_at]
    if not earlier or not earlier[-1]:
        return f"{record['url']} was already unreachable before the association"
    if record["private"] is not (check_id == "endpoint_outage"):
        kind = "a private address" if record["private"] else "public addresses"
        return f"{record['url']} resolves to {kind} on this node"
    return None
