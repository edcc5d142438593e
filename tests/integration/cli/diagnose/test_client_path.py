"""Tests that `join` and `doctor` warn if clients might not reach a node, or a node AWS."""

from __future__ import annotations

from typing import Any

import pytest
from eip_arbiter_cli.client.errors import ExitCode
from eip_arbiter_cli.diagnose.network import _check_internet_route
from eip_arbiter_cli.provision.account import Account

from tests.support.cli.healthy_cluster import make_healthy
from tests.support.cli.onboarding import (
    VIP,
    ec2,
    fake_installer,  # noqa: F401
    join_args,
    reset_setup,
)
from tests.support.cli_fixtures import Run
from tests.support.cluster_driver import Cluster
from tests.support.stack_fixtures import NewCluster, enable_overlay_ips

pytestmark = pytest.mark.slow

INTERFACE = {"VpcId": "vpc-1", "SubnetId": "subnet-1", "PrivateIpAddress": "10.0.0.10"}
CODES = {"no_internet_route", "security_groups_differ", "client_path_not_checked"}
ACCESS_CODES = {"no_aws_access", "no_ec2_access", "aws_access_not_checked"}


@pytest.fixture
def web(cluster: Cluster) -> Cluster:
    cluster.world.add_internet_route()
    return reset_setup(cluster)


def find_warnings(run: Run, web: Cluster) -> dict[str, str]:
    """Return the doctor's messages by code, and check that `join` has shown each of them."""
    joined = run(*join_args(web))
    doctor = run("doctor", make_healthy(web).id, "--json")
    assert (joined.status, doctor.status) == (ExitCode.OK, ExitCode.OK), doctor
    found = {w["code"]: w["message"] for w in doctor.response["warnings"] if w["code"] in CODES}
    assert set(found.values()) <= set(joined.response["warnings"])
    return found


def describe_n2(web: Cluster) -> Any:
    response = ec2(web).describe_instances(InstanceIds=[web.instance("n2")])
    return response["Reservations"][0]["Instances"][0]


def route_via_nat(web: Cluster, subnet: str) -> str:
    table = ec2(web).create_route_table(VpcId=describe_n2(web)["VpcId"])["RouteTable"]
    key = {"RouteTableId": table["RouteTableId"]}
    ec2(web).associate_route_table(**key, SubnetId=subnet)
    nat: str = ec2(web).create_nat_gateway(SubnetId=subnet)["NatGateway"]["NatGatewayId"]
    ec2(web).create_route(**key, DestinationCidrBlock="0.0.0.0/0", NatGatewayId=nat)
    return nat


def deny(web: Cluster, operation: str) -> None:
    web.aws.faults.set(
        "error", principal="operator", operation=operation, code="UnauthorizedOperation", status=403
    )


def test_public_main_route_table_causes_no_warning(run: Run, web: Cluster) -> None:
    assert find_warnings(run, web) == {}


def test_standby_node_behind_a_nat_gateway_is_named(run: Run, web: Cluster) -> None:
    nat = route_via_nat(web, describe_n2(web)["SubnetId"])
    message = find_warnings(run, web)["no_internet_route"]
    assert (nat in message, web.instance("n2") in message) == (True, True)
    assert message in run("doctor", web.id).out


@pytest.mark.parametrize("gets_ip", [False, True])
def test_second_interface_counts_only_if_it_gets_the_ip(
    run: Run, web: Cluster, *, gets_ip: bool
) -> None:
    assert find_warnings(run, web) == {}
    client, node = ec2(web), describe_n2(web)
    vpc, zone = node["VpcId"], node["Placement"]["AvailabilityZone"]
    subnet = client.create_subnet(VpcId=vpc, CidrBlock="10.0.9.0/24", AvailabilityZone=zone)
    subnet_id = subnet["Subnet"]["SubnetId"]
    route_via_nat(web, subnet_id)
    group = client.create_security_group(VpcId=vpc, GroupName="other", Description="other")
    interface = client.create_network_interface(SubnetId=subnet_id, Groups=[group["GroupId"]])
    eni = interface["NetworkInterface"]["NetworkInterfaceId"]
    client.attach_network_interface(
        NetworkInterfaceId=eni, InstanceId=node["InstanceId"], DeviceIndex=1
    )
    if gets_ip:
        web.world.tag("n2", "eip-arbiter:interface", eni)
    expected = {"no_internet_route", "security_groups_differ"} if gets_ip else set()
    assert find_warnings(run, web).keys() == expected


