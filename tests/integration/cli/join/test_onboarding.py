"""Tests for `join` and `leave` on the AWS emulator, with fake S3, Systems Manager and nodes."""

# ruff: noqa: F811 - the parameters are imported fixtures

from __future__ import annotations

import copy
import re
import time
from dataclasses import replace
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest
from eip_arbiter.arbitration.notifications import PROBLEM_OPENED, PROBLEM_RESOLVED
from eip_arbiter_cli.client.errors import ExitCode
from eip_arbiter_cli.diagnose.network import _has_internet_access
from eip_arbiter_cli.provision import installer

from tests.support.cli.onboarding import (  # noqa: F401
    BUCKET,
    GATEWAY_ROUTE,
    VIP,
    ec2,
    expected_setup,
    fake_installer,
    has_policy,
    join_and_settle,
    join_args,
    list_expiring_keys,
    list_moves,
    list_writes,
    mixed,
    read_lifecycle_rules,
    read_setup,
    register_nodes,
    reset_setup,
    run_on_node,
    stop_agents,
    web,
)
from tests.support.cli_fixtures import Run
from tests.support.cluster_driver import Cluster
from tests.support.local_reconciler import HEALTHY_GAUGES, LocalReconciler
from tests.support.stack_fixtures import NewCluster, enable_overlay_ips
from tools.lab.emulator.s3 import Bucket

pytestmark = pytest.mark.slow


def test_join_tags_existing_resources_and_no_address_moves(run: Run, mixed: Cluster) -> None:
    since = mixed.aws.journal.now()
    result = run(*join_args(mixed))
    assert result.status == ExitCode.OK, result.err
    assert read_setup(mixed) == expected_setup(mixed)
    assert result.response["settings"]["resources"] == "eip vip"
    assert result.response["message"].endswith(f"Then run here: eip-arbiter doctor {mixed.id}")
    enable_overlay_ips(mixed.aws, mixed.local)
    runs = mixed.runs("n1")
    resources = dict.fromkeys(("eip", "vip"), runs.resources["eip"])
    mixed.local.deliver(replace(runs, resources=resources, pending_claims=("eip", "vip")))
    mixed.local.deliver(mixed.stands_by("n2"))
    assert {a.decision.holder for a in mixed.snapshot.addresses.values()} == {mixed.instance("n1")}
    assert mixed.snapshot.nodes[mixed.instance("n2")].source_dest_check_off
    assert [m for m in list_moves(mixed.aws, since) if m.from_interface != m.to_interface] == []


def test_repeated_join_changes_nothing_and_needs_only_the_cluster_name(
    run: Run, mixed: Cluster
) -> None:
    first, since = run(*join_args(mixed)).response, mixed.aws.journal.now()
    register_nodes(mixed)
    for command_line in (join_args(mixed), ["join", mixed.id, "--yes", "--json"]):
        response = run(*command_line).response
        assert (response["changes"], response["sha256"]) == ([], first["sha256"])
    assert list_writes(mixed.aws, since) == []


def test_join_without_confirmation_only_shows_the_plan(run: Run, web: Cluster) -> None:
    since = web.aws.journal.now()
    result = run(*(arg for arg in join_args(web) if arg != "--yes"))
    assert result.status == ExitCode.USAGE
    assert f"attach the stack's node policy to the role role-of-{web.id}" in result.err
    assert f"tag the Elastic IP {web.public_ip}: eip-arbiter:cluster={web.id}" in result.err
    assert (list_writes(web.aws, since), web.aws.s3.buckets) == ([], {})


def test_later_join_adds_a_node_or_renames_a_resource(run: Run, new_cluster: NewCluster) -> None:
    three = reset_setup(new_cluster(3))
    run(*(arg for arg in join_args(three) if three.instance("n3") not in arg))
    assert "n3" not in read_setup(three)
    register_nodes(three)
    # No node has had the IP yet, so none is a confirmed member.
    nodes = [f"--node={three.instance(name)}" for name in three.world.nodes]
    response = run("join", three.id, *nodes, "--yes", "--json").response
    assert (len(response["changes"]), len(response["by_hand"])) == (3, 3)
    three.local.deliver(three.stands_by("n3"))
    allocation = three.world.addresses["eip"].allocation_id
    result = run(
        "join", three.id, *nodes, "--address", allocation, "--resource", "other", "--yes", "--json"
    )
    assert (
        read_setup(three)["eip"]["resource"] == result.response["settings"]["resources"] == "other"
    )
    three.aws.invoke("Reconciler", {})
    assert run(*join_args(three)).response["changes"] == [], "the default must not undo the rename"


