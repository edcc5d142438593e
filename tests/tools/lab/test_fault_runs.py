"""Tests for how runs are drawn, distributed and replayed, and how predictions are checked."""

from __future__ import annotations

import hashlib
from collections.abc import Iterator, Sequence
from contextlib import nullcontext
from dataclasses import replace
from unittest.mock import MagicMock

import pytest

from tools.lab.cluster.protocol import ClusterError
from tools.lab.faults import INJECTORS
from tools.lab.limits import Suite
from tools.lab.random_faults import worker
from tools.lab.random_faults.__main__ import assign_batches, format_repeat_command, parse_arguments
from tools.lab.random_faults.health import UnhealthyClusterError
from tools.lab.random_faults.outcome import Outcome
from tools.lab.random_faults.plan import KINDS, draw_plan
from tools.lab.random_faults.predictions import execution
from tools.lab.random_faults.predictions.changes import CHANGES
from tools.lab.random_faults.predictions.invariants import Prediction, check_prediction
from tools.lab.random_faults.predictions.plan import (
    FAULT_WEIGHTS,
    QUORUM_OPTIONS,
    draw_prediction_plan,
)
from tools.lab.random_faults.report import build_json_report, format_summary

FAULT_PLANS = [draw_plan(1, number, overlay=number > 500) for number in range(1, 1001)]
PREDICTION_PLANS = [draw_prediction_plan(1, number) for number in range(1, 1001)]
READY = Prediction(True, 0, "n2", (), "n2 would serve", True, "no problems", "n2", "ok")
NOT_READY = Prediction(True, 1, None, ("banned",), "no target", False, "banned", "n2", "failure")


def test_seed_always_draws_the_same_plans() -> None:
    """If the digest changes, a seed from an older bug report may no longer reproduce its run."""
    text = "\n".join(str(plan) for plan in (*FAULT_PLANS, *PREDICTION_PLANS))
    assert hashlib.sha256(text.encode()).hexdigest()[:12] == "574dbeaf73d9"
    assert draw_plan(2, 1).faults != FAULT_PLANS[0].faults
    assert draw_prediction_plan(2, 1).changes != PREDICTION_PLANS[0].changes


def test_every_fault_change_and_quorum_option_is_drawn() -> None:
    kinds = {fault.kind for plan in FAULT_PLANS for fault in plan.faults}
    assert kinds == set(KINDS) <= set(INJECTORS)
    assert {name for plan in PREDICTION_PLANS for name in plan.changes} == set(CHANGES)
    assert {plan.fault for plan in PREDICTION_PLANS} == set(FAULT_WEIGHTS)
    quorum_options = {plan.cluster.quorum for plan in PREDICTION_PLANS}
    assert quorum_options == {*QUORUM_OPTIONS[2], *QUORUM_OPTIONS[3]}


def test_group_member_is_changed_only_on_clusters_with_a_group() -> None:
    plans = [plan for plan in PREDICTION_PLANS if "group_member" in str(plan.changes)]
    assert {plan.cluster.group_position for plan in plans} == {"first", "last"}


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ("--runs 4", [[[1, 3]], [[2, 4]]]),
        ("--runs 4 --jobs 1", [[[1, 3], [2, 4]]]),
        ("--runs 4 --quorum-device stop", [[[1, 5]], [[3, 7]]]),
        ("--runs 1 --first 7 --jobs 3", [[[7]]]),
        ("--runs 6 --first 17 --jobs 3 --predictions", [[[17, 19], [22]], [[18, 20]], [[21]]]),
    ],
)
def test_runs_are_batched_by_cluster(arguments: str, expected: list[list[list[int]]]) -> None:
    assert assign_batches(parse_arguments(arguments.split())) == expected


def test_prediction_runs_in_one_batch_have_the_same_cluster() -> None:
    (batches,) = assign_batches(parse_arguments(["--predictions", "--runs=40", "--jobs=1"]))
    clusters = [{draw_prediction_plan(1, number).cluster for number in batch} for batch in batches]
    assert list(map(len, clusters)) == [1, 1, 1, 1]


def test_repeat_command_keeps_the_options_of_the_run() -> None:
    command = format_repeat_command(worker.Options(seed=7, overlay=True, quorum_device="freeze"), 3)
    assert command.endswith("--first 3 --timeline --seed 7 --overlay --quorum-device freeze")


