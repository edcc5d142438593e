"""Checks in the VPC's configuration that clients can reach the nodes, and the nodes can reach AWS.

`join` and `doctor` both run these checks. Except for `check_border_groups`, the checks only warn,
because a network can work in ways that EC2's descriptions do not show.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from ipaddress import IPv4Address, IPv4Network, collapse_addresses
from typing import Any

from botocore.loaders import create_loader
from eip_contract.ec2 import Ec2Object, select_interface
from eip_contract.responses import ApiWarning, DoctorCheck, DoctorResponse
from eip_contract.tags import TAG_CLUSTER, TAG_INTERFACE, get_tags

from eip_arbiter_cli.client.errors import AccessDeniedError, CommandError
from eip_arbiter_cli.provision.account import Account, format_instance, index_interfaces
from eip_arbiter_cli.terminal.options import Context

_ANYWHERE = IPv4Network("0.0.0.0/0")
"""The destination of a default route."""
_INTERNET_GATEWAY_PREFIXES = ("igw-", "cagw-")
"""The ID prefixes of an internet gateway, and of its equivalent in a Wavelength Zone."""
_TARGET_KEYS = (
    "GatewayId", "NatGatewayId", "TransitGatewayId", "NetworkInterfaceId", "CarrierGatewayId",
    "LocalGatewayId", "VpcPeeringConnectionId", "CoreNetworkArn",
)  # fmt: skip
"""The fields in which an IPv4 route can have its target. A VPC endpoint is in `GatewayId`."""
_ARBITER_SERVICES = frozenset({"events", "dynamodb"})
"""The services through which a node communicates with the arbiter."""
_DOCTOR_TIMEOUT_SECONDS = 5
"""How long `doctor` waits for a response, because operators also run it while EC2 is down."""
_ACCESS_NOT_CHECKED = "aws_access_not_checked"
"""The code of the warning that a node's access to AWS is unknown."""


def add_network_checks(
    context: Context, response: DoctorResponse, described: dict[str, list[Any]]
) -> DoctorResponse:
    """Return the arbiter's `doctor` response with the results of `join`'s network checks added.

    An error from AWS only adds a warning that says what was not checked. The checks of a fleet
    share `described`, which spares EC2's rate limit. See `Account`.
    """
    warnings, failures = list(response["warnings"]), []
    try:
        account = Account(
            context,
            response["cluster"],
            described=described,
            timeout_seconds=_DOCTOR_TIMEOUT_SECONDS,
        )
        nodes = _find_nodes(account)
        addresses = {address["address"] for address in account.status["addresses"]}
        elastic_ips = {
            ip: item for ip, item in account.find_elastic_ips().items() if ip in addresses
        }
    except CommandError as error:
        warnings.append(_build_not_checked("The network", str(error), "network_not_checked"))
        return {**response, "warnings": warnings}
    interfaces = {
        node["InstanceId"]: select_interface(node, get_tags(node).get(TAG_INTERFACE))
        for node in nodes
    }
    warnings += check_zones(nodes)
    warnings += check_client_path(account, nodes, interfaces, has_elastic_ip=bool(elastic_ips))
    try:
        tables = account.find_route_tables(nodes)
        warnings += check_aws_access(account, nodes, tables, elastic_ips)[1]
        if any(node.get("has_fallback") for node in account.status["nodes"]):
            warnings += check_ec2_access(account, nodes, tables, elastic_ips)
    except CommandError as error:
        warnings.append(_build_not_checked("Access to AWS", str(error), _ACCESS_NOT_CHECKED))
    try:
        failures = check_border_groups(account, nodes, elastic_ips)
    except CommandError as error:
        subject = "The network border group of the nodes"
        warnings.append(_build_not_checked(subject, str(error), "border_group_not_checked"))
    checks = [DoctorCheck(check="network", ok=False, message=failure) for failure in failures]
    response = {**response, "checks": response["checks"] + checks, "warnings": warnings}
    if not failures:
        return response
    earlier = [] if response["outcome"] == "ok" else [response["message"]]
    return {**response, "outcome": "problems", "message": " ".join(failures + earlier)}


