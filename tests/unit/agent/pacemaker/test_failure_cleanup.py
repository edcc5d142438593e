"""When the agent has Pacemaker forget a failed start, and when it keeps its hands off."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from eip_agent.state import LastAction, NodeState
from support.agent.records import with_fields
from unit.agent.test_report_fields import PEER, status, with_view

if TYPE_CHECKING:
    from pathlib import Path
from support.agent.builders import FakeCrmResource, build_failure_cleanup, failed_start_state


def test_a_refused_start_is_forgotten_once_the_cluster_has_been_whole_for_a_while(
    tmp_path: Path,
) -> None:
    pacemaker = FakeCrmResource()
    clean_up = build_failure_cleanup(tmp_path, pacemaker.run)
    clean_up.record_failure("eip", 10.0)
    apart: dict[str, Any] = {"corosync__links": {2: False}, "arbiter__status": status(PEER)}
    clean_up.step(failed_start_state(11.0, **apart))
    clean_up.step(failed_start_state(12.0))
    clean_up.step(failed_start_state(13.0))
    assert not pacemaker.calls
    clean_up.step(failed_start_state(14.0))
    assert pacemaker.calls == ["--cleanup --resource eip --node n1"]
    clean_up.step(failed_start_state(15.0))
    assert len(pacemaker.calls) == 1
    clean_up.step(failed_start_state(40.0, pacemaker=with_view()))
    assert clean_up.resources == []


def test_a_failure_that_was_only_missing_while_nodes_joined_is_forgotten_too(
    tmp_path: Path,
) -> None:
    pacemaker = FakeCrmResource()
    clean_up = build_failure_cleanup(tmp_path, pacemaker.run)
    clean_up.record_failure("eip", 10.0)
    clean_up.step(failed_start_state(40.0, pacemaker=with_view()))
    assert clean_up.resources == [], "it seems to be gone"
    word = {"eip": LastAction("stopped", 10.0)}
    for now in (45.0, 46.0, 48.0):
        clean_up.step(failed_start_state(now, last_actions=word))
    assert pacemaker.calls == ["--cleanup --resource eip --node n1"]
    clean_up.step(failed_start_state(80.0, pacemaker=with_view()))
    assert clean_up.resources == []
    for now in (145.0, 146.0, 150.0):
        clean_up.step(failed_start_state(now, last_actions=word))
    assert len(pacemaker.calls) == 1, "by then it is another one"


def test_what_is_owed_outlives_a_full_disk_and_is_kept_once_there_is_room(tmp_path: Path) -> None:
    folder = tmp_path / "not there"
    clean_up = build_failure_cleanup(folder, FakeCrmResource().run)
    clean_up.record_failure("eip", 10.0)
    assert clean_up.resources == ["eip"]
    folder.mkdir()
    clean_up.step(failed_start_state(11.0))
    assert build_failure_cleanup(folder, FakeCrmResource().run).resources == ["eip"]


def test_nothing_is_cleaned_up_while_the_resource_starts_or_runs(tmp_path: Path) -> None:
    pacemaker = FakeCrmResource()
    clean_up = build_failure_cleanup(tmp_path, pacemaker.run)
    clean_up.record_failure("eip", 10.0)
    for now in (12.0, 15.0, 18.0):
        clean_up.step(failed_start_state(now, last_actions={"eip": LastAction("starting", now)}))
    assert not pacemaker.calls


def test_refused_starts_are_remembered_across_restarts_and_tried_again_while_pacemaker_fails(
    tmp_path: Path,
) -> None:
    pacemaker = FakeCrmResource()
    before = build_failure_cleanup(tmp_path, pacemaker.run)
    before.record_failure("eip", 0.0)
    clean_up = build_failure_cleanup(tmp_path, pacemaker.run)
    assert clean_up.resources == ["eip"]
    pacemaker.error = "exit status 1"
    for now in range(1, 121):
        clean_up.step(failed_start_state(float(now)))
    assert 20 <= len(pacemaker.calls) <= 25, "a failing command is no reason to wait ever longer"
    assert build_failure_cleanup(tmp_path, pacemaker.run).resources == ["eip"]
    clean_up.step(failed_start_state(140.0, pacemaker=with_view()))
    assert build_failure_cleanup(tmp_path, pacemaker.run).resources == []


def test_what_failed_anew_during_a_step_is_not_taken_for_forgotten(tmp_path: Path) -> None:
    def run(_: list[str]) -> str:
        clean_up.record_failure("vip", 40.0)
        return ""

    clean_up = build_failure_cleanup(tmp_path, run)
    clean_up.record_failure("eip", 1.0)
    clean_up.record_failure("vip", 24.0)
    clean_up.step(failed_start_state(37.0))
    clean_up.step(failed_start_state(40.0))
    assert clean_up.resources == ["eip", "vip"]


def running(now: float, **changes: Any) -> NodeState:
    """Granted here long ago and running, while Pacemaker shows an old failure of it here."""
    here = with_view(
        resources__failed_here=frozenset({"eip"}), resources__running_on={"eip": frozenset({"n1"})}
    )
    base = failed_start_state(
        now, pacemaker=here, last_actions={"eip": LastAction("started", 5.0, term=3)}
    )
    return with_fields(base, history__last_roles={"eip": "started"}, **changes)


def test_a_failure_that_a_join_brought_back_is_forgotten_on_the_holder(tmp_path: Path) -> None:
    pacemaker = FakeCrmResource()
    clean_up = build_failure_cleanup(tmp_path, pacemaker.run)
    for now in (10.0, 11.0, 12.0):
        clean_up.step(running(now))
    assert pacemaker.calls == ["--cleanup --resource eip --node n1"]


def test_nothing_is_forgotten_on_a_holder_while_others_may_run_it_or_it_was_not_granted(
    tmp_path: Path,
) -> None:
    twice = with_view(
        resources__failed_here=frozenset({"eip"}),
        resources__running_on={"eip": frozenset({"n1", "n2"})},
    )
    changes: list[dict[str, Any]] = [
        {"corosync__links": {2: False}},
        {"pacemaker": twice},
        {"poll__read_at": 4.0},
        {"last_actions": {"eip": LastAction("started", 5.0)}},
        {"last_actions": {"eip": LastAction("starting", 5.0)}},
    ]
    for change in changes:
        pacemaker = FakeCrmResource()
        clean_up = build_failure_cleanup(tmp_path, pacemaker.run)
        for now in (10.0, 11.0, 12.0, 13.0):
            clean_up.step(with_fields(running(now), **change))
        assert not pacemaker.calls


def test_nothing_is_forgotten_on_a_view_that_only_stands(tmp_path: Path) -> None:
    pacemaker = FakeCrmResource()
    clean_up = build_failure_cleanup(tmp_path, pacemaker.run)
    clean_up.record_failure("eip", 1.0)
    for now in range(10, 40):
        clean_up.step(failed_start_state(float(now), errors__cluster_poll="no answer"))
    assert not pacemaker.calls


def test_each_new_split_brain_bans_a_node_no_longer_than_the_first(tmp_path: Path) -> None:
    pacemaker = FakeCrmResource()
    clean_up = build_failure_cleanup(tmp_path, pacemaker.run)
    served = with_view(
        resources__failed_here=frozenset({"eip"}), resources__running_on={"eip": frozenset({"n2"})}
    )
    for minute in range(1, 8):
        now = 60.0 * minute
        clean_up.record_failure("eip", now)
        for after in (1, 3):
            clean_up.step(failed_start_state(now + after, pacemaker=served))
        assert len(pacemaker.calls) == minute
        clean_up.step(failed_start_state(now + 40, pacemaker=with_view()))


def test_starts_beside_the_holders_copy_are_forgotten_ever_later(tmp_path: Path) -> None:
    pacemaker = FakeCrmResource()
    clean_up = build_failure_cleanup(tmp_path, pacemaker.run)
    clean_up.record_failure("eip", 1.0)
    served = with_view(
        resources__failed_here=frozenset({"eip"}), resources__running_on={"eip": frozenset({"n2"})}
    )
    for now in range(10, 300):
        clean_up.step(failed_start_state(float(now), pacemaker=served))
    assert len(pacemaker.calls) == 5
    clean_up.step(failed_start_state(300.0))
    assert len(pacemaker.calls) == 6, "at once when it runs nowhere"


def test_a_failed_copy_is_forgotten_though_a_third_node_is_dead(tmp_path: Path) -> None:
    pacemaker = FakeCrmResource()
    clean_up = build_failure_cleanup(tmp_path, pacemaker.run)
    clean_up.record_failure("eip", 1.0)
    view = with_view(resources__failed_here=frozenset({"eip"}), membership__lost=frozenset({"n3"}))
    words = {"eip": LastAction("started", 0.0)}
    for now in (10.0, 12.0):
        clean_up.step(
            failed_start_state(
                now, pacemaker=view, last_actions=words, history__last_roles={"eip": "failed"}
            )
        )
    assert pacemaker.calls == ["--cleanup --resource eip --node n1"]
