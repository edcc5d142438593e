"""Tests that `list` returns all clusters with few DynamoDB calls, even if some are unreadable."""

from __future__ import annotations

import collections
from typing import Any
from unittest.mock import ANY

import pytest
from eip_arbiter.aws import fleet_store
from eip_arbiter.aws.fleet_store import DynamoDbFleetStore

from tests.support.cluster_driver import Cluster
from tests.support.fleet import Item, build_recording_store, fleet
from tests.support.local_arbiter import LocalArbiter
from tools.lab.emulator.cloud import AwsEmulator

NAMES = [f"c{number:03d}" for number in range(300)]
UNREADABLE = "{} is at risk: its state cannot be read. Reason: "


def remove_holder(item: Item) -> None:
    address = item["addresses"]["M"]["eip"]["M"]
    del address["decision"]["M"]["holder"], address["observed"]["M"]["location"]


def remove_nodes(item: Item) -> None:
    del item["nodes"]


def corrupt_timestamp(item: Item) -> None:
    item["addresses"]["M"]["eip"]["M"]["decision"]["M"]["changed_at_ms"] = {"S": "yesterday"}


@pytest.fixture
def healthy_cluster(cluster: Cluster) -> Cluster:
    cluster.settle_on_n1()
    cluster.send(cluster.runs("n1", next_report_within_ms=60_000))
    cluster.send(cluster.stands_by("n2", next_report_within_ms=60_000))
    return cluster


def format_problems(summary: dict[str, Any]) -> list[str]:
    """Return the message and the details of each problem in a cluster's summary."""
    return [
        f"{problem['message']} {problem['details']}".rstrip() for problem in summary["problems"]
    ]


def list_clusters(cluster: Cluster, **request: Any) -> dict[str, Any]:
    invocation = cluster.aws.invoke("Api", {"action": "list", **request})
    assert invocation.error is None, invocation.error
    assert isinstance(invocation.result, dict)
    return invocation.result


@pytest.mark.slow
def test_listing_300_clusters_takes_eight_dynamodb_calls(
    cluster: Cluster, local: LocalArbiter
) -> None:
    # The local clock is stopped, so `list` cannot reach its time limit and no report goes stale.
    local.settle_on_n1(cluster)
    store, calls = build_recording_store(cluster)
    with fleet(cluster, NAMES, {"c123": remove_holder}):
        response = local.dispatch({"action": "list"}, fleet=store)
    assert collections.Counter(calls.made) == {"GetItem": 2, "BatchGetItem": 6}
    assert len(response["clusters"]) == 100
    assert response["omitted"] == len(NAMES) - 100
    assert response["message"].startswith("DOWN: no node is serving c123 ")
    assert response["message"].endswith(" 300 clusters: 1 DOWN, 299 ok.")
    worst, healthy, *_ = response["clusters"]
    assert (worst["cluster"], worst["state"]) == ("c123", "down")
    assert (healthy["cluster"], healthy["state"], healthy["problems"]) == ("c000", "ok", [])
    zones = {node["node"]: node["zone"] for node in healthy["instances"]}
    assert zones == {"n1": "eu-central-1a", "n2": "eu-central-1b"}


def test_missing_or_malformed_cluster_is_listed_as_at_risk_with_the_reason(
    healthy_cluster: Cluster,
) -> None:
    mutations = {"b": remove_nodes, "c": corrupt_timestamp}
    with fleet(healthy_cluster, ["a", "b", "c"], mutations):
        store = DynamoDbFleetStore(
            healthy_cluster.aws.client("dynamodb", "seeder"), healthy_cluster.table_name
        )
        store.save_cluster_ids(frozenset({"a", "b", "c", "d"}))
        response = list_clusters(healthy_cluster)
    by_cluster = {c["cluster"]: (c["state"], format_problems(c)[:1]) for c in response["clusters"]}
    assert by_cluster == {
        "b": (
            "at_risk",
            [UNREADABLE.format("b") + "the stored data is malformed: KeyError: 'nodes'."],
        ),
        "c": ("at_risk", [by_cluster["c"][1][0]]),
        "d": ("at_risk", [UNREADABLE.format("d") + "the cluster is not in the table."]),
        "a": ("ok", []),
    }
    assert "changed_at_ms: 'yesterday' is not an integer" in by_cluster["c"][1][0]
    assert list(by_cluster) == ["b", "c", "d", "a"]


