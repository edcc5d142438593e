"""`join` and `leave` at the embedded AWS. S3, Systems Manager and the nodes are fakes."""

from __future__ import annotations

import copy
import functools
import itertools
import re
import subprocess
import threading
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest
from botocore.client import BaseClient
from botocore.loaders import create_loader
from eip_arbiter.arbitration.notifications import PROBLEM_OPENED, PROBLEM_RESOLVED
from eip_arbiter_cli import installer
from eip_arbiter_cli.account import _has_internet_access
from eip_arbiter_cli.client import ExitCode
from integration.cli.conftest import Run
from integration.conftest import NewCluster, moving_routes
from support.cluster_driver import Cluster
from support.local_reconciler import CALM, Watched

from lab.embedded.buckets import Bucket
from lab.embedded.cloud import EmbeddedAws
from release import deploy

LOADER = functools.cache(create_loader)
"""Each run would read AWS's models again."""
BY_GATEWAY = {"DestinationCidrBlock": "0.0.0.0/0", "GatewayId": "igw-1"}
VIP = "10.99.0.10"
BUCKET = "eip-arbiter-installer-123456789012-eu-central-1"
WRITES = ("Create", "Delete", "Modify", "Attach", "Detach", "Associate", "Disassociate", "Replace")


@pytest.fixture(autouse=True)
def fake_installer(monkeypatch: pytest.MonkeyPatch, aws: EmbeddedAws) -> None:
    """It says where it lies and what it would set; test_way_in.py has the real one."""
    script = 'echo "$0 $(stat -c %a "$(dirname "$0")") {}"\n'
    monkeypatch.setattr(
        installer, "build_installer", lambda s: script.format(sorted(s.items())).encode()
    )
    monkeypatch.setattr(installer, "POLL_INTERVAL_SECONDS", 0.01)
    # The arbiter that moves routes is in this process: see `moving_routes`.
    monkeypatch.setitem(aws.stack.parameters, "EnableOverlayIps", "true")
    monkeypatch.setattr("botocore.session.create_loader", LOADER)
    aws.s3.buckets.clear()
    aws.s3.ahead_seconds = 0


def bare(cluster: Cluster, role: str = "") -> Cluster:
    cluster.world.strip(role or f"role-of-{cluster.id}")
    return cluster


@pytest.fixture
def web(cluster: Cluster) -> Cluster:
    cluster.world.associate("n1")
    return bare(cluster)


@pytest.fixture
def both(new_cluster: NewCluster) -> Cluster:
    """With an Elastic IP and an overlay address in three tables, both on n1."""
    cluster = new_cluster(overlays={"vip": VIP})
    cluster.world.associate("n1")
    checks = {"NetworkInterfaceId": cluster.world.nodes["n2"].interface_id}
    ec2(cluster).modify_network_interface_attribute(**checks, SourceDestCheck={"Value": True})
    return bare(cluster)


def ec2(cluster: Cluster) -> Any:
    return cluster.aws.client("ec2", "lab")


def whole(cluster: Cluster, *more: str) -> list[str]:
    """The first `join` of a cluster."""
    addresses = [a.public_ip for a in cluster.world.addresses.values()]
    addresses += [overlay.ip for overlay in cluster.world.overlays.values()]
    typed = [f"--address={address}" for address in addresses]
    typed += [f"--node={node.instance_id}" for node in cluster.world.nodes.values()]
    return ["join", cluster.id, *typed, "--yes", "--json", *more]


def facts(cluster: Cluster) -> dict[str, Any]:
    """What EC2 and IAM have of ours, by the lab's names."""
    world = cluster.world
    names = {address.allocation_id: address.resource for address in world.addresses.values()}
    names |= {t: f"table{n}" for o in world.overlays.values() for n, t in enumerate(o.tables)}
    for node in world.nodes.values():
        names |= {node.instance_id: node.name, node.interface_id: f"{node.name}-interface"}
    found: dict[str, Any] = {}
    for tag in ec2(cluster).describe_tags()["Tags"]:
        if tag["ResourceId"] in names and tag["Key"].startswith("eip-arbiter:"):
            key = tag["Key"].removeprefix("eip-arbiter:")
            found.setdefault(names[tag["ResourceId"]], {})[key] = tag["Value"]
    return found | ({"policy": True} if has_policy(cluster, f"role-of-{cluster.id}") else {})


