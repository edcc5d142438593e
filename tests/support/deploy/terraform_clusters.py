"""What `test_terraform_clusters.py` shares with other tests."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from tests import ROOT
from tests.deploy.terraform import Terraform
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.world import World

MODULE = "terraform/cluster"


@pytest.fixture
def terraform(aws: AwsEmulator, tmp_path: Path) -> Terraform:
    key, secret = aws.credentials("operator")
    return Terraform(
        tmp_path / "terraform",
        AWS_ENDPOINT_URL=aws.endpoint_url,
        AWS_REGION=aws.region,
        AWS_DEFAULT_REGION=aws.region,
        AWS_ACCESS_KEY_ID=key,
        AWS_SECRET_ACCESS_KEY=secret,
    )


def configure(terraform: Terraform, **blocks: Any) -> None:
    """Write a configuration that is given in Terraform's JSON syntax, and load its modules."""
    (terraform.examples / "main.tf.json").write_text(json.dumps(blocks))
    terraform.run("get", cwd=".")


def apply(terraform: Terraform, **blocks: Any) -> None:
    configure(terraform, **blocks)
    terraform.run("apply", "-auto-approve", cwd=".")


def declare(world: World, **variables: Any) -> dict[str, Any]:
    """Return the module block for a cluster with one Elastic IP."""
    return {
        "source": str(ROOT / MODULE),
        "cluster_id": world.cluster_id,
        "node_role": world.role,
        "nodes": {name: {"instance_id": node.instance_id} for name, node in world.nodes.items()},
        "addresses": {"eip": {"allocation_id": world.addresses["eip"].allocation_id}},
        **variables,
    }


def read_tags(aws: AwsEmulator) -> set[tuple[str, str, str]]:
    tags = aws.client("ec2").describe_tags()["Tags"]
    return {(tag["ResourceId"], tag["Key"], tag["Value"]) for tag in tags}


def read_policies(aws: AwsEmulator, role: str) -> dict[str, Any]:
    """Return the document of each inline policy by name, and None for each attached ARN."""
    iam = aws.client("iam")
    attached = iam.list_attached_role_policies(RoleName=role)["AttachedPolicies"]
    return dict.fromkeys(each["PolicyArn"] for each in attached) | {
        name: iam.get_role_policy(RoleName=role, PolicyName=name)["PolicyDocument"]
        for name in iam.list_role_policies(RoleName=role)["PolicyNames"]
    }
