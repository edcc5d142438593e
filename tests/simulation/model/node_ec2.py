"""EC2 as a node reaches it. The shipped client builds each request and parses each response."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from http import HTTPStatus
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any, cast
from unittest import mock

from eip_agent.aws.client import CONNECT_TIMEOUT_SECONDS
from eip_agent.aws.ec2 import Ec2Client
from eip_agent.aws.http import AwsError
from eip_contract.address import Address
from eip_contract.state import Node as StoredNode

from tests.simulation.model.clock import EPOCH_SECONDS
from tests.simulation.model.ec2 import FALLBACK_TERM
from tests.simulation.model.route_client import (
    CHANGE_SECONDS,
    DESCRIBE_SECONDS,
    LATE_SECONDS,
    SLOW_SECONDS,
)

if TYPE_CHECKING:
    from tests.simulation.model.node import Node

Response = tuple[int, bytes]


class ObservedEc2Client(Ec2Client):
    """The shipped client on a fake endpoint. It also reports its moves to the observer."""

    def __init__(self, node: Node) -> None:
        aws_clock = SimpleNamespace(now_ms=lambda: int(1000 * (node.loop.now + EPOCH_SECONDS)))
        with mock.patch("eip_agent.aws.ec2.ServiceClient", partial(FakeEc2Endpoint, node)):
            super().__init__(node.settings, cast("Any", None), cast("Any", aws_clock))
        self._node = node

    def move(self, address: Address, node: StoredNode, *, is_dry_run: bool = False) -> None:
        observer, called_at = self._node.region.observer.fallback, self._node.loop.now
        if not is_dry_run:
            observer.on_move_call(self._node, address.resource)
        super().move(address, node, is_dry_run=is_dry_run)
        if not is_dry_run:
            observer.on_move_response(self._node, address.resource, called_at)

    def _map(self, function: Callable[[Any, Any], Any], inputs: Any) -> list[Any]:
        """Make the calls one after another, because virtual time has no threads. That is slower."""
        return [function(self._client, each) for each in inputs]


class FakeEc2Endpoint:
    """Replaces the agent's `ServiceClient`, so that the shipped EC2 client runs in virtual time.

    Clones have the same permissions as members, as with one role.
    """

    def __init__(
        self, node: Node, *_arguments: object, read_seconds: float, **_limits: int
    ) -> None:
        self._node, self._region, self._loop = node, node.region, node.loop
        self._read_seconds = read_seconds

    def close_ipv4_connections(self) -> None:
        """Do nothing, because the fake keeps no connections."""

    def post_form(self, parameters: Mapping[str, str]) -> Response:
        """Make one call. A write may take effect without a response, or long after a timeout."""
        node, region, loop = self._node, self._region, self._loop
        should_inject, action = region.error_rates.should_inject, parameters["Action"]
        region.observer.on_ec2_call("fallback", node.instance_id)
        if node.aws_outages or node.ec2_faults["unreachable"]:
            # Both endpoints fail. Before that, TCP_USER_TIMEOUT ends each reused connection.
            loop.sleep(node.rng.choice((2, 4)) * CONNECT_TIMEOUT_SECONDS)
            raise AwsError("connect", "EC2 is unreachable")
        is_change = not action.startswith("Describe")
        seconds = node.rng.uniform(*(CHANGE_SECONDS if is_change else DESCRIBE_SECONDS))
        seconds += node.rng.uniform(*SLOW_SECONDS) if should_inject("ec2_slow") else 0.0
        seconds += region.error_rates.get_delay_seconds("ec2")
        if should_inject("ec2_error"):
            return self._call(
                seconds, lambda: _fail("RequestLimitExceeded", HTTPStatus.SERVICE_UNAVAILABLE)
            )
        if node.ec2_faults["denied"]:
            return self._call(seconds, lambda: _fail("UnauthorizedOperation", HTTPStatus.FORBIDDEN))
        if not is_change:
            return self._call(
                seconds,
                lambda: _succeed(action, self._describe(parameters)),
                is_lost=should_inject("ec2_read_timeout"),
            )
        if should_inject("ec2_late"):
            seconds = max(seconds, region.limit_to_fault_phase(node.rng.uniform(*LATE_SECONDS)))
        change = partial(self._change, parameters, loop.now)
        return self._call(seconds, change, is_lost=should_inject("ec2_lost_reply"))

    def _call(
        self, seconds: float, execute: Callable[[], Response], *, is_lost: bool = False
    ) -> Response:
        """Let EC2 execute a request after `seconds`, even if the caller has died by then."""
        responses: list[Response] = []
        self._loop.at(seconds, lambda: responses.append(execute()))
        self._loop.sleep(min(seconds, self._read_seconds))
        # The move itself can interrupt the node's connection.
        if responses and not is_lost and not self._node.aws_outages:
            return responses[0]
        self._loop.sleep(max(0.0, self._read_seconds - seconds))
        raise AwsError("timeout", "EC2 did not respond")

    def _describe(self, parameters: Mapping[str, str]) -> str:
        ec2, now, action = self._region.ec2, self._loop.now, parameters["Action"]
        if action == "DescribeAddresses":
            association = ec2.describe(now, parameters["AllocationId.1"])
            fields = (
                _tag("networkInterfaceId", association.location.interface_id) if association else ""
            )
            return _list("addressesSet", [fields])
        ids = [value for key, value in parameters.items() if key.startswith("Filter.1.Value.")]
        if action == "DescribeInstances":
            states = [_tag("instanceState", _tag("name", ec2.describe_state(now, i))) for i in ids]
            return _list("reservationSet", [_list("instancesSet", states)])
        assert action == "DescribeRouteTables"
        tables = [
            _tag("routeTableId", table["RouteTableId"])
            + _list("routeSet", list(map(_format_route, table["Routes"])))
            for table in self._region.routes.describe(now, ids)
        ]
        return _list("routeTableSet", tables)

    def _change(self, parameters: Mapping[str, str], requested_at: float) -> Response:
        region, now, action = self._region, self._loop.now, parameters["Action"]
        interface_id, table_id = (
            parameters["NetworkInterfaceId"],
            parameters.get("RouteTableId", ""),
        )
        if region.routes.forbidden[table_id]:
            return _fail("UnauthorizedOperation", HTTPStatus.FORBIDDEN)
        if region.ec2.refused[interface_id]:
            return _fail("InvalidNetworkInterfaceID.NotFound", HTTPStatus.BAD_REQUEST)
        if "DryRun" in parameters:
            return _fail("DryRunOperation", HTTPStatus.PRECONDITION_FAILED)
        lag = region.draw_metadata_lag()
        origin: dict[str, Any] = {"term": FALLBACK_TERM, "requested_at": requested_at, "lag": lag}
        if action == "ReplaceRoute":
            destination = parameters["DestinationCidrBlock"]
            region.routes.change(now, table_id, destination, interface_id, **origin)
        else:
            assert (action, parameters["AllowReassociation"]) == ("AssociateAddress", "true")
            allocation_id, ip = parameters["AllocationId"], parameters["PrivateIpAddress"]
            region.ec2.associate(now, allocation_id, interface_id, ip, **origin)
        return _succeed(action, _tag("return", "true"))


def _format_route(route: Mapping[str, str]) -> str:
    return "".join(_tag(key[0].lower() + key[1:], value) for key, value in route.items())


def _tag(name: str, content: str) -> str:
    return f"<{name}>{content}</{name}>"


def _list(name: str, items: list[str]) -> str:
    return _tag(name, "".join(_tag("item", item) for item in items))


def _succeed(action: str, content: str) -> Response:
    return HTTPStatus.OK, _tag(f"{action}Response", content).encode()


def _fail(code: str, status: HTTPStatus) -> Response:
    return status, _tag("Response", _tag("Errors", _tag("Error", _tag("Code", code)))).encode()
