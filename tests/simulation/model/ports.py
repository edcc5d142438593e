"""Implements the arbiter's ports with the in-memory store and the simulated EC2.

Each call takes virtual time and can fail according to the current error rates. The crash or stall
that is planned for an invocation is also injected here, before or after one of its calls.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from contextlib import suppress
from typing import TYPE_CHECKING, Any, TypeVar

from eip_contract.report import NodeReport
from greenlet import getcurrent

from tests.simulation.model.lambda_runtime import Invocation, Killed, ServiceError
from tests.simulation.product import (
    ALREADY_ASSOCIATED,
    Address,
    Association,
    ClusterState,
    Committed,
    Conflict,
    Ec2Error,
    FailureKind,
    HistoryEntry,
    Node,
    Phase,
    ReportVersion,
    is_decision_write,
)

if TYPE_CHECKING:
    from tests.simulation.model.region import Region

FUNCTION_SECONDS = 9.0
EC2_CLIENT_SECONDS = 7.0
"""The time after which the EC2 client gives up, including its retries."""

T = TypeVar("T")


class SimulatedClient:
    """Base class that adds latency, crashes, stalls and the Lambda timeout to AWS calls."""

    def __init__(self, region: Region) -> None:
        self._region = region
        self._loop = region.loop

    def invocation(self) -> Invocation:
        """Return the invocation that is making the call."""
        found = getcurrent().invocation  # type: ignore[attr-defined]
        assert isinstance(found, Invocation)
        return found

    def _begin_call(self, seconds: float) -> Invocation:
        invocation = self.invocation()
        invocation.calls += 1
        self._inject_failure(invocation, "before", invocation.calls)
        self.wait(invocation, seconds)
        return invocation

    def _end_call(self, invocation: Invocation) -> None:
        self._inject_failure(invocation, "after", invocation.calls)

    def wait(self, invocation: Invocation, seconds: float) -> None:
        """Wait during a call, and end the invocation if it reaches its timeout."""
        remaining = invocation.started + FUNCTION_SECONDS - self._loop.now
        if seconds > remaining:
            self._loop.sleep(max(0.0, remaining))
            raise Killed
        self._loop.sleep(seconds)

    def _inject_failure(self, invocation: Invocation, when: str, number: int) -> None:
        """Crash or stall the invocation, if that is planned for this call."""
        if invocation.fails_at_call != number or not invocation.planned_failure.endswith(when):
            return
        if "crash" in invocation.planned_failure:
            raise Killed
        self._stall(invocation)

    def _stall(self, invocation: Invocation) -> None:
        # The whole execution environment is suspended, so the stall does not count toward the
        # timeout.
        seconds = self._region.limit_to_fault_phase(self._region.rng.uniform(1.0, 240.0))
        self._loop.sleep(seconds)
        invocation.started += seconds


class Ports(SimulatedClient):
    """Implements `Store` and `Inventory` of `eip_arbiter.ports`."""

    def __init__(self, region: Region) -> None:
        super().__init__(region)
        self.floating_ips = ElasticIpPort(region)

    def _call_dynamodb(
        self,
        execute: Callable[[], T],
        *,
        on_outcome: Callable[[T], None] = lambda _outcome: None,
        seconds: float = 0.004,
    ) -> T:
        """Make one DynamoDB call, and pass the outcome to `on_outcome`.

        If the client retries a write that has already committed, the retry's outcome is not passed.
        """
        region = self._region
        slowdown = (
            region.rng.uniform(20, 200)
            if region.error_rates.should_inject("dynamodb_slow")
            else 1.0
        )
        invocation = self._begin_call(region.rng.uniform(0.5, 2.0) * seconds * slowdown)
        if region.error_rates.should_inject("dynamodb_error"):
            self.wait(invocation, region.rng.choice((0.05, 4.0)))
            raise ServiceError("DynamoDB")
        outcome = execute()
        on_outcome(outcome)
        if region.error_rates.should_inject("dynamodb_retried"):
            # The response is lost and the client retries. Other writes may happen in between.
            self.wait(invocation, region.rng.choice((0.05, region.rng.uniform(0.05, 1.1))))
            wrote = isinstance(outcome, Committed)
            with region.store.treat_as_retry():
                outcome = execute()
            if not wrote:
                on_outcome(outcome)
        found = getattr(outcome, "state", outcome)
        if isinstance(found, ClusterState):
            invocation.snapshot, invocation.snapshot_at = found, self._loop.now
        if region.error_rates.should_inject("dynamodb_lost_reply"):
            raise ServiceError("DynamoDB's reply was lost")
        self._end_call(invocation)
        return outcome

    def record_report(self, report: NodeReport, received_at_ms: int, late_ms: int = 0) -> Any:
        region = self._region
        return self._call_dynamodb(
            lambda: region.store.record_report(report, received_at_ms, late_ms),
            on_outcome=lambda outcome: region.observer.on_report_received(
                report, received_at_ms, outcome
            ),
        )

    def record_instance_state(
        self, instance_id: str, state: str, at_ms: int
    ) -> ClusterState | None:
        store = self._region.store
        return self._call_dynamodb(lambda: store.record_instance_state(instance_id, state, at_ms))

    def read(self, cluster_id: str) -> ClusterState | None:
        return self._call_dynamodb(lambda: self._region.store.read(cluster_id))

    def register(self, cluster_id: str, node: Node, addresses: tuple[Address, ...]) -> str | None:
        return self._call_dynamodb(lambda: self._region.store.register(cluster_id, node, addresses))

    def write(
        self,
        before: ClusterState,
        after: ClusterState,
        read_set: Collection[ReportVersion] = (),
        entry: HistoryEntry | None = None,
    ) -> Committed | Conflict:
        """Forward the write, and check the invariants if it commits a decision about an address."""
        region = self._region
        if not is_decision_write(before, after):
            return self._call_dynamodb(lambda: region.store.write(before, after, read_set, entry))
        # Compare by identity, because a decision may write an address without changing it.
        written = [a for r, a in after.addresses.items() if a is not before.addresses[r]]
        (address,) = written or [after.addresses[entry.resource if entry else ""]]
        stored: list[ClusterState | None] = []

        def execute() -> Committed | Conflict:
            stored.append(region.store.read(before.cluster_id))
            return region.store.write(before, after, read_set, entry)

        def on_outcome(outcome: Committed | Conflict) -> None:
            if isinstance(outcome, Committed) and stored[-1] is not None:
                region.observer.on_commit(stored[-1], address, before)

        outcome = self._call_dynamodb(execute, on_outcome=on_outcome)
        starts_move = isinstance(outcome, Committed) and address.phase is Phase.MOVING
        if starts_move and region.error_rates.should_inject("move_stall"):
            self._stall(self.invocation())
        return outcome

    def confirm_move(
        self, snapshot: ClusterState, address: Address, flushed: Collection[int] = ()
    ) -> Committed | Conflict:
        region = self._region

        def on_outcome(outcome: Committed | Conflict) -> None:
            if isinstance(outcome, Committed):
                region.observer.on_move_finished(snapshot, address)

        return self._call_dynamodb(
            lambda: region.store.confirm_move(snapshot, address, flushed), on_outcome=on_outcome
        )

    def append_history(self, entry: HistoryEntry) -> None:
        self._call_dynamodb(lambda: self._region.store.append_history(entry))

    def remove_from_outbox(self, cluster_id: str, flushed: Collection[int]) -> None:
        self._call_dynamodb(lambda: self._region.store.remove_from_outbox(cluster_id, flushed))

    def describe_node(self, instance_id: str) -> tuple[str, Node] | None:
        """Return an instance's cluster ID and its EC2 data."""
        self._begin_call(0.1)
        found = self._region.ec2.instances.get(instance_id)
        return (found.cluster_id, found.node) if found else None

    def describe_addresses(self, cluster_id: str) -> tuple[Address, ...]:
        """Return the Elastic IPs that are tagged for a cluster."""
        self._begin_call(0.1)
        return self._region.ec2.list_tagged_addresses(cluster_id)

    def find_sibling_interfaces(self, cluster_id: str, _nodes: Collection[Node]) -> set[str]:
        """Return the interfaces of all tagged instances, which share one instance profile here."""
        ec2 = self._region.ec2
        tagged = (each for i, each in ec2.instances.items() if i not in ec2.untagged)
        return {each.node.interface_id for each in tagged if each.cluster_id == cluster_id}


