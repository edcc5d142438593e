"""A route outlives its node, and still names that node's interface."""

from __future__ import annotations

from typing import Any

import pytest
from eip_arbiter.aws.route_tables import carried


@pytest.mark.parametrize(
    ("states", "places"), [(["blackhole"] * 2, set()), (["blackhole", "active"], {"eni-1"})]
)
def test_an_address_is_in_use_only_while_a_route_works(states: list[str], places: set[str]) -> None:
    route = {"DestinationCidrBlock": "10.99.0.10/32", "NetworkInterfaceId": "eni-1"}
    tags = [{"Key": "eip-arbiter:route:10.99.0.10/32", "Value": "web"}]
    tables: list[Any] = [
        {"RouteTableId": f"rtb-{number}", "Tags": tags, "Routes": [{**route, "State": state}]}
        for number, state in enumerate(states)
    ]
    (found,) = carried(tables)
    assert found.address().places_beside(()) == places
