"""Route tables: what the arbiter takes from their tags, and which routes it changes."""

from __future__ import annotations

import time
from typing import Any

import pytest
from eip_arbiter.aws.clients import EC2_CONFIG, EC2_ROUTE_READ_CONFIG
from eip_arbiter.aws.routes import RouteProvider
from eip_arbiter.decision.models import Address
from eip_arbiter.ports import Ec2Error
from integration.conftest import NewCluster
from support.cluster_driver import Cluster
from support.local_arbiter import client

from lab.embedded.cloud import EmbeddedAws

pytestmark = pytest.mark.long

VIP = "10.99.0.10"
DECLARED = f"eip-arbiter:route:{VIP}/32"


@pytest.fixture
def cluster(new_cluster: NewCluster) -> Cluster:
    return new_cluster(resources=(), overlays={"eip": VIP})


@pytest.fixture
def ec2(aws: EmbeddedAws) -> Any:
    return aws.client("ec2", "looks")


@pytest.fixture
def routes(aws: EmbeddedAws) -> RouteProvider:
    return RouteProvider(client(aws, "ec2", EC2_CONFIG), client(aws, "ec2", EC2_ROUTE_READ_CONFIG))


def tables(cluster: Cluster) -> tuple[str, ...]:
    return cluster.world.overlays["eip"].tables


def interface(cluster: Cluster, node: str) -> str:
    return cluster.world.nodes[node].interface_id


def taken(routes: RouteProvider, cluster: Cluster) -> dict[str, Address]:
    """The cluster's addresses as the arbiter takes them from the tags."""
    return {found.ip: found for found in routes.describe_tagged(cluster.id)[cluster.id].addresses}


def tag(ec2: Any, table: str, key: str, value: str) -> None:
    ec2.create_tags(Resources=[table], Tags=[{"Key": key, "Value": value}])


@pytest.mark.parametrize("destination", ["0.0.0.0/0", "::/0", "10.99.0.0/24", "fd00::/64"])
def test_a_route_that_takes_other_packets_as_well_is_never_moved(
    ec2: Any, cluster: Cluster, routes: RouteProvider, destination: str
) -> None:
    tag(ec2, tables(cluster)[0], f"eip-arbiter:route:{destination}", f"{cluster.id} resource=app")
    found = taken(routes, cluster)
    assert found[destination.partition("/")[0]].tag_errors.startswith(
        "the destination must be a /32"
    )
    assert found[VIP].tag_errors == ""


@pytest.mark.parametrize(
    ("value", "why"),
    [
        ("{} resource=vip", "the route tables have different values"),
        ("{} prio=1", "unknown option prio"),
    ],
)
def test_a_tag_that_cannot_be_taken_is_told(
    ec2: Any, cluster: Cluster, routes: RouteProvider, value: str, why: str
) -> None:
    few = tables(cluster)[:1] if "different" in why else tables(cluster)
    for table in few:
        tag(ec2, table, DECLARED, value.format(cluster.id))
    assert why in taken(routes, cluster)[VIP].tag_errors


def test_a_table_that_lost_its_tag_or_is_anothers_now_is_left_alone(
    ec2: Any, cluster: Cluster, routes: RouteProvider
) -> None:
    address = taken(routes, cluster)[VIP]
    first, second, _ = sorted(tables(cluster))
    ec2.delete_tags(Resources=[first], Tags=[{"Key": DECLARED}])
    tag(ec2, second, DECLARED, "another")
    with pytest.raises(Ec2Error, match=f"is missing .* on {first}, {second}$") as refused:
        routes.associate(address.allocation_id, interface(cluster, "n2"), "")
    assert refused.value.is_definite
    assert set(cluster.world.leads_to("eip").values()) == {"n1"}


def test_routes_are_never_removed_and_deleted_ones_are_made_again(
    ec2: Any, cluster: Cluster, routes: RouteProvider
) -> None:
    address = taken(routes, cluster)[VIP]
    association = routes.associate(address.allocation_id, interface(cluster, "n2"), "")
    routes.disassociate(association)
    assert set(cluster.world.leads_to("eip").values()) == {"n2"}
    for table in tables(cluster):
        ec2.delete_route(RouteTableId=table, DestinationCidrBlock=f"{VIP}/32")
    assert routes.locate(address.allocation_id) is None
    routes.associate(address.allocation_id, interface(cluster, "n1"), "")
    assert set(cluster.world.leads_to("eip").values()) == {"n1"}, "a declared route is made again"


def test_all_addresses_of_a_prefix_list_move_by_one_call_for_each_table(
    aws: EmbeddedAws, ec2: Any, cluster: Cluster, routes: RouteProvider
) -> None:
    def listed(name: str, *entries: str) -> str:
        made = ec2.create_managed_prefix_list(
            PrefixListName=name,
            MaxEntries=9,
            AddressFamily="IPv4",
            Entries=[{"Cidr": entry} for entry in entries],
        )
        found: str = made["PrefixList"]["PrefixListId"]
        tag(ec2, tables(cluster)[0], f"eip-arbiter:route:{found}", f"{cluster.id} resource={name}")
        return found

    singles, ranges = (
        listed("two", "10.99.0.11/32", "10.99.0.12/32"),
        listed("wide", "10.99.0.0/16"),
    )
    found = taken(routes, cluster)
    assert found[ranges].tag_errors == "prefix list entry 10.99.0.0/16 is not a single address"
    assert found[singles].tag_errors == ""
    since = time.monotonic()
    routes.associate(found[singles].allocation_id, interface(cluster, "n2"), "")
    (change,) = aws.journal.reroutes(since=since)
    assert (change.destination, change.to_interface) == (singles, interface(cluster, "n2"))


def test_the_doctor_is_told_who_reaches_the_address(
    ec2: Any, cluster: Cluster, routes: RouteProvider
) -> None:
    def said() -> tuple[str, bool]:
        (found,) = routes.check_reachability(cluster.id)
        return found

    first, second, third = sorted(tables(cluster))
    sentence, fine = said()
    assert fine, sentence
    ec2.delete_tags(Resources=[first], Tags=[{"Key": DECLARED}])
    assert said() == (
        f"the route to {VIP} in {first} has no route tag and will not be moved",
        False,
    )
    ec2.delete_route(RouteTableId=first, DestinationCidrBlock=f"{VIP}/32")
    sentence, fine = said()
    assert first in sentence
    assert fine, "it may be meant so"
    ec2.stop_instances(InstanceIds=[cluster.instance("n1")])
    assert said() == (
        f"the route to {VIP} in {second}, {third} targets a stopped or terminated node",
        False,
    )
    for table in ec2.describe_route_tables(RouteTableIds=[second, third])["RouteTables"]:
        for association in table["Associations"]:
            ec2.disassociate_route_table(AssociationId=association["RouteTableAssociationId"])
    sentence, fine = said()
    assert sentence == f"{VIP} is unreachable because no subnet uses {second}, {third}"
    assert not fine
