"""Parses and formats durations, so that the CLI and the arbiter use the same forms."""

from __future__ import annotations

import re

MAX_SILENCE_DAYS = 90
"""The longest silence. The limit ensures that a forgotten silence does not hide alerts forever.

The schema of the API's requests has the same limit for `minutes`.
"""
_SECONDS_PER_UNIT = {
    name: seconds
    for seconds, names in (
        (1, "s sec secs second seconds"),
        (60, "m min mins minute minutes"),
        (3_600, "h hr hrs hour hours"),
        (86_400, "d day days"),
        (604_800, "w week weeks"),
    )
    for name in names.split()
}
_DURATION_UNITS = (("s", 1, 120), ("min", 60, 120), ("h", 3600, 48))
"""The symbol of each unit, its seconds, and the number at which the next unit begins."""
DURATION_PART = re.compile(r"\s*([0-9]{1,9}(?:\.[0-9]+)?)\s*([A-Za-z]+)\s*")
"""A number and its unit. A duration such as `1h30m` has several parts."""


def parse_seconds(text: str) -> int | None:
    """Convert a duration such as "2h", "30 min" or "1h30m" to seconds, and other text to None."""
    # An upper-case M could mean months.
    parts = [
        (float(number), _SECONDS_PER_UNIT.get(unit if unit == "M" else unit.lower(), 0))
        for number, unit in DURATION_PART.findall(text)
    ]
    if not parts or DURATION_PART.sub("", text) or not all(unit for _, unit in parts):
        return None
    return round(sum(number * unit for number, unit in parts))


def format_duration(ms: int) -> str:
    """Format a duration, rounded down to one unit: `95 s`, `12 min`, `30 h` or `4 days`.

    A negative duration is shown as `0 s`.
    """
    seconds = max(0, ms) // 1000
    for symbol, unit_seconds, limit in _DURATION_UNITS:
        if seconds // unit_seconds < limit:
            return f"{seconds // unit_seconds} {symbol}"
    return f"{seconds // 86_400} days"