def _find_nodes(account: Account) -> list[Ec2Object]:
    """Return the cluster's instances. A node without access to AWS may have only its tag."""
    tagged = account.find_instances({f"tag:{TAG_CLUSTER}": [account.cluster]})
    untagged_ids = account.members.keys() - {node["InstanceId"] for node in tagged}
    nodes = tagged + account.find_instances_by_id(untagged_ids)
    return sorted(nodes, key=lambda node: node["InstanceId"])


def check_zones(nodes: Sequence[Ec2Object]) -> list[ApiWarning]:
    """Return the warning "single_zone" if all nodes are in the same Availability Zone."""
    zones = {node["Placement"]["AvailabilityZone"] for node in nodes}
    if len(zones) != 1:
        return []
    message = f"All nodes are in {zones.pop()}. Add a node in another zone."
    return [ApiWarning(code="single_zone", message=message)]


def check_border_groups(
    account: Account, nodes: Sequence[Ec2Object], elastic_ips: Mapping[str, Ec2Object]
) -> list[str]:
    """Return an error message for each Elastic IP and each node to which that IP can never move.

    An Elastic IP is confined to its network border group. `elastic_ips` are the cluster's Elastic
    IPs, by public IP.
    """
    if not (nodes and elastic_ips):
        return []
    name_filter = {"zone-name": sorted({node["Placement"]["AvailabilityZone"] for node in nodes})}
    zones = account.describe("availability_zones", "AvailabilityZones", name_filter)
    groups = {zone["ZoneName"]: zone.get("NetworkBorderGroup") for zone in zones}
    return [
        f"{ip} cannot move to {format_instance(node)}. "
        f"Use an Elastic IP from the network border group {group}."
        for node in nodes
        if (group := groups.get(node["Placement"]["AvailabilityZone"]))
        for ip, address in elastic_ips.items()
        if address.get("NetworkBorderGroup", group) != group
    ]


def check_client_path(
    account: Account,
    nodes: Sequence[Ec2Object],
    interfaces: Mapping[str, Ec2Object],
    *,
    has_elastic_ip: bool,
) -> list[ApiWarning]:
    """Return the reasons why clients might not reach a floating IP on one of the nodes.

    The codes are "no_internet_route", "security_groups_differ" and "client_path_not_checked".

    Args:
        account: The account that contains the nodes.
        nodes: The cluster's instances.
        interfaces: The network interface that receives the floating IPs, by instance ID.
        has_elastic_ip: False if the cluster has only overlay IPs, which need no internet route.
    """
    if not nodes:
        return [_build_not_checked("The clients' path", "EC2 lists none of the cluster's nodes")]
    by_name = {format_instance(node): interfaces[node["InstanceId"]] for node in nodes}
    warnings = [_compare_security_groups(by_name)]
    if has_elastic_ip:
        try:
            tables = account.find_route_tables(nodes)
        except CommandError as error:
            warnings.append(_build_not_checked("The route from the internet", str(error)))
        else:
            warnings += [_check_internet_route(*item, tables) for item in by_name.items()]
    return [warning for warning in warnings if warning]


def _build_not_checked(
    subject: str, reason: str, code: str = "client_path_not_checked"
) -> ApiWarning:
    return ApiWarning(code=code, message=f"{subject} was not checked: {reason}")


def _compare_security_groups(interfaces: Mapping[str, Ec2Object]) -> ApiWarning | None:
    """Warn if the interfaces, whose keys are node names, have different security groups."""
    groups = {
        name: tuple(sorted(group["GroupId"] for group in interface.get("Groups", ())))
        for name, interface in sorted(interfaces.items())
    }
    if len(set(groups.values())) == 1:
        return None
    details = "; ".join(f"{name} has {', '.join(ids) or 'none'}" for name, ids in groups.items())
    return ApiWarning(
        code="security_groups_differ",
        message=f"The nodes have different security groups: {details}. Check that each node "
        "allows your clients' traffic, or a failover can make the service unreachable.",
    )


