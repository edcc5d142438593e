"""A faster `dataclasses.replace` for the simulated agents.

An agent copies its snapshot several times for each event. The standard function calls the
constructor of the frozen class for that, which takes about a quarter of a run's time.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any
from unittest import mock

_MODULES = (
    "eip_agent.rules.fallback",
    "eip_agent.rules.report",
    "eip_agent.rules.snapshot",
    "eip_agent.daemon.tasks",
)


def _replace(record: Any, /, **changes: Any) -> Any:
    fields = record.__dataclass_fields__
    assert changes.keys() <= fields.keys()
    assert not hasattr(record, "__post_init__")
    values = record.__dict__ | changes
    while len(values) > len(fields):  # The values of cached properties follow the fields.
        values.popitem()
    copy = object.__new__(type(record))
    object.__setattr__(copy, "__dict__", values)
    return copy


@contextmanager
def use_fast_copies() -> Iterator[None]:
    """Make the agent copy its records without their constructors during a block."""
    with ExitStack() as patches:
        for module in _MODULES:
            patches.enter_context(mock.patch(f"{module}.replace", _replace))
        yield
