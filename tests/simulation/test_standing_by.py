"""Faults that last: a healthy standby does not wait while the service is down."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

import pytest

from tests.simulation import operators, truth
from tests.simulation.configuration import Configuration
from tests.simulation.node import Node
from tests.simulation.overlay import Overlay
from tests.simulation.stage import Stage


@pytest.fixture(params=[1, 2])
def seed(request: pytest.FixtureRequest) -> int:
    return int(request.param)


GIVES_UP: dict[str, tuple[Callable[[Stage], None], float]] = {
    "standby": (Stage.standby, 10),
    "cluster stop": (lambda it: it.cluster.pacemaker.stop(it.active.peer), 10),
    "Corosync dies": (lambda it: it.cluster.pacemaker.lose(it.active.peer, "dead"), 15),
    "power loss": (lambda it: it.active.cut_power(), 15),
}


@pytest.mark.parametrize("how", GIVES_UP)
def test_the_refused_node_takes_over_when_the_holder_gives_up(seed: int, how: str) -> None:
    stage, (give_up, most) = Stage(seed), GIVES_UP[how]
    stage.cut()
    assert stage.unserved(30) == 0
    give_up(stage)
    assert 0 < stage.unserved(30) <= most


@pytest.mark.parametrize("how", ["cluster stop", "power loss"])
def test_members_without_their_tags_serve_on_and_fail_over(seed: int, how: str) -> None:
    stage = Stage(seed)
    stage.ec2.untagged.update(node.instance_id for node in stage.cluster.nodes)
    assert stage.unserved(300) == 0
    assert stage.serves(stage.active)
    GIVES_UP[how][0](stage)
    assert stage.unserved(30) <= 10
    assert stage.serves(stage.others[0])


def test_a_service_that_is_restarted_in_a_split_brain_keeps_its_address(seed: int) -> None:
    stage = Stage(seed)
    stage.cut()
    stage.unserved(30)
    term = stage.term
    stage.standby()
    assert stage.unserved(3) > 0
    stage.standby(-1)
    assert stage.unserved(20) < 2
    assert stage.term == term


@pytest.mark.parametrize("paused", [False, True])
def test_a_group_follows_an_order_for_one_of_its_addresses(seed: int, paused: bool) -> None:
    stage = Stage(seed, group=True)
    if paused:
        stage.world.operator_pause(stage.cluster)
    stage.cut()
    stage.unserved(30)
    stage.world.operator_failover(stage.cluster, stage.others[0], force=True)
    assert stage.unserved(60) <= 15
    assert stage.serves(stage.others[0])


OBSTACLES: dict[str, tuple[Callable[[Configuration, Node], object], bool]] = {
    "standby": (lambda cib, node: cib.standby.update([node.name]), True),
    "ban": (lambda cib, node: cib.bans.update([("vip", node.name)]), True),
    "failure": (lambda _, n: n.peer.side.cib.failures.update({("eip", n.name): "start"}), True),
    "maintenance": (lambda cib, _: setattr(cib, "maintenance", 1), False),
    "unmanaged": (lambda cib, _: cib.unmanaged.update(["eip"]), False),
    "EC2 refuses": (lambda _, node: node.region.ec2.refused.update([node.interface_id]), False),
    "no way to AWS": (lambda _, node: setattr(node, "cuts_from_aws", 1), False),
}
"""What keeps a node from serving, and whether `force` lifts it."""


@pytest.mark.parametrize("obstacle", OBSTACLES)
def test_an_order_is_served_or_harms_nothing(seed: int, obstacle: str) -> None:
    stage, (put, is_lifted) = Stage(seed, group=True), OBSTACLES[obstacle]
    target, term = stage.others[0], stage.term
    put(stage.cluster.pacemaker.configuration, target)
    stage.cluster.pacemaker.configured()
    # So soon that the arbiter has not heard of the obstacle.
    stage.world.operator_failover(stage.cluster, target, force=False)
    assert (stage.unserved(35), stage.term) == (0, term)
    stage.world.operator_failover(stage.cluster, target, force=True)
    assert stage.unserved(25) <= 5 * is_lifted
    assert (stage.serves(target), stage.term) == (is_lifted, term + is_lifted)
    assert operators.i9_orders_end(stage.world.watch) is None


def test_the_old_node_serves_again_when_the_target_dies_in_the_move(seed: int) -> None:
    stage = Stage(seed)
    stage.world.operator_failover(stage.cluster, stage.others[0], force=False)
    assert any(stage.unserved(0.5) for _ in range(30))
    stage.world.watch.disturb(stage.others[0])
    stage.others[0].cut_power()
    assert stage.unserved(40) <= 25  # the lease, and the time that a new holder has to speak


@pytest.mark.parametrize("dies", [False, True], ids=["EC2 refuses", "the target dies"])
def test_an_order_that_fails_in_a_pause_is_undone(seed: int, dies: bool) -> None:
    stage = Stage(seed)
    target, term = stage.others[0], stage.term
    stage.world.operator_pause(stage.cluster)
    stage.unserved(1)
    stage.world.operator_failover(stage.cluster, target, force=False)
    while stage.term == term and stage.world.loop.now < 80:
        stage.world.loop.run_until(stage.world.loop.now + 0.1)
    stage.world.watch.disturb(target)
    if dies:
        target.cut_power()
    else:
        stage.ec2.refused[target.interface_id] += 1
    assert stage.unserved(60) <= 30
    assert (stage.serves(stage.active), stage.term) == (True, term + 2)


def test_an_order_leaves_an_independent_service_alone(seed: int) -> None:
    stage = Stage(seed, addresses=2)
    stage.cut()
    stage.unserved(30)
    before = truth.holders(stage.world.watch)
    stage.world.operator_failover(stage.cluster, stage.others[0], force=True)
    stage.unserved(40)
    assert len(set(truth.holders(stage.world.watch)) - set(before)) == 1


@pytest.mark.parametrize("mute_seconds", [3.5, 4.0, 5.0])
def test_a_group_does_not_part_when_its_holder_is_heard_again(
    seed: int, mute_seconds: float
) -> None:
    stage = Stage(seed, group=True)
    stage.cut()
    stage.active.cuts_from_aws += 1
    stage.world.watch.disturb(stage.active)
    stage.unserved(mute_seconds)
    stage.active.cuts_from_aws -= 1
    assert stage.unserved(40) <= 10


def test_the_third_node_serves_when_ec2_refuses_the_second(seed: int) -> None:
    stage = Stage(seed, 3)
    stage.ec2.refused[stage.others[0].interface_id] += 1
    term = stage.term
    stage.active.cut_power()
    assert stage.unserved(40) <= 10
    assert stage.term == term + 2


def test_a_copy_without_its_address_makes_way_for_a_node_that_comes_back(seed: int) -> None:
    stage = Stage(seed)
    stage.ec2.refused[stage.others[0].interface_id] += 1
    stage.standby()
    stage.unserved(20)
    assert truth.runs(stage.others[0], "eip")
    stage.standby(-1)
    assert stage.unserved(40) <= 10


def test_the_service_runs_on_where_ec2_refuses_every_node(seed: int) -> None:
    stage = Stage(seed, 3)
    stage.ec2.refused.update(node.interface_id for node in stage.cluster.nodes)
    stage.active.cut_power()
    stage.unserved(40)
    (runs,), term = [node for node in stage.others if truth.runs(node, "eip")], stage.term
    stage.unserved(330)
    assert (truth.runs(runs, "eip"), stage.term) == (True, term)


def test_of_two_nodes_that_ec2_refuses_the_one_that_is_mended_serves(seed: int) -> None:
    stage = Stage(seed, 3)
    stage.ec2.refused.update(node.interface_id for node in stage.others)
    stage.active.cut_power()
    stage.unserved(40)
    (idle,) = [node for node in stage.others if not truth.runs(node, "eip")]
    stage.ec2.refused[idle.interface_id] -= 1
    assert stage.unserved(100) <= 80  # the per-minute check finds it


def test_the_service_runs_on_where_ec2_refuses_one_route_table(seed: int) -> None:
    stage = Stage(seed, 3, overlay=Overlay((0,), 4, True))
    routes, term = stage.world.region.routes, stage.term
    routes.forbid(stage.world.loop.now, routes.of(stage.cluster.cluster_id)[2][0])
    stage.active.cut_power()
    stage.unserved(40)
    assert any(truth.runs(node, "eip") for node in stage.others)
    assert stage.term == term + 1


@pytest.mark.parametrize("seconds", [12, 20, 30])
def test_an_outage_of_aws_in_a_split_brain_moves_nothing(seed: int, seconds: int) -> None:
    stage = Stage(seed)
    stage.cut()
    stage.unserved(30)
    term, (other,) = stage.term, stage.others
    stage.active.cuts_from_aws = other.cuts_from_aws = 1
    stage.unserved(seconds)
    stage.active.cuts_from_aws = other.cuts_from_aws = 0
    assert (stage.unserved(20), stage.term) == (0, term)


def test_a_tag_that_was_just_removed_keeps_no_node_from_serving(seed: int) -> None:
    stage = Stage(seed)
    (other,), instances = stage.others, stage.ec2.instances
    plain = instances[other.instance_id]
    instances[other.instance_id] = replace(plain, node=replace(plain.node, nofailover=True))
    stage.unserved(65)
    instances[other.instance_id] = plain
    stage.standby()
    assert stage.unserved(30) <= 10


def test_an_order_in_a_pause_takes_the_group_from_a_holder_without_pacemaker(seed: int) -> None:
    stage = Stage(seed, group=True)
    stage.world.operator_pause(stage.cluster)
    stage.unserved(1)
    stage.cluster.pacemaker.stop(stage.active.peer)
    stage.unserved(10)
    stage.active.restart_agent(cleanly=True)
    stage.unserved(10)
    stage.world.operator_failover(stage.cluster, stage.others[0], force=True)
    assert stage.unserved(30) <= 15


def test_a_node_that_has_the_address_keeps_serving_though_ec2_refuses_the_call(seed: int) -> None:
    """As after a call that moved it and got no reply."""
    stage = Stage(seed)
    (other,) = stage.others
    stage.ec2.refused[other.interface_id] += 1
    stage.standby()
    stage.unserved(15)
    stage.world.meddle(stage.cluster, other, takes_off=False)
    stage.unserved(15)
    stage.standby(-1)
    assert (stage.unserved(30), stage.serves(other)) == (0, True)


def test_the_third_node_serves_when_nobody_hears_the_second(seed: int) -> None:
    stage = Stage(seed, 3)
    second, third = stage.others
    second.cuts_from_aws += 1
    stage.unserved(70)
    stage.active.cut_power()
    assert 10 < stage.unserved(40) < 30
    assert stage.serves(third)


@pytest.mark.parametrize("tag", ["", "typo"])
def test_a_holder_without_its_tag_wins_a_split_brain(seed: int, tag: str) -> None:
    stage = Stage(seed)
    stage.ec2.untagged.add(stage.active.instance_id)
    stage.ec2.typos[stage.active.instance_id] = tag
    term = stage.term
    stage.unserved(130)
    stage.active.restart_agent(cleanly=True)
    stage.unserved(20)
    stage.cut()
    assert (stage.unserved(40), stage.term) == (0, term)


@pytest.mark.parametrize("third_is", ["cut off", "on standby", "without an agent"])
def test_a_start_waits_for_a_person_if_no_other_node_can_serve(seed: int, third_is: str) -> None:
    """`break-glass` gives the person a minute to move the address."""
    stage = Stage(seed, 3)
    (second, third), pacemaker = stage.others, stage.cluster.pacemaker
    second.cuts_from_aws += 1
    third.cuts_from_aws += third_is == "cut off"
    pacemaker.configuration.standby[third.name] += third_is == "on standby"
    if third_is == "without an agent" and third.agent:
        third.cuts_from_aws += 1
        stage.world.loop.freeze(third.agent.process)
    stage.unserved(40)
    stage.active.cut_power()
    if third_is == "without an agent":  # its attribute still says that it is heard
        stage.unserved(120)
        del second.peer.side.cib.failures["eip", second.name]
        pacemaker.configured()
    stage.unserved(45)
    stage.world.meddle(stage.cluster, second, takes_off=False)
    stage.unserved(12)
    assert stage.serves(second)


def test_half_a_group_does_not_wait_for_its_crashed_pacemaker(seed: int) -> None:
    stage = Stage(seed, group=True)
    (other,) = stage.others
    stage.standby()
    stage.until(lambda: truth.runs(other, "eip"))
    stage.world.watch.disturb(other)
    stage.cluster.pacemaker.crash(other.peer)
    stage.standby(-1)
    assert 0 < stage.unserved(40) < 30
