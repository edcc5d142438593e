"""The shipped arbiter in this process: at an instant that the test sets, interrupted where it says.

It has the shipped adapters and client settings and the environment that the template gives. Nothing
here decides anything.
"""

from __future__ import annotations

import json
import re
import time
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any, Self

import boto3
from eip_arbiter.api.handler import dispatch
from eip_arbiter.api.requests import Dependencies
from eip_arbiter.app import build_arbiter
from eip_arbiter.arbitration.arbiter import Arbiter
from eip_arbiter.arbitration.ratelimit import DescribeBackoff
from eip_arbiter.aws.clients import DYNAMODB_CONFIG, EC2_CONFIG, EVENTS_CONFIG
from eip_arbiter.aws.ec2 import build_ec2
from eip_arbiter.aws.fleet_store import DynamoDbFleetStore
from eip_arbiter.aws.notifier import AwsNotifier
from eip_arbiter.config import read_settings
from eip_contract.report import NodeReport

from lab.embedded.cloud import EmbeddedAws
from support.cluster_driver import Cluster
from support.fake_notifier import Silent
from support.fake_telemetry import Told
from support.lambda_context import FakeLambdaContext


class CrashedHere(Exception):
    """The process ended right after an AWS call."""


class Calls:
    """The AWS calls of an arbiter in this process: counted, and interrupted where a test says."""

    def __init__(self, *clients: Any) -> None:
        self.made: list[str] = []
        self.crash_after: int | None = None
        for client in clients:
            client.meta.events.register("after-call", self._after)

    def _after(self, model: Any, **_more: Any) -> None:
        self.made.append(model.name)
        if self.crash_after is not None and len(self.made) >= self.crash_after:
            raise CrashedHere(f"after {self.made}")


SETTLED_NODES = 2


@dataclass(frozen=True)
class Settled:
    """The items of a cluster of two in which all is well, as text, to be copied to others.

    To get there by reports takes twenty calls, and most tests begin there.
    """

    items: str
    names: tuple[str, ...]
    seqs: dict[str, int]
    at_ms: int

    @classmethod
    def of(cls, cluster: Cluster, now_ms: int) -> Self:
        assert (cluster.address.term, cluster.world.holder()) == (1, "n1")
        items = json.dumps([item for item in cluster.table().values() if cluster.owns(item)])
        return cls(items, _names(cluster), dict(cluster.seqs), now_ms)

    def copy_to(self, cluster: Cluster, now_ms: int) -> None:
        """Writes the items with the other cluster's names and times; associates its address."""
        cluster.world.associate("n1")
        text = self.items
        for name, other in zip(self.names, _names(cluster), strict=True):
            text = text.replace(name, other)
        later_ms = now_ms - self.at_ms
        text = re.sub(r"\b1[0-9]{12}\b", lambda found: str(int(found[0]) + later_ms), text)
        for item in json.loads(text):
            cluster.aws.client("dynamodb", "lab").put_item(TableName=cluster.table_name, Item=item)
        cluster.seqs.update(self.seqs)


def _names(cluster: Cluster) -> tuple[str, ...]:
    """All that tells a settled cluster from another one."""
    return (
        f'"cluster#{cluster.id}"',
        f'{{"S": "{cluster.id}"}}',
        *(node.instance_id for node in cluster.world.nodes.values()),
        *(node.interface_id for node in cluster.world.nodes.values()),
        cluster.world.addresses["eip"].allocation_id,
        f'"{cluster.public_ip}"',
        cluster.moves()[-1].association_id,
    )


