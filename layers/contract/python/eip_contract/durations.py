"""Parses the durations that operators type. The CLI and the API accept the same forms."""

from __future__ import annotations

import re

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
