"""Local health checks, published as the node attribute `#health-eip-agent`.

Local health checks, which feed Pacemaker's own node attribute `#health-eip-agent`.

Pacemaker decides what follows from it, by `node-health-strategy`. The attribute stays as it is when
the agent ends, so that a restart changes nothing, and the next agent goes on from it.
"""

from __future__ import annotations

import logging
import socket
import time
from collections.abc import Sequence
from functools import partial
from http import HTTPStatus
from typing import Callable, Optional
from urllib.parse import urlsplit

from eip_agent.config import Settings
from eip_agent.log import NOTICE, CallStatus, Logger
from eip_agent.system import QUERY_TIMEOUT_SECONDS, REAL_SYSTEM, HttpHeadReader, System, run_command

logger = Logger(__name__)

HEALTH_ATTRIBUTE = "#health-eip-agent"
GREEN, RED = "green", "red"
_SAY_AGAIN_SECONDS, _ASK_AGAIN_SECONDS, _IDLE_SECONDS = 60.0, 5.0, 3600.0
_NO_VALUE = "attribute does not exist"
"""What `attrd_updater --query` says where there is no value, in all versions. Its exit status does
not tell: it is 78 or 105 then, and 105 also where it could not connect."""

_MAX_RESPONSE_HEAD_BYTES = 65536

_ACTIVE, _NOT_ACTIVE = 0, (3, 4)
"""How `systemctl is-active` ends: 4 for a unit that there is not. Without systemd it ends by 1."""

Check = Callable[[float], Optional[bool]]
"""One check: takes the seconds it may last, tells whether all is well; None if it could not ask."""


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

    def __init__(self, settings: Settings, system: System = REAL_SYSTEM) -> None:
        self._settings, self._system = settings, system
        self._command = ["attrd_updater", "--name", HEALTH_ATTRIBUTE]
        self._checks = checks(settings)
        self._judged: dict[str, Hysteresis] = {}
        self._begun = self._wanting = False
        self._unasked: set[str] = set()
        self._told, self._told_at = "", float("-inf")
        self._telling = CallStatus("set_health_attribute", system.monotonic)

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
        self._tell(RED if self.failing else GREEN)
        return self._settings.health_seconds

    def _note_unasked(self, name: str, *, unasked: bool) -> None:
        if unasked and name not in self._unasked:
            logger.warning("Cannot run health check; keeping its previous state", check=name)
        (self._unasked.add if unasked else self._unasked.discard)(name)

    def _begin(self) -> bool:
        """Goes on from what Pacemaker remembers of an earlier agent here, once it answers.

        A node that was red must not be called well for want of an answer.
        """
        done = self._system.run([*self._command, "--query"], QUERY_TIMEOUT_SECONDS)
        known = done.combined_output
        if done.status != 0 and _NO_VALUE not in known:
            if not self._wanting:
                reason = done.describe_error()
                logger.info("Waiting for Pacemaker to return the health attribute", reason=reason)
            self._wanting = True
            return False
        self._begun = True
        red = f'value="{RED}"' in known
        needed = self._settings.health_failures, self._settings.health_successes
        self._judged = {name: Hysteresis(*needed, red=red) for name in self._checks}
        if not self._checks and (red or f'value="{GREEN}"' in known):
            self._update("--delete")
        return True

    def _tell(self, value: str) -> None:
        """Sets the attribute; again now and then, as a Pacemaker that restarts forgets it."""
        now = self._system.monotonic()
        if value == self._told and now - self._told_at < _SAY_AGAIN_SECONDS:
            return
        if self._update("--update", value, "--delay", "0"):
            self._told, self._told_at = value, now

    def _update(self, *arguments: str) -> bool:
        """Asks Pacemaker to change the attribute; what it answers to that is kept."""
        done = self._system.run([*self._command, *arguments], QUERY_TIMEOUT_SECONDS)
        if done.status == 0:
            self._telling.record_success()
        else:
            self._telling.record_failure(str(done.status), done.describe_error())
        return done.status == 0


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
