"""Build the commands of `setup --leave`, which replace or delete the arbiter resources."""

from __future__ import annotations

import copy
import xml.etree.ElementTree as ET
from collections.abc import Iterator

from eip_agent.pacemaker import multiple_active
from eip_agent.pacemaker.crm_mon import MERGE_BAN_PREFIX
from eip_agent.pacemaker.ip_agents import (
    AWS_VPC_MOVE_IP,
    AWSEIP,
    get_local_id,
)
from eip_agent.pacemaker.promotion_order import is_started_before
from eip_agent.tools.doctor.resource_checks import ALERT_AGENT
from eip_agent.tools.setup import private_ips
from eip_agent.tools.setup.configuration import Configuration, SetupError
from eip_agent.tools.setup.failure_handling import remove_kept_options
from eip_agent.tools.setup.interfaces import choose_stock_interface, hand_over_address
from eip_agent.tools.setup.resource_xml import (
    ARBITER_AGENT,
    PROMOTION_ORDER_PREFIX,
    apply_changes,
    choose_stock_agent,
    convert_to_arbiter_resource,
    create_stock_resource,
    get_parameters,
    get_route_tables,
    set_attributes,
)
from eip_agent.tools.setup.shell import Command, build_delete_command, build_replace_command

NO_AGENT = "nothing"
"""The value of `--leave` that deletes the arbiter resources without replacing them."""


def remove_resources(config: Configuration, target_agent: str) -> Iterator[Command]:
    """Yield the commands that replace or delete the `ocf:eip-arbiter:eip` resources.

    `target_agent` is the value of `--leave`. `NO_AGENT` deletes the resources. With any other
    value, `build_replacement` provides the definition that replaces each resource.
    """
    for name in config.resources:
        replacement = build_replacement(config, name, target_agent)
        if replacement is not None:
            yield build_replace_command(replacement)
        elif config.get_type(name) == ARBITER_AGENT:
            # Both shells also delete the resource's constraints, and its group if that is left
            # empty.
            yield config.build_command("delete_resource", id=name)
        # Deleting the local resource in maintenance mode leaves the overlay IP on the network
        # interface. aws-vpc-move-ip takes it over from there. Without an IP resource to follow,
        # a local resource could move away from the node that the routes point to.
        if config.owns_local_resource(name):
            yield config.build_command("delete_resource", id=get_local_id(name))
        # An interrupted run may have replaced the definition already.
        definition = config.find(name) if replacement is None else replacement
        if definition is not None:
            yield from hand_over_address(config, definition)


def describe_lost_orders(config: Configuration, name: str) -> Iterator[str]:
    """Yield a message if only the local resource waits for other resources, such as NFS exports."""
    if not config.owns_local_resource(name):
        return
    cib, local_id = config.cib, get_local_id(name)
    others = {each.attrib["id"] for each in cib.iterfind("configuration/resources//primitive")}
    earlier = [
        other
        for other in sorted(others - {*config.resources, *map(get_local_id, config.resources)})
        if is_started_before(cib, other, local_id) and not is_started_before(cib, other, name)
    ]
    if earlier:
        yield (
            f"{name}: the address no longer waits for {', '.join(earlier)}, because {local_id} is "
            f"deleted. To keep that order, make {name} start later in its group or constraints."
        )


def delete_settings(config: Configuration) -> Iterator[Command]:
    """Yield the commands that delete setup's alert, promotion orders and resource settings.

    A setting whose value the operator has changed now belongs to the operator, and stays.
    The commands also delete the bans that the agents created after partitions merged.
    """
    if config.find_alerts():
        yield build_delete_command(f'//alert[@path="{ALERT_AGENT}"]')
    for constraint in config.cib.iterfind("configuration/constraints/*"):
        constraint_id = constraint.get("id", "")
        if constraint_id.startswith((PROMOTION_ORDER_PREFIX, MERGE_BAN_PREFIX)):
            yield build_delete_command(f'//{constraint.tag}[@id="{constraint_id}"]')
    # Groups come first, so that their members never inherit `block`.
    yield from delete_multiple_active(config, "group")
    yield from delete_multiple_active(config, "primitive")


def delete_multiple_active(config: Configuration, tag: str) -> Iterator[Command]:
    """Yield the commands that delete setup's setting from each "group" or "primitive"."""
    for setting in multiple_active.find_setup_settings(config.cib, tag):
        yield build_delete_command(f'//nvpair[@id="{setting.nvpair_id}"]')


