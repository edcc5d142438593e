"""Reads and changes a cluster's AWS resources for the commands that add and remove things.

The commands first plan their changes, then ask for confirmation, and then apply the changes.
They find the remaining work by reading the EC2 tags and the roles' IAM policies, so an
interrupted command can be run again.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any

import click
from botocore.exceptions import ClientError
from eip_contract.ec2 import MAX_FILTER_VALUES, Ec2Object, get_public_ip
from eip_contract.responses import NodeStatus
from eip_contract.tags import TAG_CLUSTER, TAG_STACK, get_tags
from eip_contract.validation import NAME_PATTERN

from eip_arbiter_cli import __version__
from eip_arbiter_cli.client.control_plane import READ_TIMEOUT_SECONDS
from eip_arbiter_cli.client.errors import (
    AccessDeniedError,
    CommandError,
    ExitCode,
    translate_aws_errors,
)
from eip_arbiter_cli.terminal.options import Context

_STACK_PATTERN = re.compile(r"[A-Za-z][A-Za-z0-9-]{0,127}\Z")
"""The stack names that CloudFormation accepts."""
_EXISTING_STATES = ["pending", "running", "stopping", "stopped"]
"""The states of an instance that is neither terminated nor shutting down."""
_PAGED_KINDS = ("instances", "network_interfaces")
"""The Describe calls that can fail or time out in a large account unless they set a page size."""
_ACCESS_DENIED_CODES = ("AccessDenied", "AccessDeniedException", "UnauthorizedOperation")
"""The error codes with which AWS services report a missing permission."""
_IAM_ACTIONS = {
    "GetBucketLifecycleConfiguration": "GetLifecycleConfiguration",
    "PutBucketLifecycleConfiguration": "PutLifecycleConfiguration",
}
"""The IAM action for each API operation whose action has a different name."""

Change = tuple[str, Callable[[], Any]]
"""A planned change: the description that the user confirms, and a function that applies it."""


class PreconditionError(CommandError):
    """A check found a problem that prevents the command from making its changes."""

    def __init__(self, message: str) -> None:
        super().__init__(message, ExitCode.REFUSED)


def validate_tag(label: str, key: str, value: str, pattern: re.Pattern[str] = NAME_PATTERN) -> str:
    """Return a value from the tag `key` of the object `label`, if the value matches `pattern`.

    Anyone who may edit tags chooses these values. Validate each one before it becomes part of a
    suggested command or of the agent's settings.

    Raises:
        PreconditionError: The value is invalid. The message does not repeat the value.
    """
    if not pattern.match(value):
        raise PreconditionError(f"{label} has an invalid {key} tag. Correct or remove the tag.")
    return value


def sanitize_tag(text: str) -> str:
    """Return a tag's key or value for display, with "?" for shell and control characters."""
    return re.sub(r"[^\w .:/-]", "?", text)


def format_instance(instance: Ec2Object) -> str:
    """Return the instance ID and the Name tag, if there is one, as in "i-0abc (n1)"."""
    name = sanitize_tag(get_tags(instance).get("Name", ""))
    return f"{instance['InstanceId']} ({name})" if name else str(instance["InstanceId"])


def index_interfaces(instance: Ec2Object) -> dict[int, Ec2Object]:
    """Return an instance's network interfaces by device index. Index 0 is the primary interface.

    Each network card can have the same device index. In that case, the lowest card wins.
    """
    interfaces = instance["NetworkInterfaces"]
    by_card = sorted(interfaces, key=lambda item: item["Attachment"].get("NetworkCardIndex", 0))
    return {item["Attachment"]["DeviceIndex"]: item for item in reversed(by_card)}


