"""The timeouts and intervals of a run, and polling with a timeout."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Timing:
    """Timeouts and intervals. The defaults are for real AWS.

    Attributes:
        poll_seconds: The time between two polls.
        deploy_seconds: The timeout for creating or deleting a stack, and for the first boot.
        long_wait_seconds: The timeout for a change that takes AWS a few minutes.
        wait_seconds: The timeout for anything else.
        settle_seconds: How long the client observes the service before and after a failover. The
            arbiter is more patient with a node for 20 s after a move, so this must be longer.
    """

    poll_seconds: float = 3.0
    deploy_seconds: float = 900.0
    long_wait_seconds: float = 600.0
    wait_seconds: float = 300.0
    settle_seconds: float = 30.0

    def poll[T](self, condition: Callable[[], T | None], timeout_seconds: float = 0) -> T | None:
        """Return the first true value that `condition` returns, or None after the timeout.

        The default timeout is `wait_seconds`.
        """
        deadline = time.monotonic() + (timeout_seconds or self.wait_seconds)
        while not (value := condition()):
            if time.monotonic() >= deadline:
                return None
            time.sleep(self.poll_seconds)
        return value
