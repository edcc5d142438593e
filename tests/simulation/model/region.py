"""A simulated AWS region, in which EventBridge and Lambda invoke the shipped arbiter."""

from __future__ import annotations

import math
import random
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from eip_arbiter.api.handler import ApiHandler
from eip_arbiter.api.queries import _format_node, format_summary
from eip_arbiter.api.requests import Dependencies
from eip_arbiter.arbitration.arbiter import Arbiter
from eip_arbiter.arbitration.handler import ArbitrationHandler
from eip_arbiter.aws.state_updates import encode_state_response
from eip_arbiter.config import read_settings
from eip_arbiter.health.models import CheckResult
from eip_arbiter.ports import Ec2Error
from eip_arbiter.reconciler.loop import Reconciler
from eip_contract.address import ElasticIp, OverlayIp
from eip_contract.report import NodeReport
from eip_contract.state import ClusterState

from tests.simulation.model import lambda_runtime
from tests.simulation.model.clock import EPOCH_SECONDS, Loop
from tests.simulation.model.ec2 import ModelEc2
from tests.simulation.model.error_rates import ErrorRates
from tests.simulation.model.lambda_runtime import Invocation, Killed, ServiceError, get_invocation
from tests.simulation.model.ports import (
    DynamoDbPort,
    Ec2Port,
    ObservedNotifier,
    ObservedStore,
)
from tests.simulation.model.route_client import create_mover_provider, create_reconciler_provider
from tests.simulation.model.routes import RouteTables
from tests.support.fake_notifier import RecordingMailer
from tests.support.lambda_context import FakeLambdaContext
from tests.support.memory_store import to_status

if TYPE_CHECKING:
    from tests.simulation.safety import SafetyObserver

ARBITRATION_SECONDS, API_SECONDS, RECONCILER_SECONDS = 9.0, 25.0, 55.0
"""The timeouts of the Lambda functions."""
RECONCILER_INTERVAL_SECONDS = 60.0
STALE_READ_RATE, MAX_STALE_READ_SECONDS = 0.1, 1.0
"""According to AWS, eventually consistent reads are usually current within a second."""
MAX_METADATA_LAG_SECONDS = 8.0

_ENVIRONMENT = {
    **dict.fromkeys(("STACK_NAME", "TABLE_NAME", "BUS_NAME"), "simulation"),
    "TOPIC_ARN": "arn:aws:sns:eu-central-1:123456789012:alerts",
    "NOTIFY_EMAIL": "",
    "RUNBOOK_URL": "",
    "ROUTES": "false",
    "ROUTES_ROLE": "",
}

Handler = Callable[[Any, FakeLambdaContext], Any]


class TimelineTelemetry:
    """Passes the arbiter's log to the timeline."""

    def __init__(self, log: Callable[[str], None]) -> None:
        self._log = log

    def info(self, message: str, **fields: Any) -> None:
        details = fields.get("error") or fields.get("details") or ""
        self._log(f"arbiter: {message}: {fields.get('rule') or ''} {details}")

    warning = error = info

    def count(self, metric: str, cluster_id: str, value: float = 1) -> None:
        """Ignore the metric."""

    def rejected(self, reason: str, details: str, **_: Any) -> None:
        if reason not in ("duplicate", "stale"):
            self._log(f"arbiter: Report rejected: {details}")


