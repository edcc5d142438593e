"""Local health checks of systemd units, TCP ports and HTTP endpoints.

Each check is green (healthy) or red (unhealthy), and changes color only after several consecutive
results. The node is red while any check is red, and green otherwise. `HealthMonitor` stores the
node's color in the cluster manager (Pacemaker), which can then move resources off a red node.

node_agent/README.md explains how to add a kind of check.
"""

from __future__ import annotations

import logging
import socket
import time
from functools import partial
from http import HTTPStatus
from typing import Callable, Optional, Protocol
from urllib.parse import urlsplit

from eip_agent.config import Settings
from eip_agent.log import NOTICE, Logger
from eip_agent.system import HttpHeadReader, run_command

logger = Logger(__name__)

GREEN = "green"
RED = "red"

_RETRY_SECONDS = 5.0
"""Delay before retrying a failed read or a postponed change of the stored health."""
_IDLE_SECONDS = 3600.0
"""Interval between runs if no checks are configured, so that the thread stays idle."""
_MAX_RESPONSE_HEAD_BYTES = 65536
"""Limit on the bytes read from an HTTP server, in case its response never ends."""
_UNIT_ACTIVE_EXIT_CODE = 0
_UNIT_INACTIVE_EXIT_CODES = (3, 4)
"""`systemctl is-active` exits with 3 for an inactive unit and with 4 for an unknown unit."""

Check = Callable[[float], Optional[bool]]
"""A check takes a timeout in seconds. It returns whether it passed, or None if it cannot run.

Each check must enforce the timeout itself, because a check that blocks delays all the others.
"""


class HealthOutput(Protocol):
    """Stores this node's health in a Pacemaker node attribute, which survives daemon restarts."""

    def read(self) -> str | None:
        """Return the stored health, which is `GREEN` or `RED`.

        Return "" if neither value is stored. Return None if the query fails.
        """

    def write(self, value: str) -> bool:
        """Store `GREEN` or `RED`. Return False if the change must be requested again soon."""

    def delete(self) -> bool:
        """Delete the stored value. Return False if the change must be requested again soon."""


class Hysteresis:
    """Tracks whether one health check is green (healthy) or red (unhealthy).

    The state changes only after several consecutive results contradict it.

    Args:
        failures: Consecutive failures that turn a green check red.
        successes: Consecutive successes that turn a red check green.
        red: Whether the check is initially red.
    """

    def __init__(self, failures: int, successes: int, *, red: bool) -> None:
        self._failure_threshold = failures
        self._success_threshold = successes
        self._streak = 0  # Consecutive results that contradict the current state.
        self.red = red

    def record(self, *, passed: bool) -> bool:
        """Record one result, and return True if the state changed."""
        # A failure confirms a red state, and a success confirms a green state.
        confirms_state = (not passed) if self.red else passed
        if confirms_state:
            self._streak = 0
            return False
        self._streak += 1
        threshold = self._success_threshold if self.red else self._failure_threshold
        if self._streak < threshold:
            return False
        self.red, self._streak = not self.red, 0
        return True


