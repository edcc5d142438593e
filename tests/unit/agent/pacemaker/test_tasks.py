"""Tests how the agent's polls of Pacemaker are connected to its actions."""

from __future__ import annotations

from pathlib import Path
from unittest.mock import Mock

import pytest
from eip_agent.config import Settings
from eip_agent.node_state import ClusterView
from eip_agent.pacemaker.tasks import PacemakerSource
from eip_agent.runtime_files import RuntimeFiles
from eip_agent.state_store import StateStore
from eip_agent.system import CommandResult, System
from eip_agent.task import contain_errors
from eip_agent.timing import REPORT_INTERVAL_SECONDS

NOW = 1000.0


class StoppedClock(System):
    def monotonic(self) -> float:
        return NOW


def build_source(folder: Path) -> tuple[PacemakerSource, StateStore]:
    store = StateStore("n1", "i-1", RuntimeFiles(str(folder)), StoppedClock())
    store.report_interval_seconds = REPORT_INTERVAL_SECONDS
    environment = Mock()
    environment.crm_mon.poll.return_value = ClusterView(), ""
    return PacemakerSource(store, Settings(), environment, clock=Mock()), store


def test_poll_error_between_two_runs_of_the_actions_triggers_the_cib_repair(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    run = Mock(return_value=CommandResult("", 0, ""))
    monkeypatch.setattr(StoppedClock, "run", run)
    source, store = build_source(tmp_path)
    steps = {task.name: task.step for task in source.list_tasks()}
    steps["poll_pacemaker"]()
    assert store.cluster_polls.error

    # The next poll succeeds, but it does not show this node's attribute.
    store.cluster_polls.record_success()
    store.update(pacemaker=ClusterView("online"))
    steps["run_actions"]()

    assert [call.args[0][0] for call in run.call_args_list].count("cibadmin") == 1


def test_poll_marks_the_results_of_hanging_tasks_as_unknown(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    source, store = build_source(tmp_path)
    poll = next(task.step for task in source.list_tasks() if task.name == "poll_pacemaker")

    with contain_errors(store, "check_services"), contain_errors(store, "query_scheduler"):
        poll()
        assert not store.peek().services.error
        monkeypatch.setattr(StoppedClock, "monotonic", lambda _: NOW + 60)
        poll()

        assert store.peek().services.error == "no result within 15 s"
        assert store.peek().forecast.placements["eip"].reason == "no result within 45 s"
