"""Plan the changes with which `join` adds a cluster's nodes and floating IPs.

Planning changes nothing, so every failed check occurs before the first change.
"""

from __future__ import annotations

import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from eip_contract.ec2 import Ec2Object
from eip_contract.tags import (
    TAG_CLUSTER,
    get_tags,
)

from eip_arbiter_cli.client.errors import AccessDeniedError, CommandError, ExitCode
from eip_arbiter_cli.diagnose.network import (
    check_aws_access,
    check_border_groups,
    check_client_path,
    check_ec2_access,
    check_zones,
)
from eip_arbiter_cli.join import limits
from eip_arbiter_cli.join.address_plan import RECOVER_IP_HINT, AddressPlanner
from eip_arbiter_cli.join.node_plan import (
    PrivateIpPlanner,
    check_node,
    plan_node_policy,
    plan_nodes,
)
from eip_arbiter_cli.join.obstacles import noting, refusing
from eip_arbiter_cli.join.replacement import plan_replacement
from eip_arbiter_cli.join.route_conflicts import check_route_conflicts
from eip_arbiter_cli.provision import waiting
from eip_arbiter_cli.provision.account import (
    Account,
    PreconditionError,
    format_instance,
)
from eip_arbiter_cli.provision.addresses import (
    index_registered_addresses,
    is_route_destination,
    parse_destination,
)
from eip_arbiter_cli.provision.ec2_view import (
    ClusterAddresses,
    Ec2View,
    read_addresses,
    read_tagged_addresses,
)
from eip_arbiter_cli.provision.fallback_plan import FallbackPlanner

_NEW_IP_SECONDS = 10
"""How long to wait for EC2 to show an Elastic IP that might just have been recovered."""


@dataclass(frozen=True)
class JoinRequest:
    """What the user has asked for.

    Attributes:
        addresses: Pairs of an --address value and its --resource value. The resource is None if
            the user omitted it. An Elastic IP can be given as its public IP or allocation ID.
        table_ids: The --route-table values.
        fallback: True for --fallback, False for --no-fallback, and None for neither.
        replace: The --replace value, or "". The caller must remove that IP's tags.
    """

    addresses: Sequence[tuple[str, str | None]] = ()
    table_ids: Sequence[str] = ()
    fallback: bool | None = None
    replace: str = ""


@dataclass(frozen=True)
class JoinPlan:
    """The cluster as it will be after the changes that `plan_join` has added to the account.

    Attributes:
        nodes: The cluster's instances.
        view: What EC2 shows now.
        addresses: The cluster's floating IPs.
        tagged: The part of `addresses.resources` whose addresses will have their tags.
        tables: The IDs of the route tables that will declare each overlay IP in `tagged`.
        settings: The agent's settings.
        replaced_ip: The Elastic IP that is being replaced, or "".
        may_move_address: The arbiter might associate an Elastic IP because of the planned tags.
        warnings: Problems that do not stop `join`, to show before the confirmation prompt.
        old_names: See `AddressPlanner`. The agents learn the new names from the arbiter.
    """

    nodes: Sequence[Ec2Object]
    view: Ec2View
    addresses: ClusterAddresses
    tagged: Mapping[str, str]
    tables: Mapping[str, Sequence[str]]
    settings: Mapping[str, str]
    replaced_ip: str
    may_move_address: bool
    warnings: Sequence[str]
    old_names: Mapping[str, str]

    @property
    def earlier_resources(self) -> list[str]:
        """The followed resources, with the names that they had before this command."""
        return sorted(self.old_names.get(name, name) for name in self.addresses.resources.values())


def plan_join(account: Account, nodes: Sequence[Ec2Object], request: JoinRequest) -> JoinPlan:
    """Run all checks, and add all changes to the account.

    Raises:
        CommandError: The arguments are inconsistent, or there are obstacles. It names all of them.
    """
    with refusing() as obstacles:
        nodes_by_role = _check_nodes(account, nodes, obstacles)
        return _plan(account, nodes, nodes_by_role, request, obstacles)


