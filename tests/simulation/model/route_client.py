"""A simulated EC2 client for the shipped route provider.

Each call takes virtual time and can fail independently, so a move may change only some of an IP's
route tables. The client raises real botocore errors, which the shipped code classifies.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Executor
from contextlib import suppress
from typing import TYPE_CHECKING, Any, cast

from botocore.config import Config
from botocore.exceptions import ClientError, ReadTimeoutError
from eip_arbiter.aws.clients import EC2_CONFIG, EC2_RECONCILER_CONFIG, EC2_ROUTE_READ_CONFIG
from eip_arbiter.aws.routes import RouteProvider
from eip_arbiter.ports import Association
from eip_contract.address import OverlayIp

from tests.simulation.model import clock
from tests.simulation.model.lambda_runtime import SimulatedClient

if TYPE_CHECKING:
    from mypy_boto3_ec2 import EC2Client

    from tests.simulation.model.region import Region
    from tests.simulation.model.routes import RouteTables

DESCRIBE_SECONDS, CHANGE_SECONDS, SLOW_SECONDS = (0.1, 0.4), (0.2, 0.9), (1.0, 5.0)
LATE_SECONDS = (5.0, 120.0)

BAD_REQUEST, FORBIDDEN, DRY_RUN, UNAVAILABLE = 400, 403, 412, 503


class RouteClient(SimulatedClient):
    """The route operations of boto3's EC2 client. `config` provides the read timeout."""

    def __init__(self, region: Region, tables: RouteTables, config: Config) -> None:
        super().__init__(region)
        self._tables = tables
        self._timeout_seconds: float = config.read_timeout  # type: ignore[attr-defined]

    def describe_route_tables(
        self,
        *,
        Filters: Sequence[Mapping[str, Any]],  # noqa: N803 - boto3's parameter name
    ) -> dict[str, Any]:
        """Return the matching route tables in a single page."""
        (table_filter,) = Filters
        table_ids = table_filter["Values"] if table_filter["Name"] == "route-table-id" else None

        def describe() -> dict[str, Any]:
            return {"RouteTables": self._tables.describe(self._loop.now, table_ids)}

        return self._call("DescribeRouteTables", DESCRIBE_SECONDS, describe)

    def replace_route(self, **parameters: Any) -> dict[str, Any]:
        """Change the target of an existing route."""
        return self._change("ReplaceRoute", parameters)

    def create_route(self, **parameters: Any) -> dict[str, Any]:
        """Create a route that does not exist yet."""
        return self._change("CreateRoute", parameters)

    def _change(self, operation: str, parameters: Mapping[str, Any]) -> dict[str, Any]:
        region, requested_at = self._region, self._loop.now
        table_id, interface_id = parameters["RouteTableId"], parameters["NetworkInterfaceId"]
        destination = parameters["DestinationCidrBlock"]
        snapshot = self.invocation().snapshot
        addresses = snapshot.addresses.values() if snapshot else ()
        terms = [
            a.decision.term
            for a in addresses
            if isinstance(a.floating_ip, OverlayIp) and a.floating_ip.destination == destination
        ]
        term = (*terms, 0)[0]

        def execute() -> dict[str, Any]:
            self._validate_change(operation, table_id, destination, interface_id)
            if parameters.get("DryRun"):
                raise _build_error(operation, "DryRunOperation", DRY_RUN)
            self._tables.change(
                self._loop.now,
                table_id,
                destination,
                interface_id,
                term=term,
                requested_at=requested_at,
                lag=region.draw_metadata_lag(),
            )
            return {"Return": True}

        return self._call(operation, CHANGE_SECONDS, execute, is_write=not parameters.get("DryRun"))

    def _validate_change(
        self, operation: str, table_id: str, destination: str, interface_id: str
    ) -> None:
        """Raise `ClientError` if EC2 would reject this change."""
        target = self._tables.target(table_id, destination)
        if target is None:
            raise _build_error(operation, "InvalidRouteTableID.NotFound", BAD_REQUEST)
        if self._tables.forbidden[table_id]:
            raise _build_error(operation, "UnauthorizedOperation", FORBIDDEN)
        if self._region.ec2.refused[interface_id] > 0:
            raise _build_error(operation, "InvalidNetworkInterfaceID.NotFound", BAD_REQUEST)
        error_code = {
            "CreateRoute": "RouteAlreadyExists" if target else "",
            "ReplaceRoute": "" if target else "InvalidParameterValue",
        }[operation]
        if error_code:
            raise _build_error(operation, error_code, BAD_REQUEST)

    def _call(
        self,
        operation: str,
        latency_range: tuple[float, float],
        execute: Callable[[], dict[str, Any]],
        *,
        is_write: bool = False,
    ) -> dict[str, Any]:
        """Make one call, with the latency and errors that the current error rates produce.

        Raises:
            ClientError: EC2 rejected the call.
            ReadTimeoutError: The client timed out. The call may still take effect.
        """
        region, error_rates, invocation = self._region, self._region.error_rates, self.invocation()
        self._inject_failure(invocation)
        seconds = region.rng.uniform(*latency_range) + error_rates.get_delay_seconds("ec2")
        if error_rates.should_inject("ec2_slow"):
            seconds += region.rng.uniform(*SLOW_SECONDS)
        if error_rates.should_inject("ec2_error"):
            self.wait(invocation, min(seconds, self._timeout_seconds))
            raise _build_error(operation, "RequestLimitExceeded", UNAVAILABLE)
        if is_write and error_rates.should_inject("ec2_late"):
            seconds = region.limit_to_fault_phase(region.rng.uniform(*LATE_SECONDS))
        if seconds > self._timeout_seconds:
            if is_write:
                # A write that EC2 applies after the client's timeout is a fault, whatever delayed
                # it. Like every fault, it must end before the recovery phase starts.
                self._loop.at(region.limit_to_fault_phase(seconds), lambda: _execute_late(execute))
            self.wait(invocation, self._timeout_seconds)
            raise ReadTimeoutError(endpoint_url="ec2.example")
        self.wait(invocation, seconds)
        response = execute()
        if error_rates.should_inject("ec2_lost_reply" if is_write else "ec2_read_timeout"):
            self.wait(invocation, self._timeout_seconds - seconds)
            raise ReadTimeoutError(endpoint_url="ec2.example")
        self._inject_failure(invocation)
        return response


