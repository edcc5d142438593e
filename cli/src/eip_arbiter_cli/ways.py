"""How the nodes reach AWS wherever the Elastic IP is: see "Network access to AWS" in docs/nodes.md.

It sees neither a proxy nor another VPC's endpoints, so it only warns. The node's doctor tries it.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

from eip_arbiter_cli.account import Account, Described, named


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