def _check_nodes(
    account: Account, nodes: Sequence[Ec2Object], obstacles: list[str]
) -> dict[str, list[Ec2Object]]:
    """Add the nodes' own obstacles, and return the nodes that have an IAM role, by that role."""
    if not nodes:
        message = f"{account.cluster} has no nodes. Pass --node INSTANCE-ID for each node."
        raise PreconditionError(message)
    obstacles += limits.check_node_count(account, nodes)
    nodes_by_role = account.group_by_role(nodes)
    without_role = nodes_by_role.pop("", ())
    for node in nodes:
        with noting(obstacles):
            account.check_cluster(format_instance(node), get_tags(node).get(TAG_CLUSTER))
        obstacles += check_node(account, node, has_role=node not in without_role)
    return nodes_by_role


def _plan(
    account: Account,
    nodes: Sequence[Ec2Object],
    nodes_by_role: Mapping[str, Sequence[Ec2Object]],
    request: JoinRequest,
    obstacles: list[str],
) -> JoinPlan:
    """Return the plan, which is incomplete if this function has added to `obstacles`."""
    view, requested = _read_view(account, nodes, request)
    old = view.get_key(request.replace)
    addresses = read_addresses(account, view, {*requested, old})
    if not (requested or addresses.resources):
        raise PreconditionError(f"{account.cluster} has no address. Pass --address ADDRESS.")
    # Each IP beyond the limit would have obstacles of its own.
    for obstacle in limits.check_address_count(account, {*requested, *addresses.resources} - {old}):
        raise PreconditionError(obstacle)
    # Route tables apply only to overlay IPs, so reject them if no overlay IP was requested.
    if request.table_ids and requested.keys() <= view.elastic_ips.keys():
        raise CommandError("--route-table requires an overlay IP as --address", ExitCode.USAGE)
    policy_changes = plan_node_policy(account, nodes_by_role)
    interfaces, node_changes = plan_nodes(account, nodes, view, {*requested, *addresses.resources})
    old_resources, warnings = dict(addresses.resources), []
    if old:
        plan_replacement(account, view, addresses, old, requested)
        warnings += [f"After this change, clients can reach {min(requested)}, and no longer {old}."]
        status = index_registered_addresses(account).get(old)
        if status and (restarts := status.get("restarts")):
            warnings += [f"Pacemaker will restart what starts after the IP: {', '.join(restarts)}."]
    kept = replace(view, elastic_ips={ip: x for ip, x in view.elastic_ips.items() if ip != old})
    planner = AddressPlanner(account, kept, nodes, interfaces, addresses, old)
    address_changes = planner.plan(requested, request.table_ids)
    obstacles += planner.obstacles
    obstacles += limits.check_private_ip_indexes(addresses.private_ip_indexes)
    registered = index_registered_addresses(account)
    warnings += planner.warnings
    with noting(obstacles):
        warnings += check_route_conflicts(
            account, view.route_tables, planner.planned_tables, registered
        )
    private_ips = PrivateIpPlanner(account, kept, interfaces, addresses)
    for node in nodes:
        with noting(obstacles):
            node_changes += private_ips.plan(node, old_resources)
    elastic_ips = {ip: view.elastic_ips[ip] for ip in addresses.private_ip_indexes}
    obstacles += check_border_groups(account, nodes, elastic_ips)
    is_shared_vpc = bool(account.find_other_owner(view.route_tables))
    # The fallback's policy is the first change, so that a user who may not write it is stopped
    # before anything has changed. It needs a replaced IP until that IP has lost its tag.
    fallback = FallbackPlanner(
        account,
        nodes_by_role,
        interfaces,
        [
            x["AllocationId"]
            for ip, x in view.elastic_ips.items()
            if ip in {*elastic_ips, *old_resources}
        ],
        set().union(*addresses.overlay_tables.values()),
        is_new_cluster=not old_resources and all(TAG_CLUSTER not in get_tags(n) for n in nodes),
        is_shared_vpc=is_shared_vpc,
    )
    has_fallback, fallback_warnings = False, list[str]()
    with noting(obstacles):
        has_fallback, fallback_warnings = fallback.plan(request.fallback)
    # The addresses are tagged last, because the arbiter starts to act when it sees those tags.
    account.changes += policy_changes + node_changes + address_changes
    obstacles += limits.check_tags(account, nodes, interfaces, view)
    warnings += private_ips.warnings + fallback_warnings
    warnings += _check_failover_readiness(account, nodes, interfaces, elastic_ips)
    settings, access_warnings = _build_settings(
        account, nodes, view, addresses, has_fallback=has_fallback
    )
    # Without its tag, an IP of the cluster can be anywhere, for example after a recovery.
    may_move = bool(old or planner.old_names) or any(
        not view.find_targets(ip) or (ip in registered and TAG_CLUSTER not in get_tags(address))
        for ip, address in elastic_ips.items()
    )
    # Only the other account can tag the route tables of a shared VPC.
    tables = {} if is_shared_vpc else planner.planned_tables
    tagged = {ip: addresses.resources[ip] for ip in (*elastic_ips, *tables)}
    warnings += access_warnings
    return JoinPlan(
        nodes, view, addresses, tagged, tables, settings, old, may_move, warnings, planner.old_names
    )


