"""A long run of the simulation fails if one of its checks could never have failed."""

from __future__ import annotations

import pytest

from tests.simulation import __main__ as command
from tests.simulation.scripted_run import ScriptedRun
from tests.simulation.setups import make_setup
from tests.simulation.summary import list_checks
from tests.simulation.world import Result

TWO_CHECKS = ["final_failover_works", "terms_increase"]


@pytest.mark.parametrize(
    ("seeds", "unapplied", "reported"),
    [(500, TWO_CHECKS, TWO_CHECKS), (500, [], []), (499, TWO_CHECKS, [])],
)
def test_only_a_long_run_fails_and_names_each_check_that_never_applied(
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    seeds: int,
    unapplied: list[str],
    reported: list[str],
) -> None:
    setup = make_setup(1)
    results = [Result(setup) for _ in range(seeds)]
    results[7].applied = set(list_checks()) - set(unapplied)
    monkeypatch.setattr(command, "run_seeds", lambda *_: results)
    monkeypatch.setattr("sys.argv", ["simulation", "--seeds", str(seeds)])

    assert command.main() == (1 if reported else 0)
    errors = [line for line in capsys.readouterr().out.splitlines() if line.startswith("error:")]
    assert errors == [
        f"error: the check {name} could not have failed in any of 500 runs" for name in reported
    ]


def test_check_does_not_count_as_applied_until_its_precondition_holds() -> None:
    """The check is called for every grant, but the first grant replaces no holder."""
    sim = ScriptedRun(1)
    assert "holder_timed_out_before_claim" not in sim.world.result.applied
    sim.active.cut_power()
    sim.advance_until_granted()
    assert "holder_timed_out_before_claim" in sim.world.result.applied
