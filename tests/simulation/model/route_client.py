"""The modelled EC2 client of the shipped adapter of routes, and that adapter with its notes.

Each call takes virtual time and meets the weather by itself, so that some tables of an address may
change while others do not. Errors are botocore's own: shipped code judges them.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Executor
from contextlib import suppress
from typing import TYPE_CHECKING, Any, cast

from botocore.config import Config
from botocore.exceptions import ClientError, ReadTimeoutError

from tests.simulation.model import clock
from tests.simulation.model.ports import _Steps
from tests.simulation.product import (
    EC2_CONFIG,
    EC2_RECONCILER_CONFIG,
    EC2_ROUTE_READ_CONFIG,
    Association,
    RouteProvider,
)

if TYPE_CHECKING:
    from mypy_boto3_ec2 import EC2Client

    from tests.simulation.model.region import Region
    from tests.simulation.model.routes import RouteTables

LOOK_SECONDS, CHANGE_SECONDS, SLOW_SECONDS = (0.1, 0.4), (0.2, 0.9), (1.0, 5.0)
LATE_SECONDS = (5.0, 120.0)
FATES = ("invocation_crash", "invocation_stall")
"""What can befall an invocation at each of these calls anew: a move is many of them."""

BAD_REQUEST, FORBIDDEN, DRY_RUN, UNAVAILABLE = 400, 403, 412, 503


class RouteClient(_Steps):
    """The calls of boto3's EC2 client that concern routes; `config` has its time-outs."""

    def __init__(self, region: Region, tables: RouteTables, config: Config) -> None:
        super().__init__(region)
        self._tables = tables
        self._patience: float = config.read_timeout  # type: ignore[attr-defined]

    def describe_route_tables(
        self,
        *,
        Filters: Sequence[Mapping[str, Any]],  # noqa: N803 - as boto3 has it
    ) -> dict[str, Any]:
        """What EC2 tells now, in one page."""
        (wanted,) = Filters
        table_ids = wanted["Values"] if wanted["Name"] == "route-table-id" else None

        def log() -> dict[str, Any]:
            return {"RouteTables": self._tables.describe(self._loop.now, table_ids)}

        return self._call("DescribeRouteTables", LOOK_SECONDS, log)

    def replace_route(self, **parameters: Any) -> dict[str, Any]:
        """Leads an existing route elsewhere."""
        return self._change("ReplaceRoute", parameters)

    def create_route(self, **parameters: Any) -> dict[str, Any]:
        """Makes a route where there is none."""
        return self._change("CreateRoute", parameters)

    def _change(self, operation: str, parameters: Mapping[str, Any]) -> dict[str, Any]:
        region, requested_at = self._region, self._loop.now
        table_id, interface_id = parameters["RouteTableId"], parameters["NetworkInterfaceId"]
        destination = parameters["DestinationCidrBlock"]
        snapshot = self.invocation().snapshot
        cluster_id = snapshot.cluster_id if snapshot else ""
        known = snapshot.addresses.values() if snapshot else ()
        terms = [a.term for a in known if f":{destination}=" in a.allocation_id]
        term = (*terms, 0)[0]

        def act() -> dict[str, Any]:
            self._refuse(operation, table_id, destination, interface_id)
            if parameters.get("DryRun"):
                raise _error(operation, "DryRunOperation", DRY_RUN)
            change = self._tables.change(
                self._loop.now,
                table_id,
                destination,
                interface_id,
                term=term,
                requested_at=requested_at,
                lag=region.rng.uniform(0.2, region.metadata_lag_seconds),
            )
            region.observer.on_route_changed(cluster_id, change)
            return {"Return": True}

        return self._call(operation, CHANGE_SECONDS, act, changes=not parameters.get("DryRun"))

    def _refuse(self, operation: str, table_id: str, destination: str, interface_id: str) -> None:
        """EC2's own reasons against a change.

        Raises:
            ClientError: there is one.
        """
        led = self._tables.target(table_id, destination)
        if led is None:
            raise _error(operation, "InvalidRouteTableID.NotFound", BAD_REQUEST)
        if self._tables.is_forbidden(table_id):
            raise _error(operation, "UnauthorizedOperation", FORBIDDEN)
        if self._region.ec2.refused[interface_id] > 0:
            raise _error(operation, "InvalidNetworkInterfaceID.NotFound", BAD_REQUEST)
        wrong = {
            "CreateRoute": "RouteAlreadyExists" if led else "",
            "ReplaceRoute": "" if led else "InvalidParameterValue",
        }[operation]
        if wrong:
            raise _error(operation, wrong, BAD_REQUEST)

    def _call(
        self,
        operation: str,
        between: tuple[float, float],
        act: Callable[[], dict[str, Any]],
        *,
        changes: bool = False,
    ) -> dict[str, Any]:
        """One call that meets the weather.

        Raises:
            ClientError: EC2 refused it.
            ReadTimeoutError: the client gave up, whatever becomes of the call.
        """
        region, error_rates, invocation = self._region, self._region.error_rates, self.invocation()
        region.observer.record("ec2-call", call=operation, subject=None)
        invocation.calls += 1
        number = invocation.calls
        for planned_failure in FATES:
            if error_rates.should_inject(planned_failure):
                when = region.rng.choice(("before", "after"))
                invocation.planned_failure, invocation.fails_at_call = (
                    f"{planned_failure}_{when}",
                    number,
                )
        self._strike(invocation, "before", number)
        seconds = region.rng.uniform(*between)
        if error_rates.should_inject("ec2_slow"):
            seconds += region.rng.uniform(*SLOW_SECONDS)
        if error_rates.should_inject("ec2_error") or (changes and self._throttles_once()):
            self.wait(invocation, min(seconds, self._patience))
            raise _error(operation, "RequestLimitExceeded", UNAVAILABLE)
        if changes and error_rates.should_inject("ec2_late"):
            seconds = region.limit_to_fault_phase(region.rng.uniform(*LATE_SECONDS))
        if seconds > self._patience:
            if changes:
                self._loop.at(seconds, lambda: _unheard(act))
            self.wait(invocation, self._patience)
            raise ReadTimeoutError(endpoint_url="ec2.example")
        self.wait(invocation, seconds)
        answer = act()
        if changes and error_rates.should_inject("ec2_lost_reply"):
            self.wait(invocation, self._patience - seconds)
            raise ReadTimeoutError(endpoint_url="ec2.example")
        self._strike(invocation, "after", number)
        return answer

    def _throttles_once(self) -> bool:
        throttles = self._region.ec2.calls_to_throttle > 0
        self._region.ec2.calls_to_throttle -= throttles
        return throttles


