"""The reconciler's CPU time and AWS calls for large numbers of clusters."""

from __future__ import annotations

import json
import time
from collections import Counter
from collections.abc import Mapping
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import boto3
from botocore.parsers import create_parser
from eip_arbiter.arbitration.arbiter import Arbiter
from eip_arbiter.aws import codec
from eip_arbiter.aws.dynamodb import DynamoDbStore
from eip_arbiter.aws.fleet_store import DynamoDbFleetStore, encode_check_result
from eip_arbiter.decision.models import ELASTIC_IP, Node
from eip_arbiter.health.models import Assignment, CheckResult
from eip_arbiter.ports import Association, TaggedAddresses, TagScan
from eip_arbiter.reconciler.loop import Reconciler
from eip_contract.state import FINDINGS, to_attribute
from moto import mock_aws

from tests.support import builders
from tests.support.fake_notifier import NullNotifier, RecordingMailer
from tests.support.fake_telemetry import FakeTelemetry

TABLE = "state"
CLUSTER_COUNTS = (100, 1_000, 10_000)
PARSED_INSTANCES = 500


class FakeAws:
    """A fake DynamoDB and EC2 that contain healthy two-node clusters and respond immediately.

    The clusters differ only in their IDs, so all state items are built from one template.
    """

    def __init__(self, clusters: int) -> None:
        self.cluster_ids = [f"c{number}" for number in range(clusters)]
        self.meta = SimpleNamespace(region_name="eu-central-1")
        self.calls = Counter[str]()
        holder = builders.holding(public_ips=(builders.PUBLIC_IP,))
        snapshot = builders.snapshot(holder, builders.standing_by(public_ips=()))
        (self._address,) = snapshot.addresses.values()
        self._nodes = tuple(snapshot.nodes.values())
        item = {
            **codec.encode_state_for_nodes(snapshot),
            codec.CHALLENGES: {},
            codec.INSTANCE_EVENTS: {},
        }
        self._state = json.dumps({name: to_attribute(value) for name, value in item.items()})
        last_check = CheckResult(assignments={"eip": Assignment(self._address.term, holder.name)})
        self._check = {FINDINGS: to_attribute(encode_check_result(last_check))}

    def _make_ids_unique(self, text: str, cluster: str) -> str:
        """Append the cluster's ID to the template's allocation and instance IDs in the text."""
        for aws_id in (self._address.allocation_id, *(node.instance_id for node in self._nodes)):
            text = text.replace(aws_id, f"{aws_id}-{cluster}")
        return text

    def batch_get_item(self, RequestItems: Any) -> Any:  # noqa: N803 - boto3's name
        """Return the requested items. Each cluster was also healthy at its last check."""
        self.calls["BatchGetItem"] += 1
        items = []
        for key in RequestItems[TABLE]["Keys"]:
            if key["sk"]["S"] == "state":
                cluster = key["pk"]["S"].removeprefix("cluster#")
                items.append({**key, **json.loads(self._make_ids_unique(self._state, cluster))})
            else:
                items.append({**key, **self._check})
        return {"Responses": {TABLE: items}}

    def get_item(self, **_request: Any) -> Any:
        """Count the call and return no item."""
        self.calls["GetItem"] += 1
        return {}

    def put_item(self, **_request: Any) -> Any:
        """Count the call and discard the item."""
        self.calls["PutItem"] += 1
        return {}

    def update_item(self, **_request: Any) -> Any:
        """Count the call and discard the changes."""
        self.calls["UpdateItem"] += 1
        return {}

    def scan_tags(self) -> TagScan:
        """Return each cluster's Elastic IP, associated with its active node."""
        addresses = {}
        for cluster in self.cluster_ids:
            allocation_id = self._make_ids_unique(self._address.allocation_id, cluster)
            interface_id = self._make_ids_unique(str(self._address.interface_id), cluster)
            address = replace(self._address, allocation_id=allocation_id, interface_id=interface_id)
            association = Association(str(address.association_id), interface_id, "10.0.0.10")
            addresses[cluster] = TaggedAddresses((address,), {allocation_id: association})
        return TagScan(addresses)

    def describe_tagged_nodes(self) -> Mapping[str, tuple[str, Node]]:
        """Return the cluster ID and the node for each instance ID."""
        return {
            self._make_ids_unique(node.instance_id, cluster): (
                cluster,
                replace(
                    node,
                    instance_id=self._make_ids_unique(node.instance_id, cluster),
                    interface_id=self._make_ids_unique(node.interface_id, cluster),
                    report=None,
                    challenge_since_ms=None,
                    ec2_event=None,
                ),
            )
            for cluster in self.cluster_ids
            for node in self._nodes
        }

    def check_reachability(self, _cluster_id: str) -> list[tuple[str, bool]]:
        """Return no findings, because the clusters have no overlay IPs."""
        return []

    @property
    def providers(self) -> dict[str, Any]:
        """This fake is also the provider of Elastic IPs."""
        return {ELASTIC_IP: self}

    def dry_run(self, *_target: str) -> str | None:
        """Count the dry run and report success."""
        self.calls["AssociateAddress"] += 1
        return None


