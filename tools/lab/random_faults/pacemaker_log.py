"""Reads resource operations from Pacemaker's log on each node.

`crm_mon` shows only the current state. The log has every operation and survives a power loss.
"""

from __future__ import annotations

import re
import time
from collections.abc import Iterable, Iterator, Mapping
from datetime import datetime
from pathlib import Path

from tools.lab.random_faults.record import Operation

TIMESTAMP_PATTERN = r"^(?P<at>\w{3} +\d+ \d\d:\d\d:\d\d\.\d+)"
_PREFIX = TIMESTAMP_PATTERN + r" \S+ pacemaker-"
_BEGIN = re.compile(_PREFIX + r"execd .*executing - rsc:(?P<rsc>\S+) action:(?P<action>\w+) ")
_RESULT = re.compile(
    _PREFIX + r"controld .*Result of (?P<action>\w+) operation for (?P<rsc>\S+) on \S+: "
    r"(?P<status>[^|]*)(?:.*\brc=(?P<rc>\d+))?"
)
NO_RESULT = -1
"""The return code that represents an operation that timed out or was lost."""


class PacemakerLogs:
    """An incremental reader of the log files of all nodes."""

    def __init__(self, files: Mapping[str, Path]) -> None:
        self._files = files
        self._offsets = dict.fromkeys(files, 0)

    def read_new_operations(self, resource: str) -> list[Operation]:
        """Return the operations on a resource that were logged since the last call, in order."""
        operations: list[Operation] = []
        for node, path in self._files.items():
            if not path.exists():
                continue
            with path.open("rb") as log:
                log.seek(self._offsets[node])
                # Leave an incomplete last line for the next call.
                data, newline, _ = log.read().rpartition(b"\n")
            self._offsets[node] += len(data) + len(newline)
            lines = data.decode(errors="replace").splitlines()
            operations += parse_operations(lines, node, resource)
        return sorted(operations, key=lambda operation: operation.at)


def parse_operations(lines: Iterable[str], node: str, resource: str) -> Iterator[Operation]:
    """Yield the operations on a resource, except canceled operations, which never ran."""
    for line in lines:
        begin, result = _BEGIN.match(line), _RESULT.match(line)
        if begin and begin["rsc"] == resource:
            yield Operation(parse_timestamp(begin["at"]), node, begin["action"], None)
        if result and result["rsc"] == resource and not result["status"].startswith("Cancelled"):
            rc = int(result["rc"]) if result["rc"] else NO_RESULT
            yield Operation(parse_timestamp(result["at"]), node, result["action"], rc)


def parse_timestamp(text: str) -> float:
    """Convert a log timestamp to a `time.monotonic()` value.

    The log uses local time without a year. Use this year or last year, whichever is closer to now.
    """
    now, monotonic_now = time.time(), time.monotonic()
    this_year = time.localtime(now).tm_year
    candidates = [
        datetime.strptime(f"{year} {text}", "%Y %b %d %H:%M:%S.%f").astimezone().timestamp()
        for year in (this_year - 1, this_year)
    ]
    logged_at = min(candidates, key=lambda candidate: abs(candidate - now))
    return monotonic_now - (now - logged_at)
