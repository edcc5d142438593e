"""The shipped agent runs in the simulation, with its own wiring and only in virtual time."""

from __future__ import annotations

import re
import threading
import time
from dataclasses import replace
from pathlib import Path

import pytest

from tests.simulation import truth
from tests.simulation.faults import Fault
from tests.simulation.node import Node
from tests.simulation.overlay import Overlay
from tests.simulation.stage import Stage, scene
from tests.simulation.world import run
from tests.support.agent.records import with_fields


def wait_for_report(stage: Stage, node: Node) -> float:
    """Advance to the node's next report, and return the time."""
    agent = node.agent
    assert agent
    before = agent.last_report
    stage.until(lambda: agent.last_report is not before)
    return stage.world.loop.now


def test_only_the_adapter_and_the_planted_bugs_import_the_product() -> None:
    importers = {
        path.name
        for path in Path(__file__).parent.glob("*.py")
        if re.search(r"^\s*(from|import) eip_(agent|arbiter)\b", path.read_text(), re.MULTILINE)
    }
    assert {name for name in importers if not name.startswith("planted_")} == {"product.py"}


def test_failover_uses_no_real_clock_and_no_real_thread(monkeypatch: pytest.MonkeyPatch) -> None:
    """A component that is not given the agent's `System` silently falls back to the real one."""
    faults = (
        Fault("cut_aws", 30.0, 15.0, 0, 1, 0.5),
        Fault("crm_mon", 30.0, 10.0, 0, 0, 0.2),
        Fault("holder_dies", 60.0, 30.0, 0, 0, 0.5),
    )
    overlay = Overlay((0,), tables=2, in_one_vpc=True)
    setup = replace(scene(1, 100.0, *faults, overlay=overlay), second_way=True)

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
    stage = Stage(1)
    node = stage.others[0]
    node.cuts_from_aws += 1
    node.restart_agent(cleanly=False)

    stage.until(lambda: node.agent and node.agent.serves)

    assert node.agent
    assert node.agent.status
    assert node.agent.status.addresses["eip"].holder == stage.active.instance_id


def test_agent_that_is_terminated_sends_a_shutdown_report() -> None:
    stage = Stage(1, second_way=False)
    node, agent = stage.others[0], stage.others[0].agent
    assert agent

    agent.terminate()
    stage.unserved(7)

    assert not agent.process.alive
    assert stage.world.watch.heard[node.instance_id].report.cause == "shutdown"


def test_scenario_can_change_the_view_that_an_agent_reports() -> None:
    stage = Stage(1)
    node, view = stage.active, stage.active.pacemaker_view
    node.pacemaker_view = lambda: with_fields(view(), resources__externally_managed=("eip",))

    stage.unserved(12)

    assert stage.world.watch.heard[node.instance_id].report.followed == ("eip",)


@pytest.mark.parametrize("seed", [1, 2, 3])
def test_report_that_cannot_be_sent_is_repeated_within_a_second(seed: int) -> None:
    """The failure itself must wake the main loop, which otherwise sleeps for up to 5 s."""
    stage = Stage(seed, second_way=False)
    stage.world.weather.begin("publish_error", 1.0)

    failed_at = wait_for_report(stage, stage.active)

    assert wait_for_report(stage, stage.active) - failed_at < 1.1


def test_resource_that_is_active_on_two_nodes_after_a_crash_stops_on_the_old_node() -> None:
    """Pacemaker does not monitor a resource that it finds blocked; the agent requests a probe."""
    stage = Stage(1, blocks=True)
    old, (new,) = stage.active, stage.others
    stage.mute()
    stage.cluster.pacemaker.crash(old.peer)
    old.peer.resources["eip"].monitors += 1  # The crash ends the recurring monitor.
    stage.until(lambda: stage.serves(new))
    stage.cluster.pacemaker.start(old.peer)
    stage.unserved(5)
    assert truth.runs(old, "eip")

    stage.mute(-1)
    stage.until(lambda: not truth.runs(old, "eip"))

    assert not truth.runs(old, "eip")
    assert stage.serves(new)
