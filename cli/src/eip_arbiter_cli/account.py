"""What EC2 and IAM say of a cluster. `join` and `leave` keep no other state, so both can resume."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache, partial
from ipaddress import ip_address
from typing import Any

import click
from botocore.exceptions import ClientError

from eip_arbiter_cli.client import CommandError, Exit, told
from eip_arbiter_cli.options import Context

PREFIX = "eip-arbiter:"
CLUSTER, STACK, RESOURCE = f"{PREFIX}cluster", f"{PREFIX}stack", f"{PREFIX}resource"
INDEX, INTERFACE = f"{PREFIX}private-ip-index", f"{PREFIX}interface"
ROUTES, ROUTE = f"{PREFIX}routes", f"{PREFIX}route:"
_ALIVE = ["pending", "running", "stopping", "stopped"]
_DENIED = ("AccessDenied", "AccessDeniedException", "UnauthorizedOperation")
_ACTIONS = {
    "GetBucketLifecycleConfiguration": "GetLifecycleConfiguration",
    "PutBucketLifecycleConfiguration": "PutLifecycleConfiguration",
}
"""Where IAM has another name than the API."""

Described = Mapping[str, Any]
"""An instance, interface, address or route table, as EC2 describes it."""


class DeniedError(CommandError):
    """The operator lacks a permission."""


def refused(sentence: str) -> CommandError:
    """The error for what is found before the first change."""
    return CommandError(sentence, Exit.REFUSED)


def tags_of(thing: Described) -> dict[str, str]:
    """Its tags by key."""
    return {tag["Key"]: tag["Value"] for tag in thing.get("Tags", thing.get("TagSet", []))}


def named(instance: Described) -> str:
    """An instance in a sentence."""
    name = "".join(filter(str.isprintable, tags_of(instance).get("Name", "")))
    return f"{instance['InstanceId']} ({name})" if name else str(instance["InstanceId"])


def private_ips(interface: Described) -> list[str]:
    """In the order of the tag private-ip-index."""
    first = interface["PrivateIpAddress"]
    others = {each["PrivateIpAddress"] for each in interface["PrivateIpAddresses"]} - {first}
    return [first, *sorted(others, key=ip_address)]


def declared(table: Described) -> dict[str, dict[str, str]]:
    """By destination, the options of a table's overlay addresses, and their `cluster`."""
    found = {}
    for key, value in tags_of(table).items():
        if key.startswith(ROUTE) and value.split():
            cluster, *options = value.split()
            pairs = dict(option.partition("=")[::2] for option in options)
            found[key.removeprefix(ROUTE)] = {"cluster": cluster, **pairs}
    return found


@dataclass
class Account:
    """The account of the stack, and the changes that are planned in it."""

    context: Context
    cluster: str
    changes: list[tuple[str, Callable[[], Any]]] = field(default_factory=list)

    def __post_init__(self) -> None:
        self.policy = self.context.plane.outputs["NodePolicyArn"]
        self._client = cache(self.context.plane.client)

    def call(
        self, service: str, operation: str, *, unless: str = "", empty_if: str = "", **asked: Any
    ) -> Any:
        """Call AWS and return the response, with all pages merged.

        The result is None for the error code `unless`, and {} for the error code `empty_if`.

        Raises:
            CommandError: AWS refuses, or does not answer.
        """
        client = told(lambda: self._client(service))

        def once() -> Any:
            try:
                if client.can_paginate(operation):
                    return client.get_paginator(operation).paginate(**asked).build_full_result()
                return getattr(client, operation)(**asked)
            except ClientError as error:
                code, name = error.response["Error"]["Code"], error.operation_name
                if code == unless:
                    return None
                if code == empty_if:
                    return {}
                if code not in _DENIED:
                    raise
                lacks = f"you lack the permission {service}:{_ACTIONS.get(name, name)}"
                raise DeniedError(lacks, Exit.UNREACHABLE) from error

        return told(once)

    def described(self, operation: str, key: str, by: Mapping[str, Sequence[str]]) -> list[Any]:
        """What EC2 finds by these filters. By a filter, an unknown id is no error."""
        filters = [{"Name": name, "Values": list(values)} for name, values in by.items()]
        return list(self.call("ec2", f"describe_{operation}", Filters=filters).get(key, []))

    def instances(self, by: Mapping[str, Sequence[str]]) -> list[Described]:
        """Those that are not terminated."""
        found = self.described("instances", "Reservations", {**by, "instance-state-name": _ALIVE})
        return [instance for each in found for instance in each["Instances"]]

    def role(self, instance: Described) -> str:
        """The name of its role; empty without one."""
        profile = instance.get("IamInstanceProfile", {}).get("Arn", "").rpartition("/")[2]
        asked = {"InstanceProfileName": profile, "unless": "NoSuchEntity"}
        found = self.call("iam", "get_instance_profile", **asked) if profile else None
        return "".join(r["RoleName"] for r in found["InstanceProfile"]["Roles"]) if found else ""

    def has_policy(self, role: str) -> bool:
        """Whether the nodes' policy is attached to the role."""
        found = self.call("iam", "list_attached_role_policies", RoleName=role)
        return any(each["PolicyArn"] == self.policy for each in found.get("AttachedPolicies", []))

    def refuse_other_stack(self, address: str, stack: str | None) -> None:
        """Raises CommandError for an address whose tag names another stack."""
        if stack not in (None, self.context.plane.found_name):
            raise refused(f"{address} belongs to the stack {stack}. Add: --stack {stack}")

    def typed(self, command: str) -> str:
        """A command for this cluster, with the options that found this stack."""
        chosen = self.context.chosen
        more = (
            f" --{key} {chosen[key]}" for key in ("stack", "region", "profile") if key in chosen
        )
        return f"eip-arbiter {command} {self.cluster}{''.join(more)}"

    def plan(self, sentence: str, service: str, operation: str, **asked: Any) -> None:
        """Plans one call."""
        self.changes.append((sentence, partial(self.call, service, operation, **asked)))

    def ask(self, question: str, lines: Sequence[str], *, yes: bool) -> list[str]:
        """Shows the planned changes and further lines, asks, and makes the changes in order."""
        planned = [sentence for sentence, _ in self.changes]
        click.echo(f"Cluster {self.cluster}, stack {self.context.plane.where}", err=True)
        for line in (*(f"  {sentence}" for sentence in planned), *lines):
            click.echo(line, err=True)
        self.context.confirm(question, yes=yes)
        for _, change in self.changes:
            change()
        return planned


