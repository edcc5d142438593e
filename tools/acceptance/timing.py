"""The timeouts and intervals of a run, and polling with a timeout."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import TypeVar

from tools.acceptance.errors import WaitTimeoutError

T = TypeVar("T")
TIME_LIMIT_MINUTES = 90


@dataclass(frozen=True, slots=True)
class Timing:
    """Timeouts, intervals and delays in seconds. The defaults are for real AWS.

    Attributes:
        poll_interval: The default time between two polls.
        fast_poll_interval: The time between two polls where a delay would distort a measurement.
        stack_timeout: For CloudFormation to create, update or delete a stack.
        boot_timeout: For the first boot of the nodes.
        health_timeout: For the cluster to become healthy.
        command_timeout: For a command on a node.
        propagation_timeout: For a change to become visible, or for a message to arrive.
        metric_timeout: For metrics and logs to appear in CloudWatch.
        failover_timeout: For the service to start on the other node.
        iam_timeout: For IAM to apply a new role or a changed tag.
        client_timeout: For this machine to receive the cluster's web page.
        settle_delay: The pause that separates a measurement from the events around it.
        dns_delay: The time until service names resolve to new VPC endpoints.
        associate_window: How long a node is observed after it receives an Elastic IP.
        disassociate_window: How long a node is observed, at most, after it loses an Elastic IP.
        route_window: How long traffic is observed after a route change.
        time_limit: When the run stops measuring and cleans up.
        move_count: How many times the test address and the test route are moved.
    """

    poll_interval: float = 5.0
    fast_poll_interval: float = 0.5
    stack_timeout: float = 900.0
    boot_timeout: float = 900.0
    health_timeout: float = 300.0
    command_timeout: float = 900.0
    propagation_timeout: float = 180.0
    metric_timeout: float = 420.0
    failover_timeout: float = 180.0
    iam_timeout: float = 60.0
    client_timeout: float = 60.0
    settle_delay: float = 5.0
    dns_delay: float = 90.0
    associate_window: float = 45.0
    disassociate_window: float = 300.0
    route_window: float = 10.0
    time_limit: float = 60.0 * TIME_LIMIT_MINUTES
    move_count: int = 20

    def poll(
        self, condition: Callable[[], T | None], timeout: float, interval: float | None = None
    ) -> T | None:
        """Return the first true value that `condition` returns, or None after the timeout."""
        deadline = time.monotonic() + timeout
        while not (value := condition()):
            if time.monotonic() >= deadline:
                return None
            time.sleep(self.poll_interval if interval is None else interval)
        return value

    def wait_for(
        self,
        condition: Callable[[], T | None],
        description: str,
        timeout: float,
        interval: float | None = None,
    ) -> T:
        """Return the first true value that `condition` returns, or raise `WaitTimeoutError`."""
        value = self.poll(condition, timeout, interval)
        if value is None:
            raise WaitTimeoutError(f"Timed out after {timeout:.0f} s waiting for {description}")
        return value