def has_policy(cluster: Cluster, role: str) -> bool:
    found = cluster.aws.client("iam", "lab").list_attached_role_policies(RoleName=role)
    return cluster.aws.outputs["NodePolicyArn"] in [
        p["PolicyArn"] for p in found["AttachedPolicies"]
    ]


def joined(cluster: Cluster) -> dict[str, Any]:
    """The facts of `both` after its join."""
    ours = {"cluster": cluster.id}
    table = {"routes": "yes", f"route:{VIP}/32": f"{cluster.id} resource=vip stack=eip-arbiter"}
    return {
        **dict.fromkeys(("n1", "n2", "n1-interface", "n2-interface"), ours),
        **dict.fromkeys(("table0", "table1", "table2"), table),
        "eip": {**ours, "resource": "eip", "stack": "eip-arbiter"},
        "policy": True,
    }


def writes(aws: EmbeddedAws, since: float) -> list[str]:
    calls = aws.journal.calls(since=since, principal="operator")
    return [call.operation for call in calls if call.operation.startswith(WRITES)]


def moved(aws: EmbeddedAws, since: float) -> list[Any]:
    entries: list[Any] = [*aws.journal.moves(), *aws.journal.reroutes()]
    return [each for each in entries if each.at >= since]


def shell(script: str) -> subprocess.CompletedProcess[str]:
    """A fake node. Its sudo only runs the command."""
    command = ["bash", "-c", f'sudo() {{ echo "by sudo"; "$@"; }}\n{script}']
    return subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)


def test_it_tags_what_is_there_and_the_arbiter_moves_nothing(run: Run, both: Cluster) -> None:
    since = both.aws.journal.now()
    ran = run(*whole(both))
    assert ran.status == ExitCode.OK, ran.err
    assert facts(both) == joined(both)
    assert ran.answer["settings"]["resources"] == "eip vip"
    assert ran.answer["message"].endswith(f"Then run here: eip-arbiter doctor {both.id}")
    moving_routes(both.aws, both.local)
    runs = both.runs("n1")
    resources = dict.fromkeys(("eip", "vip"), runs.resources["eip"])
    both.local.hear(replace(runs, resources=resources, awaiting=("eip", "vip")))
    both.local.hear(both.stands_by("n2"))
    assert {a.holder for a in both.snapshot.addresses.values()} == {both.instance("n1")}
    assert both.snapshot.nodes[both.instance("n2")].source_dest_check_off
    assert [m for m in moved(both.aws, since) if m.from_interface != m.to_interface] == []


def test_repeated_it_changes_nothing_and_needs_only_the_name(run: Run, both: Cluster) -> None:
    first, since = run(*whole(both)).answer, both.aws.journal.now()
    for again in (whole(both), ["join", both.id, "--yes", "--json"]):
        answer = run(*again).answer
        assert (answer["changes"], answer["sha256"]) == ([], first["sha256"])
    assert writes(both.aws, since) == []


def test_without_a_yes_it_only_shows(run: Run, web: Cluster) -> None:
    since = web.aws.journal.now()
    ran = run(*(word for word in whole(web) if word != "--yes"))
    assert ran.status == ExitCode.USAGE
    assert f"attach the stack's node policy to the role role-of-{web.id}" in ran.err
    assert f"tag the Elastic IP {web.public_ip}: eip-arbiter:cluster={web.id}" in ran.err
    assert (writes(web.aws, since), web.aws.s3.buckets) == ([], {})


def read_lifecycle_rules(aws: EmbeddedAws) -> list[dict[str, Any]]:
    return list(aws.client("s3", "lab").get_bucket_lifecycle_configuration(Bucket=BUCKET)["Rules"])


def list_expiring_keys(aws: EmbeddedAws) -> set[str]:
    """Return the keys that S3 deletes after one day."""
    prefixes = tuple(
        rule["Filter"]["Prefix"]
        for rule in read_lifecycle_rules(aws)
        if rule["Status"] == "Enabled" and rule["Expiration"] == {"Days": 1}
    )
    return {key for key in aws.s3.buckets[BUCKET].objects if key.startswith(prefixes)}


def assert_installers_expire(aws: EmbeddedAws) -> None:
    assert list_expiring_keys(aws) == set(aws.s3.buckets[BUCKET].objects) != set()


class Killed(BaseException):
    """The process ends here."""


