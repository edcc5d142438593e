"""Each check of the simulation must fail if the product has a matching defect."""

from __future__ import annotations

import pkgutil
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from typing import Any

import pytest
from eip_agent.cluster import BeginMove
from eip_arbiter.decision.models import Membership
from eip_arbiter.health.outages import Outage
from eip_arbiter.ports import Ec2Error

from tests.simulation.checks import Check
from tests.simulation.episodes import run_episode
from tests.simulation.faults import Fault
from tests.simulation.model import clock
from tests.simulation.model.pacemaker import Options
from tests.simulation.plans import Plan
from tests.simulation.test_witness import FAILED_START
from tests.simulation.world import open_world

CONTEXT = "eip_arbiter.decision.context.RuleContext"
ARBITER = "eip_arbiter.arbitration.arbiter"
MOVER = "eip_arbiter.arbitration.mover.Mover"
PORTS = "tests.simulation.model.ports"

Patch = Callable[[Any], Any]
"""A function that returns the replacement for the original value of an attribute."""


class Detected(Exception):
    """All expected checks have failed, so the rest of the run can be skipped."""


def returning(value: object) -> Patch:
    return lambda _original: lambda *_args, **_kwargs: value


def raising(error: Exception) -> Patch:
    def fail(*_args: object, **_kwargs: object) -> None:
        raise error

    return lambda _original: fail


def keep_term(apply_change: Any) -> Any:
    return lambda address, *args: replace(apply_change(address, *args), term=address.term)


def use_other_node(associate: Any) -> Any:
    def patched(mover: Any, state: Any, address: Any, node: Any, _private_ip: str) -> Any:
        other = next(each for each in state.nodes.values() if each is not node)
        return associate(mover, state, address, other, other.private_ips[0])

    return patched


def delay(seconds: float) -> Patch:
    return lambda _original: lambda *_args: clock.time.sleep(seconds)


def treat_as_new(on_report: Any) -> Any:
    return lambda arbiter, report, _sent_at_ms: on_report(arbiter, report, arbiter.clock())


def repeat(enqueue: Any) -> Any:
    return lambda *args: [enqueue(*args) for _ in range(11)]


STANDBY, PARTITION = (Fault("standby_mode", seconds=20),), (Fault("partition", seconds=20),)
SWITCHOVER, OUTAGE = (Fault("switchover", seconds=20, node=1),), (Fault("ban_everywhere"),)

