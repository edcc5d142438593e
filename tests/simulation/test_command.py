"""Tests of `python -m tests.simulation`."""

from __future__ import annotations

import pytest

from tests.simulation import __main__ as command
from tests.simulation.checks import Check, Violation
from tests.simulation.episodes import Result, run
from tests.simulation.faults import Fault
from tests.simulation.plans import Plan, make_plan


@pytest.mark.slow_after_first
@pytest.mark.parametrize("seed", [1, 2, 3])
def test_seed_passes_all_checks(seed: int) -> None:
    assert not run(make_plan(seed)).violations


@pytest.mark.parametrize(
    ("seeds", "missed", "is_error"),
    [
        (500, {Check.TERMS_INCREASE}, True),
        (500, set(), False),
        (499, {Check.TERMS_INCREASE}, False),
    ],
)
def test_only_a_long_run_fails_if_a_check_was_never_evaluated(
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    seeds: int,
    missed: set[Check],
    is_error: bool,
) -> None:
    results = [Result(Plan(), [], set()) for _ in range(seeds)]
    results[7].evaluated = set(Check) - missed
    monkeypatch.setattr(command, "run_seeds", lambda *_: results)
    monkeypatch.setattr("sys.argv", ["simulation", "--seeds", str(seeds)])

    assert command.main() == is_error
    errors = [line for line in capsys.readouterr().out.splitlines() if line.startswith("error:")]
    assert errors == ["error: terms_increase could not have failed in any of 500 runs"] * is_error


def test_run_without_faults_does_not_count_the_checks_that_need_faults() -> None:
    evaluated = run(Plan()).evaluated
    assert Check.GRANT_HAS_CLAIM in evaluated
    assert not evaluated & {Check.HEALTHY_HOLDER_KEEPS_IP, Check.WITNESS_IS_CURRENT}


def test_shrinking_keeps_only_the_faults_that_cause_the_violation(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    causes, other = (Fault("partition"), Fault("dynamodb_outage")), Fault("ban")

    def fail_with_both_causes(plan: Plan) -> Result:
        fails = any(set(causes) <= set(episode) for episode in plan.episodes)
        return Result(plan, [Violation(Check.NO_CRASH, 0.0, "")] * fails, set())

    monkeypatch.setattr(command, "run", fail_with_both_causes)
    plan = Plan(episodes=((other,), (other, *causes)))
    assert command.shrink(plan, Check.NO_CRASH).episodes == (causes,)
