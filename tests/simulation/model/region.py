"""A modelled region: EventBridge and Lambda around the shipped arbiter.

Each invocation is a task that may crash or stall at any of its calls; `ports` carries these out.
"""

from __future__ import annotations

import dataclasses
import json
import random
from collections.abc import Callable
from http import HTTPStatus
from typing import Any

from eip_contract.report import NodeReport
from eip_contract.state import ClusterStatus, from_attribute, read_plain_status

from tests.simulation.faults.error_rates import ErrorRates
from tests.simulation.model import lambda_runtime, versions
from tests.simulation.model.clock import EPOCH_SECONDS, Loop
from tests.simulation.model.ec2 import ModelEc2
from tests.simulation.model.lambda_runtime import Invocation, Killed, ServiceError
from tests.simulation.model.memory_store import MemoryStore, to_status
from tests.simulation.model.ports import FUNCTION_SECONDS, Ports
from tests.simulation.model.region_ports import (
    FakeNotifier,
    ObservedStore,
    Preflight,
    ReconcilerStore,
    RegionPorts,
    current_invocation,
)
from tests.simulation.model.route_client import create_mover_provider, create_reconciler_provider
from tests.simulation.model.routes import RouteTables
from tests.simulation.product import (
    DIGEST_OUTCOMES,
    ELASTIC_IP,
    ROUTE_KIND,
    ApiHandler,
    Arbiter,
    ArbitrationHandler,
    ClusterState,
    Dependencies,
    Ec2Error,
    encode_state_response,
    load_policy,
)
from tests.simulation.product import Reconciler as WatchFunction
from tests.support.fake_telemetry import format_log_line
from tests.support.lambda_context import FakeLambdaContext

MOST_CALLS = 6
LAG_SECONDS = 3.0
"""So long after the first stale read, others may be stale; AWS says "usually within a second"."""
STALE_READS = 0.05
RETRY_SECONDS = (30.0, 59.0)
WATCH_SECONDS, WATCH_FUNCTION_SECONDS = 60.0, 55.0
OPERATE_SECONDS = 25.0
"""When Lambda tries a failed asynchronous invocation again, while the event is young enough."""


class Telemetry:
    """Counts what the arbiter tells; keeps the sentences where somebody wants to read them."""

    def __init__(self, log: Callable[[str], None], record_rule: Callable[[str], None]) -> None:
        self._log, self._record_rule = log, record_rule

    def info(self, message: str, **fields: Any) -> None:
        """Record the rule for the digest, and add the line to the timeline."""
        rule = fields.get("rule") or ""
        self._record_rule(rule)
        self._log(f"arbiter: {rule}: {format_log_line(message, fields)}")

    def warning(self, message: str, **fields: Any) -> None:
        """Ignore a refused request, because the timeline shows the operator's response."""

    def count(self, metric: str, cluster_id: str, value: float = 1) -> None:
        """Not counted."""

    def rejected(self, reason: str, details: str, **_: Any) -> None:
        """Add the rejection to the timeline."""
        self._log(f"arbiter: rejected, {reason}: {details}")

    def error(self, message: str, **fields: Any) -> None:
        """Add the failure to the timeline."""
        self._log(f"arbiter: FAILED: {format_log_line(message, fields)}")


