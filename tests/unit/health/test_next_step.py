"""The next step fits the facts that a problem shows, and leads to the right node."""

from __future__ import annotations

from typing import Any

import pytest
from eip_contract.address import FailureKind

from tests.support.builders import N2, NOW, POLICY
from tests.support.health.problems import (
    BANNED,
    DEAD_N1,
    LOST_N1,
    PENDING_REQUEST,
    THREE_NODES,
    assess,
    list_kinds,
    n1,
    n2,
)
from tests.support.health.remediations import DOCTOR, STATUS
from tests.support.health.serving import ACTIVE_N2, IDLE_N1, MOVING

JUST_GRANTED = {**MOVING, "changed_at_ms": NOW - 300}
IN_PROGRESS = "A move of 203.0.113.10 to n2 is in progress."
NO_COROSYNC: dict[str, Any] = {"pacemaker_state": "offline", "members": (), "could_run": None}


def test_normal_move_is_an_outage_with_a_move_in_progress() -> None:
    (problem,) = assess(IDLE_N1, ACTIVE_N2, at=JUST_GRANTED).problems
    assert (problem.kind, problem.details, problem.command) == ("down", IN_PROGRESS, STATUS)


def test_move_of_a_switchover_is_planned_work_in_progress() -> None:
    (problem,) = assess(IDLE_N1, ACTIVE_N2, at=JUST_GRANTED | PENDING_REQUEST).problems
    assert problem.kind == "planned"
    assert problem.details.endswith(IN_PROGRESS)


@pytest.mark.parametrize(
    ("at", "ec2"),
    [
        ({"changed_at_ms": NOW - POLICY.lease_ms}, {}),
        ({}, {"dry_run_errors": {N2: "UnauthorizedOperation"}}),
        ({}, {"is_untagged": True}),
        *(({"failure": kind}, {}) for kind in FailureKind),
    ],
)
def test_move_that_is_late_or_has_an_obstacle_leads_to_the_doctor(at: Any, ec2: Any) -> None:
    problem = assess(IDLE_N1, ACTIVE_N2, at=JUST_GRANTED | at, ec2=ec2).problems[0]
    assert (problem.kind, problem.command) == ("down", DOCTOR)


def test_outage_without_corosync_leads_to_the_node_with_the_ip() -> None:
    (problem,) = assess(n1(state="stopped", **NO_COROSYNC), n2(**NO_COROSYNC)).problems
    assert problem.details.startswith("eip is stopped on n1. n1 does not run Pacemaker.")
    assert problem.instruction == "To find the cause, run as root on n1"


def test_outage_that_leads_to_a_standby_node_gives_the_reason() -> None:
    problem = assess(DEAD_N1, n2(**LOST_N1, **BANNED)).problems[0]
    assert problem.instruction.startswith("Check n2, because it is not ready to take over. ")


def test_problem_does_not_lead_to_a_node_that_only_another_problem_describes() -> None:
    witness = n2(3, active_on=("n1",), **THREE_NODES, **BANNED)
    cluster = assess(n1(ago_ms=60_000, **THREE_NODES), n2(**NO_COROSYNC), witness)
    assert list_kinds(cluster) == ["no-standby", "not-reporting"]
    assert cluster.problems[1].details == "n1 stopped reporting 60 s ago."
    assert cluster.problems[1].instruction.startswith("If n1 is still running")
