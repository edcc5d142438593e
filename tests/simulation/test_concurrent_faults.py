"""Lasting faults that meet an order, a group, a restart or each other."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest

from tests.simulation.invariants import operators
from tests.simulation.model.node import Node
from tests.simulation.scripted_run import ScriptedRun
from tests.simulation.setups import Overlay
from tests.simulation.test_persistent_faults import seed
from tools.lab.limits import Limit

__all__ = ["seed"]


def split(sim: ScriptedRun) -> ScriptedRun:
    """A split-brain in which the other side has been refused."""
    sim.partition_active()
    assert sim.advance(20) == 0
    return sim


def force(sim: ScriptedRun, target: Node, resource: str = "eip") -> None:
    payload = {"action": "failover", "force": True}
    sim.world._operator_orders(sim.cluster, target, resource, payload, 0.0)  # noqa: SLF001


def kill(sim: ScriptedRun, node: Node) -> None:
    sim.world.observer.mark_disturbed(node)
    node.cut_power()


def fail(sim: ScriptedRun, resource: str) -> None:
    peer = sim.active.peer
    peer.partition.cib.failures[resource, peer.name] = "monitor"
    peer.resources[resource].failed = True
    sim.cluster.pacemaker.schedule(peer.partition)


def test_the_refused_node_takes_over_when_the_group_fails_for_good(seed: int) -> None:
    sim = split(ScriptedRun(seed, group=True))
    fail(sim, "eip")
    assert 0 < sim.advance(30) <= 15


def test_an_order_takes_a_group_from_a_holder_that_runs_half_of_it(seed: int) -> None:
    sim = split(ScriptedRun(seed, group=True))
    fail(sim, "vip")
    sim.advance(10)
    force(sim, sim.others[0])
    assert sim.advance(30) <= 15


@pytest.mark.parametrize("what", ["agent", "machine"])
def test_the_refused_node_takes_over_after_a_restart(seed: int, what: str) -> None:
    sim = split(ScriptedRun(seed, group=True))
    for other in sim.others:
        if what == "agent":
            other.restart_agent(cleanly=False)
        else:
            kill(sim, other)
            other.boot()
    assert sim.advance(20) == 0
    sim.set_standby_mode()
    assert sim.advance(30) <= 15


@pytest.mark.parametrize("resource", ["eip", "vip"])
def test_orders_back_and_forth_in_a_split_brain_are_all_served(seed: int, resource: str) -> None:
    sim = split(ScriptedRun(seed, group=True))
    for target in (sim.others[0], sim.active, sim.others[0]):
        force(sim, target, resource)
        sim.advance(15)
        assert sim.is_serving(target)
        assert sim.advance(10) == 0
    kill(sim, sim.others[0])
    assert sim.advance(30) <= 17  # 10 s of silence end the refusal, and two addresses move


@pytest.mark.parametrize("seconds", [0.5, 2])
def test_an_order_is_served_though_the_holder_dies(seed: int, seconds: float) -> None:
    sim = split(ScriptedRun(seed))
    force(sim, sim.others[0])
    sim.advance(seconds)
    kill(sim, sim.active)
    assert sim.advance(30) <= 15


def test_the_refused_node_serves_once_ec2_allows_it(seed: int) -> None:
    sim = split(ScriptedRun(seed))
    sim.ec2.refused[sim.others[0].interface_id] += 1
    sim.set_standby_mode()
    sim.advance(60)
    sim.ec2.refused.clear()
    assert sim.advance(70) <= 15


def test_force_starts_a_service_that_is_banned_everywhere(seed: int) -> None:
    sim = ScriptedRun(seed)
    sim.cluster.pacemaker.configuration.bans.update(("eip", n.name) for n in sim.cluster.nodes)
    sim.cluster.pacemaker.on_configuration_changed()
    sim.advance(20)
    force(sim, sim.others[0])
    assert sim.advance(20) <= 15


def test_an_order_moves_nothing_to_a_node_without_pacemaker(seed: int) -> None:
    sim = ScriptedRun(seed)
    term = sim.term
    sim.cluster.pacemaker.crash(sim.others[0].peer)
    kill(sim, sim.active)
    sim.advance(50)
    force(sim, sim.others[0])
    sim.advance(40)
    assert (sim.term, operators.check_request_outcome_is_recorded(sim.world.observer)) == (
        term,
        None,
    )


def test_an_order_harms_nothing_where_ec2_refuses_one_route_table(seed: int) -> None:
    sim = ScriptedRun(seed, overlay=Overlay((0,), 4, True))
    routes = sim.world.region.routes
    routes.forbid(sim.world.loop.now, routes.list_tables(sim.cluster.cluster_id)[2][0])
    force(sim, sim.others[0])
    assert sim.advance(40) == 0


@pytest.mark.parametrize("is_split", [False, True])
def test_an_order_waits_for_a_service_that_stops_slowly(
    seed: int, is_split: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    sim = split(ScriptedRun(seed)) if is_split else ScriptedRun(seed)
    pacemaker, loop = sim.cluster.pacemaker, sim.world.loop
    operate = pacemaker._operate  # noqa: SLF001

    def slowly(peer: Any, resource: str, action: str, *more: Any) -> None:
        is_slow = action == "stop" and peer is sim.active.peer
        loop.at(25.0 * is_slow, lambda: operate(peer, resource, action, *more))

    monkeypatch.setattr(pacemaker, "_operate", slowly)
    monkeypatch.setattr(Limit.FAILOVER_REQUEST, "seconds", 35.0)
    force(sim, sim.others[0])
    sim.advance(35)
    assert sim.is_serving(sim.others[0])


def test_a_group_passes_over_a_node_without_room_for_its_second_address(seed: int) -> None:
    sim = ScriptedRun(seed, 3, group=True)
    short, instances = sim.others[0], sim.ec2.instances
    whole = instances[short.instance_id]
    node = replace(whole.node, private_ips=whole.node.private_ips[:1])
    instances[short.instance_id] = replace(whole, node=node)
    short.restart_agent(cleanly=True)
    sim.advance(30)
    kill(sim, sim.active)
    assert sim.advance(40) <= 15
    assert sim.is_serving(sim.others[1])


@pytest.mark.parametrize("how", [ScriptedRun.set_standby_mode, ScriptedRun.partition_active])
def test_a_group_goes_to_the_third_node_when_ec2_refuses_the_second(
    seed: int, how: Callable[[ScriptedRun], None]
) -> None:
    sim = ScriptedRun(seed, 3, group=True)
    sim.ec2.refused[sim.others[0].interface_id] += 1
    how(sim)
    assert sim.advance(50) <= 15


def test_a_start_that_a_pause_refused_is_tried_again_after_it(seed: int) -> None:
    sim = ScriptedRun(seed, group=True)
    sim.world.operator_pause(sim.cluster)
    sim.advance(1)
    kill(sim, sim.active)
    sim.advance(15)
    assert sim.others[0].has_pending_cleanup("eip")
    sim.world.operator_resume(sim.cluster)
    assert sim.advance(30) <= 10


def test_a_pause_between_the_grants_of_a_group_lets_it_arrive(seed: int) -> None:
    sim = ScriptedRun(seed, group=True)
    sim.cluster.pacemaker.stop(sim.active.peer)
    sim.advance_until_granted()
    sim.world.operator_pause(sim.cluster)
    assert sim.advance(30) <= 10
    assert sim.is_serving(sim.others[0])


def test_the_refused_node_takes_over_when_a_lone_address_fails_for_good(seed: int) -> None:
    sim = split(ScriptedRun(seed))
    fail(sim, "eip")
    assert 0 < sim.advance(30) <= 15


def test_a_holder_that_lost_its_tag_long_ago_is_replaced(seed: int) -> None:
    sim = ScriptedRun(seed)
    sim.ec2.untagged.add(sim.active.instance_id)
    assert sim.advance(300) == 0
    kill(sim, sim.active)
    assert 0 < sim.advance(30) <= 10


def test_a_service_that_waits_for_its_address_starts_where_the_address_still_is(seed: int) -> None:
    """With `require-address=true`, which every fourth seed has, a switchover is reverted."""
    sim = ScriptedRun(4 * seed - 1)
    sim.ec2.refused.update(node.interface_id for node in sim.cluster.nodes)
    sim.set_standby_mode()
    sim.advance(20)
    sim.set_standby_mode(-1)
    assert sim.advance(60) <= 15


def test_the_refused_node_takes_over_when_the_second_address_fails_for_good(seed: int) -> None:
    sim = split(ScriptedRun(seed, group=True))
    fail(sim, "vip")
    assert 0 < sim.advance(40) <= 15
    assert sim.is_serving(sim.others[0])
