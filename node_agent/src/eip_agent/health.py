"""Local health checks of systemd units, TCP ports and HTTP endpoints."""

from __future__ import annotations

import logging
import socket
import time
from collections.abc import Sequence
from functools import partial
from http import HTTPStatus
from typing import Callable, Optional, Protocol
from urllib.parse import urlsplit

from eip_agent.config import Settings
from eip_agent.log import NOTICE, Logger
from eip_agent.system import HttpHeadReader, run_command

logger = Logger(__name__)

GREEN, RED = "green", "red"
_ASK_AGAIN_SECONDS, _IDLE_SECONDS = 5.0, 3600.0

_MAX_RESPONSE_HEAD_BYTES = 65536

_ACTIVE, _NOT_ACTIVE = 0, (3, 4)
"""How `systemctl is-active` ends: 4 for a unit that there is not. Without systemd it ends by 1."""

Check = Callable[[float], Optional[bool]]
"""One check: takes the seconds it may last, tells whether all is well; None if it could not ask."""


class HealthOutput(Protocol):
    """The place where the cluster manager stores this node's health."""

    def read(self) -> str | None:
        """Return `GREEN`, `RED`, an empty string if neither is set, or None if the query fails."""

    def write(self, value: str) -> None:
        """Store `GREEN` or `RED`. The monitor calls this after every run of the checks."""

    def delete(self) -> None:
        """Delete the stored value."""


class Hysteresis:
    """What a check's outcomes amount to: red after so many bad ones in a row, green after good."""

    def __init__(self, failures: int, successes: int, *, red: bool) -> None:
        self._needed = {True: failures, False: successes}
        self._against = 0
        self.red = red

    def take(self, *, good: bool) -> bool:
        """Takes one outcome in; tells whether the judgement changed."""
        if good is not self.red:
            self._against = 0
            return False
        self._against += 1
        if self._against < self._needed[not self.red]:
            return False
        self.red, self._against = not self.red, 0
        return True


class HealthMonitor:
    """Runs the configured checks one after the other, and tells Pacemaker the outcome."""

    def __init__(self, settings: Settings, output: HealthOutput) -> None:
        self._settings, self._output = settings, output
        self._checks = checks(settings)
        self._judged: dict[str, Hysteresis] = {}
        self._begun = False
        self._unasked: set[str] = set()

    @property
    def failing(self) -> list[str]:
        """The checks that make this node red."""
        return [name for name, judged in self._judged.items() if judged.red]

    def step(self) -> float:
        """Checks everything once; returns the seconds until the next time."""
        if not self._begun and not self._begin():
            return _ASK_AGAIN_SECONDS
        for name, check in self._checks.items():
            good = check(self._settings.health_timeout_seconds)
            self._note_unasked(name, unasked=good is None)
            if good is None:
                continue  # what is missing is no evidence: the judgement stands
            if self._judged[name].take(good=good):
                level = NOTICE if good else logging.WARNING
                logger.log(level, "Health check state changed", check=name, healthy=good)
        if not self._checks:
            return _IDLE_SECONDS
        self._output.write(RED if self.failing else GREEN)
        return self._settings.health_seconds

    def _note_unasked(self, name: str, *, unasked: bool) -> None:
        if unasked and name not in self._unasked:
            logger.warning("Cannot run health check; keeping its previous state", check=name)
        (self._unasked.add if unasked else self._unasked.discard)(name)

    def _begin(self) -> bool:
        """Goes on from what Pacemaker remembers of an earlier agent here, once it answers.

        A node that was red must not be called well for want of an answer.
        """
        previous = self._output.read()
        if previous is None:
            return False
        self._begun = True
        red = previous == RED
        needed = self._settings.health_failures, self._settings.health_successes
        self._judged = {name: Hysteresis(*needed, red=red) for name in self._checks}
        if not self._checks and previous:
            self._output.delete()
        return True


def checks(settings: Settings) -> dict[str, Check]:
    """The configured checks by a name for people."""
    found: dict[str, Check] = {}
    for unit in settings.health_units:
        found[f"unit {unit}"] = partial(
            _is_active, ["systemctl", "is-active", "--quiet", "--", unit]
        )
    for place in settings.health_tcp:
        host, _, port = place.rpartition(":")
        found[f"tcp {place}"] = partial(connects, host.strip("[]"), int(port))
    for url in settings.health_http:
        found[url] = _http(url)
    return found


def _is_active(command: Sequence[str], seconds: float) -> bool | None:
    """What systemd says of a unit; None where it said nothing, or could not be asked."""
    status = run_command(command, seconds).status
    return None if status not in (_ACTIVE, *_NOT_ACTIVE) else status == _ACTIVE


def _http(url: str) -> Check:
    parts = urlsplit(url)
    path = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
    # Some servers, such as Envoy, reject HTTP/1.0.
    ask_for = (
        f"GET {path} HTTP/1.1\r\nHost: {parts.netloc}\r\nUser-Agent: eip-agent\r\n"
        "Accept: */*\r\nConnection: close\r\n\r\n"
    )
    host, port = parts.hostname or "", parts.port or 80
    return lambda seconds: answers(host, port, ask_for.encode(), seconds)


def connects(host: str, port: int, seconds: float) -> bool:
    """Whether a TCP connection comes about in time."""
    try:
        with socket.create_connection((host, port), seconds):
            return True
    except OSError:
        return False


def answers(host: str, port: int, request: bytes, seconds: float) -> bool:
    """Whether an HTTP server answers 2xx or 3xx in time; the rest of the answer is not read."""
    deadline = time.monotonic() + seconds
    try:
        with socket.create_connection((host, port), seconds) as connection:
            connection.sendall(request)
            reader = HttpHeadReader(
                connection, deadline - time.monotonic(), _MAX_RESPONSE_HEAD_BYTES
            )
            status = reader.read_status()
    except OSError:
        return False
    return status is not None and HTTPStatus.OK <= status < HTTPStatus.BAD_REQUEST
