"""Runs the production arbiter in this process, with a controlled clock and injected crashes.

The arbiter uses the production adapters and client settings, and the environment variables from the
template. Only the timeouts for DynamoDB and for notifications are longer. This module makes no
decisions.
"""

from __future__ import annotations

import json
import re
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from typing import Any, Self, cast

import boto3
from botocore.config import Config
from eip_arbiter.api.handler import dispatch
from eip_arbiter.api.requests import Dependencies
from eip_arbiter.app import build_arbiter
from eip_arbiter.arbitration.arbiter import Arbiter
from eip_arbiter.arbitration.ratelimit import DescribeBackoff
from eip_arbiter.aws.clients import DYNAMODB_CONFIG, EC2_CONFIG, EVENTS_CONFIG
from eip_arbiter.aws.ec2 import build_ec2
from eip_arbiter.aws.fleet_store import DynamoDbFleetStore
from eip_arbiter.aws.mailer import SnsMailer
from eip_arbiter.aws.notifier import AwsNotifier
from eip_arbiter.config import read_settings
from eip_contract.report import NodeReport

from tests.support.cluster_driver import Cluster
from tests.support.fake_notifier import RecordingNotifier
from tests.support.fake_telemetry import FakeTelemetry
from tests.support.lambda_context import FakeLambdaContext
from tests.support.memory_store import MemoryStore
from tools.lab.emulator.cloud import AwsEmulator

LONG_TIMEOUTS = Config(connect_timeout=30, read_timeout=30)
"""On a busy machine, the AWS emulator can need longer than the production timeouts allow."""


class SimulatedCrash(Exception):
    """Simulates a crash of the process immediately after an AWS call."""


class CallRecorder:
    """Records the AWS calls of an arbiter in this process, and injects crashes.

    Attributes:
        made: The operation names of the calls so far.
        crash_after: The number of calls after which `SimulatedCrash` is raised, or None.
    """

    def __init__(self, *clients: Any) -> None:
        self.made: list[str] = []
        self.crash_after: int | None = None
        for client in clients:
            client.meta.events.register("after-call", self._record_call)

    def _record_call(self, model: Any, **_more: Any) -> None:
        self.made.append(model.name)
        if self.crash_after is not None and len(self.made) >= self.crash_after:
            raise SimulatedCrash(f"after {self.made}")


SETTLED_NODES = 2


@dataclass(frozen=True)
class HealthyClusterItems:
    """The serialized items of a healthy two-node cluster, which can be copied to other clusters.

    Most tests start from this state, and reaching it through reports takes twenty calls.
    """

    items: str
    names: tuple[str, ...]
    seqs: dict[str, int]
    at_ms: int

    @classmethod
    def from_cluster(cls, cluster: Cluster, now_ms: int) -> Self:
        assert (cluster.address.decision.term, cluster.world.holder()) == (1, "n1")
        items = json.dumps([item for item in cluster.table().values() if cluster.owns(item)])
        return cls(items, _get_identifiers(cluster), dict(cluster.seqs), now_ms)

    def copy_to(self, cluster: Cluster, now_ms: int) -> None:
        """Write the items with another cluster's IDs and times, and associate its address."""
        cluster.world.associate("n1")
        text = self.items
        for name, other in zip(self.names, _get_identifiers(cluster), strict=True):
            text = text.replace(name, other)
        offset_ms = now_ms - self.at_ms
        text = re.sub(r"\b1[0-9]{12}\b", lambda match: str(int(match[0]) + offset_ms), text)
        for item in json.loads(text):
            cluster.aws.client("dynamodb", "seeder").put_item(
                TableName=cluster.table_name, Item=item
            )
        cluster.seqs.update(self.seqs)


def _get_identifiers(cluster: Cluster) -> tuple[str, ...]:
    """Return the identifiers that distinguish one healthy cluster's items from another's."""
    return (
        f'"cluster#{cluster.id}"',
        f'{{"S": "{cluster.id}"}}',
        *(node.instance_id for node in cluster.world.nodes.values()),
        *(node.interface_id for node in cluster.world.nodes.values()),
        cluster.world.addresses["eip"].allocation_id,
        f'"{cluster.public_ip}"',
        cluster.moves()[-1].association_id,
    )


