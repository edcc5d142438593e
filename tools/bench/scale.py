"""How long one look of the reconciler takes at many clusters, without AWS's time."""

from __future__ import annotations

import json
import time
from collections import Counter
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

import boto3
from botocore.parsers import create_parser
from eip_arbiter.arbitration.arbiter import Arbiter
from eip_arbiter.aws import codec as shape
from eip_arbiter.aws.dynamodb import DynamoDbStore
from eip_arbiter.aws.fleet_store import DynamoDbFleetStore
from eip_arbiter.decision.models import ELASTIC_IP, Node
from eip_arbiter.ports import Association, TaggedAddresses, TagScan
from eip_arbiter.reconciler.loop import Reconciler
from eip_contract.state import to_attribute
from moto import mock_aws

from tests.support import builders
from tests.support.fake_notifier import Silent
from tools.bench.decision import _Silent

TABLE, INSTANCES = "state", 500


class Aws:
    """A DynamoDB and an EC2 that answer at once: so many calm clusters of two nodes.

    They differ by the ids alone, so one item stands for all.
    """

    def __init__(self, clusters: int) -> None:
        self.names, self.made = [f"c{number}" for number in range(clusters)], Counter[str]()
        holder = builders.holding(public_ips=(builders.PUBLIC_IP,))
        snapshot = builders.snapshot(holder, builders.standing_by(public_ips=()))
        (self._address,) = snapshot.addresses.values()
        self._nodes = tuple(snapshot.nodes.values())
        plain = {
            **shape.encode_state_for_nodes(snapshot),
            shape.CHALLENGES: {},
            shape.INSTANCE_EVENTS: {},
        }
        self._state = json.dumps({name: to_attribute(value) for name, value in plain.items()})

    def _own(self, text: str, cluster: str) -> str:
        """A text about the model's ids, about the cluster's."""
        for each in (self._address.allocation_id, *(node.instance_id for node in self._nodes)):
            text = text.replace(each, f"{each}-{cluster}")
        return text

    def batch_get_item(self, RequestItems: Any) -> Any:  # noqa: N803 - boto3's name
        """The clusters' states; the reconciler remembers nothing of them."""
        self.made["BatchGetItem"] += 1
        found = []
        for key in RequestItems[TABLE]["Keys"]:
            if key["sk"]["S"] == "state":
                cluster = key["pk"]["S"].removeprefix("cluster#")
                found.append({**key, **json.loads(self._own(self._state, cluster))})
        return {"Responses": {TABLE: found}}

    def get_item(self, **_request: Any) -> Any:
        """Nothing is there."""
        self.made["GetItem"] += 1
        return {}

    def put_item(self, **_request: Any) -> Any:
        """The list of clusters, and the time of this look."""
        self.made["PutItem"] += 1
        return {}

    def scan_tags(self) -> TagScan:
        """As `looks.Preflight` says."""
        found = {}
        for cluster in self.names:
            allocation_id = self._own(self._address.allocation_id, cluster)
            interface_id = self._own(str(self._address.interface_id), cluster)
            address = replace(self._address, allocation_id=allocation_id, interface_id=interface_id)
            place = Association(str(address.association_id), interface_id, "10.0.0.10")
            found[cluster] = TaggedAddresses((address,), {allocation_id: place})
        return TagScan(found)

    def describe_tagged_nodes(self) -> Mapping[str, tuple[str, Node]]:
        """As `looks.Preflight` says."""
        return {
            self._own(node.instance_id, cluster): (
                cluster,
                replace(
                    node,
                    instance_id=self._own(node.instance_id, cluster),
                    interface_id=self._own(node.interface_id, cluster),
                    report=None,
                    challenge_since_ms=None,
                    ec2_event=None,
                ),
            )
            for cluster in self.names
            for node in self._nodes
        }

    def check_reachability(self, _cluster_id: str) -> list[tuple[str, bool]]:
        """There are no routes."""
        return []

    @property
    def providers(self) -> dict[str, Any]:
        """This fake is also the provider of Elastic IPs."""
        return {ELASTIC_IP: self}

    def dry_run(self, *_where: str) -> str | None:
        """No objection."""
        self.made["AssociateAddress"] += 1
        return None


def reading() -> float:
    """Milliseconds of a core in which botocore reads what EC2 says of one instance."""
    answers = list[bytes]()
    keys = {"aws_access_key_id": "x", "aws_secret_access_key": "x"}
    with mock_aws():
        client = boto3.client("ec2", region_name="eu-central-1", **keys)  # type: ignore[call-overload]
        client.meta.events.register(
            "after-call.ec2.DescribeInstances",
            lambda http_response, **_: answers.append(http_response.content),
        )
        tags = [{"Key": "Name", "Value": "web-n1"}, {"Key": "eip-arbiter:cluster", "Value": "web"}]
        client.run_instances(
            ImageId="ami-12c6146b",
            MinCount=INSTANCES,
            MaxCount=INSTANCES,
            TagSpecifications=[{"ResourceType": "instance", "Tags": tags}],
        )
        client.describe_instances()
    shape = client.meta.service_model.operation_model("DescribeInstances").output_shape
    answer = {"status_code": 200, "headers": {}, "body": answers[-1]}
    began = time.process_time()
    create_parser("ec2").parse(answer, shape)
    return round((time.process_time() - began) * 1000 / INSTANCES, 3)


def watch(clusters: int) -> dict[str, Any]:
    """One look at so many clusters: milliseconds for each, and the calls of all."""
    aws: Any = Aws(clusters)
    arbiter = Arbiter(
        store=DynamoDbStore(aws, TABLE),
        providers={},  # nothing moves
        inventory=None,  # type: ignore[arg-type] # nobody joins
        telemetry=_Silent(),
        policy=builders.POLICY,
        clock=lambda: builders.NOW,
        notifier=Silent(),
    )
    look = Reconciler(arbiter, aws, DynamoDbFleetStore(aws, TABLE), lambda _levels: None)
    began = time.process_time()
    told = look.run()
    took_ms = (time.process_time() - began) * 1000
    assert told == {"clusters": clusters, "not_ready": 0}, told  # noqa: S101 - else it measures else
    return {"clusters": clusters, "ms": round(took_ms / clusters, 3), "calls": dict(aws.made)}
