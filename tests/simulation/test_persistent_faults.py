"""Faults that last: a healthy standby does not wait while the service is down."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

import pytest

from tests.simulation.invariants import operators, queries
from tests.simulation.model.configuration import Configuration
from tests.simulation.model.node import Node
from tests.simulation.scripted_run import ScriptedRun
from tests.simulation.setups import Overlay


@pytest.fixture(params=[1, 2])
def seed(request: pytest.FixtureRequest) -> int:
    return int(request.param)


GIVES_UP: dict[str, tuple[Callable[[ScriptedRun], None], float]] = {
    "standby": (ScriptedRun.set_standby_mode, 10),
    "cluster stop": (lambda it: it.cluster.pacemaker.stop(it.active.peer), 10),
    "Corosync dies": (lambda it: it.cluster.pacemaker.lose_corosync(it.active.peer, "dead"), 15),
    "power loss": (lambda it: it.active.cut_power(), 15),
}


@pytest.mark.parametrize("how", GIVES_UP)
def test_the_refused_node_takes_over_when_the_holder_gives_up(seed: int, how: str) -> None:
    sim, (give_up, most) = ScriptedRun(seed), GIVES_UP[how]
    sim.partition_active()
    assert sim.advance(30) == 0
    give_up(sim)
    assert 0 < sim.advance(30) <= most


@pytest.mark.parametrize("how", ["cluster stop", "power loss"])
def test_members_without_their_tags_serve_on_and_fail_over(seed: int, how: str) -> None:
    sim = ScriptedRun(seed)
    sim.ec2.untagged.update(node.instance_id for node in sim.cluster.nodes)
    assert sim.advance(300) == 0
    assert sim.is_serving(sim.active)
    GIVES_UP[how][0](sim)
    assert sim.advance(30) <= 10
    assert sim.is_serving(sim.others[0])


def test_a_service_that_is_restarted_in_a_split_brain_keeps_its_address(seed: int) -> None:
    sim = ScriptedRun(seed)
    sim.partition_active()
    sim.advance(30)
    term = sim.term
    sim.set_standby_mode()
    assert sim.advance(3) > 0
    sim.set_standby_mode(-1)
    assert sim.advance(20) < 2
    assert sim.term == term


@pytest.mark.parametrize("paused", [False, True])
def test_a_group_follows_an_order_for_one_of_its_addresses(seed: int, paused: bool) -> None:
    sim = ScriptedRun(seed, group=True)
    if paused:
        sim.world.operator_pause(sim.cluster)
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
    "EC2 refuses": (lambda _, node: node.region.ec2.refused.update([node.interface_id]), False),
    "no way to AWS": (lambda _, node: setattr(node, "aws_disconnections", 1), False),
}
"""What keeps a node from serving, and whether `force` lifts it."""


@pytest.mark.parametrize("obstacle", OBSTACLES)
def test_an_order_is_served_or_harms_nothing(seed: int, obstacle: str) -> None:
    sim, (put, is_lifted) = ScriptedRun(seed, group=True), OBSTACLES[obstacle]
    target, term = sim.others[0], sim.term
    put(sim.cluster.pacemaker.configuration, target)
    sim.cluster.pacemaker.on_configuration_changed()
    # So soon that the arbiter has not heard of the obstacle.
    sim.world.operator_failover(sim.cluster, target, force=False)
    assert (sim.advance(35), sim.term) == (0, term)
    sim.world.operator_failover(sim.cluster, target, force=True)
    assert sim.advance(25) <= 5 * is_lifted
    assert (sim.is_serving(target), sim.term) == (is_lifted, term + is_lifted)
    assert operators.check_request_outcome_is_recorded(sim.world.observer) is None


def test_the_old_node_serves_again_when_the_target_dies_in_the_move(seed: int) -> None:
    sim = ScriptedRun(seed)
    sim.world.operator_failover(sim.cluster, sim.others[0], force=False)
    assert any(sim.advance(0.5) for _ in range(30))
    sim.world.observer.mark_disturbed(sim.others[0])
    sim.others[0].cut_power()
    assert sim.advance(40) <= 25  # the lease, and the time that a new holder has to speak


@pytest.mark.parametrize("dies", [False, True], ids=["EC2 refuses", "the target dies"])
def test_an_order_that_fails_in_a_pause_is_undone(seed: int, dies: bool) -> None:
    sim = ScriptedRun(seed)
    target, term = sim.others[0], sim.term
    sim.world.operator_pause(sim.cluster)
    sim.advance(1)
    sim.world.operator_failover(sim.cluster, target, force=False)
    while sim.term == term and sim.world.loop.now < 80:
        sim.world.loop.run_until(sim.world.loop.now + 0.1)
    sim.world.observer.mark_disturbed(target)
    if dies:
        target.cut_power()
    else:
        sim.ec2.refused[target.interface_id] += 1
    assert sim.advance(60) <= 30
    assert (sim.is_serving(sim.active), sim.term) == (True, term + 2)


def test_an_order_leaves_an_independent_service_alone(seed: int) -> None:
    sim = ScriptedRun(seed, addresses=2)
    sim.partition_active()
    sim.advance(30)
    before = queries.list_holders(sim.world.observer)
    sim.world.operator_failover(sim.cluster, sim.others[0], force=True)
    sim.advance(40)
    assert len(set(queries.list_holders(sim.world.observer)) - set(before)) == 1


@pytest.mark.parametrize("mute_seconds", [3.5, 4.0, 5.0])
def test_a_group_does_not_part_when_its_holder_is_heard_again(
    seed: int, mute_seconds: float
) -> None:
    sim = ScriptedRun(seed, group=True)
    sim.partition_active()
    sim.active.aws_disconnections += 1
    sim.world.observer.mark_disturbed(sim.active)
    sim.advance(mute_seconds)
    sim.active.aws_disconnections -= 1
    assert sim.advance(40) <= 10


def test_the_third_node_serves_when_ec2_refuses_the_second(seed: int) -> None:
    sim = ScriptedRun(seed, 3)
    sim.ec2.refused[sim.others[0].interface_id] += 1
    term = sim.term
    sim.active.cut_power()
    assert sim.advance(40) <= 10
    assert sim.term == term + 2


def test_a_copy_without_its_address_makes_way_for_a_node_that_comes_back(seed: int) -> None:
    sim = ScriptedRun(seed)
    sim.ec2.refused[sim.others[0].interface_id] += 1
    sim.set_standby_mode()
    sim.advance(20)
    assert queries.is_running(sim.others[0], "eip")
    sim.set_standby_mode(-1)
    assert sim.advance(40) <= 10


def test_the_service_runs_on_where_ec2_refuses_every_node(seed: int) -> None:
    sim = ScriptedRun(seed, 3)
    sim.ec2.refused.update(node.interface_id for node in sim.cluster.nodes)
    sim.active.cut_power()
    sim.advance(40)
    (runs,), term = [node for node in sim.others if queries.is_running(node, "eip")], sim.term
    sim.advance(330)
    assert (queries.is_running(runs, "eip"), sim.term) == (True, term)


def test_of_two_nodes_that_ec2_refuses_the_one_that_is_mended_serves(seed: int) -> None:
    sim = ScriptedRun(seed, 3)
    sim.ec2.refused.update(node.interface_id for node in sim.others)
    sim.active.cut_power()
    sim.advance(40)
    (idle,) = [node for node in sim.others if not queries.is_running(node, "eip")]
    sim.ec2.refused[idle.interface_id] -= 1
    assert sim.advance(100) <= 80  # the per-minute check finds it


def test_the_service_runs_on_where_ec2_refuses_one_route_table(seed: int) -> None:
    sim = ScriptedRun(seed, 3, overlay=Overlay((0,), 4, True))
    routes, term = sim.world.region.routes, sim.term
    routes.forbid(sim.world.loop.now, routes.list_tables(sim.cluster.cluster_id)[2][0])
    sim.active.cut_power()
    sim.advance(40)
    assert any(queries.is_running(node, "eip") for node in sim.others)
    assert sim.term == term + 1


@pytest.mark.parametrize("seconds", [12, 20, 30])
def test_an_outage_of_aws_in_a_split_brain_moves_nothing(seed: int, seconds: int) -> None:
    sim = ScriptedRun(seed)
    sim.partition_active()
    sim.advance(30)
    term, (other,) = sim.term, sim.others
    sim.active.aws_disconnections = other.aws_disconnections = 1
    sim.advance(seconds)
    sim.active.aws_disconnections = other.aws_disconnections = 0
    assert (sim.advance(20), sim.term) == (0, term)


def test_a_tag_that_was_just_removed_keeps_no_node_from_serving(seed: int) -> None:
    sim = ScriptedRun(seed)
    (other,), instances = sim.others, sim.ec2.instances
    plain = instances[other.instance_id]
    instances[other.instance_id] = replace(plain, node=replace(plain.node, nofailover=True))
    sim.advance(65)
    instances[other.instance_id] = plain
    sim.set_standby_mode()
    assert sim.advance(30) <= 10


def test_an_order_in_a_pause_takes_the_group_from_a_holder_without_pacemaker(seed: int) -> None:
    sim = ScriptedRun(seed, group=True)
    sim.world.operator_pause(sim.cluster)
    sim.advance(1)
    sim.cluster.pacemaker.stop(sim.active.peer)
    sim.advance(10)
    sim.active.restart_agent(cleanly=True)
    sim.advance(10)
    sim.world.operator_failover(sim.cluster, sim.others[0], force=True)
    assert sim.advance(30) <= 15


def test_a_node_that_has_the_address_keeps_serving_though_ec2_refuses_the_call(seed: int) -> None:
    """As after a call that moved it and got no reply."""
    sim = ScriptedRun(seed)
    (other,) = sim.others
    sim.ec2.refused[other.interface_id] += 1
    sim.set_standby_mode()
    sim.advance(15)
    sim.world.move_ip_manually(sim.cluster, other, disassociate=False)
    sim.advance(15)
    sim.set_standby_mode(-1)
    assert (sim.advance(30), sim.is_serving(other)) == (0, True)


def test_the_third_node_serves_when_nobody_hears_the_second(seed: int) -> None:
    sim = ScriptedRun(seed, 3)
    second, third = sim.others
    second.aws_disconnections += 1
    sim.advance(70)
    sim.active.cut_power()
    assert 10 < sim.advance(40) < 30
    assert sim.is_serving(third)


@pytest.mark.parametrize("tag", ["", "typo"])
def test_a_holder_without_its_tag_wins_a_split_brain(seed: int, tag: str) -> None:
    sim = ScriptedRun(seed)
    sim.ec2.untagged.add(sim.active.instance_id)
    sim.ec2.wrong_cluster_tags[sim.active.instance_id] = tag
    term = sim.term
    sim.advance(130)
    sim.active.restart_agent(cleanly=True)
    sim.advance(20)
    sim.partition_active()
    assert (sim.advance(40), sim.term) == (0, term)


@pytest.mark.parametrize("third_is", ["cut off", "on standby", "without an agent"])
def test_a_start_waits_for_a_person_if_no_other_node_can_serve(seed: int, third_is: str) -> None:
    """`break-glass` gives the person a minute to move the address."""
    sim = ScriptedRun(seed, 3)
    (second, third), pacemaker = sim.others, sim.cluster.pacemaker
    second.aws_disconnections += 1
    third.aws_disconnections += third_is == "cut off"
    pacemaker.configuration.standby[third.name] += third_is == "on standby"
    if third_is == "without an agent" and third.agent:
        third.aws_disconnections += 1
        sim.world.loop.freeze(third.agent.process)
    sim.advance(40)
    sim.active.cut_power()
    if third_is == "without an agent":  # its attribute still says that it is heard
        sim.advance(120)
        del second.peer.partition.cib.failures["eip", second.name]
        pacemaker.on_configuration_changed()
    sim.advance(45)
    sim.world.move_ip_manually(sim.cluster, second, disassociate=False)
    sim.advance(12)
    assert sim.is_serving(second)


def test_half_a_group_does_not_wait_for_its_crashed_pacemaker(seed: int) -> None:
    sim = ScriptedRun(seed, group=True)
    (other,) = sim.others
    sim.set_standby_mode()
    sim.advance_until(lambda: queries.is_running(other, "eip"))
    sim.world.observer.mark_disturbed(other)
    sim.cluster.pacemaker.crash(other.peer)
    sim.set_standby_mode(-1)
    assert 0 < sim.advance(40) < 30
