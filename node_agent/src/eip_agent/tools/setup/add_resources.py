"""Build the commands that create, convert and place the resources of floating IPs.

The functions omit commands whose changes the CIB already has.
"""

from __future__ import annotations

import re
import xml.etree.ElementTree as ET
from collections.abc import Iterator, Mapping, Sequence

from eip_agent.pacemaker import multiple_active
from eip_agent.pacemaker.ip_agents import (
    STOCK_AGENTS,
    get_local_id,
)
from eip_agent.pacemaker.promotion_order import (
    MissingOrder,
    find_missing_demotion_orders,
    find_missing_orders,
    is_started_before,
)
from eip_agent.tools.doctor.resource_checks import ALERT_AGENT, TRUE_VALUES
from eip_agent.tools.setup import failure_handling
from eip_agent.tools.setup.configuration import Configuration, SetupError
from eip_agent.tools.setup.draft import (
    ORDER_KINDS,
    Edit,
    NewConstraint,
    NewGroup,
    NewMember,
    build_draft,
)
from eip_agent.tools.setup.interfaces import build_local_parameters, copy_interface_rules
from eip_agent.tools.setup.local_orders import plan_local_orders
from eip_agent.tools.setup.nfs import find_exports, find_notifiers
from eip_agent.tools.setup.remove_resources import delete_multiple_active
from eip_agent.tools.setup.resource_xml import (
    ARBITER_AGENT,
    ARBITER_OPERATIONS,
    ID_PREFIX,
    KEPT_TAGS,
    LOCAL_META,
    NEW_RESOURCE_META,
    PROMOTION_ORDER_PREFIX,
    STANDALONE_ATTRIBUTE,
    convert_to_arbiter_resource,
    find_referenced_ids,
    get_parameters,
    get_route_tables,
    get_stock_ip,
    is_promotable,
    is_standalone,
)
from eip_agent.tools.setup.shell import Command, build_replace_command, format_operations

NO_SERVICE = "none"
"""The value of `--with` for floating IPs that are not colocated with any service."""
_DEFAULT_GROUP = "service"
"""The group that keeps several new resources together if there is no service."""
_DEFAULT_RESOURCE_IDS = ("eip", "vip")
"""The IDs that `eip-arbiter join` chooses if the operator does not name the resource."""
_RESOURCE_TAGS = ("primitive", "group", "clone", "master", "bundle")
_HELPER_TYPES = re.compile(
    "pingd?|ethmonitor|ifspeed|Health.*|SysInfo|NodeUtilization|storage-mon|MailTo|ClusterMon"
    "|controld|lvmlockd|clvmd?|o2cb|SAPHanaTopology|SAPHanaFilesystem"
)
"""Matches the resource agents that monitor or support the cluster, but serve no clients."""


def list_service_candidates(config: Configuration) -> list[str]:
    """Return the IDs of the top-level resources that could serve clients.

    Fencing devices, monitoring and locking resources, and the floating IPs' own resources do not
    count.
    """
    excluded = {*config.resources, *map(get_local_id, config.resources)}
    return [
        resource.get("id", "")
        for resource in config.resolve_all("resources/*")
        if resource.tag in _RESOURCE_TAGS and resource.get("id") not in excluded
        if resource.tag == "bundle" or not all(map(_is_helper, resource.iter("primitive")))
    ]


def _is_helper(primitive: ET.Element) -> bool:
    agent = primitive.get("type", "")
    return primitive.get("class") == "stonith" or bool(_HELPER_TYPES.fullmatch(agent))


def detect_service(config: Configuration) -> str:
    """Return the ID of the service, which is the resource that needs the floating IPs.

    Without a candidate, return `NO_SERVICE`.

    Raises:
        SetupError: Several resources could be the service.
    """
    candidates = list_service_candidates(config)
    if len(candidates) > 1:
        raise SetupError(
            f"Several resources could need the floating IP: {', '.join(candidates)}.\n"
            "Choose one, or pass --with none. "
            f"For example, run: eip-agent setup --with {candidates[0]}"
        )
    return candidates[0] if candidates else NO_SERVICE


