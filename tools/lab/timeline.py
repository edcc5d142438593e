"""A chronological record of node reports, arbiter decisions, IP moves and client responses.

The demo takes its measurements from the timeline and prints it. All times are
`time.monotonic()` seconds.
"""

from __future__ import annotations

import contextlib
import enum
import math
import sys
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Literal

from tools.lab import reports
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.journal import Entry, Move
from tools.lab.emulator.runtime import Invocation
from tools.lab.emulator.world import World

PRINT_DELAY_SECONDS = 1.0
"""A function's log arrives only when the invocation ends. The delay keeps the output in order."""
_PROBE_INTERVAL_SECONDS = 0.05

EventKind = Literal[
    "fault", "note", "move", "client", "suspicion", "claim", "release", "grant", "decision"
]
_PROTOCOL_KINDS = ("suspicion", "claim", "release", "grant", "decision")
_LABEL_WIDTH = len("active-node-silent")  # The longest name of a reason.
_BOLD = "1"
_COLORS = {"fault": "31", "move": "32", "grant": "33", "decision": "33", "client": "36"}


class Verbosity(enum.Enum):
    """The amount of output. Only `VERBOSE` shows the protocol between agents and arbiter."""

    QUIET = enum.auto()
    NORMAL = enum.auto()
    VERBOSE = enum.auto()


@dataclass(frozen=True)
class Event:
    """One entry of the timeline.

    Attributes:
        at: When the event occurred.
        kind: The type of the event.
        node: The node that reported, received the IP or responded to the client, if any.
        text: The message to print.
        rule: The name of the reason for a grant or decision.
        term: The term of a grant.
    """

    at: float
    kind: EventKind
    node: str
    text: str
    rule: str = ""
    term: int = 0


