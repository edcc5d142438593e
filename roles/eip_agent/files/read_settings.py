# ruff: noqa: INP001 - this directory is not a Python package
"""Print the agent's settings: read_settings.py STACK CLUSTER REGION SETTINGS.

Terraform or `eip-arbiter join` defines a cluster by its tags and policies. The role reads them with
the AWS CLI, so that it has no variables that could contradict them. REGION may be empty, and
SETTINGS is a JSON object with the user's additional settings.
"""

from __future__ import annotations

import json
import subprocess
import sys
from ipaddress import ip_network
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[3] / "layers/contract/python"))

from eip_contract import ec2, tags

TIMEOUT_SECONDS = 120


def main(stack_name: str, cluster_id: str, region: str, settings_json: str) -> None:
    """Print the settings as a JSON object of strings, or exit with an error message."""
    response = call_aws(region, "cloudformation", "describe-stacks", f"--stack-name={stack_name}")
    (stack,) = response["Stacks"]
    outputs = {each["OutputKey"]: each["OutputValue"] for each in stack.get("Outputs", ())}
    if "NodePolicyArn" not in outputs:
        sys.exit(f"{stack_name} is not a stack of EIP Arbiter. Correct eip_agent_stack.")
    region, account_id = stack["StackId"].split(":")[3:5]
    nodes = find_nodes(region, cluster_id)
    fixed = {
        "cluster_id": cluster_id,
        "bus": outputs["BusName"],
        "table": outputs["TableName"],
        "fallback": "on" if has_fallback(region, cluster_id, nodes) else "off",
    }
    additional = json.loads(settings_json)
    if names := ", ".join(sorted(fixed.keys() & additional.keys())):
        sys.exit(f"The role determines {names} itself. Remove that from eip_agent_settings.")
    settings = {**fixed, "function_url": outputs["FunctionUrl"], **additional}
    if "resources" not in settings:
        if "RouteTablesRole" in outputs and has_hidden_overlay_ip(region, nodes, account_id):
            sys.exit(
                f"Another account owns the route tables of {cluster_id}, so their tags are hidden. "
                "List all followed resources as `resources` in eip_agent_settings."
            )
        settings["resources"] = " ".join(find_resources(region, cluster_id, stack["StackName"]))
    json.dump({name: str(value) for name, value in settings.items()}, sys.stdout)


def find_nodes(region: str, cluster_id: str) -> list[Any]:
    """Return the running instances that are tagged for the cluster."""
    filters = (
        f"Name=tag:{tags.TAG_CLUSTER},Values={cluster_id}",
        "Name=instance-state-name,Values=running",
    )
    response = call_aws(region, "ec2", "describe-instances", "--filters", *filters)
    return [node for reservation in response["Reservations"] for node in reservation["Instances"]]


def has_hidden_overlay_ip(region: str, nodes: list[Any], account_id: str) -> bool:
    """Return True if another account's table routes a single IP or a prefix list to a node."""
    in_vpcs = "Name=vpc-id,Values=" + ",".join({node["VpcId"] for node in nodes})
    response = call_aws(region, "ec2", "describe-route-tables", "--filters", in_vpcs)
    interfaces = {each["NetworkInterfaceId"] for n in nodes for each in n["NetworkInterfaces"]}
    return any(
        route.get("NetworkInterfaceId") in interfaces
        and (ec2.is_prefix_list(destination) or ip_network(destination).num_addresses == 1)
        for table in response["RouteTables"]
        if table["OwnerId"] != account_id
        for destination, route in ec2.index_routes(table).items()
    )


def has_fallback(region: str, cluster_id: str, nodes: list[Any]) -> bool:
    """Return True if a role of the cluster's nodes has the fallback's policy."""
    profiles = {
        instance["IamInstanceProfile"]["Arn"].rpartition("/")[2]
        for instance in nodes
        if "IamInstanceProfile" in instance
    }
    if not profiles:
        sys.exit(
            f"No running instance with an IAM role is tagged for {cluster_id} in {region}. "
            "Correct eip_agent_cluster_id, or first run: terraform apply"
        )
    policy_name = f"eip-arbiter-fallback-{region}-{cluster_id}"
    return any(policy_name in list_inline_policies(region, profile) for profile in profiles)


def list_inline_policies(region: str, profile: str) -> list[str]:
    """Return the names of the inline policies of an instance profile's role."""
    response = call_aws(region, "iam", "get-instance-profile", "--instance-profile-name", profile)
    names = []
    for role in response["InstanceProfile"]["Roles"]:
        policies = call_aws(region, "iam", "list-role-policies", "--role-name", role["RoleName"])
        names += policies["PolicyNames"]
    return names


def find_resources(region: str, cluster_id: str, stack_name: str) -> list[str]:
    """Return the followed resources of the cluster's floating IPs, or exit if it has none."""
    is_ours = f"Name=key,Values={tags.TAG_PREFIX}*"
    tags_by_id: dict[str, list[Any]] = {}
    for tag in call_aws(region, "ec2", "describe-tags", "--filters", is_ours)["Tags"]:
        tags_by_id.setdefault(tag["ResourceId"], []).append(tag)
    declared = []
    for object_id, object_tags in tags_by_id.items():
        values = tags.get_tags({"Tags": object_tags})
        if object_id.startswith("eipalloc-") and values.get(tags.TAG_CLUSTER) == cluster_id:
            declared.append((values.get(tags.TAG_RESOURCE), values.get(tags.TAG_STACK)))
        declared += [
            (route.options.get("resource"), route.options.get("stack"))
            for route in tags.read_route_declarations({"Tags": object_tags}).values()
            if route.cluster == cluster_id
        ]
    names = {
        resource or tags.DEFAULT_RESOURCE
        for resource, stack in declared
        if stack in (None, stack_name)
    }
    if not names:
        sys.exit(
            f"No floating IP is tagged for {cluster_id} and the stack {stack_name}. "
            "Correct eip_agent_stack, or first run: terraform apply"
        )
    return sorted(names)


def call_aws(region: str, *arguments: str) -> Any:
    """Run the AWS CLI, and return its parsed output. Exit if it fails."""
    command = ["aws", *arguments, "--output=json", *([f"--region={region}"] if region else [])]
    try:
        return json.loads(subprocess.check_output(command, timeout=TIMEOUT_SECONDS))
    except (OSError, subprocess.SubprocessError) as error:
        sys.exit(f"The AWS CLI has failed on the control node: {error}")


if __name__ == "__main__":
    main(*sys.argv[1:])