def resolve_service(config: Configuration, name: str) -> str:
    """Return the ID that constraints must use for the service that `--with` names.

    For a resource inside a clone or a bundle, that is the ID of the clone or bundle.

    Raises:
        SetupError: There is no such resource.
    """
    if name == NO_SERVICE:
        return name
    for top in config.cib.iterfind("configuration/resources/*"):
        if any(inner.get("id") == name and inner.tag in _RESOURCE_TAGS for inner in top.iter()):
            return name if top.tag == "group" else top.get("id", "")
    choices = ", ".join([*list_service_candidates(config), NO_SERVICE])
    raise SetupError(
        f"Pacemaker has no resource named {name}.\nPass one of these to --with: {choices}"
    )


def check_followed_resources(config: Configuration, service: str) -> None:
    """Raise `SetupError` if an unrelated resource seems to have a floating IP's ID by accident.

    A floating IP may follow any resource, which setup leaves unchanged. That is probably not
    intended if the ID is a default, or if `service` (the value of `--with`) has no effect.
    """
    is_service_unused = service != NO_SERVICE and not any(map(config.is_new, config.resources))
    for name in config.resources:
        if name == service or config.get_type(name) in ("", ARBITER_AGENT, *STOCK_AGENTS):
            continue
        if name in _DEFAULT_RESOURCE_IDS or is_service_unused:
            raise SetupError(
                f"The ID {name} is already in use ({config.get_type(name)}).\n"
                "To give the floating IP its own resource, run `eip-arbiter join` again with "
                "a different --resource.\n"
                f"To make the IP follow {name} instead, run: eip-agent setup --with {name}"
            )


def check_stock_agents(config: Configuration) -> None:
    """Check the stock agents' resources against the arbiter's configuration.

    If the ID of such a resource is in `config.resources`, setup will convert the resource to
    `ocf:eip-arbiter:eip`. Setup leaves the other resources unchanged.

    Raises:
        SetupError: A resource does not match, or several resources manage one floating IP.
    """
    stock_ips = {
        primitive.get("id", ""): get_stock_ip(primitive)
        for primitive in filter(get_stock_ip, config.resolve_all("resources//primitive"))
    }
    for name in config.resources:
        if (parameters := STOCK_AGENTS.get(config.get_type(name))) and name not in stock_ips:
            raise SetupError(
                f"Resource {name} has no {parameters[0]} parameter, so its IP is unknown.\n"
                "Set that parameter, which restarts the resource, then run this command again."
            )
    for stock_id, stock_ip in stock_ips.items():
        duplicates = [name for name, ip in stock_ips.items() if ip == stock_ip]
        routing_table = get_parameters(config.resolve(stock_id)).get("routing_table", "")
        stock_tables = routing_table.replace(",", " ").split()  # The agent accepts both.
        for name in config.resources:
            ip = config.addresses[name]["address"]
            tables = get_route_tables(config.addresses[name])
            if stock_ip == ip and len(duplicates) > 1:
                raise SetupError(
                    f"Resources {' and '.join(duplicates)} manage the same IP, {ip}.\n"
                    "Merge them into one resource, then run this command again."
                )
            if stock_id == name:
                # Setup will convert this resource, so the arbiter must manage the same IP and
                # every route table that the resource updates today.
                is_conflict = stock_ip != ip or not set(stock_tables) <= set(tables)
            else:
                # This is a different resource from `name`. If it manages the same IP, it would
                # compete with the arbiter for that IP.
                is_conflict = stock_ip == ip
            if is_conflict:
                table_options = "".join(f" --route-table {table}" for table in stock_tables)
                raise SetupError(
                    f"Pacemaker resource {stock_id} ({stock_ip}) does not match the arbiter's "
                    f"configuration for {name} ({', '.join([ip, *tables])}).\n"
                    f"On your workstation, run: eip-arbiter join {config.cluster_id} "
                    f"--address {stock_ip} --resource {stock_id}{table_options}"
                )


