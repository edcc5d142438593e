"""Faults of AWS services. They affect both the nodes and the Lambda functions."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from botocore.exceptions import ClientError

from tests.cluster.harness.faults.base import Verifier
from tools.lab.emulator.faults import Mode
from tools.lab.environment import Environment

_PROBE_CALLS = {"dynamodb": "list_tables", "ec2": "describe_addresses", "events": "list_rules"}


@contextmanager
def fail_services(
    lab: Environment,
    _node: str,
    mode: Mode,
    services: Sequence[str] = ("dynamodb", "ec2", "events"),
) -> Iterator[Verifier]:
    """Make all calls to these services fail or be throttled."""
    faults = [lab.aws.faults.set(mode, service=service) for service in services]
    working = [name for name in services if not try_call(lab, name, _PROBE_CALLS[name])]
    yield lambda: f"calls to {working} succeeded" if working else ""
    for fault in faults:
        fault.clear()


@contextmanager
def fail_lambda(lab: Environment, _node: str) -> Iterator[Verifier]:
    """Make every invocation fail. EventBridge's invocations wait until the outage ends."""
    fault = lab.aws.faults.set("error", service="lambda", status=503)
    lab.aws.functions.async_queue_stalled = True
    has_failed = try_call(lab, "lambda", "invoke", FunctionName=lab.aws.outputs["ApiFunction"])
    yield lambda: "" if has_failed else "an invocation succeeded"
    fault.clear()
    lab.aws.functions.async_queue_stalled = False


@contextmanager
def disrupt_events(
    lab: Environment,
    _node: str,
    *,
    drop: float = 0,
    duplicate: float = 0,
    max_delay_seconds: float = 0,
) -> Iterator[Verifier]:
    """Make EventBridge drop or duplicate events with the given probabilities, and delay them.

    The seed of a run does not determine which events are affected.
    """
    fault = lab.aws.events.tamper(
        drop=drop, duplicate=duplicate, delay_seconds=(0.0, max_delay_seconds)
    )
    yield lambda: "" if fault.active else "EventBridge delivers events normally"
    fault.clear()


def try_call(lab: Environment, service: str, method: str, **parameters: object) -> str:
    """Call a boto3 client method, and return the error code, or an empty string on success."""
    try:
        getattr(lab.aws.client(service, "lab"), method)(**parameters)
    except ClientError as error:
        return str(error.response["Error"]["Code"])
    return ""