def _check_internet_route(
    name: str, interface: Ec2Object, tables: Sequence[Ec2Object]
) -> ApiWarning | None:
    """Warn if an Elastic IP on the interface of the node `name` cannot respond to the internet.

    Responses must return through the internet gateway, either directly or via a firewall that also
    receives the requests.
    """
    subnet, table = interface["SubnetId"], _find_route_table(interface, tables)
    if table is None:
        reason = f"EC2 lists no route table for {subnet}"
        return _build_not_checked(f"The route from the internet to {name}", reason)
    routes, firewalls = _index_ipv4_routes(table), _find_firewalls(interface, tables)
    reachable = [
        destination
        for destination, target in routes.items()
        if target.startswith(_INTERNET_GATEWAY_PREFIXES) or target in firewalls
    ]
    if _ANYWHERE in collapse_addresses(reachable):
        return None
    clients = f"outside {', '.join(map(str, reachable))}" if reachable else "on the internet"
    cause = "has no working default route"
    if _ANYWHERE in routes:
        cause = f"has its default route to {routes[_ANYWHERE]}"
    return ApiWarning(
        code="no_internet_route",
        message=f"Clients {clients} cannot reach an Elastic IP on {name}, because {subnet} "
        f"{cause} in {table['RouteTableId']}. The node needs a subnet that routes to an internet "
        "gateway. See 'Access from clients' in docs/network.md.",
    )


def _find_firewalls(interface: Ec2Object, tables: Sequence[Ec2Object]) -> set[str]:
    """Return the targets to which the internet gateway's route table sends the interface's traffic.

    Such a route distinguishes a firewall endpoint or appliance from a NAT instance.
    """
    ip = interface.get("PrivateIpAddress")
    return {
        target
        for table in tables
        if table["VpcId"] == interface["VpcId"]
        for association in table.get("Associations", ())
        if association.get("GatewayId", "").startswith(_INTERNET_GATEWAY_PREFIXES)
        for destination, target in _index_ipv4_routes(table).items()
        if ip and IPv4Address(ip) in destination and target != "local"
    }


def _index_ipv4_routes(table: Ec2Object) -> dict[IPv4Network, str]:
    """Return the target of each IPv4 route by destination, except for blackhole routes."""
    return {
        IPv4Network(block, strict=False): next(
            filter(None, map(route.get, _TARGET_KEYS)), "another target"
        )
        for route in table.get("Routes", ())
        if (block := route.get("DestinationCidrBlock")) and route.get("State") != "blackhole"
    }


def check_aws_access(
    account: Account,
    nodes: Sequence[Ec2Object],
    tables: Sequence[Ec2Object],
    floating_ips: Collection[str],
) -> tuple[bool, list[ApiWarning]]:
    """Check that each node can reach the AWS APIs, no matter which node has the Elastic IPs.

    A node might reach AWS through a proxy or through the endpoints of another VPC, and this check
    detects neither. The check therefore only warns. `eip-agent doctor` tests the real connection.
    See "Access to AWS" in docs/network.md.

    Args:
        account: The account that contains the nodes.
        nodes: The cluster's instances.
        tables: The route tables of the nodes' VPCs.
        floating_ips: The Elastic IPs that move between the nodes.

    Returns:
        A pair. The first element is True if the agents should send their reports to the arbiter's
        Lambda function URL in addition to EventBridge. The second element is the list of warnings,
        whose codes are "no_aws_access", "auto_assigned_ip" and "aws_access_not_checked".
    """
    use_function_url, warnings = True, []
    for node in nodes:
        table = _find_route_table(node, tables)
        subject = f"Access to AWS from {format_instance(node)}"
        if table is None:
            reason = "its route table cannot be read"
            warnings.append(_build_not_checked(subject, reason, _ACCESS_NOT_CHECKED))
            continue
        if _has_internet_access(node, table, floating_ips):
            continue
        try:
            endpoint_services = _find_endpoint_services(account, node, table)
        except AccessDeniedError as error:
            warnings.append(_build_not_checked(subject, str(error), _ACCESS_NOT_CHECKED))
            continue
        if endpoint_services >= _ARBITER_SERVICES:
            # This node depends on VPC endpoints, and AWS has none for function URLs.
            use_function_url = False
            continue
        warnings.append(_describe_missing_access(node, table, floating_ips))
    return use_function_url, warnings


