"""Persistent faults combined with failover requests, resource groups, restarts and each other."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest

from tests.simulation.invariants import operators
from tests.simulation.model.node import Node
from tests.simulation.scripted_run import ScriptedRun
from tests.simulation.setups import Overlay
from tools.lab.limits import Limit

pytestmark = pytest.mark.nightly


def create_split_brain(sim: ScriptedRun) -> ScriptedRun:
    """Partition the active node, and wait until the arbiter has refused the other node's start."""
    sim.partition_active()
    assert sim.advance(20) == 0
    return sim


def force_failover(sim: ScriptedRun, target: Node, resource: str = "eip") -> None:
    payload = {"action": "failover", "force": True}
    sim.world._request_move(sim.cluster, target, resource, payload, 0.0)  # noqa: SLF001


def cut_power(sim: ScriptedRun, node: Node) -> None:
    sim.world.observer.mark_disturbed(node)
    node.cut_power()


def fail_permanently(sim: ScriptedRun, resource: str) -> None:
    peer = sim.active.peer
    peer.partition.cib.failures[resource, peer.name] = "monitor"
    peer.resources[resource].failed = True
    sim.cluster.pacemaker.schedule(peer.partition)


@pytest.mark.variants(resource=["vip", "eip"])
def test_refused_node_takes_over_when_a_group_member_fails(seed: int, resource: str) -> None:
    sim = create_split_brain(ScriptedRun(seed, group=True))
    fail_permanently(sim, resource)
    assert 0 < sim.advance(40) <= 15
    assert sim.is_serving(sim.others[0])


def test_forced_failover_moves_a_partially_failed_group(seed: int) -> None:
    sim = create_split_brain(ScriptedRun(seed, group=True))
    fail_permanently(sim, "vip")
    sim.advance(10)
    force_failover(sim, sim.others[0])
    assert sim.advance(30) <= 15


@pytest.mark.variants(component=["agent", "machine"])
def test_refused_node_takes_over_after_a_restart(seed: int, component: str) -> None:
    sim = create_split_brain(ScriptedRun(seed, group=True))
    for other in sim.others:
        if component == "agent":
            other.restart_agent(cleanly=False)
        else:
            cut_power(sim, other)
            other.boot()
    assert sim.advance(20) == 0
    sim.set_standby_mode()
    assert sim.advance(30) <= 15


@pytest.mark.variants(resource=["vip", "eip"])
def test_repeated_forced_failovers_complete_in_a_split_brain(seed: int, resource: str) -> None:
    sim = create_split_brain(ScriptedRun(seed, group=True))
    for target in (sim.others[0], sim.active, sim.others[0]):
        force_failover(sim, target, resource)
        sim.advance(15)
        assert sim.is_serving(target)
        assert sim.advance(10) == 0
    cut_power(sim, sim.others[0])
    # The refusal ends after 10 s without a report from the holder, and then two IPs must move.
    assert sim.advance(30) <= 17


@pytest.mark.variants(seconds=[0.5, 2])
def test_failover_request_completes_when_the_holder_loses_power(seed: int, seconds: float) -> None:
    sim = create_split_brain(ScriptedRun(seed))
    force_failover(sim, sim.others[0])
    sim.advance(seconds)
    cut_power(sim, sim.active)
    assert sim.advance(30) <= 15


def test_refused_node_serves_once_ec2_accepts_the_move(seed: int) -> None:
    sim = create_split_brain(ScriptedRun(seed))
    sim.ec2.refused[sim.others[0].interface_id] += 1
    sim.set_standby_mode()
    sim.advance(60)
    sim.ec2.refused.clear()
    assert sim.advance(70) <= 15


def test_forced_failover_starts_a_service_that_is_banned_on_all_nodes(seed: int) -> None:
    sim = ScriptedRun(seed)
    sim.cluster.pacemaker.configuration.bans.update(("eip", n.name) for n in sim.cluster.nodes)
    sim.cluster.pacemaker.on_configuration_changed()
    sim.advance(20)
    force_failover(sim, sim.others[0])
    assert sim.advance(20) <= 15


