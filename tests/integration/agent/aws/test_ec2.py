"""The fallback's EC2 client, which calls the AWS emulator as the node n2 with its real policy."""

from __future__ import annotations

import socket
import uuid
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
from eip_agent.aws.client import AwsClock, Credentials
from eip_agent.aws.ec2 import Ec2Client, check_access, check_read_access
from eip_agent.aws.http import AwsError, Endpoint, EndpointSelector
from eip_agent.aws.imds import CredentialCache, ImdsClient
from eip_agent.config import Settings
from eip_contract.address import Address, ElasticIp, OverlayIp
from eip_contract.state import Node

from tests.support.agent.fake_node import FakeNode
from tests.support.agent.hostile import build_response
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.world import World

ADDRESS = Address("eip", ElasticIp("", 0), "")
OVERLAY_ROUTE = "10.99.0.10/32"


@pytest.fixture
def world(aws: AwsEmulator, tmp_path: Path) -> Iterator[World]:
    """Create a cluster whose floating IPs are on n1. It has its own role."""
    overlays = {"vip": OVERLAY_ROUTE.removesuffix("/32")}
    world = World(
        aws, tmp_path, role=uuid.uuid4().hex, resources=("eip", "second"), overlays=overlays
    )
    world.enable_fallback()
    for resource in world.addresses:
        world.associate("n1", resource)
    yield world
    world.stop_tracking()


def build_client(aws: AwsEmulator, url: str) -> Ec2Client:
    credentials = CredentialCache(ImdsClient(url), Credentials(*aws.credentials("n2")))
    return Ec2Client(Settings(region=aws.region, endpoint_url_ec2=url), credentials, AwsClock())


@pytest.fixture
def ec2(aws: AwsEmulator) -> Ec2Client:
    return build_client(aws, aws.endpoint_url)


def get_node(world: World, name: str = "n2") -> Node:
    node = world.nodes[name]
    return Node(node.instance_id, node.interface_id, node.private_ips)


def get_interfaces(world: World, *names: str) -> set[str]:
    return {world.nodes[name].interface_id for name in names}


def get_address(world: World, resource: str, destination: str = OVERLAY_ROUTE) -> Address:
    if resource in world.overlays:
        overlay_ip = OverlayIp(destination, world.overlays[resource].tables, world.cluster_id)
        ip = destination.partition("/")[0]
        return replace(ADDRESS, ip=ip, floating_ip=overlay_ip)
    address, index = world.addresses[resource], list(world.addresses).index(resource)
    return replace(
        ADDRESS, ip=address.public_ip, floating_ip=ElasticIp(address.allocation_id, index)
    )


@pytest.mark.parametrize(("resource", "index"), [("eip", 0), ("second", 1)])
def test_elastic_ip_moves_to_its_private_ip(
    ec2: Ec2Client, world: World, resource: str, index: int
) -> None:
    address = get_address(world, resource)
    assert ec2.locate(address) == get_interfaces(world, "n1")
    for _ in range(2):  # The call is idempotent.
        ec2.move(address, get_node(world))
    assert ec2.locate(address) == get_interfaces(world, "n2")
    assert world.get_associated_private_ip(resource) == world.nodes["n2"].private_ips[index]


@pytest.mark.slow
def test_slow_lookup_succeeds(aws: AwsEmulator, ec2: Ec2Client, world: World) -> None:
    fault = aws.faults.set("slow", principal="n2", service="ec2", seconds=3.5, times=1)
    assert ec2.locate(get_address(world, "eip")) == get_interfaces(world, "n1")
    assert fault.hits


@pytest.mark.slow
def test_elastic_ip_of_terminated_instance_is_on_no_interface(
    aws: AwsEmulator, ec2: Ec2Client, world: World
) -> None:
    aws.set_instance_state(world.nodes["n1"].instance_id, "terminated")
    assert ec2.locate(get_address(world, "eip")) == {""}


def test_failing_route_table_does_not_stop_the_others(
    aws: AwsEmulator, ec2: Ec2Client, world: World
) -> None:
    address, (first, *others) = get_address(world, "vip"), world.overlays["vip"].tables
    aws.faults.set("throttle", resource=first, times=1)
    with pytest.raises(AwsError, match="ReplaceRoute: RequestLimitExceeded"):
        ec2.move(address, get_node(world))
    assert world.route_targets("vip") == {first: "n1", **dict.fromkeys(others, "n2")}
    assert ec2.locate(address) == get_interfaces(world, "n1", "n2")
    ec2.move(address, get_node(world))
    assert ec2.locate(address) == get_interfaces(world, "n2")


def test_missing_route_is_an_error_and_is_not_created(
    aws: AwsEmulator, ec2: Ec2Client, world: World
) -> None:
    address, table = get_address(world, "vip"), world.overlays["vip"].tables[0]
    aws.client("ec2").delete_route(RouteTableId=table, DestinationCidrBlock=OVERLAY_ROUTE)
    with pytest.raises(AwsError, match="refused"):
        ec2.move(address, get_node(world))
    assert ec2.locate(address) == {"", *get_interfaces(world, "n2")}


