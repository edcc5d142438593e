"""Tests that the model of the protocol passes its checks, and that Spin finds its planted bugs."""

from __future__ import annotations

import re

import pytest

from tests.support.prerequisites import require
from tools.spec.model import SHORT_CHECKS, ModelCheck
from tools.spec.spin import MODEL, find_missing_tools

BASIC = ModelCheck("one invocation")
CONCURRENT = ModelCheck("concurrent invocations", invocations=2, terms=3)
LIVENESS = ModelCheck("liveness", terms=1, live=True)
CHECKS_BY_BUG = {
    "BUG_VERSION": CONCURRENT,
    "BUG_REPORTS": BASIC,
    "BUG_CLAIM": BASIC,
    "BUG_SETTLE": CONCURRENT,
    "BUG_UNKNOWN": BASIC,
    "BUG_AHEAD": ModelCheck("failover request", requests=1),
    "BUG_RETRY": BASIC,
    "BUG_STALE": ModelCheck("delays", late=True),
    "BUG_CHALLENGE": LIVENESS,
}


@pytest.fixture(autouse=True)
def _require_spin() -> None:
    require("spin and gcc", available=not find_missing_tools())


@pytest.mark.parametrize("check", [*SHORT_CHECKS[:4], LIVENESS], ids=lambda check: check.name)
def test_model_has_no_violation(check: ModelCheck) -> None:
    """Run the most important checks. `make soak` runs the other short checks."""
    result = check.run()
    assert not result.violation
    assert result.states > 5_000, "Too few states are reachable for the check to be meaningful"


@pytest.mark.parametrize("bug", CHECKS_BY_BUG)
def test_planted_bug_causes_a_violation(bug: str) -> None:
    assert CHECKS_BY_BUG[bug].run(bug).violation


def test_every_planted_bug_has_a_check() -> None:
    assert set(re.findall(r"BUG_\w+", MODEL.read_text())) == set(CHECKS_BY_BUG)