def add_resources(
    config: Configuration, service: str, complete: Sequence[str] = ()
) -> Iterator[Command]:
    """Yield the commands that give each floating IP an `ocf:eip-arbiter:eip` resource.

    A stock agent's existing resource is converted in place. A missing resource
    is created, and is grouped or colocated with `service`. An overlay IP also gets a "local"
    `IPaddr2` resource, which adds the IP to the network interface. `complete` lists other IP
    resources that are already set up, but whose groups may lack `multiple-active` settings.

    Raises:
        SetupError: An ID is taken, a resource cannot be converted, or a local resource lacks
            a parameter.
    """
    yield from create_alert(config)
    placement, groups = _place_resources(config, service)
    placement += plan_local_orders(config)
    for name in config.resources:
        primitive, local_id = config.find(name), get_local_id(name)
        if primitive is None:
            yield _create_arbiter_resource(config, name, groups[name])
        if config.needs_local_resource(name) and not _has_local_resource(config, name):
            _check_id_unused(config, local_id)
            parameters = ["=".join(pair) for pair in build_local_parameters(config, name).items()]
            yield _create_local_resource(config, name, groups[name], parameters)
        if primitive is not None and config.get_type(name) in STOCK_AGENTS:
            _check_convertible(config, primitive)
            if config.needs_local_resource(name):
                yield from copy_interface_rules(config, name)
            converted = convert_to_arbiter_resource(primitive, config.cib)
            yield build_replace_command(failure_handling.add_kept_options(config, converted))
    yield from _allow_on_cluster_nodes(config)
    yield from (_build_edit_command(config, edit) for edit in placement)
    yield from split_local_orders(config, placement)
    yield from create_promotion_orders(config, predict_missing_orders(config, service))
    draft = build_draft(config.cib, placement)
    yield from create_demotion_orders(draft, [*filter(config.is_new, config.resources), *complete])
    ip_resources = _select_arbiter_resources(config, [*config.resources, *complete])
    blocking = multiple_active.plan_blocking(draft, ip_resources)
    for setting in dict.fromkeys([*_plan_stop_unexpected(config, groups), *blocking]):
        yield _set_multiple_active(config, setting)


def list_differences(config: Configuration, service: str) -> Iterator[str]:
    """Yield a message for each way in which `add_resources` departs from the existing settings."""
    placement, groups = _place_resources(config, service)
    names = _select_arbiter_resources(config, config.resources)
    for name in names:
        if config.get_type(name) != ARBITER_AGENT:
            yield from failure_handling.describe_differences(config, name, groups[name])
    blocking = multiple_active.plan_blocking(build_draft(config.cib, placement), names)
    for name, value in dict.fromkeys([*_plan_stop_unexpected(config, groups), *blocking]):
        if config.exists(name):
            yield f"{name}: multiple-active is set to {value}."


def split_local_orders(config: Configuration, edits: Sequence[Edit] = ()) -> Iterator[Command]:
    """Yield the commands that split each order of a local resource into a start and a stop.

    Without fencing, the standby node starts an ungrouped local resource during a partition.
    With a symmetrical order, stopping that duplicate also restarts the IP resource and the
    service on the node that has the IP. Two asymmetrical orders keep the sequence without that.

    `edits` has the constraints that this plan creates before these commands run.
    """
    if multiple_active.is_fencing_enabled(config.cib):
        return
    new_ids = {edit.id for edit in edits if isinstance(edit, NewConstraint)}
    for name in config.resources:
        local_id = get_local_id(name)
        order_id = f"{local_id}-then-{name}"
        if order_id in new_ids or multiple_active.has_unsplit_local_order(config.cib, name):
            update = (
                f'<constraints><rsc_order id="{order_id}" symmetrical="false"/>'
                f'<rsc_order id="{ID_PREFIX}stop-{local_id}" symmetrical="false" '
                f'first="{name}" first-action="stop" then="{local_id}" then-action="stop"/>'
                "</constraints>"
            )
            yield ["cibadmin", "--modify", "--xml-text", update]


