"""What `test_onboarding.py` shares with other tests."""

from __future__ import annotations

import subprocess
import time
from dataclasses import replace
from typing import Any

import pytest
from eip_arbiter_cli.client.errors import ExitCode
from eip_arbiter_cli.provision import installer, waiting
from eip_arbiter_cli.provision.account import Account
from eip_arbiter_cli.provision.addresses import is_route_destination
from eip_arbiter_cli.provision.waiting import wait_for_tags

from tests.support.cli_fixtures import Run
from tests.support.cluster_driver import Cluster
from tests.support.stack_fixtures import NewCluster, enable_overlay_ips
from tools.lab.emulator.cloud import AwsEmulator

GATEWAY_ROUTE = {"DestinationCidrBlock": "0.0.0.0/0", "GatewayId": "igw-1"}
VIP = "10.99.0.10"
BUCKET = "eip-arbiter-installer-123456789012-eu-central-1"
WRITE_PREFIXES = (
    "Create",
    "Delete",
    "Modify",
    "Attach",
    "Detach",
    "Associate",
    "Disassociate",
    "Replace",
    "PutRole",
)


def wait_for_elastic_ips(
    account: Account, resources: dict[str, str], *tables: Any, **options: Any
) -> None:
    """Skip `sync` if there is an overlay IP, which the emulator's API function cannot move."""
    if not any(map(is_route_destination, resources)):
        wait_for_tags(account, resources, *tables, **options)


@pytest.fixture(autouse=True)
def fake_installer(monkeypatch: pytest.MonkeyPatch, aws: AwsEmulator) -> None:
    """Replace the installer with a script that prints its path, directory mode and settings.

    tests/packages/test_installer.py tests the real installer.
    """
    script = 'echo "$0 $(stat -c %a "$(dirname "$0")") {}"\n'
    monkeypatch.setattr(
        installer, "build_installer", lambda s: script.format(sorted(s.items())).encode()
    )
    monkeypatch.setattr(installer, "POLL_INTERVAL_SECONDS", 0.01)
    monkeypatch.setattr(waiting, "wait_for_agents", lambda *_: None)  # It starts no agent.
    monkeypatch.setattr(waiting, "TIMEOUT_SECONDS", 15)
    # The arbiter that moves routes runs in the test process. See `enable_overlay_ips`.
    monkeypatch.setitem(aws.stack.parameters, "EnableOverlayIps", "true")
    monkeypatch.setattr(waiting, "wait_for_tags", wait_for_elastic_ips)
    aws.s3.buckets.clear()
    aws.s3.clock_offset_seconds = 0


def reset_setup(cluster: Cluster, role: str = "") -> Cluster:
    cluster.world.make_unmanaged(role or f"role-of-{cluster.id}")
    return cluster


@pytest.fixture
def web(cluster: Cluster) -> Cluster:
    cluster.world.associate("n1")
    return reset_setup(cluster)


@pytest.fixture
def mixed(new_cluster: NewCluster) -> Cluster:
    """Return a cluster with an Elastic IP and an overlay IP (three route tables), both on n1."""
    cluster = new_cluster(overlays={"vip": VIP})
    cluster.world.associate("n1")
    n2_interface = {"NetworkInterfaceId": cluster.world.nodes["n2"].interface_id}
    ec2(cluster).modify_network_interface_attribute(**n2_interface, SourceDestCheck={"Value": True})
    return reset_setup(cluster)


def ec2(cluster: Cluster) -> Any:
    return cluster.aws.client("ec2", "lab")


def join_args(cluster: Cluster, *extra_args: str) -> list[str]:
    """Return the CLI arguments for the first `join` of a cluster."""
    addresses = [a.public_ip for a in cluster.world.addresses.values()]
    addresses += [overlay.ip for overlay in cluster.world.overlays.values()]
    options = [f"--address={address}" for address in addresses]
    options += [f"--node={node.instance_id}" for node in cluster.world.nodes.values()]
    return ["join", cluster.id, *options, "--yes", "--json", *extra_args]


