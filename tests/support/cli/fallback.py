"""What `test_fallback.py` shares with other tests."""

from __future__ import annotations

from typing import Any

from eip_arbiter_cli.client.errors import ExitCode
from eip_arbiter_cli.provision.fallback_policy import build_policy, get_policy_name

from tests.support.cli.onboarding import (
    list_writes,
)
from tests.support.cli_fixtures import Run
from tests.support.cluster_driver import Cluster

ARN_PREFIX = "arn:aws:ec2:eu-central-1:123456789012"


def read_policies(cluster: Cluster, role: str = "") -> dict[str, Any]:
    """Return a role's inline policies by name. The default is the cluster's own role."""
    iam, role = cluster.aws.client("iam", "lab"), role or f"role-of-{cluster.id}"
    return {
        name: iam.get_role_policy(RoleName=role, PolicyName=name)["PolicyDocument"]
        for name in iam.list_role_policies(RoleName=role)["PolicyNames"]
    }


def expected_policies(cluster: Cluster, *names: str) -> dict[str, Any]:
    """Return what `read_policies` must return if the fallback covers all of the cluster's IPs.

    `names` are the nodes that have the role. The default is all nodes.
    """
    nodes = [cluster.world.nodes[name] for name in names or cluster.world.nodes]
    interfaces = {node.instance_id: node.interface_id for node in nodes}
    addresses = [address.allocation_id for address in cluster.world.addresses.values()]
    tables = {table for overlay in cluster.world.overlays.values() for table in overlay.tables}
    policy = build_policy(ARN_PREFIX, cluster.id, interfaces, addresses, tables)
    return {get_policy_name(cluster.aws.region, cluster.id): policy}


def get_refusal(run: Run, cluster: Cluster, *arguments: str) -> str:
    """Run a `join` that must be refused without a change, and return its message."""
    since = cluster.aws.journal.now()
    result = run(*arguments)
    assert (result.status, list_writes(cluster.aws, since)) == (ExitCode.REFUSED, [])
    return str(result.response["message"])
