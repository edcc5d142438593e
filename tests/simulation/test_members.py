"""Nodes are replaced, rebuilt and copied: a member is served as quickly as ever, a copy never."""

from __future__ import annotations

import pytest

from tests.simulation.acts import cut_pairs
from tests.simulation.node import Node
from tests.simulation.stage import Stage
from tests.simulation.world import SimulatedCluster


@pytest.fixture(params=[1, 2, 3])
def seed(request: pytest.FixtureRequest) -> int:
    return int(request.param)


def only_two(cluster: SimulatedCluster) -> None:
    for node in cluster.nodes[2:]:
        node.stays_off = True


def launch(node: Node) -> None:
    node.region.ec2.untagged.discard(node.instance_id)
    node.stays_off = False
    node.boot()


def terminate(stage: Stage, node: Node) -> None:
    stage.world.watch.disturb(node)
    node.cut_power()
    node.stays_off = True
    stage.world.tell_instance_state(node, "terminated")


@pytest.mark.parametrize(("nodes", "of"), [(2, "others"), (2, "active"), (3, "others")])
def test_restored_copies_leave_production_alone(seed: int, nodes: int, of: str) -> None:
    stage = Stage(seed, nodes, strangers=("n1", "n2", "n3")[:nodes])
    term = stage.term
    for copy in stage.world.strangers[0].nodes[:nodes]:
        if (copy.name == stage.active.name) == (of == "active"):
            launch(copy)
    assert (stage.unserved(90), stage.term) == (0, term)


@pytest.mark.parametrize("planned", [False, True])
def test_the_standby_takes_over_though_a_stranger_asked_first(seed: int, planned: bool) -> None:
    stage = Stage(seed, strangers=("n3",))
    stranger, term = stage.world.strangers[0].nodes[2], stage.term
    launch(stranger)
    stage.until(lambda: stranger.peer.resources["eip"].role == "Starting")
    (stage.standby if planned else stage.active.cut_power)()
    assert stage.unserved(30) <= 10
    assert (stage.serves(stage.others[0]), stage.term) == (True, term + 1)


def test_a_replacement_that_never_met_the_holder_serves(seed: int) -> None:
    stage = Stage(seed, 3, prepare=only_two)
    patched, new = stage.others
    stage.cluster.pacemaker.configuration.standby[patched.name] += 1
    terminate(stage, stage.active)
    assert stage.unserved(60) == 60
    launch(new)
    assert stage.unserved(30) <= 10


@pytest.mark.parametrize("planned", [False, True])
def test_a_cluster_that_is_rebuilt_at_once_serves(seed: int, planned: bool) -> None:
    stage = Stage(seed, 4, prepare=only_two)
    old, new = stage.cluster.nodes[:2], stage.cluster.nodes[2:]
    for node in old if planned else ():
        stage.cluster.pacemaker.stop(node.peer)
    stage.unserved(120)
    for node in old:
        terminate(stage, node)
    stage.unserved(60)
    for node in new:
        launch(node)
    assert stage.unserved(30) <= 10


def test_nodes_that_have_never_met_fail_over(seed: int) -> None:
    stage = Stage(seed, prepare=lambda cluster: cut_pairs(cluster, [("n1", "n2")]))
    stage.unserved(90)
    stage.active.cut_power()
    assert 0 < stage.unserved(30) <= 15  # as in any split-brain: the refusal lasts 10 s
