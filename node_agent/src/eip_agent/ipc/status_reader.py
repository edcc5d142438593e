"""Reads the daemon's status file, and prints it for `eip-agent status`.

Monitoring runs that command often, and the agent's archive has no bytecode. This module therefore
imports none of the daemon's code, which Python would compile each time.
"""

# ruff: noqa: T201 - printing is the purpose of the command

from __future__ import annotations

import contextlib
import json
import os
import sys
import time
from collections.abc import Iterator
from dataclasses import asdict
from typing import Any

from eip_contract.records import from_map
from eip_contract.report import STEADY_REPORT_INTERVAL_MS
from eip_contract.validation import PARSE_ERRORS

from eip_agent.config import Settings
from eip_agent.ipc import recheck
from eip_agent.ipc.status import AgentStatus, FollowedStatus

EXIT_PROBLEMS = 1
WAIT_SECONDS = 10.0
"""How long `eip-agent status` waits for pending results. They usually take two seconds."""
FILE_NAME = "status.json"
_MAX_AGE_SECONDS = 2 * STEADY_REPORT_INTERVAL_MS / 1000
"""A running daemon writes the file at least once in each report interval."""
_POLL_SECONDS = 0.1
_RECHECK_SECONDS = 3.0
"""The interval between a waiting command's requests to repeat the checks that have failed."""


class StatusError(Exception):
    """The daemon is not running, or its status cannot be read.

    Attributes:
        fact: What is wrong, as a sentence without its period.
        command: The command that the operator should run next.
    """

    def __init__(self, fact: str, command: str) -> None:
        super().__init__(f"{fact}. Run: {command}")
        self.fact, self.command = fact, command


def read_file(settings: Settings) -> Any:
    """Return the file's content, however old it is, or raise `OSError` or one of `PARSE_ERRORS`."""
    with open(os.path.join(settings.run_dir, FILE_NAME), "rb") as file:
        return json.load(file)


def read_status(settings: Settings) -> AgentStatus:
    """Return the running daemon's status.

    Raises:
        StatusError: The daemon is not running, or the caller may not read its status.
    """
    try:
        document = read_file(settings)
        status, age = from_map(AgentStatus, document), time.monotonic() - document["written_at"]
        is_running = os.path.exists(f"/proc/{status.pid}") and age < _MAX_AGE_SECONDS
    except PermissionError:
        raise StatusError("The agent's status is not readable", "sudo eip-agent status") from None
    except (OSError, *PARSE_ERRORS):
        is_running = False
    if not is_running:
        raise StatusError("The agent is not running", "systemctl status eip-agent")
    return status


def read_resources(settings: Settings) -> dict[str, FollowedStatus]:
    """Return the status of each followed resource. It is blank if no running agent has one."""
    resources = dict.fromkeys(settings.resources, FollowedStatus())
    with contextlib.suppress(StatusError):
        known = read_status(settings).resources
        resources.update({name: known[name] for name in resources if name in known})
    return resources


def wait_for_status(settings: Settings, timeout_seconds: float) -> AgentStatus:
    """Return the status when no result is pending, or after the timeout. Report the wait on stderr.

    A problem can have ended since the daemon's last check, so the daemon is asked to check again.

    Raises:
        StatusError: The daemon is not running, or the caller may not read its status.
    """
    status, started_at, shown = read_status(settings), time.monotonic(), set[str]()
    if not status.problems and not status.pending:
        return status
    requested_at, is_requested = started_at, recheck.request(settings.run_dir)
    while (now := time.monotonic()) < started_at + timeout_seconds:
        pending = status.pending
        is_rechecked = not is_requested or status.rechecked_at >= started_at
        if not pending and (is_rechecked or not status.problems):
            break
        if is_rechecked and now >= requested_at + _RECHECK_SECONDS:
            requested_at = now
            recheck.request(settings.run_dir)
        for each in (each for each in pending if each not in shown):
            print(to_printable(f"Waiting for {each}."), file=sys.stderr)
        shown.update(pending)
        time.sleep(_POLL_SECONDS)
        status = read_status(settings)
    return status


def refresh(settings: Settings) -> None:
    """Make a running daemon read the arbiter's state now, and wait briefly for the new status."""
    started_at = time.monotonic()
    if not recheck.request(settings.run_dir):
        return
    with contextlib.suppress(StatusError):
        while time.monotonic() < started_at + _RECHECK_SECONDS:
            if read_status(settings).rechecked_at >= started_at:
                return
            time.sleep(_POLL_SECONDS)


def to_printable(text: str) -> str:
    """Replace the control characters in a line, which can contain text from AWS."""
    return "".join(each if each.isprintable() else " " for each in text)


def print_status(settings: Settings, *, as_json: bool) -> int:
    """Print the daemon's status, and return the command's exit status.

    A program that polls must neither be delayed nor cause calls to AWS, so JSON never waits.
    """
    try:
        status = read_status(settings) if as_json else wait_for_status(settings, WAIT_SECONDS)
    except StatusError as error:
        print(json.dumps({"error": str(error)}) if as_json else error)
        return os.EX_UNAVAILABLE
    if as_json:
        print(json.dumps(asdict(status), indent=2))
    else:
        for line in _format(status):
            print(to_printable(line))
    return EXIT_PROBLEMS if status.problems else os.EX_OK


def _format(status: AgentStatus) -> Iterator[str]:
    yield f"Node {status.node} of cluster {status.cluster_id}: {status.state}"
    for name, each in status.resources.items():
        location = "The IP's location is unknown."
        if each.active_node:
            verb = "is moving to" if each.is_ip_moving else "is assigned to"
            verb = verb if each.is_location_current else "was last assigned by the arbiter to"
            location = f"{each.ip} {verb} {each.active_node}."
        yield f"{name}: the service's state on this node is {each.service_state}. {location}"
        if objection := each.fallback_objection:
            yield f"  This node is not moving the IP itself, because {objection}."
        else:
            yield "  This node is moving the IP itself, because the arbiter is not doing so."
    yield from (f"Problem: {problem}" for problem in status.problems)
    yield from (f"Still waiting for {each}." for each in status.pending)
    if status.problems:
        yield "Run: eip-agent doctor"
