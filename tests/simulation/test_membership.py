"""Nodes are replaced, rebuilt and copied: a member is served as quickly as ever, a copy never."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from tests.simulation.faults.basic_faults import disconnect_pairs
from tests.simulation.model.node import Node
from tests.simulation.product import Membership, membership
from tests.simulation.scripted_run import ScriptedRun
from tests.simulation.setups import Setup, make_unverified_setup
from tests.simulation.world import SimulatedCluster, run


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


def terminate(sim: ScriptedRun, node: Node) -> None:
    sim.world.observer.mark_disturbed(node)
    node.cut_power()
    node.stays_off = True
    sim.world.publish_instance_state(node, "terminated")


@pytest.mark.parametrize(("nodes", "of"), [(2, "others"), (2, "active"), (3, "others")])
def test_restored_copies_leave_production_alone(seed: int, nodes: int, of: str) -> None:
    sim = ScriptedRun(seed, nodes, unverified=("n1", "n2", "n3")[:nodes])
    term = sim.term
    for copy in sim.world.unverified[0].nodes[:nodes]:
        if (copy.name == sim.active.name) == (of == "active"):
            launch(copy)
    assert (sim.advance(90), sim.term) == (0, term)


@pytest.mark.parametrize("planned", [False, True])
def test_the_standby_takes_over_though_a_stranger_asked_first(seed: int, planned: bool) -> None:
    sim = ScriptedRun(seed, unverified=("n3",))
    stranger, term = sim.world.unverified[0].nodes[2], sim.term
    launch(stranger)
    sim.advance_until(lambda: stranger.peer.resources["eip"].role == "Starting")
    (sim.set_standby_mode if planned else sim.active.cut_power)()
    assert sim.advance(30) <= 10
    assert (sim.is_serving(sim.others[0]), sim.term) == (True, term + 1)


def test_a_replacement_that_never_met_the_holder_serves(seed: int) -> None:
    sim = ScriptedRun(seed, 3, prepare=only_two)
    patched, new = sim.others
    sim.cluster.pacemaker.configuration.standby[patched.name] += 1
    terminate(sim, sim.active)
    assert sim.advance(60) == 60
    launch(new)
    assert sim.advance(30) <= 10


@pytest.mark.parametrize("planned", [False, True])
def test_a_cluster_that_is_rebuilt_at_once_serves(seed: int, planned: bool) -> None:
    sim = ScriptedRun(seed, 4, prepare=only_two)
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


def test_nodes_that_have_never_met_fail_over(seed: int) -> None:
    sim = ScriptedRun(seed, prepare=lambda cluster: disconnect_pairs(cluster, [("n1", "n2")]))
    sim.advance(90)
    sim.active.cut_power()
    assert 0 < sim.advance(30) <= 15  # as in any split-brain: the refusal lasts 10 s


# Instances with the cluster's tag in another Corosync cluster get no address.


def is_new_at_a_failover(setup: Setup) -> bool:
    """A node with a name of its own has just booted when the active node dies."""
    first, last = setup.faults[0], setup.faults[-1]
    has_a_new_name = setup.unverified == (f"n{setup.sizes[0] + 1}",)
    return has_a_new_name and last.kind == "holder_dies" and last.at - first.at < 20.0


def is_only_a_drill(setup: Setup) -> bool:
    return len(setup.unverified) == 2 and {f.kind for f in setup.faults} == {"unverified_instance"}


@pytest.mark.parametrize("kind", [is_new_at_a_failover, is_only_a_drill])
def test_only_the_membership_keeps_a_stranger_from_the_address(
    kind: Callable[[Setup], bool], monkeypatch: pytest.MonkeyPatch
) -> None:
    setups = filter(kind, map(make_unverified_setup, range(1, 600)))
    with monkeypatch.context() as patched:
        patched.setattr(membership, "update_membership", lambda *_: Membership())
        harmful = next(
            each for each in setups if "grant_goes_to_member" in str(run(each).violations)
        )
    assert not run(harmful).violations