class LocalArbiter:
    """The production arbiter in this process, on a clock that the test controls.

    Attributes:
        now_ms: The arbiter's current time.
        telemetry: The recorded log lines and metrics.
        calls: The recorded DynamoDB and EC2 calls.
        memory_store: The table that replaces DynamoDB during `use_memory_store`, or None.
    """

    def __init__(self, aws: AwsEmulator) -> None:
        self.now_ms = int(time.time() * 1000)
        self.telemetry = FakeTelemetry()
        self.dynamodb = dynamodb = client(aws, "dynamodb", DYNAMODB_CONFIG.merge(LONG_TIMEOUTS))
        self.ec2 = ec2 = client(aws, "ec2", EC2_CONFIG)
        self.calls = CallRecorder(dynamodb, ec2)
        environment = aws.functions.get("Arbitration").spec.environment
        self.settings = read_settings(environment)
        assembled = build_arbiter(
            read_settings(environment),
            dynamodb=dynamodb,
            ec2=ec2,
            events=client(aws, "events", EVENTS_CONFIG),
            telemetry=self.telemetry,
        )
        self.fleet = DynamoDbFleetStore(dynamodb, self.settings.table_name)
        self._ec2_reader = build_ec2(self.settings, ec2)
        self.memory_store: MemoryStore | None = None
        self._settled: HealthyClusterItems | None = None
        self._arbiter = replace(assembled, notifier=RecordingNotifier(), clock=lambda: self.now_ms)
        self.timeouts_ms = {
            name: int(1000 * aws.functions.get(name).spec.timeout_seconds)
            for name in ("Arbitration", "Api", "Reconciler")
        }

    @property
    def arbiter(self) -> Arbiter:
        """Return the arbiter of an invocation that starts now, with the template's time limit."""
        return self._arbiter.for_invocation(self.timeouts_ms["Arbitration"])

    @arbiter.setter
    def arbiter(self, arbiter: Arbiter) -> None:
        self._arbiter = replace(arbiter, store=self.memory_store) if self.memory_store else arbiter

    @contextmanager
    def use_memory_store(self) -> Iterator[None]:
        """Replace DynamoDB with an empty table in memory during a block."""
        arbiter, fleet = self._arbiter, self.fleet
        self.memory_store = MemoryStore()
        self.arbiter, self.fleet = arbiter, cast("DynamoDbFleetStore", self.memory_store)
        yield
        self.memory_store, self._arbiter, self.fleet = None, arbiter, fleet

    def deliver(self, report: NodeReport, after_seconds: float = 0.1) -> None:
        """Advance the clock by `after_seconds`, and deliver a report to the arbiter."""
        self.wait(after_seconds)
        self.arbiter.on_report(report, self.now_ms)

    def wait(self, seconds: float) -> None:
        """Advance the clock without sleeping."""
        self.now_ms += int(seconds * 1000)

    def wait_while_reporting(self, cluster: Cluster, instance_id: str, seconds: float) -> None:
        """Advance the clock as if a node had kept repeating its last report, if it has one.

        After `wait`, the missing reports look like an outage of the arbiter. This method only
        updates the time of the stored report, because delivering each heartbeat would be slow.
        """
        self.wait(seconds)
        if self.memory_store:
            self.memory_store.set_report_time(cluster.id, instance_id, self.now_ms)
            return
        table = cluster.aws.client("dynamodb", "seeder")
        with suppress(table.exceptions.ConditionalCheckFailedException):
            table.update_item(
                TableName=cluster.table_name,
                Key={"pk": {"S": f"cluster#{cluster.id}"}, "sk": {"S": "state"}},
                UpdateExpression="SET #reports.#node.#at = :now",
                ConditionExpression="attribute_exists(#reports.#node)",
                ExpressionAttributeNames={
                    "#reports": "reports",
                    "#node": instance_id,
                    "#at": "received_at_ms",
                },
                ExpressionAttributeValues={":now": {"N": str(self.now_ms)}},
            )

    def call_api(self, payload: Any, invocation_id: str = "request-1") -> dict[str, Any]:
        """Advance the clock slightly, and pass an operator's request to the API."""
        self.wait(0.1)
        return self.dispatch(payload, invocation_id)

    def query(self, action: str, cluster: Cluster, **fields: Any) -> dict[str, Any]:
        """Run a read-only action for a cluster without advancing the clock."""
        return self.dispatch({"action": action, "cluster": cluster.id, **fields})

    def dispatch(
        self, payload: Any, invocation_id: str = "request-1", **overrides: Any
    ) -> dict[str, Any]:
        """Pass a request to the API immediately. A refusal raises `RefusedError`.

        `overrides` replace fields of `Dependencies`. A failover request waits for its outcome only
        if they include `sleep`, because nothing else advances the clock in the meantime.
        """
        action = payload.get("action") if isinstance(payload, dict) else None
        if action in ("failover", "switchover") and "sleep" not in overrides:
            payload = {"wait_seconds": 0, **payload}
        dependencies = Dependencies(self._arbiter, self.fleet, self._ec2_reader)
        context = FakeLambdaContext(self.timeouts_ms["Api"], invocation_id)
        return dispatch(replace(dependencies, **overrides), payload, context)

    def build_notifier(self, aws: AwsEmulator, **changes: Any) -> AwsNotifier:
        """Build the production notifier with a client for the AWS emulator."""
        settings = replace(self.settings, **changes)
        events = client(aws, "events", EVENTS_CONFIG.merge(LONG_TIMEOUTS))
        return AwsNotifier(events, settings, self.telemetry)

    def build_mailer(self, aws: AwsEmulator, **changes: Any) -> SnsMailer:
        """Build the production mailer, with the settings of the reconciler function."""
        settings = read_settings(aws.functions.get("Reconciler").spec.environment)
        sns = client(aws, "sns", EVENTS_CONFIG.merge(LONG_TIMEOUTS))
        return SnsMailer(sns, replace(settings, **changes), self.telemetry)

    def request_failover(self, cluster: Cluster, target: str = "n2", **more: Any) -> dict[str, Any]:
        """Submit a failover request, whose ID is `ops-1` by default."""
        request = {"action": "failover", "cluster": cluster.id, "request_id": "ops-1"}
        return self.call_api({**request, "target": target, **more})

    def switch_over(self, cluster: Cluster, target: str = "n2", **more: Any) -> None:
        """Submit a failover request, and deliver the reports that complete it."""
        self.request_failover(cluster, target, **more)
        self.deliver(cluster.stands_by(str(cluster.holder)))
        self.deliver(cluster.claims(target, lost=()))
        self.deliver(cluster.completes(target, more.get("request_id", "ops-1"), for_ms=0))

    def settle_on_n1(self, cluster: Cluster) -> None:
        """Make n1 the active node and the holder under term 1, and the others standby nodes.

        The first cluster reaches this state through reports. Later two-node clusters get a copy of
        the first cluster's items.
        """
        can_copy = len(cluster.world.nodes) == SETTLED_NODES and not self.memory_store
        if self._settled is None or not can_copy:
            # A report after the grant proves that n1 can reach AWS.
            self.wait(-0.001)
            self.deliver(cluster.claims("n1", lost=()))
            for node in list(cluster.world.nodes)[1:]:
                self.deliver(cluster.stands_by(node))
            self.wait(0.001)
            self.deliver(cluster.runs("n1", for_ms=0))
            if can_copy:
                self._settled = HealthyClusterItems.from_cluster(cluster, self.now_ms)
        else:
            self._settled.copy_to(cluster, self.now_ms)
        # Reset the backoff, as if the nodes had registered long ago.
        self.arbiter = replace(self.arbiter, describe_backoff=DescribeBackoff())
        self.clear_records()

    def time_out_n1(self, cluster: Cluster) -> NodeReport:
        """Let n1 stay silent until n2's challenge times out, and return n2's winning claim."""
        self.deliver(cluster.claims("n2"))
        # A longer gap between two claims would give n1 more time, as after an outage.
        half_seconds = self.arbiter.policy.challenge_timeout_ms / 2000
        self.deliver(cluster.claims("n2", for_ms=1_500), half_seconds)
        self.wait(half_seconds)
        self.clear_records()
        return cluster.claims("n2", for_ms=3_000)

    def clear_records(self) -> None:
        """Clear the recorded AWS calls and telemetry."""
        self.telemetry.records.clear()
        self.calls.made.clear()

    def run_and_crash(self, after: int, what: Callable[[], object]) -> None:
        """Call `what`, and simulate a crash after `after` AWS calls."""
        self.calls.made.clear()
        self.calls.crash_after = after
        try:
            what()
        except SimulatedCrash:
            return
        finally:
            self.calls.crash_after = None
        raise AssertionError(f"there was no call {after}: {self.calls.made}")


def client(aws: AwsEmulator, service: str, config: Any) -> Any:
    """Create a client whose calls the AWS emulator attributes to the principal `local`."""
    key, secret = aws.credentials("local")
    return boto3.client(
        service,  # type: ignore[call-overload] # the stubs require a literal service name
        region_name=aws.region,
        endpoint_url=aws.endpoint_url,
        aws_access_key_id=key,
        aws_secret_access_key=secret,
        config=config,
    )
