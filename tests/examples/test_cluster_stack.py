"""Tests for the resources of the example cluster's stack, and for moving its Elastic IP."""

from __future__ import annotations

import base64
import json
import re
import subprocess
from ipaddress import ip_network
from pathlib import Path

import pytest

from tests.examples.example_cluster import ExampleCluster, deploy_example
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.intrinsics import TemplateError


@pytest.fixture(scope="module")
def example(module_aws: AwsEmulator, tmp_path_factory: pytest.TempPathFactory) -> ExampleCluster:
    return ExampleCluster(module_aws, tmp_path_factory.mktemp("example"))


def test_nodes_run_in_two_zones_with_the_configured_private_ips(example: ExampleCluster) -> None:
    first, second = example.describe_instances()
    assert [i["PrivateIpAddress"] for i in (first, second)] == ["10.0.0.10", "10.0.1.10"]
    zones = {i["Placement"]["AvailabilityZone"] for i in (first, second)}
    assert zones == {"eu-central-1a", "eu-central-1b"}
    for instance in (first, second):
        assert instance["SourceDestCheck"] is False
        (interface,) = instance["NetworkInterfaces"]
        assert [group["GroupId"] for group in interface["Groups"]] == [example.ref("NodeGroup")]
        assert interface["Association"]["PublicIp"]
        assert instance["MetadataOptions"]["HttpTokens"] == "required"


def test_instances_and_elastic_ip_have_the_cluster_tag(example: ExampleCluster) -> None:
    ec2 = example.aws.client("ec2")
    (address,) = ec2.describe_addresses(PublicIps=[example.stack.outputs["PublicAddress"]])[
        "Addresses"
    ]
    for resource in (*example.describe_instances(), address):
        assert {"Key": "eip-arbiter:cluster", "Value": "web"} in resource["Tags"]


def test_nodes_have_internet_access_and_accept_only_cluster_and_admin_traffic(
    example: ExampleCluster,
) -> None:
    ec2 = example.aws.client("ec2")
    (vpc,) = ec2.describe_vpcs(VpcIds=[example.ref("Network")])["Vpcs"]
    assert vpc["CidrBlock"] == "10.0.0.0/16"
    (routes,) = ec2.describe_route_tables(RouteTableIds=[example.ref("Routes")])["RouteTables"]
    gateways = {
        r.get("DestinationCidrBlock") or r["DestinationIpv6CidrBlock"]: r["GatewayId"]
        for r in routes["Routes"]
    }
    gateway = example.ref("Gateway")
    assert gateways.pop("0.0.0.0/0") == gateways.pop("::/0") == gateway
    assert set(gateways.values()) == {"local"}
    associated = {a["SubnetId"] for a in routes["Associations"] if "SubnetId" in a}
    assert associated == {example.ref("FirstSubnet"), example.ref("SecondSubnet")}
    group = example.ref("NodeGroup")
    (description,) = ec2.describe_security_groups(GroupIds=[group])["SecurityGroups"]
    ingress_rules = {
        (
            rule["IpProtocol"], rule["FromPort"], rule["ToPort"],
            *(r["CidrIp"] for r in rule["IpRanges"]),
            *(pair["GroupId"] for pair in rule["UserIdGroupPairs"]),
        )
        for rule in description["IpPermissions"]
    }  # fmt: skip
    assert ingress_rules == {
        ("tcp", 22, 22, "192.0.2.0/24"),
        ("tcp", 80, 80, "192.0.2.0/24"),
        ("udp", 5404, 5405, group),
        ("tcp", 2224, 2224, group),
        ("icmp", -1, -1, group),
    }


def test_nodes_have_outbound_ipv6_to_reach_aws_without_the_elastic_ip(
    example: ExampleCluster,
) -> None:
    ec2 = example.aws.client("ec2")
    (vpc,) = ec2.describe_vpcs(VpcIds=[example.ref("Network")])["Vpcs"]
    (block,) = (ip_network(b["Ipv6CidrBlock"]) for b in vpc["Ipv6CidrBlockAssociationSet"])
    ids = [example.ref("FirstSubnet"), example.ref("SecondSubnet")]
    subnets = ec2.describe_subnets(SubnetIds=ids)["Subnets"]
    assert all(subnet["AssignIpv6AddressOnCreation"] for subnet in subnets)
    subnet_blocks = {
        ip_network(b["Ipv6CidrBlock"]) for s in subnets for b in s["Ipv6CidrBlockAssociationSet"]
    }
    assert len(subnet_blocks) == 2
    assert all(cidr.subnet_of(block) and cidr.prefixlen == 64 for cidr in subnet_blocks)  # type: ignore[arg-type]
    (group,) = ec2.describe_security_groups(GroupIds=[example.ref("NodeGroup")])["SecurityGroups"]
    egress_rules = [rule for rule in group["IpPermissionsEgress"] if rule["Ipv6Ranges"]]
    assert [rule["Ipv6Ranges"][0]["CidrIpv6"] for rule in egress_rules] == ["::/0"]
    assert not any(rule["Ipv6Ranges"] for rule in group["IpPermissions"]), "inbound IPv6 is open"


def test_node_role_has_the_node_policy_and_may_read_the_corosync_key(
    example: ExampleCluster,
) -> None:
    role = example.stack.resources["NodeRole"].properties
    assert role["ManagedPolicyArns"] == [example.aws.outputs["NodePolicyArn"]]
    (policy,) = role["Policies"]
    (statement,) = policy["PolicyDocument"]["Statement"]
    assert statement["Action"] == "secretsmanager:GetSecretValue"
    assert statement["Resource"] == example.ref("ClusterKey")
    key = example.aws.client("secretsmanager").get_secret_value(SecretId=statement["Resource"])
    assert 128 <= len(key["SecretString"].encode()) <= 4096, "Corosync's limits on the key size"