def killed_after(number: int, command: Callable[[], object]) -> bool:
    """Ends the command after so many calls that change something, if it makes that many."""
    real, done = BaseClient._make_api_call, itertools.count(1)  # type: ignore[attr-defined] # noqa: SLF001

    def call(client: Any, operation: str, asked: Any) -> Any:
        answer = real(client, operation, asked)
        is_ours = threading.current_thread() is threading.main_thread()
        if (
            is_ours
            and not operation.startswith(("Describe", "Get", "List"))
            and next(done) == number
        ):
            raise Killed
        return answer

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(BaseClient, "_make_api_call", call)
        try:
            command()
        except Killed:
            return True
    return False


@pytest.mark.timeout(300)
def test_killed_after_each_change_it_is_simply_run_again(run: Run, both: Cluster) -> None:
    aws, since = both.aws, both.aws.journal.now()
    aws.ssm.shells |= dict.fromkeys(map(both.instance, both.world.nodes), shell)
    checks = {"NetworkInterfaceId": both.world.nodes["n2"].interface_id}
    for number in itertools.count(1):
        if not killed_after(number, lambda: run(*whole(both))):
            break
        if BUCKET in aws.s3.buckets and aws.s3.buckets[BUCKET].objects:
            assert_installers_expire(aws)
        assert len(run(*whole(both)).answer["installed"]) == 2
        assert facts(both) == joined(both)
        assert_installers_expire(aws)
        del aws.s3.buckets[BUCKET]
        assert run("leave", both.id, "--yes").status == ExitCode.OK
        ec2(both).modify_network_interface_attribute(**checks, SourceDestCheck={"Value": True})
    assert number == 14, "policy, 4 + 2 tags, source/destination check, 3 of S3, 2 commands"
    assert moved(aws, since) == []


def test_a_new_node_and_a_new_name_come_later(run: Run, new_cluster: NewCluster) -> None:
    three = bare(new_cluster(3))
    run(*(word for word in whole(three) if three.instance("n3") not in word))
    assert "n3" not in facts(three)
    answer = run("join", three.id, "--node", three.instance("n3"), "--yes", "--json").answer
    assert (len(answer["changes"]), len(answer["by_hand"])) == (2, 3)
    allocation = three.world.addresses["eip"].allocation_id
    ran = run("join", three.id, "--address", allocation, "--resource", "other", "--yes", "--json")
    assert facts(three)["eip"]["resource"] == ran.answer["settings"]["resources"] == "other"
    assert run(*whole(three)).answer["changes"] == [], "the default does not rename it back"


def test_an_address_stays_on_its_secondary_private_address(
    run: Run, new_cluster: NewCluster
) -> None:
    two = new_cluster(resources=("first", "eip"))
    two.world.associate("n1", "eip")
    first = bare(two).world.addresses["first"].public_ip
    run(*(word for word in whole(two) if word != f"--address={first}"))
    assert facts(two)["eip"]["private-ip-index"] == "1"
    assert "would both be the resource eip" in run("join", two.id, "--address", first, "-y").err


def test_an_address_stays_on_its_second_interface(run: Run, web: Cluster) -> None:
    made = {}
    for name in web.world.nodes:
        (node,) = ec2(web).describe_instances(InstanceIds=[web.instance(name)])["Reservations"]
        new = ec2(web).create_network_interface(SubnetId=node["Instances"][0]["SubnetId"])
        made[name] = new["NetworkInterface"]["NetworkInterfaceId"]
        place = {"NetworkInterfaceId": made[name], "InstanceId": web.instance(name)}
        ec2(web).attach_network_interface(**place, DeviceIndex=1)
    address = {"AllocationId": web.world.addresses["eip"].allocation_id}
    ec2(web).associate_address(**address, NetworkInterfaceId=made["n1"], AllowReassociation=True)
    assert run(*whole(web)).status == ExitCode.OK
    assert {name: facts(web)[name]["interface"] for name in made} == made


