"""What `test_full_run.py` shares with other tests."""

from __future__ import annotations

import re


def parse_statuses(output: str) -> dict[str, str]:
    """Return the status of each check in a report, by check ID."""
    return {name: status for status, name in re.findall(r"(?m)^([a-z]+) +(\w+): ", output)}
