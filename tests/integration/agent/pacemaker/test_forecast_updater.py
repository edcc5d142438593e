"""Tests when the agent repeats its failover forecast, using a fake clock and scheduler."""

from __future__ import annotations

import time
from collections.abc import Sequence
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from eip_agent.config import Settings
from eip_agent.node_state import Placement, Requirement
from eip_agent.pacemaker.cib import Cib, ClusterTooLargeError
from eip_agent.pacemaker.forecast.updater import ForecastUpdater, predict_live
from eip_agent.report_rules import PLACEMENT_MAX_AGE_SECONDS, describe_resource
from eip_agent.state_store import StateStore
from eip_agent.system import CommandError, CommandResult
from eip_agent.task import RETRY_SECONDS, contain_errors
from eip_agent.timing import CLAIM_INTERVAL_SECONDS, REPORT_INTERVAL_SECONDS
from eip_contract.report import ReasonCode, ResourceState

from tests.support.agent.builders import status, with_view
from tests.support.agent.fake_sources import FakeCommands
from tests.support.agent.log import capture_log, format_without_details
from tests.support.agent.offline_cluster import TWO_NODES, install_node_files
from tests.support.agent.records import update_store

READY = {"eip": Placement(could_run=True, next_node="n2")}


class Harness:
    """Runs the real `ForecastUpdater` with a fake scheduler that records when it is called."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, folder: Path) -> None:
        self.now, self.duration_seconds, self.error_message = 100.0, 0.1, ""
        self.error_type: type[CommandError] = CommandError
        self.forecast_times: list[float] = []
        monkeypatch.setattr(time, "monotonic", lambda: self.now)
        monkeypatch.setattr(
            "eip_agent.pacemaker.forecast.updater.predict_placements", self._predict
        )
        monkeypatch.setattr("eip_agent.pacemaker.cib.check_command", self._query_cib)
        self.quorum, self.quorum_polls = TWO_NODES, 0
        self.cib, self.constraints = "", list[str]()
        self.placements, self.holders = READY, dict[str, str]()
        runtime_files: Any = SimpleNamespace(load=lambda _now: {})
        self.log_lines = capture_log(format_without_details)
        self.store = StateStore("n1", "i-1", runtime_files, FakeCommands(self._run_command))
        settings = Settings(socket=str(folder / "agent.sock"))
        self.updater = ForecastUpdater(self.store, settings, predict_live)
        self.set_crm_mon("steady")

    def _run_command(self, _command: Sequence[str]) -> CommandResult:
        self.quorum_polls += 1
        return CommandResult("corosync-quorumtool", 0, f"Date: {self.now}\n{self.quorum}")

    def _query_cib(self, *_: str) -> CommandResult:
        return CommandResult("cibadmin", 0, f"<cib>{self.cib}</cib>")

    def _predict(self, cib: Cib, holders: dict[str, str]) -> dict[str, Placement]:
        self.holders = holders
        self.constraints = [each.attrib["id"] for each in cib.root.iter("rsc_location")]
        assert Path(cib.path).parent.stat().st_mode & 0o777 == 0o700
        self.forecast_times.append(self.now)
        self.now += self.duration_seconds
        if self.error_message:
            raise self.error_type(self.error_message)
        return self.placements

    def set_crm_mon(self, text: str, **view: Any) -> None:
        text = f"<last_update time='{self.now}'/>{text}"
        update_store(
            self.store, poll__crm_mon_xml=text, pacemaker=with_view(**view), poll__read_at=self.now
        )

    def run_for(self, seconds: int) -> list[float]:
        """Run the updater for `seconds` of fake time, and return when it made forecasts.

        For example, [0, 3] means one forecast immediately and another one 3 seconds later.
        """
        started_at = self.now
        self.forecast_times = []  # `_predict` appends to this list.
        while self.now < started_at + seconds:
            with contain_errors(self.store, "query_scheduler", self.updater.record_error):
                delay_seconds = RETRY_SECONDS
                delay_seconds = self.updater.step()
            self.now = max(self.now, min(self.now + delay_seconds, started_at + seconds))
        return [round(at - started_at) for at in self.forecast_times]


@pytest.fixture
def harness(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Harness:
    return Harness(monkeypatch, tmp_path)


def test_only_a_newer_poll_confirms_the_forecast(harness: Harness) -> None:
    """Otherwise, a failover request could follow a constraint that was just deleted."""
    harness.run_for(30)
    assert harness.store.snapshot().forecast.checked_at == harness.forecast_times[-1]
    harness.set_crm_mon("steady")
    harness.updater.step()
    assert harness.store.snapshot().forecast.checked_at == harness.now


def test_forecast_stays_valid_while_inputs_are_unchanged(harness: Harness) -> None:
    harness.run_for(10)
    stopped = ResourceState("stopped", 5)
    for _ in range(120):
        harness.set_crm_mon("steady")
        harness.run_for(60)
        assert describe_resource(harness.store.snapshot(), "eip", stopped).could_run
    harness.now += PLACEMENT_MAX_AGE_SECONDS + 1  # The check no longer runs.
    assert describe_resource(harness.store.snapshot(), "eip", stopped) == stopped


def test_crm_mon_change_triggers_forecast_unless_only_timestamp_changed(harness: Harness) -> None:
    harness.run_for(60)
    harness.set_crm_mon("steady")
    assert harness.run_for(10) == []
    harness.set_crm_mon("a ban")
    assert harness.run_for(10) == [0, 3]


def test_lost_vote_triggers_forecast_within_a_minute(harness: Harness) -> None:
    harness.run_for(130)
    harness.quorum = harness.quorum.replace("Total votes:      2", "Total votes:      1")
    (first, *_), previous_polls = harness.run_for(62), harness.quorum_polls
    assert first <= 60
    assert harness.run_for(60) == []
    assert harness.quorum_polls - previous_polls == 1


def test_new_holder_triggers_forecast(harness: Harness) -> None:
    harness.run_for(60)
    update_store(harness.store, arbiter__status=status("i-2"))
    assert harness.run_for(10) == [0, 3]
    assert harness.holders == {"eip": "i-2"}
    update_store(harness.store, arbiter__status=status("i-2"))
    assert harness.run_for(10) == []


def test_transition_postpones_forecast_for_a_limited_time(harness: Harness) -> None:
    harness.run_for(60)
    harness.set_crm_mon("starting", is_in_transition=True)
    assert harness.run_for(30) == [15]


def test_claim_postpones_forecast(harness: Harness) -> None:
    harness.run_for(60)
    harness.set_crm_mon("the other node is lost")
    harness.store.report_interval_seconds = CLAIM_INTERVAL_SECONDS
    assert harness.run_for(20) == []
    harness.store.report_interval_seconds = REPORT_INTERVAL_SECONDS
    assert harness.run_for(20) == [0]


def test_no_forecast_runs_while_node_is_joining(harness: Harness) -> None:
    harness.run_for(60)
    harness.set_crm_mon("joining", state="pending")
    assert harness.run_for(20) == []


@pytest.mark.parametrize(("duration_seconds", "follow_up_seconds"), [(1.0, 6), (4.0, 14)])
def test_cooldown_grows_with_forecast_duration_up_to_a_limit(
    harness: Harness, duration_seconds: float, follow_up_seconds: int
) -> None:
    harness.duration_seconds = duration_seconds
    harness.run_for(60)
    harness.set_crm_mon("another")
    assert harness.run_for(60) == pytest.approx([0, follow_up_seconds], abs=1)


def test_failed_forecast_is_reported_as_unknown_and_retried(harness: Harness) -> None:
    harness.run_for(60)
    harness.error_message = "cibadmin: exit status 4: Permission denied"
    harness.set_crm_mon("acls")
    assert harness.run_for(12) == [0, 5, 10]
    assert harness.store.snapshot().forecast.placements == {
        "eip": Placement(None, None, harness.error_message, ReasonCode.SCHEDULER_UNAVAILABLE)
    }
    assert harness.log_lines == ["Operation failed  operation=query_scheduler"]
    harness.error_message = ""
    harness.run_for(10)
    assert harness.store.snapshot().forecast.placements == READY
    assert harness.log_lines[1:] == ["Operation recovered  operation=query_scheduler"]


def test_forecast_of_oversized_cluster_is_retried_only_every_minute(harness: Harness) -> None:
    harness.error_message, harness.error_type = "400 resources", ClusterTooLargeError
    harness.run_for(60)
    assert len(harness.run_for(125)) == 2
    assert harness.store.snapshot().forecast.placements["eip"].reason == harness.error_message


def test_forecast_removes_subdirectories_without_following_symlinks(
    harness: Harness, tmp_path: Path
) -> None:
    folder, unrelated_file = tmp_path / "scheduler", tmp_path / "unrelated"
    unrelated_file.touch()
    (folder / "leftover").mkdir(parents=True)
    (folder / "leftover/link").symlink_to(tmp_path)

    harness.run_for(1)

    assert [path.name for path in folder.iterdir()] == ["cib.xml"]
    assert unrelated_file.exists()


def test_positive_forecast_is_repeated_every_four_minutes(harness: Harness) -> None:
    assert harness.run_for(500) == [0, 3, 243, 483]
    assert harness.store.snapshot().forecast.placements == READY


@pytest.mark.parametrize("placement", [Placement(True), Placement(False, "n2")])
def test_other_forecast_is_repeated_with_a_backoff_of_up_to_a_minute(
    harness: Harness, placement: Placement
) -> None:
    harness.placements = {"eip": placement}
    assert harness.run_for(200) == pytest.approx([0, 3, 12, 48, 108, 168], abs=1)


def test_forecast_ignores_merge_bans(harness: Harness) -> None:
    harness.cib = (
        "<configuration><constraints><rsc_location id='eip-arbiter-merge-eip-on-n1'/>"
        "<rsc_location id='own'/></constraints></configuration>"
    )
    harness.run_for(1)
    assert harness.constraints == ["own"]


def test_renamed_interface_causes_a_new_forecast(
    harness: Harness, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    install_node_files(tmp_path, monkeypatch)
    requirements = (Requirement(ReasonCode.INTERFACE_MISSING, "eth0"),)
    harness.placements = {"eip": Placement(True, "n2", requirements=requirements)}
    harness.run_for(10)
    assert harness.run_for(10) == []
    (tmp_path / "interfaces").write_text("  ens5: 0\n")
    assert harness.run_for(10) == [0, 3]