def test_what_is_in_the_way_is_named_before_any_change(
    run: Run, both: Cluster, new_cluster: NewCluster
) -> None:
    other, since = new_cluster(), both.aws.journal.now()
    n1, n2, ip = both.instance("n1"), both.instance("n2"), both.public_ip
    nodes, tables = ("--node", n1, "--node", n2), both.world.overlays["vip"].tables

    def refusal(*arguments: str) -> str:
        ran = run("join", both.id, *arguments, "--yes")
        assert (ran.status, writes(both.aws, since)) == (ExitCode.REFUSED, [])
        return ran.err

    interface = both.world.nodes["n1"].interface_id
    assert f"{ip} is in use on {interface} of {n1}" in refusal("--node", n2, "--address", ip)
    assert f"is in use on {interface} via rtb-" in refusal("--node", n2, "--address", VIP)
    assert f"eip-arbiter leave {other.id}" in refusal("--node", other.instance("n1"))
    assert f"eip-arbiter leave {other.id}" in refusal(*nodes, "--address", other.public_ip)
    assert "i-0123456789abcdef0 is terminated, or" in refusal("--node", "i-0123456789abcdef0")
    assert "--node INSTANCE-ID" in refusal("--address", ip)
    assert "--address ADDRESS" in refusal(*nodes)
    assert "add --route-table" in refusal(*nodes, "--address", "10.99.0.11")
    assert "a single IP address" in refusal(*nodes, "--address", "10.99.0.0/24")
    assert "VPC's range" in refusal(*nodes, "--address", "10.0.9.9", "--route-table", tables[0])
    with pytest.MonkeyPatch.context() as patch:
        patch.setitem(both.aws.stack.parameters, "EnableOverlayIps", "false")
        assert "EnableOverlayIps=true" in refusal(*nodes, "--address", VIP)
    route = {"RouteTableId": tables[0], "DestinationCidrBlock": f"{VIP}/32"}
    ec2(both).replace_route(**route, NetworkInterfaceId=both.world.nodes["n2"].interface_id)
    assert "is routed to several nodes" in refusal(*nodes, "--address", VIP)
    stack = [{"Key": "eip-arbiter:stack", "Value": "old"}]
    ec2(both).create_tags(Resources=[both.world.addresses["eip"].allocation_id], Tags=stack)
    assert "--stack old" in refusal(*nodes, "--address", ip)
    ec2(both).modify_instance_metadata_options(InstanceId=n1, HttpEndpoint="disabled")
    assert "--http-endpoint enabled" in refusal(*nodes, "--address", ip)
    other.world.tag("n1", "eip-arbiter:cluster", None)
    no_role = refusal("--node", other.instance("n1"), "--address", ip)
    assert f"associate-iam-instance-profile --instance-id {other.instance('n1')}" in no_role


def test_a_new_overlay_address_gets_tags_and_no_route(run: Run, both: Cluster) -> None:
    run(*whole(both))
    table, since = both.world.overlays["vip"].tables[0], both.aws.journal.now()
    more = ("--address", "10.99.0.11", "--resource", "vip2", "--route-table", table)
    assert (
        run("join", both.id, *more, "-y", "--json").answer["settings"]["resources"]
        == "eip vip vip2"
    )
    assert facts(both)["table0"]["route:10.99.0.11/32"].startswith(f"{both.id} resource=vip2")
    assert writes(both.aws, since) == ["CreateTags"]


def test_it_warns_until_the_nodes_have_a_way_without_the_address(run: Run, web: Cluster) -> None:
    (node,) = ec2(web).describe_instances(InstanceIds=[web.instance("n1")])["Reservations"]
    vpc, subnet = node["Instances"][0]["VpcId"], node["Instances"][0]["SubnetId"]
    (main,) = ec2(web).describe_route_tables(Filters=[{"Name": "vpc-id", "Values": [vpc]}])[
        "RouteTables"
    ]
    attached = [{"Name": "attachment.vpc-id", "Values": [vpc]}]
    (gateway,) = ec2(web).describe_internet_gateways(Filters=attached)["InternetGateways"]
    default = {"RouteTableId": main["RouteTableId"], "DestinationCidrBlock": "0.0.0.0/0"}
    ec2(web).create_route(**default, GatewayId=gateway["InternetGatewayId"])

    def way() -> tuple[str, bool]:
        answer = run(*whole(web)).answer
        return " ".join(answer["warnings"]), answer["settings"]["function_url"] != "none"

    assert "(n1) reaches AWS only through its public IPv4 address" in way()[0]
    service = f"com.amazonaws.{web.aws.region}"
    tables = [main["RouteTableId"]]
    ec2(web).create_vpc_endpoint(VpcId=vpc, ServiceName=f"{service}.dynamodb", RouteTableIds=tables)
    assert "Add IPv6" in way()[0]
    private = {"VpcEndpointType": "Interface", "PrivateDnsEnabled": True, "SubnetIds": [subnet]}
    ec2(web).create_vpc_endpoint(VpcId=vpc, ServiceName=f"{service}.events", **private)
    assert way() == ("", False)
    nat = ec2(web).create_nat_gateway(SubnetId=subnet)["NatGateway"]["NatGatewayId"]
    ec2(web).delete_route(**default)
    ec2(web).create_route(**default, NatGatewayId=nat)
    assert way() == ("", True)
    own = ec2(web).allocate_address()
    ec2(web).associate_address(AllocationId=own["AllocationId"], InstanceId=web.instance("n2"))
    assert f"(n2) loses its own Elastic IP {own['PublicIp']}" in way()[0]


