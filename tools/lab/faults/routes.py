"""How EC2 fails to change an overlay address's routes: in one table of several, late, or unseen."""

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Iterator
from typing import TYPE_CHECKING

from botocore.exceptions import ClientError

if TYPE_CHECKING:
    from tools.lab.emulator.faults import Mode
    from tools.lab.faults.base import Injector, Lab, Verifier

LATE_SECONDS = 7.0
"""Whoever calls has given up by then, and the route changes all the same."""
_DENIED = "UnauthorizedOperation"
_WOULD = "DryRunOperation"


def one_table(mode: Mode, expected: str) -> Injector:
    """EC2 refuses or throttles each change of one table; the others do as they are told."""

    @contextlib.contextmanager
    def put_on(lab: Lab, _node: str) -> Iterator[Verifier]:
        table, other, *_ = _tables(lab)
        faults = [
            lab.aws.faults.set(
                mode,
                service="ec2",
                operation=operation,
                resource=table,
                code=_DENIED,
                status=403,
            )
            for operation in ("CreateRoute", "ReplaceRoute")
        ]
        met = [_rehearsed(lab, each) for each in (table, other)]
        yield lambda: "" if met == [expected, _WOULD] else f"changes of two tables gave {met}"
        for fault in faults:
            fault.clear()

    return put_on


@contextlib.contextmanager
def unseen(lab: Lab, _node: str) -> Iterator[Verifier]:
    """Nobody can see where routes lead; they can be changed."""
    fault = lab.aws.faults.set("error", service="ec2", operation="DescribeRouteTables")
    try:
        lab.aws.client("ec2", "lab").describe_route_tables()
    except ClientError:
        met = ""
    else:
        met = "route tables were described"
    yield lambda: met
    fault.clear()


@contextlib.contextmanager
def late(lab: Lab, _node: str) -> Iterator[Verifier]:
    """Each change of a route is made and answered late; what is under way is done at the end."""
    fault = lab.aws.faults.set(
        "slow", service="ec2", operation="ReplaceRoute", seconds=LATE_SECONDS
    )
    began, took = time.monotonic(), list[float]()

    def ask() -> None:
        _rehearsed(lab, _tables(lab)[0])
        took.append(time.monotonic() - began)

    threading.Thread(target=ask, daemon=True).start()
    yield lambda: f"one took {took} s" if min(took, default=LATE_SECONDS) < LATE_SECONDS else ""
    fault.clear()


def _tables(lab: Lab) -> tuple[str, ...]:
    return next(iter(lab.world.overlays.values())).tables


def _rehearsed(lab: Lab, table: str) -> str:
    """The code with which EC2 answers the dry run of a change."""
    overlay, node = next(iter(lab.world.overlays.values())), next(iter(lab.world.nodes.values()))
    try:
        lab.aws.client("ec2", "lab").replace_route(
            RouteTableId=table,
            DestinationCidrBlock=overlay.destination,
            NetworkInterfaceId=node.interface_id,
            DryRun=True,
        )
    except ClientError as error:
        return str(error.response["Error"]["Code"])
    return "nothing"
