"""What a report has room for, and what the last one promises."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest
from eip_agent.aws.imds import Identity
from eip_agent.config import Settings
from eip_agent.heartbeat import Reporter
from eip_agent.state import LastAction, RuntimeFiles, StateStore
from eip_contract.report import MAX_NODES, MAX_PUBLIC_IPS, NodeReport, parse_report
from support.agent.records import update_store
from unit.agent.test_report_fields import ME, PEER, status, with_view

if TYPE_CHECKING:
    from pathlib import Path


class Sent:
    """Takes the place of the publisher."""

    def __init__(self) -> None:
        self.reports: list[NodeReport] = []
        self.urgent: list[NodeReport] = []
        self.last_sent: tuple[NodeReport, float] | None = None

    def offer(self, report: NodeReport, *, urgent: bool = False, repeated: bool = False) -> None:
        assert not repeated or self.reports
        self.reports.append(report)
        if urgent:
            self.urgent.append(report)

    def offer_to_alternate(self, report: NodeReport) -> None:
        self.urgent.append(report)

    def wait_sent(self, _seq: int, _seconds: float) -> bool:
        return True


class Node:
    """A board and the shipped reporter in front of it."""

    def __init__(self, folder: Path) -> None:
        self.sent = Sent()
        self.settings = Settings(cluster_id="classic", node_name="n1", report_seconds=7.0)
        self.board = StateStore("n1", ME, RuntimeFiles(str(folder)))
        self.reporter = Reporter(
            self.board,
            self.settings,
            identity=Identity(ME, "eu-central-1", "eu-central-1a", "123456789012", "aws"),
            incarnation=1,
            publisher=self.sent,  # type: ignore[arg-type]
            get_request_progress=lambda: None,
        )

    def report(self, **facts: Any) -> NodeReport:
        """The report of what is known now, as the control plane reads it."""
        update_store(self.board, **facts)
        self.reporter.tick()
        return parse_report(self.sent.reports[-1].to_detail())


@pytest.fixture
def node(tmp_path: Path) -> Node:
    return Node(tmp_path)


def test_of_many_addresses_the_clusters_own_are_told_first(node: Node) -> None:
    many = tuple(f"198.51.100.{number}" for number in range(10, 40))
    told = node.report(
        imds__public_ips=(*many, "203.0.113.7"), arbiter__status=status(ME)
    ).public_ips
    assert told is not None
    assert len(told) == MAX_PUBLIC_IPS
    assert told[0] == "203.0.113.7"
    assert set(told[1:]) <= set(many)


def test_of_many_members_this_node_is_told_first(node: Node) -> None:
    names = (*(f"a{number}" for number in range(MAX_NODES)), "n1")
    view = with_view(
        membership__members=names, membership__node_ids={name: i for i, name in enumerate(names, 1)}
    )
    members = node.report(pacemaker=view).pacemaker.members
    assert len(members) == MAX_NODES
    assert members[0] == "n1"


def test_the_last_report_promises_nothing_sooner_than_a_calm_one(node: Node) -> None:
    claims = node.report(last_actions={"eip": LastAction("starting", 1.0)})
    assert claims.next_report_within_ms < 1_000
    node.reporter.shut_down()
    last = node.sent.reports[-1]
    assert (last.cause, last.next_report_within_ms) == ("shutdown", 7_000)


def test_a_claim_is_urgent_again_when_it_meets_another_holder_or_a_loss(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    now = [1_000.0]
    monkeypatch.setattr("time.monotonic", lambda: now[0])
    node = Node(tmp_path)
    words = {"eip": LastAction("started", 1_000.0)}
    claims: dict[str, Any] = {"last_actions": words, "pacemaker": with_view()}
    promises = []
    for after, facts in (
        (0.0, {}),
        (30.0, {}),
        (300.0, {}),
        (1.0, {"arbiter__status": status(PEER)}),
        (40.0, {}),
        (1.0, {"corosync__links": {2: False}, "history__seen_nodes": frozenset({"n2"})}),
    ):
        now[0] += after
        claims |= facts
        promises.append(node.report(**claims).next_report_within_ms)
    assert promises == [250, 1_000, 7_000, 250, 1_000, 250]


def test_a_start_is_without_a_view_only_since_pacemaker_cannot_be_read(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The control plane counts from there for how long this node has not claimed."""
    now = [1_000.0]
    monkeypatch.setattr("time.monotonic", lambda: now[0])
    node = Node(tmp_path)
    lasts = []
    for after, state in ((0.0, "online"), (30.0, "online"), (0.5, "unknown"), (2.0, "unknown")):
        now[0] += after
        view = with_view(state=state)
        report = node.report(last_actions={"eip": LastAction("starting", 1_000.0)}, pacemaker=view)
        lasts.append(report.resources["eip"].for_ms)
    assert lasts == [0, 30_000, 0, 2_000]
