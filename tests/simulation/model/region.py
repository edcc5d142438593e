"""A simulated AWS region, in which EventBridge and Lambda invoke the shipped arbiter.

Each invocation is a task that can crash or stall at any AWS call. `ports` implements the calls.
"""

from __future__ import annotations

import dataclasses
import json
import random
from collections.abc import Callable
from http import HTTPStatus
from typing import Any

from eip_contract.report import NodeReport
from eip_contract.state import ClusterStatus, read_status

from tests.simulation.faults.error_rates import ErrorRates
from tests.simulation.model import lambda_runtime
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
    ELASTIC_IP,
    ROUTE_KIND,
    ApiHandler,
    Arbiter,
    ArbitrationHandler,
    ClusterState,
    Dependencies,
    Ec2Error,
    Reconciler,
    encode_state_response,
    load_policy,
)
from tests.support.fake_telemetry import format_log_line
from tests.support.lambda_context import FakeLambdaContext

MAX_FAILING_CALL = 6
LAG_SECONDS = 3.0
"""How long reads can stay stale. According to AWS, they are usually consistent within a second."""
STALE_READ_RATE = 0.05
RETRY_SECONDS = (30.0, 59.0)
"""The delay before Lambda retries a failed asynchronous invocation, up to the event's age limit."""
RECONCILER_INTERVAL_SECONDS, RECONCILER_TIMEOUT_SECONDS = 60.0, 55.0
API_TIMEOUT_SECONDS = 25.0


class Telemetry:
    """Passes the arbiter's log to the timeline."""

    def __init__(self, log: Callable[[str], None]) -> None:
        self._log = log

    def info(self, message: str, **fields: Any) -> None:
        """Add the line to the timeline."""
        rule = fields.get("rule") or ""
        self._log(f"arbiter: {rule}: {format_log_line(message, fields)}")

    def warning(self, message: str, **fields: Any) -> None:
        """Ignore a refused request, because the timeline shows the operator's response."""

    def count(self, metric: str, cluster_id: str, value: float = 1) -> None:
        """Ignore the metric."""

    def rejected(self, reason: str, details: str, **_: Any) -> None:
        """Add the rejection to the timeline."""
        self._log(f"arbiter: rejected, {reason}: {details}")

    def error(self, message: str, **fields: Any) -> None:
        """Add the failure to the timeline."""
        self._log(f"arbiter: FAILED: {format_log_line(message, fields)}")


