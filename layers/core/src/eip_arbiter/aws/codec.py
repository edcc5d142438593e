"""Writes a dataclass as a map with short keys, and reads it back, from one table of its fields."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import MISSING, fields
from typing import Any, Generic, NamedTuple, TypeVar

T = TypeVar("T")


class Key(NamedTuple):
    """The key of a field, and how its value is converted. The table returns lists for tuples."""

    name: str
    read: Callable[[Any], Any] = lambda raw: tuple(raw) if isinstance(raw, list) else raw
    write: Callable[[Any], Any] = lambda value: list(value) if isinstance(value, tuple) else value
    always: bool = False


class Codec(Generic[T]):
    """Leaves out a field that has its default, unless `always`. Ignores keys that it lacks."""

    def __init__(self, of: type[T], /, **keys: str | Key) -> None:
        self._of = of
        self._keys = {name: Key(key) if isinstance(key, str) else key for name, key in keys.items()}
        self._defaults = {
            each.name: each.default if each.default_factory is MISSING else each.default_factory()
            for each in fields(of)  # type: ignore[arg-type] # only dataclasses come here
        }

    def write(self, value: T) -> dict[str, Any]:
        """The map, exactly as the table returns it: a repeated write knows its work by that."""
        return {
            key.name: key.write(getattr(value, name))
            for name, key in self._keys.items()
            if key.always or getattr(value, name) != self._defaults[name]
        }

    def read(self, raw: Mapping[str, Any], /, **given: Any) -> T:
        """The value; `given` are the fields that are stored outside this map."""
        found = {
            name: key.read(raw[key.name])
            for name, key in self._keys.items()
            if key.always or key.name in raw
        }
        return self._of(**found, **given)


def read_positional(record_type: type[T], values: Sequence[Any]) -> T:
    """Build a dataclass or named tuple from a list of its fields in declaration order.

    New fields are only ever appended, so extra values come from a newer version and are ignored.
    """
    known = len(record_type.__match_args__)  # type: ignore[attr-defined] # both kinds have it
    return record_type(*values[:known])
