"""Input at each limit works, and `join` refuses input past a limit before its first change."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

import pytest
from eip_arbiter_cli.client.errors import ExitCode
from eip_arbiter_cli.provision import installer, waiting
from eip_contract.report import NodeReport
from eip_contract.service import ServiceInstance, ServiceReport, ServiceState

from tests import ROOT
from tests.support import builders, stack_fixtures
from tests.support.cli_fixtures import Run
from tests.support.cluster_driver import Cluster
from tests.support.local_reconciler import LocalReconciler
from tests.support.stack_fixtures import NewCluster, enable_overlay_ips
from tools.lab.emulator.assumptions import INSTANT
from tools.lab.emulator.cloud import AwsEmulator

pytestmark = pytest.mark.slow

STACK = "s" * 128
"""The longest name that CloudFormation accepts. Only such a name can fill a tag's value."""
RESOURCES = [f"{number:r>64}" for number in range(9)]
READS = ("Describe", "Get", "List", "Head", "Invoke")


@pytest.fixture(scope="module")
def module_aws(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AwsEmulator]:
    with AwsEmulator(
        ROOT / "template.yaml",
        work_dir=tmp_path_factory.mktemp("aws"),
        stack_name=STACK,
        latencies=INSTANT,
        minute_seconds=0,
    ) as aws:
        yield aws


@pytest.fixture
def join(run: Run, aws: AwsEmulator, monkeypatch: pytest.MonkeyPatch, tmp_path: Any) -> Run:
    """Return a function that runs `join`, which saves an empty installer and waits for nothing."""
    monkeypatch.setenv("EIP_ARBITER_STACK", STACK)
    monkeypatch.setitem(aws.stack.parameters, "EnableOverlayIps", "true")
    monkeypatch.setattr(installer, "build_installer", lambda _: b"")
    monkeypatch.setattr(waiting, "wait_for_tags", lambda *_, **__: None)
    return lambda *arguments: run("join", *arguments, "--yes", f"--save={tmp_path / 'installer'}")


def prepare(cluster: Cluster, nodes: int = 99, ips: int = 99) -> list[str]:
    """Remove the cluster's tags, and return the arguments that join its first nodes and IPs."""
    world = cluster.world
    world.make_unmanaged(f"role-{world.nodes['n1'].instance_id}")
    addresses = {name: each.public_ip for name, each in world.addresses.items()}
    addresses |= {name: each.ip for name, each in world.overlays.items()}
    arguments = [f"--node={node.instance_id}" for node in world.nodes.values()][:nodes]
    for name, ip in list(addresses.items())[:ips]:
        arguments += [f"--address={ip}", f"--resource={name}"]
    return [cluster.id, *arguments]


def assert_refused(join: Run, aws: AwsEmulator, arguments: list[str], message: str) -> None:
    since = aws.journal.now()
    for option in ([], ["--dry-run"]):
        result = join(*arguments, *option)
        assert result.status in (ExitCode.REFUSED, ExitCode.USAGE), result
        assert message in " ".join(result.err.split())
    calls = aws.journal.calls(since=since, principal="operator")
    assert [call.operation for call in calls if not call.operation.startswith(READS)] == []
    assert aws.journal.calls(since=since, principal="Api", operation="Update*") == []


def assert_joins(join: Run, arguments: list[str]) -> None:
    result = join(*arguments)
    assert result.status == ExitCode.OK, result.err


def get_name(node: str) -> str:
    return f"{node:x<64}" if node else ""


def build_report(cluster: Cluster, node: str, active: str, lost: str = "") -> NodeReport:
    """Build a report with the longest names. `active` runs all of the first eight resources."""
    members = [each for each in cluster.world.nodes if each != lost]
    followed, is_active = list(cluster.world.addresses)[:8], node == active
    service = ServiceReport(
        (ServiceInstance(get_name(active), ServiceState.RUNNING),),
        (get_name(active),),
        tuple(f"{number:p>120}" for number in range(16)) if is_active else (),
    )
    changes = {"state": "started" if is_active else "stopped", "service": service}
    return replace(
        cluster.report(node, next_report_within_ms=60_000),
        node_name=get_name(node),
        members=tuple(map(get_name, members))[:16],
        peers=tuple(cluster.instance(each) for each in members if each != node)[:16],
        resources=dict.fromkeys(followed, builders.resource(0, changes, for_ms=60_000)),
        suspects={get_name(lost): 60_000} if lost else {},
        pending_claims=tuple(followed) if is_active and lost else (),
    )


