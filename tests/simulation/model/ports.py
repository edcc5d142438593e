"""The ports of the shipped arbiter: calls to the memory store and the modelled EC2.

Each call takes virtual time, and meets what the weather makes of it. An invocation's own fate, to
crash or to stall before or after its n-th call, strikes here.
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
    classify_write,
)

if TYPE_CHECKING:
    from tests.simulation.model.region import Region

FUNCTION_SECONDS = 9.0
EC2_CLIENT_SECONDS = 7.0
"""What EC2's client takes with its retries until it gives up."""

T = TypeVar("T")


class _Steps:
    """One call of an invocation, with what can happen before and after it."""

    def __init__(self, region: Region) -> None:
        self._region = region
        self._loop = region.loop

    def invocation(self) -> Invocation:
        """Whose call this is."""
        found = getcurrent().invocation  # type: ignore[attr-defined]
        assert isinstance(found, Invocation)
        return found

    def _come(self, seconds: float) -> Invocation:
        invocation = self.invocation()
        invocation.calls += 1
        self._strike(invocation, "before", invocation.calls)
        self.wait(invocation, seconds)
        return invocation

    def _gone(self, invocation: Invocation) -> None:
        self._strike(invocation, "after", invocation.calls)

    def wait(self, invocation: Invocation, seconds: float) -> None:
        """Time passes in a call; the function's time-out ends the whole invocation."""
        left = invocation.started + FUNCTION_SECONDS - self._loop.now
        if seconds > left:
            self._loop.sleep(max(0.0, left))
            raise Killed
        self._loop.sleep(seconds)

    def _strike(self, invocation: Invocation, when: str, number: int) -> None:
        """The invocation's fate, if it is to strike at its call of this number."""
        if invocation.fails_at_call != number or not invocation.planned_failure.endswith(when):
            return
        if "crash" in invocation.planned_failure:
            raise Killed
        self._stall(invocation)

    def _stall(self, invocation: Invocation) -> None:
        # The environment is paused as a whole, its own clock of the time-out with it.
        seconds = self._region.limit_to_fault_phase(self._region.rng.uniform(1.0, 240.0))
        self._loop.sleep(seconds)
        invocation.started += seconds


class Ports(_Steps):
    """Implements `Store` and `Inventory` of `eip_arbiter.ports`."""

    def __init__(self, region: Region) -> None:
        super().__init__(region)
        self.floating_ips = ElasticIpPort(region)

    def _dynamodb(
        self,
        act: Callable[[], T],
        *,
        done: Callable[[T], None] = lambda _outcome: None,
        seconds: float = 0.004,
    ) -> T:
        """One call; `done` is told of the outcome of the sending that wrote, if one did."""
        region = self._region
        slow = (
            region.rng.uniform(20, 200)
            if region.error_rates.should_inject("dynamodb_slow")
            else 1.0
        )
        invocation = self._come(region.rng.uniform(0.5, 2.0) * seconds * slow)
        if region.error_rates.should_inject("dynamodb_error"):
            self.wait(invocation, region.rng.choice((0.05, 4.0)))
            raise ServiceError("DynamoDB")
        outcome = act()
        done(outcome)
        if region.error_rates.should_inject("dynamodb_retried"):
            # The reply is lost, and the client sends it again; others may have written meanwhile.
            self.wait(invocation, region.rng.choice((0.05, region.rng.uniform(0.05, 1.1))))
            wrote = isinstance(outcome, Committed)
            with region.store.retried():
                outcome = act()
            if not wrote:
                done(outcome)
        found = getattr(outcome, "state", outcome)
        if isinstance(found, ClusterState):
            invocation.snapshot, invocation.snapshot_at = found, self._loop.now
        if region.error_rates.should_inject("dynamodb_lost_reply"):
            raise ServiceError("DynamoDB's reply was lost")
        self._gone(invocation)
        return outcome

    def record_report(self, report: NodeReport, received_at_ms: int, late_ms: int = 0) -> Any:
        """Passed on."""
        region = self._region
        return self._dynamodb(
            lambda: region.store.record_report(report, received_at_ms, late_ms),
            done=lambda outcome: region.observer.on_report_received(
                report, received_at_ms, outcome
            ),
        )

    def record_instance_state(
        self, instance_id: str, state: str, at_ms: int
    ) -> ClusterState | None:
        """Passed on."""
        store = self._region.store
        return self._dynamodb(lambda: store.record_instance_state(instance_id, state, at_ms))

    def read(self, cluster_id: str) -> ClusterState | None:
        """Passed on."""
        return self._dynamodb(lambda: self._region.store.read(cluster_id))

    def register(self, cluster_id: str, node: Node, addresses: tuple[Address, ...]) -> str | None:
        """Passed on."""
        return self._dynamodb(lambda: self._region.store.register(cluster_id, node, addresses))

    def write(
        self,
        before: ClusterState,
        after: ClusterState,
        read_set: Collection[ReportVersion] = (),
        entry: HistoryEntry | None = None,
    ) -> Committed | Conflict:
        """Forward the write, and check the invariants if it commits a decision about an address."""
        region = self._region
        if classify_write(before, after, entry) != "decision":
            return self._dynamodb(lambda: region.store.write(before, after, read_set, entry))
        # Compare by identity, because a decision may write an address without changing it.
        written = [a for r, a in after.addresses.items() if a is not before.addresses[r]]
        (address,) = written or [after.addresses[entry.resource if entry else ""]]
        stored: list[ClusterState | None] = []

        def act() -> Committed | Conflict:
            stored.append(region.store.read(before.cluster_id))
            return region.store.write(before, after, read_set, entry)

        def done(outcome: Committed | Conflict) -> None:
            if isinstance(outcome, Committed) and stored[-1] is not None:
                region.observer.on_commit(stored[-1], address, before)

        outcome = self._dynamodb(act, done=done)
        moves = isinstance(outcome, Committed) and address.phase is Phase.MOVING
        if moves and region.error_rates.should_inject("move_stall"):
            self._stall(self.invocation())
        return outcome

    def confirm_move(
        self, snapshot: ClusterState, address: Address, told: Collection[int] = ()
    ) -> Committed | Conflict:
        """Passed on."""
        region = self._region

        def done(outcome: Committed | Conflict) -> None:
            if isinstance(outcome, Committed):
                region.observer.on_move_finished(snapshot, address)

        return self._dynamodb(lambda: region.store.confirm_move(snapshot, address, told), done=done)

    def append_history(self, entry: HistoryEntry) -> None:
        """Passed on."""
        self._dynamodb(lambda: self._region.store.append_history(entry))

    def remove_from_outbox(self, cluster_id: str, told: Collection[int]) -> None:
        """Passed on."""
        self._dynamodb(lambda: self._region.store.remove_from_outbox(cluster_id, told))

    def describe_node(self, instance_id: str) -> tuple[str, Node] | None:
        """EC2's facts of an instance."""
        self._come(0.1)
        found = self._region.ec2.instances.get(instance_id)
        return (found.cluster_id, found.node) if found else None

    def describe_addresses(self, cluster_id: str) -> tuple[Address, ...]:
        """EC2's addresses that are tagged for a cluster."""
        self._come(0.1)
        return self._region.ec2.list_tagged_addresses(cluster_id)

    def find_sibling_interfaces(self, cluster_id: str, _nodes: Collection[Node]) -> set[str]:
        """All instances have one profile here."""
        ec2 = self._region.ec2
        tagged = (each for i, each in ec2.instances.items() if i not in ec2.untagged)
        return {each.node.interface_id for each in tagged if each.cluster_id == cluster_id}


