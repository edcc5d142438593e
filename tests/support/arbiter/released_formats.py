"""What `test_released_formats.py` shares with other tests."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any


def list_values(value: Any, path: str = "") -> Iterator[tuple[str, Any]]:
    """Yield the path and the value of each scalar and each empty container in a JSON value."""
    if not value or not isinstance(value, (dict, list)):
        yield path, value
        return
    for key, child in value.items() if isinstance(value, dict) else enumerate(value):
        yield from list_values(child, f"{path}/{key}")


def list_lost_paths(sample: Any, rewritten: Any) -> list[str]:
    """Return the paths of a sample's values that are missing or changed. Added values are fine."""
    kept = list(list_values(rewritten))
    return [path for path, value in list_values(sample) if (path, value) not in kept]