def _unheard(act: Callable[[], object]) -> None:
    with suppress(ClientError):  # Nobody hears EC2's no any more.
        act()


def _error(operation: str, code: str, status: int) -> ClientError:
    answer: Any = {
        "Error": {"Code": code, "Message": "as EC2 says"},
        "ResponseMetadata": {"HTTPStatusCode": status},
    }
    return ClientError(answer, operation)


class ObservedRoutes(RouteProvider):
    """The shipped adapter; judges are told of its calls as of those for Elastic IPs."""

    def __init__(self, region: Region, tables: RouteTables, changes: Config, looks: Config) -> None:
        clients = (RouteClient(region, tables, config) for config in (changes, looks))
        super().__init__(
            *(cast("EC2Client", client) for client in clients),
            monotonic=clock.time.monotonic,
            sleep=clock.time.sleep,
            new_pool=cast("Callable[[int], Executor]", clock.Pool),
        )
        self._region = region
        self._steps = _Steps(region)

    def associate(
        self,
        allocation_id: str,
        interface_id: str,
        private_ip: str,
        _instance_id: str = "",
        *,
        allow_reassociation: bool = True,
        trust_describe: bool = False,
    ) -> str:
        """As shipped."""
        self._region.observer.on_ec2_call("associate", allocation_id)
        self._region.observer.on_associate_call(self._steps.invocation(), allocation_id)
        return super().associate(
            allocation_id,
            interface_id,
            private_ip,
            allow_reassociation=allow_reassociation,
            trust_describe=trust_describe,
        )

    def locate(self, allocation_id: str, after_ms: int = 0) -> Association | None:
        """As shipped."""
        self._region.observer.on_ec2_call("locate", allocation_id)
        return super().locate(allocation_id, after_ms)


def create_mover_provider(region: Region, tables: RouteTables) -> ObservedRoutes:
    """The adapter with the clients of the functions that move addresses."""
    return ObservedRoutes(region, tables, EC2_CONFIG, EC2_ROUTE_READ_CONFIG)


def create_reconciler_provider(region: Region, tables: RouteTables) -> ObservedRoutes:
    """The adapter with the client of the watch, which only looks."""
    return ObservedRoutes(region, tables, EC2_RECONCILER_CONFIG, EC2_RECONCILER_CONFIG)