def test_overlay_ip_needs_no_internet_route_but_needs_the_route_tables(
    run: Run, new_cluster: NewCluster
) -> None:
    private = reset_setup(new_cluster(resources=(), overlays={"vip": VIP}))
    assert "Elastic IP" not in " ".join(run(*join_args(private)).response["warnings"])
    enable_overlay_ips(private.aws, private.local)
    private.local.deliver(private.stands_by("n1"))
    assert not CODES & {w["code"] for w in run("doctor", private.id, "--json").response["warnings"]}
    deny(private, "DescribeRouteTables")
    assert run(*join_args(private)).status == ExitCode.UNREACHABLE


def test_routes_are_not_checked_without_permission(run: Run, web: Cluster) -> None:
    deny(web, "DescribeRouteTables")
    (message,) = find_warnings(run, web).values()
    assert message.endswith("not checked: Missing permission ec2:DescribeRouteTables")


def test_vpc_endpoints_are_not_checked_without_permission(run: Run, web: Cluster) -> None:
    deny(web, "DescribeVpcEndpoints")
    warnings = run(*join_args(web)).response["warnings"]
    assert ["not checked" in warning for warning in warnings] == [True, True]


def find_access_warnings(run: Run, cluster: Cluster) -> list[tuple[str, str]]:
    """Return the doctor's codes and messages, and check that its text has each message."""
    warnings = run("doctor", cluster.id, "--json").response["warnings"]
    found = [(each["code"], each["message"]) for each in warnings if each["code"] in ACCESS_CODES]
    text = run("doctor", cluster.id).out
    assert all(message in text for _, message in found)
    return found


def test_doctor_repeats_the_warnings_of_join_about_access_to_aws(
    run: Run, cluster: Cluster
) -> None:
    found = find_access_warnings(run, make_healthy(cluster))  # The VPC has no route to AWS.
    assert [code for code, _ in found] == ["no_aws_access"] * 2
    joined = run(*join_args(reset_setup(cluster))).response["warnings"]
    assert {message for _, message in found} <= set(joined)
    cluster.world.add_internet_route(has_ipv6=True)
    assert find_access_warnings(run, cluster) == []


def test_doctor_checks_a_tagged_node_that_has_never_reported(run: Run, cluster: Cluster) -> None:
    cluster.send(cluster.runs("n1"))
    assert any(cluster.instance("n2") in text for _, text in find_access_warnings(run, cluster))


@pytest.mark.parametrize("has_fallback", [False, True])
def test_doctor_checks_access_to_ec2_only_with_the_fallback(
    run: Run, cluster: Cluster, *, has_fallback: bool
) -> None:
    node = describe_n2(make_healthy(cluster))
    for service in ("events", "dynamodb"):
        ec2(cluster).create_vpc_endpoint(
            VpcId=node["VpcId"],
            ServiceName=f"com.amazonaws.{cluster.aws.region}.{service}",
            VpcEndpointType="Interface",
            PrivateDnsEnabled=True,
            SubnetIds=[node["SubnetId"]],
        )
    cluster.send(cluster.runs("n1", has_fallback=has_fallback))
    codes = {code for code, _ in find_access_warnings(run, cluster)}
    assert codes == ({"no_ec2_access"} if has_fallback else set())


@pytest.mark.parametrize("operation", ["DescribeRouteTables", "DescribeVpcEndpoints"])
def test_doctor_says_that_access_to_aws_was_not_checked_without_permission(
    run: Run, cluster: Cluster, operation: str
) -> None:
    deny(make_healthy(cluster), operation)
    (code, message), *_ = find_access_warnings(run, cluster)
    assert (code, operation in message) == ("aws_access_not_checked", True)