@pytest.mark.parametrize(
    ("prediction", "new_node", "expected"),
    [
        (READY, "n2", []),
        (READY, None, ["false_ready"] * 4),
        (READY, "n3", ["false_ready"]),
        (replace(READY, is_serving=False), None, ["false_ready"]),
        (replace(READY, not_ready=1), "n2", ["false_warning"]),
        (NOT_READY, None, []),
        (NOT_READY, "n2", ["false_warning"] * 3),
        (replace(NOT_READY, plan_target="n2", agent_level=""), "n2", ["false_warning"]),
        (replace(NOT_READY, agent_node="n3", not_ready=0, plan_target="n2"), "n2", []),
        (replace(NOT_READY, doctor_ok=True), None, ["false_ready"]),
        (replace(NOT_READY, plan_obstacles=()), None, ["false_ready"]),
        (replace(NOT_READY, is_serving=False), None, []),
        (replace(NOT_READY, is_serving=False, doctor_ok=True), None, ["false_ready"]),
    ],
)
def test_each_wrong_part_of_a_prediction_is_a_violation(
    prediction: Prediction, new_node: str | None, expected: list[str]
) -> None:
    violations = check_prediction(prediction, new_node, "power_loss")
    assert [violation.partition(":")[0] for violation in violations] == expected


def test_clean_stop_may_fail_over_despite_a_warning() -> None:
    assert list(check_prediction(NOT_READY, "n2", "stop")) == []


def test_failing_agent_doctor_is_a_violation_only_on_an_unchanged_cluster() -> None:
    prediction = replace(READY, agent_failures=("Corosync quorum",))
    assert list(check_prediction(prediction, "n2", "power_loss")) == []
    (violation,) = check_prediction(prediction, "n2", "power_loss", is_changed=False)
    assert violation.startswith("false_warning: ")


def build_outcome(number: int, *violations: str) -> Outcome:
    return Outcome(number, 2, "plan", ["category"], list(violations))


def test_prediction_run_is_replayed_once_and_counted(monkeypatch: pytest.MonkeyPatch) -> None:
    fast, slow = nullcontext([0.1]), nullcontext([2.0])
    attempts = [
        (slow, build_outcome(1)),
        (slow, build_outcome(2, "false_ready")),
        (slow, build_outcome(2)),
        (fast, ClusterError("a node did not start")),
        (fast, build_outcome(3)),
        (slow, build_outcome(4, "false_ready")),
        (slow, build_outcome(4, "false_ready")),
        (fast, build_outcome(5, "false_ready")),
    ]
    latencies, results = zip(*attempts, strict=True)
    monkeypatch.setattr(worker, "start_prediction_lab", lambda _spec: nullcontext(MagicMock()))
    monkeypatch.setattr(execution, "_measure_latency", MagicMock(side_effect=latencies))
    monkeypatch.setattr(execution, "_execute", MagicMock(side_effect=results))

    outcomes = list(worker.run_batch(worker.Options(predictions=True), [1, 2, 3, 4, 5]))

    assert [len(outcome.replays) for outcome in outcomes] == [0, 1, 1, 1, 0]
    report = build_json_report(outcomes, Suite.PREDICTIONS)
    assert report["failed_runs"] == [4, 5]
    assert report["replays"] == {"slow_machine": 2, "lab_failure": 1}
    assert "Replayed runs: 2 after a wrong" in "".join(format_summary(outcomes, Suite.PREDICTIONS))


@pytest.mark.parametrize(
    ("error", "message"),
    [
        (ClusterError("a command failed"), "a command failed"),
        (UnhealthyClusterError("n2 is offline"), r"runs \[9\]: 4 clusters became unhealthy"),
    ],
)
def test_fault_batch_aborts_on_a_lab_error_or_after_four_unhealthy_clusters(
    monkeypatch: pytest.MonkeyPatch, error: Exception, message: str
) -> None:
    def fail_after_one_run(_options: worker.Options, numbers: Sequence[int]) -> Iterator[Outcome]:
        yield build_outcome(numbers[0])
        raise error

    monkeypatch.setattr(worker, "_run_faults", fail_after_one_run)
    with pytest.raises(ClusterError, match=message):
        list(worker.run_batch(worker.Options(), [1, 3, 5, 7, 9]))
