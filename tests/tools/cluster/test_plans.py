"""The generated scenarios cover all faults and variants, and have limits that can fail."""

from __future__ import annotations

import pytest

from tests.cluster.harness.alert_checks import ALERT_CHECKS, OUTAGE_CHECKS, STATUS_CHECKS
from tests.cluster.harness.checks import UPPER_LIMITS, Limits
from tests.cluster.harness.faults import INJECTORS
from tests.cluster.harness.plans import (
    ARBITER_OUTAGES,
    CRASHES,
    FULL_CYCLE,
    PARTITIONS,
    TAKEOVER_SECONDS,
    Plan,
    Shape,
    draw_plan,
    list_unevaluated_checks,
)
from tests.cluster.harness.variants import VARIANTS

PLANS = [draw_plan(seed) for seed in range(3000)]
CHECKS = {"no_gap", *UPPER_LIMITS, *STATUS_CHECKS, *OUTAGE_CHECKS, *ALERT_CHECKS}


def infer_shape(plan: Plan) -> Shape:
    first, *others = plan.faults
    if first.kind in ARBITER_OUTAGES:
        is_crash = others[0].kind in CRASHES
        return Shape.CRASH_WITHOUT_ARBITER if is_crash else Shape.PARTITION_WITHOUT_ARBITER
    if first.kind in CRASHES:
        return Shape.CRASH_AND_DISTURBANCE if others else Shape.CRASH
    if first.kind in PARTITIONS:
        return Shape.PARTITION_AND_DISTURBANCE if others else Shape.PARTITION
    return Shape.LONG_OUTAGE if others else Shape.DISTURBANCE


def test_seed_always_draws_the_same_plan() -> None:
    assert [draw_plan(seed) for seed in range(len(PLANS))] == PLANS


def test_every_crash_of_the_active_node_lasts_until_a_takeover_with_a_limit() -> None:
    """A crash that ended by itself would let a cluster pass whose IP never moves."""
    crashes = [
        (plan, fault)
        for plan in PLANS
        for fault in plan.faults
        if fault.kind in CRASHES and fault.is_on_active_node
    ]
    assert {fault.kind for _, fault in crashes} == set(CRASHES)
    for plan, fault in crashes:
        assert fault.lasts_until_takeover, plan
        max_seconds = TAKEOVER_SECONDS[plan.variant] if len(plan.faults) == 1 else 240
        assert 0 < plan.derive_limits().downtime_seconds <= max_seconds, plan


def test_disturbance_alone_allows_no_effect() -> None:
    plans = [plan for plan in PLANS if infer_shape(plan) is Shape.DISTURBANCE]
    assert {plan.derive_limits() for plan in plans} == {Limits()}


def test_drawn_faults_are_exactly_those_that_have_an_injector() -> None:
    assert {fault.kind for plan in PLANS for fault in plan.faults} == set(INJECTORS)


@pytest.mark.parametrize("first_seed", [0, 1, 1000])
@pytest.mark.parametrize("variant", TAKEOVER_SECONDS)
def test_full_cycle_includes_every_shape_on_every_variant(variant: str, first_seed: int) -> None:
    cycle = PLANS[first_seed : first_seed + FULL_CYCLE]
    shapes = {infer_shape(plan) for plan in cycle if plan.variant == variant}
    fenced_shapes = {Shape.CRASH, Shape.PARTITION, Shape.DISTURBANCE}
    fenced_shapes |= {Shape.CRASH_WITHOUT_ARBITER, Shape.PARTITION_WITHOUT_ARBITER}
    assert shapes == (fenced_shapes if VARIANTS[variant].has_fencing else set(Shape))


@pytest.mark.parametrize("check", sorted(CHECKS))
def test_check_is_reported_unless_a_run_has_evaluated_it(check: str) -> None:
    assert list_unevaluated_checks([CHECKS - {check}, set()]) == [check]
    assert list_unevaluated_checks([CHECKS - {check}, {check}]) == []
