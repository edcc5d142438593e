"""The shipped agent runs in the simulation, with its own wiring and only in virtual time."""

from __future__ import annotations

import re
import threading
import time
from dataclasses import replace
from pathlib import Path

import pytest

from tests.simulation.faults.schedules import Fault
from tests.simulation.invariants import queries
from tests.simulation.model.node import Node
from tests.simulation.scripted_run import ScriptedRun, make_scripted_setup
from tests.simulation.setups import Overlay
from tests.simulation.world import run
from tests.support.agent.records import with_fields


def wait_for_report(sim: ScriptedRun, node: Node) -> float:
    """Advance to the node's next report, and return the time."""
    agent = node.agent
    assert agent
    before = agent.last_report
    sim.advance_until(lambda: agent.last_report is not before)
    return sim.world.loop.now


def test_only_the_adapter_imports_the_product() -> None:
    importers = {
        path.name
        for path in Path(__file__).parent.rglob("*.py")
        if re.search(r"^\s*(from|import) eip_(agent|arbiter)\b", path.read_text(), re.MULTILINE)
    }
    assert importers == {"product.py"}


def test_failover_uses_no_real_clock_and_no_real_thread(monkeypatch: pytest.MonkeyPatch) -> None:
    """A component that is not given the agent's `System` silently falls back to the real one."""
    faults = (
        Fault("aws_unreachable", 30.0, 15.0, 0, 1, 0.5),
        Fault("crm_mon", 30.0, 10.0, 0, 0, 0.2),
        Fault("holder_dies", 60.0, 30.0, 0, 0, 0.5),
    )
    overlay = Overlay((0,), tables=2, in_one_vpc=True)
    setup = replace(make_scripted_setup(1, 100.0, *faults, overlay=overlay), has_function_url=True)

    def refuse(*_: object) -> None:
        raise AssertionError("the simulation used a real clock or thread")

    with monkeypatch.context() as patch:
        for name in ("monotonic", "time", "sleep"):
            patch.setattr(time, name, refuse)
        patch.setattr(threading.Thread, "start", refuse)
        result = run(setup)

    assert result.moves
    assert not result.violations


def test_agent_that_restarts_without_access_to_aws_knows_the_cached_state() -> None:
    sim = ScriptedRun(1)
    node = sim.others[0]
    node.aws_disconnections += 1
    node.restart_agent(cleanly=False)

    sim.advance_until(lambda: node.agent and node.agent.is_serving)

    assert node.agent
    assert node.agent.status
    assert node.agent.status.addresses["eip"].holder == sim.active.instance_id


def test_agent_that_is_terminated_sends_a_shutdown_report() -> None:
    sim = ScriptedRun(1, has_function_url=False)
    node, agent = sim.others[0], sim.others[0].agent
    assert agent

    agent.terminate()
    sim.advance(7)

    assert not agent.process.alive
    assert sim.world.observer.last_reports[node.instance_id].report.cause == "shutdown"


def test_scenario_can_change_the_view_that_an_agent_reports() -> None:
    sim = ScriptedRun(1)
    node, view = sim.active, sim.active.pacemaker_view
    node.pacemaker_view = lambda: with_fields(view(), resources__externally_managed=("eip",))

    sim.advance(12)

    assert sim.world.observer.last_reports[node.instance_id].report.externally_managed == ("eip",)


def test_report_that_cannot_be_sent_is_repeated_within_a_second(seed: int) -> None:
    """The failure itself must wake the main loop, which otherwise sleeps for up to 5 s."""
    sim = ScriptedRun(seed, has_function_url=False)
    sim.world.error_rates.begin("publish_error", 1.0)

    failed_at = wait_for_report(sim, sim.active)

    assert wait_for_report(sim, sim.active) - failed_at < 1.1


def test_resource_that_is_active_on_two_nodes_after_a_crash_stops_on_the_old_node() -> None:
    """Pacemaker does not monitor a resource that it finds blocked; the agent requests a probe."""
    sim = ScriptedRun(1, blocks_multiple_active=True)
    old, (new,) = sim.active, sim.others
    sim.disconnect_active()
    sim.cluster.pacemaker.crash(old.peer)
    old.peer.resources["eip"].monitors += 1  # The crash ends the recurring monitor.
    sim.advance_until(lambda: sim.is_serving(new))
    sim.cluster.pacemaker.start(old.peer)
    sim.advance(5)
    assert queries.is_running(old, "eip")

    sim.disconnect_active(-1)
    sim.advance_until(lambda: not queries.is_running(old, "eip"))

    assert not queries.is_running(old, "eip")
    assert sim.is_serving(new)