def update_group_blocking(config: Configuration) -> Iterator[Command]:
    """Yield the commands that block the IP resources' groups, or unblock them with fencing."""
    if multiple_active.is_fencing_enabled(config.cib):
        yield from delete_multiple_active(config, "group")
    ip_resources = _select_arbiter_resources(config, config.resources)
    for setting in multiple_active.plan_blocking(config.cib, ip_resources):
        yield _set_multiple_active(config, setting)


def predict_missing_orders(config: Configuration, service: str) -> list[MissingOrder]:
    """Return the promotion orders that the resources need once they run with `service`."""
    placement, _ = _place_resources(config, service)
    placement += plan_local_orders(config)
    return find_missing_orders(build_draft(config.cib, placement), config.resources)


def create_promotion_orders(
    config: Configuration, orders: Sequence[MissingOrder]
) -> Iterator[Command]:
    """Yield the commands that create the orders, except for those that would form a loop."""
    for clone, name, would_loop in orders:
        if not would_loop:
            order_id = f"{PROMOTION_ORDER_PREFIX}{clone}-then-{name}"
            _check_id_unused(config, order_id)
            yield config.build_command(
                "start_after_promotion", id=order_id, clone=clone, resource=name
            )


def create_demotion_orders(cib: ET.Element, names: Sequence[str]) -> Iterator[Command]:
    """Yield the commands that keep overlay IPs on their interfaces until a demotion has ended."""
    for name in names:
        local_id = get_local_id(name)
        for clone in find_missing_demotion_orders(cib, name):
            xml = (
                f'<rsc_order id="{ID_PREFIX}demote-{clone}-then-{local_id}" first="{clone}" '
                f'first-action="demote" then="{local_id}" then-action="stop" '
                'kind="Optional" symmetrical="false"/>'
            )
            yield ["cibadmin", "--create", "--scope", "constraints", "--xml-text", xml]


def create_alert(config: Configuration) -> Iterator[Command]:
    """Yield the command that registers the alert agent, unless it is already registered.

    Pacemaker runs that script on cluster events, to make eip-agent poll immediately.
    """
    if not config.find_alerts():
        _check_id_unused(config, "eip-agent")
        yield config.build_command("create_alert", path=ALERT_AGENT)


def mark_standalone(config: Configuration, requested_service: str | None) -> Iterator[Command]:
    """Yield the commands that record an explicit `--with none`.

    If setup merely finds no service, nothing is recorded, because a service might be added later.
    """
    for name in _select_arbiter_resources(config, config.resources):
        if requested_service == NO_SERVICE and not is_standalone(config.find(name)):
            setting = ["--set-parameter", STANDALONE_ATTRIBUTE, "--parameter-value", "true"]
            yield ["crm_resource", "--resource", name, "--meta", *setting]


def needs_placement(config: Configuration, service: str) -> bool:
    """Return True if a resource lacks the group or constraint that keeps it with `service`."""
    placement, _ = _place_resources(config, service)
    return bool(placement)


def _has_local_resource(config: Configuration, name: str) -> bool:
    """Return True if the local resource exists, and is not another resource with its ID."""
    local_id, address = get_local_id(name), config.addresses[name]["address"]
    ip = get_parameters(config.resolve(local_id)).get("ip")
    # If the route's destination is a prefix list, only the operator knows the IP.
    is_same_ip = ip == config.options.get("ip", address) or address.startswith("pl-")
    return config.get_type(local_id) == "IPaddr2" and is_same_ip


def _check_convertible(config: Configuration, primitive: ET.Element) -> None:
    """Raise `SetupError` if the CIB depends on a part of a resource that conversion removes."""
    name, template = primitive.get("id"), primitive.get("template", "")
    for kind in ("location", "colocation", "order", "ticket"):
        if constraints := config.find_constraints(kind, template):
            raise SetupError(
                f"Constraint {min(constraints)} refers to the template {template}, which "
                f"{name} can no longer use after setup.\n"
                "Make the constraint refer to the resources, then run this command again."
            )
    removed = [part for top in primitive if top.tag not in KEPT_TAGS for part in top.iter()]
    if shared := find_referenced_ids(removed, config.cib):
        raise SetupError(
            f"Another resource refers to {min(shared)}, which setup must remove from {name}.\n"
            "Replace that id-ref with a copy, then run this command again."
        )


