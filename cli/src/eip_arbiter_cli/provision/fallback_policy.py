"""The IAM policy of a cluster's fallback.

This module must not import boto3, Click or Rich, because the demo uses it without those packages.
"""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Mapping
from typing import Any

from eip_contract.ec2 import LEAVE_USER_AGENT
from eip_contract.tags import TAG_CLUSTER

_CALLER_KEY = "ec2:SourceInstanceARN"
"""The IAM condition key for the instance whose credentials have signed a request."""
_NOT_FOR_LEAVING = {"aws:UserAgent": f"*{LEAVE_USER_AGENT}*"}
"""The `StringNotLike` condition that hides a statement from the checks of `setup --leave`."""


def get_policy_name(region: str, cluster: str) -> str:
    """Return the name of a cluster's inline policy. It has the region because roles are global."""
    return f"eip-arbiter-fallback-{region}-{cluster}"


def build_policy(
    arn_prefix: str,
    cluster: str,
    interface_ids: Mapping[str, str],
    allocation_ids: Collection[str],
    table_ids: Collection[str],
) -> dict[str, Any]:
    """Return the IAM policy document that lets a cluster's nodes move its floating IPs.

    Every statement names the nodes that it applies to, so other instances with the same role get
    no permission.

    Args:
        arn_prefix: The start of the EC2 ARNs, such as "arn:aws:ec2:eu-central-1:123456789012".
        cluster: The name of the cluster.
        interface_ids: The ID of each node's network interface for floating IPs, by instance ID.
        allocation_ids: The cluster's Elastic IPs, which a node may associate only with itself.
        table_ids: The route tables of the cluster's overlay IPs. A node may replace any of their
            routes, because IAM has no condition key for a route's destination or target.
    """

    def build_arns(resource_type: str, ids: Collection[str]) -> list[str]:
        return [f"{arn_prefix}:{resource_type}/{item}" for item in sorted(ids)]

    nodes = build_arns("instance", interface_ids)
    reads = ["ec2:DescribeAddresses", "ec2:DescribeInstances", "ec2:DescribeRouteTables"]
    statements = [_allow(nodes, reads, "*")]
    if allocation_ids:
        # EC2 authorizes the address and the target separately. The IDs keep a new tag from adding
        # an address, and the tag ends the permission when an address leaves the cluster.
        addresses = _allow(nodes, "ec2:AssociateAddress", build_arns("elastic-ip", allocation_ids))
        addresses["Condition"]["StringEquals"] = {f"aws:ResourceTag/{TAG_CLUSTER}": cluster}
        statements.append(addresses)
        for instance_id, interface_id in sorted(interface_ids.items()):
            node = f"{arn_prefix}:instance/{instance_id}"
            interface = f"{arn_prefix}:network-interface/{interface_id}"
            statements.append(_allow([node], "ec2:AssociateAddress", [node, interface]))
    if table_ids:
        statements.append(_allow(nodes, "ec2:ReplaceRoute", build_arns("route-table", table_ids)))
    return {"Version": "2012-10-17", "Statement": statements}


def list_ids(policy: Mapping[str, Any]) -> set[str]:
    """Return the instances, Elastic IPs and route tables that a fallback policy names."""
    return set(re.findall(r":(?:instance|elastic-ip|route-table)/([\w-]+)", json.dumps(policy)))


def is_hidden_from_leaving(policy: Mapping[str, Any]) -> bool:
    """Return True if no statement of a policy applies to the checks of `setup --leave`."""
    conditions = (
        each.get("Condition", {}).get("StringNotLike", {}) for each in policy["Statement"]
    )
    # Other tools may write a single value as a list.
    as_list = {key: [value] for key, value in _NOT_FOR_LEAVING.items()}
    return all(each in (_NOT_FOR_LEAVING, as_list) for each in conditions)


def _allow(
    callers: list[str], action: str | list[str], resource: str | list[str]
) -> dict[str, Any]:
    """Return a statement that applies only to the instances whose ARNs are in `callers`."""
    condition = {"ArnEquals": {_CALLER_KEY: callers}, "StringNotLike": dict(_NOT_FOR_LEAVING)}
    return {"Effect": "Allow", "Action": action, "Resource": resource, "Condition": condition}
