"""The reporter's size limits, report intervals and state ages."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest
from eip_agent.aws.imds import Identity
from eip_agent.config import Settings
from eip_agent.heartbeat import Reporter
from eip_agent.node_state import LastAction
from eip_agent.runtime_files import RuntimeFiles
from eip_agent.state_store import StateStore
from eip_contract.report import MAX_NODES, MAX_PUBLIC_IPS, NodeReport, parse_report

from tests.support.agent.builders import ME, PEER, status, with_view
from tests.support.agent.records import update_store

if TYPE_CHECKING:
    from pathlib import Path


class FakePublisher:
    """Records reports instead of sending them."""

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
    """A state store and a real reporter with a fake publisher."""

    def __init__(self, folder: Path) -> None:
        self.publisher = FakePublisher()
        self.settings = Settings(cluster_id="classic", node_name="n1")
        self.store = StateStore("n1", ME, RuntimeFiles(str(folder)))
        self.reporter = Reporter(
            self.store,
            self.settings,
            identity=Identity(ME, "eu-central-1", "eu-central-1a", "123456789012", "aws"),
            incarnation=1,
            publisher=self.publisher,  # type: ignore[arg-type]
            get_request_progress=lambda: None,
        )

    def report(self, **changes: Any) -> NodeReport:
        """Update the store, run the reporter, and return the last report as the arbiter sees it."""
        update_store(self.store, **changes)
        self.reporter.tick()
        return parse_report(self.publisher.reports[-1].to_detail())


@pytest.fixture
def node(tmp_path: Path) -> Node:
    return Node(tmp_path)


def test_truncated_ip_list_starts_with_the_floating_ips(node: Node) -> None:
    other_ips = tuple(f"198.51.100.{number}" for number in range(10, 40))
    reported = node.report(
        imds__public_ips=(*other_ips, "203.0.113.7"), arbiter__status=status(ME)
    ).public_ips
    assert reported is not None
    assert len(reported) == MAX_PUBLIC_IPS
    assert reported[0] == "203.0.113.7"
    assert set(reported[1:]) <= set(other_ips)


def test_truncated_member_list_starts_with_this_node(node: Node) -> None:
    names = (*(f"a{number}" for number in range(MAX_NODES)), "n1")
    view = with_view(
        membership__members=names, membership__node_ids={name: i for i, name in enumerate(names, 1)}
    )
    members = node.report(pacemaker=view).pacemaker.members
    assert len(members) == MAX_NODES
    assert members[0] == "n1"


def test_shutdown_report_announces_the_steady_state_interval(node: Node) -> None:
    claims = node.report(last_actions={"eip": LastAction("starting", 1.0)})
    assert claims.next_report_within_ms < 1_000
    node.reporter.shut_down()
    last = node.publisher.reports[-1]
    assert (last.cause, last.next_report_within_ms) == ("shutdown", 10_000)


def test_claim_interval_resets_when_the_holder_changes_or_a_peer_is_lost(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    now = [1_000.0]
    monkeypatch.setattr("time.monotonic", lambda: now[0])
    node = Node(tmp_path)
    actions = {"eip": LastAction("started", 1_000.0)}
    claims: dict[str, Any] = {"last_actions": actions, "pacemaker": with_view()}
    intervals_ms = []
    for elapsed, changes in (
        (0.0, {}),
        (30.0, {}),
        (300.0, {}),
        (1.0, {"arbiter__status": status(PEER)}),
        (40.0, {}),
        (1.0, {"corosync__links": {2: False}, "history__seen_nodes": frozenset({"n2"})}),
    ):
        now[0] += elapsed
        claims |= changes
        intervals_ms.append(node.report(**claims).next_report_within_ms)
    assert intervals_ms == [250, 1_000, 10_000, 250, 1_000, 250]


def test_age_of_a_start_resets_when_pacemaker_state_becomes_unknown(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The arbiter uses this age to decide how long it still trusts the claim."""
    now = [1_000.0]
    monkeypatch.setattr("time.monotonic", lambda: now[0])
    node = Node(tmp_path)
    ages_ms = []
    for elapsed, state in ((0.0, "online"), (30.0, "online"), (0.5, "unknown"), (2.0, "unknown")):
        now[0] += elapsed
        view = with_view(state=state)
        report = node.report(last_actions={"eip": LastAction("starting", 1_000.0)}, pacemaker=view)
        ages_ms.append(report.resources["eip"].for_ms)
    assert ages_ms == [0, 30_000, 0, 2_000]
