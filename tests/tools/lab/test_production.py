"""How the production suite evaluates a client's record, and which random runs it selects."""

from __future__ import annotations

from unittest.mock import MagicMock

import pytest

from tools.lab.cluster.protocol import ClusterError
from tools.lab.production.context import ProductionContext
from tools.lab.production.history import Attempt, find_lost_writes, measure_gaps
from tools.lab.production.pacemaker import Pacemaker
from tools.lab.production.variants import VARIANTS
from tools.lab.random_faults.__main__ import assign_batches, parse_arguments
from tools.lab.random_faults.production_plan import draw_production_plan
from tools.lab.scenarios.production import SUITE
from tools.lab.scenarios.results import Result


def build_attempts(pattern: str) -> list[Attempt]:
    """Parse one symbol per second: the responding node, "x" for a failure, or " " for a pause."""
    return [
        Attempt(second, second, None if symbol == "x" else f"n{symbol}")
        for second, symbol in enumerate(pattern, 1)
        if symbol != " "
    ]


def build_context(pattern: str, stored: set[int], *, is_control: bool = False) -> ProductionContext:
    """Return a context whose client has this record, and in which every wait succeeds."""
    environment, service, client = MagicMock(), MagicMock(), MagicMock()
    environment.cluster.nodes = ("n1", "n2")
    service.read_stored_numbers.return_value = stored
    client.list_attempts.return_value = attempts = build_attempts(pattern)
    client.get_serving_node.return_value = attempts[-1].node
    ctx = ProductionContext(environment, service, client, MagicMock(), is_control=is_control)
    ctx.pacemaker = MagicMock()
    return ctx


@pytest.mark.parametrize(
    ("pattern", "gaps"),
    [
        ("111", []),
        ("1    1", []),
        ("1xx2", [3]),
        ("1   x2", [5]),
        ("1x1xxx2", [2, 4]),
        ("xx1", [3]),
        ("11x", [8]),
    ],
)
def test_gap_lasts_from_one_acknowledgment_to_the_next(pattern: str, gaps: list[float]) -> None:
    assert measure_gaps(build_attempts(pattern), since=0, until=10) == gaps


@pytest.mark.parametrize(("stored", "lost"), [({1, 2, 4}, []), ({1, 2, 3, 4}, []), ({1, 4}, [2])])
def test_write_is_lost_only_if_it_was_acknowledged(stored: set[int], lost: list[int]) -> None:
    assert find_lost_writes(build_attempts("11x2"), stored) == lost


@pytest.mark.parametrize("may_lose_writes", [False, True])
def test_lost_write_fails_a_scenario_unless_it_permits_loss(may_lose_writes: bool) -> None:
    ctx = build_context("11x2", stored={1, 4})
    with ctx.observe():
        ctx.may_lose_writes = may_lose_writes
    assert ctx.result.values["lost_writes"] == 1
    assert ctx.result.ok is may_lose_writes


@pytest.mark.parametrize("is_control", [False, True])
def test_lasting_outage_fails_a_scenario_except_on_a_control(is_control: bool) -> None:
    ctx = build_context("1x", stored={1}, is_control=is_control)
    with ctx.observe():
        pass
    assert ctx.result.ok is is_control
    assert not ctx.is_reusable


def test_scenario_that_times_out_still_reports_its_measurements() -> None:
    ctx = build_context("1x1xxx2", stored={7})
    with pytest.raises(ClusterError), ctx.observe():
        raise ClusterError("timeout")
    expected = {"downtime_seconds": 6, "longest_gap_seconds": 4, "lost_writes": 2}
    assert expected.items() <= ctx.result.values.items()


def test_location_constraints_are_found_by_prefix() -> None:
    cluster = MagicMock()
    cluster.shell.return_value = """<constraints>
        <rsc_location rsc="db" id="move-1"><rule id="move-1-rule"/></rsc_location>
        <rsc_location id="cli-ban-db" rsc="db"/><rsc_order id="move-2"/>
    </constraints>"""
    assert Pacemaker(cluster).list_location_constraints("move") == ["move-1"]
    assert Pacemaker(cluster).list_location_constraints() == ["move-1", "cli-ban-db"]


@pytest.mark.parametrize(
    ("gaps", "control_gaps", "is_ok"),
    [([4, 5, 60], [5, 5, 5], True), ([1, 6, 6], [5, 5, 60], False), ([6], [], True)],
)
def test_suite_fails_if_median_write_gap_exceeds_the_control(
    gaps: list[float], control_gaps: list[float], is_ok: bool
) -> None:
    results = [
        Result("switchover", variant, values={"downtime_seconds": seconds})
        for variant, samples in {"postgres": gaps, "postgres-control": control_gaps}.items()
        for seconds in samples
    ]
    SUITE.compare(results)
    assert all(result.ok for result in results) is is_ok


@pytest.mark.parametrize(("variant", "can_freeze"), [("web", True), ("postgres", False)])
def test_random_runs_freeze_a_node_only_without_fencing(variant: str, can_freeze: bool) -> None:
    args = parse_arguments(["--production", variant, "--runs", "100", "--jobs", "1"])
    ((numbers,),) = assign_batches(args)
    plans = [draw_production_plan(args.seed, number, VARIANTS[variant]) for number in numbers]
    kinds = {fault.kind for plan in plans for fault in plan.faults}
    assert {"partition", "permanent_power_loss"} <= kinds
    assert ("freeze" in kinds) is can_freeze


@pytest.mark.parametrize("option", ["--kind=freeze", "--overlay", "--nodes=3"])
def test_random_runs_reject_an_option_that_the_variant_does_not_support(option: str) -> None:
    with pytest.raises(SystemExit):
        parse_arguments(["--production", "postgres", option])
