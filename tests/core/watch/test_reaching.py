"""What the probe saw from outside, in the history and on the dashboard's page."""

from __future__ import annotations

import runpy
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from core.harness import Cluster
from core.local import Local
from core.watch.watched import Watched
from eip_arbiter.aws.dynamodb_watch import DynamoDbMemory
from eip_arbiter.widget.board import Board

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


def told(cluster: Cluster) -> list[str]:
    lines = [line["sentence"]["S"] for line in cluster.history("note")]
    return [line for line in lines if line.startswith("outside: ")]


@pytest.fixture
def page(board: Board, cluster: Cluster) -> Callable[[], str]:
    return lambda: board.show({"cluster": cluster.id}, "arn:of:the:widget")


def test_the_history_tells_when_a_moved_address_first_answered(
    local: Local, cluster: Cluster, seen: Callable[..., None]
) -> None:
    local.settle_on_n1(cluster)
    watched = Watched(local, cluster)
    watched.look(40)
    assert told(cluster) == []
    seen(REFUSED)
    watched.look()
    assert told(cluster) == []
    seen()
    watched.look()
    (line,) = told(cluster)
    assert f"{cluster.public_ip} (eip) is on n1 under term 1, and answers from outside" in line
    assert "100 s after it was settled there" in line
    seen()
    watched.look()
    assert len(told(cluster)) == 1
    local.hear(local.n1_dies(cluster))
    assert cluster.holder == "n2"
    watched.look(0)
    assert len(told(cluster)) == 1
    local.wait(40)
    seen()
    watched.look()
    assert "is on n2 under term 2" in told(cluster)[-1]


def test_whoever_begins_to_look_at_an_old_association_tells_no_news(
    local: Local, cluster: Cluster, seen: Callable[..., None]
) -> None:
    local.settle_on_n1(cluster)
    seen()
    local.wait(3_600)
    seen()
    Watched(local, cluster).look()
    assert told(cluster) == []


def test_the_node_before_may_still_answer_for_some_seconds(
    local: Local, cluster: Cluster, seen: Callable[..., None]
) -> None:
    local.settle_on_n1(cluster)
    local.wait(10)
    seen()
    watched = Watched(local, cluster)
    watched.look(5)
    assert told(cluster) == []
    local.wait(50)
    seen()
    watched.look(5)
    assert "65 s after" in told(cluster)[0]


def test_the_page_has_ec2s_word_and_the_probes_apart(
    local: Local, cluster: Cluster, seen: Callable[..., None], page: Callable[[], str]
) -> None:
    local.settle_on_n1(cluster)
    local.wait(60)
    seen()
    local.wait(10)
    assert "EC2 confirmed the move 70 s ago. From outside it answered 10 s ago." in page()
    seen(REFUSED)
    local.wait(50)
    assert "From outside it has not answered for " in page()
    assert REFUSED in page()
    local.wait(600)
    assert "The last check from outside was 10 min ago" in page()
    local.wait(86_400)
    assert "Nobody checks from outside whether it answers" in page()


@pytest.mark.parametrize("value", [{"N": "1.5"}, {"SS": ["a"]}, {"S": "soon"}])
def test_what_the_probe_would_not_write_is_as_if_nobody_had_looked(
    local: Local, cluster: Cluster, value: Any
) -> None:
    local.settle_on_n1(cluster)
    item = {"pk": {"S": "outside"}, "sk": {"S": "words"}, f"{cluster.public_ip}:443 looked": value}
    local.dynamodb.put_item(TableName=cluster.table_name, Item=item)
    try:
        assert Watched(local, cluster).look()["clusters"] == 1
    finally:
        local.dynamodb.delete_item(
            TableName=cluster.table_name, Key={name: item[name] for name in ("pk", "sk")}
        )


def test_a_port_that_the_probe_no_longer_looks_at_says_nothing(
    local: Local, cluster: Cluster, note: Callable[..., dict[str, Any]]
) -> None:
    memory = DynamoDbMemory(local.dynamodb, cluster.table_name)
    for port, why, after_s in ((443, REFUSED, 0), (25, None, 0), (8443, None, 600)):
        looked = note({f"{cluster.public_ip}:{port}": why}, local.now_ms + after_s * 1000)
        local.dynamodb.update_item(TableName=cluster.table_name, **looked)
    assert memory.outside()[cluster.public_ip].why == ""
    looked = note({f"{cluster.public_ip}:25": REFUSED}, local.now_ms + 600_000)
    local.dynamodb.update_item(TableName=cluster.table_name, **looked)
    assert memory.outside()[cluster.public_ip].why == REFUSED