class ElasticIpPort(_Steps):
    """Implements `FloatingIps` of `eip_arbiter.arbitration.mover`."""

    def associate(
        self,
        allocation_id: str,
        interface_id: str,
        private_ip: str,
        _instance_id: str = "",
        *,
        allow_reassociation: bool = True,
        trust_describe: bool = False,  # noqa: ARG002 - one call does all of it
    ) -> str:
        """Passed on; it may land without a reply, or long after the client gave up."""
        region = self._region
        invocation = self.invocation()
        region.observer.on_associate_call(invocation, allocation_id)
        known = invocation.address(allocation_id)
        term = known.term if known else 0
        requested_at = self._loop.now
        self._come(region.rng.uniform(*region.move_seconds))
        if region.ec2.refused[interface_id] > 0:
            raise Ec2Error(
                "InvalidNetworkInterfaceID.NotFound", "it is not there", FailureKind.DENIED
            )

        def land() -> str:
            if not allow_reassociation and region.ec2.locate(allocation_id):
                raise Ec2Error(ALREADY_ASSOCIATED, "it is with somebody", FailureKind.REJECTED)
            lag = region.rng.uniform(0.2, region.metadata_lag_seconds)
            done = region.ec2.associate(
                self._loop.now,
                allocation_id,
                interface_id,
                private_ip,
                term=term,
                requested_at=requested_at,
                lag=lag,
            )
            region.observer.on_association_changed(region.ec2.journal[-1])
            return done

        return self._with_weather(invocation, land)

    def disassociate(self, association_id: str) -> None:
        """Passed on."""
        region = self._region
        invocation = self.invocation()
        requested_at = self._loop.now
        self._come(region.rng.uniform(0.2, 0.9))

        def land() -> str:
            count = len(region.ec2.journal)
            region.ec2.disassociate(
                self._loop.now, association_id, term=-1, requested_at=requested_at, lag=1.0
            )
            if len(region.ec2.journal) > count:
                region.observer.on_association_changed(region.ec2.journal[-1])
            return ""

        self._with_weather(invocation, land)

    def locate(self, allocation_id: str, after_ms: int = 0) -> Association | None:
        """Passed on; what is seen may be old."""
        region = self._region
        if after_ms:
            self.wait(self.invocation(), after_ms / 1000)
        invocation = self._come(region.rng.uniform(0.1, 0.4))
        if region.error_rates.should_inject("ec2_error"):
            raise Ec2Error("RequestLimitExceeded", "throttled", FailureKind.THROTTLED)
        found = region.ec2.describe(self._loop.now, allocation_id)
        self._gone(invocation)
        return found

    def _with_weather(self, invocation: Invocation, land: Callable[[], str]) -> str:
        region, error_rates = self._region, self._region.error_rates
        if error_rates.should_inject("ec2_error"):
            self.wait(invocation, region.rng.choice((0.3, EC2_CLIENT_SECONDS)))
            raise Ec2Error("RequestLimitExceeded", "throttled", FailureKind.THROTTLED)
        if error_rates.should_inject("ec2_late"):

            def land_late() -> None:
                with suppress(Ec2Error):  # Nobody hears EC2's no any more.
                    land()

            self._loop.at(region.limit_to_fault_phase(region.rng.uniform(5.0, 120.0)), land_late)
            self.wait(invocation, EC2_CLIENT_SECONDS)
            raise Ec2Error("ReadTimeoutError", "no answer")
        association_id = land()
        if error_rates.should_inject("ec2_lost_reply"):
            self.wait(invocation, EC2_CLIENT_SECONDS)
            raise Ec2Error("ReadTimeoutError", "no answer")
        self._gone(invocation)
        return association_id
