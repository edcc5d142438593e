"""Tests for how runs are drawn, distributed and replayed."""

from __future__ import annotations

import hashlib
from collections.abc import Iterator, Sequence

import pytest

from tools.lab.cluster.protocol import ClusterError
from tools.lab.faults import INJECTORS
from tools.lab.limits import Suite
from tools.lab.random_faults import worker
from tools.lab.random_faults.__main__ import assign_batches, format_repeat_command, parse_arguments
from tools.lab.random_faults.health import UnhealthyClusterError
from tools.lab.random_faults.outcome import Outcome
from tools.lab.random_faults.plan import KINDS, draw_plan
from tools.lab.random_faults.report import build_json_report, format_summary

FAULT_PLANS = [draw_plan(1, number, overlay=number > 500) for number in range(1, 1001)]


def test_seed_always_draws_the_same_plans() -> None:
    """If the digest changes, a seed from an older bug report may no longer reproduce its run."""
    text = "\n".join(str(plan) for plan in FAULT_PLANS)
    assert hashlib.sha256(text.encode()).hexdigest()[:12] == "403060368a47"
    assert draw_plan(2, 1).faults != FAULT_PLANS[0].faults


def test_every_fault_is_drawn() -> None:
    kinds = {fault.kind for plan in FAULT_PLANS for fault in plan.faults}
    assert kinds == set(KINDS) <= set(INJECTORS)


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ("--runs 4", [[[1, 3]], [[2, 4]]]),
        ("--runs 4 --jobs 1", [[[1, 3], [2, 4]]]),
        ("--runs 4 --production web", [[[1, 5]], [[3, 7]]]),
        ("--runs 1 --first 7 --jobs 3", [[[7]]]),
    ],
)
def test_runs_are_batched_by_cluster(arguments: str, expected: list[list[list[int]]]) -> None:
    assert assign_batches(parse_arguments(arguments.split())) == expected


def test_repeat_command_keeps_the_options_of_the_run() -> None:
    command = format_repeat_command(worker.Options(seed=7, overlay=True, layout="nat"), 3)
    assert command.endswith("--first 3 --timeline --seed 7 --layout nat --overlay")


def build_outcome(number: int) -> Outcome:
    return Outcome(number, 2, "plan", ["category"], [])


def test_run_is_replayed_once_and_counted(monkeypatch: pytest.MonkeyPatch) -> None:
    unhealthy_attempts = [2, 3, 3]

    def run_until_unhealthy(_options: worker.Options, numbers: Sequence[int]) -> Iterator[Outcome]:
        for number in numbers:
            if number in unhealthy_attempts:
                unhealthy_attempts.remove(number)
                raise UnhealthyClusterError("n2 is offline")
            yield build_outcome(number)

    monkeypatch.setattr(worker, "_run_faults", run_until_unhealthy)

    outcomes = list(worker.run_batch(worker.Options(), [1, 2, 3, 4]))

    assert [len(outcome.replays) for outcome in outcomes] == [0, 1, 1, 0]
    report = build_json_report(outcomes, Suite.FAULTS)
    assert report["failed_runs"] == [3]
    assert report["replays"] == 2
    assert "after a failure of the lab: 2" in "".join(format_summary(outcomes, Suite.FAULTS))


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
