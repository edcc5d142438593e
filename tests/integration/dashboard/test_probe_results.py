"""Tests for how the dashboard shows the results of the external probe."""

from __future__ import annotations

import runpy
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from eip_arbiter.aws.fleet_store import DynamoDbFleetStore
from eip_arbiter.dashboard.pages import Dashboard

from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter

PROBE = Path(__file__).parents[3] / "examples/probe/function/handler.py"
REFUSED = "203.0.113.1:443: Connection refused"


@pytest.fixture
def build_probe_update(monkeypatch: pytest.MonkeyPatch) -> Callable[..., dict[str, Any]]:
    """Return the probe's own function that builds the DynamoDB update for its results."""
    monkeypatch.setenv("TARGETS", "127.0.0.1:1")
    function: Callable[..., dict[str, Any]] = runpy.run_path(str(PROBE))["build_update"]
    return function


@pytest.fixture
def record_probe(
    local: LocalArbiter, cluster: Cluster, build_probe_update: Callable[..., dict[str, Any]]
) -> Callable[[str | None], None]:
    """Return a function that records a probe result for the cluster's address."""

    def record(error: str | None = None) -> None:
        update = build_probe_update({f"{cluster.public_ip}:443": error}, local.now_ms)
        local.dynamodb.update_item(TableName=cluster.table_name, **update)

    return record


@pytest.fixture
def page(dashboard: Dashboard, cluster: Cluster) -> Callable[[], str]:
    return lambda: dashboard.render({"cluster": cluster.id}, "arn:of:the:widget")


def test_page_shows_outcome_and_age_of_probe_result(
    local: LocalArbiter,
    cluster: Cluster,
    record_probe: Callable[..., None],
    page: Callable[[], str],
) -> None:
    local.settle_on_n1(cluster)
    record_probe()
    assert "has no result since the move" in page(), "the previous node may have responded"
    local.wait(60)
    record_probe()
    local.wait(10)
    assert "The external probe succeeded 10 s ago." in page()
    record_probe(REFUSED)
    local.wait(50)
    assert "The external probe has failed for " in page()
    assert REFUSED in page()
    local.wait(600)
    assert "The external probe last ran 10 min ago" in page()
    local.wait(86_400)
    assert "No external probe" in page()


@pytest.mark.parametrize("value", [{"N": "1.5"}, {"SS": ["a"]}, {"S": "soon"}])
def test_malformed_probe_result_is_treated_as_no_probe(
    local: LocalArbiter, cluster: Cluster, value: Any, page: Callable[[], str]
) -> None:
    local.settle_on_n1(cluster)
    item = {"pk": {"S": "outside"}, "sk": {"S": "words"}, f"{cluster.public_ip}:443 looked": value}
    local.dynamodb.put_item(TableName=cluster.table_name, Item=item)
    try:
        assert "No external probe" in page()
    finally:
        local.dynamodb.delete_item(
            TableName=cluster.table_name, Key={name: item[name] for name in ("pk", "sk")}
        )


def test_result_for_port_that_is_no_longer_probed_is_ignored(
    local: LocalArbiter, cluster: Cluster, build_probe_update: Callable[..., dict[str, Any]]
) -> None:
    fleet_store = DynamoDbFleetStore(local.dynamodb, cluster.table_name)
    for port, error, delay_seconds in ((443, REFUSED, 0), (25, None, 0), (8443, None, 600)):
        update = build_probe_update(
            {f"{cluster.public_ip}:{port}": error}, local.now_ms + delay_seconds * 1000
        )
        local.dynamodb.update_item(TableName=cluster.table_name, **update)
    assert fleet_store.read_probe_results()[cluster.public_ip].error == ""
    update = build_probe_update({f"{cluster.public_ip}:25": REFUSED}, local.now_ms + 600_000)
    local.dynamodb.update_item(TableName=cluster.table_name, **update)
    assert fleet_store.read_probe_results()[cluster.public_ip].error == REFUSED
