"""A simulated Lambda invocation, the events that start it, and the failures of its AWS calls."""

from __future__ import annotations

import json
import time
from dataclasses import dataclass
from functools import lru_cache
from typing import TYPE_CHECKING, Any

from eip_arbiter.ports import StoreError
from eip_contract.address import Address, AddressId
from eip_contract.envelope import build_event_source
from eip_contract.report import DETAIL_TYPE
from eip_contract.state import ClusterState
from greenlet import getcurrent

from tests.simulation.model.clock import EPOCH_SECONDS
from tests.support.lambda_context import ACCOUNT, REGION

if TYPE_CHECKING:
    from tests.simulation.model.ports import ObservedStore
    from tests.simulation.model.region import Region


class Killed(BaseException):
    """The execution environment ended; no shipped code may catch this."""


class ServiceError(StoreError):
    """A DynamoDB call failed or timed out. Unless the arbiter catches it, the invocation ends."""


@dataclass
class Invocation:
    """One invocation of a Lambda function.

    Attributes:
        ends_at: When Lambda ends the invocation.
        store: The table that was deployed when the invocation started.
        clock_offset: The clock error of its execution environment, in seconds.
        snapshot: The cluster state that it last read or wrote.
        snapshot_at: When it received that state.
    """

    ends_at: float
    store: ObservedStore
    clock_offset: float = 0.0
    snapshot: ClusterState | None = None
    snapshot_at: float = 0.0

    def address(self, address_id: AddressId) -> Address | None:
        """Return an address as this invocation last read or wrote it."""
        addresses = self.snapshot.addresses.values() if self.snapshot else ()
        return next((a for a in addresses if a.id == address_id), None)


def get_invocation() -> Invocation | None:
    """Return the running Lambda invocation, or None if the caller is not part of one."""
    return getattr(getcurrent(), "invocation", None)


class SimulatedClient:
    """The base class of AWS clients. It adds latency, crashes, stalls and Lambda's timeout."""

    def __init__(self, region: Region) -> None:
        self._region = region
        self._loop = region.loop

    def invocation(self) -> Invocation:
        """Return the invocation that is making the call."""
        found = get_invocation()
        assert found is not None
        return found

    def wait(self, invocation: Invocation, seconds: float) -> None:
        """Wait during a call, and end the invocation if it reaches its timeout."""
        remaining = invocation.ends_at - self._loop.now
        self._loop.sleep(max(0.0, min(seconds, remaining)))
        if seconds > remaining:
            raise Killed

    def _begin_call(self, seconds: float) -> Invocation:
        invocation = self.invocation()
        self._inject_failure(invocation)
        self.wait(invocation, seconds)
        return invocation

    def _inject_failure(self, invocation: Invocation) -> None:
        """Crash or stall the invocation at random. This runs before and after each call."""
        region = self._region
        if region.error_rates.should_inject("invocation_crash"):
            raise Killed
        if region.error_rates.should_inject("invocation_stall"):
            # The whole environment is suspended, so the stall does not count toward the timeout.
            seconds = region.limit_to_fault_phase(region.rng.uniform(1.0, 60.0))
            self._loop.sleep(seconds)
            invocation.ends_at += seconds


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
