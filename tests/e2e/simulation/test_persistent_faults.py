"""During a persistent fault, the service does not stay down if a standby node can take over."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from tests.simulation.invariants import operators, queries
from tests.simulation.model.configuration import Configuration
from tests.simulation.model.node import Node
from tests.simulation.scripted_run import ScriptedRun
from tests.simulation.setups import Overlay

pytestmark = pytest.mark.nightly

HOLDER_FAULTS: dict[str, tuple[Callable[[ScriptedRun], None], float]] = {
    "standby": (ScriptedRun.set_standby_mode, 10),
    "cluster stop": (lambda sim: sim.cluster.pacemaker.stop(sim.active.peer), 10),
    "Corosync dies": (lambda sim: sim.cluster.pacemaker.lose_corosync(sim.active.peer, "dead"), 15),
    "power loss": (lambda sim: sim.active.cut_power(), 15),
}
"""Faults that end the service on the holder, each with the maximum downtime in seconds."""


@pytest.mark.variants(fault=HOLDER_FAULTS)
def test_refused_node_takes_over_when_the_holder_stops_serving(seed: int, fault: str) -> None:
    sim, (inject, max_downtime) = ScriptedRun(seed), HOLDER_FAULTS[fault]
    sim.partition_active()
    assert sim.advance(30) == 0
    inject(sim)
    assert 0 < sim.advance(30) <= max_downtime


@pytest.mark.variants(fault=["power loss", "cluster stop"])
def test_untagged_members_keep_serving_and_can_fail_over(seed: int, fault: str) -> None:
    sim = ScriptedRun(seed)
    sim.ec2.untagged.update(node.instance_id for node in sim.cluster.nodes)
    assert sim.advance(300) == 0
    assert sim.is_serving(sim.active)
    HOLDER_FAULTS[fault][0](sim)
    assert sim.advance(30) <= 10
    assert sim.is_serving(sim.others[0])


def test_service_keeps_its_ip_when_restarted_in_a_split_brain(seed: int) -> None:
    sim = ScriptedRun(seed)
    sim.partition_active()
    sim.advance(30)
    term = sim.term
    sim.set_standby_mode()
    assert sim.advance(3) > 0
    sim.set_standby_mode(-1)
    assert sim.advance(20) < 2
    assert sim.term == term


def test_whole_group_follows_a_failover_request_for_one_of_its_ips(seed: int) -> None:
    sim = ScriptedRun(seed, group=True)
    sim.partition_active()
    sim.advance(30)
    sim.world.operator_failover(sim.cluster, sim.others[0], force=True)
    assert sim.advance(60) <= 15
    assert sim.is_serving(sim.others[0])


OBSTACLES: dict[str, tuple[Callable[[Configuration, Node], object], bool]] = {
    "standby": (lambda cib, node: cib.standby.update([node.name]), True),
    "ban": (lambda cib, node: cib.bans.update([("vip", node.name)]), True),
    "failure": (
        lambda _, n: n.peer.partition.cib.failures.update({("eip", n.name): "start"}),
        True,
    ),
    "maintenance": (lambda cib, _: setattr(cib, "maintenance", 1), False),
    "unmanaged": (lambda cib, _: cib.unmanaged.update(["eip"]), False),
    "EC2 rejects": (lambda _, node: node.region.ec2.refused.update([node.interface_id]), False),
    "AWS unreachable": (lambda _, node: setattr(node, "aws_disconnections", 1), False),
}
"""Conditions that keep a node from serving, and whether `force` overrides each."""


@pytest.mark.variants(obstacle=OBSTACLES)
def test_failover_request_to_a_blocked_node_completes_or_changes_nothing(
    seed: int, obstacle: str
) -> None:
    sim, (add_obstacle, is_overridden) = ScriptedRun(seed, group=True), OBSTACLES[obstacle]
    target, term = sim.others[0], sim.term
    add_obstacle(sim.cluster.pacemaker.configuration, target)
    sim.cluster.pacemaker.on_configuration_changed()
    # Send the request before any report has informed the arbiter of the obstacle.
    sim.world.operator_failover(sim.cluster, target, force=False)
    assert (sim.advance(35), sim.term) == (0, term)
    sim.world.operator_failover(sim.cluster, target, force=True)
    assert sim.advance(25) <= 5 * is_overridden
    assert (sim.is_serving(target), sim.term) == (is_overridden, term + is_overridden)
    assert not operators.check_request_outcome_is_recorded(sim.world.observer)


def test_old_holder_serves_again_when_the_target_dies_during_the_move(seed: int) -> None:
    sim = ScriptedRun(seed)
    sim.world.operator_failover(sim.cluster, sim.others[0], force=False)
    assert any(sim.advance(0.5) for _ in range(30))
    sim.world.observer.mark_disturbed(sim.others[0])
    sim.others[0].cut_power()
    assert sim.advance(40) <= 25  # The ban's lifetime plus the grace period of a new holder.


def test_failover_request_does_not_move_an_independent_service(seed: int) -> None:
    sim = ScriptedRun(seed, addresses=2)
    sim.partition_active()
    sim.advance(30)
    before = queries.list_holders(sim.world.observer)
    sim.world.operator_failover(sim.cluster, sim.others[0], force=True)
    sim.advance(40)
    assert len(set(queries.list_holders(sim.world.observer)) - set(before)) == 1


@pytest.mark.variants(disconnected_seconds=[4.0, 3.5, 5.0])
def test_group_stays_together_when_its_holder_reconnects_during_failover(
    seed: int, disconnected_seconds: float
) -> None:
    sim = ScriptedRun(seed, group=True)
    sim.partition_active()
    sim.disconnect_active()
    sim.advance(disconnected_seconds)
    sim.active.aws_disconnections -= 1
    assert sim.advance(40) <= 10


def test_third_node_serves_when_ec2_rejects_the_second(seed: int) -> None:
    sim = ScriptedRun(seed, 3)
    sim.ec2.refused[sim.others[0].interface_id] += 1
    term = sim.term
    sim.active.cut_power()
    assert sim.advance(40) <= 10
    assert sim.term == term + 2


def test_service_without_its_ip_moves_to_a_node_that_becomes_available(seed: int) -> None:
    sim = ScriptedRun(seed)
    sim.ec2.refused[sim.others[0].interface_id] += 1
    sim.set_standby_mode()
    sim.advance(20)
    assert queries.is_running(sim.others[0], "eip")
    sim.set_standby_mode(-1)
    assert sim.advance(40) <= 10


def test_service_stays_on_one_node_when_ec2_rejects_every_node(seed: int) -> None:
    sim = ScriptedRun(seed, 3)
    sim.ec2.refused.update(node.interface_id for node in sim.cluster.nodes)
    sim.active.cut_power()
    sim.advance(40)
    (running,), term = [node for node in sim.others if queries.is_running(node, "eip")], sim.term
    sim.advance(330)
    assert (queries.is_running(running, "eip"), sim.term) == (True, term)


def test_service_moves_to_the_node_that_ec2_stops_rejecting(seed: int) -> None:
    sim = ScriptedRun(seed, 3)
    sim.ec2.refused.update(node.interface_id for node in sim.others)
    sim.active.cut_power()
    sim.advance(40)
    (idle,) = [node for node in sim.others if not queries.is_running(node, "eip")]
    sim.ec2.refused[idle.interface_id] -= 1
    assert sim.advance(100) <= 80  # The reconciler notices the change within a minute.


def test_service_keeps_running_when_ec2_rejects_one_route_table(seed: int) -> None:
    sim = ScriptedRun(seed, 3, overlay=Overlay((0,), 4, True))
    routes, term = sim.world.region.routes, sim.term
    routes.forbid(sim.world.loop.now, routes.list_tables(sim.cluster.cluster_id)[2][0])
    sim.active.cut_power()
    sim.advance(40)
    assert any(queries.is_running(node, "eip") for node in sim.others)
    assert sim.term == term + 1


@pytest.mark.variants(seconds=[20, 12, 30])
def test_aws_outage_in_a_split_brain_causes_no_move(seed: int, seconds: int) -> None:
    sim = ScriptedRun(seed)
    sim.partition_active()
    sim.advance(30)
    term, (other,) = sim.term, sim.others
    sim.active.aws_disconnections = other.aws_disconnections = 1
    sim.advance(seconds)
    sim.active.aws_disconnections = other.aws_disconnections = 0
    assert (sim.advance(20), sim.term) == (0, term)


def test_node_with_the_ip_keeps_serving_although_ec2_rejects_the_move(seed: int) -> None:
    """The same state results if an earlier call moved the IP but its response was lost."""
    sim = ScriptedRun(seed)
    (other,) = sim.others
    sim.ec2.refused[other.interface_id] += 1
    sim.set_standby_mode()
    sim.advance(15)
    sim.world.move_ip_manually(sim.cluster, other, disassociate=False)
    sim.advance(15)
    sim.set_standby_mode(-1)
    assert (sim.advance(30), sim.is_serving(other)) == (0, True)


def test_third_node_serves_when_the_second_cannot_reach_aws(seed: int) -> None:
    sim = ScriptedRun(seed, 3)
    second, third = sim.others
    second.aws_disconnections += 1
    sim.advance(70)
    sim.active.cut_power()
    assert 10 < sim.advance(40) < 30
    assert sim.is_serving(third)


@pytest.mark.variants(tag=["typo", ""])
def test_untagged_holder_keeps_its_ip_in_a_split_brain(seed: int, tag: str) -> None:
    sim = ScriptedRun(seed)
    sim.ec2.untagged.add(sim.active.instance_id)
    sim.ec2.wrong_cluster_tags[sim.active.instance_id] = tag
    term = sim.term
    sim.advance(130)
    sim.active.restart_agent(cleanly=True)
    sim.advance(20)
    sim.partition_active()
    assert (sim.advance(40), sim.term) == (0, term)


@pytest.mark.variants(third_node=["unreachable", "in standby mode", "without an agent"])
def test_start_waits_for_a_manual_move_if_no_other_node_can_serve(
    seed: int, third_node: str
) -> None:
    """A start that is still pending succeeds if the operator moves the IP."""
    sim = ScriptedRun(seed, 3)
    (second, third), pacemaker = sim.others, sim.cluster.pacemaker
    second.aws_disconnections += 1
    third.aws_disconnections += third_node == "unreachable"
    pacemaker.configuration.standby[third.name] += third_node == "in standby mode"
    if third_node == "without an agent" and third.agent:
        third.aws_disconnections += 1
        sim.world.loop.freeze(third.agent.process)
    sim.advance(40)
    sim.active.cut_power()
    if third_node == "without an agent":  # Its node attribute still shows it as reachable.
        sim.advance(120)
        del second.peer.partition.cib.failures["eip", second.name]
        pacemaker.on_configuration_changed()
    sim.advance(45)
    sim.world.move_ip_manually(sim.cluster, second, disassociate=False)
    sim.advance(12)
    assert sim.is_serving(second)


def test_partially_started_group_fails_over_when_its_pacemaker_crashes(seed: int) -> None:
    sim = ScriptedRun(seed, group=True)
    (other,) = sim.others
    sim.set_standby_mode()
    sim.advance_until(lambda: queries.is_running(other, "eip"))
    sim.world.observer.mark_disturbed(other)
    sim.cluster.pacemaker.crash(other.peer)
    sim.set_standby_mode(-1)
    assert 0 < sim.advance(40) < 30