def test_failover_request_moves_no_ip_to_a_node_without_pacemaker(seed: int) -> None:
    sim = ScriptedRun(seed)
    term = sim.term
    sim.cluster.pacemaker.crash(sim.others[0].peer)
    cut_power(sim, sim.active)
    sim.advance(50)
    force_failover(sim, sim.others[0])
    sim.advance(40)
    assert sim.term == term
    assert not operators.check_request_outcome_is_recorded(sim.world.observer)


def test_failover_request_causes_no_downtime_if_ec2_rejects_one_route_table(seed: int) -> None:
    sim = ScriptedRun(seed, overlay=Overlay((0,), 4, True))
    routes = sim.world.region.routes
    routes.forbid(sim.world.loop.now, routes.list_tables(sim.cluster.cluster_id)[2][0])
    force_failover(sim, sim.others[0])
    assert sim.advance(40) == 0


@pytest.mark.variants(is_split=[True, False])
def test_failover_request_waits_for_a_service_that_stops_slowly(
    seed: int, is_split: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    sim = create_split_brain(ScriptedRun(seed)) if is_split else ScriptedRun(seed)
    pacemaker, loop = sim.cluster.pacemaker, sim.world.loop
    operate = pacemaker._operate  # noqa: SLF001

    def operate_slowly(peer: Any, resource: str, action: str, *arguments: Any) -> None:
        is_slow = action == "stop" and peer is sim.active.peer
        loop.at(25.0 * is_slow, lambda: operate(peer, resource, action, *arguments))

    monkeypatch.setattr(pacemaker, "_operate", operate_slowly)
    monkeypatch.setattr(Limit.FAILOVER_REQUEST, "seconds", 35.0)
    force_failover(sim, sim.others[0])
    sim.advance(35)
    assert sim.is_serving(sim.others[0])


def test_group_skips_a_node_that_lacks_a_second_private_ip(seed: int) -> None:
    sim = ScriptedRun(seed, 3, group=True)
    second, instances = sim.others[0], sim.ec2.instances
    instance = instances[second.instance_id]
    node = replace(instance.node, private_ips=instance.node.private_ips[:1])
    instances[second.instance_id] = replace(instance, node=node)
    second.restart_agent(cleanly=True)
    sim.advance(30)
    cut_power(sim, sim.active)
    assert sim.advance(40) <= 15
    assert sim.is_serving(sim.others[1])


@pytest.mark.variants(fault=[ScriptedRun.set_standby_mode, ScriptedRun.partition_active])
def test_group_moves_to_the_third_node_when_ec2_rejects_the_second(
    seed: int, fault: Callable[[ScriptedRun], None]
) -> None:
    sim = ScriptedRun(seed, 3, group=True)
    sim.ec2.refused[sim.others[0].interface_id] += 1
    fault(sim)
    assert sim.advance(50) <= 15


def test_refused_node_takes_over_when_an_ungrouped_resource_fails(seed: int) -> None:
    sim = create_split_brain(ScriptedRun(seed))
    fail_permanently(sim, "eip")
    assert 0 < sim.advance(30) <= 15


def test_failover_works_long_after_the_holder_lost_its_tag(seed: int) -> None:
    sim = ScriptedRun(seed)
    sim.ec2.untagged.add(sim.active.instance_id)
    assert sim.advance(300) == 0
    cut_power(sim, sim.active)
    assert 0 < sim.advance(30) <= 10


def test_service_that_requires_its_ip_returns_to_the_node_that_still_has_it(seed: int) -> None:
    """The switchover is reverted. Seeds 3, 7, 11 and so on set `require-address=true`."""
    sim = ScriptedRun(4 * seed - 1)
    sim.ec2.refused.update(node.interface_id for node in sim.cluster.nodes)
    sim.set_standby_mode()
    sim.advance(20)
    sim.set_standby_mode(-1)
    assert sim.advance(60) <= 15