class HealthMonitor:
    """Runs the configured checks in sequence and stores the node's health.

    Args:
        settings: The agent's configuration, whose `health_*` fields define the checks.
        output: The storage from which the cluster manager reads the node's health.
    """

    def __init__(self, settings: Settings, output: HealthOutput) -> None:
        self._settings, self._output = settings, output
        self._checks = build_checks(settings)
        # The state of each check by name. `_restore_state` fills it and sets `_initialized`.
        self._states: dict[str, Hysteresis] = {}
        self._initialized = False
        # The names of the checks that could not run at their last attempt.
        self._unavailable_checks: set[str] = set()

    @property
    def failing(self) -> list[str]:
        """The names of the checks that are red (unhealthy)."""
        return [name for name, state in self._states.items() if state.red]

    def step(self) -> float:
        """Run every check once, store the result, and return the seconds until the next run."""
        if not self._initialized and not self._restore_state():
            return _RETRY_SECONDS
        for name, check in self._checks.items():
            passed = check(self._settings.health_timeout_seconds)
            if passed is None:
                # A check that cannot run counts as neither a success nor a failure.
                # Warn only once until the check can run again.
                if name not in self._unavailable_checks:
                    logger.warning(
                        "Cannot run health check; keeping its previous state", check=name
                    )
                self._unavailable_checks.add(name)
                continue
            self._unavailable_checks.discard(name)
            if self._states[name].record(passed=passed):
                level = NOTICE if passed else logging.WARNING
                logger.log(level, "Health check state changed", check=name, healthy=passed)
        if not self._checks:
            return _IDLE_SECONDS
        if not self._output.write(RED if self.failing else GREEN):
            return min(self._settings.health_seconds, _RETRY_SECONDS)
        return self._settings.health_seconds

    def _restore_state(self) -> bool:
        """Set each check's initial state from the node health that is stored in Pacemaker.

        The stored value does not say which check failed, so all checks start red (unhealthy) on a
        red node. Otherwise, restarting the daemon would make an unhealthy node look healthy.

        Return False if the stored health cannot be read, or is obsolete and cannot be deleted yet.
        """
        stored_health = self._output.read()  # An empty string means that no value is stored.
        if stored_health is None:
            return False
        # If all checks were removed from the configuration, the stored value is obsolete.
        if not self._checks and stored_health and not self._output.delete():
            return False
        self._initialized = True
        red = stored_health == RED
        thresholds = self._settings.health_failures, self._settings.health_successes
        self._states = {name: Hysteresis(*thresholds, red=red) for name in self._checks}
        return True


def build_checks(settings: Settings) -> dict[str, Check]:
    """Return the configured checks, keyed by the name shown in logs and `eip-agent status`."""
    checks: dict[str, Check] = {}
    for unit in settings.health_units:
        checks[f"unit {unit}"] = partial(check_unit, unit)
    for endpoint in settings.health_tcp:
        # An endpoint is `host:port`. An IPv6 host is in brackets, as in `[::1]:80`.
        host, _, port = endpoint.rpartition(":")
        checks[f"tcp {endpoint}"] = partial(check_tcp, host.strip("[]"), int(port))
    for url in settings.health_http:
        checks[url] = _build_http_check(url)
    return checks


def check_unit(unit: str, timeout_seconds: float) -> bool | None:
    """Return whether a systemd unit is active, or None if systemd cannot be queried."""
    exit_code = run_command(
        ["systemctl", "is-active", "--quiet", "--", unit], timeout_seconds
    ).status
    if exit_code == _UNIT_ACTIVE_EXIT_CODE:
        return True
    return False if exit_code in _UNIT_INACTIVE_EXIT_CODES else None


def _build_http_check(url: str) -> Check:
    """Return a check that sends a GET request to an http:// URL."""
    parts = urlsplit(url)
    path = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
    # Some servers, such as Envoy, reject HTTP/1.0.
    request = (
        f"GET {path} HTTP/1.1\r\nHost: {parts.netloc}\r\nUser-Agent: eip-agent\r\n"
        "Accept: */*\r\nConnection: close\r\n\r\n"
    )
    host, port = parts.hostname or "", parts.port or 80
    return lambda timeout_seconds: check_http(host, port, request.encode(), timeout_seconds)


def check_tcp(host: str, port: int, timeout_seconds: float) -> bool:
    """Return True if the port accepts a TCP connection within the timeout."""
    try:
        with socket.create_connection((host, port), timeout_seconds):
            return True
    except OSError:
        return False


def check_http(host: str, port: int, request: bytes, timeout_seconds: float) -> bool:
    """Send a raw HTTP request, and return True if a 2xx or 3xx status arrives in time."""
    deadline = time.monotonic() + timeout_seconds
    try:
        with socket.create_connection((host, port), timeout_seconds) as connection:
            connection.sendall(request)
            reader = HttpHeadReader(
                connection, deadline - time.monotonic(), _MAX_RESPONSE_HEAD_BYTES
            )
            status = reader.read_status()  # None if the response is not HTTP.
    except OSError:
        return False
    return status is not None and HTTPStatus.OK <= status < HTTPStatus.BAD_REQUEST