@dataclass
class Account:
    """The AWS account that contains the stack, and the changes that are planned for one cluster.

    Attributes:
        context: The state of this CLI invocation.
        cluster: The name of the cluster.
        changes: The planned changes in order.
        described: The earlier results of `describe`, if they may be reused, as in a diagnosis.
        timeout_seconds: How long `call` waits for each response.
        control_plane: The client for the stack.
        node_policy_arn: The ARN of the stack's node policy.
        status: The arbiter's `status` response for the cluster, before any change.
    """

    context: Context
    cluster: str
    changes: list[Change] = field(default_factory=list)
    described: dict[str, list[Any]] | None = None
    timeout_seconds: int = READ_TIMEOUT_SECONDS

    def __post_init__(self) -> None:
        self.control_plane = self.context.control_plane
        self.node_policy_arn = self.control_plane.outputs["NodePolicyArn"]
        self._vpc_endpoints: dict[str, list[Ec2Object]] = {}
        self._role_by_profile: dict[str, str] = {}
        self.status = self.control_plane.find_status(self.cluster)

    @property
    def ec2_arn_prefix(self) -> str:
        """Return the start of the account's EC2 ARNs, such as "arn:aws:ec2:REGION:ACCOUNT"."""
        _, partition, _, _, account_id, *_ = self.node_policy_arn.split(":")
        return f"arn:{partition}:ec2:{self.control_plane.region_name}:{account_id}"

    @property
    def region_option(self) -> str:
        """Return the option that makes a suggested `aws` command use the stack's region."""
        return f"--region {self.control_plane.region_name}"

    @property
    def members(self) -> dict[str, NodeStatus]:
        """Return the nodes in the arbiter's status, by instance ID."""
        return {member["instance"]: member for member in self.status["nodes"]}

    def call(
        self, service: str, operation: str, *, none_if: str = "", empty_if: str = "", **params: Any
    ) -> Any:
        """Call a boto3 operation with `params` and return the response, with all pages merged.

        `none_if` and `empty_if` each name an AWS error code that the caller expects. If AWS
        responds with the code in `none_if`, return None. For the code in `empty_if`, return {}.

        Raises:
            AccessDeniedError: The user lacks the permission for the operation.
            CommandError: AWS returned another error or did not respond.
        """
        with translate_aws_errors():
            client = self.control_plane.get_client(service, self.timeout_seconds)
            try:
                if client.can_paginate(operation):
                    return client.get_paginator(operation).paginate(**params).build_full_result()
                return getattr(client, operation)(**params)
            except ClientError as error:
                code = error.response["Error"]["Code"]
                if code == none_if:
                    return None
                if code == empty_if:
                    return {}
                if code not in _ACCESS_DENIED_CODES:
                    raise
                action = _IAM_ACTIONS.get(error.operation_name, error.operation_name)
                message = f"Missing permission {service}:{action}"
                raise AccessDeniedError(message, ExitCode.UNREACHABLE) from error

    def describe(self, kind: str, key: str, filters: Mapping[str, Sequence[str]]) -> list[Any]:
        """Call EC2's `describe_<kind>` and return the list under `key` in the response.

        Callers pass IDs as filters, because EC2 then ignores an unknown ID instead of failing.
        If the filters have too many values for one call, the longest filter is divided.
        """
        if sum(map(len, filters.values())) > MAX_FILTER_VALUES:
            name, values = max(filters.items(), key=lambda item: len(item[1]))
            halves = values[: len(values) // 2], values[len(values) // 2 :]
            return [x for half in halves for x in self.describe(kind, key, {**filters, name: half})]
        ec2_filters = [{"Name": name, "Values": list(values)} for name, values in filters.items()]
        params: dict[str, Any] = {"Filters": ec2_filters}
        if kind in _PAGED_KINDS:
            params["PaginationConfig"] = {"PageSize": 1000}
        results, call = {} if self.described is None else self.described, f"{kind} {ec2_filters}"
        if call not in results:
            results[call] = self.call("ec2", f"describe_{kind}", **params).get(key, [])
        return list(results[call])

    def find_instances(self, filters: Mapping[str, Sequence[str]]) -> list[Ec2Object]:
        """Return the instances that match the EC2 filters and are not terminated."""
        filters = {**filters, "instance-state-name": _EXISTING_STATES}
        reservations = self.describe("instances", "Reservations", filters)
        return [instance for reservation in reservations for instance in reservation["Instances"]]

    def find_instances_by_id(self, instance_ids: Collection[str]) -> list[Ec2Object]:
        """Return those of the instances that exist and are not terminated."""
        return self.find_instances({"instance-id": sorted(instance_ids)}) if instance_ids else []

    def find_other_nodes(self, nodes: Sequence[Ec2Object]) -> list[Ec2Object]:
        """Return the nodes of all clusters, except `nodes`.

        A new node has a tag before the arbiter knows it, and a member can lose its tag. Both use
        their role's permissions, so both count.
        """
        tagged = self.find_instances({"tag-key": [TAG_CLUSTER]})
        clusters = [self.status, *self.control_plane.send("list", limit=10_000)["clusters"]]
        known_ids = {item["instance"] for cluster in clusters for item in cluster["instances"]}
        untagged = self.find_instances_by_id(known_ids - {item["InstanceId"] for item in tagged})
        excluded_ids = {node["InstanceId"] for node in nodes}
        return [item for item in tagged + untagged if item["InstanceId"] not in excluded_ids]

    def find_elastic_ips(self) -> dict[str, Ec2Object]:
        """Return the region's Elastic IPs by public IP, or by carrier IP in a Wavelength Zone."""
        items = self.describe("addresses", "Addresses", {})
        return {ip: item for item in items if (ip := get_public_ip(item))}

    def find_route_tables(self, nodes: Sequence[Ec2Object]) -> list[Ec2Object]:
        """Return all route tables in the nodes' VPCs, or in the region if `nodes` is empty."""
        vpc_filter = {"vpc-id": sorted({node["VpcId"] for node in nodes})} if nodes else {}
        return self.describe("route_tables", "RouteTables", vpc_filter)

    def find_vpc_endpoints(self, vpc_id: str) -> list[Ec2Object]:
        """Return a VPC's endpoints. They are read only once, because no command changes them."""
        if vpc_id not in self._vpc_endpoints:
            filters = {"vpc-id": [vpc_id]}
            self._vpc_endpoints[vpc_id] = self.describe("vpc_endpoints", "VpcEndpoints", filters)
        return self._vpc_endpoints[vpc_id]

    def find_other_owner(self, tables: Iterable[Ec2Object]) -> str:
        """Return the account that shares the route tables' VPC with this account, or "".

        Only that account can see or change the tables' tags, or change their routes.
        """
        own_id = self.node_policy_arn.split(":")[4]
        return min({table.get("OwnerId", own_id) for table in tables} - {own_id}, default="")

    def get_role_name(self, instance: Ec2Object) -> str:
        """Return the name of the instance's IAM role, or "" if the instance has no role."""
        # The name of the instance profile is the last part of the profile's ARN.
        profile = instance.get("IamInstanceProfile", {}).get("Arn", "").rpartition("/")[2]
        params = {"InstanceProfileName": profile, "none_if": "NoSuchEntity"}
        response = self.call("iam", "get_instance_profile", **params) if profile else None
        roles = response["InstanceProfile"]["Roles"] if response else []
        # An instance profile contains at most one role.
        return str(roles[0]["RoleName"]) if roles else ""

    def group_by_role(self, instances: Sequence[Ec2Object]) -> dict[str, list[Ec2Object]]:
        """Return the instances by role name, with one IAM call for each instance profile.

        The key "" holds the instances that have no role.
        """
        groups: dict[str, list[Ec2Object]] = {}
        for instance in instances:
            profile = instance.get("IamInstanceProfile", {}).get("Arn", "")
            if profile not in self._role_by_profile:
                self._role_by_profile[profile] = self.get_role_name(instance)
            groups.setdefault(self._role_by_profile[profile], []).append(instance)
        return groups

    def has_node_policy(self, role: str) -> bool:
        """Return True if the stack's node policy is attached to the IAM role."""
        response = self.call("iam", "list_attached_role_policies", RoleName=role)
        policies = response.get("AttachedPolicies", [])
        return any(policy["PolicyArn"] == self.node_policy_arn for policy in policies)

    def check_cluster(self, label: str, cluster: str | None) -> None:
        """Raise PreconditionError if a node or an address is tagged for a different cluster.

        `label` names the node or address in the error message. `cluster` is the cluster name in its
        tags, and is None if the tags name no cluster.
        """
        if cluster and cluster != self.cluster:
            owner = validate_tag(label, TAG_CLUSTER, cluster)
            raise PreconditionError(
                f"{label} belongs to cluster {owner}. Check that you mean it. To use it here, "
                "first remove it from that cluster with `remove-node`, `remove-ip` or `leave`. "
                f"Run: eip-arbiter status {owner}"
            )

    def check_stack(self, address: str, stack: str | None) -> None:
        """Raise PreconditionError if a floating IP belongs to a stack other than the selected one.

        `stack` is the stack name in the address's tags. It is None if the tags name no stack.
        """
        if stack is not None and stack != self.control_plane.stack_name:
            validate_tag(address, TAG_STACK, stack, _STACK_PATTERN)
            raise PreconditionError(f"{address} belongs to stack {stack}. Pass --stack {stack}.")

    def build_command(self, name: str, *arguments: str) -> str:
        """Return the command line that runs the CLI command `name` for this cluster."""
        return self.context.build_command(name, self.cluster, *arguments)

    def plan_call(self, description: str, service: str, operation: str, **params: Any) -> None:
        """Add an AWS call to the planned changes. The user sees `description` before confirming."""
        self.changes.append((description, partial(self.call, service, operation, **params)))

    def build_tagging(
        self, label: str, current: Mapping[str, Mapping[str, str]], desired: Mapping[str, str]
    ) -> list[Change]:
        """Return the change, if any, that sets the tags that some of the EC2 objects lack.

        A single call sets all tags, so that the arbiter never sees a partially tagged address.

        Args:
            label: The name of the objects in the description of the change.
            current: The current tags of each object, by object ID.
            desired: The tags that every object should have.
        """
        tags = [
            {"Key": key, "Value": value}
            for key, value in desired.items()
            if any(existing.get(key) != value for existing in current.values())
        ]
        pairs = ", ".join(f"{tag['Key']}={tag['Value']}" for tag in tags)
        call = partial(self.call, "ec2", "create_tags", Resources=sorted(current), Tags=tags)
        return [(f"tag {label}: {pairs}", call)] if tags else []

    def require_current_stack(self) -> None:
        """Raise PreconditionError if the stack cannot apply a change to a cluster that it knows."""
        if self.status["instances"] and "removed_resources" not in self.status:
            problem = f"The stack is older than eip-arbiter {__version__}. Upgrade the stack first"
            raise PreconditionError(f"{problem}. Run: sam build && sam deploy")

    def confirm_and_apply(
        self, notes: Sequence[str], *, yes: bool, may_move: bool = False, dry_run: bool = False
    ) -> list[str]:
        """Print the planned changes and `notes`, ask for confirmation, and apply the changes.

        Unless `may_move` is True, the prompt promises that no address will move. With `dry_run`,
        the command ends after it has printed the plan.

        Returns:
            The descriptions of the changes, in the order in which they were applied.
        """
        descriptions = [description for description, _ in self.changes]
        click.echo(f"Cluster {self.cluster}, stack {self.control_plane.description}", err=True)
        for line in [f"  {description}" for description in descriptions] + list(notes):
            click.echo(line, err=True)
        if dry_run:
            message = "This is a dry run, so nothing was changed."
            result = {"outcome": "ok", "changes": descriptions, "message": message}
            self.context.print_result(result)
            raise click.exceptions.Exit(ExitCode.OK)
        self.context.confirm("Proceed?" if may_move else "Proceed? No address will move.", yes=yes)
        for _, apply_change in self.changes:
            apply_change()
        return descriptions
