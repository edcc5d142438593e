"""Promise rounds: what is drawn, and how a promise is held against what came."""

from __future__ import annotations

import contextlib
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from tools.lab.promises import draw as drawing
from tools.lab.promises import worker
from tools.lab.promises.draw import ROUNDS_OF_A_CLUSTER, draw
from tools.lab.promises.judge import Came, Promise, judge
from tools.lab.promises.play import SpoiledError
from tools.lab.promises.rounds import count_replays, shared, summarize
from tools.lab.promises.twists import TWISTS

MANY = [draw(1, number) for number in range(1, 1001)]
GREEN = Promise("n1", True, 0, "n2", (), "n2 gets it", True, "all is well", "n2", "ok")
RED = replace(
    GREEN,
    not_ready=1,
    why_not=("n2 is banned",),
    well=False,
    doctor="n2 is banned",
    to=None,
    failover="failure",
)
LOST, SERVED = Came(None, 20.0), Came("n2", 4.0)


def test_the_same_seed_and_number_are_the_same_round() -> None:
    one, other = draw(7, 3), draw(7, 3)
    assert one == other
    assert one.chance.random() == other.chance.random()
    assert one != draw(8, 3)


def test_everything_is_drawn_and_can_be_done() -> None:
    assert {name for plan in MANY for name in plan.twists} == set(drawing.TWISTS) == set(TWISTS)
    assert {plan.fault for plan in MANY} == set(drawing.FAULTS)
    assert {plan.kind.quorum for plan in MANY} == {q for qs in drawing.QUORUM.values() for q in qs}


def test_rounds_of_one_size_share_their_cluster_in_turn() -> None:
    for size in (2, 3):
        kinds = [plan.kind for plan in MANY if plan.kind.size == size][:ROUNDS_OF_A_CLUSTER]
        assert len(set(kinds)) == 1


def test_workers_share_the_rounds_by_clusters() -> None:
    numbers = range(1, 4 * ROUNDS_OF_A_CLUSTER + 1)
    workers = shared(1, numbers, 3)
    assert sorted(number for mine in workers for number in mine) == list(numbers)
    kinds = [[(drawing.cluster_of(n), draw(1, n).kind.size) for n in mine] for mine in workers]
    assert [len(set(mine)) for mine in kinds] == [2, 1, 1]
    assert shared(1, [7], 3) == [[7]]


def test_a_part_of_a_group_is_twisted_only_where_there_is_one() -> None:
    for plan in MANY:
        assert plan.kind.part or not any(name.endswith("part") for name in plan.twists)


@pytest.mark.parametrize(
    ("promise", "came", "fault", "kinds"),
    [
        (GREEN, SERVED, "power_loss", []),
        (GREEN, LOST, "power_loss", ["green"] * 4),
        (GREEN, Came("n3", 4.0), "power_loss", ["green"]),
        (RED, LOST, "power_loss", []),
        (RED, SERVED, "power_loss", ["red"] * 3),
        (replace(RED, to="n2", failover=""), SERVED, "power_loss", ["red"]),
        (replace(RED, asked="n3", not_ready=0, to="n2"), SERVED, "power_loss", []),
        (RED, SERVED, "stop", []),
        (replace(RED, well=True), LOST, "power_loss", ["green"]),
        (replace(RED, why_not=()), LOST, "power_loss", ["green"]),
        (replace(GREEN, serves=False), LOST, "power_loss", ["green"]),
        (replace(RED, serves=False), LOST, "power_loss", []),
        (replace(RED, serves=False, well=True), LOST, "power_loss", ["green"]),
        (replace(GREEN, not_ready=1), SERVED, "power_loss", ["red"]),
    ],
)
def test_what_did_not_come_true_is_told(
    promise: Promise, came: Came, fault: str, kinds: list[str]
) -> None:
    told: Any = judge(promise, came, fault)
    assert [sentence.partition(":")[0] for sentence in told] == kinds


def test_the_agents_doctor_fails_on_no_cluster_that_is_as_documented() -> None:
    failing = replace(GREEN, failures=("Corosync quorum",))
    assert judge(failing, SERVED, "power_loss") == ()
    (told,) = judge(failing, SERVED, "power_loss", twisted=False)
    assert told.startswith("red: ")


def test_summary_counts_replays_by_cause(monkeypatch: pytest.MonkeyPatch) -> None:
    """Run 1 passes at once, runs 2 and 3 pass when replayed, and run 4 fails twice."""
    attempts = iter([SERVED, LOST, SERVED, None, SERVED, LOST, LOST])

    def play(_lab: object, _plan: object) -> tuple[Promise, Came, list[object]]:
        if (came := next(attempts)) is None:
            raise SpoiledError("the cluster did not come up")
        return GREEN, came, []

    slow_pulse = SimpleNamespace(was_late=True, worst_seconds=2.0)
    monkeypatch.setattr(worker, "play", play)
    monkeypatch.setattr(worker, "Pulse", lambda _aws: contextlib.nullcontext(slow_pulse))
    monkeypatch.setattr(
        worker, "lab_of", lambda kind: contextlib.nullcontext(SimpleNamespace(kind=kind, aws=None))
    )
    outcomes = list(worker.rounds(MANY[:4], None))
    assert [len(outcome["replays"]) for outcome in outcomes] == [0, 1, 1, 1]
    assert [bool(outcome["violations"]) for outcome in outcomes] == [False, False, False, True]
    assert count_replays(outcomes) == {"slow_machine": 2, "lab_failure": 1}
    assert "2 replayed after a wrong prediction on a slow machine" in summarize(outcomes)
