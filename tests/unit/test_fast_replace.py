"""Tests that the test suite's faster `dataclasses.replace` behaves like the standard function."""

from __future__ import annotations

from dataclasses import dataclass
from functools import cached_property

import pytest

from tests.support.fast_replace import replace


@dataclass(frozen=True)
class Pair:
    left: int
    right: int

    @cached_property
    def total(self) -> int:
        return self.left + self.right


@dataclass(frozen=True)
class OrderedPair(Pair):
    def __post_init__(self) -> None:
        if self.left > self.right:
            raise ValueError("left is greater than right")


def test_copy_has_the_changes_and_computes_its_cached_properties_again() -> None:
    original = Pair(1, 2)
    assert original.total == 3
    copy = replace(original, right=5)
    assert (copy, copy.total) == (Pair(1, 5), 6)
    assert (original, original.total) == (Pair(1, 2), 3)


def test_unknown_field_is_rejected() -> None:
    with pytest.raises(TypeError):
        replace(Pair(1, 2), middle=3)


def test_post_init_validates_the_copy() -> None:
    with pytest.raises(ValueError, match="greater"):
        replace(OrderedPair(1, 2), left=3)