def build_replacement(config: Configuration, name: str, target_agent: str) -> ET.Element | None:
    """Return the `awseip` or `aws-vpc-move-ip` definition that `--leave` gives a resource.

    If the resource existed before setup, it gets its original definition back. Otherwise, this
    method builds a new definition. Both include the changes that the operator has made since.

    Args:
        config: The cluster's configuration.
        name: The ID of the IP resource.
        target_agent: The value of `--leave`: "awseip", "aws-vpc-move-ip", `NO_AGENT`, or "" if
            the operator gave no value.

    Returns:
        A `primitive` element, or None if no replacement is needed. That is the case if the
        resource is to be deleted (`NO_AGENT`) or does not use `ocf:eip-arbiter:eip`.

    Raises:
        SetupError: There is no original definition, and `target_agent` is missing or cannot
            manage the floating IP.
    """
    current = copy.deepcopy(config.find(name))
    if current is None or config.get_type(name) != ARBITER_AGENT or target_agent == NO_AGENT:
        return None
    # The parameters of the arbiter's resource agent mean nothing to another agent.
    ignored_tags = {"instance_attributes"}
    primitive = config.read_original_definition(name)
    if primitive is None:
        _check_target_agent(config, name, target_agent)
        nic = choose_stock_interface(config, name)
        primitive = create_stock_resource(name, config.addresses[name], nic)
        # The cluster shell chose some of the operations, so a difference need not be a change.
        ignored_tags.add("operations")
    # Any difference from the definition that setup writes is a change by the operator.
    converted = convert_to_arbiter_resource(primitive, config.cib)
    for definition in (converted, current):
        definition[:] = [section for section in definition if section.tag not in ignored_tags]
    remove_kept_options(config, current)
    apply_changes(converted, current, primitive)

    # Route tables may have been added or removed since the original definition was stored.
    tables = get_route_tables(config.addresses[name]) if name in config.addresses else []
    stored = get_parameters(config.expand(primitive)).get("routing_table", "")
    if tables and set(tables) != set(stored.replace(",", " ").split()):
        set_attributes(primitive, "instance_attributes", {"routing_table": ",".join(tables)})
    is_awseip = config.expand(primitive).get("type") == AWSEIP
    if is_awseip and private_ips.PARAMETER not in config.options:
        private_ips.update_parameter(config, name, primitive)
    if config.options:
        set_attributes(primitive, "instance_attributes", config.options)
    return primitive


def _check_target_agent(config: Configuration, name: str, target_agent: str) -> None:
    """Raise `SetupError` unless a resource can switch to `awseip` or `aws-vpc-move-ip`.

    `target_agent` is the resource agent that the operator passed to `--leave`, or "" if none.
    """
    if not target_agent:
        raise SetupError(
            f"Resource {name} has no previous resource agent to restore.\n"
            f"To keep failover, pass --leave {AWSEIP} or --leave {AWS_VPC_MOVE_IP}.\n"
            "To leave the floating IP on this node permanently, run: "
            f"eip-agent setup --leave {NO_AGENT}"
        )
    # `--leave` takes only one resource agent, but a cluster can have both Elastic IPs and
    # overlay IPs. Either value is then accepted, and each IP gets the agent that can move it.
    usable_agents = set(map(choose_stock_agent, config.addresses.values()))
    address = config.addresses.get(name)
    if address is None or target_agent not in usable_agents:
        raise SetupError(
            f"eip-agent reports no floating IP for {name} that {target_agent} can move.\n"
            f"Make sure that eip-agent is running. Pass --leave {AWSEIP} for an Elastic IP, or "
            f"--leave {AWS_VPC_MOVE_IP} for an overlay IP. --leave {NO_AGENT} needs no agent."
        )
    # Check for an Elastic IP (no route tables) on a secondary private IP (index above 0).
    is_secondary = not get_route_tables(address) and address["private_ip_index"]
    # The agent lists the private IPs of only those nodes of which the arbiter has a report.
    if is_secondary and not (address.get("private_ips") or private_ips.PARAMETER in config.options):
        raise SetupError(
            f"Resource {name} uses a secondary private IP, which awseip needs as a parameter.\n"
            "Run this command again with: --option private_ip_address=ADDRESS"
        )
