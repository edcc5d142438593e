"""What stands while a look brings nothing, and what is looked up again."""

from __future__ import annotations

import dataclasses
import socket
import time
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from eip_agent.arbiter import StatusPoller, StatusTracker
from eip_agent.config import Settings
from eip_agent.ownership import get_resource_state, is_view_current
from eip_agent.pacemaker import corosync
from eip_agent.pacemaker.corosync import CommandLinks, LinkQueryError, is_corosync_stopped
from eip_agent.state import NEVER, ClusterView, LastAction, NodeState, StateStore
from eip_agent.system import CommandResult
from support.agent.fake_sources import FakeCommands, build_cluster_monitor
from support.agent.records import with_fields
from unit.agent.test_report_fields import ME, PEER, status, with_view

HUNG, DISCONNECTED = ClusterView(), ClusterView(state="offline")
RUNS_HERE = with_view(
    resources__roles={"eip": "started"}, resources__running_on={"eip": frozenset({"n1"})}
)


class Node:
    """The shipped watchers on a fake clock, before a scripted Pacemaker, Corosync and table."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.now = 1_000.0
        self.shows: ClusterView = RUNS_HERE
        self.links: dict[int, bool] | Exception | None = {2: True}
        self.quorum, self.asked_quorum = "two_node", 0
        monkeypatch.setattr(time, "monotonic", lambda: self.now)
        monkeypatch.setattr("eip_agent.pacemaker.corosync.parse_quorum_mode", self._quorum_mode)
        words: Any = SimpleNamespace(
            load=lambda _: {}, save=lambda _: None, clear_flag=lambda *_: False
        )
        self.board = StateStore("n1", ME, words, FakeCommands(lambda _: CommandResult("x", 0, "")))
        self.table: Any = SimpleNamespace(get_status=None)
        self.monitor = build_cluster_monitor(
            self.board,
            crm_mon=SimpleNamespace(poll=lambda _: (self.shows, "")),
            links=SimpleNamespace(read=self._read),
        )
        tracker = StatusTracker(self.board, Settings())
        self.status_poller = StatusPoller(self.board, Settings(), self.table, tracker)

    def poll(self, shows: ClusterView, after: float = 0.0) -> NodeState:
        """One look at the links and at Pacemaker, so many seconds after the last one."""
        self.now, self.shows = self.now + after, shows
        self.monitor.poll_links()
        self.monitor.poll_pacemaker()
        return self.board.snapshot()

    def read(self, found: Any, after: float = 1.0) -> NodeState:
        """One read of the table."""
        self.now += after
        self.table.get_status = lambda **_: found
        self.status_poller.poll()
        return self.board.snapshot()

    def _read(self, _: object) -> Any:
        if isinstance(self.links, Exception):
            raise self.links
        return self.links

    def _quorum_mode(self, _: str) -> str:
        self.asked_quorum += 1
        return self.quorum


@pytest.fixture
def node(monkeypatch: pytest.MonkeyPatch) -> Node:
    return Node(monkeypatch)


@pytest.mark.parametrize(("nothing", "at_last"), [(HUNG, "unknown"), (DISCONNECTED, "unknown")])
def test_what_was_read_last_stands_for_looks_that_bring_nothing(
    node: Node, nothing: ClusterView, at_last: str
) -> None:
    node.poll(RUNS_HERE)
    for after in (0.0, 2.0, 27.0):
        s = node.poll(nothing, after)
        assert (s.pacemaker, get_resource_state(s, "eip")) == (RUNS_HERE, "started")
        assert s.poll.read_at == 1_000.0, "a view that stands is no newer for it"
        assert not is_view_current(s), "and nobody acts on it"
    s = node.poll(nothing, 2.0)
    assert (s.pacemaker.state, get_resource_state(s, "eip")) == (at_last, "unknown")
    assert s.membership.node_ids, "Corosync may still tell of links"
    assert is_view_current(node.poll(RUNS_HERE, 2.0))


@pytest.mark.parametrize(("nothing", "state"), [(HUNG, "unknown"), (DISCONNECTED, "offline")])
def test_nothing_stands_where_corosync_says_that_it_is_gone(
    node: Node, nothing: ClusterView, state: str
) -> None:
    node.poll(RUNS_HERE)
    node.links = None
    assert node.poll(nothing, 0.1).pacemaker.state == state


def test_offline_is_said_only_once_corosync_is_gone_as_well(node: Node) -> None:
    for after in (0.0, 29.0, 1.0, 600.0):
        s = node.poll(DISCONNECTED, after)
        assert (s.pacemaker.state, get_resource_state(s, "eip")) == ("unknown", "unknown")
    node.links = None
    assert node.poll(DISCONNECTED).pacemaker.state == "offline"


def test_at_boot_two_sources_agree_that_nothing_is_there(node: Node) -> None:
    node.links = None
    assert node.poll(DISCONNECTED).pacemaker.state == "offline"


def test_links_that_cannot_be_read_stand_as_well_and_say_nothing_of_corosync(node: Node) -> None:
    node.poll(RUNS_HERE)
    node.links = LinkQueryError("the tool hangs")
    s = node.poll(HUNG, 29.0)
    assert (s.corosync.links, s.corosync.is_stopped, s.pacemaker.state) == (
        {2: True},
        False,
        "online",
    )
    s = node.poll(HUNG, 1.0)
    assert (s.corosync.links, s.corosync.is_stopped) == (None, False)
    node.links = None
    assert node.poll(HUNG).corosync.is_stopped
    node.links = LinkQueryError("the tool hangs")
    assert node.poll(HUNG, 1.0).corosync.is_stopped, "what Corosync said last stands"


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
def test_a_tool_that_fails_is_not_a_corosync_that_is_gone(command: str, outcome: Any) -> None:
    links = CommandLinks(["sh", "-c", command, "-"], 0.3)
    if outcome is LinkQueryError:
        with pytest.raises(LinkQueryError):
            links.read([2])
    else:
        assert links.read([2]) == outcome
    with pytest.raises(LinkQueryError):
        CommandLinks(["/not/there"]).read([2])


def test_an_error_of_the_tool_is_no_word_while_somebody_listens(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path, missing = tmp_path / "cfg", tmp_path / "missing"
    with socket.socket(socket.AF_UNIX) as listening:
        listening.bind(str(path))
        assert is_corosync_stopped([bytes(path), bytes(missing)])  # refused: it does not listen yet
        listening.listen()
        assert not is_corosync_stopped([bytes(missing), bytes(path)])
    monkeypatch.setattr(corosync, "is_corosync_stopped", lambda: False)
    links = CommandLinks(["sh", "-c", "echo 'API error CS_ERR_LIBRARY' >&2; exit 1", "-"], 0.3)
    with pytest.raises(LinkQueryError):
        links.read([2])


def test_nobody_says_offline_between_corosyncs_return_and_the_next_look(node: Node) -> None:
    """Pacemaker may start its resources by then, and a look may take seconds."""
    node.links = None
    assert node.poll(DISCONNECTED).pacemaker.state == "offline"
    node.monitor.poll_links()
    assert node.board.snapshot().pacemaker.state == "offline"
    node.links = {2: False}
    node.monitor.poll_links()
    assert node.board.snapshot().pacemaker.state == "unknown"


def test_offline_does_not_stand_once_corosync_is_back(node: Node) -> None:
    node.poll(RUNS_HERE)
    node.links = None
    assert node.poll(DISCONNECTED, 1.0).pacemaker.state == "offline"
    node.links = {2: True}
    assert node.poll(DISCONNECTED, 1.0).pacemaker.state == "unknown"
    assert node.poll(HUNG, 1.0).pacemaker.state == "unknown"


def test_the_quorum_mode_is_asked_for_again_when_who_takes_part_changes(node: Node) -> None:
    for _ in range(10):
        assert node.poll(RUNS_HERE, 10.0).poll.quorum_mode == "two_node"
    assert node.asked_quorum == 1
    three = with_fields(RUNS_HERE, membership__members=("n1", "n2", "n3"))
    node.quorum = "unknown"  # the tool fails, which is no word about the quorum
    assert node.poll(three, 10.0).poll.quorum_mode == "two_node"
    node.quorum = "majority"
    assert node.poll(three, 10.0).poll.quorum_mode == "majority"
    assert node.asked_quorum == 3


def test_the_quorum_mode_is_asked_for_again_now_and_then(node: Node) -> None:
    node.poll(RUNS_HERE)
    node.quorum = "device"
    seen = [node.poll(RUNS_HERE, 10.0).poll.quorum_mode for _ in range(60)]
    assert (seen[0], seen[-1]) == ("two_node", "device")
    assert node.asked_quorum <= 3


def test_a_part_that_runs_alone_is_a_start_only_while_the_rest_may_follow(node: Node) -> None:
    part = with_view(
        resources__roles={"eip": "starting"}, resources__partially_started={"eip": "started"}
    )
    states = [get_resource_state(node.poll(part, 5.0), "eip") for _ in range(6)]
    assert states == ["starting"] * 4 + ["started"] * 2
    really = with_view(resources__roles={"eip": "starting"})
    assert get_resource_state(node.poll(really, 60.0), "eip") == "starting"
    assert get_resource_state(node.poll(part, 60.0), "eip") == "starting", "it begins anew"


def table(table_id: str, term: int, holder: str = ME) -> Any:
    return dataclasses.replace(status(holder, term=term), table_id=table_id)


def test_held_by_us_renews_the_grant_that_a_running_copy_remembers(node: Node) -> None:
    node.board.set_last_action(
        "eip", LastAction("started", 1_000.0, (1, 5), term=7, table_id="old")
    )
    node.read(table("new", 1))
    word = node.board.snapshot().last_actions["eip"]
    assert (word.term, word.table_id, word.recorded_at) == (1, "new", 1_000.0)
    assert word.associated_at == node.board.snapshot().arbiter.read_at
    node.read(table("new", 4, PEER))
    assert node.board.snapshot().last_actions["eip"] is word, "somebody else's grant is not ours"


def test_a_read_from_before_the_start_renews_nothing(node: Node) -> None:
    node.board.set_last_action("eip", LastAction("started", 1_000.0, (1, 10), term=7, table_id="t"))
    node.read(table("t", 5))
    assert node.board.snapshot().last_actions["eip"].term == 7


def test_before_the_first_look_nothing_was_seen() -> None:
    s = NodeState("n1", ME, 1.0)
    assert (s.poll.read_at, get_resource_state(s, "eip")) == (NEVER, "unknown")
