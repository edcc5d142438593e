"""Runs the documented commands that change the network, with the AWS CLI on the emulator."""

from __future__ import annotations

import os
import shutil
import subprocess

import pytest

from tests.docs.ipv6_steps import add_ipv6
from tests.docs.pages import Block, read_blocks
from tests.support.cli.onboarding import (
    ec2,
    fake_installer,  # noqa: F401
    join_args,
    reset_setup,
)
from tests.support.cli_fixtures import Run
from tests.support.cluster_driver import Cluster
from tests.support.prerequisites import require

pytestmark = [pytest.mark.timeout(600), pytest.mark.slow]


def run_block(block: Block, **variables: str) -> str:
    # Debian 12's AWS CLI is too old to read this variable itself.
    wrapper = 'aws() { command aws --endpoint-url "$AWS_ENDPOINT_URL" "$@"; }\n'
    command = ["bash", "-euc", wrapper + block.text]
    return subprocess.check_output(command, env=os.environ | variables, text=True, timeout=200)


@pytest.fixture
def web(cluster: Cluster, run: Run) -> Cluster:
    """Return a cluster in public subnets, whose nodes have no public address that they keep."""
    require("aws", available=shutil.which("aws") is not None)
    cluster.world.add_internet_route()
    cluster.world.associate("n1")
    unconfirmed = run(*(item for item in join_args(reset_setup(cluster)) if item != "--yes"))
    assert unconfirmed.err.count("docs/network.md") == 2
    return cluster


def test_join_has_no_warning_after_the_steps_for_ipv6(run: Run, web: Cluster) -> None:
    add_ipv6(ec2(web), web.world, run_block)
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