def _check_id_unused(config: Configuration, element_id: str) -> None:
    """Raise `SetupError` if the CIB already has an ID that setup needs for a new element."""
    if config.exists(element_id):
        raise SetupError(
            f"The ID {element_id} is already in use ({config.get_type(element_id)}).\n"
            "Setup needs this ID. Rename that CIB element, then run this command again."
        )


def _create_arbiter_resource(config: Configuration, name: str, group: str) -> Command:
    """Return the command that creates a new IP resource, which will then join `group`."""
    operations = failure_handling.plan_arbiter_operations(config, name)
    _, operations["start"]["timeout"] = ARBITER_OPERATIONS["start"]
    meta = {**NEW_RESOURCE_META, **failure_handling.plan_default_overrides(config, name, group)}
    return config.build_command(
        "create_arbiter_resource",
        id=name,
        operations=format_operations(config.cluster_shell, operations),
        meta=list(map("=".join, meta.items())),
    )


def _create_local_resource(
    config: Configuration, name: str, group: str, parameters: list[str]
) -> Command:
    """Return the command that creates the local resource for the IP resource `name`."""
    operations = failure_handling.plan_local_operations(config, name)
    meta = {**LOCAL_META, **failure_handling.plan_local_meta(config, name, group)}
    return config.build_command(
        "create_local_resource",
        id=get_local_id(name),
        parameters=parameters,
        operations=format_operations(config.cluster_shell, operations),
        meta=list(map("=".join, meta.items())),
    )


def _allow_on_cluster_nodes(config: Configuration) -> Iterator[Command]:
    """Yield the commands that let the resources that setup creates run in an opt-in cluster.

    With `symmetric-cluster=false`, a resource runs only where a location constraint allows it.
    The rule also matches cluster nodes that are added later. It does not match remote or guest
    nodes, and its score of 0 leaves the operator's preferences unchanged.
    """
    if config.get_setting("crm_config", "symmetric-cluster") in ("", *TRUE_VALUES):
        return
    local_ids = map(get_local_id, filter(config.needs_local_resource, config.resources))
    for name in (*filter(config.is_new, config.resources), *local_ids):
        constraint_id = f"{name}-on-cluster-nodes"
        if config.cib.find(f".//rsc_location[@id='{constraint_id}'][@rsc='{name}']") is None:
            _check_id_unused(config, constraint_id)
            yield config.build_command("allow_on_cluster_nodes", id=constraint_id, resource=name)


def _place_resources(config: Configuration, service: str) -> tuple[list[Edit], dict[str, str]]:
    """Plan the groups and constraints that keep related resources on the same node.

    Each floating IP resource that setup creates must run with `service`. Each `IPaddr2`
    ("local") resource must run with the resource that moves its overlay IP.

    A new IP starts before its service, except that clients must not reach an NFS server before its
    exports. An overlay IP's local resource therefore starts after the exports. An Elastic IP has no
    local resource, so the IP resource itself starts after them.

    Returns:
        The edits, and a mapping from each IP resource to the group that it will then be in.
        The group is "" for an ungrouped resource.
    """
    service_element = config.resolve(service)
    groups = {name: config.get_group(name) for name in config.resources}
    new_resources = [name for name in config.resources if config.is_new(name)]
    ungrouped = [name for name in new_resources if not groups[name]]
    edits: list[Edit] = []
    exports = find_exports(config, service)
    if service_element is not None:
        # If a resource is already in a group, constrain the group instead of the resource.
        for name in dict.fromkeys(groups[resource] or resource for resource in new_resources):
            if name == service or service in config.get_members(name):
                continue  # This group is the service, or already contains the service.
            is_overlay = name in ungrouped and get_route_tables(config.addresses[name])
            earlier = {} if is_overlay else exports
            members = config.get_members(service)
            has_all_exports = set(exports) <= set(members)
            if name in ungrouped and has_all_exports and _can_prepend_to_group(config, service):
                position = ("after", list(earlier)[-1]) if earlier else ("before", members[0])
                edits.append(NewMember(service, name, *position))
                groups[name] = service
            else:
                edits.extend(_constrain_to_service(config, name, service_element, earlier))
    elif len(ungrouped) > 1 or any(map(config.needs_local_resource, ungrouped)):
        # There is no service, so a new group keeps the IP and local resources together.
        group = f"{ungrouped[0]}-group" if config.exists(_DEFAULT_GROUP) else _DEFAULT_GROUP
        _check_id_unused(config, group)
        edits.append(NewGroup(group, ungrouped))
        groups.update(dict.fromkeys(ungrouped, group))
    for name in filter(config.needs_local_resource, config.resources):
        earlier = exports if name in new_resources else {}
        edits.extend(_place_local_resource(config, name, groups[name], earlier))
    for name in new_resources if exports else ():
        edits += _order_notifiers(config, name, service, build_draft(config.cib, edits))
    return edits, groups


