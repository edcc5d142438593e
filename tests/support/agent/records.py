"""Helpers that change fields of the agent's nested records.

A double underscore in a keyword selects a nested field: `arbiter__read_at=1.0` sets
`state.arbiter.read_at`. An unknown name raises an error.
"""

from __future__ import annotations

import dataclasses
from typing import Any, TypeVar

from eip_agent.state_store import StateStore

Record = TypeVar("Record")


def with_fields(record: Record, /, **changes: Any) -> Record:
    """Return a copy of a dataclass instance with the given fields changed."""
    fields: dict[str, Any] = {}
    for path, value in changes.items():
        name, _, nested_path = path.partition("__")
        current = fields.get(name, getattr(record, name))
        fields[name] = with_fields(current, **{nested_path: value}) if nested_path else value
    return dataclasses.replace(record, **fields)  # type: ignore[type-var]


def update_store(store: StateStore, /, **changes: Any) -> None:
    """Change the given fields of the store's state in one atomic update."""
    with store.changed:
        store.update(**vars(with_fields(store.peek(), **changes)))
