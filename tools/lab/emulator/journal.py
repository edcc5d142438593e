"""A chronological record of the emulator's API calls, Elastic IP moves and route changes."""

from __future__ import annotations

import dataclasses
import json
import threading
import time
from fnmatch import fnmatchcase
from typing import TYPE_CHECKING, TextIO

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path


@dataclasses.dataclass(frozen=True, slots=True)
class Call:
    """An AWS API call, recorded when it completes.

    `outcome` is "ok", an AWS error code, "FunctionError", "partial:N" (PutEvents with N failed
    entries), or "fault:MODE" if an injected fault affected the call.
    """

    at: float
    """`time.monotonic()` when the call arrived, in seconds."""
    wall: float
    """`time.time()` when the call arrived, in seconds."""
    seconds: float
    principal: str
    service: str
    operation: str
    outcome: str


@dataclasses.dataclass(frozen=True, slots=True)
class Move:
    """A change to an Elastic IP's association."""

    at: float
    wall: float
    principal: str
    operation: str
    """AssociateAddress, DisassociateAddress, TerminateInstances, or Displaced if another Elastic IP
    was associated with the same private IP."""
    allocation_id: str
    public_ip: str
    from_interface: str
    from_instance: str
    to_interface: str
    to_instance: str
    to_private_ip: str
    association_id: str


@dataclasses.dataclass(frozen=True, slots=True)
class Reroute:
    """A change to a route. The interface ID is empty if the route did not or does not exist."""

    at: float
    wall: float
    principal: str
    operation: str
    """CreateRoute, ReplaceRoute or DeleteRoute."""
    table_id: str
    destination: str
    from_interface: str
    to_interface: str


Entry = Call | Move | Reroute


class Journal:
    """Keeps entries in memory and, when given a path, as JSON lines in a file.

    All methods may be called from any thread.
    """

    def __init__(self, path: Path | None = None) -> None:
        self._lock = threading.Lock()
        self._entries: list[Entry] = []
        self._subscribers: list[Callable[[Entry], None]] = []
        self._file: TextIO | None = path.open("a", buffering=1) if path else None

    def append(self, entry: Entry) -> None:
        """Record an entry and pass it to each subscriber."""
        with self._lock:
            self._entries.append(entry)
            if self._file:
                line = {"kind": type(entry).__name__.lower(), **dataclasses.asdict(entry)}
                self._file.write(json.dumps(line) + "\n")
            subscribers = list(self._subscribers)
        for subscriber in subscribers:
            subscriber(entry)

    def subscribe(self, callback: Callable[[Entry], None]) -> None:
        """Call `callback` with each new entry, on the API call's thread. It must not block."""
        with self._lock:
            self._subscribers.append(callback)

    def unsubscribe(self, callback: Callable[[Entry], None]) -> None:
        """Stop calling `callback`."""
        with self._lock:
            self._subscribers.remove(callback)

    def calls(
        self,
        *,
        since: float = 0.0,
        principal: str = "*",
        service: str = "*",
        operation: str = "*",
        outcome: str = "*",
    ) -> list[Call]:
        """Return the calls since monotonic `since` that match the glob patterns."""
        with self._lock:
            entries = list(self._entries)
        return [
            e
            for e in entries
            if isinstance(e, Call)
            and e.at >= since
            and fnmatchcase(e.principal, principal)
            and fnmatchcase(e.service, service)
            and fnmatchcase(e.operation, operation)
            and fnmatchcase(e.outcome, outcome)
        ]

    def moves(self, *, since: float = 0.0, allocation_id: str = "*") -> list[Move]:
        """Return the association changes at or after monotonic time `since`."""
        with self._lock:
            entries = list(self._entries)
        return [
            e
            for e in entries
            if isinstance(e, Move) and e.at >= since and fnmatchcase(e.allocation_id, allocation_id)
        ]

    def reroutes(self, *, since: float = 0.0) -> list[Reroute]:
        """Return the route changes at or after monotonic time `since`."""
        with self._lock:
            entries = list(self._entries)
        return [e for e in entries if isinstance(e, Reroute) and e.at >= since]

    def now(self) -> float:
        """Return the current monotonic time, for use as a `since` argument."""
        return time.monotonic()

    def close(self) -> None:
        """Close the file; later entries stay in memory only."""
        with self._lock:
            if self._file:
                self._file.close()
                self._file = None