def test_join_keeps_an_address_on_its_secondary_private_ip(
    run: Run, new_cluster: NewCluster
) -> None:
    two = new_cluster(resources=("first", "eip"))
    two.world.associate("n1", "eip")
    first = reset_setup(two).world.addresses["first"].public_ip
    run(*(arg for arg in join_args(two) if arg != f"--address={first}"))
    assert read_setup(two)["eip"]["private-ip-index"] == "1"
    register_nodes(two)
    assert "would both be the resource eip" in run("join", two.id, "--address", first, "-y").err


def assign_private_ips(cluster: Cluster, name: str, *ips: str) -> None:
    interface_id = cluster.world.nodes[name].interface_id
    ec2(cluster).assign_private_ip_addresses(
        NetworkInterfaceId=interface_id, PrivateIpAddresses=ips
    )


def associate_with_secondary_ip(cluster: Cluster) -> None:
    assign_private_ips(cluster, "n1", "10.0.0.40", "10.0.0.50")
    ec2(cluster).associate_address(
        AllocationId=cluster.world.addresses["eip"].allocation_id,
        NetworkInterfaceId=cluster.world.nodes["n1"].interface_id,
        PrivateIpAddress="10.0.0.50",
        AllowReassociation=True,
    )


def test_join_records_private_ips_by_value_and_leave_removes_them(run: Run, web: Cluster) -> None:
    associate_with_secondary_ip(web)
    assign_private_ips(web, "n2", "10.0.1.50")
    assert "the Elastic IP" in run(*join_args(web)).response["changes"][-1]
    tags = read_setup(web)
    assert [tags[name]["private-ip:eip"] for name in ("n1", "n2")] == ["10.0.0.50", "10.0.1.50"]
    assign_private_ips(web, "n2", "10.0.1.20", "10.0.1.30")
    assert run(*join_args(web)).response["changes"] == []
    assert (run("leave", web.id, "-y").status, read_setup(web)) == (ExitCode.OK, {})


def test_join_warns_about_a_guess_and_then_keeps_the_choice_of_the_arbiter(
    run: Run, web: Cluster
) -> None:
    associate_with_secondary_ip(web)
    assign_private_ips(web, "n2", "10.0.1.40", "10.0.1.50")
    warnings = " ".join(run(*join_args(web)).response["warnings"])
    assert "will use 10.0.1.50" in warnings
    assert f"Value=PRIVATE-IP --region {web.aws.region}" in warnings
    ec2(web).delete_tags(
        Resources=[web.instance("n2")], Tags=[{"Key": "eip-arbiter:private-ip:eip"}]
    )
    register_nodes(web)
    assign_private_ips(web, "n2", "10.0.1.30")
    run(*join_args(web))
    assert read_setup(web)["n2"]["private-ip:eip"] == "10.0.1.50"


def test_join_keeps_the_private_ips_when_it_corrects_the_resource(run: Run, web: Cluster) -> None:
    associate_with_secondary_ip(web)
    assign_private_ips(web, "n2", "10.0.1.50")
    run(*join_args(web))
    assign_private_ips(web, "n2", "10.0.1.60")
    run(*join_args(web, "--resource", "public"))
    assert read_setup(web)["n2"]["private-ip:public"] == "10.0.1.50"


def test_join_detects_one_elastic_ip_per_node_after_an_earlier_join(run: Run, web: Cluster) -> None:
    run(*join_args(web))
    register_nodes(web)
    associate_with_secondary_ip(web)
    assign_private_ips(web, "n2", "10.0.1.50")
    for node in web.world.nodes.values():
        own = ec2(web).allocate_address()["AllocationId"]
        ec2(web).associate_address(AllocationId=own, NetworkInterfaceId=node.interface_id)
    assert "loses its own" not in run(*join_args(web)).err
    LocalReconciler(web.local, web).run_once()
    nodes = {node["instance"]: node for node in web.local.query("status", web)["nodes"]}
    for name, ip in (("n1", "10.0.0.50"), ("n2", "10.0.1.50")):
        node = nodes[web.instance(name)]
        assert (node["private_ips"], node["displaced_elastic_ips"]) == ({"eip": ip}, [])


