"""A route outlives its node as a blackhole route that still names the node's interface."""

from __future__ import annotations

from typing import Any

import pytest
from eip_arbiter.aws.route_tags import find_overlay_ips


@pytest.mark.parametrize(
    ("states", "expected_targets"),
    [(["blackhole"] * 2, set()), (["blackhole", "active"], {"eni-1"})],
)
def test_overlay_ip_is_in_use_only_while_a_route_is_active(
    states: list[str], expected_targets: set[str]
) -> None:
    route = {"DestinationCidrBlock": "10.99.0.10/32", "NetworkInterfaceId": "eni-1"}
    tags = [{"Key": "eip-arbiter:route:10.99.0.10/32", "Value": "web"}]
    tables: list[Any] = [
        {"RouteTableId": f"rtb-{number}", "Tags": tags, "Routes": [{**route, "State": state}]}
        for number, state in enumerate(states)
    ]
    (overlay_ip,) = find_overlay_ips(tables)
    assert overlay_ip.to_address().observed.targets == expected_targets


def test_tables_that_disagree_give_each_target_and_a_readable_location() -> None:
    tags = [{"Key": "eip-arbiter:route:10.99.0.10/32", "Value": "web"}]
    route = {"DestinationCidrBlock": "10.99.0.10/32"}
    routes = [[{**route, "NetworkInterfaceId": "eni-1"}], [], [{**route, "GatewayId": "vgw-1"}]]
    tables: list[Any] = [
        {"RouteTableId": f"rtb-{number}", "Tags": tags, "Routes": table_routes}
        for number, table_routes in enumerate(routes)
    ]
    (overlay_ip,) = find_overlay_ips(tables)
    assert overlay_ip.to_address().observed.targets == {"eni-1", "vgw-1"}
    location = overlay_ip.to_address().observed.location
    assert location is not None
    assert location.describe() == "eni-1 by rtb-0, nowhere by rtb-1, vgw-1 by rtb-2"