@pytest.mark.parametrize(
    ("interface", "route", "works"),
    [
        ({"Ipv6Addresses": [{}]}, {"DestinationIpv6CidrBlock": "::/0"}, True),
        (
            {"Ipv6Addresses": [{}]},
            {"DestinationIpv6CidrBlock": "::/0", "State": "blackhole"},
            False,
        ),
        ({"Ipv6Addresses": []}, {"DestinationIpv6CidrBlock": "::/0"}, False),
        ({}, {"DestinationCidrBlock": "0.0.0.0/0", "TransitGatewayId": "tgw-1"}, True),
        ({"Association": {"PublicIp": "198.51.100.1", "IpOwnerId": "amazon"}}, BY_GATEWAY, False),
        ({"Association": {"PublicIp": "198.51.100.1", "IpOwnerId": "1234"}}, BY_GATEWAY, True),
    ],
)
def test_which_ways_outlast_a_move(interface: Any, route: Any, works: bool) -> None:
    node = {"NetworkInterfaces": [{"Attachment": {"DeviceIndex": 0}, **interface}]}
    assert _has_internet_access(node, {"Routes": [route]}, ["203.0.113.10"]) is works


def test_the_line_runs_only_the_file_that_was_meant_and_ends(run: Run, web: Cluster) -> None:
    ran = run(*(word for word in whole(web) if word != "--json"))
    line, _, last = ran.out.strip().splitlines()
    assert last.startswith("Within an hour, paste the command above on i-")
    path, mode, settings = shell(line).stdout.removeprefix("by sudo\n").split(" ", 2)
    assert (mode, Path(path).parent.exists()) == ("700", False)
    assert f"('cluster_id', '{web.id}')" in settings
    assert shell(f"id() {{ echo 1000; }}\n{line}").stdout.startswith("by sudo\n/")
    web.aws.s3.ahead_seconds = 3601
    assert "403" in shell(line).stderr
    web.aws.s3.ahead_seconds, objects = 0, web.aws.s3.buckets[BUCKET].objects
    objects.update(dict.fromkeys(objects, b"echo planted"))
    done = shell(line)
    assert done.returncode != 0
    assert "planted" not in done.stdout


