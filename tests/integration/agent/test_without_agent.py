"""While the daemon is down, the resource agent relies on instance metadata and flag files."""

from __future__ import annotations

import os
import time
from typing import TYPE_CHECKING

import pytest

from tests.support.agent.fake_node import PUBLIC_IP, FakeNode

if TYPE_CHECKING:
    from pathlib import Path


@pytest.fixture
def node(node: FakeNode) -> FakeNode:
    """Return a node with the runtime directory that the daemon would have created."""
    (node.folder / "run").mkdir()
    return node


def write_state_file(node: FakeNode, grant_age_seconds: float) -> Path:
    """Write the state file for an earlier grant, with an IMDS lag of 45 s, and return its path."""
    state_file = node.folder / "rsctmp/eip-arbiter-eip.state"
    state_file.parent.mkdir(exist_ok=True)
    state_file.write_text(f"{PUBLIC_IP} {time.time() - grant_age_seconds:.3f} 45.0 2\n")
    return state_file


def test_monitor_succeeds_when_ip_is_absent_from_only_one_imds_response(node: FakeNode) -> None:
    state_file = write_state_file(node, 60.0)
    node.region.public_ips = [PUBLIC_IP]
    node.region.queued_public_ips = [[]]
    assert node.run_action("monitor").returncode == 0
    assert (state_file.exists(), node.region.queued_public_ips) == (True, [])
    assert list((node.folder / "run").iterdir()) == []


def test_monitor_reports_absent_ip_only_after_imds_lag(node: FakeNode) -> None:
    write_state_file(node, 44.0)
    assert node.run_action("monitor").returncode == 0
    state_file = write_state_file(node, 46.0)
    assert node.run_action("monitor").returncode == 7
    assert not state_file.exists()
    flags = {path.name for path in (node.folder / "run").iterdir()}
    assert flags == {"released.eip", "failed.eip"}


def test_flag_file_replaces_symlink_or_fifo_without_opening_it(node: FakeNode) -> None:
    link_target, flag = node.folder / "elsewhere", node.folder / "run/released.eip"
    flag.symlink_to(link_target)
    assert node.run_action("stop").returncode == 0
    assert (flag.is_symlink(), flag.is_file(), link_target.exists()) == (False, True, False)
    flag.unlink()
    os.mkfifo(flag)  # Opening a FIFO that has no reader would block forever.
    assert node.run_action("stop").returncode == 0
    assert flag.is_file()
    flag.unlink()
    flag.mkdir()
    result = node.run_action("stop")
    assert result.returncode == 0
    assert "Cannot create a flag file" in result.stderr
