"""Tests the conditions under which the agent cleans up a failed start in Pacemaker."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any
from unittest.mock import Mock

from eip_agent.node_state import LastAction, NodeState
from eip_agent.pacemaker.actions.cib_writer import WriteResult

from tests.support.agent.builders import PEER, status, with_view
from tests.support.agent.records import with_fields
from tests.support.agent.requests import BUSY, PROMOTABLE, state_with_request

if TYPE_CHECKING:
    from pathlib import Path
from tests.support.agent.builders import FakePacemaker, build_failure_cleanup, failed_start_state


def test_refused_start_is_cleaned_up_shortly_after_partition_ends(
    tmp_path: Path,
) -> None:
    pacemaker = FakePacemaker()
    cleanup = build_failure_cleanup(tmp_path, pacemaker.writer)
    cleanup.record_failure("eip", 10.0)
    partitioned: dict[str, Any] = {"corosync__links": {2: False}, "arbiter__status": status(PEER)}
    cleanup.step(failed_start_state(11.0, **partitioned))
    cleanup.step(failed_start_state(12.0))
    cleanup.step(failed_start_state(13.0))
    assert not pacemaker.calls
    cleanup.step(failed_start_state(14.0))
    assert pacemaker.calls == ["--cleanup --resource eip --node n1"]
    cleanup.step(failed_start_state(15.0))
    assert len(pacemaker.calls) == 1
    cleanup.step(failed_start_state(40.0, pacemaker=with_view()))
    assert cleanup.resources == []


def test_cleanup_is_repeated_if_it_leaves_a_fail_count_without_a_record(tmp_path: Path) -> None:
    pacemaker = FakePacemaker()
    cleanup = build_failure_cleanup(tmp_path, pacemaker.writer)
    cleanup.record_failure("eip", 10.0)
    for now in (12.0, 14.0):
        cleanup.step(failed_start_state(now))
    assert len(pacemaker.calls) == 1
    view = with_view(resources__unrecorded_failures=frozenset({"eip"}))
    for now in (40.0, 42.0):
        cleanup.step(failed_start_state(now, pacemaker=view))
    assert len(pacemaker.calls) > 1


def test_failure_that_reappears_after_a_join_is_cleaned_up(
    tmp_path: Path,
) -> None:
    pacemaker = FakePacemaker()
    cleanup = build_failure_cleanup(tmp_path, pacemaker.writer)
    cleanup.record_failure("eip", 10.0)
    cleanup.step(failed_start_state(40.0, pacemaker=with_view()))
    assert cleanup.resources == [], "the failure appears to be cleared"
    last_actions = {"eip": LastAction("stopped", 10.0)}
    for now in (45.0, 46.0, 48.0):
        cleanup.step(failed_start_state(now, last_actions=last_actions))
    assert pacemaker.calls == ["--cleanup --resource eip --node n1"]
    cleanup.step(failed_start_state(80.0, pacemaker=with_view()))
    assert cleanup.resources == []
    for now in (145.0, 146.0, 150.0):
        cleanup.step(failed_start_state(now, last_actions=last_actions))
    assert len(pacemaker.calls) == 1, "a much later failure is unrelated"


def test_pending_cleanup_is_saved_when_the_disk_becomes_writable(tmp_path: Path) -> None:
    folder = tmp_path / "not there"
    cleanup = build_failure_cleanup(folder, FakePacemaker().writer)
    cleanup.record_failure("eip", 10.0)
    assert cleanup.resources == ["eip"]
    folder.mkdir()
    cleanup.step(failed_start_state(11.0))
    assert build_failure_cleanup(folder, FakePacemaker().writer).resources == ["eip"]


def test_no_cleanup_runs_while_resource_is_starting(tmp_path: Path) -> None:
    pacemaker = FakePacemaker()
    cleanup = build_failure_cleanup(tmp_path, pacemaker.writer)
    cleanup.record_failure("eip", 10.0)
    for now in (12.0, 15.0, 18.0):
        cleanup.step(failed_start_state(now, last_actions={"eip": LastAction("starting", now)}))
    assert not pacemaker.calls


def test_pending_cleanup_survives_restart_and_is_retried_after_errors(
    tmp_path: Path,
) -> None:
    pacemaker = FakePacemaker()
    before = build_failure_cleanup(tmp_path, pacemaker.writer)
    before.record_failure("eip", 0.0)
    cleanup = build_failure_cleanup(tmp_path, pacemaker.writer)
    assert cleanup.resources == ["eip"]
    pacemaker.error = "exit status 1"
    for now in range(1, 121):
        cleanup.step(failed_start_state(float(now)))
    assert 20 <= len(pacemaker.calls) <= 25, "command errors do not increase the backoff"
    assert build_failure_cleanup(tmp_path, pacemaker.writer).resources == ["eip"]
    cleanup.step(failed_start_state(140.0, pacemaker=with_view()))
    assert build_failure_cleanup(tmp_path, pacemaker.writer).resources == []


def test_cleanup_waits_for_the_transition_of_a_promotable_clone(tmp_path: Path) -> None:
    pacemaker = FakePacemaker()
    cleanup = build_failure_cleanup(tmp_path, pacemaker.writer)
    cleanup.record_failure("eip", 10.0)
    for now, dc_state in ((11.0, BUSY), (14.0, BUSY), (15.0, "S_IDLE")):
        assert not pacemaker.calls
        pacemaker.snapshot, pacemaker.dc_state = state_with_request(now, **PROMOTABLE), dc_state
        cleanup.step(failed_start_state(now))
    assert pacemaker.calls == ["--cleanup --resource eip --node n1"]


def test_failure_recorded_during_a_step_stays_pending(tmp_path: Path) -> None:
    def write(*_: object) -> WriteResult:
        cleanup.record_failure("vip", 40.0)
        return WriteResult(status=0)

    cleanup = build_failure_cleanup(tmp_path, Mock(write=write))
    cleanup.record_failure("eip", 1.0)
    cleanup.record_failure("vip", 24.0)
    cleanup.step(failed_start_state(37.0))
    cleanup.step(failed_start_state(40.0))
    assert cleanup.resources == ["eip", "vip"]


def running_state(now: float, **changes: Any) -> NodeState:
    """Return a state in which this node runs the resource but Pacemaker shows an old failure."""
    here = with_view(
        resources__failed_here=frozenset({"eip"}), resources__running_on={"eip": frozenset({"n1"})}
    )
    base = failed_start_state(
        now, pacemaker=here, last_actions={"eip": LastAction("started", 5.0, term=3)}
    )
    return with_fields(base, history__last_roles={"eip": "started"}, **changes)


def test_stale_failure_is_cleaned_up_on_the_holder(tmp_path: Path) -> None:
    pacemaker = FakePacemaker()
    cleanup = build_failure_cleanup(tmp_path, pacemaker.writer)
    for now in (10.0, 11.0, 12.0):
        cleanup.step(running_state(now))
    assert pacemaker.calls == ["--cleanup --resource eip --node n1"]


def test_no_cleanup_runs_on_holder_if_grant_is_missing_or_resource_may_run_elsewhere(
    tmp_path: Path,
) -> None:
    multiple_active = with_view(
        resources__failed_here=frozenset({"eip"}),
        resources__running_on={"eip": frozenset({"n1", "n2"})},
    )
    changes: list[dict[str, Any]] = [
        {"corosync__links": {2: False}},
        {"pacemaker": multiple_active},
        {"poll__read_at": 4.0},
        {"last_actions": {"eip": LastAction("started", 5.0)}},
        {"last_actions": {"eip": LastAction("starting", 5.0)}},
    ]
    for change in changes:
        pacemaker = FakePacemaker()
        cleanup = build_failure_cleanup(tmp_path, pacemaker.writer)
        for now in (10.0, 11.0, 12.0, 13.0):
            cleanup.step(with_fields(running_state(now), **change))
        assert not pacemaker.calls


def test_no_cleanup_runs_while_polls_fail(tmp_path: Path) -> None:
    pacemaker = FakePacemaker()
    cleanup = build_failure_cleanup(tmp_path, pacemaker.writer)
    cleanup.record_failure("eip", 1.0)
    for now in range(10, 40):
        cleanup.step(failed_start_state(float(now), errors__cluster_poll="timed out"))
    assert not pacemaker.calls


def test_backoff_is_reset_for_each_new_split_brain(tmp_path: Path) -> None:
    pacemaker = FakePacemaker()
    cleanup = build_failure_cleanup(tmp_path, pacemaker.writer)
    running_on_peer = with_view(
        resources__failed_here=frozenset({"eip"}), resources__running_on={"eip": frozenset({"n2"})}
    )
    for minute in range(1, 8):
        now = 60.0 * minute
        cleanup.record_failure("eip", now)
        for after in (1, 3):
            cleanup.step(failed_start_state(now + after, pacemaker=running_on_peer))
        assert len(pacemaker.calls) == minute
        cleanup.step(failed_start_state(now + 40, pacemaker=with_view()))


def test_cleanup_backs_off_while_resource_runs_on_the_holder(tmp_path: Path) -> None:
    pacemaker = FakePacemaker()
    cleanup = build_failure_cleanup(tmp_path, pacemaker.writer)
    cleanup.record_failure("eip", 1.0)
    running_on_peer = with_view(
        resources__failed_here=frozenset({"eip"}), resources__running_on={"eip": frozenset({"n2"})}
    )
    for now in range(10, 300):
        cleanup.step(failed_start_state(float(now), pacemaker=running_on_peer))
    assert len(pacemaker.calls) == 5
    cleanup.step(failed_start_state(300.0))
    assert len(pacemaker.calls) == 6, "the backoff ends when no node runs the resource"


def test_failed_resource_is_cleaned_up_although_a_third_node_is_lost(tmp_path: Path) -> None:
    pacemaker = FakePacemaker()
    cleanup = build_failure_cleanup(tmp_path, pacemaker.writer)
    cleanup.record_failure("eip", 1.0)
    view = with_view(resources__failed_here=frozenset({"eip"}), membership__lost=frozenset({"n3"}))
    last_actions = {"eip": LastAction("started", 0.0)}
    for now in (10.0, 12.0):
        cleanup.step(
            failed_start_state(
                now,
                pacemaker=view,
                last_actions=last_actions,
                history__last_roles={"eip": "failed"},
            )
        )
    assert pacemaker.calls == ["--cleanup --resource eip --node n1"]