def test_doctor_fails_if_an_elastic_ip_is_in_another_network_border_group(
    run: Run, cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    describe = Account.describe

    def describe_with_groups(account: Account, kind: str, *arguments: Any) -> list[Any]:
        items = describe(account, kind, *arguments)
        return [{**item, "NetworkBorderGroup": f"group-of-{kind}"} for item in items]

    monkeypatch.setattr(Account, "describe", describe_with_groups)
    result = run("doctor", make_healthy(cluster).id)
    assert (result.status, " is ok" in result.out) == (ExitCode.PROBLEMS, False)
    assert f"{cluster.public_ip} cannot move to" in result.out


def test_doctor_shows_its_other_results_while_ec2_fails(run: Run, cluster: Cluster) -> None:
    make_healthy(cluster).aws.faults.set("error", principal="operator", service="ec2")
    result = run("doctor", cluster.id)
    assert (result.status, "was not checked" in result.out) == (ExitCode.OK, True)


def test_join_explains_the_gap_if_a_public_ip_is_auto_assigned(run: Run, web: Cluster) -> None:
    subnet = describe_n2(web)["SubnetId"]
    ec2(web).modify_subnet_attribute(SubnetId=subnet, MapPublicIpOnLaunch={"Value": True})
    n2 = web.world.replace("n2").instance_id
    profile = {"Name": f"profile-of-role-of-{web.id}"}
    ec2(web).associate_iam_instance_profile(InstanceId=n2, IamInstanceProfile=profile)
    (warning,) = (item for item in run(*join_args(web)).response["warnings"] if n2 in item)
    assert "only through its public IPv4 address" in warning
    assert "cannot take over until EC2 assigns a new address" in warning
    assert "NAT" not in warning


def test_node_without_a_public_ip_may_only_be_waiting_for_a_new_one(run: Run, web: Cluster) -> None:
    """EC2 describes such a node like one that was launched without a public IP."""
    n2 = web.instance("n2")
    assert "PublicIpAddress" not in describe_n2(web)
    (warning,) = (item for item in run(*join_args(web)).response["warnings"] if n2 in item)
    assert "has no public IPv4 address" in warning
    assert "If the Elastic IP has just left the node, wait" in warning
    assert "the network must change first" in warning


def route(destination: str = "0.0.0.0/0", **fields: str) -> dict[str, str]:
    return {"DestinationCidrBlock": destination, **fields}


@pytest.mark.parametrize(
    ("routes", "is_reachable"),
    [
        ([route(GatewayId="igw-1")], True),
        ([route(CarrierGatewayId="cagw-1")], True),
        ([route("0.0.0.0/1", GatewayId="igw-1"), route("128.0.0.0/1", GatewayId="igw-1")], True),
        ([route(GatewayId="igw-1"), route("52.94.0.0/22", NatGatewayId="nat-1")], True),
        ([route(GatewayId="vpce-of-subnet")], True),
        ([route(GatewayId="vpce-of-other-subnet")], False),
        ([], False),
        ([route(GatewayId="igw-1", State="blackhole")], False),
        ([route(NatGatewayId="nat-1"), route("192.0.2.0/24", GatewayId="igw-1")], False),
        ([route(TransitGatewayId="tgw-1")], False),
        ([route(GatewayId="vgw-1")], False),
        ([route(NetworkInterfaceId="eni-of-nat-instance")], False),
        ([{"DestinationIpv6CidrBlock": "::/0", "GatewayId": "igw-1"}], False),
    ],
)
def test_responses_must_return_through_the_internet_gateway(
    routes: Any, *, is_reachable: bool
) -> None:
    inbound = [
        route("10.0.0.0/24", GatewayId="vpce-of-subnet"),
        route("10.0.1.0/24", GatewayId="vpce-of-other-subnet"),
    ]
    table = {"VpcId": "vpc-1", "RouteTableId": "rtb-1"}
    tables: Any = [
        {**table, "Associations": [{"SubnetId": "subnet-1"}], "Routes": routes},
        {**table, "Associations": [{"GatewayId": "igw-1"}], "Routes": inbound},
    ]
    warning = _check_internet_route("n1", INTERFACE, tables)
    assert (warning and warning["code"]) == (None if is_reachable else "no_internet_route")


def test_hidden_route_table_is_not_reported_as_a_missing_route() -> None:
    warning = _check_internet_route("n1", INTERFACE, [])
    assert (warning and warning["code"]) == "client_path_not_checked"


def test_join_keeps_its_strong_warning_if_ec2_would_not_replace_the_public_ip(
    run: Run, web: Cluster
) -> None:
    subnet = describe_n2(web)["SubnetId"]
    ec2(web).modify_subnet_attribute(SubnetId=subnet, MapPublicIpOnLaunch={"Value": True})
    n2 = web.world.replace("n2").instance_id
    profile = {"Name": f"profile-of-role-of-{web.id}"}
    ec2(web).associate_iam_instance_profile(InstanceId=n2, IamInstanceProfile=profile)
    second = ec2(web).create_network_interface(SubnetId=subnet)["NetworkInterface"]
    ec2(web).attach_network_interface(
        NetworkInterfaceId=second["NetworkInterfaceId"], InstanceId=n2, DeviceIndex=1
    )
    warnings = run(*join_args(web)).response["warnings"]
    (warning,) = (item for item in warnings if n2 in item and "public IPv4" in item)
    assert "the network must change first" in warning