@pytest.mark.slow_after_first
@pytest.mark.parametrize("parameter", ["DestinationIpv6CidrBlock", "DestinationPrefixListId"])
def test_route_to_ipv6_address_or_prefix_list_moves(
    aws: AwsEmulator, ec2: Ec2Client, world: World, parameter: str
) -> None:
    operator, destination = aws.client("ec2"), "2001:db8::10/128"
    if parameter == "DestinationPrefixListId":
        destination = operator.create_managed_prefix_list(
            PrefixListName="vip", MaxEntries=1, AddressFamily="IPv4"
        )["PrefixList"]["PrefixListId"]
    target = {"NetworkInterfaceId": world.nodes["n1"].interface_id}
    for table in world.overlays["vip"].tables:
        operator.create_route(RouteTableId=table, **{parameter: destination}, **target)
    address = get_address(world, "vip", destination)
    assert ec2.locate(address) == get_interfaces(world, "n1")
    ec2.move(address, get_node(world))
    assert ec2.locate(address) == get_interfaces(world, "n2")
    assert world.holder("vip") == "n1", "the tables' other routes must not change"


@pytest.mark.slow
def test_only_a_running_instance_is_running(aws: AwsEmulator, ec2: Ec2Client, world: World) -> None:
    instance_id = world.nodes["n1"].instance_id
    assert ec2.is_running(instance_id)
    for state in ("stopping", "stopped", "terminated"):
        aws.set_instance_state(instance_id, state)
        assert not ec2.is_running(instance_id), state
    assert not ec2.is_running("i-0123456789abcdef0")


@pytest.mark.slow_after_first
@pytest.mark.parametrize(
    ("resource", "actions"),
    [
        ("eip", ("DescribeAddresses", "DescribeInstances", "AssociateAddress")),
        ("vip", ("DescribeRouteTables", "DescribeInstances", "ReplaceRoute")),
    ],
)
def test_check_needs_each_permission_and_moves_nothing(
    ec2: Ec2Client, world: World, resource: str, actions: tuple[str, ...]
) -> None:
    arguments = ec2, get_address(world, resource), get_node(world)
    check_access(*arguments)
    assert world.holder(resource) == "n1"
    world.revoke_fallback()
    for missing in actions:
        world.allow_actions("others", *(f"ec2:{each}" for each in actions if each != missing))
        with pytest.raises(AwsError, match=f"refused: {missing}: UnauthorizedOperation"):
            check_access(*arguments)


@pytest.mark.slow_after_first
@pytest.mark.parametrize("resource", ["eip", "vip"])
def test_read_check_makes_only_reads_and_fails_without_the_policy(
    aws: AwsEmulator, ec2: Ec2Client, world: World, resource: str
) -> None:
    arguments, since = (ec2, get_address(world, resource), get_node(world)), aws.journal.now()
    check_read_access(*arguments)
    calls = aws.journal.calls(since=since, principal=world.nodes["n2"].principal)
    assert [call.operation.startswith("Describe") for call in calls] == [True, True]
    world.revoke_fallback()
    with pytest.raises(AwsError, match="UnauthorizedOperation"):
        check_read_access(*arguments)


def test_check_fails_if_the_policy_does_not_name_the_interface(
    ec2: Ec2Client, world: World
) -> None:
    n2 = world.nodes["n2"]
    node = Node(n2.instance_id, world.nodes["n1"].interface_id, n2.private_ips)
    with pytest.raises(AwsError, match="AssociateAddress: UnauthorizedOperation"):
        check_access(ec2, get_address(world, "eip"), node)


def test_call_uses_the_other_endpoint_if_the_preferred_one_is_unreachable(
    aws: AwsEmulator, ec2: Ec2Client, world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        order = Endpoint(f"http://127.0.0.1:{unused.getsockname()[1]}"), Endpoint(aws.endpoint_url)
        monkeypatch.setattr(EndpointSelector, "order", lambda _self: order)
        ec2.move(get_address(world, "eip"), get_node(world))
    assert world.holder("eip") == "n2"


@pytest.mark.slow_after_first
@pytest.mark.parametrize(
    ("status", "body"),
    [
        (200, b""),
        (200, b"<html>Please log in</html>"),
        (200, b"<DescribeInstancesResponse><reservationSet>"),
        (200, b'<?xml version="1.0" encoding="unknown"?><DescribeInstancesResponse/>'),
        (200, b'<?xml version="1.0" encoding="shift_jis"?><DescribeInstancesResponse/>'),
        (200, b"<a>" * 60_000 + b"</a>" * 60_000),
        (200, b"\xff\x00"),
        (302, b"<DescribeInstancesResponse/>"),
        (503, b"<AssociateAddressResponse/>"),
    ],
    ids=lambda value: repr(value)[:50],
)
def test_unexpected_response_is_an_error_and_never_evidence(
    aws: AwsEmulator, node: FakeNode, status: int, body: bytes
) -> None:
    node.region.rewrite_response = lambda *_: iter([build_response(status, body)])
    ec2, address = build_client(aws, node.url), replace(ADDRESS, ip="203.0.113.7")
    with pytest.raises(AwsError, match="the response cannot be read"):
        ec2.is_running("i-0123456789abcdef0")
    with pytest.raises(AwsError, match="the response cannot be read"):
        ec2.locate(address)
    with pytest.raises(AwsError, match="the response cannot be read"):
        ec2.move(address, Node("", "", ()), is_dry_run=True)