def test_join_refuses_a_private_ip_that_seems_to_move_between_nodes(run: Run, web: Cluster) -> None:
    associate_with_secondary_ip(web)
    (reservation,) = ec2(web).describe_instances(InstanceIds=[web.instance("n1")])["Reservations"]
    n1 = reservation["Instances"][0]
    (neighbor,) = ec2(web).run_instances(
        ImageId=n1["ImageId"],
        SubnetId=n1["SubnetId"],
        MinCount=1,
        MaxCount=1,
        IamInstanceProfile={"Arn": n1["IamInstanceProfile"]["Arn"]},
    )["Instances"]
    result = run(*join_args(web, "--node", neighbor["InstanceId"]))
    assert (result.status, read_setup(web)) == (ExitCode.REFUSED, {})
    assert "awsvip" in result.err + result.out


def test_join_keeps_an_address_on_its_secondary_interface(run: Run, web: Cluster) -> None:
    interface_ids = {}
    for name in web.world.nodes:
        (node,) = ec2(web).describe_instances(InstanceIds=[web.instance(name)])["Reservations"]
        new = ec2(web).create_network_interface(SubnetId=node["Instances"][0]["SubnetId"])
        interface_ids[name] = new["NetworkInterface"]["NetworkInterfaceId"]
        attachment = {"NetworkInterfaceId": interface_ids[name], "InstanceId": web.instance(name)}
        ec2(web).attach_network_interface(**attachment, DeviceIndex=1)
    address = {"AllocationId": web.world.addresses["eip"].allocation_id}
    ec2(web).associate_address(
        **address, NetworkInterfaceId=interface_ids["n1"], AllowReassociation=True
    )
    assert run(*join_args(web)).status == ExitCode.OK
    assert {name: read_setup(web)[name]["interface"] for name in interface_ids} == interface_ids


def test_join_reports_each_unmet_precondition_before_any_change(
    run: Run, mixed: Cluster, new_cluster: NewCluster
) -> None:
    other, since = new_cluster(), mixed.aws.journal.now()
    n1, n2, ip = mixed.instance("n1"), mixed.instance("n2"), mixed.public_ip
    nodes, tables = ("--node", n1, "--node", n2), mixed.world.overlays["vip"].tables

    def get_join_error(*arguments: str) -> str:
        result = run("join", mixed.id, *arguments, "--yes")
        assert (result.status, list_writes(mixed.aws, since)) == (ExitCode.REFUSED, [])
        return result.err

    interface = mixed.world.nodes["n1"].interface_id
    assert f"{ip} is in use on {interface} of {n1}" in get_join_error("--node", n2, "--address", ip)
    assert f"is in use on {interface} via rtb-" in get_join_error("--node", n2, "--address", VIP)
    assert f"Run: eip-arbiter status {other.id}" in get_join_error("--node", other.instance("n1"))
    assert f"Run: eip-arbiter status {other.id}" in get_join_error(
        *nodes, "--address", other.public_ip
    )
    assert "i-0123456789abcdef0 is terminated, or" in get_join_error(
        "--node", "i-0123456789abcdef0"
    )
    assert "--node INSTANCE-ID" in get_join_error("--address", ip)
    assert "--address ADDRESS" in get_join_error(*nodes)
    assert "add --route-table" in get_join_error(*nodes, "--address", "10.99.0.11")
    assert "a single IP address" in get_join_error(*nodes, "--address", "10.99.0.0/24")
    assert "10.0.9.9 is in the range 10.0.0.0/16" in get_join_error(
        *nodes, "--address", "10.0.9.9", "--route-table", tables[0]
    )
    with pytest.MonkeyPatch.context() as patch:
        patch.setitem(mixed.aws.stack.parameters, "EnableOverlayIps", "false")
        assert "EnableOverlayIps=true" in get_join_error(*nodes, "--address", VIP)
    route = {"RouteTableId": tables[0], "DestinationCidrBlock": f"{VIP}/32"}
    ec2(mixed).replace_route(**route, NetworkInterfaceId=mixed.world.nodes["n2"].interface_id)
    assert "is routed to several nodes" in get_join_error(*nodes, "--address", VIP)
    stack = [{"Key": "eip-arbiter:stack", "Value": "old"}]
    ec2(mixed).create_tags(Resources=[mixed.world.addresses["eip"].allocation_id], Tags=stack)
    assert "--stack old" in get_join_error(*nodes, "--address", ip)
    ec2(mixed).modify_instance_metadata_options(InstanceId=n1, HttpEndpoint="disabled")
    assert "--http-endpoint enabled" in get_join_error(*nodes, "--address", ip)
    other.world.tag("n1", "eip-arbiter:cluster", None)
    no_role = get_join_error("--node", other.instance("n1"), "--address", ip)
    assert f"associate-iam-instance-profile --instance-id {other.instance('n1')}" in no_role


