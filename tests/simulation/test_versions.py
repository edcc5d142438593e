"""Adjacent versions of the stack and the agent are compatible."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.simulation.model.versions import AGENTS, STACK
from tests.simulation.setups import Setup
from tests.simulation.world import run

ONE_FAILOVER = Setup(
    1, (2,), 1, 1.0, False, {}, (), serial=False, faults_end_at=40.0, has_function_url=True
)
"""This setup needs no faults, because every run ends with a power loss of the active node."""


def test_fields_from_a_newer_version_do_not_change_the_timeline() -> None:
    expected = run(ONE_FAILOVER, keep_timeline=True).timeline
    for newer in (STACK, AGENTS):
        mixed = run(replace(ONE_FAILOVER, newer_component=newer), keep_timeline=True)
        assert not mixed.violations, newer
        assert mixed.timeline == expected, newer


def test_simulation_detects_a_parser_that_rejects_additional_fields(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("eip_contract.report.MAX_PROPERTIES", 8)
    assert run(replace(ONE_FAILOVER, newer_component=AGENTS)).violations
