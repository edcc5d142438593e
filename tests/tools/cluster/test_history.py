"""How the harness finds gaps and lost writes in a client's record."""

from __future__ import annotations

import pytest

from tests.cluster.harness.history import Attempt, find_lost_writes, measure_gaps


def build_attempts(pattern: str) -> list[Attempt]:
    """Parse one symbol per second: the responding node, "x" for a failure, or " " for a pause."""
    return [
        Attempt(second, second, None if symbol == "x" else f"n{symbol}")
        for second, symbol in enumerate(pattern, 1)
        if symbol != " "
    ]


@pytest.mark.parametrize(
    ("pattern", "gaps"),
    [
        ("111", []),
        ("1    1", []),
        ("1xx2", [3]),
        ("1   x2", [5]),
        ("1x1xxx2", [2, 4]),
        ("xx1", [3]),
        ("11x", [8]),
    ],
)
def test_gap_lasts_from_one_acknowledgment_to_the_next(pattern: str, gaps: list[float]) -> None:
    assert measure_gaps(build_attempts(pattern), since=0, until=10) == gaps


@pytest.mark.parametrize(("stored", "lost"), [({1, 2, 4}, []), ({1, 2, 3, 4}, []), ({1, 4}, [2])])
def test_write_is_lost_only_if_it_was_acknowledged(stored: set[int], lost: list[int]) -> None:
    assert find_lost_writes(build_attempts("11x2"), stored) == lost