@pytest.mark.parametrize(
    ("address", "expected"),
    [
        ("10.0.0.50", "A private IP of the VPC, such as a secondary private IP, is not supported"),
        (
            "10.0.9.9/32",
            "A private IP of the VPC, such as a secondary private IP, is not supported",
        ),
        ("10.0.0.50/24", "10.0.0.50/24 is not supported"),
        ("0.0.0.0/0", "A default route (0.0.0.0/0) is not supported"),
        ("::/0", "A default route (::/0) is not supported"),
    ],
)
def test_unsupported_address_is_the_first_error(
    run: Run, web: Cluster, monkeypatch: pytest.MonkeyPatch, address: str, expected: str
) -> None:
    assign_private_ips(web, "n1", "10.0.0.50")
    # Each of these is a reason for another error.
    monkeypatch.setitem(web.aws.stack.parameters, "EnableOverlayIps", "false")
    web.world.tag("n2", "eip-arbiter:cluster", web.id)
    for nodes in ([], ["--node", web.instance("n1")]):
        result = run("join", web.id, "--address", web.public_ip, "--address", address, *nodes)
        assert result.status == ExitCode.REFUSED
        assert result.err.startswith(f"eip-arbiter: refused: {expected}")
        assert "Pass an Elastic IP" in result.err


def test_join_explains_terraform_before_it_changes_anything(run: Run, web: Cluster) -> None:
    result = run(*(arg for arg in join_args(web) if arg != "--yes"))
    assert read_setup(web) == {}
    (note,) = (line for line in result.err.splitlines() if "erraform" in line)
    assert ("`terraform apply`" in note, "docs/terraform-and-ansible.md" in note) == (True, True)
    page = (Path(__file__).parents[4] / "docs/terraform-and-ansible.md").read_text()
    ignore_tags = 'ignore_tags { key_prefixes = ["eip-arbiter:"] }'
    for advice in (ignore_tags, "managed_policy_arns", "inline_policy", "source_dest_check"):
        assert advice in page


@pytest.mark.parametrize("command", ["doctor", "status"])
def test_cluster_that_has_just_joined_is_not_called_unknown(
    run: Run, web: Cluster, command: str
) -> None:
    assert run(*join_args(web)).status == ExitCode.OK
    error = run(command, web.id).err
    assert f"No node of '{web.id}' has reported yet. After `join`, install the agent" in error
    assert "unknown" not in error.lower()


def test_join_tags_a_new_overlay_ip_but_creates_no_route(run: Run, mixed: Cluster) -> None:
    run(*join_args(mixed))
    register_nodes(mixed)
    table, since = mixed.world.overlays["vip"].tables[0], mixed.aws.journal.now()
    extra_args = ("--address", "10.99.0.11", "--resource", "vip2", "--route-table", table)
    assert (
        run("join", mixed.id, *extra_args, "-y", "--json").response["settings"]["resources"]
        == "eip vip vip2"
    )
    assert read_setup(mixed)["table0"]["route:10.99.0.11/32"].startswith(
        f"{mixed.id} resource=vip2"
    )
    assert list_writes(mixed.aws, since) == ["CreateTags"]