class ElasticIpPort(SimulatedClient):
    """Implements `FloatingIps` of `eip_arbiter.arbitration.mover`."""

    def associate(
        self,
        allocation_id: str,
        interface_id: str,
        private_ip: str,
        _instance_id: str = "",
        *,
        allow_reassociation: bool = True,
        trust_describe: bool = False,  # noqa: ARG002 - an Elastic IP moves in a single call
    ) -> str:
        """Associate an IP. The call may take effect without a response, or long after a timeout."""
        region = self._region
        invocation = self.invocation()
        region.observer.on_associate_call(invocation, allocation_id)
        address = invocation.address(allocation_id)
        term = address.term if address else 0
        requested_at = self._loop.now
        self._begin_call(region.rng.uniform(*region.move_seconds))
        if region.ec2.refused[interface_id] > 0:
            raise Ec2Error(
                "InvalidNetworkInterfaceID.NotFound", "no such interface", FailureKind.DENIED
            )

        def apply() -> str:
            if not allow_reassociation and region.ec2.locate(allocation_id):
                raise Ec2Error(ALREADY_ASSOCIATED, "already associated", FailureKind.REJECTED)
            lag = region.rng.uniform(0.2, region.metadata_lag_seconds)
            association_id = region.ec2.associate(
                self._loop.now,
                allocation_id,
                interface_id,
                private_ip,
                term=term,
                requested_at=requested_at,
                lag=lag,
            )
            region.observer.on_association_changed(region.ec2.journal[-1])
            return association_id

        return self._apply_with_errors(invocation, apply)

    def disassociate(self, association_id: str) -> None:
        region = self._region
        invocation = self.invocation()
        requested_at = self._loop.now
        self._begin_call(region.rng.uniform(0.2, 0.9))

        def apply() -> str:
            count = len(region.ec2.journal)
            region.ec2.disassociate(
                self._loop.now, association_id, term=-1, requested_at=requested_at, lag=1.0
            )
            if len(region.ec2.journal) > count:
                region.observer.on_association_changed(region.ec2.journal[-1])
            return ""

        self._apply_with_errors(invocation, apply)

    def locate(self, allocation_id: str, after_ms: int = 0) -> Association | None:
        """Return an IP's association, which may be stale."""
        region = self._region
        if after_ms:
            self.wait(self.invocation(), after_ms / 1000)
        invocation = self._begin_call(region.rng.uniform(0.1, 0.4))
        if region.error_rates.should_inject("ec2_error"):
            raise Ec2Error("RequestLimitExceeded", "throttled", FailureKind.THROTTLED)
        found = region.ec2.describe(self._loop.now, allocation_id)
        self._end_call(invocation)
        return found

    def _apply_with_errors(self, invocation: Invocation, apply: Callable[[], str]) -> str:
        region, error_rates = self._region, self._region.error_rates
        if error_rates.should_inject("ec2_error"):
            self.wait(invocation, region.rng.choice((0.3, EC2_CLIENT_SECONDS)))
            raise Ec2Error("RequestLimitExceeded", "throttled", FailureKind.THROTTLED)
        if error_rates.should_inject("ec2_late"):

            def apply_late() -> None:
                with suppress(Ec2Error):  # The client has already timed out.
                    apply()

            self._loop.at(region.limit_to_fault_phase(region.rng.uniform(5.0, 120.0)), apply_late)
            self.wait(invocation, EC2_CLIENT_SECONDS)
            raise Ec2Error("ReadTimeoutError", "no response")
        association_id = apply()
        if error_rates.should_inject("ec2_lost_reply"):
            self.wait(invocation, EC2_CLIENT_SECONDS)
            raise Ec2Error("ReadTimeoutError", "no response")
        self._end_call(invocation)
        return association_id
