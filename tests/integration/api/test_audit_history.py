"""Tests that the history records each operator action with its author and reason."""

from __future__ import annotations

from typing import Any

import pytest
from eip_arbiter.arbitration.history import ALL_RESOURCES

from tests.support.cluster_driver import Cluster

pytestmark = pytest.mark.slow

AUTHOR = {"by": "alice", "reason": "kernel update"}


def read_latest_entry(cluster: Cluster) -> dict[str, Any]:
    entry = cluster.call_api("history", limit=1)["entries"][0]
    assert isinstance(entry, dict)
    return entry


@pytest.mark.parametrize(
    ("author", "suffix"),
    [
        ({}, ""),
        ({"by": "alice"}, " (by alice)"),
        ({"reason": "kernel update"}, " (“kernel update”)"),
        (AUTHOR, " (by alice: “kernel update”)"),
    ],
    ids=["neither", "by", "reason", "both"],
)
def test_cluster_wide_action_is_recorded_with_author_and_reason(
    cluster: Cluster, author: dict[str, str], suffix: str
) -> None:
    cluster.settle_on_n1()
    response = cluster.call_api("remove-node", node="n2", **author)
    entry = read_latest_entry(cluster)
    assert (entry["kind"], entry["rule"]) == ("update", "remove-node")
    assert (entry["resource"], entry["term"]) == (ALL_RESOURCES, 0)
    assert entry["message"] == f"{response['message']}{suffix}"


def test_accepted_request_is_recorded_before_its_grant(cluster: Cluster) -> None:
    cluster.settle_on_n1()
    cluster.call_api("failover", target="n2", request_id="ops-1", force=True, **AUTHOR)
    cluster.send(cluster.keeps_claiming("n2", lost=()))
    grant, accepted, _ = cluster.call_api("history")["entries"]
    assert (grant["kind"], grant["rule"]) == ("grant", "failover-request")
    assert (accepted["kind"], accepted["rule"], accepted["resource"]) == (
        "update",
        "failover",
        "eip",
    )
    assert accepted["message"] == (
        f"request ops-1 was accepted: {cluster.public_ip} (eip) from n1 to n2, forced "
        "(by alice: “kernel update”)"
    )


def test_entry_of_a_new_request_names_the_request_that_it_replaces(cluster: Cluster) -> None:
    cluster.settle_on_n1()
    cluster.call_api("switchover", active_node="n1", target="n2", request_id="ops-1")
    cluster.call_api("failover", target="n2", request_id="ops-2", by="alice")
    replaced, first, _ = cluster.call_api("history")["entries"]
    move = f"{cluster.public_ip} (eip) from n1 to n2"
    assert (first["rule"], first["message"]) == (
        "switchover",
        f"request ops-1 was accepted: {move}",
    )
    assert replaced["message"] == (
        f"request ops-2 was accepted: {move}; "
        "request ops-1 ended: it was replaced by ops-2 (by alice)"
    )


def test_failover_to_the_active_node_ends_the_pending_request(cluster: Cluster) -> None:
    cluster.settle_on_n1()
    cluster.call_api("switchover", active_node="n1", target="n2", request_id="ops-1")
    response = cluster.call_api("failover", target="n1", request_id="ops-2", by="alice")
    assert response["outcome"] == "accepted", "the first move may already have begun"
    cluster.send(cluster.completes("n1", "ops-2"))
    assert cluster.address.decision.request is None


def test_actions_that_change_nothing_are_not_recorded(cluster: Cluster) -> None:
    cluster.settle_on_n1()
    before = cluster.history()
    cluster.call_api("failover", target="n2", dry_run=True, **AUTHOR)
    cluster.call_api("failover", target="n1", **AUTHOR)
    cluster.call_api("status")
    assert cluster.history() == before
