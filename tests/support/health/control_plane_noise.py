"""What `test_control_plane_noise.py` shares with other tests."""

from __future__ import annotations

from collections.abc import Callable
from functools import cache
from typing import Any

from tests.support.noise import Noise


@cache
def get_baseline(compute: Callable[[], dict[str, Any]]) -> dict[str, Any]:
    return compute()


def assert_unchanged(compute: Callable[[], dict[str, Any]], noise: Noise, *records: str) -> None:
    """Assert that noise changes no result, and that it replaced text in these record types."""
    expected = get_baseline(compute)
    with noise.install():
        actual = compute()
    assert [name for name in expected if actual[name] != expected[name]] == []
    assert set(records) <= noise.replaced.keys()