def test_at_aws_the_link_is_regional_and_has_ipv6(
    run: Run, web: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    real = installer.Account.call  # type: ignore[attr-defined]

    def call(account: Any, service: str, operation: str, **asked: Any) -> Any:
        if operation == "get_object":  # the last call: the link is signed without one
            monkeypatch.delenv("AWS_ENDPOINT_URL")
        return real(account, service, operation, **asked)

    monkeypatch.setattr("eip_arbiter_cli.account.Account.call", call)
    link = urlsplit(run(*whole(web)).answer["line"].split('"')[3])
    assert (link.scheme, link.netloc) == (
        "https",
        f"{BUCKET}.s3.dualstack.eu-central-1.amazonaws.com",
    )
    assert "AWS4-HMAC-SHA256" in link.query


def test_a_strangers_bucket_gets_nothing(run: Run, web: Cluster, tmp_path: Path) -> None:
    web.aws.s3.buckets[BUCKET] = Bucket("999999999999")
    assert "another account owns the bucket" in run(*whole(web)).err
    assert web.aws.s3.buckets[BUCKET] == Bucket("999999999999")
    saved = run(*whole(web, "--save", str(tmp_path / "agent.sh"))).answer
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
    ran = run(*whole(web))
    assert web.aws.s3.buckets == before
    assert (ran.status, writes(web.aws, since)) == (ExitCode.REFUSED, [])
    assert run(*whole(web, "--save", str(tmp_path / "agent.sh"))).status == ExitCode.OK
    assert web.aws.s3.buckets == before


def test_join_leaves_a_bucket_alone_that_appears_after_the_plan(
    run: Run, web: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    def create_bucket(*_: Any, **__: Any) -> None:
        web.aws.s3.buckets[BUCKET] = Bucket(web.aws.account_id)

    monkeypatch.setattr("eip_arbiter_cli.options.Context.confirm", create_bucket)
    ran = run(*whole(web))
    assert web.aws.s3.buckets == {BUCKET: Bucket(web.aws.account_id)}
    assert ran.status == ExitCode.REFUSED


def test_join_keeps_rules_and_objects_that_a_user_added_to_its_bucket(
    run: Run, web: Cluster
) -> None:
    run(*whole(web))
    bucket = web.aws.s3.buckets[BUCKET]
    installers = set(bucket.objects)
    bucket.lifecycle, bucket.objects["notes.txt"] = USER_LIFECYCLE, b"keep"
    for _ in range(2):
        assert run(*whole(web)).status == ExitCode.OK
        assert list_expiring_keys(web.aws) == installers
        first, _ours = read_lifecycle_rules(web.aws)
        assert first["ID"] == "logs"


def test_documented_s3_permissions_match_the_calls_of_join(run: Run, web: Cluster) -> None:
    since = web.aws.journal.now()
    run(*whole(web))
    calls = web.aws.journal.calls(since=since, principal="operator")
    # IAM omits "Bucket" from the lifecycle actions, and tagging on creation needs TagResource.
    used = {c.operation.replace("BucketLifecycle", "Lifecycle") for c in calls if c.service == "s3"}
    docs = Path(__file__).parents[3] / "docs"
    for page, pattern in (("command.md", r"(?m)^\| `s3`.*"), ("getting-started.md", r"`s3:\w+`")):
        text = " ".join(re.findall(pattern, (docs / page).read_text()))
        assert set(re.findall(r"([A-Z]\w+)`", text)) == used | {"TagResource"}


def test_systems_manager_installs_where_it_can(
    run: Run, web: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    (n1, n2), shells = sorted(map(web.instance, web.world.nodes)), web.aws.ssm.shells
    shells |= {n1: shell, n2: None}
    answer = run(*whole(web)).answer
    assert (answer["installed"], answer["by_hand"]) == ([n1], [n2])
    assert run(*whole(web, "--paste")).answer["by_hand"] == [n1, n2]
    spared: list[str] = []
    shells |= {n1: lambda _: shell("echo no space >&2; false"), n2: spared.append}  # type: ignore[dict-item]
    ran = run(*whole(web))
    assert (ran.status, spared) == (ExitCode.PROBLEMS, [])
    assert "  | no space\n" in ran.err
    monkeypatch.setattr(installer, "INSTALL_TIMEOUT_SECONDS", 0.1)
    shells[n1] = lambda _: shell("sleep 5")
    assert run(*whole(web)).status == ExitCode.TIMEOUT
    web.aws.faults.set("error", operation="SendCommand", code="AccessDeniedException", status=400)
    ran = run(*whole(web))
    assert ran.answer["by_hand"] == [n1, n2]
    assert "ssm:SendCommand" in ran.err


@pytest.mark.parametrize(
    ("action", "code"),
    [("ec2:CreateTags", "UnauthorizedOperation"), ("iam:AttachRolePolicy", "AccessDenied")],
)
def test_a_missing_permission_is_named(run: Run, web: Cluster, action: str, code: str) -> None:
    web.aws.faults.set("error", operation=action.partition(":")[2], code=code, status=403)
    ran = run(*whole(web))
    assert (ran.status, ran.answer["message"]) == (5, f"Missing permission {action}")


def in_use(run: Run, cluster: Cluster) -> Cluster:
    assert run(*whole(cluster)).status == ExitCode.OK
    cluster.settle_on_n1()
    return cluster


def says_it_left(cluster: Cluster, *nodes: str) -> None:
    for node in nodes:
        cluster.local.hear(replace(cluster.stands_by(node, cause="shutdown"), left=True))


def named_by_remove(aws: EmbeddedAws) -> list[str]:
    target = deploy.Target("eip-arbiter", aws.region, aws.client)
    return deploy._clusters(target, aws.outputs["TableName"]) or []  # noqa: SLF001


def test_leave_waits_for_each_node_and_silence_is_no_word(run: Run, web: Cluster) -> None:
    before = facts(in_use(run, web))
    ran = run("leave", web.id, "--yes", "--gone", "n1", "--gone", "n2")
    assert ran.status == ExitCode.REFUSED
    assert "Run on n1, then on n2: sudo eip-agent setup --leave" in ran.err
    web.local.now_ms -= 600_000
    says_it_left(web, "n1")
    web.local.hear(web.stands_by("n2", cause="shutdown"))
    ran = run("leave", web.id, "--yes")
    assert (ran.status, facts(web)) == (ExitCode.REFUSED, before)
    assert ran.err.rstrip().endswith("add: --gone n2")
    assert run("leave", web.id, "--gone", "n2").status == ExitCode.USAGE
    assert facts(web) == before
    assert run("leave", web.id, "--yes", "--gone", "n2").status == ExitCode.OK
    assert facts(web) == {}


def test_after_leave_nothing_is_left_and_it_can_join_again(run: Run, web: Cluster) -> None:
    watched, since = Watched(in_use(run, web).local, web), web.aws.journal.now()
    web.aws.invoke("Reconciler", {})
    says_it_left(web, "n1", "n2")
    for _ in range(3):
        watched.look(120)
    opened, table_id = list(watched.heard.said), web.snapshot.table_id
    assert set(watched.heard.kinds) == {PROBLEM_OPENED}
    web.operate("pause", minutes=60)
    assert web.id in run("list").out
    assert web.id in named_by_remove(web.aws)
    assert run("leave", web.id, "--yes", "-m", "why not").status == ExitCode.OK
    assert web.id not in run("list", "--json").out
    assert web.id not in named_by_remove(web.aws)
    assert run("doctor", web.id).status == ExitCode.REFUSED
    assert "why not" in run("history", web.id, "--json").out
    assert run("leave", web.id).out.startswith(f"Nothing to remove for {web.id}.")
    for _ in range(3):
        watched.look(120)
    later = watched.heard.said[len(opened) :]
    assert {(each.detail_type, each.detail["key"]) for each in later} == {
        (PROBLEM_RESOLVED, each.detail["key"]) for each in opened
    }
    assert (watched.gauges[-1], watched.watch.fleet_store.list_cluster_ids()) == (CALM, frozenset())
    assert run(*whole(web)).status == ExitCode.OK
    web.local.hear(web.runs("n1", awaiting=("eip",)))
    assert (web.holder, web.address.term, web.snapshot.paused_until_ms) == ("n1", 1, 0)
    assert web.snapshot.table_id != table_id, "its terms begin again"
    assert [m for m in web.moves(since) if m.from_interface != m.to_interface] == []


def test_tags_that_ec2_shows_late_do_not_bring_it_back(run: Run, web: Cluster) -> None:
    says_it_left(in_use(run, web), "n1", "n2")
    assert web.operate("leave")["outcome"] == "removed"
    web.aws.invoke("Reconciler", {})
    assert web.snapshot.is_empty


@pytest.mark.timeout(300)
def test_leave_killed_after_each_change_is_simply_run_again(run: Run, both: Cluster) -> None:
    since = both.aws.journal.now()
    for number in itertools.count(1):
        run(*whole(both))
        both.local.wait(600)
        says_it_left(both, "n1", "n2")
        was_killed = killed_after(number, lambda: run("leave", both.id, "--yes"))
        assert run("leave", both.id, "--yes").status == ExitCode.OK
        assert (facts(both), both.snapshot.is_empty) == ({}, True)
        if not was_killed:
            break
    assert number == 11, "2 requests, the Elastic IP, 3 tables, policy, 2 interfaces, instances"
    assert moved(both.aws, since) == []


def test_leave_keeps_what_another_cluster_needs(
    run: Run, both: Cluster, new_cluster: NewCluster
) -> None:
    other, role = bare(new_cluster(), f"role-of-{both.id}"), f"role-of-{both.id}"
    run(*whole(both))
    run(*whole(other))
    theirs = [{"Key": "eip-arbiter:route:10.99.0.11/32", "Value": other.id}]
    ec2(both).create_tags(Resources=[both.world.overlays["vip"].tables[0]], Tags=theirs)
    assert f"cluster {other.id} uses it" in run("leave", both.id, "--yes").err
    kept = {"routes": "yes", "route:10.99.0.11/32": other.id}
    assert facts(both) == {"table0": kept, "policy": True}
    run("leave", other.id, "--yes")
    assert (facts(both), has_policy(both, role)) == ({}, False)
