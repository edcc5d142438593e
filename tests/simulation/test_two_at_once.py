"""Lasting faults that meet an order, a group, a restart or each other."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest

from tests.simulation import operators
from tests.simulation.node import Node
from tests.simulation.overlay import Overlay
from tests.simulation.stage import Stage
from tests.simulation.test_standing_by import seed
from tools.lab.limits import Limit

__all__ = ["seed"]


def split(stage: Stage) -> Stage:
    """A split-brain in which the other side has been refused."""
    stage.cut()
    assert stage.unserved(20) == 0
    return stage


def force(stage: Stage, target: Node, resource: str = "eip") -> None:
    payload = {"action": "failover", "force": True}
    stage.world._operator_orders(stage.cluster, target, resource, payload, 0.0)  # noqa: SLF001


def kill(stage: Stage, node: Node) -> None:
    stage.world.watch.disturb(node)
    node.cut_power()


def fail(stage: Stage, resource: str) -> None:
    peer = stage.active.peer
    peer.side.cib.failures[resource, peer.name] = "monitor"
    peer.resources[resource].failed = True
    stage.cluster.pacemaker.schedule(peer.side)


def test_the_refused_node_takes_over_when_the_group_fails_for_good(seed: int) -> None:
    stage = split(Stage(seed, group=True))
    fail(stage, "eip")
    assert 0 < stage.unserved(30) <= 15


def test_an_order_takes_a_group_from_a_holder_that_runs_half_of_it(seed: int) -> None:
    stage = split(Stage(seed, group=True))
    fail(stage, "vip")
    stage.unserved(10)
    force(stage, stage.others[0])
    assert stage.unserved(30) <= 15


@pytest.mark.parametrize("what", ["agent", "machine"])
def test_the_refused_node_takes_over_after_a_restart(seed: int, what: str) -> None:
    stage = split(Stage(seed, group=True))
    for other in stage.others:
        if what == "agent":
            other.restart_agent(cleanly=False)
        else:
            kill(stage, other)
            other.boot()
    assert stage.unserved(20) == 0
    stage.standby()
    assert stage.unserved(30) <= 15


@pytest.mark.parametrize("resource", ["eip", "vip"])
def test_orders_back_and_forth_in_a_split_brain_are_all_served(seed: int, resource: str) -> None:
    stage = split(Stage(seed, group=True))
    for target in (stage.others[0], stage.active, stage.others[0]):
        force(stage, target, resource)
        stage.unserved(15)
        assert stage.serves(target)
        assert stage.unserved(10) == 0
    kill(stage, stage.others[0])
    assert stage.unserved(30) <= 17  # 10 s of silence end the refusal, and two addresses move


@pytest.mark.parametrize("seconds", [0.5, 2])
def test_an_order_is_served_though_the_holder_dies(seed: int, seconds: float) -> None:
    stage = split(Stage(seed))
    force(stage, stage.others[0])
    stage.unserved(seconds)
    kill(stage, stage.active)
    assert stage.unserved(30) <= 15


def test_the_refused_node_serves_once_ec2_allows_it(seed: int) -> None:
    stage = split(Stage(seed))
    stage.ec2.refused[stage.others[0].interface_id] += 1
    stage.standby()
    stage.unserved(60)
    stage.ec2.refused.clear()
    assert stage.unserved(70) <= 15


def test_force_starts_a_service_that_is_banned_everywhere(seed: int) -> None:
    stage = Stage(seed)
    stage.cluster.pacemaker.configuration.bans.update(("eip", n.name) for n in stage.cluster.nodes)
    stage.cluster.pacemaker.configured()
    stage.unserved(20)
    force(stage, stage.others[0])
    assert stage.unserved(20) <= 15


def test_an_order_moves_nothing_to_a_node_without_pacemaker(seed: int) -> None:
    stage = Stage(seed)
    term = stage.term
    stage.cluster.pacemaker.crash(stage.others[0].peer)
    kill(stage, stage.active)
    stage.unserved(50)
    force(stage, stage.others[0])
    stage.unserved(40)
    assert (stage.term, operators.i9_orders_end(stage.world.watch)) == (term, None)


def test_an_order_harms_nothing_where_ec2_refuses_one_route_table(seed: int) -> None:
    stage = Stage(seed, overlay=Overlay((0,), 4, True))
    routes = stage.world.region.routes
    routes.forbid(stage.world.loop.now, routes.of(stage.cluster.cluster_id)[2][0])
    force(stage, stage.others[0])
    assert stage.unserved(40) == 0


@pytest.mark.parametrize("is_split", [False, True])
def test_an_order_waits_for_a_service_that_stops_slowly(
    seed: int, is_split: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    stage = split(Stage(seed)) if is_split else Stage(seed)
    pacemaker, loop = stage.cluster.pacemaker, stage.world.loop
    operate = pacemaker._operate  # noqa: SLF001

    def slowly(peer: Any, resource: str, action: str, *more: Any) -> None:
        is_slow = action == "stop" and peer is stage.active.peer
        loop.at(25.0 * is_slow, lambda: operate(peer, resource, action, *more))

    monkeypatch.setattr(pacemaker, "_operate", slowly)
    monkeypatch.setattr(Limit.FAILOVER_REQUEST, "seconds", 35.0)
    force(stage, stage.others[0])
    stage.unserved(35)
    assert stage.serves(stage.others[0])


def test_a_group_passes_over_a_node_without_room_for_its_second_address(seed: int) -> None:
    stage = Stage(seed, 3, group=True)
    short, instances = stage.others[0], stage.ec2.instances
    whole = instances[short.instance_id]
    node = replace(whole.node, private_ips=whole.node.private_ips[:1])
    instances[short.instance_id] = replace(whole, node=node)
    short.restart_agent(cleanly=True)
    stage.unserved(30)
    kill(stage, stage.active)
    assert stage.unserved(40) <= 15
    assert stage.serves(stage.others[1])


@pytest.mark.parametrize("how", [Stage.standby, Stage.cut])
def test_a_group_goes_to_the_third_node_when_ec2_refuses_the_second(
    seed: int, how: Callable[[Stage], None]
) -> None:
    stage = Stage(seed, 3, group=True)
    stage.ec2.refused[stage.others[0].interface_id] += 1
    how(stage)
    assert stage.unserved(50) <= 15


def test_a_start_that_a_pause_refused_is_tried_again_after_it(seed: int) -> None:
    stage = Stage(seed, group=True)
    stage.world.operator_pause(stage.cluster)
    stage.unserved(1)
    kill(stage, stage.active)
    stage.unserved(15)
    assert stage.others[0].owes("eip")
    stage.world.operator_resume(stage.cluster)
    assert stage.unserved(30) <= 10


def test_a_pause_between_the_grants_of_a_group_lets_it_arrive(seed: int) -> None:
    stage = Stage(seed, group=True)
    stage.cluster.pacemaker.stop(stage.active.peer)
    stage.until_granted()
    stage.world.operator_pause(stage.cluster)
    assert stage.unserved(30) <= 10
    assert stage.serves(stage.others[0])


def test_the_refused_node_takes_over_when_a_lone_address_fails_for_good(seed: int) -> None:
    stage = split(Stage(seed))
    fail(stage, "eip")
    assert 0 < stage.unserved(30) <= 15


def test_a_holder_that_lost_its_tag_long_ago_is_replaced(seed: int) -> None:
    stage = Stage(seed)
    stage.ec2.untagged.add(stage.active.instance_id)
    assert stage.unserved(300) == 0
    kill(stage, stage.active)
    assert 0 < stage.unserved(30) <= 10


def test_a_service_that_waits_for_its_address_starts_where_the_address_still_is(seed: int) -> None:
    """With `require-address=true`, which every fourth seed has, a switchover is reverted."""
    stage = Stage(4 * seed - 1)
    stage.ec2.refused.update(node.interface_id for node in stage.cluster.nodes)
    stage.standby()
    stage.unserved(20)
    stage.standby(-1)
    assert stage.unserved(60) <= 15


def test_the_refused_node_takes_over_when_the_second_address_fails_for_good(seed: int) -> None:
    stage = split(Stage(seed, group=True))
    fail(stage, "vip")
    assert 0 < stage.unserved(40) <= 15
    assert stage.serves(stage.others[0])
