"""Runs the documented commands that change the network, with the AWS CLI on the emulator."""

from __future__ import annotations

import os
import shutil
import subprocess
from ipaddress import ip_network
from typing import Any

import pytest

from tests.e2e.cli.test_onboarding import ec2, fake_installer, join_args, reset_setup  # noqa: F401
from tests.e2e.docs.pages import Block, read_blocks
from tests.support.cli_fixtures import Run
from tests.support.cluster_driver import Cluster
from tests.support.prerequisites import require

pytestmark = pytest.mark.timeout(600)


def run_block(block: Block, **variables: str) -> str:
    # Debian 12's AWS CLI is too old to read this variable itself.
    wrapper = 'aws() { command aws --endpoint-url "$AWS_ENDPOINT_URL" "$@"; }\n'
    command = ["bash", "-euc", wrapper + block.text]
    return subprocess.check_output(command, env=os.environ | variables, text=True, timeout=200)


def describe_interfaces(web: Cluster) -> Any:
    ids = [node.interface_id for node in web.world.nodes.values()]
    return ec2(web).describe_network_interfaces(NetworkInterfaceIds=ids)["NetworkInterfaces"]


@pytest.fixture
def web(cluster: Cluster, run: Run) -> Cluster:
    """Return a cluster in public subnets, whose nodes have no public address that they keep."""
    require("aws", available=shutil.which("aws") is not None)
    cluster.world.add_internet_route()
    cluster.world.associate("n1")
    unconfirmed = run(*(item for item in join_args(reset_setup(cluster)) if item != "--yes"))
    assert unconfirmed.err.count("the network must change first") == 2
    return cluster


def test_join_has_no_warning_after_the_steps_for_ipv6(run: Run, web: Cluster) -> None:
    add_range, show_range, add_subnet, add_route, allow, assign = read_blocks(
        "getting-started.md", "1. Check the network"
    )
    interfaces = describe_interfaces(web)
    vpc = interfaces[0]["VpcId"]
    in_vpc = [{"Name": "vpc-id", "Values": [vpc]}]
    (table,) = ec2(web).describe_route_tables(Filters=in_vpc)["RouteTables"]
    (gateway,) = {route["GatewayId"] for route in table["Routes"]} - {"local"}
    (group,) = ec2(web).describe_security_groups(Filters=in_vpc)["SecurityGroups"]

    run_block(add_range, VPC=vpc)
    ranges = ip_network(run_block(show_range, VPC=vpc).strip()).subnets(new_prefix=64)
    for interface in interfaces:
        run_block(add_subnet, SUBNET=interface["SubnetId"], RANGE=str(next(ranges)))
    run_block(add_route, TABLE=table["RouteTableId"], GATEWAY=gateway)
    run_block(allow, GROUP=group["GroupId"])
    for interface in interfaces:
        run_block(assign, INTERFACE=interface["NetworkInterfaceId"])

    assert run(*join_args(web)).response["warnings"] == []


def test_nodes_keep_their_own_elastic_ips_in_a_switchover(run: Run, web: Cluster) -> None:
    assign, reassociate, add_own_ip = read_blocks("network.md", "Add one Elastic IP per node")
    n1, n2 = web.world.nodes.values()
    secondary_ips = {n1.interface_id: "10.0.0.200", n2.interface_id: "10.0.1.200"}
    floating_ip = web.world.addresses["eip"].allocation_id

    for interface, ip in secondary_ips.items():
        run_block(assign, INTERFACE=interface, SECONDARY_IP=ip)
    run_block(
        reassociate, FLOATING_IP=floating_ip, INTERFACE=n1.interface_id, SECONDARY_IP="10.0.0.200"
    )
    for interface in secondary_ips:
        run_block(add_own_ip, INTERFACE=interface)

    assert run(*join_args(web)).response["warnings"] == []
    web.settle_on_n1()
    web.local.switch_over(web)
    is_floating = {
        address["PrivateIpAddress"]: address["AllocationId"] == floating_ip
        for address in ec2(web).describe_addresses()["Addresses"]
        if address.get("NetworkInterfaceId") in secondary_ips
    }
    assert is_floating == {n1.private_ip: False, n2.private_ip: False, "10.0.1.200": True}
