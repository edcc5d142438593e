"""Tests that a delayed route change, which is a fault, ends before the recovery phase starts."""

from __future__ import annotations

import pytest

from tests.simulation.model import route_client
from tests.simulation.scripted_run import ScriptedRun
from tests.simulation.setups import Overlay


def test_timed_out_route_change_takes_effect_before_the_faults_end(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    sim = ScriptedRun(1, overlay=Overlay((0,), 1, in_one_vpc=True))
    loop, region = sim.world.loop, sim.world.region
    applied_at: list[float] = []
    monkeypatch.setattr(route_client, "CHANGE_SECONDS", (30.0, 30.0))
    monkeypatch.setattr(route_client, "_execute_late", lambda _: applied_at.append(loop.now))
    region.faults_end_at = loop.now + 10
    sim.set_standby_mode()
    loop.run_until(loop.now + 40)
    assert applied_at[0] < region.faults_end_at
