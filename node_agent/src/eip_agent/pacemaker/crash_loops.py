"""Detects resources that crash again soon after each restart.

Pacemaker shows such a resource as started until its next monitor, and then restarts it within
moments. Most polls therefore see a running service, and only the fail count reveals the outage.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import NamedTuple

from eip_contract.service import RUNNING, ServiceInstance, ServiceStatus, keep_valid_name

STABLE_SECONDS = 20.0
"""How long a service must run to end a crash loop. Its alert must be resolved within 30 s."""
_MIN_REPEATS = 2
"""How often an existing fail count must rise, without a stable period in between, in a loop."""


class _Failures(NamedTuple):
    """The failures of one resource on one node.

    Attributes:
        fail_count: Pacemaker's fail count.
        repeats: How many polls have seen that count rise since the service was last stable.
        unstable_at: When the count last rose, or the service was last seen interrupted.
    """

    fail_count: int
    repeats: int
    unstable_at: float


class CrashLoopDetector:
    """Follows the fail counts of one service's resources across polls."""

    def __init__(self) -> None:
        self._failures: dict[tuple[str, str], _Failures] = {}

    def update(
        self, status: ServiceStatus, fail_counts: Mapping[tuple[str, str], int], now: float
    ) -> ServiceStatus:
        """Record a poll, and return its status with each instance in a crash loop as failed.

        `fail_counts` is `Service.fail_counts`, and `now` is the poll's time in monotonic seconds.
        """
        previous, self._failures = self._failures, {}
        for key, count in fail_counts.items():
            last_count, repeats, unstable_at = previous.get(key, (count, 0, now))
            if count < last_count or status.is_disabled or now - unstable_at >= STABLE_SECONDS:
                repeats = 0
            if count > last_count or not status.uninterrupted:
                unstable_at = now
            self._failures[key] = _Failures(count, repeats + (count > last_count), unstable_at)
        looping = {
            ServiceInstance(node, RUNNING): ServiceInstance(node, "failed", keep_valid_name(part))
            for (part, node), failures in self._failures.items()
            if failures.repeats >= _MIN_REPEATS
        }
        instances = tuple(looping.get(each, each) for each in status.instances)
        # The last restart might have worked, so the alert gets the grace period of a recovery.
        return replace(status, instances=instances, is_recovering=instances != status.instances)
