"""The advice in a refusal of `join` ends the refusal, and keeps the clients served."""

from __future__ import annotations

from typing import Any

import pytest
from eip_arbiter_cli.client.errors import ExitCode

from tests.support.cli.fallback import get_refusal
from tests.support.cli.onboarding import (
    VIP,
    ec2,
    fake_installer,
    join_args,
    list_writes,
    mixed,
    web,
)
from tests.support.cli.replace_ip import Site, site, use_local_api
from tests.support.cli_fixtures import Run
from tests.support.cluster_driver import Cluster

pytestmark = pytest.mark.slow

__all__ = ["fake_installer", "mixed", "site", "use_local_api", "web"]

HOST_ROUTE = f"{VIP}/32"


def create_interface(cluster: Cluster, instance_id: str) -> str:
    (reservation,) = ec2(cluster).describe_instances(InstanceIds=[instance_id])["Reservations"]
    created = ec2(cluster).create_network_interface(
        SubnetId=reservation["Instances"][0]["SubnetId"]
    )
    return str(created["NetworkInterface"]["NetworkInterfaceId"])


def route(cluster: Cluster, table_id: str, interface_id: str) -> None:
    ec2(cluster).replace_route(
        RouteTableId=table_id, DestinationCidrBlock=HOST_ROUTE, NetworkInterfaceId=interface_id
    )


def describe_table(cluster: Cluster, table_id: str) -> Any:
    return ec2(cluster).describe_route_tables(RouteTableIds=[table_id])["RouteTables"][0]


def test_ip_on_a_second_interface_stays_with_its_resource_agent(run: Run, mixed: Cluster) -> None:
    n1, tables = mixed.instance("n1"), mixed.world.overlays["vip"].tables
    inside = create_interface(mixed, n1)
    ec2(mixed).attach_network_interface(NetworkInterfaceId=inside, InstanceId=n1, DeviceIndex=1)
    for table_id in tables:
        route(mixed, table_id, inside)
    before = [describe_table(mixed, each) for each in tables]
    refusal = get_refusal(run, mixed, *join_args(mixed))
    assert "only one network interface per node" in refusal
    assert run(*(each for each in join_args(mixed) if VIP not in each)).status == ExitCode.OK
    assert [describe_table(mixed, each) for each in tables] == before
    assert mixed.world.holder() == "n1"


def test_path_through_a_firewall_is_kept_by_a_wider_route(run: Run, mixed: Cluster) -> None:
    inspected, *direct = mixed.world.overlays["vip"].tables
    firewall = create_interface(mixed, mixed.instance("n1"))
    route(mixed, inspected, firewall)
    arguments = join_args(mixed, *(f"--route-table={each}" for each in direct))
    refusal = get_refusal(run, mixed, *arguments)
    assert f"first give {inspected} a route with the same target for a wider range" in refusal
    ec2(mixed).create_route(
        RouteTableId=inspected, DestinationCidrBlock=f"{VIP}/31", NetworkInterfaceId=firewall
    )
    ec2(mixed).delete_route(RouteTableId=inspected, DestinationCidrBlock=HOST_ROUTE)
    before = describe_table(mixed, inspected)
    assert run(*arguments).status == ExitCode.OK
    assert describe_table(mixed, inspected) == before
    assert all(describe_table(mixed, each)["Tags"] for each in direct)


def test_routes_to_several_nodes_are_pointed_to_the_active_node(run: Run, mixed: Cluster) -> None:
    table_id, nodes = mixed.world.overlays["vip"].tables[0], mixed.world.nodes
    route(mixed, table_id, nodes["n2"].interface_id)
    assert "the node that runs the service" in get_refusal(run, mixed, *join_args(mixed))
    route(mixed, table_id, nodes["n1"].interface_id)
    assert run(*join_args(mixed)).status == ExitCode.OK


def test_ip_of_an_omitted_node_is_accepted_with_that_node(run: Run, web: Cluster) -> None:
    arguments = [each for each in join_args(web) if web.instance("n1") not in each]
    refusal = get_refusal(run, web, *arguments)
    assert ("add it with --node" in refusal, "detach" in refusal) == (True, False)
    assert run(*arguments, "--node", web.instance("n1")).status == ExitCode.OK
    assert web.world.holder() == "n1"


@pytest.mark.usefixtures("use_local_api")
def test_node_keeps_its_own_ip_in_a_replacement(run: Run, site: Site) -> None:
    own, client = site.new, ec2(site.cluster)
    client.associate_address(
        AllocationId=site.describe(own)["AllocationId"], InstanceId=site.cluster.instance("n2")
    )
    refusal = run(*site.replace).err
    assert ("pass an unused Elastic IP" in refusal, "Disassociate" in refusal) == (True, False)
    site.new = client.allocate_address(Domain="vpc")["PublicIp"]
    assert run(*site.replace).status == ExitCode.OK
    assert (site.find(own), site.find(site.new)) == ("n2", "n1")


def test_mistyped_elastic_ip_does_not_become_an_overlay_ip(run: Run, mixed: Cluster) -> None:
    tables = ",".join(mixed.world.overlays["vip"].tables)
    nodes = f"--node={mixed.instance('n1')},{mixed.instance('n2')}"
    join = ("join", mixed.id, nodes, f"--route-table={tables}", "--dry-run")
    result = run(*join, f"--address=52.58.1.7,{VIP}", "--resource=eip,vip")
    assert (result.status, "52.58.1.7 is not an Elastic IP" in result.err) == (
        ExitCode.REFUSED,
        True,
    )
    assert run(*join, "--address=52.58.1.7").status == ExitCode.OK
    for address in ("127.0.0.1", "224.0.0.1", "fe80::1%eth0"):
        assert "cannot be routed" in run(*join, f"--address={address}").err


def test_address_cannot_follow_two_resources(run: Run, web: Cluster) -> None:
    both = f"--address={web.public_ip},{web.world.addresses['eip'].allocation_id}"
    result = run("join", web.id, f"--node={web.instance('n1')}", both, "--resource=a,b", "-y")
    assert (result.status, "twice" in result.err) == (ExitCode.USAGE, True)


def test_one_run_names_three_independent_obstacles(run, mixed):
    n1, n2, address = mixed.instance("n1"), mixed.instance("n2"), mixed.world.addresses["eip"]
    ec2(mixed).modify_instance_metadata_options(InstanceId=n1, HttpEndpoint="disabled")
    ec2(mixed).create_tags(Resources=[n2], Tags=[{"Key": "eip-arbiter:cluster", "Value": "db"}])
    stack = [{"Key": "eip-arbiter:stack", "Value": "old"}]
    ec2(mixed).create_tags(Resources=[address.allocation_id], Tags=stack)
    since, nodes = mixed.aws.journal.now(), ("--node", n1, "--node", n2)
    result = run("join", mixed.id, *nodes, "--address", address.public_ip, "-y")
    assert result.status == ExitCode.REFUSED
    texts = "3 obstacles", "--http-endpoint enabled", "belongs to cluster db", "--stack old"
    assert [each for each in texts if each not in result.err] == []
    assert list_writes(mixed.aws, since) == []
