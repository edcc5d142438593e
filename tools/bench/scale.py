"""The reconciler's CPU time and AWS calls for large numbers of clusters."""

from __future__ import annotations

import json
import time
from collections import Counter, defaultdict
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

import boto3
from botocore.parsers import create_parser
from eip_arbiter.arbitration.arbiter import Arbiter
from eip_arbiter.aws.dynamodb import DynamoDbStore
from eip_arbiter.aws.fleet_store import DynamoDbFleetStore
from eip_arbiter.aws.state_updates import encode_state_for_nodes
from eip_arbiter.ports import Association, TaggedAddress, TaggedAddresses, TagScan
from eip_arbiter.reconciler.loop import Reconciler
from eip_contract.address import ElasticIp, Location
from eip_contract.state import Node
from eip_contract.state_item import to_attribute
from moto import mock_aws

from tests.support import builders
from tests.support.fake_notifier import RecordingMailer, RecordingNotifier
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
        self.calls = Counter[str]()
        self._check_items = defaultdict[str, dict[str, Any]](dict)
        holder = builders.holding(public_ips=(builders.PUBLIC_IP,))
        snapshot = builders.snapshot(holder, builders.standing_by(public_ips=()))
        # In the first term, the reconciler does not read the history to describe a move.
        snapshot = snapshot.with_addresses(snapshot.addresses["eip"].with_decision(term=1))
        (self._address,) = snapshot.addresses.values()
        self._nodes = tuple(snapshot.nodes.values())
        item = encode_state_for_nodes(snapshot)
        item |= {"challenge_since_ms": {}, "ec2_events": {}}
        self._state = json.dumps({name: to_attribute(value) for name, value in item.items()})

    def _make_ids_unique(self, text: str, cluster: str) -> str:
        """Append the cluster's ID to the template's allocation and instance IDs in the text."""
        for aws_id in (builders.ALLOCATION_ID, *(node.instance_id for node in self._nodes)):
            text = text.replace(aws_id, f"{aws_id}-{cluster}")
        return text

    def batch_get_item(self, RequestItems: Any) -> Any:  # noqa: N803 - boto3's name
        """Return the requested items."""
        self.calls["BatchGetItem"] += 1
        items = []
        for key in RequestItems[TABLE]["Keys"]:
            if key["sk"]["S"] == "state":
                cluster = key["pk"]["S"].removeprefix("cluster#")
                items.append({**key, **json.loads(self._make_ids_unique(self._state, cluster))})
            else:
                items.append({**key, **self._check_items[key["pk"]["S"]]})
        return {"Responses": {TABLE: items}}

    def get_item(self, **_request: Any) -> Any:
        """Count the call and return no item."""
        self.calls["GetItem"] += 1
        return {}

    def put_item(self, **_request: Any) -> Any:
        """Count the call and discard the item."""
        self.calls["PutItem"] += 1
        return {}

    def update_item(self, **request: Any) -> Any:
        """Count the call, and store the changed attribute if the item is a check item."""
        self.calls["UpdateItem"] += 1
        if request["Key"]["sk"]["S"] == "check":
            (name,) = request["ExpressionAttributeNames"].values()
            (value,) = request["ExpressionAttributeValues"].values()
            self._check_items[request["Key"]["pk"]["S"]][name] = value
        return {}

    def scan_tags(self) -> TagScan:
        """Return each cluster's Elastic IP, associated with its active node."""
        addresses = {}
        for cluster in self.cluster_ids:
            allocation_id = self._make_ids_unique(builders.ALLOCATION_ID, cluster)
            (interface_id,) = self._address.observed.targets
            location = Location(self._make_ids_unique(interface_id, cluster))
            observed = replace(self._address.observed, location=location)
            elastic_ip = ElasticIp(allocation_id, 0)
            address = TaggedAddress(self._address.resource, elastic_ip, self._address.ip, observed)
            association = Association(location, str(observed.association_id), "10.0.0.10")
            addresses[cluster] = TaggedAddresses((address,), {allocation_id: association})
        return TagScan(addresses)

    def describe_tagged_interfaces(self) -> Mapping[str, str]:
        """Return the interface of each node, without tag errors."""
        return {node.interface_id: "" for _, node in self.describe_tagged_nodes().values()}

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

    def check_reachability(self, _state: object) -> list[tuple[str, bool]]:
        """Return no findings, because the clusters have no overlay IPs."""
        return []

    @property
    def providers(self) -> dict[str, Any]:
        """This fake is also the provider of Elastic IPs."""
        return {ElasticIp.kind: self}

    def dry_run(self, *_target: object) -> str | None:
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
    """Return the CPU time per cluster and the AWS calls of a run in which nothing has changed."""
    aws: Any = FakeAws(clusters)
    arbiter = Arbiter(
        store=DynamoDbStore(aws, TABLE),
        providers={},  # No IP moves.
        inventory=None,  # type: ignore[arg-type] # No node registers.
        telemetry=FakeTelemetry(),
        policy=builders.POLICY,
        clock=lambda: builders.NOW,
        notifier=RecordingNotifier(),
    )
    reconciler = Reconciler(
        arbiter,
        aws,
        DynamoDbFleetStore(aws, TABLE),
        lambda _: None,
        lambda _: None,
        RecordingMailer(),
    )
    reconciler.run()  # The first run makes the dry runs, and stores a result for each cluster.
    aws.calls.clear()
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
