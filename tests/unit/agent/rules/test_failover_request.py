"""Tests a failover request on its target, n1. See docs/internals/switchover.md for the rules."""

from __future__ import annotations

from collections.abc import Callable

import pytest
from eip_agent.cluster import BeginMove, ClearObstacles, ClusterError, EndMove, Failure, Move
from eip_agent.rules.snapshot import Task

from tests.unit.agent.harness import N1, N2, Node

BEGIN, END, CLEAR = BeginMove("r1", "eip"), EndMove("r1"), ClearObstacles("r1", "eip")
FAILED_START = {"n1": (Failure("app", is_start=True),)}


def get_progress(node: Node) -> str:
    assert node.report.request
    return f"{node.report.request.state}: {node.report.request.detail}".removesuffix(": none")


@pytest.fixture
def moving() -> Node:
    """Return a node that has begun to move a promotable clone, which keeps the DC busy."""
    node = Node()
    node.set_cluster(is_fragile=True)
    node.request()
    node.run(2).is_dc_idle = False
    assert (node.changes, get_progress(node)) == ([BEGIN], "moving")
    return node


@pytest.mark.slow
def test_slow_move_changes_the_cluster_only_at_its_beginning_and_end(moving: Node) -> None:
    moving.run(150).place(n1="started")
    moving.decide(holder=N1)
    assert (moving.run(2).changes, get_progress(moving)) == ([BEGIN], "moving")
    moving.is_dc_idle = True
    assert get_progress(moving.run(1)) == "done"
    moving.request(None)
    assert (moving.run(20).changes, moving.report.request) == ([BEGIN, END], None)


def test_restarted_agent_continues_the_move_without_a_change(moving: Node) -> None:
    moving.restart()
    assert (moving.run(30).changes, get_progress(moving)) == ([BEGIN], "moving")


def test_move_in_a_busy_cluster_is_done_after_the_service_has_run_for_10_seconds(
    moving: Node,
) -> None:
    moving.place(n1="started", app="starting")
    moving.run(20).place(n1="started")
    assert get_progress(moving.run(9)) == "moving"
    assert get_progress(moving.run(2)) == "done"


def test_failed_start_fails_the_request_immediately_and_is_not_retried(moving: Node) -> None:
    moving.set_service(failures=FAILED_START)
    moving.set_moves(Move("r1", "n1", has_failed=True))
    assert get_progress(moving.run(0)) == "failed: app failed on n1"
    moving.set_service(failures={})
    moving.is_dc_idle = True
    assert (moving.run(30).changes, get_progress(moving)) == (
        [BEGIN, END],
        "failed: app failed on n1",
    )


@pytest.mark.parametrize(
    ("failures", "reason"),
    [((), "Pacemaker does not run eip on n1"), ((Failure("app"),), "app failed on n1")],
)
def test_request_fails_if_pacemaker_is_idle_for_15_seconds_without_the_service(
    moving: Node, failures: tuple[Failure, ...], reason: str
) -> None:
    moving.set_service(failures={"n1": failures})
    moving.run(30).is_dc_idle = True
    assert get_progress(moving.run(14)) == "moving"
    assert (get_progress(moving.run(2)), moving.changes) == (f"failed: {reason}", [BEGIN, END])


def test_request_for_a_service_that_already_runs_here_is_done_without_a_change() -> None:
    node = Node("n1")
    node.request()
    assert (get_progress(node.run(2)), node.changes) == ("done", [])


def test_request_waits_for_the_end_of_a_move_to_another_node() -> None:
    node = Node("n1")
    node.set_cluster(is_fragile=True)
    node.set_moves(Move("r0", "n2"))
    node.is_dc_idle = False
    node.request()
    assert (get_progress(node.run(20)), node.changes) == ("seen", [])
    node.place(n2="started")
    node.is_dc_idle = True
    assert node.run(3).changes == [EndMove("r0"), BEGIN]


def test_move_begins_only_after_the_ban_of_a_replaced_request_is_removed() -> None:
    node = Node()
    node.set_moves(Move("r0", "n3"))
    node.request()
    assert node.run(5).changes == [EndMove("r0"), BEGIN]


