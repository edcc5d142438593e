"""Faults that tests can inject between a caller and the emulator.

This module tracks which faults are active. `server` applies them to requests.
"""

from __future__ import annotations

import dataclasses
import threading
from fnmatch import fnmatchcase
from typing import Literal

Mode = Literal["refuse", "blackhole", "error", "throttle", "slow", "lost_reply"]

# The error code and HTTP status that each service returns when it throttles a request.
THROTTLE_CODES = {
    "ec2": ("RequestLimitExceeded", 503),
    "dynamodb": ("ThrottlingException", 400),
    "lambda": ("TooManyRequestsException", 429),
}
THROTTLE_DEFAULT = ("ThrottlingException", 400)


@dataclasses.dataclass(eq=False)
class Fault:
    """A fault that stays active until `clear()`. See `FaultSwitch.set` for the fields."""

    mode: Mode
    principal: str
    service: str
    operation: str
    resource: str
    code: str
    status: int
    seconds: float
    remaining: int | None
    """The number of calls that the fault will still affect, or None for no limit."""
    retry_after_ms: int | None = None
    """The value of the `x-amz-retry-after` header, which makes botocore wait up to 5 s longer."""
    hits: int = 0
    ended: threading.Event = dataclasses.field(default_factory=threading.Event)

    def get_error(self, service: str) -> tuple[str, int]:
        """Return the error code and HTTP status for a call to `service`."""
        if self.mode == "throttle":
            return THROTTLE_CODES.get(service, THROTTLE_DEFAULT)
        return self.code, self.status

    def clear(self) -> None:
        """End the fault. Calls that are stuck in a blackhole have their connections reset."""
        self.ended.set()


class FaultSwitch:
    """The active faults. If several match a call, the oldest one applies."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._faults: list[Fault] = []
        self._missing_routes: dict[tuple[str, str], Fault] = {}
        self._default_describe_lag_seconds = 0.0
        self.describe_lag_seconds = 0.0
        """How far EC2's Describe calls lag behind the actual state."""
        self.describe_as_of: float | None = None
        """If set, Describe calls stay frozen at this monotonic time instead."""

    def set_default_describe_lag(self, seconds: float) -> None:
        """Set the lag of EC2's Describe calls, and keep that lag after `clear()`."""
        self._default_describe_lag_seconds = self.describe_lag_seconds = seconds

    def set(
        self,
        mode: Mode,
        *,
        principal: str = "*",
        service: str = "*",
        operation: str = "*",
        resource: str = "*",
        code: str = "InternalError",
        status: int = 500,
        seconds: float = 0.0,
        times: int | None = None,
        retry_after_ms: int | None = None,
    ) -> Fault:
        """Activate a fault for all calls that match the given glob patterns.

        Args:
            mode: "refuse" resets the connection without running the call. "blackhole" never
                responds. "error" returns `code` and `status`. "throttle" returns the service's
                throttling error. "slow" runs the call after `seconds`. "lost_reply" runs the call
                and then resets the connection.
            principal: The caller, as named in the journal.
            service: The service, for example "ec2".
            operation: The operation, for example "AssociateAddress".
            resource: The Lambda function name or EC2 route table ID.
            code: The error code in "error" mode, or "" for a response without a body.
            status: The HTTP status in "error" mode.
            seconds: The delay in "slow" mode.
            times: The number of calls to affect, or None to continue until cleared.
            retry_after_ms: The retry delay that an "error" or "throttle" response requests.
        """
        fault = Fault(
            mode,
            principal,
            service,
            operation,
            resource,
            code,
            status,
            seconds,
            times,
            retry_after_ms,
        )
        with self._lock:
            self._faults.append(fault)
        return fault

    def clear(self) -> None:
        """End every fault."""
        self.describe_lag_seconds = self._default_describe_lag_seconds
        self.describe_as_of = None
        with self._lock:
            for fault in self._faults:
                fault.clear()
            self._faults.clear()

    def affects(self, service: str) -> bool:
        """Return True if an active fault applies to every operation of a service."""
        with self._lock:
            active = (f for f in self._faults if not f.ended.is_set() and f.remaining != 0)
            return any(f.operation == "*" and fnmatchcase(service, f.service) for f in active)

    def set_reachable(self, principal: str, service: str, *, is_reachable: bool) -> None:
        """Set whether a caller has a route to a service. Without one, its calls hang.

        This is a property of the network layout, so `clear()` does not change it.
        """
        with self._lock:
            if not is_reachable:
                fault = Fault("blackhole", principal, service, "*", "*", "", 0, 0.0, None)
                self._missing_routes.setdefault((principal, service), fault)
            elif (principal, service) in self._missing_routes:
                self._missing_routes.pop((principal, service)).clear()

    def take(
        self, principal: str, service: str, operation: str, resource: str = ""
    ) -> Fault | None:
        """Return the fault that applies to a call, if any, and count the hit."""
        with self._lock:
            self._faults = [f for f in self._faults if not f.ended.is_set() and f.remaining != 0]
            for fault in (*self._missing_routes.values(), *self._faults):
                if (
                    fnmatchcase(principal, fault.principal)
                    and fnmatchcase(service, fault.service)
                    and fnmatchcase(operation, fault.operation)
                    and fnmatchcase(resource, fault.resource)
                ):
                    fault.hits += 1
                    if fault.remaining is not None:
                        fault.remaining -= 1
                    return fault
        return None