DEFECTS: dict[str, tuple[dict[str, Patch], tuple[Fault, ...], set[Check]]] = {
    "a grant keeps the term": (
        {f"{ARBITER}.apply_change": keep_term},
        STANDBY,
        {Check.TERMS_INCREASE},
    ),
    "the holder gets no time to respond": (
        {f"{CONTEXT}.is_holder_silent": returning(True)},
        PARTITION,
        {
            Check.REPORTING_HOLDER_KEEPS_IP,
            Check.HEALTHY_HOLDER_KEEPS_IP,
            Check.ONE_MOVE_PER_FAULT,
            Check.NO_NEEDLESS_DOWNTIME,
        },
    ),
    "an outage counts as silence": (
        {"tests.simulation.model.memory_store.record_gap": returning({})},
        (Fault("partition", 0, 30), Fault("lambda_outage", 8, 10)),
        {Check.OUTAGE_MOVES_NOTHING},
    ),
    "a claim never expires": (
        {"eip_arbiter.decision.liveness.is_fresh": returning(True)},
        (Fault("partition", 0, 30), Fault("power_loss", 10, 20, 1), Fault("standby_mode", 20, 10)),
        {Check.GRANT_HAS_CLAIM},
    ),
    "a witness overrules the target": (
        {"eip_arbiter.decision.witness._is_overruled": returning(False)},
        FAILED_START,
        {Check.WITNESS_IS_CURRENT},
    ),
    "every tagged instance is a member": (
        {"eip_arbiter.decision.membership.update_membership": returning(Membership())},
        (Fault("clone", 0, 40), Fault("power_loss_everywhere", 10, 30)),
        {Check.GRANT_GOES_TO_MEMBER},
    ),
    "a node's tag is not compared": (
        {f"{PORTS}.Ec2Port.describe_node": lambda real: lambda *a: ("web", real(*a)[1])},
        (Fault("forged_reports", seconds=5),),
        {Check.REPORT_IS_FOR_OWN_CLUSTER},
    ),
    "a member needs its tag": (
        {"eip_arbiter.arbitration.discovery.is_kept_without_tag": returning(False)},
        (Fault("removed_tag", seconds=130, node=1, amount=0),),
        {Check.UNTAGGED_MEMBER_STAYS},
    ),
    "the call names another node": (
        {f"{MOVER}._associate": use_other_node},
        STANDBY,
        {Check.CALL_HAS_GRANT},
    ),
    "a stalled invocation still calls EC2": (
        {f"{MOVER}._check_time_left": delay(4)},
        STANDBY,
        {Check.CALL_MEETS_DEADLINE},
    ),
    "a move always resumes": (
        {
            f"{CONTEXT}.move_blocked_by": lambda _: None,
            f"{CONTEXT}.is_target_silent": lambda _: False,
            "eip_arbiter.decision.rules._should_finish_move": lambda _: lambda c: c.is_moving,
        },
        (Fault("ec2_outage", 0, 55), Fault("standby_mode", 2, 10), Fault("power_loss", 15, 55, 1)),
        {Check.CALL_SPARES_SERVING_NODE},
    ),
    "a move is confirmed without a call": (
        {f"{MOVER}._associate": returning("eipassoc-1")},
        STANDBY,
        {Check.CONFIRMED_MOVE_HAPPENED, Check.SERVICE_RECOVERS},
    ),
    "the IP never moves": (
        {f"{MOVER}.move": raising(Ec2Error("InternalError", "planted"))},
        (Fault("power_loss", seconds=20),),
        {Check.TAKEOVER_IN_TIME},
    ),
    "a takeover is slow": (
        {f"{CONTEXT}.allowed_silence_ms": returning(10_000)},
        (Fault("power_loss", seconds=20),),
        {Check.TAKEOVER_IN_TIME},
    ),
    "the agent reports a stop": (
        {"eip_agent.snapshot.Snapshot.get_state": returning("stopped")},
        (),
        {Check.REPORT_IS_TRUE, Check.STATUS_RECOVERS},
    ),
    "the agent moves the service by itself": (
        {"eip_agent.changes._publish_instance_id": returning([BeginMove("own", "web")])},
        (),
        {Check.AGENT_MOVES_ONLY_ON_REQUEST},
    ),
    "the agent has an internal error": (
        {"eip_agent.tasks.plan_changes": raising(KeyError("planted"))},
        (),
        {Check.NO_CRASH},
    ),
    "the agent ignores requests": (
        {"eip_agent.changes._begin_move": returning([])},
        SWITCHOVER,
        {Check.REQUEST_IN_TIME},
    ),
    "a stored request is shown as refused": (
        {"eip_arbiter.api.failover._wait_for_outcome": returning({"outcome": "refused"})},
        SWITCHOVER,
        {Check.RESPONSE_IS_TRUE},
    ),
    "the history is lost": (
        {f"{PORTS}.ObservedStore.append_history": returning(None)},
        SWITCHOVER,
        {Check.REQUEST_IS_RECORDED},
    ),
    "outages are not detected": (
        {
            "eip_arbiter.health.checker.ClusterHealth.severity": lambda _: None,
            "eip_arbiter.reconciler.delivery.AlertSender.save_and_send": returning(None),
        },
        OUTAGE,
        {Check.STATUS_SHOWS_OUTAGE, Check.DOWN_ALERT_IN_TIME},
    ),
    "a running service counts as down": (
        {"eip_arbiter.health.outages._find_service_outage": returning(Outage("planted", 0))},
        (Fault("clock_step", seconds=40),),
        {Check.NO_FALSE_DOWN},
    ),
    "notifications are repeated": (
        {f"{PORTS}.FakeNotifier.enqueue": repeat},
        STANDBY,
        {Check.CALL_RATE},
    ),
    "old reports count as new": (
        {
            f"{PORTS}.ObservedStore.is_newer": returning(True),
            f"{ARBITER}.Arbiter.on_report": treat_as_new,
            "tests.simulation.episodes.REPLAYED_REPORTS": lambda _: 100,
        },
        (Fault("standby_mode", 0, 5), Fault("standby_mode", 10, 5, node=1)),
        {Check.REPLAY_CHANGES_NOTHING},
    ),
}
"""For each defect, its patches, the faults that reveal it, and the checks that must then fail."""


def list_failed_checks(defect: str, seed: int) -> set[Check]:
    """Plant a defect in a healthy cluster, inject its faults, and return the checks that fail."""
    patches, faults, checks = DEFECTS[defect]
    plan = Plan(seed, options=Options(start_seconds=2.0))
    with open_world(plan) as world, pytest.MonkeyPatch.context() as monkeypatch:
        step, violations = world.step, world.verdicts.violations

        def step_until_detected() -> None:
            step()
            if checks <= {violation.check for violation in violations}:
                raise Detected

        run_episode(world, ())
        assert not violations
        for target, patch in patches.items():
            monkeypatch.setattr(target, patch(pkgutil.resolve_name(target)))
        monkeypatch.setattr(world, "step", step_until_detected)
        with suppress(Detected):
            run_episode(world, faults)
        return {violation.check for violation in violations}


@pytest.mark.parametrize("defect", DEFECTS)
def test_defect_fails_its_checks(defect: str) -> None:
    """Some defects need a race, which not every seed has."""
    _, _, checks = DEFECTS[defect]
    assert any(checks <= list_failed_checks(defect, seed) for seed in range(1, 6))


def test_every_check_has_a_defect() -> None:
    assert set().union(*(checks for _, _, checks in DEFECTS.values())) == set(Check)