def _describe_missing_access(
    node: Ec2Object, table: Ec2Object, floating_ips: Collection[str]
) -> ApiWarning:
    """Return the warning for a node whose access to AWS is missing, or ends with a move."""
    name, problem, advice = format_instance(node), "has no route to AWS", ""
    default_target = _index_ipv4_routes(table).get(_ANYWHERE, "")
    if floating_ips and _has_internet_access(node, table, ()):
        problem = "reaches AWS only through its public IPv4 address"
        if _regains_public_ip(node, floating_ips):
            message = (
                f"{name} {problem}. After the Elastic IP has left it, the node cannot take over "
                "until EC2 assigns a new address. That takes minutes, and requires that the "
                "instance was launched with a public address. For production, add IPv6. "
                "See docs/network.md."
            )
            return ApiWarning(code="auto_assigned_ip", message=message)
        problem += (
            ", and EC2 does not replace that address after a move if an instance has several "
            "network interfaces or Elastic IPs"
        )
    elif floating_ips and default_target.startswith("igw-"):
        # EC2 does not show whether it is about to assign a new address.
        problem = "has no public IPv4 address"
        advice = (
            "If the Elastic IP has just left the node, wait a few minutes for a new address, and "
            "run this command again. If the warning remains, the node cannot reach AWS. "
        )
    ipv4_option = "one Elastic IP per node" if floating_ips else "a route to the internet"
    message = (
        f"{name} {problem}. {advice}"
        "The IP might not follow the service to a node without access to AWS, "
        "so the network must change first, before you run `eip-agent setup`. "
        f"Add IPv6, {ipv4_option}, or VPC endpoints for events and dynamodb. See docs/network.md."
    )
    return ApiWarning(code="no_aws_access", message=message)


def _regains_public_ip(node: Ec2Object, floating_ips: Collection[str]) -> bool:
    """Return True if EC2 can assign a new public IP after an Elastic IP has left the node.

    The exceptions are listed under "Public IPv4 addresses" in
    https://docs.aws.amazon.com/AWSEC2/latest/UserGuide/using-instance-addressing.html.
    """
    interface, *other_interfaces = node["NetworkInterfaces"]
    has_secondary_elastic_ip = any(
        "Association" in each and not each.get("Primary")
        for each in interface.get("PrivateIpAddresses", ())
    )
    return not (other_interfaces or has_secondary_elastic_ip or len(floating_ips) > 1)


def check_ec2_access(
    account: Account,
    nodes: Sequence[Ec2Object],
    tables: Sequence[Ec2Object],
    floating_ips: Collection[str],
) -> list[ApiWarning]:
    """Return a warning for each node that reaches the arbiter, but not EC2 for the fallback.

    The arguments and the limits are those of `check_aws_access`, which warns about the nodes that
    have no access to AWS or cannot be checked. The codes are "no_ec2_access" and
    "aws_access_not_checked".
    """
    region, warnings = account.control_plane.region_name, []
    for node in nodes:
        table = _find_route_table(node, tables)
        if table is None or _has_internet_access(node, table, floating_ips, use_ipv6=False):
            continue
        has_ipv6 = _has_internet_access(node, table, floating_ips)
        if has_ipv6 and _has_dualstack_ec2(region):
            continue
        name, cause = format_instance(node), "it has no VPC endpoint for ec2"
        if has_ipv6:
            cause = f"it depends on IPv6, and EC2 has no known IPv6 endpoint in {region}"
        try:
            services = _find_endpoint_services(account, node, table)
        except AccessDeniedError as error:
            if has_ipv6:
                subject = f"Access to EC2 from {name}"
                warnings.append(_build_not_checked(subject, str(error), _ACCESS_NOT_CHECKED))
            continue
        if "ec2" not in services and (has_ipv6 or services >= _ARBITER_SERVICES):
            message = (
                f"The fallback cannot rely on reaching EC2 from {name}, because {cause}. "
                "Add a VPC endpoint for ec2 with private DNS, or pass --no-fallback to `join`. "
                "See 'Access to EC2' in docs/network.md."
            )
            warnings.append(ApiWarning(code="no_ec2_access", message=message))
    return warnings