def test_join_warns_until_nodes_can_reach_aws_without_the_floating_ip(
    run: Run, web: Cluster
) -> None:
    (node,) = ec2(web).describe_instances(InstanceIds=[web.instance("n1")])["Reservations"]
    vpc, subnet = node["Instances"][0]["VpcId"], node["Instances"][0]["SubnetId"]
    (main,) = ec2(web).describe_route_tables(Filters=[{"Name": "vpc-id", "Values": [vpc]}])[
        "RouteTables"
    ]
    attached = [{"Name": "attachment.vpc-id", "Values": [vpc]}]
    (gateway,) = ec2(web).describe_internet_gateways(Filters=attached)["InternetGateways"]
    default = {"RouteTableId": main["RouteTableId"], "DestinationCidrBlock": "0.0.0.0/0"}
    ec2(web).create_route(**default, GatewayId=gateway["InternetGatewayId"])

    def check_connectivity() -> tuple[str, bool]:
        response = run(*join_args(web)).response
        return " ".join(response["warnings"]), response["settings"]["function_url"] != "none"

    assert "(n1) reaches AWS only through its public IPv4 address" in check_connectivity()[0]
    service = f"com.amazonaws.{web.aws.region}"
    tables = [main["RouteTableId"]]
    ec2(web).create_vpc_endpoint(VpcId=vpc, ServiceName=f"{service}.dynamodb", RouteTableIds=tables)
    assert "Add IPv6" in check_connectivity()[0]
    private = {"VpcEndpointType": "Interface", "PrivateDnsEnabled": True, "SubnetIds": [subnet]}
    ec2(web).create_vpc_endpoint(VpcId=vpc, ServiceName=f"{service}.events", **private)
    assert check_connectivity()[0].count("it has no VPC endpoint for ec2") == 2
    ec2(web).create_vpc_endpoint(VpcId=vpc, ServiceName=f"{service}.ec2", **private)
    assert check_connectivity() == ("", False)
    nat = ec2(web).create_nat_gateway(SubnetId=subnet)["NatGateway"]["NatGatewayId"]
    ec2(web).delete_route(**default)
    ec2(web).create_route(**default, NatGatewayId=nat)
    warnings, uses_function_url = check_connectivity()
    assert (warnings.count(nat), "Add IPv6" in warnings, uses_function_url) == (2, False, True)
    own = ec2(web).allocate_address()
    ec2(web).associate_address(AllocationId=own["AllocationId"], InstanceId=web.instance("n2"))
    assert f"(n2) loses its own Elastic IP {own['PublicIp']}" in check_connectivity()[0]


@pytest.mark.parametrize(
    ("interface", "route", "expected"),
    [
        ({"Ipv6Addresses": [{}]}, {"DestinationIpv6CidrBlock": "::/0"}, True),
        (
            {"Ipv6Addresses": [{}]},
            {"DestinationIpv6CidrBlock": "::/0", "State": "blackhole"},
            False,
        ),
        ({"Ipv6Addresses": []}, {"DestinationIpv6CidrBlock": "::/0"}, False),
        ({}, {"DestinationCidrBlock": "0.0.0.0/0", "TransitGatewayId": "tgw-1"}, True),
        ({}, {"DestinationCidrBlock": "0.0.0.0/0", "NatGatewayId": "nat-1"}, True),
        ({}, {"DestinationCidrBlock": "172.16.0.0/12", "NatGatewayId": "nat-1"}, False),
        (
            {"Association": {"PublicIp": "198.51.100.1", "IpOwnerId": "amazon"}},
            GATEWAY_ROUTE,
            False,
        ),
        ({"Association": {"PublicIp": "198.51.100.1", "IpOwnerId": "1234"}}, GATEWAY_ROUTE, True),
    ],
)
def test_internet_access_counts_only_routes_that_survive_a_move(
    interface: Any, route: Any, expected: bool
) -> None:
    node = {"NetworkInterfaces": [{"Attachment": {"DeviceIndex": 0}, **interface}]}
    assert _has_internet_access(node, {"Routes": [route]}, ["203.0.113.10"]) is expected


def test_install_command_verifies_the_download_cleans_up_and_expires(
    run: Run, web: Cluster
) -> None:
    result = run(*(arg for arg in join_args(web) if arg != "--json"))
    line, _, last = result.out.strip().splitlines()
    assert last.startswith("Paste the command above on i-")
    path, mode, settings = run_on_node(line).stdout.removeprefix("by sudo\n").split(" ", 2)
    assert (mode, Path(path).parent.exists()) == ("700", False)
    assert f"('cluster_id', '{web.id}')" in settings
    assert run_on_node(f"id() {{ echo 1000; }}\n{line}").stdout.startswith("by sudo\n/")
    web.aws.s3.clock_offset_seconds = 3601
    assert "403" in run_on_node(line).stderr
    web.aws.s3.clock_offset_seconds, objects = 0, web.aws.s3.buckets[BUCKET].objects
    objects.update(dict.fromkeys(objects, b"echo planted"))
    process = run_on_node(line)
    assert process.returncode != 0
    assert "planted" not in process.stdout


