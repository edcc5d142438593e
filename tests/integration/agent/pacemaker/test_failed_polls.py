"""Tests which results stay valid after a failed poll, and when cached results are refreshed."""

from __future__ import annotations

import dataclasses
import socket
import time
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from eip_agent.arbiter_client import StatusPoller, StatusTracker
from eip_agent.config import Settings
from eip_agent.node_state import NEVER, ClusterView, LastAction, NodeState
from eip_agent.ownership import get_resource_state, is_view_current
from eip_agent.pacemaker import corosync
from eip_agent.pacemaker.corosync import CommandLinks, LinkQueryError, is_corosync_stopped
from eip_agent.state_store import StateStore
from eip_agent.system import CommandResult

from tests.support.agent.builders import ME, PEER, status, with_view
from tests.support.agent.fake_sources import FakeCommands, build_cluster_monitor
from tests.support.agent.records import with_fields

HUNG, DISCONNECTED = ClusterView(), ClusterView(state="offline")
RUNS_HERE = with_view(
    resources__roles={"eip": "started"}, resources__running_on={"eip": frozenset({"n1"})}
)


class Node:
    """The real pollers, with a fake clock, Pacemaker, Corosync and arbiter."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.now = 1_000.0
        self.view: ClusterView = RUNS_HERE
        self.links: dict[int, bool] | Exception | None = {2: True}
        self.quorum, self.quorum_queries = "two_node", 0
        monkeypatch.setattr(time, "monotonic", lambda: self.now)
        monkeypatch.setattr("eip_agent.pacemaker.corosync.parse_quorum_mode", self._quorum_mode)
        runtime_files: Any = SimpleNamespace(
            load=lambda _: {}, save=lambda _: None, clear_flag=lambda *_: False
        )
        self.store = StateStore(
            "n1", ME, runtime_files, FakeCommands(lambda _: CommandResult("x", 0, ""))
        )
        self.arbiter: Any = SimpleNamespace(get_status=None)
        self.monitor = build_cluster_monitor(
            self.store,
            crm_mon=SimpleNamespace(poll=lambda _: (self.view, "")),
            links=SimpleNamespace(read=self._read),
        )
        tracker = StatusTracker(self.store, Settings())
        self.status_poller = StatusPoller(self.store, self.arbiter, tracker)

    def poll(self, view: ClusterView, after: float = 0.0) -> NodeState:
        """Advance the clock by `after` seconds, then poll the links and Pacemaker."""
        self.now, self.view = self.now + after, view
        self.monitor.poll_links()
        self.monitor.poll_pacemaker()
        return self.store.snapshot()

    def read(self, cluster_status: Any, after: float = 1.0) -> NodeState:
        """Advance the clock by `after` seconds, then poll the arbiter's status."""
        self.now += after
        self.arbiter.get_status = lambda **_: cluster_status
        self.status_poller.poll()
        return self.store.snapshot()

    def _read(self, _: object) -> Any:
        if isinstance(self.links, Exception):
            raise self.links
        return self.links

    def _quorum_mode(self, _: str) -> str:
        self.quorum_queries += 1
        return self.quorum


@pytest.fixture
def node(monkeypatch: pytest.MonkeyPatch) -> Node:
    return Node(monkeypatch)


@pytest.mark.parametrize(
    ("failed_view", "final_state"), [(HUNG, "unknown"), (DISCONNECTED, "unknown")]
)
def test_last_view_stays_valid_for_the_grace_period_when_polls_fail(
    node: Node, failed_view: ClusterView, final_state: str
) -> None:
    node.poll(RUNS_HERE)
    for after in (0.0, 2.0, 27.0):
        snapshot = node.poll(failed_view, after)
        assert (snapshot.pacemaker, get_resource_state(snapshot, "eip")) == (RUNS_HERE, "started")
        assert snapshot.poll.read_at == 1_000.0, "a failed poll does not update the time"
        assert not is_view_current(snapshot), "actions must not use the old view"
    snapshot = node.poll(failed_view, 2.0)
    assert (snapshot.pacemaker.state, get_resource_state(snapshot, "eip")) == (
        final_state,
        "unknown",
    )
    assert snapshot.membership.node_ids, "link polls still need the node IDs"
    assert is_view_current(node.poll(RUNS_HERE, 2.0))