def _read_view(
    account: Account, nodes: Sequence[Ec2Object], request: JoinRequest
) -> tuple[Ec2View, dict[str, str | None]]:
    """Return what EC2 shows, and the --resource value of each requested address, by its key."""
    view = Ec2View(_find_elastic_ips(account, request))
    requested: dict[str, str | None] = {}
    tagged = read_tagged_addresses(account, view).resources
    for argument, resource in request.addresses:
        ip = view.get_key(argument)
        key = ip if ip in view.elastic_ips else parse_destination(ip)
        if requested.setdefault(key, resource) != resource:
            raise CommandError(f"--address names {ip} twice, with two resources", ExitCode.USAGE)
    known = {*requested, *tagged, *index_registered_addresses(account)}
    try:
        view = replace(view, route_tables=account.find_route_tables(nodes))
    except AccessDeniedError:
        # For Elastic IPs, only the network checks need the route tables. They report the error.
        if not known or not known <= view.elastic_ips.keys():
            raise
    return view, requested


def _find_elastic_ips(account: Account, request: JoinRequest) -> dict[str, Ec2Object]:
    """Return the region's Elastic IPs, once EC2 shows those of the cluster.

    Raises:
        PreconditionError: One of the cluster's IPs was released, and this is not a replacement.
    """
    needed = {ip for ip in index_registered_addresses(account) if not is_route_destination(ip)}
    deadline = time.monotonic() + _NEW_IP_SECONDS
    while missing := needed - (elastic_ips := account.find_elastic_ips()).keys():
        if request.replace:
            break
        if time.monotonic() >= deadline:
            raise PreconditionError(
                f"EC2 does not show the Elastic IP {min(missing)}, so it was released. If you have "
                f"just recovered it, run this command again. {RECOVER_IP_HINT}"
            )
        time.sleep(waiting.POLL_INTERVAL_SECONDS)
    return elastic_ips


def _build_settings(
    account: Account,
    nodes: Sequence[Ec2Object],
    view: Ec2View,
    addresses: ClusterAddresses,
    *,
    has_fallback: bool,
) -> tuple[dict[str, str], list[str]]:
    """Return the agent's settings, and a warning for each node that might not reach AWS."""
    outputs, elastic_ips = account.control_plane.outputs, addresses.private_ip_indexes.keys()
    use_function_url, warnings = check_aws_access(account, nodes, view.route_tables, elastic_ips)
    if has_fallback:
        warnings += check_ec2_access(account, nodes, view.route_tables, elastic_ips)
    settings = {
        "cluster_id": account.cluster,
        "bus": outputs["BusName"],
        "table": outputs["TableName"],
        "function_url": outputs["FunctionUrl"] if use_function_url else "none",
        "resources": " ".join(sorted(addresses.resources.values())),
        "fallback": "on" if has_fallback else "off",
    }
    return settings, [warning["message"] for warning in warnings]


def _check_failover_readiness(
    account: Account,
    nodes: Sequence[Ec2Object],
    interfaces: Mapping[str, Ec2Object],
    elastic_ips: Mapping[str, Ec2Object],
) -> list[str]:
    """Return a warning for each problem that would affect a failover but can be fixed later."""
    warnings = check_zones(nodes) + check_client_path(
        account, nodes, interfaces, has_elastic_ip=bool(elastic_ips)
    )
    return [warning["message"] for warning in warnings] + [
        f"{format_instance(node)} is {state}. Start it, and run `join` again."
        for node in nodes
        if (state := node["State"]["Name"]) != "running"
    ]
