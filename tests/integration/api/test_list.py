"""`list`: every cluster in one answer, for a few calls, whatever is wrong with some of them."""

from __future__ import annotations

import collections
from typing import Any
from unittest.mock import ANY

import pytest
from eip_arbiter.api.queries import DEFAULT_CLUSTERS
from eip_arbiter.app import now_ms
from eip_arbiter.aws import fleet_store
from eip_arbiter.aws.fleet_store import DynamoDbFleetStore
from eip_arbiter.health.problems import HealthChecker
from support.cluster_driver import Cluster
from support.fleet import Item, fleet
from support.local_arbiter import Local

from lab.embedded.cloud import EmbeddedAws

pytestmark = pytest.mark.long

NAMES = [f"c{number:03d}" for number in range(300)]
UNREAD = "The state of {} cannot be read. Reason: "


def nobody(item: Item) -> None:
    address = item["a"]["M"]["eip"]["M"]
    del address["h"], address["e"]


def without_nodes(item: Item) -> None:
    del item["m"]


def absurd(item: Item) -> None:
    item["a"]["M"]["eip"]["M"]["ch"] = {"S": "yesterday"}


@pytest.fixture
def settled(cluster: Cluster) -> Cluster:
    cluster.settle_on_n1()
    cluster.say(cluster.runs("n1", next_report_within_ms=60_000))
    cluster.say(cluster.stands_by("n2", next_report_within_ms=60_000))
    return cluster


def format_problems(summary: dict[str, Any]) -> list[str]:
    """Return the message and the details of each problem in a cluster's summary."""
    return [f"{each['message']} {each['details']}".rstrip() for each in summary["problems"]]


def listed(cluster: Cluster, **request: Any) -> dict[str, Any]:
    invocation = cluster.aws.invoke("Api", {"action": "list", **request})
    assert invocation.error is None, invocation.error
    assert isinstance(invocation.result, dict)
    return invocation.result


def test_300_clusters_are_seven_calls(settled: Cluster, local: Local) -> None:
    with fleet(settled, NAMES, {"c123": nobody}):
        answer = listed(settled)
        reader = DynamoDbFleetStore(local.dynamodb, settled.table_name)
        # A busy machine may have the client repeat a call, which is counted once here.
        local.calls.made.clear()
        HealthChecker(local.arbiter.policy, now_ms).check_fleet(reader)
    assert collections.Counter(local.calls.made) == {"GetItem": 1, "BatchGetItem": 6}
    assert len(answer["clusters"]) == DEFAULT_CLUSTERS
    assert answer["omitted"] == len(NAMES) - DEFAULT_CLUSTERS
    assert answer["message"].startswith("DOWN: no node is serving c123 ")
    assert answer["message"].endswith(" 300 clusters: 1 DOWN, 299 ok.")
    worst, well, *_ = answer["clusters"]
    assert (worst["cluster"], worst["state"]) == ("c123", "down")
    assert (well["cluster"], well["state"], well["problems"]) == ("c000", "ok", [])


def test_what_cannot_be_read_or_understood_is_down_and_says_why(settled: Cluster) -> None:
    ill = {"b": without_nodes, "c": absurd}
    with fleet(settled, ["a", "b", "c"], ill):
        memory = DynamoDbFleetStore(settled.aws.client("dynamodb", "lab"), settled.table_name)
        memory.save_cluster_ids(frozenset({"a", "b", "c", "d"}))
        answer = listed(settled)
    said = {c["cluster"]: (c["state"], format_problems(c)[:1]) for c in answer["clusters"]}
    assert said == {
        "b": ("down", [UNREAD.format("b") + "the stored data is malformed: KeyError: 'm'."]),
        "c": ("down", [said["c"][1][0]]),
        "d": ("down", [UNREAD.format("d") + "the cluster is not in the table."]),
        "a": ("ok", []),
    }
    assert said["c"][1][0].startswith(UNREAD.format("c") + "TypeError: ")
    assert list(said) == ["b", "c", "d", "a"]