def test_user_data_is_a_valid_script_with_the_arbiters_endpoints(example: ExampleCluster) -> None:
    text = example.read_user_data()
    assert f"bus='{example.aws.outputs['BusName']}'" in text
    assert f"table='{example.aws.outputs['TableName']}'" in text
    assert f"function_url='{example.aws.outputs['FunctionUrl']}'" in text
    assert "${" not in text, "CloudFormation must substitute every variable"
    assert len(text.encode()) < 16 * 1024, "EC2's limit on the size of user data"
    subprocess.run(["sh", "-n"], input=text, text=True, check=True, timeout=10)


def test_switchover_moves_the_elastic_ip_without_disassociating_it(
    example: ExampleCluster,
) -> None:
    assert example.world.holder() is None, "the stack must not associate the Elastic IP"
    example.assert_switchover_works()
    ip = example.stack.outputs["PublicAddress"]
    moves = [move for move in example.aws.journal.moves() if move.public_ip == ip]
    assert {move.operation for move in moves} == {"AssociateAddress"}
    assert {move.principal for move in moves} == {"Arbitration"}


@pytest.mark.parametrize(
    ("name", "value", "message"),
    [
        ("FirstNodeAddress", "10.0.1.10", "FirstNodeAddress"),
        ("SecondNodeAddress", "10.0.1.255", "SecondNodeAddress"),
        ("AgentInstallerSha256", "abc", "AgentInstallerSha256"),
        ("AgentInstallerUrl", "https://x'; reboot; '", "AgentInstallerUrl"),
        ("ClusterId", "a'b", "ClusterId"),
        ("AdminCidr", "everywhere", "AdminCidr"),
        ("NodeImage", "/no/such/parameter", "no SSM parameter"),
        ("ArbiterStack", "another", "no stack exports another-NodePolicyArn"),
    ],
)
def test_invalid_parameter_is_rejected_with_a_specific_error(
    example: ExampleCluster, name: str, value: str, message: str
) -> None:
    with pytest.raises(TemplateError, match=message):
        deploy_example(example.aws, "invalid", **{name: value})


def test_vpc_endpoints_are_created_only_if_enabled(example: ExampleCluster) -> None:
    assert not any("Endpoint" in resource.type for resource in example.stack.resources.values())
    stack = deploy_example(example.aws, "private", ClusterId="private", PrivateEndpoints="yes")
    services = {
        resource.properties["ServiceName"].rpartition(".")[2]: resource.properties[
            "VpcEndpointType"
        ]
        for resource in stack.resources.values()
        if resource.type == "AWS::EC2::VPCEndpoint"
    }
    interfaces = dict.fromkeys(("ec2", "events", "secretsmanager"), "Interface")
    assert services == {**interfaces, "dynamodb": "Gateway"}


def test_systems_manager_agent_and_policy_are_added_only_if_enabled(
    example: ExampleCluster,
) -> None:
    ssm_policy = "arn:aws:iam::aws:policy/AmazonSSMManagedInstanceCore"
    assert ssm_policy not in example.stack.resources["NodeRole"].properties["ManagedPolicyArns"]
    assert "ssm" not in example.read_user_data()
    stack = deploy_example(example.aws, "commands", ClusterId="commands", SystemsManager="yes")
    assert ssm_policy in stack.resources["NodeRole"].properties["ManagedPolicyArns"]
    encoded = stack.resources["NodeTemplate"].properties["LaunchTemplateData"]["UserData"]
    text = base64.b64decode(encoded).decode()
    subprocess.run(["sh", "-n"], input=text, text=True, check=True, timeout=10)
    package = "https://s3.eu-central-1.amazonaws.com/amazon-ssm-eu-central-1/latest/debian_"
    assert package in text
    install_index = text.index("dpkg --install /var/cache/eip-agent/ssm-agent.deb")
    assert (
        text.index("apt-get install -y curl")
        < install_index
        < text.index("example-cluster-bootstrap all")
    )
    (settings,) = re.findall(
        "echo '(.*)' > /etc/amazon/ssm/amazon-ssm-agent.json", text[:install_index]
    )
    assert json.loads(settings)["Agent"] == {"Region": "eu-central-1", "UseDualStackEndpoint": True}
    # These commands need retries, because another process may hold the package manager's lock.
    commands = [line for line in text.splitlines() if re.search("apt-get|dpkg --install", line)]
    assert ["retry '" in line for line in commands] == [True, True]


@pytest.mark.parametrize(("failures", "status"), [(119, 0), (120, 1)])
def test_user_data_tries_a_failing_command_up_to_120_times(
    example: ExampleCluster, tmp_path: Path, failures: int, status: int
) -> None:
    (function,) = re.findall(r"(?ms)^retry\(\) \{$.*?^\}$", example.read_user_data())
    script = f"set -eu; sleep() {{ :; }}\n{function}\n"
    script += f"retry 'echo >> tries; [ $(wc -l < tries) -gt {failures} ]'"
    process = subprocess.run(
        ["sh", "-c", script], cwd=tmp_path, capture_output=True, text=True, check=False, timeout=60
    )
    assert (process.returncode, "then run: sh " in process.stderr) == (status, bool(status))