@pytest.mark.parametrize(("failed_view", "state"), [(HUNG, "unknown"), (DISCONNECTED, "offline")])
def test_no_grace_period_applies_when_corosync_is_stopped(
    node: Node, failed_view: ClusterView, state: str
) -> None:
    node.poll(RUNS_HERE)
    node.links = None
    assert node.poll(failed_view, 0.1).pacemaker.state == state


def test_pacemaker_is_offline_only_when_corosync_is_stopped_too(node: Node) -> None:
    for after in (0.0, 29.0, 1.0, 600.0):
        snapshot = node.poll(DISCONNECTED, after)
        assert (snapshot.pacemaker.state, get_resource_state(snapshot, "eip")) == (
            "unknown",
            "unknown",
        )
    node.links = None
    assert node.poll(DISCONNECTED).pacemaker.state == "offline"


def test_pacemaker_is_offline_at_boot_before_corosync_starts(node: Node) -> None:
    node.links = None
    assert node.poll(DISCONNECTED).pacemaker.state == "offline"


def test_last_link_state_stays_valid_for_the_grace_period_when_queries_fail(node: Node) -> None:
    node.poll(RUNS_HERE)
    node.links = LinkQueryError("the tool hangs")
    snapshot = node.poll(HUNG, 29.0)
    assert (snapshot.corosync.links, snapshot.corosync.is_stopped, snapshot.pacemaker.state) == (
        {2: True},
        False,
        "online",
    )
    snapshot = node.poll(HUNG, 1.0)
    assert (snapshot.corosync.links, snapshot.corosync.is_stopped) == (None, False)
    node.links = None
    assert node.poll(HUNG).corosync.is_stopped
    node.links = LinkQueryError("the tool hangs")
    assert node.poll(HUNG, 1.0).corosync.is_stopped, "the last result stays valid"


@pytest.mark.parametrize(
    ("command", "outcome"),
    [
        ("echo Local node ID 1; echo 'nodeid: 2 reachable'", {2: True}),
        ("echo 'Could not initialize corosync configuration API error 2' >&2; exit 1", None),
        ("echo 'API error CS_ERR_LIBRARY' >&2; exit 1", None),
        ("echo 'API error CS_ERR_TRY_AGAIN' >&2; exit 1", LinkQueryError),
        ("exit 1", LinkQueryError),
        ("sleep 9", LinkQueryError),
    ],
)
def test_cfgtool_failure_is_distinguished_from_stopped_corosync(command: str, outcome: Any) -> None:
    links = CommandLinks(["sh", "-c", command, "-"], 0.3 if command.startswith("sleep") else 30.0)
    if outcome is LinkQueryError:
        with pytest.raises(LinkQueryError):
            links.read([2])
    else:
        assert links.read([2]) == outcome
    with pytest.raises(LinkQueryError):
        CommandLinks(["/not/there"]).read([2])


