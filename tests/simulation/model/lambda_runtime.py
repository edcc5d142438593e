"""A simulated Lambda invocation, the errors that end it early, and the events that start it."""

from __future__ import annotations

import json
import time
from dataclasses import dataclass
from functools import lru_cache
from typing import TYPE_CHECKING, Any

from eip_contract.envelope import build_event_source
from eip_contract.report import DETAIL_TYPE

from tests.simulation.model.clock import EPOCH_SECONDS
from tests.simulation.product import Address, ClusterState, StoreError
from tests.support.lambda_context import ACCOUNT, REGION

if TYPE_CHECKING:
    from tests.simulation.model.memory_store import MemoryStore


class Killed(BaseException):
    """The execution environment ended; no shipped code may catch this."""


class ServiceError(StoreError):
    """A DynamoDB call failed or timed out. Unless the arbiter catches it, the invocation ends."""


@dataclass
class Invocation:
    """One invocation of a Lambda function.

    Attributes:
        store: The table that was deployed when the invocation started.
        clock_offset: The clock error of its execution environment, in seconds.
        writes: The changes that it committed, including those whose response was lost.
        planned_failure: The crash or stall to inject, if any.
        fails_at_call: The number of the AWS call at which that failure occurs.
        snapshot: The cluster state that it last read or wrote.
    """

    number: int
    started: float
    store: MemoryStore
    clock_offset: float = 0.0
    writes: tuple[str, ...] = ()
    planned_failure: str = ""
    fails_at_call: int = 0
    calls: int = 0
    snapshot: ClusterState | None = None
    snapshot_at: float = 0.0

    def address(self, allocation_id: str) -> Address | None:
        """Return an address as this invocation last read or wrote it."""
        addresses = self.snapshot.addresses.values() if self.snapshot else ()
        return next((a for a in addresses if a.allocation_id == allocation_id), None)


# The events that EventBridge and the function URL pass to the arbitration handler.
#
# Reports are given as JSON objects. Times are seconds since the start of the run.

Event = dict[str, Any]


def report_event(report: Event, at: float) -> Event:
    """Return the event for a report that EventBridge accepted at the given time."""
    return {
        "detail-type": DETAIL_TYPE,
        "source": build_event_source("aws", REGION, ACCOUNT, report["instance_id"]),
        "account": ACCOUNT,
        "time": _timestamp(int(at + EPOCH_SECONDS)),
        "detail": report,
    }


def instance_state_event(instance_id: str, state: str, at: float) -> Event:
    """Return EC2's notification that an instance changed its state at the given time."""
    return {
        "detail-type": "EC2 Instance State-change Notification",
        "source": "aws.ec2",
        "account": ACCOUNT,
        "time": _timestamp(int(at + EPOCH_SECONDS)),
        "detail": {"instance-id": instance_id, "state": state},
    }


def url_request(report: Event, at: float) -> Event:
    """Return the request for a report that a node signed and sent to the function URL."""
    session = f"arn:aws:sts::{ACCOUNT}:assumed-role/node/{report['instance_id']}"
    return {
        "requestContext": {
            "authorizer": {"iam": {"userArn": session}},
            "timeEpoch": int((at + EPOCH_SECONDS) * 1000),
        },
        "body": json.dumps(report),
    }


@lru_cache(maxsize=4)
def _timestamp(epoch_seconds: int) -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(epoch_seconds))