def measure_instance_parsing_ms() -> float:
    """Return the CPU time that botocore needs to parse one instance in `DescribeInstances`."""
    bodies = list[bytes]()
    credentials = {"aws_access_key_id": "x", "aws_secret_access_key": "x"}
    with mock_aws():
        client = boto3.client("ec2", region_name="eu-central-1", **credentials)  # type: ignore[call-overload]
        client.meta.events.register(
            "after-call.ec2.DescribeInstances",
            lambda http_response, **_: bodies.append(http_response.content),
        )
        tags = [{"Key": "Name", "Value": "web-n1"}, {"Key": "eip-arbiter:cluster", "Value": "web"}]
        client.run_instances(
            ImageId="ami-12c6146b",
            MinCount=PARSED_INSTANCES,
            MaxCount=PARSED_INSTANCES,
            TagSpecifications=[{"ResourceType": "instance", "Tags": tags}],
        )
        client.describe_instances()
    shape = client.meta.service_model.operation_model("DescribeInstances").output_shape
    response = {"status_code": 200, "headers": {}, "body": bodies[-1]}
    started_at = time.process_time()
    create_parser("ec2").parse(response, shape)
    return round((time.process_time() - started_at) * 1000 / PARSED_INSTANCES, 3)


def measure_reconciler(clusters: int) -> dict[str, Any]:
    """Run the reconciler once, and return its CPU time per cluster and its AWS calls."""
    aws: Any = FakeAws(clusters)
    arbiter = Arbiter(
        store=DynamoDbStore(aws, TABLE),
        providers={},  # No IP moves.
        inventory=None,  # type: ignore[arg-type] # No node registers.
        telemetry=FakeTelemetry(),
        policy=builders.POLICY,
        clock=lambda: builders.NOW,
        notifier=NullNotifier(),
    )
    reconciler = Reconciler(
        arbiter,
        aws,
        DynamoDbFleetStore(aws, TABLE),
        lambda _: None,
        lambda _: None,
        RecordingMailer(),
    )
    started_at = time.process_time()
    summary = reconciler.run()
    cpu_ms = (time.process_time() - started_at) * 1000
    if summary != {"clusters": clusters, "not_ready": 0}:
        raise RuntimeError(f"Expected {clusters} healthy clusters, but got {summary}")
    return {
        "clusters": clusters,
        "cpu_per_cluster_ms": round(cpu_ms / clusters, 3),
        "calls": dict(aws.calls),
    }


def measure_scale() -> dict[str, Any]:
    """Return the data of the `scale` benchmark."""
    return {
        "checks": [measure_reconciler(count) for count in CLUSTER_COUNTS],
        "instance_parsing_ms": measure_instance_parsing_ms(),
    }
