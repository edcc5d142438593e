"""Checks a sample of the constant report patterns. test_all_patterns.py checks all."""

from __future__ import annotations

import random

import pytest

from tests.unit.reasons.patterns import assert_safe_and_live, generate_pairs


@pytest.mark.slow
def test_sampled_patterns_replace_a_failed_holder_and_keep_a_healthy_one() -> None:
    pairs = list(generate_pairs())
    with_dead_holder = [pair for pair in pairs if pair[0] is None]
    sample = random.Random(1).sample(pairs, 1_000)  # noqa: S311 - not a secret
    assert_safe_and_live([*with_dead_holder, *sample])