def test_installer_url_on_aws_is_regional_and_dual_stack(
    run: Run, web: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    original = installer.Account.call  # type: ignore[attr-defined]

    def call(account: Any, service: str, operation: str, **params: Any) -> Any:
        if operation == "get_object":  # This is the last call. Presigning the URL needs none.
            monkeypatch.delenv("AWS_ENDPOINT_URL")
        return original(account, service, operation, **params)

    monkeypatch.setattr("eip_arbiter_cli.provision.account.Account.call", call)
    link = urlsplit(run(*join_args(web)).response["line"].split('"')[3])
    assert (link.scheme, link.netloc) == (
        "https",
        f"{BUCKET}.s3.dualstack.eu-central-1.amazonaws.com",
    )
    assert "AWS4-HMAC-SHA256" in link.query


def test_join_uploads_nothing_to_a_bucket_of_another_account(
    run: Run, web: Cluster, tmp_path: Path
) -> None:
    web.aws.s3.buckets[BUCKET] = Bucket("999999999999")
    assert "another account owns the bucket" in run(*join_args(web)).err
    assert web.aws.s3.buckets[BUCKET] == Bucket("999999999999")
    saved = run(*join_args(web, "--save", str(tmp_path / "agent.sh"))).response
    assert "sudo sh agent.sh" in saved["message"]
    assert web.id in (tmp_path / "agent.sh").read_text()


USER_LIFECYCLE = (
    b"<LifecycleConfiguration><Rule><ID>logs</ID><Status>Enabled</Status>"
    b"<Filter><Prefix>logs/</Prefix></Filter><Expiration><Days>90</Days></Expiration>"
    b"</Rule></LifecycleConfiguration>"
)


@pytest.mark.parametrize(
    "contents",
    [
        {},
        {"objects": {"terraform.tfstate": b"state"}},
        {"lifecycle": USER_LIFECYCLE, "tags": {"team": "web"}},
    ],
    ids=["empty", "objects", "rules-and-tags"],
)
def test_join_changes_nothing_if_it_did_not_create_the_bucket(
    run: Run, web: Cluster, tmp_path: Path, contents: dict[str, Any]
) -> None:
    web.aws.s3.buckets[BUCKET] = Bucket(web.aws.account_id, **contents)
    before, since = copy.deepcopy(web.aws.s3.buckets), web.aws.journal.now()
    result = run(*join_args(web))
    assert web.aws.s3.buckets == before
    assert (result.status, list_writes(web.aws, since)) == (ExitCode.REFUSED, [])
    assert run(*join_args(web, "--save", str(tmp_path / "agent.sh"))).status == ExitCode.OK
    assert web.aws.s3.buckets == before


def test_join_leaves_a_bucket_alone_that_appears_after_the_plan(
    run: Run, web: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    def create_bucket(*_: Any, **__: Any) -> None:
        web.aws.s3.buckets[BUCKET] = Bucket(web.aws.account_id)

    monkeypatch.setattr("eip_arbiter_cli.terminal.options.Context.confirm", create_bucket)
    result = run(*join_args(web))
    assert web.aws.s3.buckets == {BUCKET: Bucket(web.aws.account_id)}
    assert result.status == ExitCode.REFUSED


def test_join_keeps_rules_and_objects_that_a_user_added_to_its_bucket(
    run: Run, web: Cluster
) -> None:
    run(*join_args(web))
    bucket = web.aws.s3.buckets[BUCKET]
    installers = set(bucket.objects)
    bucket.lifecycle, bucket.objects["notes.txt"] = USER_LIFECYCLE, b"keep"
    for _ in range(2):
        assert run(*join_args(web)).status == ExitCode.OK
        assert list_expiring_keys(web.aws) == installers
        first, _ours = read_lifecycle_rules(web.aws)
        assert first["ID"] == "logs"


def test_documented_s3_permissions_match_the_calls_of_join(run: Run, web: Cluster) -> None:
    since = web.aws.journal.now()
    run(*join_args(web))
    calls = web.aws.journal.calls(since=since, principal="operator")
    # IAM omits "Bucket" from the lifecycle actions, and tagging on creation needs TagResource.
    used = {c.operation.replace("BucketLifecycle", "Lifecycle") for c in calls if c.service == "s3"}
    docs = Path(__file__).parents[4] / "docs"
    documented = re.findall(r"`s3:(\w+)`", (docs / "deploy.md").read_text())
    assert set(documented) == used | {"TagResource"}


def test_join_installs_via_systems_manager_on_managed_nodes(
    run: Run, web: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    (n1, n2), shells = sorted(map(web.instance, web.world.nodes)), web.aws.ssm.shells
    shells |= {n1: run_on_node, n2: None}
    response = run(*join_args(web)).response
    assert (response["installed"], response["by_hand"]) == ([n1], [n2])
    assert run(*join_args(web, "--paste")).response["by_hand"] == [n1, n2]
    n2_scripts: list[str] = []
    shells |= {n1: lambda _: run_on_node("echo no space >&2; false"), n2: n2_scripts.append}  # type: ignore[dict-item]
    result = run(*join_args(web))
    assert (result.status, n2_scripts) == (ExitCode.PROBLEMS, [])
    assert "  | no space\n" in result.err
    monkeypatch.setattr(installer, "INSTALL_TIMEOUT_SECONDS", 0.1)
    shells[n1] = lambda _: run_on_node("sleep 5")
    assert run(*join_args(web)).status == ExitCode.TIMEOUT
    web.aws.faults.set("error", operation="SendCommand", code="AccessDeniedException", status=400)
    result = run(*join_args(web))
    assert result.response["by_hand"] == [n1, n2]
    assert "ssm:SendCommand" in result.err


@pytest.mark.parametrize(
    ("action", "code"),
    [("ec2:CreateTags", "UnauthorizedOperation"), ("iam:AttachRolePolicy", "AccessDenied")],
)
def test_join_error_names_the_missing_permission(
    run: Run, web: Cluster, action: str, code: str
) -> None:
    web.aws.faults.set("error", operation=action.partition(":")[2], code=code, status=403)
    result = run(*join_args(web))
    assert (result.status, result.response["message"]) == (5, f"Missing permission {action}")


def test_leave_is_refused_until_each_node_has_stopped_reporting(run: Run, web: Cluster) -> None:
    before = read_setup(join_and_settle(run, web))
    for report in (web.runs("n1"), web.stands_by("n2")):
        web.local.deliver(replace(report, next_report_within_ms=60_000))
    result = run("leave", web.id, "--yes")
    assert result.status == ExitCode.REFUSED
    assert "Run on n1, then on n2: sudo eip-agent setup --leave" in result.err
    stop_agents(web, "n1")
    result = run("leave", web.id, "--yes")
    assert (result.status, read_setup(web)) == (ExitCode.REFUSED, before)
    assert "Run on n2: sudo eip-agent setup --leave" in result.err
    stop_agents(web, "n2")
    assert run("leave", web.id).status == ExitCode.USAGE
    assert read_setup(web) == before
    assert run("leave", web.id, "--yes").status == ExitCode.OK
    assert read_setup(web) == {}


@pytest.mark.parametrize(("restored_on", "warns"), [("", True), ("n1", True), ("n2", False)])
def test_leave_refuses_unless_the_newest_report_shows_a_resource_agent(
    run: Run, web: Cluster, restored_on: str, warns: bool
) -> None:
    join_and_settle(run, web)
    for minutes_ago, node in ((6, "n1"), (5, "n2")):
        web.local.now_ms = int(time.time() * 1000) - minutes_ago * 60_000
        moved = ("eip",) if node == restored_on else ()
        web.local.deliver(replace(web.stands_by(node), externally_managed=moved))
    if warns:
        before = read_setup(web)
        assert (run("leave", web.id, "--yes").status, read_setup(web)) == (ExitCode.REFUSED, before)
    result = run("leave", web.id, "--yes", *["--allow-no-failover"][:warns])
    warning = f"WARNING: The last report showed no resource agent that moves {web.public_ip}."
    assert (result.status, warning in result.err) == (ExitCode.OK, warns)


def test_leave_removes_the_cluster_resolves_its_alerts_and_allows_rejoining(
    run: Run, web: Cluster
) -> None:
    local_reconciler, since = (
        LocalReconciler(join_and_settle(run, web).local, web),
        web.aws.journal.now(),
    )
    web.aws.invoke("Reconciler", {})
    stop_agents(web, "n1", "n2", has_left=False)
    for _ in range(3):
        local_reconciler.run_once(120)
    opened, table_id = list(local_reconciler.notifier.records), web.snapshot.table_id
    assert set(local_reconciler.notifier.kinds) == {PROBLEM_OPENED}
    assert web.id in run("list").out
    assert (
        run("leave", web.id, "--yes", "--allow-no-failover", "-m", "why not").status == ExitCode.OK
    )
    assert web.id not in run("list", "--json").out
    assert run("doctor", web.id).status == ExitCode.REFUSED
    assert "why not" in run("history", web.id, "--json").out
    assert run("leave", web.id).out.startswith(f"Nothing to remove for {web.id}.")
    for _ in range(3):
        local_reconciler.run_once(120)
    later = local_reconciler.notifier.records[len(opened) :]
    assert {(entry.detail_type, entry.detail["key"]) for entry in later} == {
        (PROBLEM_RESOLVED, entry.detail["key"]) for entry in opened
    }
    assert (
        local_reconciler.gauges[-1],
        local_reconciler.reconciler.fleet_store.list_cluster_ids(),
    ) == (
        HEALTHY_GAUGES,
        frozenset(),
    )
    assert run(*join_args(web)).status == ExitCode.OK
    web.local.deliver(web.runs("n1", pending_claims=("eip",)))
    assert (web.holder, web.address.decision.term) == ("n1", 1)
    assert web.snapshot.table_id != table_id, "the terms restart, so the table ID must change"
    assert [m for m in web.moves(since) if m.from_interface != m.to_interface] == []


def test_stale_ec2_tags_do_not_restore_a_cluster_after_leave(run: Run, web: Cluster) -> None:
    stop_agents(join_and_settle(run, web), "n1", "n2")
    assert web.call_api("leave")["outcome"] == "removed"
    web.aws.invoke("Reconciler", {})
    assert web.snapshot.is_empty


def test_leave_keeps_the_policy_and_tags_that_another_cluster_needs(
    run: Run, mixed: Cluster, new_cluster: NewCluster
) -> None:
    other, role = reset_setup(new_cluster(), f"role-of-{mixed.id}"), f"role-of-{mixed.id}"
    run(*join_args(mixed))
    run(*join_args(other))
    other_tags = [{"Key": "eip-arbiter:route:10.99.0.11/32", "Value": other.id}]
    ec2(mixed).create_tags(Resources=[mixed.world.overlays["vip"].tables[0]], Tags=other_tags)
    plan = run("leave", mixed.id, "--yes").err
    assert any(f"{other.instance(name)} ({name}) uses it" in plan for name in other.world.nodes)
    kept = {"routes": "yes", "route:10.99.0.11/32": other.id}
    assert read_setup(mixed) == {"table0": kept, "policy": True}
    run("leave", other.id, "--yes")
    assert (read_setup(mixed), has_policy(mixed, role)) == ({}, False)


def test_leave_does_not_untag_a_route_table_that_only_another_cluster_uses(
    run: Run, mixed: Cluster
) -> None:
    run(*join_args(mixed))
    table = mixed.world.overlays["vip"].tables[0]
    other_tags = {f"route:{VIP}/32": "other", "cluster": "other"}
    tags = [{"Key": f"eip-arbiter:{key}", "Value": value} for key, value in other_tags.items()]
    ec2(mixed).create_tags(Resources=[table], Tags=tags)
    run("leave", mixed.id, "--yes")
    assert read_setup(mixed) == {"table0": {"routes": "yes", **other_tags}}


def test_join_suggests_setup_only_until_the_cluster_is_set_up(run: Run, web: Cluster) -> None:
    assert "eip-agent setup" in run(*join_args(web, "--paste")).response["message"]
    web.settle_on_n1()
    web.confirm_members()
    upgrade = run("join", web.id, "--yes", "--paste")
    assert (upgrade.status, "eip-agent setup" in upgrade.out) == (0, False)
