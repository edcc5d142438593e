"""Tests when the agent repeats its failover forecast, using a fake clock and scheduler."""

from __future__ import annotations

import time
from collections.abc import Sequence
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from eip_agent.config import Settings
from eip_agent.node_state import Placement
from eip_agent.pacemaker.cib import Cib, ClusterTooLargeError
from eip_agent.pacemaker.forecast.updater import ReadinessCheck, copy_cib
from eip_agent.report_rules import PLACEMENT_MAX_AGE_SECONDS, with_placement
from eip_agent.state_store import StateStore
from eip_agent.system import CommandError, CommandResult
from eip_contract.report import MissingService, ReasonCode, ResourceState

from tests.support.agent.builders import status, with_view
from tests.support.agent.fake_sources import FakeCommands
from tests.support.agent.log import capture_log, format_without_details
from tests.support.agent.offline_cluster import TWO_NODES
from tests.support.agent.records import update_store

SERVICES = {"eip": ["eip", "app"]}
READY = {"eip": Placement(could_run=True, next_node="n2")}


class Harness:
    """Runs the real `ReadinessCheck` with a fake scheduler that records when it is called."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, folder: Path) -> None:
        self.now, self.duration_seconds, self.error_message = 100.0, 0.1, ""
        self.error_type: type[CommandError] = CommandError
        self.forecast_times: list[float] = []
        monkeypatch.setattr(time, "monotonic", lambda: self.now)
        monkeypatch.setattr(
            "eip_agent.pacemaker.forecast.updater.predict_placements", self._predict
        )
        monkeypatch.setattr("eip_agent.pacemaker.cib.check_command", self._query_cib)
        monkeypatch.setattr(
            "eip_agent.pacemaker.forecast.updater.find_followed_resources", lambda _: {}
        )
        self.missing: dict[str, MissingService] = {}
        monkeypatch.setattr(
            "eip_agent.pacemaker.forecast.updater.find_missing_services", lambda _: self.missing
        )
        monkeypatch.setattr("eip_agent.pacemaker.forecast.updater.find_enabled_parts", lambda _: {})
        monkeypatch.setattr(
            "eip_agent.pacemaker.forecast.updater.find_services", lambda _: SERVICES
        )
        self.quorum, self.quorum_polls = TWO_NODES, 0
        self.cib, self.updates = "<cib/>", 0
        self.placements, self.holders = READY, dict[str, str]()
        runtime_files: Any = SimpleNamespace(load=lambda _now: {})
        self.log_lines = capture_log(format_without_details)
        self.store = StateStore("n1", "i-1", runtime_files, FakeCommands(self._run_command))
        self.message_count: int | None = None
        self.check = ReadinessCheck(
            self.store,
            Settings(socket=str(folder / "agent.sock")),
            copy_cib,
            lambda: self.message_count,
        )
        self.set_crm_mon("steady")

    def _run_command(self, command: Sequence[str]) -> CommandResult:
        if "--no-children" in command:
            return CommandResult("cibadmin", 0, f'<cib epoch="3" num_updates="{self.updates}"/>')
        self.quorum_polls += 1
        return CommandResult("corosync-quorumtool", 0, f"Date: {self.now}\n{self.quorum}")

    def _query_cib(self, *_: str) -> CommandResult:
        text = f'<cib num_updates="{self.updates}" epoch="3" have-quorum="1">{self.cib}</cib>'
        return CommandResult("cibadmin", 0, text)

    def _predict(self, cib: Cib, holders: dict[str, str]) -> dict[str, Placement]:
        self.holders = holders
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
        """Run the readiness check for `seconds` of fake time, and return when it made forecasts.

        For example, [0, 3] means one forecast immediately and another one 3 seconds later.
        """
        started_at = self.now
        self.forecast_times = []  # `_predict` appends to this list.
        while self.now < started_at + seconds:
            self.now += self.check.step()  # `step` returns the delay until the next step.
        return [round(at - started_at) for at in self.forecast_times]


@pytest.fixture
def harness(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Harness:
    return Harness(monkeypatch, tmp_path)


def test_forecast_runs_hourly_in_steady_state(harness: Harness) -> None:
    assert harness.run_for(60) == [0, 3]
    assert harness.store.snapshot().readiness.placements == READY
    assert harness.run_for(7200) == pytest.approx([3545, 7146], abs=12)


def test_only_a_newer_poll_confirms_the_forecast(harness: Harness) -> None:
    """Otherwise, a failover request could follow a constraint that was just deleted."""
    harness.run_for(30)
    assert harness.store.snapshot().readiness.checked_at == harness.forecast_times[-1]
    harness.set_crm_mon("steady")
    harness.check.step()
    assert harness.store.snapshot().readiness.checked_at == harness.now


def test_forecast_stays_valid_while_inputs_are_unchanged(harness: Harness) -> None:
    harness.run_for(10)
    stopped = ResourceState("stopped", 5)
    for _ in range(120):
        harness.set_crm_mon("steady")
        harness.run_for(60)
        assert with_placement(harness.store.snapshot(), "eip", stopped).could_run
    harness.now += PLACEMENT_MAX_AGE_SECONDS + 1  # The check no longer runs.
    assert with_placement(harness.store.snapshot(), "eip", stopped) == stopped


@pytest.mark.parametrize(
    "config",
    [
        '<date_expression id="d"/>',
        '<nvpair name="failure-timeout"/>',
        '<primitive id="f" class="stonith"/>',
    ],
)
def test_forecast_runs_every_few_minutes_if_cib_is_time_dependent(
    harness: Harness, config: str
) -> None:
    harness.cib = f"<cib>{config}</cib>"
    assert harness.run_for(60) == [0, 3]
    assert harness.run_for(600) == pytest.approx([185, 426], abs=12)


def test_crm_mon_change_triggers_forecast_unless_only_timestamp_changed(harness: Harness) -> None:
    harness.run_for(60)
    harness.set_crm_mon("steady")
    assert harness.run_for(10) == []
    harness.set_crm_mon("a ban")
    assert harness.run_for(10) == [0, 3]


def test_cib_version_change_triggers_forecast_within_minutes(harness: Harness) -> None:
    harness.run_for(600)
    harness.updates += 1
    assert len(harness.run_for(260)) == 2, "at the change, and a little later"
    assert harness.run_for(600) == []


def test_forecast_of_transient_state_is_corrected_after_next_poll(harness: Harness) -> None:
    harness.placements = {"eip": Placement(could_run=False)}  # A failure that crm_mon missed.
    harness.run_for(5)
    harness.placements, harness.updates = READY, 1
    harness.set_crm_mon("steady")
    harness.run_for(1)
    assert harness.store.snapshot().readiness.placements == READY


def test_constant_hidden_changes_trigger_few_forecasts(
    harness: Harness,
) -> None:
    forecasts = 0
    for harness.updates in range(60):
        harness.set_crm_mon("steady")
        forecasts += len(harness.run_for(10))
    assert forecasts <= 8


def test_lost_vote_triggers_forecast_within_a_minute(harness: Harness) -> None:
    harness.run_for(130)
    harness.quorum = harness.quorum.replace("Total votes:      2", "Total votes:      1")
    (first, *_), previous_polls = harness.run_for(62), harness.quorum_polls
    assert first <= 60
    assert harness.run_for(60) == []
    assert harness.quorum_polls - previous_polls == 1


def test_votes_are_read_again_only_after_a_message_or_a_device_vote(harness: Harness) -> None:
    harness.message_count = 7
    harness.run_for(600)
    assert harness.quorum_polls == 1
    harness.message_count = 8
    harness.run_for(70)
    assert harness.quorum_polls == 2
    harness.store.update_record("quorum_vote", is_cast=True)
    harness.check.step()
    assert harness.quorum_polls == 3


def test_new_holder_triggers_forecast(harness: Harness) -> None:
    harness.run_for(60)
    update_store(harness.store, arbiter__status=status("i-2"))
    assert harness.run_for(10) == [0, 3]
    assert harness.holders == {"eip": "i-2"}
    update_store(harness.store, arbiter__status=status("i-2"))
    assert harness.run_for(10) == []


def test_unknown_forecast_is_repeated_every_minute(harness: Harness) -> None:
    harness.placements = {"eip": Placement(could_run=True, next_node=None)}
    assert harness.run_for(200) == pytest.approx([0, 3, 63, 123, 183], abs=3)


def test_transition_postpones_forecast_for_a_limited_time(harness: Harness) -> None:
    harness.run_for(60)
    harness.set_crm_mon("starting", is_in_transition=True)
    assert harness.run_for(30) == [15]


def test_claim_postpones_forecast(harness: Harness) -> None:
    harness.run_for(60)
    harness.set_crm_mon("the other node is lost")
    harness.store.report_interval_seconds = Settings().claim_seconds
    assert harness.run_for(20) == []
    harness.store.report_interval_seconds = Settings().report_seconds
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
    harness.run_for(10)
    assert len(harness.forecast_times) >= 4
    assert harness.store.snapshot().readiness.placements == {
        "eip": Placement(None, None, harness.error_message, ReasonCode.SCHEDULER_UNAVAILABLE)
    }
    assert harness.log_lines == ["Operation failed  operation=query_scheduler"]
    harness.error_message = ""
    harness.run_for(10)
    assert harness.store.snapshot().readiness.placements == READY
    assert harness.log_lines[1:] == ["Operation recovered  operation=query_scheduler"]


def test_forecast_of_oversized_cluster_is_retried_only_every_minute(harness: Harness) -> None:
    harness.error_message, harness.error_type = "400 resources", ClusterTooLargeError
    harness.run_for(10)
    assert len(harness.run_for(125)) == 2
    assert harness.store.snapshot().readiness.placements["eip"].reason == harness.error_message


def test_copy_cib_removes_subdirectories_without_following_symlinks(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    result = CommandResult("cibadmin", 0, "<cib/>")
    monkeypatch.setattr("eip_agent.pacemaker.cib.check_command", lambda *_: result)
    folder, unrelated_file = tmp_path / "scheduler", tmp_path / "unrelated"
    unrelated_file.touch()
    (folder / "leftover").mkdir(parents=True)
    (folder / "leftover/link").symlink_to(tmp_path)

    copy_cib(Settings(socket=str(tmp_path / "agent.sock")))

    assert [path.name for path in folder.iterdir()] == ["cib.xml"]
    assert unrelated_file.exists()


def report_service(harness: Harness, state: str, seconds: int, **view: Any) -> str:
    """Keep `db` in a state ("" for running) for some time, and return the reported state."""
    harness.missing = {"eip": MissingService("db", state)} if state else {}
    harness.set_crm_mon(f"{state} {view}", **view)
    harness.run_for(seconds)
    reported = with_placement(harness.store.snapshot(), "eip", ResourceState("started", 5))
    return reported.missing_service.state if reported.missing_service else ""


def test_missing_service_is_reported_from_grace_period_until_it_runs(harness: Harness) -> None:
    assert report_service(harness, "stopped", 14) == ""
    assert report_service(harness, "stopped", 4) == "stopped"
    assert report_service(harness, "stopped", 60, is_in_transition=True) == "stopped"
    assert report_service(harness, "", 2) == ""
    assert report_service(harness, "stopped", 14) == ""


def test_service_that_starts_during_a_slow_forecast_is_never_reported(harness: Harness) -> None:
    harness.duration_seconds = 8  # The forecast and its cooldown outlast the grace period.
    assert report_service(harness, "stopped", 1) == ""
    assert {report_service(harness, "", 1) for _ in range(20)} == {""}


def test_service_that_started_before_a_late_poll_is_not_reported(harness: Harness) -> None:
    harness.duration_seconds = 8
    assert report_service(harness, "stopped", 1) == ""
    harness.missing = {}
    harness.run_for(7)
    assert not harness.store.peek().readiness.missing_services


def test_missing_service_is_checked_again_if_its_confirmation_fails(harness: Harness) -> None:
    assert report_service(harness, "stopped", 14) == ""
    harness.cib = "<truncated"
    assert report_service(harness, "stopped", 2) == ""
    harness.cib = "<cib/>"
    assert report_service(harness, "stopped", 20) == "stopped"


def test_failed_confirmation_of_a_new_fault_does_not_clear_a_stored_fault(harness: Harness) -> None:
    assert report_service(harness, "stopped", 30) == "stopped"
    harness.missing = {**harness.missing, "vip": MissingService("web", "stopped")}
    harness.set_crm_mon("web has stopped")
    harness.run_for(14)
    harness.cib = "<truncated"
    for _ in range(30):
        harness.run_for(1)
        assert harness.store.peek().readiness.missing_services.keys() == {"eip"}


def test_stored_fault_remains_until_a_cib_copy_shows_the_service_running(harness: Harness) -> None:
    assert report_service(harness, "stopped", 30) == "stopped"
    readable_cib, harness.cib = harness.cib, "<truncated"
    harness.set_crm_mon("another resource has started")
    harness.run_for(1)
    assert harness.store.peek().readiness.missing_services.keys() == {"eip"}

    harness.cib = readable_cib
    harness.run_for(5)
    assert harness.store.peek().readiness.missing_services.keys() == {"eip"}

    harness.missing = {}
    harness.set_crm_mon("the service has started")
    harness.run_for(2)
    assert not harness.store.peek().readiness.missing_services


@pytest.mark.parametrize(
    ("forecast_seconds", "is_in_transition", "limit_seconds"),
    [(2, False, 20), (4, False, 20), (12, False, 20), (0.1, True, 95), (8, True, 95)],
)
def test_constant_changes_do_not_delay_the_report_of_a_missing_service(
    harness: Harness, *, forecast_seconds: float, is_in_transition: bool, limit_seconds: int
) -> None:
    harness.duration_seconds = forecast_seconds
    harness.missing = {"eip": MissingService("db", "stopped")}
    deadline = harness.now + limit_seconds
    while not harness.store.peek().readiness.missing_services:
        harness.set_crm_mon(f"changed at {harness.now}", is_in_transition=is_in_transition)
        harness.run_for(1)
        assert harness.now <= deadline


def test_slow_start_is_reported_after_a_longer_grace_period(harness: Harness) -> None:
    assert report_service(harness, "disabled", 60) == "disabled"
    assert report_service(harness, "stopped", 50, is_in_transition=True) == ""
    assert report_service(harness, "unpromoted", 10) == ""
    assert report_service(harness, "unpromoted", 30, is_in_transition=True) == ""
    assert report_service(harness, "unpromoted", 20, is_in_transition=True) == "unpromoted"


def test_slow_stop_on_the_peer_counts_toward_the_grace_period_of_a_start(harness: Harness) -> None:
    assert report_service(harness, "", 60, is_in_transition=True) == ""
    assert report_service(harness, "stopped", 25, is_in_transition=True) == ""
    assert report_service(harness, "stopped", 20, is_in_transition=True) == "stopped"


def test_finished_transition_does_not_shorten_the_next_grace_period(harness: Harness) -> None:
    assert report_service(harness, "", 80, is_in_transition=True) == ""
    assert report_service(harness, "", 30) == ""
    assert report_service(harness, "stopped", 80, is_in_transition=True) == ""


def test_failed_start_is_reported_while_pacemaker_retries(harness: Harness) -> None:
    assert report_service(harness, "failed", 70, is_in_transition=True) == "failed"


@pytest.mark.parametrize("state", ["maintenance", "standby", "unknown"])
def test_missing_service_is_not_reported_unless_online(harness: Harness, state: str) -> None:
    assert report_service(harness, "stopped", 60) == "stopped"
    harness.set_crm_mon(state, state=state)
    reported = with_placement(harness.store.snapshot(), "eip", ResourceState("started", 5))
    assert reported.missing_service is None


def test_missing_service_is_reported_if_cluster_is_too_large(harness: Harness) -> None:
    harness.error_type, harness.error_message = ClusterTooLargeError, "too large"
    assert report_service(harness, "stopped", 60) == "stopped"


def test_failed_service_stays_reported_while_a_recall_stops_the_ip(harness: Harness) -> None:
    assert report_service(harness, "failed", 60) == "failed"
    update_store(harness.store, quorum_vote__state="recalled")
    assert report_service(harness, "", 60) == "failed"
    update_store(harness.store, quorum_vote__state="refused")
    assert report_service(harness, "", 2) == ""


def test_missing_promotion_order_is_reported_without_the_scheduler(harness: Harness) -> None:
    harness.error_type, harness.error_message = ClusterTooLargeError, "too large"
    order = "<rsc_order first='db' first-action='promote' then='eip' then-action='start'/>"
    for orders, expected in (("", True), (order, False)):
        harness.cib = (
            "<configuration><resources><master id='db'/></resources><constraints>"
            "<rsc_colocation rsc='eip' with-rsc='db' with-rsc-role='Master' score='1'/>"
            f"{orders}</constraints></configuration>"
        )
        harness.set_crm_mon(orders)
        harness.run_for(10)
        reported = with_placement(harness.store.snapshot(), "eip", ResourceState("started", 5))
        assert reported.starts_before_promotion is expected


def test_service_and_inherited_block_are_found_without_the_scheduler(harness: Harness) -> None:
    harness.error_message = "crm_simulate timed out"
    harness.cib = (
        "<configuration><resources><group id='web'><meta_attributes>"
        "<nvpair id='eip-agent-merge-block-web' name='multiple-active' value='block'/>"
        "</meta_attributes><primitive id='eip' provider='eip-arbiter'/><primitive id='app'/>"
        "</group></resources></configuration>"
    )
    harness.run_for(10)
    readiness = harness.store.snapshot().readiness
    assert (readiness.services, readiness.inherits_block) == (SERVICES, {"eip": "app"})


def test_forecast_ignores_merge_bans(harness: Harness, tmp_path: Path) -> None:
    harness.cib = (
        "<configuration><constraints><rsc_location id='eip-arbiter-merge-eip-on-n1'/>"
        "<rsc_location id='own'/></constraints></configuration>"
    )
    cib = copy_cib(Settings(socket=str(tmp_path / "agent.sock")))
    assert [each.get("id") for each in cib.root.iter("rsc_location")] == ["own"]