class Local:
    """The shipped arbiter in this process, at an instant that the test sets."""

    def __init__(self, aws: EmbeddedAws) -> None:
        self.now_ms = int(time.time() * 1000)
        self.told = Told()
        self.dynamodb = dynamodb = client(aws, "dynamodb", DYNAMODB_CONFIG)
        self.ec2 = ec2 = client(aws, "ec2", EC2_CONFIG)
        self.calls = Calls(dynamodb, ec2)
        environment = aws.functions.get("Arbitration").spec.environment
        self.settings = read_settings(environment)
        assembled = build_arbiter(
            read_settings(environment),
            dynamodb=dynamodb,
            ec2=ec2,
            events=client(aws, "events", EVENTS_CONFIG),
            telemetry=self.told,
        )
        self.fleet = DynamoDbFleetStore(dynamodb, self.settings.table_name)
        self._ec2_reader = build_ec2(self.settings, ec2)
        self._settled: Settled | None = None
        self._arbiter = replace(assembled, notifier=Silent(), clock=lambda: self.now_ms)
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
        self._arbiter = arbiter

    def hear(self, report: NodeReport, after_seconds: float = 0.1) -> None:
        """A report comes in, so long after what came before it."""
        self.wait(after_seconds)
        self.arbiter.on_report(report, self.now_ms)

    def wait(self, seconds: float) -> None:
        """Lets time pass; nobody really waits."""
        self.now_ms += int(seconds * 1000)

    def operate(self, payload: Any, invocation_id: str = "request-1") -> dict[str, Any]:
        """An operator's request comes in."""
        self.wait(0.1)
        return self.dispatch(payload, invocation_id)

    def query(self, action: str, cluster: Cluster, **fields: Any) -> dict[str, Any]:
        """Run a read-only action for a cluster without advancing the clock."""
        return self.dispatch({"action": action, "cluster": cluster.id, **fields})

    def dispatch(
        self, payload: Any, invocation_id: str = "request-1", **overrides: Any
    ) -> dict[str, Any]:
        """Pass a request to the shipped API now. A refusal raises `RefusedError`.

        `overrides` replace fields of `Dependencies`. A failover request waits for its outcome only
        if they include `sleep`, because nothing else advances the clock in the meantime.
        """
        action = payload.get("action") if isinstance(payload, dict) else None
        if action in ("failover", "switchover") and "sleep" not in overrides:
            payload = {"wait_seconds": 0, **payload}
        dependencies = Dependencies(self._arbiter, self.fleet, self._ec2_reader)
        context = FakeLambdaContext(self.timeouts_ms["Api"], invocation_id)
        return dispatch(replace(dependencies, **overrides), payload, context)

    def announcer(self, aws: EmbeddedAws, **changes: Any) -> AwsNotifier:
        """The shipped announcer, with clients for the embedded AWS."""
        settings = replace(self.settings, **changes)
        made = AwsNotifier(client(aws, "events", EVENTS_CONFIG), settings, self.told)
        made.sns = client(aws, "sns", EVENTS_CONFIG)
        return made

    def order(self, cluster: Cluster, target: str = "n2", **more: Any) -> dict[str, Any]:
        """An operator's order comes in, by default `ops-1`."""
        request = {"action": "failover", "cluster": cluster.id, "request_id": "ops-1"}
        return self.operate({**request, "target": target, **more})

    def switch_over(self, cluster: Cluster, target: str = "n2", **more: Any) -> None:
        """An order, and all that the nodes report until it is over."""
        self.order(cluster, target, **more)
        self.hear(cluster.stands_by(str(cluster.holder)))
        self.hear(cluster.claims(target, lost=()))
        self.hear(cluster.runs(target, for_ms=0))

    def settle_on_n1(self, cluster: Cluster) -> None:
        """All is well: n1 runs the resource and holds the address under term 1, others stand by.

        The first cluster gets there by its reports, the ones after it by a copy of its items.
        """
        if self._settled is None or len(cluster.world.nodes) != SETTLED_NODES:
            # Its start ended after the grant, so that n1 is known to have a way to AWS.
            self.wait(-0.001)
            self.hear(cluster.claims("n1", lost=()))
            for node in list(cluster.world.nodes)[1:]:
                self.hear(cluster.stands_by(node))
            self.wait(0.001)
            self.hear(cluster.runs("n1", for_ms=0))
            if len(cluster.world.nodes) == SETTLED_NODES:
                self._settled = Settled.of(cluster, self.now_ms)
        else:
            self._settled.copy_to(cluster, self.now_ms)
        # As of nodes that were registered long ago.
        self.arbiter = replace(self.arbiter, describe_backoff=DescribeBackoff())
        self.forget()

    def n1_dies(self, cluster: Cluster) -> NodeReport:
        """Lets n1 be silent until its time is over; gives the claim of n2 that will prevail."""
        self.hear(cluster.claims("n2"))
        self.wait(self.arbiter.policy.challenge_timeout_ms / 1000)
        self.forget()
        return cluster.claims("n2", for_ms=3_000)

    def forget(self) -> None:
        """Counts calls and keeps sentences from here on."""
        self.told.said.clear()
        self.calls.made.clear()

    def crashes(self, after: int, what: Callable[[], object]) -> None:
        """Does something, and ends after so many AWS calls."""
        self.calls.made.clear()
        self.calls.crash_after = after
        try:
            what()
        except CrashedHere:
            return
        finally:
            self.calls.crash_after = None
        raise AssertionError(f"there was no call {after}: {self.calls.made}")


def client(aws: EmbeddedAws, service: str, config: Any) -> Any:
    """A client of this process, whose calls are the principal `local`'s."""
    key, secret = aws.credentials("local")
    return boto3.client(
        service,  # type: ignore[call-overload] # the stubs know each service by a literal
        region_name=aws.region,
        endpoint_url=aws.endpoint_url,
        aws_access_key_id=key,
        aws_secret_access_key=secret,
        config=config,
    )
