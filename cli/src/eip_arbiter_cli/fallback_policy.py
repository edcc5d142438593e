"""The IAM policy of a cluster's fallback.

This module must not import boto3, Click or Rich, because the demo uses it without those packages.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Any

from eip_contract.tags import TAG_CLUSTER, TAG_INSTANCE_ARN

POLICY_PREFIX = "eip-arbiter-fallback-"
"""The start of the name of every cluster's fallback policy."""


def get_policy_name(region: str, cluster: str) -> str:
    """Return the name of a cluster's inline policy. It has the region because roles are global."""
    return f"{POLICY_PREFIX}{region}-{cluster}"


def build_policy(
    arn_prefix: str, cluster: str, allocation_ids: Collection[str], table_ids: Collection[str]
) -> dict[str, Any]:
    """Return the IAM policy document that lets a cluster's nodes move its floating IPs.

    Args:
        arn_prefix: The start of the EC2 ARNs, such as "arn:aws:ec2:eu-central-1:123456789012".
        cluster: The name of the cluster.
        allocation_ids: The cluster's Elastic IPs, which a node may associate only with itself.
        table_ids: The route tables of the cluster's overlay IPs. A node may replace any of their
            routes, because IAM has no condition key for a route's destination or target.
    """
    reads = ["ec2:DescribeAddresses", "ec2:DescribeInstances", "ec2:DescribeRouteTables"]
    statements: list[dict[str, Any]] = [{"Effect": "Allow", "Action": reads, "Resource": "*"}]
    if allocation_ids:
        in_cluster = {f"aws:ResourceTag/{TAG_CLUSTER}": cluster}
        is_caller = {f"aws:ResourceTag/{TAG_INSTANCE_ARN}": "${ec2:SourceInstanceARN}"}
        # EC2 authorizes the address and the target separately. The IDs keep a new tag from adding
        # an address, and the tag ends the permission when an address leaves the cluster.
        statements += [
            {
                "Effect": "Allow",
                "Action": "ec2:AssociateAddress",
                "Resource": [f"{arn_prefix}:elastic-ip/{item}" for item in sorted(allocation_ids)],
                "Condition": {"StringEquals": in_cluster},
            },
            {
                "Effect": "Allow",
                "Action": "ec2:AssociateAddress",
                "Resource": [f"{arn_prefix}:instance/*", f"{arn_prefix}:network-interface/*"],
                "Condition": {"StringEquals": in_cluster | is_caller},
            },
        ]
    if table_ids:
        tables = [f"{arn_prefix}:route-table/{item}" for item in sorted(table_ids)]
        statements.append({"Effect": "Allow", "Action": "ec2:ReplaceRoute", "Resource": tables})
    return {"Version": "2012-10-17", "Statement": statements}
