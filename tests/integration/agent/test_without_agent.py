"""The resource agent alone: what it believes, and what it leaves behind for an agent to read."""

from __future__ import annotations

import os
import time
from typing import TYPE_CHECKING

import pytest
from support.agent.fake_node import PUBLIC_IP, FakeNode

if TYPE_CHECKING:
    from pathlib import Path


@pytest.fixture
def node(node: FakeNode) -> FakeNode:
    """A node with the folder for notes, which an agent would have made."""
    (node.folder / "run").mkdir()
    return node


def granted(node: FakeNode, seconds_ago: float) -> Path:
    """The mark of a resource that was granted its address here so long ago."""
    mark = node.folder / "rsctmp/eip-arbiter-eip.state"
    mark.parent.mkdir(exist_ok=True)
    mark.write_text(f"{PUBLIC_IP} {time.time() - seconds_ago:.3f} 45.0 2\n")
    return mark


def test_one_look_that_does_not_find_the_address_is_no_evidence(node: FakeNode) -> None:
    mark = granted(node, 60.0)
    node.region.public_ips = [PUBLIC_IP]
    node.region.told_first = [[]]
    assert node.act("monitor").returncode == 0
    assert (mark.exists(), node.region.told_first) == (True, [])
    assert list((node.folder / "run").iterdir()) == []


def test_a_new_association_is_given_its_time_to_show(node: FakeNode) -> None:
    granted(node, 44.0)
    assert node.act("monitor").returncode == 0
    mark = granted(node, 46.0)
    assert node.act("monitor").returncode == 7
    assert not mark.exists()
    notes = {path.name for path in (node.folder / "run").iterdir()}
    assert notes == {"released.eip", "failed.eip"}


def test_a_note_takes_the_place_of_whatever_was_planted_there(node: FakeNode) -> None:
    elsewhere, note = node.folder / "elsewhere", node.folder / "run/released.eip"
    note.symlink_to(elsewhere)
    assert node.act("stop").returncode == 0
    assert (note.is_symlink(), note.is_file(), elsewhere.exists()) == (False, True, False)
    note.unlink()
    os.mkfifo(note)  # to open it would wait for a reader, for ever
    assert node.act("stop").returncode == 0
    assert note.is_file()
    note.unlink()
    note.mkdir()
    stopped = node.act("stop")
    assert stopped.returncode == 0
    assert "cannot leave a note" in stopped.stderr