class Throttled:
    """A table that leaves keys out: all of them so often, the last one always."""

    def __init__(self, client: Any, times: int) -> None:
        self.client, self.times, self.asked = client, times, list[int]()

    def batch_get_item(self, RequestItems: Any) -> Any:  # noqa: N803 - boto3's own name
        ((table, request),) = RequestItems.items()
        self.asked.append(len(request["Keys"]))
        assert request["ConsistentRead"]
        left = request["Keys"] if len(self.asked) <= self.times else request["Keys"][-1:]
        keys = [key for key in request["Keys"] if key not in left]
        found: dict[str, Any] = {"Responses": {table: []}}
        if keys:
            found = self.client.batch_get_item(
                RequestItems={table: {"Keys": keys, "ConsistentRead": True}}
            )
        return {**found, "UnprocessedKeys": {table: {"Keys": left}}}


def test_what_dynamodb_leaves_out_is_asked_for_again_and_not_forever(
    settled: Cluster, local: Local, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(fleet_store, "BACKOFF_BASE_SECONDS", 0)
    throttled: Any = Throttled(local.dynamodb, times=1)
    with fleet(settled, ["a", "b"]):
        reads = list(DynamoDbFleetStore(throttled, settled.table_name).read_clusters(["a", "b"]))
    assert throttled.asked == [4, 4, 1]
    first, last = reads
    assert first.state is not None
    assert (last.state, last.error) == (
        None,
        "DynamoDB throttled all 3 read attempts",
    )


def test_a_table_that_answers_no_batch_makes_every_cluster_down(
    aws: EmbeddedAws, settled: Cluster
) -> None:
    with fleet(settled, ["a", "b"]):
        aws.faults.set("error", service="dynamodb", operation="BatchGetItem")
        answer = listed(settled)
    assert [c["state"] for c in answer["clusters"]] == ["down"] * 2
    assert answer["message"].startswith(UNREAD.format("a") + "DynamoDB call failed")


def test_a_table_that_does_not_answer_at_all_is_a_refusal_that_says_so(
    aws: EmbeddedAws, settled: Cluster
) -> None:
    aws.faults.set("error", service="dynamodb")
    answer = listed(settled)
    assert answer["outcome"] == "refused"
    assert answer["message"].startswith("cannot read the table: DynamoDB call failed")


def test_an_order_and_a_pause_are_told_as_status_tells_them(settled: Cluster) -> None:
    settled.operate("failover", target="n2", request_id="ops-1")
    settled.operate("pause", minutes=5, by="alice", reason="a drill")
    with fleet(settled, [settled.id]):
        (said,) = listed(settled)["clusters"]
    status = settled.operate("status")
    assert said["request"] == status["addresses"][0]["request"]
    assert said["request"]["id"] == "ops-1"
    assert (said["paused_until"], said["paused_until_ms"]) == (
        status["paused_until"],
        status["paused_until_ms"],
    )
    assert said["problems"] == [{**each, "since_ms": ANY} for each in status["problems"]]
    order, pause = format_problems(said)
    assert order.startswith(f"{settled.id}: the service is being moved to n2")
    assert "Paused by alice: “a drill”." in pause


@pytest.mark.parametrize("limit", [0, 10_001, "all", True])
def test_a_limit_that_is_none_is_refused(settled: Cluster, limit: Any) -> None:
    answer = listed(settled, limit=limit)
    assert answer["outcome"] == "refused"
    assert "expected an integer from 1 to 10000" in answer["message"]


def test_the_limit_cuts_the_best_off(settled: Cluster) -> None:
    with fleet(settled, ["a", "b", "c"], {"c": nobody}):
        answer = listed(settled, limit=1)
    assert [c["cluster"] for c in answer["clusters"]] == ["c"]
    assert answer["omitted"] == 2