class Timeline:
    """Records events from the AWS emulator and prints them in order. Thread-safe."""

    def __init__(self, aws: AwsEmulator, world: World) -> None:
        self.verbosity = Verbosity.QUIET
        self.cold_starts = 0
        self.created_at = aws.journal.now()
        self._node_names = {node.instance_id: node.name for node in world.nodes.values()}
        self._lock = threading.RLock()
        self._events: list[Event] = []
        self._unprinted: list[Event] = []
        self._previous_values: dict[str, str] = {}
        self._origin = math.inf
        self._has_client = False
        self._responding_node = ""
        reports.listen(aws, self._on_report)
        aws.subscribe_to_invocations(self._on_invocation)
        aws.journal.subscribe(self._on_journal_entry)

    def start_section(self, title: str) -> None:
        """Print a heading, and print later events with their time relative to now."""
        with self._lock:
            self.flush()
            self._origin = time.monotonic()
            self._previous_values.pop("rule", None)
            self._print(f"\n{title}", _BOLD)

    def add(self, event: Event) -> None:
        """Record an event. Events from before the first section are never printed."""
        is_visible = event.kind not in _PROTOCOL_KINDS or self.verbosity is Verbosity.VERBOSE
        with self._lock:
            self._events.append(event)
            if is_visible and event.at >= self._origin:
                self._unprinted.append(event)
            self.flush(time.monotonic() - PRINT_DELAY_SECONDS)

    def since(self, at: float, kind: EventKind | None = None, node: str = "") -> list[Event]:
        """Return the events at or after a time, optionally filtered by kind and node."""
        with self._lock:
            return [
                event
                for event in self._events
                if event.at >= at and kind in (None, event.kind) and node in ("", event.node)
            ]

    def flush(self, until: float = math.inf) -> None:
        """Print the pending events up to a time, oldest first."""
        with self._lock:
            self._unprinted.sort(key=lambda event: event.at)
            while self._unprinted and self._unprinted[0].at <= until:
                event = self._unprinted.pop(0)
                elapsed = event.at - self._origin
                prefix = f"{elapsed:6.1f} s"
                if self.verbosity is Verbosity.VERBOSE:
                    prefix = f"{elapsed:7.2f} s  {event.rule or event.kind:{_LABEL_WIDTH}}"
                self._print(f"{prefix}  {event.text}", _COLORS.get(event.kind))

    @contextlib.contextmanager
    def run_client(self, probe: Callable[[], str | None]) -> Iterator[None]:
        """Probe the floating IP in the background, and record each change of the response."""
        stopped = threading.Event()

        def probe_repeatedly() -> None:
            while not stopped.wait(_PROBE_INTERVAL_SECONDS):
                self.flush(time.monotonic() - PRINT_DELAY_SECONDS)
                node = probe() or ""
                if node != self._responding_node:
                    text = f"Clients are served by {node}" if node else "Clients get no response"
                    self.add(Event(time.monotonic(), "client", node, text))
                    self._responding_node = node

        # A signal can raise an exception at any line. A daemon thread never blocks the exit.
        thread = threading.Thread(target=probe_repeatedly, daemon=True)
        try:
            self._has_client = True
            thread.start()
            yield
        finally:
            self._has_client = False
            stopped.set()
            if thread.is_alive():
                thread.join()

    def is_client_served_by(self, node: str) -> bool:
        """Return True if this node sent the last response, or if no client is running."""
        return not self._has_client or self._responding_node == node

    def measure_client_downtime(self, since: float) -> float | None:
        """Return the total length in seconds of the outages that began since then.

        The result is None if no client is running.
        """
        if not self._has_client:
            return None
        total, next_change_at = 0.0, time.monotonic()
        for event in reversed(self.since(since, "client")):
            if not event.node:
                total += next_change_at - event.at
            next_change_at = event.at
        return total

    def _on_report(self, report: dict[str, Any]) -> None:
        at, node = time.monotonic(), str(report["node_name"])
        suspects = ", ".join(report.get("suspects", ()))
        if self._swap_value(f"suspects of {node}", suspects) != suspects and suspects:
            self.add(Event(at, "suspicion", node, f"{node} cannot reach {suspects}"))
        claims = ", ".join(report.get("pending_claims", ()))
        if self._swap_value(f"claims of {node}", claims) != claims and claims:
            self.add(Event(at, "claim", node, f"{node} claims {claims}"))
        states = {entry["state"] for entry in report["resources"].values()}
        state = ", ".join(sorted(states))
        if self._swap_value(f"state of {node}", state) == "started" and state == "stopped":
            self.add(Event(at, "release", node, f"{node} no longer runs the service"))

    def _on_invocation(self, invocation: Invocation) -> None:
        self.cold_starts += invocation.cold
        for line in invocation.logs:
            fields = line.data or {}
            rule, step = str(fields.get("rule", "")), fields.get("step")
            if not rule or fields.get("level") not in ("INFO", "ERROR"):
                continue
            kind: EventKind = "grant" if step == "grant" else "decision"
            # While nothing changes, the arbiter logs the same decision for every report.
            previous_rule = self._swap_value("rule", "" if step == "settled" else rule)
            if kind == "grant" or rule != previous_rule:
                at = time.monotonic() - (time.time() - _parse_timestamp(fields, line.wall))
                term = int(fields.get("term", 0))
                self.add(Event(at, kind, "", _describe_log_line(fields), rule, term))

    def _on_journal_entry(self, entry: Entry) -> None:
        if isinstance(entry, Move):
            node = self._node_names.get(entry.to_instance, entry.to_instance)
            change = f"moves to {node}" if node else "is disassociated"
            self.add(Event(entry.at, "move", node, f"The IP {entry.public_ip} {change}"))

    def _swap_value(self, key: str, value: str) -> str:
        """Store a value and return the previous one."""
        with self._lock:
            previous = self._previous_values.get(key, "")
            self._previous_values[key] = value
        return previous

    def _print(self, text: str, style: str | None) -> None:
        if self.verbosity is not Verbosity.QUIET:
            is_styled = style and sys.stdout.isatty()
            print(f"\033[{style}m{text}\033[0m" if is_styled else text, flush=True)


def _describe_log_line(fields: dict[str, Any]) -> str:
    """Return a decision's explanation, or else the fixed message with its node and details."""
    if "resource" in fields and "details" in fields and fields.get("step") != "settled":
        return str(fields["details"])
    return ": ".join(str(fields[key]) for key in ("message", "node", "details") if key in fields)


def _parse_timestamp(fields: dict[str, Any], default: float) -> float:
    """Return the Unix time of a log line, or the default if the line has no timestamp."""
    try:
        return datetime.strptime(str(fields.get("timestamp")), "%Y-%m-%d %H:%M:%S,%f%z").timestamp()
    except ValueError:
        return default
