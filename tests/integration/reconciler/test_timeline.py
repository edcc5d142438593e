"""Tests for the 24-hour timeline, from the checks that record it to the output of `status`."""

from __future__ import annotations

import re

import pytest
from eip_arbiter.health.models import TIMELINE_SLOTS, Timeline
from eip_arbiter.reconciler.delivery import AlertSender
from eip_arbiter_cli import output

from tests.support.builders import NOW
from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter
from tests.support.local_reconciler import IsolatedFleetStore, LocalReconciler


@pytest.fixture
def checks(local: LocalArbiter, cluster: Cluster) -> LocalReconciler:
    """Return the reconciler of a cluster that has been healthy for an hour."""
    local.settle_on_n1(cluster)
    checks = LocalReconciler(local, cluster)
    check_healthy(checks, 0, 3_600)
    return checks


def check_healthy(checks: LocalReconciler, *delays_seconds: int) -> None:
    """After each delay, deliver healthy reports and run the reconciler."""
    for seconds in delays_seconds:
        checks.local.wait(seconds)
        checks.send_heartbeats()
        checks.run_once(0)


def list_states(checks: LocalReconciler) -> list[str]:
    return [state for state, _, _ in checks.last_check.timeline.list_periods(checks.local.now_ms)]


def test_status_shows_roles_outage_age_and_timeline(
    checks: LocalReconciler, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    local, cluster = checks.local, checks.cluster
    local.wait(200)
    local.deliver(cluster.stands_by("n2"))
    local.deliver(cluster.report("n1", state="failed", for_ms=190_000))
    monkeypatch.setattr(type(local.fleet), "read_last_run", lambda _: local.now_ms)
    status = local.query("status", cluster)
    with monkeypatch.context() as patch:
        patch.setattr("time.time", lambda: local.now_ms / 1000)
        output.print_view(output.render_status(status, verbose=True))
    printed = capsys.readouterr().out
    assert "/eip/down, for 3 min" in printed
    assert re.search(r"n1 +\S+1a +failed: eip +[0-9.]+ .*\nn2 +\S+1b +standby ", printed)
    assert printed.count("agent 0.5.0") == 2
    assert re.fullmatch(r"(?=.{72} )\.+_{3,4}X{1,2} now", printed.splitlines()[-1])


def test_outage_of_seconds_stays_visible_for_a_day(checks: LocalReconciler) -> None:
    checks.local.deliver(checks.cluster.report("n1", state="failed"))
    checks.run_once(1)
    check_healthy(checks, 1, 3_600)
    assert list_states(checks) == ["no_data", "ok", "down", "ok"]
    checks.local.wait(22 * 3_600)
    assert list_states(checks) == ["ok", "down", "ok"]
    checks.local.wait(3_600)
    assert list_states(checks) == ["ok"]


def test_outage_between_two_checks_is_recorded(
    checks: LocalReconciler, monkeypatch: pytest.MonkeyPatch
) -> None:
    local, cluster = checks.local, checks.cluster
    monkeypatch.setattr(IsolatedFleetStore, "read_last_run", lambda _: local.now_ms)
    sender = AlertSender(local.arbiter, checks.reconciler.fleet_store)
    for report in (cluster.report("n1", state="failed", for_ms=6_000), cluster.runs("n1")):
        local.deliver(cluster.stands_by("n2"), after_seconds=6)
        sender.check_outages(local.arbiter.on_report(report, local.now_ms), "")
    local.wait(3_600)
    assert list_states(checks) == ["no_data", "ok", "down", "ok"]


def test_move_between_two_checks_is_recorded(checks: LocalReconciler) -> None:
    checks.local.switch_over(checks.cluster)
    checks.run_once(1)
    assert list_states(checks)[:3] == ["no_data", "ok", "moved"]


def test_missed_runs_have_no_data(checks: LocalReconciler, monkeypatch: pytest.MonkeyPatch) -> None:
    with monkeypatch.context() as patch:
        patch.setattr(IsolatedFleetStore, "record_run", lambda _, at_ms: at_ms - 7_200_000)
        checks.run_once(7_200)
    check_healthy(checks, 60, 3_600)
    assert list_states(checks) == ["no_data", "ok", "no_data", "ok"]


def test_failed_check_has_no_data(checks: LocalReconciler, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("eip_arbiter.reconciler.loop.repair_drift", lambda *_: 1 / 0)
    with pytest.raises(ZeroDivisionError):
        checks.run_once(1)
    assert list_states(checks) == ["no_data", "ok", "no_data"]


def test_timeline_of_a_flapping_cluster_has_a_fixed_size() -> None:
    timeline = Timeline()
    for minute in range(2_000):
        timeline = timeline.record(("ok", "down")[minute % 2], NOW + minute * 60_000)
    assert len(timeline.slots) == TIMELINE_SLOTS
