"""Faults of AWS's services, for nodes and functions alike."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from botocore.exceptions import ClientError

from tools.lab.emulator.faults import Mode
from tools.lab.faults.base import Injector, Lab, Verifier


def service_fault(mode: Mode, *services: str) -> Injector:
    """Services of AWS answer with errors, to nodes and functions alike."""

    @contextlib.contextmanager
    def put_on(lab: Lab, _node: str) -> Iterator[Verifier]:
        faults = [lab.aws.faults.set(mode, service=service) for service in services]
        refused = [_is_refused(lab, service) for service in services]
        yield lambda: "" if all(refused) else f"{services} answered: {refused}"
        for fault in faults:
            fault.clear()

    return put_on


def tampering(*, drop: float = 0.0, duplicate: float = 0.0, delay_seconds: float = 0.0) -> Injector:
    """Events are lost, doubled and late on their way to the function."""

    @contextlib.contextmanager
    def put_on(lab: Lab, _node: str) -> Iterator[Verifier]:
        # What becomes of each event is drawn anew in each round: the plan says when, not which.
        it = lab.aws.events.tamper(
            drop=drop, duplicate=duplicate, delay_seconds=(0.0, delay_seconds)
        )
        yield lambda: "" if it.active else "nothing was tampered with"
        it.clear()

    return put_on


def _is_refused(lab: Lab, service: str) -> bool:
    ask = {
        "dynamodb": lambda: lab.aws.client("dynamodb", "lab").list_tables(),
        "ec2": lambda: lab.aws.client("ec2", "lab").describe_addresses(),
        "events": lambda: lab.aws.client("events", "lab").list_rules(),
    }
    try:
        ask[service]()
    except ClientError:
        return True
    return False
