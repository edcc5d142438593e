"""Neighboring versions work together, and the simulation would notice if they did not."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.simulation.model.versions import AGENTS, STACK
from tests.simulation.setups import Setup
from tests.simulation.world import run

ONE_FAILOVER = Setup(
    1, (2,), 1, 1.0, False, {}, (), serial=False, faults_end_at=40.0, has_function_url=True
)
"""Without faults: every run ends with the death of the active node."""


@pytest.mark.parametrize("newer", [STACK, AGENTS])
def test_what_a_newer_version_adds_changes_nothing(newer: str) -> None:
    mixed = run(replace(ONE_FAILOVER, newer_component=newer), keep_timeline=True)
    assert not mixed.violations
    assert mixed.timeline == run(ONE_FAILOVER, keep_timeline=True).timeline


def test_a_reader_without_room_for_new_fields_is_caught(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("eip_contract.report.MAX_PROPERTIES", 8)
    assert run(replace(ONE_FAILOVER, newer_component=AGENTS)).violations
