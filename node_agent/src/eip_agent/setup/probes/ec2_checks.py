"""Asks EC2 whether a restored resource agent could move its IP. Its monitor does not show that."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from typing import Any

from eip_contract.tags import TAG_CLUSTER, TAG_REPLACES, get_tags

from eip_agent.aws.http import AwsError
from eip_agent.cluster import ClusterError
from eip_agent.config import Settings
from eip_agent.pacemaker import movers
from eip_agent.setup import SetupError
from eip_agent.setup.probes import callers
from eip_agent.setup.probes.callers import Caller, Instance
from eip_agent.setup.swap.definitions import SAVED_DEFINITION_SECTION, get_agent
from eip_agent.setup.swap.edits import Probe

OWN_CREDENTIALS_ATTRIBUTE = "eip-agent-own-credentials"
"""The meta attribute with which an operator states that an agent does not use the node's role."""

_AWSEIP_ACTIONS = ("DescribeAddresses", "DescribeInstances", "DisassociateAddress")
"""What `awseip` calls besides `AssociateAddress`."""
_SCRIPT_ACTIONS = (*_AWSEIP_ACTIONS, "DescribeNetworkInterfaces")
"""The calls that another agent needs if its script names them."""
_BY_INTERFACE = re.compile(r"network[-_]?interface[-_]?id", re.IGNORECASE)
_DENIED, _ALLOWED = "UnauthorizedOperation", "DryRunOperation"
_NO_ID = "0" * 17
"""Stands for an ID that is unknown. Only a permission for all resources covers it."""


class _Calls:
    """Makes calls, and collects the actions that EC2 denies."""

    def __init__(self, caller: Caller) -> None:
        self._caller = caller
        self.denied: set[str] = set()

    def read(self, action: str, key: str) -> list[Any] | None:
        """Return a list from a lookup's response, or None if the lookup is denied."""
        try:
            return list(self._caller.call(action, {})[key])
        except AwsError as error:
            if error.code != _DENIED:
                raise
        self.denied.add(action)
        return None

    def dry_run(self, action: str, parameters: Mapping[str, str]) -> None:
        """Check the permission for a call, without changing anything."""
        try:
            self._caller.call(action, {**parameters, "DryRun": "true"})
        except AwsError as error:
            has_no_id = any(value.endswith(_NO_ID) for value in parameters.values())
            if error.code == _DENIED:
                self.denied.add(action)
            elif error.code != _ALLOWED and not (has_no_id and error.code.startswith("Invalid")):
                raise


def check(probe: Probe, values: Mapping[str, str], settings: Settings) -> None:
    """Raise `SetupError` if a mover would fail on this node once the fallback's policy is gone.

    `values` are the mover's parameters on this node.
    """
    name, agent = probe.primitive.attrib["id"], movers.identify_agent(probe.primitive)
    has_cli = agent in ("awseip", "aws-vpc-move-ip")
    if not has_cli and movers.is_marked(probe.primitive, OWN_CREDENTIALS_ATTRIBUTE):
        return
    subject = f"{name} ({get_agent(probe.primitive)})"
    try:
        instance = callers.read_instance(settings)
        calls = _Calls(_create_cli_caller(values) if has_cli else callers.RoleCaller(settings))
        if agent == "aws-vpc-move-ip":
            fault = _check_routes(calls, values, instance)
        elif agent == "awseip":
            fault = _check_awseip(calls, probe, values, instance, settings.cluster_id)
        else:
            fault = _check_script(calls, probe, values, instance)
    except (AwsError, ClusterError) as error:
        raise SetupError(
            f"Setup cannot check the EC2 permissions of {subject} on this node: {error}\n"
            f"Nothing was changed. {'It needs the AWS CLI.' if has_cli else _offer_mark(name)}"
        ) from error
    lines = []
    if actions := ", ".join(f"ec2:{action}" for action in sorted(calls.denied)):
        lines.append(
            f"On this node, {subject} lacks {actions}. The fallback's policy does not count, "
            "because leaving deletes it. Grant the permissions, and run this command again."
        )
        lines += [] if has_cli else [_offer_mark(name)]
    if fault:
        lines.append(
            f"{subject} would fail, because {fault}. To correct a parameter, see "
            f"{SAVED_DEFINITION_SECTION}."
        )
    if lines:
        raise SetupError("\n".join([*lines, "Nothing was changed."]))


def _offer_mark(name: str) -> str:
    return (
        "If its script does not use the instance's role, check its permissions yourself, and run: "
        f"crm_resource --resource {name} --meta --set-parameter {OWN_CREDENTIALS_ATTRIBUTE} "
        "--parameter-value true"
    )


def _create_cli_caller(values: Mapping[str, str]) -> Caller:
    caller = callers.CliCaller(values)
    if role := values.get("routing_table_role"):
        caller.assume_role(role)
    return caller


def _check_awseip(
    calls: _Calls, probe: Probe, values: Mapping[str, str], instance: Instance, cluster_id: str
) -> str:
    ip, addresses = values.get("elastic_ip"), calls.read("DescribeAddresses", "Addresses")
    address: Any = next((each for each in addresses or () if each.get("PublicIp") == ip), {})
    if addresses is not None and not address:
        return f"the account has no Elastic IP {ip}"
    named = values.get("private_ip_address", "")
    interface_id = instance.interface_ids.get(named, "")
    address = {"AllocationId": values.get("allocation_id"), **address}
    _dry_run_move(calls, _AWSEIP_ACTIONS, address, instance, interface_id)
    if named and not interface_id:
        return f"this node does not have the private_ip_address {named}"
    if addresses is None:
        return ""
    if values.get("allocation_id") != address["AllocationId"]:
        return f"allocation_id must be {address['AllocationId']}"
    return _describe_replacement(addresses, ip, cluster_id) or _compare_mapping(
        probe, address, addresses, instance, named or instance.primary_ip
    )


