"""Faults of the EC2 calls that read and change the routes of an overlay IP."""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager

from tests.cluster.harness.faults.aws import try_call
from tests.cluster.harness.faults.base import Verifier
from tools.lab.emulator.faults import Mode
from tools.lab.environment import Environment

_DELAY_SECONDS = 7.0
"""Long enough that the caller times out. EC2 still changes the route afterward."""
_DENIED = "UnauthorizedOperation"


@contextmanager
def fail_one_table(lab: Environment, _node: str, mode: Mode) -> Iterator[Verifier]:
    """Make EC2 deny or throttle changes to one route table. The other tables keep working."""
    table, other_table, *_ = _list_tables(lab)
    faults = [
        lab.aws.faults.set(
            mode, service="ec2", operation=operation, resource=table, code=_DENIED, status=403
        )
        for operation in ("CreateRoute", "ReplaceRoute")
    ]
    codes = [_dry_run_route_change(lab, table), _dry_run_route_change(lab, other_table)]
    expected = ["RequestLimitExceeded" if mode == "throttle" else _DENIED, "DryRunOperation"]
    yield lambda: "" if codes == expected else f"dry runs on two route tables returned {codes}"
    for fault in faults:
        fault.clear()


@contextmanager
def fail_describe_route_tables(lab: Environment, _node: str) -> Iterator[Verifier]:
    """Make DescribeRouteTables fail. Routes can still be changed."""
    fault = lab.aws.faults.set("error", service="ec2", operation="DescribeRouteTables")
    code = try_call(lab, "ec2", "describe_route_tables")
    yield lambda: "" if code else "DescribeRouteTables succeeded"
    fault.clear()


@contextmanager
def delay_route_changes(lab: Environment, _node: str) -> Iterator[Verifier]:
    """Delay each ReplaceRoute call. Calls that are still waiting complete when the fault ends."""
    fault = lab.aws.faults.set(
        "slow", service="ec2", operation="ReplaceRoute", seconds=_DELAY_SECONDS
    )
    started_at = time.monotonic()
    returned_early = threading.Event()

    def probe() -> None:
        _dry_run_route_change(lab, _list_tables(lab)[0])
        if time.monotonic() - started_at < _DELAY_SECONDS:
            returned_early.set()

    threading.Thread(target=probe, daemon=True).start()
    yield lambda: "ReplaceRoute returned before the delay ended" if returned_early.is_set() else ""
    fault.clear()


def _list_tables(lab: Environment) -> tuple[str, ...]:
    return next(iter(lab.world.overlays.values())).tables


def _dry_run_route_change(lab: Environment, table: str) -> str:
    """Return the error code of a dry run of ReplaceRoute."""
    return try_call(
        lab,
        "ec2",
        "replace_route",
        RouteTableId=table,
        DestinationCidrBlock=next(iter(lab.world.overlays.values())).destination,
        NetworkInterfaceId=next(iter(lab.world.nodes.values())).interface_id,
        DryRun=True,
    )
