"""Checks the ranking against every pair of constant report patterns."""

from __future__ import annotations

import pytest

from tests.unit.reasons.patterns import assert_safe_and_live, generate_pairs

pytestmark = pytest.mark.nightly


@pytest.mark.timeout(2400)  # The search takes one CPU minute, and much longer on a busy machine.
def test_all_patterns_replace_a_failed_holder_and_keep_a_healthy_one() -> None:
    pairs = list(generate_pairs())
    assert len(pairs) > 10_000
    assert_safe_and_live(pairs)
