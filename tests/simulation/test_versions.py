"""Neighboring versions work together, and the simulation would notice if they did not."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.simulation.setup import Setup
from tests.simulation.versions import AGENTS, STACK
from tests.simulation.world import run

ONE_FAILOVER = Setup(1, (2,), 1, 1.0, False, {}, (), serial=False, calm_from=40.0, second_way=True)
"""Without faults: every run ends with the death of the active node."""


@pytest.mark.parametrize("newer", [STACK, AGENTS])
def test_what_a_newer_version_adds_changes_nothing(newer: str) -> None:
    mixed = run(replace(ONE_FAILOVER, newer=newer), keep_timeline=True)
    assert not mixed.violations
    assert mixed.timeline == run(ONE_FAILOVER, keep_timeline=True).timeline


def test_a_reader_without_room_for_new_fields_is_caught(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("eip_contract.report.MAX_PROPERTIES", 8)
    assert run(replace(ONE_FAILOVER, newer=AGENTS)).violations
