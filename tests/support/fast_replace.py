"""A faster `dataclasses.replace`, which `tests/conftest.py` installs in the pytest processes.

The tests in virtual time run the agent's tasks very often, and each run replaces the agent's
snapshot. With the standard function, that takes up to 40% of their CPU time. Processes that a test
starts, and `python -m tests.simulation`, use the standard function.
"""

from __future__ import annotations

import dataclasses
import functools
from dataclasses import replace as standard_replace
from typing import Any


@functools.cache
def _get_plain_fields(cls: Any) -> frozenset[str]:
    """Return the field names if the class's `__init__` only stores its arguments, or else none."""
    if "__dataclass_fields__" not in vars(cls):
        return frozenset()
    names = frozenset(field.name for field in dataclasses.fields(cls) if field.init)
    is_plain = (
        cls.__dataclass_params__.frozen
        and cls.__init__.__code__.co_filename == "<string>"  # It is generated.
        and names == cls.__dataclass_fields__.keys()
        and not hasattr(cls, "__post_init__")
        and not hasattr(cls, "__slots__")
    )
    return names if is_plain else frozenset()


def replace(original: Any, /, **changes: Any) -> Any:
    """Return the same result as `dataclasses.replace`, if possible without calling `__init__`."""
    cls: Any = type(original)
    names = _get_plain_fields(cls)
    if not names or not names.issuperset(changes):
        return standard_replace(original, **changes)
    values = vars(original) | changes
    if len(values) != len(names):
        for name in values.keys() - names:  # These are the values of cached properties.
            del values[name]
    result = object.__new__(cls)
    object.__setattr__(result, "__dict__", values)
    return result