def _has_dualstack_ec2(region: str) -> bool:
    """Return True if botocore's endpoint data lists an EC2 endpoint with IPv6 in the region."""
    for partition in create_loader().load_data("endpoints")["partitions"]:
        endpoint = partition["services"].get("ec2", {}).get("endpoints", {}).get(region, {})
        if any(variant["tags"] == ["dualstack"] for variant in endpoint.get("variants", ())):
            return True
    return False


def _find_endpoint_services(account: Account, node: Ec2Object, table: Ec2Object) -> set[str]:
    """Return the services, such as "dynamodb", that the node can reach through a VPC endpoint.

    An interface endpoint counts only if it has private DNS. A gateway endpoint counts only if it is
    in `table`, the node's route table.
    """
    return {
        endpoint.get("ServiceName", "").rpartition(".")[2]
        for endpoint in account.find_vpc_endpoints(node["VpcId"])
        if endpoint["VpcId"] == node["VpcId"] and endpoint["State"].lower() == "available"
        if endpoint.get("PrivateDnsEnabled")
        or table["RouteTableId"] in endpoint.get("RouteTableIds", ())
    }


def _find_route_table(node: Ec2Object, tables: Sequence[Ec2Object]) -> Ec2Object | None:
    """Return the route table that applies to the subnet of a node or of a network interface.

    A subnet without its own table uses the VPC's main table. Return None if `tables` has neither.
    """
    by_subnet = {
        "main" if association.get("Main") else association.get("SubnetId"): table
        for table in tables
        for association in table.get("Associations", ())
        if table["VpcId"] == node["VpcId"]
    }
    return by_subnet.get(node["SubnetId"], by_subnet.get("main"))


def _has_internet_access(
    node: Ec2Object, table: Ec2Object, floating_ips: Collection[str], *, use_ipv6: bool = True
) -> bool:
    """Return True if the node has an internet route that keeps working when an Elastic IP moves.

    `table` is the node's route table, and `floating_ips` are the Elastic IPs that move.
    """
    primary = index_interfaces(node)[0]
    has_ipv6 = use_ipv6 and primary.get("Ipv6Addresses")
    association = primary.get("Association", {})
    public_ip = association.get("PublicIp")
    # A public IP survives a move only if it is an Elastic IP that is not a floating IP. An
    # auto-assigned public IP (owner "amazon") does not survive, because EC2 releases that IP when a
    # floating IP replaces it.
    has_own_elastic_ip = association.get("IpOwnerId") != "amazon" and public_ip not in floating_ips
    for route in (route for route in table.get("Routes", []) if route.get("State") != "blackhole"):
        # A NAT gateway for a private range leads to another network, and not to AWS.
        block = route.get("DestinationCidrBlock")
        if route.get("NatGatewayId") and not (block and IPv4Network(block).is_private):
            return True
        if route.get("DestinationIpv6CidrBlock") == "::/0" and has_ipv6:
            return True
        if route.get("DestinationCidrBlock") == "0.0.0.0/0":
            # Only an internet gateway requires a public IP. Other targets are assumed to work.
            needs_public_ip = route.get("GatewayId", "").startswith("igw-")
            # If the cluster has no Elastic IP that moves, any public IP is good enough.
            if not needs_public_ip or (public_ip and (has_own_elastic_ip or not floating_ips)):
                return True
    return False
