"""How the arbiter reads the tags of route tables, and which routes it changes."""

from __future__ import annotations

import time
from typing import Any

import pytest
from eip_arbiter.aws.clients import EC2_CONFIG, EC2_ROUTE_READ_CONFIG
from eip_arbiter.aws.routes import RouteProvider
from eip_arbiter.ports import Ec2Error, TaggedAddress
from eip_contract.address import OverlayIp

from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LONG_TIMEOUTS, client
from tests.support.stack_fixtures import NewCluster
from tools.lab.emulator.cloud import AwsEmulator

VIP = "10.99.0.10"
ROUTE_TAG = f"eip-arbiter:route:{VIP}/32"


@pytest.fixture
def cluster(new_cluster: NewCluster) -> Cluster:
    return new_cluster(resources=(), overlays={"eip": VIP})


@pytest.fixture
def ec2(aws: AwsEmulator) -> Any:
    return aws.client("ec2", "inspector")


@pytest.fixture
def routes(aws: AwsEmulator) -> RouteProvider:
    """Return a provider whose deadlines do not depend on the speed of the machine."""
    writer = client(aws, "ec2", EC2_CONFIG.merge(LONG_TIMEOUTS))
    reader = client(aws, "ec2", EC2_ROUTE_READ_CONFIG.merge(LONG_TIMEOUTS))
    return RouteProvider(writer, reader, monotonic=lambda: 0.0)


def tables(cluster: Cluster) -> tuple[str, ...]:
    return cluster.world.overlays["eip"].tables


def interface(cluster: Cluster, node: str) -> str:
    return cluster.world.nodes[node].interface_id


def get_overlay_ip(address: TaggedAddress) -> OverlayIp:
    assert isinstance(address.floating_ip, OverlayIp)
    return address.floating_ip


def tagged_addresses(routes: RouteProvider, cluster: Cluster) -> dict[str, TaggedAddress]:
    """Return the cluster's overlay IPs, by IP, as the arbiter reads them from the tags."""
    return {found.ip: found for found in routes.describe_tagged(cluster.id)[cluster.id].addresses}


def tag(ec2: Any, table: str, key: str, value: str) -> None:
    ec2.create_tags(Resources=[table], Tags=[{"Key": key, "Value": value}])


@pytest.mark.slow_after_first
@pytest.mark.parametrize("destination", ["0.0.0.0/0", "::/0", "10.99.0.0/24", "fd00::/64"])
def test_route_to_more_than_one_address_has_a_tag_error(
    ec2: Any, cluster: Cluster, routes: RouteProvider, destination: str
) -> None:
    tag(ec2, tables(cluster)[0], f"eip-arbiter:route:{destination}", f"{cluster.id} resource=app")
    found = tagged_addresses(routes, cluster)
    assert found[destination.partition("/")[0]].tag_errors.startswith(
        "the destination must be a /32"
    )
    assert found[VIP].tag_errors == ""


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        ("{} resource=vip", "the route tables have different values"),
        ("{} prio=1", "unknown option prio"),
        ("{} $(reboot)=1", "unknown option (invalid)"),
    ],
)
def test_invalid_tag_value_is_reported(
    ec2: Any, cluster: Cluster, routes: RouteProvider, value: str, expected: str
) -> None:
    tables_to_tag = tables(cluster)[:1] if "different" in expected else tables(cluster)
    for table in tables_to_tag:
        tag(ec2, table, ROUTE_TAG, value.format(cluster.id))
    assert expected in tagged_addresses(routes, cluster)[VIP].tag_errors


@pytest.mark.slow_after_first
@pytest.mark.parametrize("destination", ["pl-1;reboot", "fd00::1%$(reboot)/128"])
def test_destination_with_shell_syntax_is_reported_without_its_text(
    ec2: Any, cluster: Cluster, routes: RouteProvider, destination: str
) -> None:
    tag(ec2, tables(cluster)[0], f"eip-arbiter:route:{destination}", cluster.id)
    found = tagged_addresses(routes, cluster)
    assert found["(invalid)"].tag_errors
    assert "reboot" not in repr(found)


def test_move_fails_and_skips_tables_that_are_untagged_or_tagged_for_another_cluster(
    ec2: Any, cluster: Cluster, routes: RouteProvider
) -> None:
    address = tagged_addresses(routes, cluster)[VIP]
    first, second, third = sorted(tables(cluster))
    ec2.delete_tags(Resources=[first], Tags=[{"Key": ROUTE_TAG}])
    tag(ec2, second, ROUTE_TAG, "another")
    with pytest.raises(Ec2Error, match=f"is missing .* on {first}, {second}$") as refused:
        routes.associate(get_overlay_ip(address), interface(cluster, "n2"), "")
    assert refused.value.is_definite
    assert cluster.world.route_targets("eip") == {first: "n1", second: "n1", third: "n2"}


