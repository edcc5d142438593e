"""An Elastic IP and an overlay address in one group: each fault moves both once, to one node."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

import pytest

from tools.lab.deployment import CLUSTER_ID, OVERLAY_IP, get_status
from tools.lab.environment import Environment, install, real_cluster
from tools.lab.solutions import EipArbiter

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(300)]


@pytest.fixture(scope="module")
def place() -> Iterator[Environment]:
    with real_cluster(overlays={"vip": OVERLAY_IP}, tables=1) as place:
        install(place)
        yield place


def serves(place: Environment, node: str | None) -> bool:
    """Whether both addresses lead to this node, and it alone runs the last of the group."""
    holders = {place.world.holder(name) for name in ("eip", "vip")}
    return holders == {node} and list(place.cluster.started_on("vip-local")) == [node]


def calm(place: Environment) -> tuple[str, str]:
    """The active node and the other one, once all is well."""
    place.cluster.wait_online()
    place.cluster.wait_until(
        lambda: serves(place, place.world.holder()) and EipArbiter().is_steady(place), "calm", 120
    )
    return ("n1", "n2") if place.world.holder() == "n1" else ("n2", "n1")


@contextlib.contextmanager
def both_move_once(place: Environment) -> Iterator[tuple[str, str]]:
    """Gives the active node and the other one; the journal would show any step back."""
    (active, standby), journal = calm(place), place.aws.journal
    began, target = journal.now(), place.world.nodes[standby]
    yield active, standby
    assert calm(place) == (standby, active)
    moves = journal.moves(since=began)
    assert [move.to_instance for move in moves] == [target.instance_id]
    routes = [r for r in journal.reroutes(since=began) if r.from_interface != r.to_interface]
    assert [route.to_interface for route in routes] == [target.interface_id]


def await_both_on(place: Environment, node: str) -> None:
    place.cluster.wait_until(lambda: serves(place, node), f"{node} serves at both addresses", 90)


def test_an_order_for_one_of_them_in_a_split_brain_moves_both(place: Environment) -> None:
    with both_move_once(place) as (active, standby):
        place.cluster.partition(active)
        place.cluster.wait_until(
            lambda: any(a["split_brain"] for a in get_status(place.aws)["addresses"]), "split-brain"
        )
        assert place.world.holder("eip") == place.world.holder("vip") == active
        order = {"action": "failover", "cluster": CLUSTER_ID, "target": standby, "force": True}
        answer = place.aws.invoke("Api", {**order, "resource": "vip"}).result
        assert answer["outcome"] in ("accepted", "moved"), answer
        await_both_on(place, standby)
        place.cluster.heal()


def test_a_planned_stop_moves_both(place: Environment) -> None:
    with both_move_once(place) as (active, standby):
        place.cluster.stop(active)
        await_both_on(place, standby)
        place.cluster.start(active)


def test_a_power_loss_moves_both(place: Environment) -> None:
    with both_move_once(place) as (active, standby):
        place.cluster.power_off(active)
        await_both_on(place, standby)
        place.cluster.power_on(active)


def test_a_service_that_fails_behind_them_in_a_split_brain_moves_both(place: Environment) -> None:
    """Pacemaker keeps the addresses running there, since it sees no other node."""
    cluster = place.cluster
    with both_move_once(place) as (active, standby):
        cluster.partition(active)
        cluster.wait_until(
            lambda: any(a["split_brain"] for a in get_status(place.aws)["addresses"]), "split-brain"
        )
        member = ("--resource", "vip-local", "--node", active)
        cluster.run(active, ["crm_resource", "--fail", *member])
        await_both_on(place, standby)
        cluster.heal()
