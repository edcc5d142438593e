"""When the agent asks Pacemaker's scheduler, on a fake clock; what it answers is told elsewhere."""

from __future__ import annotations

import time
from collections.abc import Sequence
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from eip_agent.config import Settings
from eip_agent.pacemaker.cib import Cib, ClusterTooLargeError
from eip_agent.pacemaker.readiness import ReadinessCheck, copy_cib
from eip_agent.report import PLACEMENT_MAX_AGE_SECONDS, with_placement
from eip_agent.state import Placement, StateStore
from eip_agent.system import CommandError, CommandResult
from eip_contract.report import ReasonCode, ResourceState
from support.agent.fake_sources import FakeCommands
from support.agent.log import capture_log, format_without_details
from support.agent.offline_cluster import TWO_NODES
from support.agent.records import update_store
from unit.agent.test_report_fields import status, with_view

READY = {"eip": Placement(could_run=True, next_node="n2")}


class Asked:
    """The shipped outlook in front of a scheduler that notes when it is asked."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, folder: Path) -> None:
        self.now, self.takes, self.refuses = 100.0, 0.1, ""
        self.error: type[CommandError] = CommandError
        self.at: list[float] = []
        monkeypatch.setattr(time, "monotonic", lambda: self.now)
        monkeypatch.setattr("eip_agent.pacemaker.readiness.predict_placements", self._ask)
        monkeypatch.setattr("eip_agent.pacemaker.cib.check_command", self._query)
        self.quorum, self.looked_at_quorum = TWO_NODES, 0
        self.cib, self.updates = "<cib/>", 0
        self.answer, self.holders = READY, dict[str, str]()
        words: Any = SimpleNamespace(load=lambda _now: {})
        self.said = capture_log(format_without_details)
        self.board = StateStore("n1", "i-1", words, FakeCommands(self._show))
        self.outlook = ReadinessCheck(
            self.board, Settings(socket=str(folder / "agent.sock")), copy_cib
        )
        self.shows("calm")

    def _show(self, command: Sequence[str]) -> CommandResult:
        if "--no-children" in command:
            return CommandResult("cibadmin", 0, f'<cib epoch="3" num_updates="{self.updates}"/>')
        self.looked_at_quorum += 1
        return CommandResult("corosync-quorumtool", 0, f"Date: {self.now}\n{self.quorum}")

    def _query(self, *_: str) -> CommandResult:
        text = f'<cib num_updates="{self.updates}" epoch="3" have-quorum="1">{self.cib}</cib>'
        return CommandResult("cibadmin", 0, text)

    def _ask(self, cib: Cib, holders: dict[str, str]) -> dict[str, Placement]:
        self.holders = holders
        assert Path(cib.path).parent.stat().st_mode & 0o777 == 0o700
        self.at.append(self.now)
        self.now += self.takes
        if self.refuses:
            raise self.error(self.refuses)
        return self.answer

    def shows(self, text: str, **view: Any) -> None:
        text = f"<last_update time='{self.now}'/>{text}"
        update_store(
            self.board, poll__crm_mon_xml=text, pacemaker=with_view(**view), poll__read_at=self.now
        )

    def for_seconds(self, seconds: int) -> list[float]:
        """Steps each second; tells when it was asked meanwhile, rounded, from now on."""
        began, self.at = self.now, []
        while self.now < began + seconds:
            self.now += self.outlook.step()
        return [round(at - began) for at in self.at]


@pytest.fixture
def asked(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Asked:
    return Asked(monkeypatch, tmp_path)


def test_a_calm_cluster_has_it_asked_each_hour_only(asked: Asked) -> None:
    assert asked.for_seconds(60) == [0, 3]
    assert asked.board.snapshot().readiness.placements == READY
    assert asked.for_seconds(7200) == pytest.approx([3545, 7146], abs=12)


def test_an_answer_counts_for_as_long_as_nothing_speaks_against_it(asked: Asked) -> None:
    asked.for_seconds(10)
    stopped = ResourceState("stopped", 5)
    for _ in range(120):
        asked.for_seconds(60)
        assert with_placement(asked.board.snapshot(), "eip", stopped).could_run
    asked.now += PLACEMENT_MAX_AGE_SECONDS + 1  # nobody looks any more
    assert with_placement(asked.board.snapshot(), "eip", stopped) == stopped


@pytest.mark.parametrize(
    "timed",
    [
        '<date_expression id="d"/>',
        '<nvpair name="failure-timeout"/>',
        '<primitive id="f" class="stonith"/>',
    ],
)
def test_what_changes_and_is_not_shown_is_asked_every_few_minutes(asked: Asked, timed: str) -> None:
    asked.cib = f"<cib>{timed}</cib>"
    assert asked.for_seconds(60) == [0, 3]
    assert asked.for_seconds(600) == pytest.approx([185, 426], abs=12)


def test_the_time_in_the_text_is_no_change_but_anything_else_is_one(asked: Asked) -> None:
    asked.for_seconds(60)
    asked.shows("calm")
    assert asked.for_seconds(10) == []
    asked.shows("a ban")
    assert asked.for_seconds(10) == [0, 3]


def test_what_only_the_version_of_the_cib_tells_is_seen_within_minutes(asked: Asked) -> None:
    asked.for_seconds(600)
    asked.updates += 1
    assert len(asked.for_seconds(260)) == 2, "at the change, and a little later"
    assert asked.for_seconds(600) == []


def test_what_came_and_went_between_two_looks_is_not_believed_for_minutes(asked: Asked) -> None:
    asked.answer = {"eip": Placement(could_run=False)}  # a failure, which no `crm_mon` has shown
    asked.for_seconds(5)
    asked.answer, asked.updates = READY, 1
    asked.shows("calm")
    asked.for_seconds(1)
    assert asked.board.snapshot().readiness.placements == READY


def test_a_cib_that_changes_unseen_all_the_time_has_it_asked_every_few_minutes_only(
    asked: Asked,
) -> None:
    questions = 0
    for asked.updates in range(60):
        asked.shows("calm")
        questions += len(asked.for_seconds(10))
    assert questions <= 8


def test_a_vote_that_is_lost_is_seen_within_a_minute(asked: Asked) -> None:
    asked.for_seconds(130)
    asked.quorum = asked.quorum.replace("Total votes:      2", "Total votes:      1")
    (first, *_), looked = asked.for_seconds(62), asked.looked_at_quorum
    assert first <= 60
    assert asked.for_seconds(60) == []
    assert asked.looked_at_quorum - looked == 1


def test_whose_loss_is_the_question_is_asked_anew_when_the_address_moves(asked: Asked) -> None:
    asked.for_seconds(60)
    update_store(asked.board, arbiter__status=status("i-2"))
    assert asked.for_seconds(10) == [0, 3]
    assert asked.holders == {"eip": "i-2"}
    update_store(asked.board, arbiter__status=status("i-2"))
    assert asked.for_seconds(10) == []


def test_what_is_not_known_is_asked_again_each_minute(asked: Asked) -> None:
    asked.answer = {"eip": Placement(could_run=True, next_node=None)}
    assert asked.for_seconds(200) == pytest.approx([0, 3, 63, 123, 183], abs=3)


def test_what_pacemaker_is_about_to_change_is_waited_for_but_not_for_ever(asked: Asked) -> None:
    asked.for_seconds(60)
    asked.shows("starting", is_in_transition=True)
    assert asked.for_seconds(30) == [15]


def test_a_claim_goes_first(asked: Asked) -> None:
    asked.for_seconds(60)
    asked.shows("the other node is lost")
    asked.board.report_interval_seconds = Settings().claim_seconds
    assert asked.for_seconds(20) == []
    asked.board.report_interval_seconds = Settings().report_seconds
    assert asked.for_seconds(20) == [0]


def test_a_view_that_is_not_settled_is_not_asked_about(asked: Asked) -> None:
    asked.for_seconds(60)
    asked.shows("joining", state="pending")
    assert asked.for_seconds(20) == []


@pytest.mark.parametrize(("takes", "again"), [(1.0, 6), (4.0, 14)])
def test_a_slow_scheduler_gets_longer_pauses_up_to_a_bound(
    asked: Asked, takes: float, again: int
) -> None:
    asked.takes = takes
    asked.for_seconds(60)
    asked.shows("another")
    assert asked.for_seconds(60) == pytest.approx([0, again], abs=1)


def test_without_an_answer_it_is_unknown_with_the_reason_and_asked_again(asked: Asked) -> None:
    asked.for_seconds(60)
    asked.refuses = "cibadmin: exit status 4: Permission denied"
    asked.shows("acls")
    asked.for_seconds(10)
    assert len(asked.at) >= 4
    assert asked.board.snapshot().readiness.placements == {
        "eip": Placement(None, None, asked.refuses, ReasonCode.SCHEDULER_UNAVAILABLE)
    }
    assert asked.said == ["Operation failed  operation=query_scheduler"]
    asked.refuses = ""
    asked.for_seconds(10)
    assert asked.board.snapshot().readiness.placements == READY
    assert asked.said[1:] == ["Operation recovered  operation=query_scheduler"]


@pytest.mark.parametrize("could_run", [True, False, None])
def test_bad_health_is_tolerated_where_the_scheduler_would_run_the_service_all_the_same(
    asked: Asked, could_run: bool | None
) -> None:
    red = ("Pacemaker node health is red",)
    asked.for_seconds(10)
    asked.answer = {"eip": Placement(could_run)}
    asked.shows("red", health_failures=red)
    assert asked.board.snapshot().readiness.ignored_health_failures == (), (
        "what it said while all was green is no yes"
    )
    asked.for_seconds(10)
    assert asked.board.snapshot().readiness.ignored_health_failures == (red if could_run else ())


def test_a_cluster_that_is_too_large_is_not_asked_about_at_each_look(asked: Asked) -> None:
    asked.refuses, asked.error = "400 resources", ClusterTooLargeError
    asked.for_seconds(10)
    assert len(asked.for_seconds(125)) == 2
    assert asked.board.snapshot().readiness.placements["eip"].reason == asked.refuses