def _describe_replacement(addresses: list[Any], ip: str | None, cluster_id: str) -> str:
    """Return how another Elastic IP is taking the place of `ip` in the cluster, or ""."""
    for each in addresses:
        tags = get_tags(each)
        # The tag stays after the change, and another cluster can have the old IP by now.
        if tags.get(TAG_REPLACES) == ip and tags.get(TAG_CLUSTER) == cluster_id:
            if "AssociationId" in each:
                return f"{each['PublicIp']} has replaced {ip}, which only a running eip-agent knows"
            return (
                f"{each['PublicIp']} is replacing {ip}. Wait until the status is ok. If the "
                f"arbiter is down, delete the tag {TAG_CLUSTER} of {each['PublicIp']} instead"
            )
    return ""


def _compare_mapping(
    probe: Probe, address: Any, addresses: list[Any], instance: Instance, private_ip: str
) -> str:
    """Return why an Elastic IP must not be mapped to a private IP of this node, or ""."""
    if address.get("InstanceId") == instance.instance_id:
        current = address["PrivateIpAddress"]
        return "" if private_ip == current else f"private_ip_address must be {current} on this node"
    if probe.is_running:
        return f"{address['PublicIp']} is not associated with this node"
    for each in addresses:
        place = each.get("InstanceId"), each.get("PrivateIpAddress")
        if place == (instance.instance_id, private_ip):
            return f"it would displace {each['PublicIp']} from {private_ip}"
    return ""


def _check_script(
    calls: _Calls, probe: Probe, values: Mapping[str, str], instance: Instance
) -> str:
    """Check an agent of which only the script tells what it calls."""
    script = movers.read_script(probe.primitive)
    words = re.sub("[-_]", "", script).lower()
    actions = [action for action in _SCRIPT_ACTIONS if action.lower() in words]
    addresses = calls.read("DescribeAddresses", "Addresses")
    if "DescribeAddresses" not in actions:
        calls.denied.clear()  # Only this check needed the lookup.
    named = [each for each in values.values() if each.startswith("eipalloc-")]
    address: Any = {"AllocationId": probe.allocation_id or next(iter(named), "")}
    keys = {probe.allocation_id} if probe.allocation_id else set(values.values())
    found = [each for each in addresses or () if keys & {each["AllocationId"], each["PublicIp"]}]
    if addresses is not None and address["AllocationId"] and not found:
        return f"the account has no Elastic IP {address['AllocationId']}"
    interface_id = instance.interface_id if _BY_INTERFACE.search(script) else ""
    address = found[0] if found else address
    _dry_run_move(calls, actions, address, instance, interface_id)
    if named and address["AllocationId"] not in named:
        return f"the Elastic IP is {address['AllocationId']}, and not {named[0]}"
    public_ips = {each["PublicIp"] for each in addresses or ()}.intersection(values.values())
    if public_ips and found and address["PublicIp"] not in public_ips:
        return f"the Elastic IP is {address['PublicIp']}, and not {min(public_ips)}"
    return ""


def _dry_run_move(
    calls: _Calls, actions: Collection[str], address: Any, instance: Instance, interface_id: str
) -> None:
    """Dry-run `actions`, and the association with an interface, or else with the instance."""
    target = {"NetworkInterfaceId": interface_id}
    association = {
        "AllocationId": address["AllocationId"] or f"eipalloc-{_NO_ID}",
        **(target if interface_id else {"InstanceId": instance.instance_id}),
    }
    calls.dry_run("AssociateAddress", association)
    others = {
        "DescribeInstances": {"InstanceId.1": instance.instance_id},
        "DescribeNetworkInterfaces": {"NetworkInterfaceId.1": instance.interface_id},
        "DisassociateAddress": {
            "AssociationId": address.get("AssociationId") or f"eipassoc-{_NO_ID}"
        },
    }
    for action in sorted(others.keys() & set(actions)):
        calls.dry_run(action, others[action])


def _check_routes(calls: _Calls, values: Mapping[str, str], instance: Instance) -> str:
    destination = f"{values.get('ip') or values.get('address')}/32"
    listed = set(values.get("routing_table", "").replace(",", " ").split())
    tables = calls.read("DescribeRouteTables", "RouteTables")
    targets = {
        table["RouteTableId"]: route.get("NetworkInterfaceId")
        for table in tables or ()
        for route in table["Routes"]
        if route.get("DestinationCidrBlock") == destination
    }
    without_route = set() if tables is None else listed - targets.keys()
    route = {"DestinationCidrBlock": destination, "NetworkInterfaceId": instance.interface_id}
    for table in sorted(listed - without_route):
        calls.dry_run("ReplaceRoute", {"RouteTableId": table, **route})
    if without_route:
        return f"there is no route to {destination} in {', '.join(sorted(without_route))}"
    # Another VPC can use the same overlay IP, but not the same network interface.
    interfaces = {targets.get(table) for table in listed} - {None}
    missing = sorted(each for each in targets.keys() - listed if targets[each] in interfaces)
    return f"routing_table must include {', '.join(missing)}" if missing else ""