def test_corosync_is_not_considered_stopped_while_its_socket_accepts_connections(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path, missing = tmp_path / "cfg", tmp_path / "missing"
    with socket.socket(socket.AF_UNIX) as listening:
        listening.bind(str(path))
        assert is_corosync_stopped([bytes(path), bytes(missing)])  # Not listening yet.
        listening.listen()
        assert not is_corosync_stopped([bytes(missing), bytes(path)])
    monkeypatch.setattr(corosync, "is_corosync_stopped", lambda: False)
    links = CommandLinks(["sh", "-c", "echo 'API error CS_ERR_LIBRARY' >&2; exit 1", "-"], 30.0)
    with pytest.raises(LinkQueryError):
        links.read([2])


def test_link_poll_clears_offline_state_when_corosync_starts(node: Node) -> None:
    """Pacemaker may start resources before the next `crm_mon` poll, which can take seconds."""
    node.links = None
    assert node.poll(DISCONNECTED).pacemaker.state == "offline"
    node.monitor.poll_links()
    assert node.store.snapshot().pacemaker.state == "offline"
    node.links = {2: False}
    node.monitor.poll_links()
    assert node.store.snapshot().pacemaker.state == "unknown"


def test_offline_state_gets_no_grace_period_after_corosync_starts(node: Node) -> None:
    node.poll(RUNS_HERE)
    node.links = None
    assert node.poll(DISCONNECTED, 1.0).pacemaker.state == "offline"
    node.links = {2: True}
    assert node.poll(DISCONNECTED, 1.0).pacemaker.state == "unknown"
    assert node.poll(HUNG, 1.0).pacemaker.state == "unknown"


def test_quorum_mode_is_queried_again_when_membership_changes(node: Node) -> None:
    for _ in range(10):
        assert node.poll(RUNS_HERE, 10.0).poll.quorum_mode == "two_node"
    assert node.quorum_queries == 1
    three_nodes = with_fields(RUNS_HERE, membership__members=("n1", "n2", "n3"))
    node.quorum = "unknown"  # The command fails.
    assert node.poll(three_nodes, 10.0).poll.quorum_mode == "two_node"
    node.quorum = "majority"
    assert node.poll(three_nodes, 10.0).poll.quorum_mode == "majority"
    assert node.quorum_queries == 3


def test_quorum_mode_is_queried_again_periodically(node: Node) -> None:
    node.poll(RUNS_HERE)
    node.quorum = "device"
    modes = [node.poll(RUNS_HERE, 10.0).poll.quorum_mode for _ in range(60)]
    assert (modes[0], modes[-1]) == ("two_node", "device")
    assert node.quorum_queries <= 3


def test_partially_started_resource_counts_as_starting_for_a_limited_time(node: Node) -> None:
    partial = with_view(
        resources__roles={"eip": "starting"}, resources__partially_started={"eip": "started"}
    )
    states = [get_resource_state(node.poll(partial, 5.0), "eip") for _ in range(6)]
    assert states == ["starting"] * 4 + ["started"] * 2
    starting = with_view(resources__roles={"eip": "starting"})
    assert get_resource_state(node.poll(starting, 60.0), "eip") == "starting"
    assert get_resource_state(node.poll(partial, 60.0), "eip") == "starting", (
        "the time limit restarts"
    )


def status_from_table(table_id: str, term: int, holder: str = ME) -> Any:
    return dataclasses.replace(status(holder, term=term), table_id=table_id)


def test_status_that_names_this_node_as_holder_renews_the_recorded_grant(node: Node) -> None:
    node.store.set_last_action(
        "eip", LastAction("started", 1_000.0, (1, 5), term=7, table_id="old")
    )
    node.read(status_from_table("new", 1))
    action = node.store.snapshot().last_actions["eip"]
    assert (action.term, action.table_id, action.recorded_at) == (1, "new", 1_000.0)
    assert action.associated_at == node.store.snapshot().arbiter.read_at
    node.read(status_from_table("new", 4, PEER))
    assert node.store.snapshot().last_actions["eip"] is action, "a grant to the peer is ignored"


def test_status_from_before_the_start_does_not_renew_the_grant(node: Node) -> None:
    node.store.set_last_action("eip", LastAction("started", 1_000.0, (1, 10), term=7, table_id="t"))
    node.read(status_from_table("t", 5))
    assert node.store.snapshot().last_actions["eip"].term == 7


def test_resource_state_is_unknown_before_the_first_poll() -> None:
    snapshot = NodeState("n1", ME, 1.0)
    assert (snapshot.poll.read_at, get_resource_state(snapshot, "eip")) == (NEVER, "unknown")


@pytest.mark.parametrize(("ip_resources", "expected"), [({"eip"}, "stopped"), (set(), "started")])
def test_recorded_stop_ends_when_another_resource_agent_takes_over(
    node: Node, ip_resources: set[str], expected: str
) -> None:
    node.store.set_last_action("eip", LastAction("stopped", node.now))
    view = with_fields(
        RUNS_HERE,
        resources__top_level={"eip": "eip"},
        resources__ip_resources=frozenset(ip_resources),
    )
    assert get_resource_state(node.poll(view, after=1), "eip") == expected