def _order_notifiers(
    config: Configuration, name: str, service: str, draft: ET.Element
) -> Iterator[Edit]:
    """Yield an order for each NFS notifier that `draft` starts in parallel with the address."""
    address = get_local_id(name) if config.needs_local_resource(name) else name
    for notifier in find_notifiers(config, service):
        pairs = ((address, notifier), (notifier, address))
        if not any(is_started_before(draft, *pair) for pair in pairs):
            yield from _create_constraint(config, "start_before_optional", address, notifier)


def _can_prepend_to_group(config: Configuration, service: str) -> bool:
    """Return True if the service is a group that can take an IP resource as its first member.

    All members follow the first one. A member that is also colocated with another resource
    would stop as soon as that resource moved without the IP.
    """
    members = config.get_members(service)
    return bool(members) and not any(config.find_constraints("colocation", m) for m in members)


def _constrain_to_service(
    config: Configuration, name: str, service: ET.Element, earlier: Mapping[str, str]
) -> Iterator[Edit]:
    """Yield the missing constraints that keep `name` with the service.

    `name` is the ID of a floating IP's resource, or of the group that contains that resource.
    If `earlier` has results of `find_exports`, `name` starts after them, not before the service.

    The IP follows the service. The reverse colocation would stop a service that must also run
    with another resource, because Pacemaker would place that resource and the IP independently.
    The order constraint keeps the service off the side of a split-brain that lacks the IP.
    """
    service_id = service.get("id", "")
    if service.tag == "group" and not _can_prepend_to_group(config, service_id):
        # Pacemaker does not pass a ban of the IP through a group to the colocations of its
        # members, so the group would stop instead of moving. Follow the first member instead.
        service_id = next(iter(config.get_members(service_id)), service_id)
    action = "colocate_with_promoted" if is_promotable(service) else "colocate"
    yield from _create_constraint(config, action, name, service_id)
    # An existing order that starts the IP first is kept, because the new orders would form a loop.
    if earlier and not any(is_started_before(config.cib, name, n) for n in (service_id, *earlier)):
        for other, order_action in earlier.items():
            yield from _create_constraint(config, order_action, other, name)
    elif service.tag in ("group", "primitive"):
        yield from _create_constraint(config, "start_before", name, service_id)


def _place_local_resource(
    config: Configuration, name: str, group: str, earlier: Mapping[str, str]
) -> Iterator[Edit]:
    """Yield the edits that keep an IP resource and its `IPaddr2` resource on one node.

    The two can start in either order, but both must start before the resources that use the IP.

    `group` is the group of the IP resource `name`, or "" if it is not in a group. `earlier`
    has the results of `find_exports` that must start before the local resource.
    """
    local_id = get_local_id(name)
    if not group or config.get_group(local_id) not in ("", group):
        yield from _create_constraint(config, "colocate", local_id, name)
        if earlier and not is_started_before(config.cib, local_id, name):
            for other, action in earlier.items():
                yield from _create_constraint(config, action, other, local_id)
        # An earlier setup may have ordered the local resource after an NFS service's exports.
        elif not (config.is_new(name) and config.find_constraints("order", local_id)):
            # Without a shared group, other resources wait only for the IP resource.
            # Starting the local resource before the IP resource makes them wait for both.
            yield from _create_constraint(config, "start_before", local_id, name)
    elif not config.get_group(local_id):
        # A group starts its members in order. With the local resource directly after the IP
        # resource, all later members wait for both.
        members = [member for member in config.get_members(group) if member in (name, *earlier)]
        yield NewMember(group, local_id, "after", members[-1] if members else name)


