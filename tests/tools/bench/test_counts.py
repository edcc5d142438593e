"""The cost of a report and of a check does not grow unnoticed."""

from __future__ import annotations

import json

from tools.bench import page
from tools.bench.counts import counts


def test_nothing_that_is_counted_has_grown() -> None:
    """Where it is meant to grow: `python -m tools.bench --only counts`."""
    known = json.loads(page.RESULTS.read_text(encoding="utf-8"))["counts"]
    found = counts()
    assert found.keys() == known.keys()
    assert {name: count for name, count in found.items() if count > known[name]} == {}
