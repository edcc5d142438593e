"""Tests when the agent runs its Pacemaker actions in an idle cluster."""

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

NOW = 1000.0


class StoppedClock(System):
    def monotonic(self) -> float:
        return NOW


def build_source(folder: Path, message_count: int | None) -> tuple[PacemakerSource, StateStore]:
    store = StateStore("n1", "i-1", RuntimeFiles(str(folder)), StoppedClock())
    store.report_interval_seconds = Settings.report_seconds
    environment = Mock(quorum_device_nodes=lambda: 0, get_message_count=lambda: message_count)

    def poll_after_an_event(_node_name: str) -> tuple[ClusterView, str]:
        environment.get_message_count = lambda: None
        return ClusterView(), ""

    environment.crm_mon.poll = poll_after_an_event
    return PacemakerSource(store, Settings(), environment, reporter=Mock(), clock=Mock()), store


@pytest.mark.parametrize(
    ("message_count", "report_age_seconds", "expected_seconds"),
    [(None, 0, 3), (7, 0, 12), (7, 10, 8), (7, 60, 3)],
    ids=["not idle", "idle", "report is due", "arbiter is unreachable"],
)
def test_actions_wait_longer_only_while_nothing_is_due(
    tmp_path: Path, message_count: int | None, report_age_seconds: int, expected_seconds: int
) -> None:
    source, store = build_source(tmp_path, message_count)
    store.update_record("arbiter", report_seen_at={"i-1": NOW - report_age_seconds})
    assert source.list_action_tasks()[0].step() == expected_seconds


def test_first_event_in_an_idle_cluster_wakes_the_actions(tmp_path: Path) -> None:
    source, store = build_source(tmp_path, message_count=7)
    source.list_poll_tasks()[0].step()
    assert store.action_wake.is_set()


def test_poll_error_between_two_runs_of_the_actions_triggers_the_cib_repair(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    run = Mock(return_value=CommandResult("", 0, ""))
    monkeypatch.setattr(StoppedClock, "run", run)
    source, store = build_source(tmp_path, message_count=None)
    source.list_poll_tasks()[0].step()
    assert store.cluster_polls.error

    # The next poll succeeds, but it does not show this node's attribute.
    store.cluster_polls.record_success()
    store.update(pacemaker=ClusterView("online"))
    source.list_action_tasks()[0].step()

    assert [call.args[0][0] for call in run.call_args_list].count("cibadmin") == 1