def _build_edit_command(config: Configuration, edit: Edit) -> Command:
    """Return the command that creates a constraint or a group, or that extends a group."""
    if isinstance(edit, ET.Element):
        xml = ET.tostring(edit, "unicode")
        return ["cibadmin", "--create", "--scope", "constraints", "--xml-text", xml]
    if isinstance(edit, NewConstraint):
        return config.build_command(edit.action, id=edit.id, first=edit.first, second=edit.second)
    if isinstance(edit, NewGroup):
        return config.build_command("create_group", id=edit.id, members=edit.members)
    position = [edit.side, edit.neighbor]
    return config.build_command("add_to_group", group=edit.group, id=edit.id, position=position)


def _create_constraint(
    config: Configuration, action: str, first: str, second: str
) -> Iterator[Edit]:
    """Yield a constraint between two resources, unless it exists.

    `action` is that of a `NewConstraint`. The resource `first`
    starts before `second`, or is colocated with `second`.

    If the operator already has such a constraint between the two resources, it takes
    precedence. A second one would be rejected as a duplicate, or would form a loop.
    """
    kind, relation = ("order", "then") if action in ORDER_KINDS else ("colocation", "with")
    constraint_id = f"{first}-{relation}-{second}"
    if not config.find_constraints(kind, first) & config.find_constraints(kind, second):
        _check_id_unused(config, constraint_id)
        yield NewConstraint(action, constraint_id, first, second)


def _select_arbiter_resources(config: Configuration, names: Sequence[str]) -> list[str]:
    """Return the IP resources that use `ocf:eip-arbiter:eip` once setup is complete."""
    types = ("", ARBITER_AGENT, *STOCK_AGENTS)
    return [name for name in names if config.get_type(name) in types]


def _plan_stop_unexpected(
    config: Configuration, groups: Mapping[str, str]
) -> list[multiple_active.Setting]:
    """Return the missing `multiple-active=stop_unexpected` settings, regardless of fencing.

    They apply to setup's `IPaddr2` resources, and to each resource that shares a group with a
    floating IP resource. They do not apply to the floating IP resources themselves.

    `groups` has the group of each IP resource ("" for no group).
    """
    members = [member for group in groups.values() for member in config.get_members(group)]
    names = [member for member in members if member not in config.resources]
    names += [get_local_id(name) for name in config.resources if config.needs_local_resource(name)]
    return multiple_active.plan_stop_unexpected(config.cib, names)


def _set_multiple_active(config: Configuration, setting: multiple_active.Setting) -> Command:
    """Return the command that sets `multiple-active`, with an ID that `--leave` recognizes."""
    name, resource = setting.resource, config.find(setting.resource)
    if resource is None:  # This plan has yet to create the local resource or the group.
        if name in map(get_local_id, config.resources):
            return config.build_command("set_multiple_active", id=name, value=setting.value)
        resource = ET.Element("group")
    # Prefer the resource's first set, because `pcs` edits only that set.
    usable_ids = (
        section.attrib["id"]
        for section in resource.iterfind("meta_attributes[@id]")
        if section.find("rule") is None and not find_referenced_ids([section], config.cib)
    )
    set_id = next(usable_ids, f"{ID_PREFIX}meta-{name}")
    update = ET.Element(resource.tag, id=name)
    section = ET.SubElement(update, "meta_attributes", id=set_id)
    attributes = {"name": multiple_active.ATTRIBUTE, "value": setting.value}
    ET.SubElement(section, "nvpair", attributes, id=setting.nvpair_id)
    return ["cibadmin", "--modify", "--xml-text", ET.tostring(update, "unicode")]