@pytest.mark.slow
def test_disassociate_keeps_routes_and_associate_recreates_deleted_routes(
    ec2: Any, cluster: Cluster, routes: RouteProvider
) -> None:
    address = tagged_addresses(routes, cluster)[VIP]
    association = routes.associate(get_overlay_ip(address), interface(cluster, "n2"), "")
    routes.disassociate(association)
    assert set(cluster.world.route_targets("eip").values()) == {"n2"}
    for table in tables(cluster):
        ec2.delete_route(RouteTableId=table, DestinationCidrBlock=f"{VIP}/32")
    assert routes.locate(get_overlay_ip(address)) is None
    routes.associate(get_overlay_ip(address), interface(cluster, "n1"), "")
    assert set(cluster.world.route_targets("eip").values()) == {"n1"}, "a tagged route is recreated"


def test_prefix_list_moves_with_one_call_per_table(
    aws: AwsEmulator, ec2: Any, cluster: Cluster, routes: RouteProvider
) -> None:
    def create_prefix_list(name: str, *entries: str) -> str:
        response = ec2.create_managed_prefix_list(
            PrefixListName=name,
            MaxEntries=9,
            AddressFamily="IPv4",
            Entries=[{"Cidr": entry} for entry in entries],
        )
        found: str = response["PrefixList"]["PrefixListId"]
        tag(ec2, tables(cluster)[0], f"eip-arbiter:route:{found}", f"{cluster.id} resource={name}")
        return found

    singles, ranges = (
        create_prefix_list("two", "10.99.0.11/32", "10.99.0.12/32"),
        create_prefix_list("wide", "10.99.0.0/16"),
    )
    found = tagged_addresses(routes, cluster)
    assert found[ranges].tag_errors == "prefix list entry 10.99.0.0/16 is not a single address"
    assert found[singles].tag_errors == ""
    since = time.monotonic()
    routes.associate(get_overlay_ip(found[singles]), interface(cluster, "n2"), "")
    (change,) = aws.journal.reroutes(since=since)
    assert (change.destination, change.to_interface) == (singles, interface(cluster, "n2"))


def test_reachability_check_reports_untagged_missing_blackhole_and_unused_routes(
    ec2: Any, cluster: Cluster, routes: RouteProvider
) -> None:
    def check_reachability() -> tuple[str, bool]:
        (found,) = routes.check_reachability(cluster.id)
        return found

    first, second, third = sorted(tables(cluster))
    message, is_ok = check_reachability()
    assert is_ok, message
    ec2.delete_tags(Resources=[first], Tags=[{"Key": ROUTE_TAG}])
    assert check_reachability() == (
        f"the route to {VIP} in {first} has no route tag and will not be moved",
        False,
    )
    ec2.delete_route(RouteTableId=first, DestinationCidrBlock=f"{VIP}/32")
    message, is_ok = check_reachability()
    assert first in message
    assert is_ok, "a table without the route may be intentional"
    ec2.stop_instances(InstanceIds=[cluster.instance("n1")])
    assert check_reachability() == (
        f"the route to {VIP} in {second}, {third} targets a stopped or terminated node",
        False,
    )
    for table in ec2.describe_route_tables(RouteTableIds=[second, third])["RouteTables"]:
        for association in table["Associations"]:
            ec2.disassociate_route_table(AssociationId=association["RouteTableAssociationId"])
    message, is_ok = check_reachability()
    assert message == f"{VIP} is unreachable because no subnet uses {second}, {third}"
    assert not is_ok


@pytest.mark.slow
def test_wide_entry_on_the_second_page_of_a_prefix_list_is_found(
    ec2: Any, cluster: Cluster, routes: RouteProvider
) -> None:
    entries = [{"Cidr": f"10.99.1.{number}/32"} for number in range(100)] + [
        {"Cidr": "10.98.0.0/16"}
    ]
    list_id = ec2.create_managed_prefix_list(
        PrefixListName="vips", MaxEntries=101, AddressFamily="IPv4", Entries=entries[:100]
    )["PrefixList"]["PrefixListId"]
    ec2.modify_managed_prefix_list(PrefixListId=list_id, CurrentVersion=1, AddEntries=entries[100:])
    assert len(ec2.get_managed_prefix_list_entries(PrefixListId=list_id)["Entries"]) == 100
    tag = {"Key": f"eip-arbiter:route:{list_id}", "Value": f"{cluster.id} resource=list"}
    ec2.create_tags(Resources=[next(iter(cluster.world.overlays.values())).tables[0]], Tags=[tag])
    assert "10.98.0.0/16" in tagged_addresses(routes, cluster)[list_id].tag_errors


@pytest.mark.slow
def test_ip_with_more_tables_than_a_filter_accepts_is_located(
    cluster: Cluster, routes: RouteProvider
) -> None:
    overlay = next(iter(cluster.world.overlays.values()))
    table_ids = (*(f"rtb-{number:017x}" for number in range(200)), *overlay.tables)
    found = routes.locate(OverlayIp(overlay.destination, table_ids, cluster.id))
    assert found.location.interface_id == cluster.world.nodes["n1"].interface_id