class ThrottledTable:
    """A table that processes no keys in the first `times` calls, and never the last key."""

    def __init__(self, client: Any, times: int) -> None:
        self.client, self.times, self.batch_sizes = client, times, list[int]()
        self.meta = client.meta

    def batch_get_item(self, RequestItems: Any) -> Any:  # noqa: N803 - boto3's parameter name
        ((table, request),) = RequestItems.items()
        self.batch_sizes.append(len(request["Keys"]))
        assert request["ConsistentRead"]
        unprocessed = (
            request["Keys"] if len(self.batch_sizes) <= self.times else request["Keys"][-1:]
        )
        keys = [key for key in request["Keys"] if key not in unprocessed]
        result: dict[str, Any] = {"Responses": {table: []}}
        if keys:
            result = self.client.batch_get_item(
                RequestItems={table: {"Keys": keys, "ConsistentRead": True}}
            )
        return {**result, "UnprocessedKeys": {table: {"Keys": unprocessed}}}


def test_unprocessed_keys_are_retried_a_limited_number_of_times(
    healthy_cluster: Cluster, local: LocalArbiter, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(fleet_store, "BACKOFF_BASE_SECONDS", 0)
    throttled: Any = ThrottledTable(local.dynamodb, times=1)
    with fleet(healthy_cluster, ["a", "b"]):
        reads = list(
            DynamoDbFleetStore(throttled, healthy_cluster.table_name).read_clusters(["a", "b"])
        )
    assert throttled.batch_sizes == [4, 4, 1]
    first, last = reads
    assert first.state is not None
    assert (last.state, last.error) == (
        None,
        "DynamoDB throttled all 3 read attempts",
    )


def test_every_cluster_is_at_risk_when_batch_reads_fail(
    aws: AwsEmulator, healthy_cluster: Cluster
) -> None:
    with fleet(healthy_cluster, ["a", "b"]):
        aws.faults.set("error", service="dynamodb", operation="BatchGetItem")
        response = list_clusters(healthy_cluster)
    assert [c["state"] for c in response["clusters"]] == ["at_risk"] * 2
    assert response["message"].startswith(UNREADABLE.format("a") + "DynamoDB call failed")


def test_list_is_refused_when_all_dynamodb_calls_fail(
    aws: AwsEmulator, healthy_cluster: Cluster
) -> None:
    aws.faults.set("error", service="dynamodb")
    response = list_clusters(healthy_cluster)
    assert response["outcome"] == "refused"
    assert response["message"].startswith("cannot read the table: DynamoDB call failed")


@pytest.mark.slow
def test_pending_request_is_listed_as_in_status(healthy_cluster: Cluster) -> None:
    healthy_cluster.call_api("failover", target="n2", request_id="ops-1")
    with fleet(healthy_cluster, [healthy_cluster.id]):
        (summary,) = list_clusters(healthy_cluster)["clusters"]
    status = healthy_cluster.call_api("status")
    assert summary["addresses"][0]["request"] == status["addresses"][0]["request"]
    assert summary["addresses"][0]["request"]["id"] == "ops-1"
    assert summary["problems"] == [{**problem, "since_ms": ANY} for problem in status["problems"]]
    (request_problem,) = format_problems(summary)
    assert "An operator has requested a move to n2" in request_problem


@pytest.mark.slow_after_first
@pytest.mark.parametrize("limit", [0, 10_001, "all", True])
def test_invalid_limit_is_refused(healthy_cluster: Cluster, limit: Any) -> None:
    response = list_clusters(healthy_cluster, limit=limit)
    assert response["outcome"] == "refused"
    assert "expected an integer from 1 to 10000" in response["message"]


def test_limit_omits_the_healthiest_clusters(healthy_cluster: Cluster) -> None:
    with fleet(healthy_cluster, ["a", "b", "c"], {"c": remove_holder}):
        response = list_clusters(healthy_cluster, limit=1)
    assert [c["cluster"] for c in response["clusters"]] == ["c"]
    assert response["omitted"] == 2