# How the nodes reach AWS wherever the Elastic IP is: see "Network access to AWS" in docs/nodes.md.
#
# It sees neither a proxy nor another VPC's endpoints, so it only warns. The node's doctor tries it.


def look(
    account: Account,
    nodes: Sequence[Described],
    tables: Sequence[Described],
    moving: Collection[str],
) -> tuple[bool, list[str]]:
    """Whether the agents use the function's URL, and warnings; `moving` are the Elastic IPs."""
    vpcs = {"vpc-id": sorted({node["VpcId"] for node in nodes})}
    endpoints = account.described("vpc_endpoints", "VpcEndpoints", vpcs)
    uses_url, warnings = True, []
    for node in nodes:
        table = _table(node, tables)
        if _has_internet(node, table, moving):
            continue
        private = {
            each["ServiceName"].rpartition(".")[2]
            for each in endpoints
            if each["VpcId"] == node["VpcId"] and each["State"].lower() == "available"
            if each.get("PrivateDnsEnabled")
            or table["RouteTableId"] in each.get("RouteTableIds", ())
        }
        if private >= {"events", "dynamodb"}:
            uses_url = False  # AWS has no VPC endpoint for it
            continue
        fact = "has no route to AWS"
        if moving and node.get("PublicIpAddress"):
            fact = "reaches AWS only by its public IPv4 address, and loses that in a move"
        warnings.append(
            f"{named(node)} {fact}. Without AWS it cannot take over. Give it IPv6, a NAT gateway, "
            "or VPC endpoints for events and dynamodb: 'Network access to AWS' in docs/nodes.md."
        )
    return uses_url, warnings


def _table(node: Described, tables: Sequence[Described]) -> Described:
    """The route table of its subnet, or else the main one."""
    uses = {
        "main" if each.get("Main") else each.get("SubnetId"): table
        for table in tables
        for each in table.get("Associations", ())
        if table["VpcId"] == node["VpcId"]
    }
    return uses.get(node["SubnetId"]) or uses.get("main", {"RouteTableId": "", "Routes": []})


def _has_internet(node: Described, table: Described, moving: Collection[str]) -> bool:
    interfaces = node["NetworkInterfaces"]
    first = min(interfaces, key=lambda each: each["Attachment"]["DeviceIndex"])
    public = first.get("Association", {})
    is_own = public.get("IpOwnerId") != "amazon" and public.get("PublicIp") not in moving
    for route in (route for route in table["Routes"] if route.get("State") != "blackhole"):
        if route.get("NatGatewayId"):
            return True
        if route.get("DestinationIpv6CidrBlock") == "::/0" and first.get("Ipv6Addresses"):
            return True
        if route.get("DestinationCidrBlock") == "0.0.0.0/0":
            is_direct = route.get("GatewayId", "").startswith("igw-")
            if not is_direct or (public.get("PublicIp") and (is_own or not moving)):
                return True
    return False