def test_request_for_another_node_is_ignored() -> None:
    node = Node("n1")
    node.request(N2)
    assert (node.run(20).changes, node.report.request) == ([], None)


BLOCKERS: dict[str, Callable[[Node], object]] = {
    "cannot reach AWS": lambda node: setattr(node, "is_arbiter_down", True),
    "no bundles": lambda node: node.set_service(error="no bundles"),
    "the node's state is standby": lambda node: node.set_cluster(state="standby"),
    "Pacemaker must first fence n3": lambda node: node.set_cluster(fencing={"n3": "failed"}),
    "Pacemaker must first fence": lambda node: setattr(node, "unreachable", frozenset({"n3"})),
    "app failed on n1 earlier": lambda node: node.set_service(failures=FAILED_START),
    "Pacemaker would not run eip on n1": lambda node: setattr(node, "prediction", False),
    "it is unknown whether": lambda node: node.errors.update({Task.SCHEDULER: ClusterError("x")}),
}


@pytest.mark.slow_after_first
@pytest.mark.parametrize("reason", BLOCKERS)
def test_blocked_request_fails_without_a_change(reason: str) -> None:
    node = Node()
    BLOCKERS[reason](node)
    node.request()
    assert get_progress(node.run(20)).startswith(f"failed: {reason}")
    assert node.changes == []


def test_move_begins_while_only_the_active_node_awaits_fencing() -> None:
    node = Node()
    node.set_cluster(fencing={"n2": "pending"})
    node.request()
    assert node.run(2).changes == [BEGIN]


def test_prediction_from_before_the_request_does_not_begin_a_move() -> None:
    node = Node().run(20)
    node.prediction = False  # A rule that depends on the time has taken effect.
    node.request()
    assert node.run(10).changes == []


def test_request_waits_for_a_slow_scheduler() -> None:
    node = Node().run(20)
    node.delays[Task.SCHEDULER] = 25
    node.request()
    assert (node.run(10).run(1).changes[:1], get_progress(node)) == ([BEGIN], "moving")


@pytest.mark.slow
@pytest.mark.parametrize("simulation_seconds", [0.1, 8])
def test_move_begins_after_120_seconds_in_a_cluster_that_is_never_idle(
    simulation_seconds: float,
) -> None:
    node = Node().run(1)
    node.is_dc_idle = False
    node.set_cluster(is_fragile=True)
    node.delays[Task.SCHEDULER] = simulation_seconds
    node.is_churning = True
    node.request()
    assert node.run(110).changes == []
    assert node.run(40).changes == [BEGIN]


def test_ban_is_not_written_again_after_a_timeout() -> None:
    node = Node()
    node.errors["apply"] = ClusterError("timed out")
    node.request()
    assert get_progress(node.run(20)).startswith("failed: the ban cannot be created")
    assert node.changes == [BEGIN]


def test_forced_request_clears_obstacles_once_and_overrides_an_unknown_prediction() -> None:
    node = Node()
    node.errors[Task.SCHEDULER] = ClusterError("timed out")
    node.request(force=True)
    assert node.run(5).changes == [CLEAR, BEGIN]


def test_forced_request_overrides_a_negative_prediction() -> None:
    node = Node()
    node.prediction = False
    node.request(force=True)
    assert node.run(5).changes == [CLEAR, BEGIN]


def test_forced_request_does_not_override_a_negative_prediction_if_health_is_red() -> None:
    node = Node()
    node.prediction = False
    node.set_cluster(health_failures=("red",))
    node.request(force=True)
    assert node.run(5).changes == [CLEAR]
    node.prediction = True
    node.set_cluster()
    assert node.run(2).changes == [CLEAR, BEGIN]


def test_forced_request_does_not_override_an_unknown_prediction_if_health_is_red() -> None:
    node = Node()
    node.errors[Task.SCHEDULER] = ClusterError("timed out")
    node.set_cluster(health_failures=("red",))
    node.request(force=True)
    assert node.run(5).changes == [CLEAR]