class Region:
    """What is beyond the nodes. `observer` is told of every write and call that took effect."""

    def __init__(
        self,
        loop: Loop,
        rng: random.Random,
        error_rates: ErrorRates,
        observer: Any,
        log: Callable[[str], None],
    ) -> None:
        self.loop, self.rng, self.error_rates, self.observer = loop, rng, error_rates, observer
        self._store: MemoryStore = self._table()
        self.ec2 = ModelEc2()
        self.routes = RouteTables(self.ec2)
        self.mover_providers: dict[str, Any] = {}
        self.reconciler_providers: dict[str, Any] = {}
        """The providers other than that of Elastic IPs, for moves and for the reconciler."""

        self.clock_skews: tuple[float, ...] = ()
        self.clock_offset = 0.0
        self.metadata_lag_seconds = 0.0
        self.faults_end_at = float("inf")
        self.has_url = False
        self.newer_component = ""
        self.move_seconds = (0.2, 0.9)
        self._number = 0
        self._kept_back: dict[str, Callable[[], None] | None] = {}
        self._held: dict[str, list[Callable[[], None]]] = {}
        self._lags_since: dict[str, float] = {}
        self._statuses: dict[str, tuple[ClusterState | None, ClusterStatus | None]] = {}
        self.policy = load_policy()
        ports = RegionPorts(self)
        self._seen_by_watch: dict[str, Any] = {}
        self.arbiter = Arbiter(
            store=ports,
            providers={ELASTIC_IP: ports.floating_ips},
            inventory=ports,
            telemetry=Telemetry(log, observer.record_rule),
            policy=self.policy,
            clock=self.clock_ms,
            notifier=FakeNotifier(self),
        )
        loop.at(WATCH_SECONDS * rng.random(), self._look)

    @property
    def arbiter(self) -> Arbiter:
        """Return the deployed arbiter. Events reach it only through the shipped handlers."""
        return self._arbiter

    @arbiter.setter
    def arbiter(self, arbiter: Arbiter) -> None:
        self._arbiter, self._arbitration = (
            arbiter,
            ArbitrationHandler(arbiter, encode_state_response),
        )

    def _context(self, request_id: str = "") -> FakeLambdaContext:
        """Return the Lambda context of the invocation that is running."""
        invocation = current_invocation()
        assert invocation is not None
        remaining_seconds = invocation.started + FUNCTION_SECONDS - self.loop.now
        return FakeLambdaContext(round(1000 * remaining_seconds), request_id)

    def _handler_for(self, event: lambda_runtime.Event) -> Callable[[], Any]:
        return lambda: self._arbitration(event, self._context())

    def operate(
        self, payload: dict[str, Any], request_id: str, respond: Callable[[Any, Invocation], None]
    ) -> None:
        """Invoke the API handler for an operator; `respond` gets the response or the error."""
        ports = Ports(self)
        dependencies = Dependencies(
            self.arbiter,
            ReconcilerStore(self, self._seen_by_watch),
            Preflight(self),
            sleep=lambda seconds: ports.wait(ports.invocation(), seconds),
        )
        handler = ApiHandler(dependencies)

        def handle() -> dict[str, Any]:
            response = handler(payload, self._context(request_id))
            outcome = DIGEST_OUTCOMES.get(response["outcome"], response["outcome"])
            self.observer.record("operator-response", outcome=outcome)
            return response

        self.call(handle, respond)

    def publish_instance_state(self, instance_id: str, state: str) -> None:
        """Put EC2's notification of an instance's new state on the bus."""
        event = lambda_runtime.instance_state_event(instance_id, state, self.loop.now)
        self.publish(self._handler_for(event))

    def set_policy(self, **times: int) -> None:
        """Deploys the arbiter with other times."""
        self.policy = dataclasses.replace(self.policy, **times)
        self.arbiter = dataclasses.replace(self.arbiter, policy=self.policy)

    def enable_overlay_ips(self) -> None:
        """Deploys the arbiter as with `EnableOverlayIps=true`."""
        self.mover_providers = {ROUTE_KIND: create_mover_provider(self, self.routes)}
        self.reconciler_providers = {ROUTE_KIND: create_reconciler_provider(self, self.routes)}
        providers = {**self.arbiter.providers, **self.mover_providers}
        self.arbiter = dataclasses.replace(self.arbiter, providers=providers)

    @property
    def store(self) -> MemoryStore:
        """The table: an invocation's own one, else the one that nodes read."""
        invocation = current_invocation()
        return invocation.store if invocation else self._store

    @store.setter
    def store(self, store: MemoryStore) -> None:
        self._store = store

    def replace_table(self) -> None:
        """The table is lost, and another one, which is empty, takes its place."""
        self._store = self._table()
        self._statuses.clear()
        self._seen_by_watch = {}
        self.observer.on_table_replaced()

    def _table(self) -> ObservedStore:
        store = ObservedStore()
        store.on_registration = self.observer.on_registration
        store.on_pause = self.observer.on_pause_written
        return store

    @property
    def uses_replaced_table(self) -> bool:
        """Whether the invocation that runs now still works on a table that was replaced."""
        return self.store is not self._store

    def clock_error(self) -> float:
        """By how much the clock of the invocation that runs now is off."""
        invocation = current_invocation()
        return self.clock_offset + (invocation.clock_offset if invocation else 0.0)

    def clock_ms(self) -> int:
        """The arbiter's clock: that of the environment in which the invocation runs."""
        return int((self.loop.now + EPOCH_SECONDS + self.clock_error()) * 1000)

    def _look(self) -> None:
        """The watch function, each minute."""
        self.loop.at(WATCH_SECONDS, self._look)
        memory = ReconcilerStore(self, self._seen_by_watch)
        preflight = Preflight(self)
        handler = WatchFunction(self.arbiter, preflight, memory, lambda _: None)
        self.invoke(lambda: handler({}, self._context()), retries=0, seconds=WATCH_FUNCTION_SECONDS)

    def publish(self, handle: Callable[[], None]) -> None:
        """One event on a bus: lost, late, doubled, or delivered."""
        error_rates, rng = self.error_rates, self.rng
        if error_rates.should_inject("event_loss"):
            return
        for _ in range(2 if error_rates.should_inject("event_duplicate") else 1):
            delay = rng.uniform(0.02, 0.15)
            if error_rates.should_inject("event_late"):
                delay = rng.uniform(1.0, 60.0)
            elif error_rates.should_inject("event_reordered"):
                delay = rng.uniform(0.1, 3.0)
            self.loop.at(delay, lambda: self.invoke(handle))

    def status(self, cluster_id: str, *, consistent: bool) -> ClusterStatus | None:
        """What a node reads; without consistency it may be what somebody read before."""
        snapshot = self._store.read(cluster_id)
        known = self._statuses.get(cluster_id)
        if known and known[0] is snapshot:
            return known[1]
        lags_for = self.loop.now - self._lags_since.setdefault(cluster_id, self.loop.now)
        if known and not consistent and self.rng.random() < STALE_READS and lags_for < LAG_SECONDS:
            return known[1]
        del self._lags_since[cluster_id]
        status = None if snapshot is None else self._as_status(snapshot)
        self._statuses[cluster_id] = (snapshot, status)
        return status

    def _as_status(self, snapshot: ClusterState) -> ClusterStatus:
        is_newer = self.newer_component == versions.STACK
        return versions.from_newer_stack(snapshot) if is_newer else to_status(snapshot)

    def _to_json(self, report: NodeReport) -> dict[str, Any]:
        is_newer = self.newer_component == versions.AGENTS
        return versions.from_newer_agents(report) if is_newer else report.to_detail()

    def deliver(self, report: NodeReport) -> None:
        """A report comes in now, whatever the weather."""
        self.invoke(
            self._handler_for(lambda_runtime.report_event(self._to_json(report), self.loop.now)),
            retries=0,
        )

    def report(self, report: NodeReport) -> None:
        """A node's report reaches the bus."""
        self.observer.on_report_sent(self.observer.node(report.instance_id), report)
        event = lambda_runtime.report_event(self._to_json(report), self.loop.now)
        handle = self._handler_for(event)
        if report.instance_id in self._held:
            self._held[report.instance_id].append(handle)
        elif report.instance_id not in self._kept_back:
            self.publish(handle)
        elif report.awaiting:
            self._kept_back[report.instance_id] = handle

    def invoke_by_url(
        self, report: NodeReport, answered: Callable[[ClusterStatus | None], None]
    ) -> None:
        """A node's report comes by the function's URL; the answer is the state, or nothing."""
        self.observer.on_report_sent(self.observer.node(report.instance_id), report)
        if self.is_delaying_claim(report.instance_id):
            return  # what keeps a node's words back does so on every way
        handle = self._handler_for(lambda_runtime.url_request(self._to_json(report), self.loop.now))

        def done(response: Any, _invocation: Invocation) -> None:
            self.loop.at(0.01, lambda: answered(self._status_in(response)))

        self.loop.at(
            self.rng.uniform(0.01, 0.05), lambda: self.call(handle, done, FUNCTION_SECONDS)
        )

    def deliver_duplicate(self, report: NodeReport) -> None:
        """A report that was delivered long ago is delivered again, with its own stamp."""
        sent_at = self.observer.sent_at.get((report.instance_id, report.incarnation, report.seq))
        if sent_at is None:
            return  # it never left its node
        self.invoke(
            self._handler_for(lambda_runtime.report_event(self._to_json(report), sent_at)),
            retries=0,
        )

    def _status_in(self, response: Any) -> ClusterStatus | None:
        """Return the state in a response of the function URL, or None for an error."""
        if not isinstance(response, dict) or response["statusCode"] != HTTPStatus.OK:
            return None
        item = {k: from_attribute(v) for k, v in json.loads(response["body"])["Item"].items()}
        return read_plain_status(
            versions.newer_item(item) if self.newer_component == versions.STACK else item
        )

    def hold_reports(self, instance_id: str) -> list[Callable[[], None]]:
        """From now on the bus keeps all that a node says; returns where."""
        return self._held.setdefault(instance_id, [])

    def delay_claim(self, instance_id: str) -> None:
        """From now on the bus keeps the last claim of a node, and loses all else that it says."""
        self._kept_back[instance_id] = None

    def is_delaying_claim(self, instance_id: str) -> bool:
        """Whether it does so now."""
        return instance_id in self._kept_back or instance_id in self._held

    def release_reports(self, instance_id: str) -> None:
        """What was kept back arrives, but for what is held; then all is as before."""
        self._held.pop(instance_id, None)
        handle = self._kept_back.pop(instance_id, None)
        if handle:
            self.invoke(handle)

    def invoke(
        self, handle: Callable[[], Any], retries: int = 1, seconds: float = FUNCTION_SECONDS
    ) -> None:
        """One asynchronous invocation."""
        invocation = self._invocation()
        # The ports end each invocation after the same time: a longer one begins later for them.
        invocation.started += seconds - FUNCTION_SECONDS

        def run() -> None:
            try:
                self._fail_if_down()
                handle()
            except (Killed, ServiceError, Ec2Error):
                if retries:
                    delay = self.rng.uniform(*RETRY_SECONDS)
                    self.loop.at(delay, lambda: self.invoke(handle, retries - 1))

        task = self.loop.spawn(run)
        task.invocation = invocation

    def call(
        self,
        handle: Callable[[], Any],
        answered: Callable[[Any, Invocation], None],
        seconds: float = OPERATE_SECONDS,
    ) -> None:
        """One synchronous invocation by an operator; an error is answered as it is."""
        invocation = self._invocation()
        invocation.started += seconds - FUNCTION_SECONDS

        def run() -> None:
            try:
                self._fail_if_down()
                answer = handle()
            except (Killed, ServiceError, RuntimeError) as error:
                answer = error
            except Exception as error:  # noqa: BLE001 - the operator sees whatever it was
                answer = error
            answered(answer, invocation)

        task = self.loop.spawn(run)
        task.invocation = invocation

    def _invocation(self) -> Invocation:
        self._number += 1
        invocation = Invocation(self._number, self.loop.now, self._store)
        error_rates = self.error_rates
        if self.clock_skews:
            invocation.clock_offset = self.rng.choice(self.clock_skews)
        for kind in ("invocation_crash", "invocation_stall"):
            if error_rates.should_inject(kind):
                invocation.planned_failure = f"{kind}_{self.rng.choice(('before', 'after'))}"
                invocation.fails_at_call = self.rng.randint(1, MOST_CALLS)
        return invocation

    def _fail_if_down(self) -> None:
        if self.error_rates.should_inject("function_error"):
            raise Killed

    def limit_to_fault_phase(self, seconds: float) -> float:
        """Cuts a delay so that what is late still comes before the calm end of a run."""
        return max(0.0, min(seconds, self.faults_end_at - 1.0 - self.loop.now))