class Region:
    """The AWS services of a run. `observer` is notified of each call that takes effect."""

    def __init__(
        self,
        loop: Loop,
        rng: random.Random,
        error_rates: ErrorRates,
        observer: Any,
        log: Callable[[str], None],
    ) -> None:
        self.loop, self.rng, self.error_rates, self.observer = loop, rng, error_rates, observer
        self._store: MemoryStore = self._create_table()
        self.ec2 = ModelEc2()
        self.routes = RouteTables(self.ec2)
        self.mover_providers: dict[str, Any] = {}
        self.reconciler_providers: dict[str, Any] = {}
        """The providers of overlay IPs, for the mover and for the reconciler."""

        self.clock_skews: tuple[float, ...] = ()
        self.clock_offset = 0.0
        self.metadata_lag_seconds = 0.0
        self.faults_end_at = float("inf")
        self.has_url = False
        self.move_seconds = (0.2, 0.9)
        self._invocation_count = 0
        self._delayed_claims: dict[str, Callable[[], None] | None] = {}
        self._held_reports: dict[str, list[Callable[[], None]]] = {}
        self._stale_since: dict[str, float] = {}
        self._statuses: dict[str, tuple[ClusterState | None, ClusterStatus | None]] = {}
        self.policy = load_policy()
        ports = RegionPorts(self)
        self._reconciler_items: dict[str, Any] = {}
        self.arbiter = Arbiter(
            store=ports,
            providers={ELASTIC_IP: ports.floating_ips},
            inventory=ports,
            telemetry=Telemetry(log),
            policy=self.policy,
            clock=self.clock_ms,
            notifier=FakeNotifier(self),
        )
        loop.at(RECONCILER_INTERVAL_SECONDS * rng.random(), self._run_reconciler)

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
            ReconcilerStore(self, self._reconciler_items),
            Preflight(self),
            sleep=lambda seconds: ports.wait(ports.invocation(), seconds),
        )
        handler = ApiHandler(dependencies)
        self.call(lambda: handler(payload, self._context(request_id)), respond)

    def publish_instance_state(self, instance_id: str, state: str) -> None:
        """Put EC2's notification of an instance's new state on the bus."""
        event = lambda_runtime.instance_state_event(instance_id, state, self.loop.now)
        self.publish(self._handler_for(event))

    def set_policy(self, **times: int) -> None:
        """Redeploy the arbiter with different timeouts."""
        self.policy = dataclasses.replace(self.policy, **times)
        self.arbiter = dataclasses.replace(self.arbiter, policy=self.policy)

    def enable_overlay_ips(self) -> None:
        """Redeploy the arbiter as if with `EnableOverlayIps=true`."""
        self.mover_providers = {ROUTE_KIND: create_mover_provider(self, self.routes)}
        self.reconciler_providers = {ROUTE_KIND: create_reconciler_provider(self, self.routes)}
        providers = {**self.arbiter.providers, **self.mover_providers}
        self.arbiter = dataclasses.replace(self.arbiter, providers=providers)

    @property
    def store(self) -> MemoryStore:
        """The table that the running invocation started with, or otherwise the current table."""
        invocation = current_invocation()
        return invocation.store if invocation else self._store

    @store.setter
    def store(self, store: MemoryStore) -> None:
        self._store = store

    def replace_table(self) -> None:
        """Replace the table with an empty one, as if it had been deleted and recreated."""
        self._store = self._create_table()
        self._statuses.clear()
        self._reconciler_items = {}
        self.observer.on_table_replaced()

    def _create_table(self) -> ObservedStore:
        store = ObservedStore()
        store.on_registration = self.observer.on_registration
        return store

    @property
    def uses_replaced_table(self) -> bool:
        """True if the running invocation still uses a table that has been replaced."""
        return self.store is not self._store

    def clock_error(self) -> float:
        """Return the clock error of the running invocation, in seconds."""
        invocation = current_invocation()
        return self.clock_offset + (invocation.clock_offset if invocation else 0.0)

    def clock_ms(self) -> int:
        """Return the time in the execution environment of the running invocation."""
        return int((self.loop.now + EPOCH_SECONDS + self.clock_error()) * 1000)

    def _run_reconciler(self) -> None:
        """Invoke the reconciler, and schedule its next run in a minute."""
        self.loop.at(RECONCILER_INTERVAL_SECONDS, self._run_reconciler)
        store = ReconcilerStore(self, self._reconciler_items)
        preflight = Preflight(self)
        handler = Reconciler(self.arbiter, preflight, store, lambda _: None)
        self.invoke(
            lambda: handler({}, self._context()), retries=0, seconds=RECONCILER_TIMEOUT_SECONDS
        )

    def publish(self, handle: Callable[[], None]) -> None:
        """Publish an event on the bus, which may drop, delay or duplicate it."""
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
        """Return the state that a node reads. An eventually consistent read may be stale."""
        snapshot = self._store.read(cluster_id)
        cached = self._statuses.get(cluster_id)
        if cached and cached[0] is snapshot:
            return cached[1]
        stale_seconds = self.loop.now - self._stale_since.setdefault(cluster_id, self.loop.now)
        if (
            cached
            and not consistent
            and self.rng.random() < STALE_READ_RATE
            and stale_seconds < LAG_SECONDS
        ):
            return cached[1]
        del self._stale_since[cluster_id]
        status = None if snapshot is None else to_status(snapshot)
        self._statuses[cluster_id] = (snapshot, status)
        return status

    def deliver(self, report: NodeReport) -> None:
        """Deliver a report immediately, bypassing the bus and its errors."""
        self.invoke(
            self._handler_for(lambda_runtime.report_event(report.to_detail(), self.loop.now)),
            retries=0,
        )

    def report(self, report: NodeReport) -> None:
        """Accept a node's report on the bus."""
        self.observer.on_report_sent(self.observer.node(report.instance_id), report)
        event = lambda_runtime.report_event(report.to_detail(), self.loop.now)
        handle = self._handler_for(event)
        if report.instance_id in self._held_reports:
            self._held_reports[report.instance_id].append(handle)
        elif report.instance_id not in self._delayed_claims:
            self.publish(handle)
        elif report.pending_claims:
            self._delayed_claims[report.instance_id] = handle

    def invoke_by_url(
        self, report: NodeReport, on_response: Callable[[ClusterStatus | None], None]
    ) -> None:
        """Send a report via the function URL. The callback gets the state, or None on an error."""
        self.observer.on_report_sent(self.observer.node(report.instance_id), report)
        if self.is_delaying_claim(report.instance_id):
            return  # A fault that withholds a node's reports applies to both transports.
        handle = self._handler_for(lambda_runtime.url_request(report.to_detail(), self.loop.now))

        def on_done(response: Any, _create_invocation: Invocation) -> None:
            self.loop.at(0.01, lambda: on_response(self._parse_response(response)))

        self.loop.at(
            self.rng.uniform(0.01, 0.05), lambda: self.call(handle, on_done, FUNCTION_SECONDS)
        )

    def deliver_duplicate(self, report: NodeReport) -> None:
        """Deliver an old report again, with its original timestamp."""
        sent_at = self.observer.sent_at.get((report.instance_id, report.incarnation, report.seq))
        if sent_at is None:
            return  # The node never sent this report.
        self.invoke(
            self._handler_for(lambda_runtime.report_event(report.to_detail(), sent_at)),
            retries=0,
        )

    def _parse_response(self, response: Any) -> ClusterStatus | None:
        """Return the state in a response of the function URL, or None for an error."""
        if not isinstance(response, dict) or response["statusCode"] != HTTPStatus.OK:
            return None
        return read_status(json.loads(response["body"])["Item"])

    def hold_reports(self, instance_id: str) -> list[Callable[[], None]]:
        """Start to withhold all reports of a node, and return the list that collects them."""
        return self._held_reports.setdefault(instance_id, [])

    def delay_claim(self, instance_id: str) -> None:
        """Start to withhold the latest claim of a node, and to drop its other reports."""
        self._delayed_claims[instance_id] = None

    def is_delaying_claim(self, instance_id: str) -> bool:
        """Return True if `delay_claim` or `hold_reports` is in effect for a node."""
        return instance_id in self._delayed_claims or instance_id in self._held_reports

    def release_reports(self, instance_id: str) -> None:
        """Resume normal delivery, and deliver the delayed claim but not the held reports."""
        self._held_reports.pop(instance_id, None)
        handle = self._delayed_claims.pop(instance_id, None)
        if handle:
            self.invoke(handle)

    def invoke(
        self, handle: Callable[[], Any], retries: int = 1, seconds: float = FUNCTION_SECONDS
    ) -> None:
        """Start an asynchronous invocation with a timeout of `seconds`."""
        invocation = self._create_invocation()
        # The ports apply one timeout to all invocations, so a later start simulates a longer one.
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
        on_response: Callable[[Any, Invocation], None],
        seconds: float = API_TIMEOUT_SECONDS,
    ) -> None:
        """Start a synchronous invocation. The callback gets the response or the exception."""
        invocation = self._create_invocation()
        invocation.started += seconds - FUNCTION_SECONDS

        def run() -> None:
            try:
                self._fail_if_down()
                response = handle()
            except (Killed, ServiceError, RuntimeError) as error:
                response = error
            except Exception as error:  # noqa: BLE001 - the caller receives every error
                response = error
            on_response(response, invocation)

        task = self.loop.spawn(run)
        task.invocation = invocation

    def _create_invocation(self) -> Invocation:
        self._invocation_count += 1
        invocation = Invocation(self._invocation_count, self.loop.now, self._store)
        error_rates = self.error_rates
        if self.clock_skews:
            invocation.clock_offset = self.rng.choice(self.clock_skews)
        for kind in ("invocation_crash", "invocation_stall"):
            if error_rates.should_inject(kind):
                invocation.planned_failure = f"{kind}_{self.rng.choice(('before', 'after'))}"
                invocation.fails_at_call = self.rng.randint(1, MAX_FAILING_CALL)
        return invocation

    def _fail_if_down(self) -> None:
        if self.error_rates.should_inject("function_error"):
            raise Killed

    def limit_to_fault_phase(self, seconds: float) -> float:
        """Shorten a delay so that it ends before the recovery phase starts."""
        return max(0.0, min(seconds, self.faults_end_at - 1.0 - self.loop.now))
