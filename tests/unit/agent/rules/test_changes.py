"""Tests when the agent changes the cluster. See docs/internals/switchover.md for the rules."""

from __future__ import annotations

from dataclasses import replace

import pytest
from eip_agent.cluster import ClusterError, EndMove, Move, PublishInstanceId, SetPreference
from eip_agent.rules.snapshot import Task
from eip_contract.address import Phase

from tests.unit.agent.harness import N1, N2, Node

END, PREFER_N1 = EndMove("r1"), SetPreference("eip", "n1")


def build_move(target: str = "n2", *, is_fragile: bool = True) -> Node:
    """Return a node that has just seen the ban of a move, which keeps the DC busy."""
    node = Node("n1" if target == "n2" else "n2")
    node.is_dc_idle = False
    node.set_cluster(is_fragile=is_fragile)
    node.set_moves(Move("r1", target))
    node.request(N2 if target == "n2" else N1)
    return node.run(1)


@pytest.mark.parametrize("fault", ["lost", "standby mode", "failed start"])
def test_any_node_removes_the_ban_immediately_if_the_target_fails(fault: str) -> None:
    node = build_move()
    node.fail_aws()
    if fault == "lost":
        node.lose("n2")
    elif fault == "standby mode":
        node.set_cluster(available=frozenset({"n1"}))
    else:
        node.set_moves(Move("r1", "n2", has_failed=True))
    assert node.run(0).changes == [END]


def test_cancel_removes_the_ban_during_a_transition_without_a_promotable_clone() -> None:
    node = build_move(is_fragile=False).run(5)
    node.request(None)
    assert node.run(2).changes == [END]


@pytest.mark.slow
def test_cancel_with_a_promotable_clone_waits_for_an_idle_dc() -> None:
    node = build_move()
    node.request(None)
    assert node.run(60).changes == []
    node.is_dc_idle = True
    assert node.run(1).changes == [END]


@pytest.mark.slow
def test_change_waits_for_120_seconds_at_most_and_inherits_no_earlier_wait() -> None:
    node = build_move()
    node.request(None)
    node.run(60).set_cluster(instance_ids=frozenset())
    assert node.run(59).changes == []
    assert node.run(4).changes == [END]
    assert node.run(60).changes == [END, PublishInstanceId(N1)]


@pytest.mark.slow
def test_change_waits_longer_between_a_demotion_and_a_promotion() -> None:
    node = build_move()
    node.set_cluster(lacks_primary=True)
    node.request(None)
    assert node.run(300).changes == []
    node.set_cluster(lacks_primary=False)
    assert node.run(2).changes == [END]


@pytest.mark.slow
def test_clone_that_never_gets_a_primary_does_not_delay_a_change_forever() -> None:
    node = build_move()
    node.set_cluster(lacks_primary=True)
    node.request(None)
    assert node.run(605).changes == [END]


@pytest.mark.slow
def test_old_ban_does_not_block_a_forced_failover_without_a_primary() -> None:
    node = Node()
    node.is_dc_idle = False
    node.set_cluster(is_fragile=True, lacks_primary=True)
    node.set_moves(Move("old", "n1"))
    node.run(30).request(force=True)
    assert "BeginMove" in [type(each).__name__ for each in node.run(370).changes]


@pytest.mark.slow
def test_forced_failover_begins_without_a_primary_in_a_cluster_that_is_never_idle() -> None:
    node = Node()
    node.is_dc_idle = False
    node.set_cluster(is_fragile=True, lacks_primary=True)
    node.request(force=True)
    assert [type(each).__name__ for each in node.run(250).changes] == [
        "ClearObstacles",
        "BeginMove",
    ]


def test_target_removes_the_ban_after_10_seconds_without_aws() -> None:
    node = build_move("n1", is_fragile=False)
    node.fail_aws()
    assert node.run(9).changes == []
    assert node.run(3).changes == [END]


@pytest.mark.slow
def test_other_node_keeps_the_ban_if_it_loses_aws_before_it_sees_the_request() -> None:
    node = Node("n1").run(1)
    node.is_dc_idle = False
    node.fail_aws()
    node.set_moves(Move("r1", "n2"))
    assert node.run(60).changes == []


def test_ban_that_appears_just_before_its_request_is_kept() -> None:
    node = Node("n1").run(1)
    node.is_dc_idle = False
    node.set_moves(Move("r1", "n2"))
    node.run(1.5).request(N2)
    assert node.run(20).changes == []


def test_idle_cluster_keeps_the_ban_for_10_seconds() -> None:
    node = build_move()
    node.is_dc_idle = True
    assert node.run(8.5).changes == []
    assert node.run(1).changes == [END]


