"""A strict YAML reader that reports unknown keys, missing keys and wrong types with their path.

Durations have a unit (`3 s`, `500 ms`, `10 min`). A point in time is a duration with `ago` or `in`.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, TypeVar

UNITS_MS = {"ms": 1, "s": 1_000, "min": 60_000, "h": 3_600_000}
T = TypeVar("T")
_DURATION = re.compile(r"(\d+(?:\.\d+)?) (ms|s|min|h)")


class ScenarioError(ValueError):
    """A scenario is invalid. The message gives the location of the error."""


class Section:
    """One mapping in a document. Reading a key removes it, and any leftover key is an error."""

    def __init__(self, path: str, value: Any) -> None:
        if not isinstance(value, dict):
            raise ScenarioError(f"{path}: a mapping is required, not {value!r}")
        self.path = path
        self._remaining: dict[str, Any] = dict(value)

    def has(self, key: str) -> bool:
        """Return True if the key is present and has not been taken yet."""
        return key in self._remaining

    def take(self, key: str, default: Any = None) -> Any:
        """Take a value without checking its type."""
        return self._remaining.pop(key, default)

    def take_str(self, key: str, default: str | None = None) -> str:
        """Take a string, which is required unless there is a default."""
        return self._take_typed(key, str, default)

    def take_int(self, key: str, default: int | None = None) -> int:
        """Take an integer."""
        return self._take_typed(key, int, default)

    def take_bool(self, key: str, default: bool | None = None) -> bool:
        """Take a boolean."""
        return self._take_typed(key, bool, default)

    def take_strings(self, key: str, default: tuple[str, ...] = ()) -> tuple[str, ...]:
        """Take a list of strings."""
        value = self.take(key, list(default))
        if not isinstance(value, list) or not all(isinstance(entry, str) for entry in value):
            raise ScenarioError(f"{self.path}.{key}: a list of strings is required, not {value!r}")
        return tuple(value)

    def take_duration_ms(self, key: str, default: str | None = None) -> int:
        """Take a duration, and return it in milliseconds."""
        return parse_duration_ms(f"{self.path}.{key}", self.take_str(key, default))

    def take_age_ms(self, key: str, default: str | None = None) -> int:
        """Take a point in time, and return its age. The age is negative for `in 3 s`."""
        path, text = f"{self.path}.{key}", self.take_str(key, default)
        if text.endswith(" ago"):
            return parse_duration_ms(path, text.removesuffix(" ago"))
        if text.startswith("in "):
            return -parse_duration_ms(path, text.removeprefix("in "))
        raise ScenarioError(f"{path}: {text!r} is neither `... ago` nor `in ...`")

    def take_sections(self, key: str) -> dict[str, Section]:
        """Take a mapping of mappings."""
        entries = Section(f"{self.path}.{key}", self.take(key, {})).take_remaining()
        return {name: Section(f"{self.path}.{key}.{name}", entries[name]) for name in entries}

    def take_section(self, key: str) -> Section:
        """Take a nested mapping, which is empty if the key is missing."""
        return Section(f"{self.path}.{key}", self.take(key, {}))

    def take_remaining(self) -> Mapping[str, Any]:
        """Take all remaining entries."""
        rest, self._remaining = self._remaining, {}
        return rest

    def reject_unknown_keys(self) -> None:
        """Check that every key has been taken.

        Raises:
            ScenarioError: Unknown keys remain.
        """
        if self._remaining:
            raise ScenarioError(
                f"{self.path}: unknown: {', '.join(sorted(map(str, self._remaining)))}"
            )

    def _take_typed(self, key: str, expected_type: type[T], default: T | None) -> T:
        value = self.take(key, default)
        # Compare the exact type, because `bool` is a subclass of `int`.
        if not isinstance(value, expected_type) or type(value) is not expected_type:
            raise ScenarioError(
                f"{self.path}.{key}: {expected_type.__name__} is required, not {value!r}"
            )
        return value


def parse_duration_ms(path: str, text: str) -> int:
    """Convert a duration such as `3 s` to milliseconds.

    Raises:
        ScenarioError: The text is not a valid duration.
    """
    match = _DURATION.fullmatch(text)
    if not match:
        raise ScenarioError(f"{path}: {text!r} is not a duration such as `3 s` or `500 ms`")
    return round(float(match[1]) * UNITS_MS[match[2]])
