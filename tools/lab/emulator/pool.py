"""One Lambda function: its environments, as many as its invocations need and this machine bears."""

from __future__ import annotations

import dataclasses
import os
import threading
from typing import TYPE_CHECKING

from tools.lab.emulator.assumptions import corrects
from tools.lab.emulator.runtime import Environment, FunctionSpec, Invocation
from tools.lab.emulator.wire import WireError

if TYPE_CHECKING:
    from collections.abc import Mapping

STARTS_AT_ONCE = max(2, os.cpu_count() or 1)
"""Lambda starts each environment on a machine that has room for it. Here they share one: where each
report of a busy second starts another, none of them is ever ready."""

MOST_ENVIRONMENTS = 3 * STARTS_AT_ONCE
"""The same for those that are there: once they take longer together than apart, each report that
waits would start one more, and the machine would do nothing else."""


class ThrottledError(Exception):
    """The function's reserved concurrency is used up."""


@dataclasses.dataclass(frozen=True, slots=True)
class AsyncPolicy:
    """How a function's asynchronous events are retried: its EventInvokeConfig."""

    max_retry_attempts: int = 2
    max_event_age_seconds: float = 21_600.0
    on_failure_arn: str | None = None


class Function:
    """One function and its environments. `invoke` may be called from many threads."""

    def __init__(self, spec: FunctionSpec, variables: Mapping[str, str]) -> None:
        self.spec = spec
        self.async_policy = AsyncPolicy()
        self.permissions: list[tuple[str, str]] = []
        """(principal, source ARN) of each AWS::Lambda::Permission."""
        self._variables = variables
        self._lock = threading.Condition()
        self._idle: list[Environment] = []
        self._busy: set[Environment] = set()
        self._starting = 0
        self._ended = False

    @corrects("environments-are-reused")
    def invoke(self, payload: bytes) -> Invocation:
        """Run one invocation in an idle environment, or in a new one.

        Raises:
            ThrottledError: The reserved concurrency is used up.
            WireError: The embedded AWS has ended, and nothing may start any more.
        """
        with self._lock:
            self._lock.wait_for(self._has_room)
            if self._ended:
                raise WireError("ServiceException", "The embedded AWS has ended.", 500)
            limit = self.spec.reserved_concurrency
            if limit is not None and len(self._busy) >= limit:
                raise ThrottledError(self.spec.name)
            cold, spec = not self._idle, self.spec
            environment = Environment(spec, self._variables) if cold else self._idle.pop()
            self._starting += cold
            self._busy.add(environment)
        try:
            return environment.invoke(payload, started=self._has_started if cold else None)
        finally:
            with self._lock:
                self._busy.discard(environment)
                current = spec is self.spec
                if environment.alive and current:
                    self._idle.append(environment)
                self._lock.notify_all()
            if not current:
                environment.kill()

    def _has_room(self) -> bool:
        """Whether an invocation need not wait: for a free environment, or to start one."""
        self._idle = [e for e in self._idle if e.alive]
        may_start = self._starting < STARTS_AT_ONCE and len(self._busy) < MOST_ENVIRONMENTS
        return self._ended or bool(self._idle) or may_start

    def _has_started(self) -> None:
        with self._lock:
            self._starting -= 1
            self._lock.notify_all()

    def update(self, spec: FunctionSpec, variables: Mapping[str, str]) -> None:
        """Take another configuration: what runs ends as it began, what comes finds the new one."""
        with self._lock:
            self.spec, self._variables = spec, variables
        self.recycle()

    def environments(self) -> list[Environment]:
        """Return the living environments, for tests that kill or stall one."""
        with self._lock:
            return [e for e in [*self._idle, *self._busy] if e.alive]

    @property
    def is_busy(self) -> bool:
        """Whether an invocation runs."""
        with self._lock:
            return bool(self._busy)

    def recycle(self) -> None:
        """End the idle environments, so that the next invocation is a cold start."""
        with self._lock:
            idle, self._idle = self._idle, []
        for environment in idle:
            environment.kill()

    def kill(self) -> None:
        """End every environment; there will be no other."""
        with self._lock:
            self._ended = True
            self._lock.notify_all()
        for environment in self.environments():
            environment.kill()
