"""A copy of a node gets no address, and a cluster whose nodes are all replaced still fails over."""

from __future__ import annotations

import os
from collections.abc import Iterator

import pytest
from eip_arbiter.aws.dynamodb import DynamoDbStore
from eip_arbiter.decision.models import Membership

from tools.lab.deployment import CLUSTER_ID, START_TIMEOUT_SECONDS
from tools.lab.environment import Environment, install, real_cluster

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(400)]

MOST_SECONDS = float(os.environ.get("SERVED_SECONDS", "60"))
"""10 on a machine that does nothing else."""


@pytest.fixture(scope="module")
def place() -> Iterator[Environment]:
    with real_cluster(3) as place:
        install(place)
        yield place


def membership(place: Environment) -> Membership:
    store = DynamoDbStore(place.aws.client("dynamodb", "looks"), place.aws.outputs["TableName"])
    snapshot = store.read(CLUSTER_ID)
    return snapshot.membership if snapshot else Membership()


def have_met(place: Environment) -> list[str]:
    """All nodes, the active one first, once today's instances alone are the members."""
    ids = {node.instance_id for node in place.world.nodes.values()}
    place.cluster.wait_until(lambda: set(membership(place).members) == ids, "they have met", 90)
    place.cluster.wait_until(lambda: is_served(place), "one serves", 90)
    return sorted(place.cluster.nodes, key=lambda node: node != place.world.holder())


def is_served(place: Environment) -> bool:
    return place.cluster.started_on("eip") == (place.world.holder(),)


def replace(place: Environment, *nodes: str) -> None:
    """New instances take the place of these, of which one was active."""
    cluster = place.cluster
    for step in (cluster.power_off, place.world.replace):
        for node in nodes:
            step(node)
    if len(nodes) == len(cluster.nodes):
        cluster.up()
    seconds = cluster.wait_until(lambda: is_served(place), "another one serves", MOST_SECONDS)
    print(f"{' '.join(nodes)} replaced: served after {seconds:.1f} s")  # noqa: T201
    cluster.repair()


def test_a_copy_gets_no_address_until_it_has_joined(place: Environment) -> None:
    """It has a standby's disk, name and tags, and no link to the real nodes."""
    (active, standby, copy), cluster = have_met(place), place.cluster
    cluster.power_off(copy)
    cluster.partition(copy)
    instance, began = place.world.replace(copy).instance_id, place.aws.journal.now()
    cluster.power_on(copy)
    cluster.wait_until(lambda: instance in membership(place).unverified, "it is noticed", 120)
    assert membership(place).unverified[instance] != "unnamed"

    def is_refused() -> bool:
        return "never joined the cluster" in cluster.run(copy, ["crm_mon", "-1"]).stdout

    for harm, node in (
        (cluster.power_off, active),
        (cluster.stop, standby),
        (cluster.power_off, standby),
    ):
        cluster.wait_until(is_refused, "it is refused", 60)
        harm(node)
        cluster.run(copy, ["crm_resource", "--cleanup"])
        cluster.wait_until(lambda: place.world.holder() == standby, "the real standby has it")
    cluster.wait_until(is_refused, "it is refused with no real node left", 60)
    assert len(place.aws.journal.moves(since=began)) == 1
    cluster.repair()


def test_all_nodes_are_replaced_one_after_the_other(place: Environment) -> None:
    for node in place.cluster.nodes:
        if have_met(place)[0] != node:
            place.cluster.move_resource("eip", node)
        replace(place, node)


@pytest.mark.parametrize("count", [3, 2])
def test_several_nodes_are_replaced_at_once(place: Environment, count: int) -> None:
    replace(place, *have_met(place)[:count])


def test_a_start_that_nobody_hears_makes_way_for_the_third_node(place: Environment) -> None:
    (active, second, third), cluster = have_met(place), place.cluster
    cluster.pcs(active, "constraint", "location", "eip", "prefers", f"{second}=10")
    cluster.block_aws(second)
    cluster.power_off(active)
    cluster.wait_started("eip", third, seconds=START_TIMEOUT_SECONDS - 5)
    assert "did not respond in time" in cluster.run(third, ["crm_mon", "-1"]).stdout