def _execute_late(execute: Callable[[], object]) -> None:
    with suppress(ClientError):  # The client has already timed out.
        execute()


def _build_error(operation: str, code: str, status: int) -> ClientError:
    response: Any = {
        "Error": {"Code": code, "Message": "simulated error"},
        "ResponseMetadata": {"HTTPStatusCode": status},
    }
    return ClientError(response, operation)


class ObservedRoutes(RouteProvider):
    """The shipped route provider, which also reports its calls to the observer."""

    def __init__(
        self, region: Region, tables: RouteTables, write_config: Config, read_config: Config
    ) -> None:
        clients = (RouteClient(region, tables, config) for config in (write_config, read_config))
        super().__init__(
            *(cast("EC2Client", client) for client in clients),
            monotonic=clock.time.monotonic,
            new_pool=cast("Callable[[int], Executor]", clock.Pool),
        )
        self._region = region
        self._simulated_client = SimulatedClient(region)

    def associate(
        self,
        overlay: OverlayIp,
        interface_id: str,
        private_ip: str,
        _instance_id: str = "",
        *,
        trust_describe: bool = False,
    ) -> str:
        self._region.observer.on_associate_call(self._simulated_client.invocation(), overlay.id)
        return super().associate(overlay, interface_id, private_ip, trust_describe=trust_describe)

    def locate(self, overlay: OverlayIp) -> Association | None:
        self._region.observer.on_ec2_call("locate", overlay.id)
        return super().locate(overlay)


def create_mover_provider(region: Region, tables: RouteTables) -> ObservedRoutes:
    """Create the provider with the client settings of the functions that move IPs."""
    return ObservedRoutes(region, tables, EC2_CONFIG, EC2_ROUTE_READ_CONFIG)


def create_reconciler_provider(region: Region, tables: RouteTables) -> ObservedRoutes:
    """Create the provider with the client settings of the reconciler, which only reads."""
    return ObservedRoutes(region, tables, EC2_RECONCILER_CONFIG, EC2_RECONCILER_CONFIG)