def test_failed_removal_is_repeated() -> None:
    node = build_move()
    node.errors["apply"] = ClusterError("timed out")
    node.lose("n2")
    node.run(1).errors.clear()
    assert node.run(1).cluster.moves == ()


def test_unreachable_dc_is_not_queried_and_not_idle() -> None:
    node = build_move()
    node.unreachable, node.is_dc_idle = frozenset({"n2"}), True
    assert node.run(20).changes == []


def test_idle_dc_of_an_earlier_poll_permits_no_change() -> None:
    node = build_move()
    node.is_dc_idle = True
    node.run(5).is_dc_idle = False
    assert node.run(20).changes == []


@pytest.mark.parametrize("state", ["pending", "offline", "unknown"])
def test_node_without_a_reliable_view_changes_nothing(state: str) -> None:
    node = Node("n1", fencing=False)
    node.set_cluster(instance_ids=frozenset(), available=frozenset())
    node.set_moves(Move("r1", "n2"))
    if state == "unknown":
        node.errors[Task.CLUSTER] = ClusterError("timed out")
    else:
        node.set_cluster(state=state)
    assert node.run(20).changes == []


def test_instance_id_is_published_once_even_without_aws() -> None:
    node = Node()
    node.fail_aws()
    node.set_cluster(instance_ids=frozenset({N2}))
    assert node.run(30).changes == [PublishInstanceId(N1)]


def test_holder_writes_its_preference_once_and_again_if_a_merge_replaces_it() -> None:
    node = Node("n1", fencing=False)
    assert node.run(60).changes == [PREFER_N1]
    node.set_service(preferred_node="n2")
    assert node.run(1).changes == [PREFER_N1, PREFER_N1]


@pytest.mark.slow
def test_preference_is_written_only_when_ec2_has_moved_the_ip() -> None:
    node = Node(fencing=False)
    node.lose()
    node.place(n1="started")
    node.run(10).decide(holder=N1, phase=Phase.MOVING)
    assert node.run(10).changes == []
    node.decide(phase=Phase.SETTLED)
    assert node.run(2).changes == [PREFER_N1]


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["isolated", "arbiter down"])
def test_old_holder_does_not_restore_its_preference_from_a_stale_grant(fault: str) -> None:
    """The other node may have taken the IP meanwhile, with or without the arbiter."""
    node = Node("n1", fencing=False).run(5)
    if fault == "isolated":
        node.fail_aws()
    node.is_arbiter_down = True
    node.run(15).set_service(preferred_node="n2")
    node.place(n1="started", n2="started")
    assert node.run(30).changes == [PREFER_N1]


def test_restarted_agent_does_not_trust_a_grant_while_the_arbiter_is_down() -> None:
    node = Node("n1", fencing=False).run(5)
    node.is_arbiter_down = True
    node.set_service(preferred_node="n2")
    node.restart()
    assert node.run(30).changes == [PREFER_N1]


def test_preference_waits_for_the_end_of_a_merge() -> None:
    node = Node("n1", fencing=False)
    node.is_dc_idle = False
    node.set_cluster(is_fragile=True)
    assert node.run(30).changes == []
    node.is_dc_idle = True
    assert node.run(1).changes == [PREFER_N1]


def test_holder_writes_no_preference_if_the_service_has_left_or_is_leaving() -> None:
    node = Node("n1", fencing=False)
    node.is_dc_idle = False
    node.set_moves(Move("r1", "n2"))
    node.request(N2)
    node.run(10).place(n2="started")
    node.set_moves()
    assert node.run(10).changes == []


@pytest.mark.parametrize("has_fencing", [True, False], ids=["fencing", "stock IP agent"])
def test_preference_is_removed_if_it_is_not_needed(has_fencing: bool) -> None:
    node = Node("n1", fencing=has_fencing)
    node.set_service(preferred_node="n1", moves_ip=not has_fencing)
    assert node.run(30).changes == [SetPreference("eip", "")]


@pytest.mark.slow_after_first
@pytest.mark.parametrize(("holder", "count"), [(N1, 1), (N2, 0)])
def test_only_one_ip_of_a_service_determines_the_preference(holder: str, count: int) -> None:
    node = Node("n1", fencing=False, resources=("eip", "eip2"))
    second = replace(node.arbiter_state.addresses["eip"], resource="eip2").with_decision(
        holder=holder
    )
    node.arbiter_state = replace(
        node.arbiter_state, addresses={**node.arbiter_state.addresses, "eip2": second}
    )
    assert len(node.run(10).changes) == count