def report_all(cluster: Cluster, count: int = 99) -> None:
    for node in [*list(cluster.world.nodes)[:count], "n1"]:
        cluster.local.deliver(build_report(cluster, node, "n1"), 0)


def read_locations(cluster: Cluster) -> set[str]:
    ids = [each.allocation_id for each in cluster.world.addresses.values()]
    addresses = cluster.aws.client("ec2", "lab").describe_addresses(AllocationIds=ids)["Addresses"]
    return {each.get("NetworkInterfaceId", "") for each in addresses}


@pytest.mark.timeout(600)
def test_largest_cluster_with_the_longest_names_joins_is_ok_and_fails_over(
    join: Run, run: Run, new_cluster: NewCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(stack_fixtures, "choose_cluster_id", lambda _: "c" * 64)
    cluster = new_cluster(16, resources=RESOURCES[:8])
    local, nodes = cluster.local, cluster.world.nodes
    assert_joins(join, prepare(cluster))
    iam, role = cluster.aws.client("iam", "lab"), cluster.world.role
    (name,) = iam.list_role_policies(RoleName=role)["PolicyNames"]
    policy = iam.get_role_policy(RoleName=role, PolicyName=name)["PolicyDocument"]
    assert len(name) <= 128
    assert len(json.dumps(policy, separators=(",", ":"))) <= 10_240
    report_all(cluster)
    assert read_locations(cluster) == {nodes["n1"].interface_id}
    reconciler = LocalReconciler(local, cluster)
    reconciler.run_once(0)
    assert reconciler.health.problems == ()
    assert len(run("status", cluster.id, "--json").response["nodes"]) == 16
    for _ in range(30):
        local.deliver(build_report(cluster, "n16", "n16", lost="n1"), 1.9)
        if (locations := read_locations(cluster)) == {nodes["n16"].interface_id}:
            break
    assert locations == {nodes["n16"].interface_id}
    assert "n16" in run("history", cluster.id).out


@pytest.mark.timeout(600)
def test_17th_node_is_refused_but_a_cluster_that_has_it_can_be_repaired(
    join: Run, new_cluster: NewCluster
) -> None:
    cluster, message = new_cluster(17), "17 nodes, but the limit is 16"
    arguments, last = prepare(cluster, nodes=16), cluster.instance("n17")
    assert_refused(join, cluster.aws, [*arguments, f"--node={last}"], message)
    assert_joins(join, arguments)
    report_all(cluster, 16)
    assert_refused(join, cluster.aws, [cluster.id, f"--node={last}"], message)
    tag = {"Key": "eip-arbiter:cluster", "Value": cluster.id}
    cluster.aws.client("ec2", "lab").create_tags(Resources=[last], Tags=[tag])
    for node in ("n17", "n1"):
        cluster.local.deliver(build_report(cluster, node, "n1"), 0)
    assert message in LocalReconciler(cluster.local, cluster).problems
    assert_joins(join, [cluster.id])


def test_ninth_ip_is_refused_but_can_replace_another(join: Run, new_cluster: NewCluster) -> None:
    cluster, message = new_cluster(resources=RESOURCES), "9 floating IPs, but the limit is 8"
    arguments, ips = (
        prepare(cluster, ips=8),
        [a.public_ip for a in cluster.world.addresses.values()],
    )
    ninth = [f"--address={ips[8]}", f"--resource={RESOURCES[8]}"]
    assert_refused(join, cluster.aws, [*arguments, *ninth], message)
    assert_joins(join, arguments)
    for node in ("n1", "n2", "n1"):
        cluster.local.deliver(build_report(cluster, node, "n1"), 0)
    assert_refused(join, cluster.aws, [cluster.id, *ninth], message)
    assert_joins(join, [cluster.id, ninth[0], f"--replace={ips[7]}", "--dry-run"])


def test_ninth_ip_in_the_tags_is_a_problem_and_the_others_still_move(
    new_cluster: NewCluster,
) -> None:
    cluster = new_cluster(resources=RESOURCES)
    report_all(cluster)
    assert "9 floating IPs, but the limit is 8" in LocalReconciler(cluster.local, cluster).problems
    holders = [cluster.snapshot.addresses[name].decision.holder for name in RESOURCES]
    assert holders == [*[cluster.instance("n1")] * 8, None]


@pytest.mark.parametrize("name", ["n" * 65, "a:b"])
def test_invalid_name_is_refused(join: Run, cluster: Cluster, name: str) -> None:
    _, *arguments, _ = prepare(cluster)
    assert_refused(join, cluster.aws, [name, *arguments], "at most 64")
    assert_refused(join, cluster.aws, [cluster.id, *arguments, f"--resource={name}"], "at most 64")


@pytest.mark.parametrize(("kind", "needed"), [("i", 1), ("eni", 1), ("eipalloc", 3), ("rtb", 2)])
def test_51st_tag_is_refused(join: Run, new_cluster: NewCluster, kind: str, needed: int) -> None:
    cluster = new_cluster(overlays={"vip": "10.99.0.10"}, tables=1)
    arguments, world, ec2 = prepare(cluster), cluster.world, cluster.aws.client("ec2", "lab")
    ids = [world.nodes["n2"].instance_id, world.nodes["n2"].interface_id]
    ids += [world.addresses["eip"].allocation_id, *world.overlays["vip"].tables]
    (object_id,) = (each for each in ids if each.startswith(f"{kind}-"))
    existing = ec2.describe_tags(Filters=[{"Name": "resource-id", "Values": [object_id]}])["Tags"]
    tags = [{"Key": f"k{n}", "Value": ""} for n in range(51 - needed - len(existing))]
    ec2.create_tags(Resources=[object_id], Tags=tags)
    assert_refused(join, cluster.aws, arguments, f"{object_id} would have 51 tags, but EC2's limit")
    ec2.delete_tags(Resources=[object_id], Tags=[{"Key": "k0"}])
    assert_joins(join, arguments)


def test_tag_value_of_257_characters_is_refused(join: Run, new_cluster: NewCluster) -> None:
    cluster = new_cluster(resources=(), overlays={"vip": "10.99.0.10"}, tables=1)
    _, *arguments, _ = prepare(cluster)
    arguments.insert(0, "o" * 64)
    message = "257 characters, but EC2's limit is 256"
    assert_refused(join, cluster.aws, [*arguments, f"--resource={'r' * 48}"], message)
    assert_joins(join, [*arguments, f"--resource={'r' * 47}"])


def test_private_ip_index_of_64_is_refused(join: Run, cluster: Cluster) -> None:
    arguments, ec2 = prepare(cluster), cluster.aws.client("ec2", "lab")

    def tag(index: int) -> None:
        tags = {"cluster": cluster.id, "private-ip-index": str(index)}
        ec2.create_tags(
            Resources=[cluster.world.addresses["eip"].allocation_id],
            Tags=[{"Key": f"eip-arbiter:{key}", "Value": value} for key, value in tags.items()],
        )

    tag(64)
    assert_refused(join, cluster.aws, arguments, "index 64, but the limit is 63")
    tag(63)
    assert_joins(join, arguments)


@pytest.mark.timeout(600)
def test_overlay_ip_with_more_tables_than_parallel_calls_joins_and_fails_over(
    join: Run, new_cluster: NewCluster
) -> None:
    cluster = new_cluster(resources=(), overlays={"eip": "10.99.0.10"}, tables=51)
    assert_joins(join, [*prepare(cluster), "--fallback"])
    enable_overlay_ips(cluster.aws, local := cluster.local)
    local.deliver(cluster.claims("n1", lost=()))
    local.deliver(cluster.stands_by("n1"))
    since = cluster.aws.journal.now()
    local.deliver(cluster.claims("n2", lost=()))
    assert (cluster.holder, len(cluster.aws.journal.reroutes(since=since))) == ("n2", 51)
