"""Replaced and rebuilt nodes take over without delay, but clones of nodes never get the IP."""

from __future__ import annotations

import pytest

from tests.simulation.faults.basic_faults import disconnect_pairs
from tests.simulation.model.node import Node
from tests.simulation.scripted_run import ScriptedRun
from tests.simulation.world import SimulatedCluster

pytestmark = pytest.mark.nightly


def boot_only_two_nodes(cluster: SimulatedCluster) -> None:
    for node in cluster.nodes[2:]:
        node.stays_off = True


def launch(node: Node) -> None:
    node.region.ec2.untagged.discard(node.instance_id)
    node.stays_off = False
    node.boot()


def terminate(sim: ScriptedRun, node: Node) -> None:
    sim.world.observer.mark_disturbed(node)
    node.cut_power()
    node.stays_off = True
    sim.world.publish_instance_state(node, "terminated")


@pytest.mark.variants(clones=[(2, "others"), (2, "active"), (3, "others")])
def test_nodes_restored_from_images_do_not_affect_production(
    seed: int, clones: tuple[int, str]
) -> None:
    nodes, cloned = clones
    sim = ScriptedRun(seed, nodes, unverified=("n1", "n2", "n3")[:nodes])
    term = sim.term
    for clone in sim.world.unverified[0].nodes[:nodes]:
        if (clone.name == sim.active.name) == (cloned == "active"):
            launch(clone)
    assert (sim.advance(90), sim.term) == (0, term)


@pytest.mark.variants(planned=[False, True])
def test_standby_node_takes_over_although_an_unverified_instance_claimed_first(
    seed: int, planned: bool
) -> None:
    sim = ScriptedRun(seed, unverified=("n3",))
    unverified, term = sim.world.unverified[0].nodes[2], sim.term
    launch(unverified)
    sim.advance_until(lambda: unverified.peer.resources["eip"].role == "Starting")
    (sim.set_standby_mode if planned else sim.active.cut_power)()
    assert sim.advance(30) <= 10
    assert (sim.is_serving(sim.others[0]), sim.term) == (True, term + 1)


def test_replacement_node_serves_without_ever_having_seen_the_holder(seed: int) -> None:
    sim = ScriptedRun(seed, 3, prepare=boot_only_two_nodes)
    in_standby_mode, new = sim.others
    sim.cluster.pacemaker.configuration.standby[in_standby_mode.name] += 1
    terminate(sim, sim.active)
    assert sim.advance(60) == 60
    launch(new)
    assert sim.advance(30) <= 10


@pytest.mark.variants(planned=[False, True])
def test_cluster_serves_after_all_nodes_are_replaced_together(seed: int, planned: bool) -> None:
    sim = ScriptedRun(seed, 4, prepare=boot_only_two_nodes)
    old, new = sim.cluster.nodes[:2], sim.cluster.nodes[2:]
    for node in old if planned else ():
        sim.cluster.pacemaker.stop(node.peer)
    sim.advance(120)
    for node in old:
        terminate(sim, node)
    sim.advance(60)
    for node in new:
        launch(node)
    assert sim.advance(30) <= 10


def test_failover_works_between_nodes_that_were_always_partitioned(seed: int) -> None:
    sim = ScriptedRun(seed, prepare=lambda cluster: disconnect_pairs(cluster, [("n1", "n2")]))
    sim.advance(90)
    sim.active.cut_power()
    assert 0 < sim.advance(30) <= 15  # As in any split-brain, the refusal lasts 10 s.


def is_member(sim: ScriptedRun, node: Node) -> bool:
    state = sim.world.region.store.read(node.cluster_id)
    assert state is not None
    return node.instance_id in state.membership.members


def power_off_standby(sim: ScriptedRun, *, remove: bool) -> Node:
    (standby,) = sim.others
    standby.cut_power()
    sim.advance(30)
    if remove:
        sim.world.operator_remove_node(sim.cluster, standby)
    sim.advance(15)
    return standby


def test_removed_node_stays_removed_although_the_active_node_once_saw_it(seed: int) -> None:
    sim = ScriptedRun(seed)
    assert not is_member(sim, power_off_standby(sim, remove=True))


@pytest.mark.variants(removed=[False, True])
def test_standby_node_that_boots_alone_serves_unless_removed(seed: int, removed: bool) -> None:
    """A membership that expired after a silence would cause the same outage as the removal."""
    sim = ScriptedRun(seed)
    standby = power_off_standby(sim, remove=removed)
    sim.active.cut_power()
    sim.advance(30)
    term = sim.term
    standby.boot()
    sim.advance(60)
    assert (sim.is_serving(standby), sim.term) == ((False, term) if removed else (True, term + 1))


def test_removed_node_takes_over_after_it_shares_a_new_membership(seed: int) -> None:
    sim = ScriptedRun(seed)
    standby = power_off_standby(sim, remove=True)
    sim.active.restart_agent(cleanly=True)
    standby.boot()
    sim.advance(40)
    assert is_member(sim, standby)
    sim.active.cut_power()
    assert sim.advance(30) <= 10
