"""What the probe saw from outside, on the dashboard's page."""

from __future__ import annotations

import runpy
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from eip_arbiter.aws.fleet_store import DynamoDbFleetStore
from eip_arbiter.dashboard.pages import Dashboard
from support.cluster_driver import Cluster
from support.local_arbiter import Local

pytestmark = pytest.mark.long

PROBE = Path(__file__).parents[3] / "examples/probe/function/handler.py"
REFUSED = "203.0.113.1:443: Connection refused"


@pytest.fixture
def note(monkeypatch: pytest.MonkeyPatch) -> Callable[..., dict[str, Any]]:
    """The probe's own way to write down what it saw."""
    monkeypatch.setenv("TARGETS", "127.0.0.1:1")
    written: Callable[..., dict[str, Any]] = runpy.run_path(str(PROBE))["note"]
    return written


@pytest.fixture
def seen(
    local: Local, cluster: Cluster, note: Callable[..., dict[str, Any]]
) -> Callable[[str | None], None]:
    """The probe has just looked at the cluster's address."""

    def look(why: str | None = None) -> None:
        looked = note({f"{cluster.public_ip}:443": why}, local.now_ms)
        local.dynamodb.update_item(TableName=cluster.table_name, **looked)

    return look


@pytest.fixture
def page(board: Dashboard, cluster: Cluster) -> Callable[[], str]:
    return lambda: board.render({"cluster": cluster.id}, "arn:of:the:widget")


def test_the_page_has_the_probes_word(
    local: Local, cluster: Cluster, seen: Callable[..., None], page: Callable[[], str]
) -> None:
    local.settle_on_n1(cluster)
    seen()
    assert "has no result since the move" in page(), "the node before may still answer"
    local.wait(60)
    seen()
    local.wait(10)
    assert "The external probe succeeded 10 s ago." in page()
    seen(REFUSED)
    local.wait(50)
    assert "The external probe has failed for " in page()
    assert REFUSED in page()
    local.wait(600)
    assert "The external probe last ran 10 min ago" in page()
    local.wait(86_400)
    assert "No external probe" in page()


@pytest.mark.parametrize("value", [{"N": "1.5"}, {"SS": ["a"]}, {"S": "soon"}])
def test_what_the_probe_would_not_write_is_as_if_nobody_had_looked(
    local: Local, cluster: Cluster, value: Any, page: Callable[[], str]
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


def test_a_port_that_the_probe_no_longer_looks_at_says_nothing(
    local: Local, cluster: Cluster, note: Callable[..., dict[str, Any]]
) -> None:
    memory = DynamoDbFleetStore(local.dynamodb, cluster.table_name)
    for port, why, after_s in ((443, REFUSED, 0), (25, None, 0), (8443, None, 600)):
        looked = note({f"{cluster.public_ip}:{port}": why}, local.now_ms + after_s * 1000)
        local.dynamodb.update_item(TableName=cluster.table_name, **looked)
    assert memory.read_probe_results()[cluster.public_ip].error == ""
    looked = note({f"{cluster.public_ip}:25": REFUSED}, local.now_ms + 600_000)
    local.dynamodb.update_item(TableName=cluster.table_name, **looked)
    assert memory.read_probe_results()[cluster.public_ip].error == REFUSED
