"""The resource agent's mark is only a copy: without it, every action ends as it would with it."""

from __future__ import annotations

import os
import resource
import signal
from pathlib import Path

import pytest
from support.agent.fake_node import PEER, FakeNode, wait_until
from support.agent.ocf_actions import started

RECURRING = {"OCF_RESKEY_CRM_meta_interval": "10000"}


@pytest.fixture
def mark(node: FakeNode) -> Path:
    (node.folder / "rsctmp").mkdir()
    return node.folder / "rsctmp/eip-arbiter-eip.state"


def test_a_lost_or_garbled_mark_is_written_again(node: FakeNode, mark: Path) -> None:
    started(node)
    for damage in (Path.exists, Path.touch, lambda path: path.write_bytes(b"\xff\0"), os.mkfifo):
        mark.unlink()
        damage(mark)
        assert node.act("monitor", **RECURRING).returncode == 0
        wait_until(lambda: node.act("monitor").returncode == 0 and mark.is_file(), "it is back")
        assert mark.read_text().endswith(f" {node.region.term}\n")


def test_no_action_needs_the_mark(node: FakeNode, mark: Path) -> None:
    mark.mkdir()
    node.start()
    actions = "monitor", "start", "monitor", "stop", "monitor", "start"
    assert [node.act(action).returncode for action in actions] == [7, 0, 0, 0, 7, 0]
    node.region.grants = False
    node.region.grant(PEER)
    wait_until(lambda: node.act("monitor", **RECURRING).returncode == 7, "the loss is told")


def test_a_garbled_mark_starts_nothing_on_a_standby(node: FakeNode, mark: Path) -> None:
    node.start()
    for content in (b"", b"\xff\0", b"one two three four"):
        mark.write_bytes(content)
        assert node.act("monitor").returncode == 7
    assert node.act("monitor", **RECURRING, OCF_RESKEY_CRM_meta_role="Stopped").returncode == 7
    assert not any(report.awaiting for report in node.region.reports)


def test_a_mark_that_a_stop_could_not_remove_starts_nothing(node: FakeNode, mark: Path) -> None:
    started(node)
    left = mark.read_text()
    assert node.act("stop").returncode == 0
    mark.write_text(left)
    assert node.act("monitor").returncode == 7
    node.stop(signal.SIGKILL)
    mark.write_text(left)
    assert node.act("start", OCF_RESKEY_CRM_meta_timeout="1000").returncode == 1
    assert node.act("stop").returncode == 0
    mark.write_text(left)
    assert node.act("monitor").returncode == 7


def test_a_start_that_nobody_could_write_down_outlives_the_agent(
    node: FakeNode, mark: Path
) -> None:
    node.start()
    assert node.act("stop").returncode == 0
    mark.mkdir()
    assert node.process is not None
    resource.prlimit(node.process.pid, resource.RLIMIT_FSIZE, (0, 0))
    assert node.act("start").returncode == 0
    node.write_cluster(resource_state="Started")
    node.stop(signal.SIGKILL)
    assert node.act("monitor", **RECURRING).returncode == 0
    node.start()
    assert node.act("monitor", **RECURRING).returncode == 0
    assert node.act("monitor").returncode == 0


@pytest.mark.parametrize("noted", [True, False])
def test_a_stop_that_the_agent_missed_counts(node: FakeNode, mark: Path, *, noted: bool) -> None:
    mark.mkdir()
    started(node)
    if noted:
        node.socket.rename(node.folder / "away")
        assert node.act("stop").returncode == 0
        (node.folder / "away").rename(node.socket)
    else:
        node.stop(signal.SIGKILL)
        (node.socket.parent / "released.eip").mkdir()
        assert node.act("stop").returncode == 0
        node.start()
    assert node.act("monitor").returncode == 7