def read_setup(cluster: Cluster) -> dict[str, Any]:
    """Return the arbiter's tags and node policy attachment, keyed by the lab's resource names."""
    world = cluster.world
    names = {address.allocation_id: address.resource for address in world.addresses.values()}
    names |= {t: f"table{n}" for o in world.overlays.values() for n, t in enumerate(o.tables)}
    for node in world.nodes.values():
        names |= {node.instance_id: node.name, node.interface_id: f"{node.name}-interface"}
    result: dict[str, Any] = {}
    for tag in ec2(cluster).describe_tags()["Tags"]:
        if tag["ResourceId"] in names and tag["Key"].startswith("eip-arbiter:"):
            key = tag["Key"].removeprefix("eip-arbiter:")
            result.setdefault(names[tag["ResourceId"]], {})[key] = tag["Value"]
    return result | ({"policy": True} if has_policy(cluster, f"role-of-{cluster.id}") else {})


def has_policy(cluster: Cluster, role: str) -> bool:
    result = cluster.aws.client("iam", "lab").list_attached_role_policies(RoleName=role)
    return cluster.aws.outputs["NodePolicyArn"] in [
        p["PolicyArn"] for p in result["AttachedPolicies"]
    ]


def expected_setup(cluster: Cluster) -> dict[str, Any]:
    """Return what `read_setup` must return for the `mixed` cluster after `join`."""
    cluster_tag = {"cluster": cluster.id}
    table = {"routes": "yes", f"route:{VIP}/32": f"{cluster.id} resource=vip stack=eip-arbiter"}
    return {
        **dict.fromkeys(("n1", "n2", "n1-interface", "n2-interface"), cluster_tag),
        **dict.fromkeys(("table0", "table1", "table2"), table),
        "eip": {**cluster_tag, "resource": "eip", "stack": "eip-arbiter"},
        "policy": True,
    }


def list_writes(aws: AwsEmulator, since: float) -> list[str]:
    calls = aws.journal.calls(since=since, principal="operator")
    return [call.operation for call in calls if call.operation.startswith(WRITE_PREFIXES)]


def list_moves(aws: AwsEmulator, since: float) -> list[Any]:
    entries: list[Any] = [*aws.journal.moves(), *aws.journal.reroutes()]
    return [entry for entry in entries if entry.at >= since]


def run_on_node(script: str) -> subprocess.CompletedProcess[str]:
    """Run a script on a fake node, where `sudo` prints a marker and runs the command."""
    command = ["bash", "-c", f'sudo() {{ echo "by sudo"; "$@"; }}\n{script}']
    return subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)


def register_nodes(cluster: Cluster) -> None:
    """Let n1 and n2 report as each other's peers, so that the status lists them."""
    if cluster.world.overlays:
        enable_overlay_ips(cluster.aws, cluster.local)
    cluster.local.deliver(cluster.stands_by("n1", peers=(cluster.instance("n2"),)))
    cluster.local.deliver(cluster.stands_by("n2", peers=(cluster.instance("n1"),)))


def read_lifecycle_rules(aws: AwsEmulator) -> list[dict[str, Any]]:
    return list(aws.client("s3", "lab").get_bucket_lifecycle_configuration(Bucket=BUCKET)["Rules"])


def list_expiring_keys(aws: AwsEmulator) -> set[str]:
    """Return the keys that S3 deletes after one day."""
    prefixes = tuple(
        rule["Filter"]["Prefix"]
        for rule in read_lifecycle_rules(aws)
        if rule["Status"] == "Enabled" and rule["Expiration"] == {"Days": 1}
    )
    return {key for key in aws.s3.buckets[BUCKET].objects if key.startswith(prefixes)}


def assert_installers_expire(aws: AwsEmulator) -> None:
    assert list_expiring_keys(aws) == set(aws.s3.buckets[BUCKET].objects) != set()


def join_and_settle(run: Run, cluster: Cluster) -> Cluster:
    assert run(*join_args(cluster)).status == ExitCode.OK
    cluster.settle_on_n1()
    return cluster


def stop_agents(
    cluster: Cluster, *nodes: str, minutes_ago: int = 10, has_left: bool = True
) -> None:
    """Make the last reports of these nodes expire, as they do after their agents have stopped."""
    cluster.local.now_ms = int(time.time() * 1000) - minutes_ago * 60_000
    for node in nodes:
        cluster.local.deliver(replace(cluster.stands_by(node), has_left=has_left))