class Region:
    """The AWS services of a run.

    Attributes:
        observer: Receives each call that takes effect.
        store: The current table.
        max_clock_error_seconds: How far the clock of an invocation can be off.
        faults_end_at: The time by which stalled invocations resume and late EC2 calls take effect.
        last_delivery_at: When the last delayed event is delivered.
    """

    observer: SafetyObserver

    def __init__(
        self, loop: Loop, rng: random.Random, log: Callable[[str], None], *, has_overlay_ips: bool
    ) -> None:
        self.loop, self.rng = loop, rng
        self.error_rates = ErrorRates(rng)
        self.store = ObservedStore(self)
        self.ec2 = ModelEc2()
        self.routes = RouteTables(self.ec2)
        self.max_clock_error_seconds = self.faults_end_at = self.last_delivery_at = 0.0
        self.mover_providers: dict[str, Any] = {}
        self.reconciler_providers: dict[str, Any] = {}
        if has_overlay_ips:
            self.mover_providers[OverlayIp.kind] = create_mover_provider(self, self.routes)
            self.reconciler_providers[OverlayIp.kind] = create_reconciler_provider(
                self, self.routes
            )
        self._last_read: tuple[float, ClusterState | None] = (-math.inf, None)
        table: Any = DynamoDbPort(self)
        ec2 = Ec2Port(self)
        arbiter = Arbiter(
            store=table,
            providers={ElasticIp.kind: ec2, **self.mover_providers},
            inventory=ec2,
            telemetry=TimelineTelemetry(log),
            policy=read_settings(_ENVIRONMENT).policy,
            clock=self._read_clock_ms,
            notifier=ObservedNotifier(self),
        )
        self._arbitration = ArbitrationHandler(arbiter, encode_state_response)

        def sleep(seconds: float) -> None:
            ec2.wait(ec2.invocation(), seconds)

        self._dependencies = Dependencies(arbiter, table, ec2, sleep=sleep)
        self._reconciler = Reconciler(arbiter, ec2, table, lambda _: None, sleep, RecordingMailer())
        loop.at(RECONCILER_INTERVAL_SECONDS * rng.random(), self._repeat_reconciler)

    def put_report(self, report: NodeReport, delay_seconds: float = 0.0) -> None:
        """Accept a report on the bus. Lambda does not retry a report."""
        event = lambda_runtime.report_event(report.to_detail(), self.loop.now)
        self._publish(event, delay_seconds, retries=0)

    def replay_report(self, report: NodeReport, sent_at: float) -> None:
        """Deliver an old report again, with its original timestamp."""
        self._deliver(lambda_runtime.report_event(report.to_detail(), sent_at), retries=0)

    def put_instance_state(self, instance_id: str, state: str) -> None:
        """Put EC2's notification of an instance's new state on the bus."""
        event = lambda_runtime.instance_state_event(instance_id, state, self.loop.now)
        self._publish(event, 0.0, retries=2)

    def call_url(self, report: NodeReport, respond: Callable[[Any], None]) -> None:
        """Send a report to the function URL. `respond` gets the response, or None on a failure."""
        request = lambda_runtime.url_request(report.to_detail(), self.loop.now)
        self._invoke(self._arbitration, request, ARBITRATION_SECONDS, respond)

    def call_api(self, payload: dict[str, Any], respond: Callable[[Any], None]) -> None:
        """Run an operator's action. `respond` gets the response, or None on a failure."""
        self._invoke(ApiHandler(self._dependencies), payload, API_SECONDS, respond)

    def read_status(self, cluster_id: str) -> ClusterState | None:
        """Return the state as a node reads it from DynamoDB, which can be outdated."""
        read_at, state = self._last_read
        is_recent = self.loop.now - read_at < MAX_STALE_READ_SECONDS
        if not is_recent or self.rng.random() >= STALE_READ_RATE:
            state = self.store.read(cluster_id)
            self._last_read = self.loop.now, state
        return to_status(state) if state else None

    def read_summary(self, cluster_id: str) -> dict[str, Any]:
        """Return what `eip-arbiter status` would show now, without any delay or error."""
        state = self.store.read(cluster_id)
        if state is None:
            return {"state": "unknown", "problems": []}
        last_check = self.store.checks.get(cluster_id, CheckResult())
        return dict(format_summary(self._dependencies.checker.check_cluster(state, last_check)))

    def read_nodes(self, cluster_id: str) -> dict[str, Any]:
        """Return the nodes that `eip-arbiter status` would show now, by instance ID."""
        state = self.store.read(cluster_id)
        if state is None or not state.addresses:
            return {}
        health = self._dependencies.checker.check_cluster(state, CheckResult())
        members = health.addresses[0].context.state.verified_nodes
        return {id_: _format_node(health, node) for id_, node in members.items()}

    def run_reconciler(self) -> None:
        """Start one invocation of the reconciler."""
        self._invoke(self._reconciler, {}, RECONCILER_SECONDS, lambda _: None)

    def draw_metadata_lag(self) -> float:
        """Return how many seconds instance metadata takes to show a change in EC2."""
        return self.rng.uniform(0.2, MAX_METADATA_LAG_SECONDS)

    def limit_to_fault_phase(self, seconds: float) -> float:
        """Shorten a delay so that it ends with the faults."""
        return max(0.0, min(seconds, self.faults_end_at - self.loop.now))

    def _read_clock_ms(self) -> int:
        invocation = get_invocation()
        offset = invocation.clock_offset if invocation else 0.0
        return int((self.loop.now + EPOCH_SECONDS + offset) * 1000)

    def _repeat_reconciler(self) -> None:
        self.loop.at(RECONCILER_INTERVAL_SECONDS, self._repeat_reconciler)
        self.run_reconciler()

    def _publish(self, event: lambda_runtime.Event, delay_seconds: float, *, retries: int) -> None:
        """Publish an event on the bus, which may drop, delay or duplicate it."""
        should_inject, rng = self.error_rates.should_inject, self.rng
        if should_inject("event_loss"):
            return
        for _ in range(2 if should_inject("event_duplicate") else 1):
            seconds = rng.uniform(0.02, 0.15)
            if should_inject("event_late"):
                seconds = rng.uniform(1.0, 60.0)
            elif should_inject("event_reordered"):
                seconds = rng.uniform(0.1, 3.0)
            self._deliver_later(event, delay_seconds + seconds, retries)

    def _deliver_later(self, event: lambda_runtime.Event, seconds: float, retries: int) -> None:
        if seconds > 1.0:
            self.last_delivery_at = max(self.last_delivery_at, self.loop.now + seconds)
        self.loop.at(seconds, lambda: self._deliver(event, retries=retries))

    def _deliver(self, event: lambda_runtime.Event, *, retries: int) -> None:
        def handle(event: Any, context: FakeLambdaContext) -> bool:
            self._arbitration(event, context)
            return True

        def retry_after_failure(has_succeeded: bool | None) -> None:
            if retries and not has_succeeded:
                self._deliver_later(event, self.rng.uniform(30.0, 60.0), retries - 1)

        self._invoke(handle, event, ARBITRATION_SECONDS, retry_after_failure)

    def _invoke(
        self, handler: Handler, event: Any, timeout_seconds: float, respond: Callable[[Any], None]
    ) -> None:
        """Start an invocation. An exception that no injected error explains ends the run."""
        error = self.max_clock_error_seconds
        clock_offset = self.rng.uniform(-error, error)
        # The time before the handler starts does not count toward the function's timeout.
        delay_seconds = self.error_rates.get_delay_seconds("lambda")
        ends_at = self.loop.now + delay_seconds + timeout_seconds

        def run() -> None:
            if delay_seconds:
                self.loop.sleep(delay_seconds)
            response = None
            if not self.error_rates.should_inject("function_error"):
                with suppress(Killed, ServiceError, Ec2Error):
                    response = handler(event, FakeLambdaContext(round(1000 * timeout_seconds), "1"))
            respond(response)

        self.loop.spawn(run).invocation = Invocation(ends_at, self.store, clock_offset)
