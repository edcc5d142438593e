"""A copy of a node gets no address, and a cluster whose nodes are all replaced still fails over."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from eip_arbiter.aws.dynamodb_store import DynamoDbStore
from eip_arbiter.decision.membership import Membership

from lab.real_site import Place, install, real_cluster
from lab.site import CLUSTER_ID

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(400)]


@pytest.fixture(scope="module")
def place() -> Iterator[Place]:
    with real_cluster() as place:
        install(place)
        yield place


def membership(place: Place) -> Membership:
    store = DynamoDbStore(place.aws.client("dynamodb", "looks"), place.aws.outputs["TableName"])
    snapshot = store.read(CLUSTER_ID)
    return snapshot.membership if snapshot else Membership()


def have_met(place: Place) -> tuple[str, str]:
    """The active node and the other one, once today's instances alone are the members."""
    ids = {node.instance_id for node in place.world.nodes.values()}
    place.cluster.wait_until(lambda: set(membership(place).members) == ids, "they have met", 90)
    place.cluster.wait_until(
        lambda: place.cluster.started_on("eip") == (place.world.holder(),), "one serves", 90
    )
    return ("n1", "n2") if place.world.holder() == "n1" else ("n2", "n1")


def test_a_copy_gets_no_address_until_it_has_joined(place: Place) -> None:
    """It has the standby's disk, name and tags, and no link to the active node."""
    (active, copy), cluster = have_met(place), place.cluster
    cluster.power_off(copy)
    cluster.partition(copy)
    instance = place.world.replace(copy).instance_id
    cluster.power_on(copy)
    cluster.wait_until(lambda: instance in membership(place).strangers, "it is noticed", 120)
    assert membership(place).strangers[instance] != "unnamed"
    cluster.stop(active)
    cluster.clean_up("eip", copy)
    cluster.wait_until(
        lambda: "never met a member" in cluster.run(copy, ["crm_mon", "-1"]).stdout, "it is refused"
    )
    assert place.world.holder() == active
    cluster.heal()
    cluster.start(active)
    have_met(place)


def test_two_new_nodes_at_once_serve_and_fail_over(place: Place) -> None:
    have_met(place)
    for step in (place.cluster.power_off, place.world.replace, place.cluster.power_on):
        for node in place.cluster.nodes:
            step(node)
    active, standby = have_met(place)
    place.cluster.power_off(active)
    place.cluster.wait_until(lambda: place.world.holder() == standby, "the standby takes over")
