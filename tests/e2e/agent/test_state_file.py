"""OCF actions return the same results if the state file is missing, corrupt or stale."""

from __future__ import annotations

import os
import resource
import signal
from pathlib import Path

import pytest

from tests.support.agent.fake_node import PEER, FakeNode, wait_until
from tests.support.agent.ocf_actions import start_agent_and_resource

RECURRING_MONITOR = {"OCF_RESKEY_CRM_meta_interval": "10000"}


@pytest.fixture
def state_file(node: FakeNode) -> Path:
    """Return the path of the resource agent's state file, after creating its directory."""
    (node.folder / "rsctmp").mkdir()
    return node.folder / "rsctmp/eip-arbiter-eip.state"


def test_monitor_rewrites_missing_or_corrupt_state_file(node: FakeNode, state_file: Path) -> None:
    start_agent_and_resource(node)
    # Leave the file missing, empty, corrupt, or replaced by a FIFO.
    for damage in (Path.exists, Path.touch, lambda path: path.write_bytes(b"\xff\0"), os.mkfifo):
        state_file.unlink()
        damage(state_file)
        assert node.run_action("monitor", **RECURRING_MONITOR).returncode == 0
        wait_until(
            lambda: node.run_action("monitor").returncode == 0 and state_file.is_file(),
            "the state file is rewritten",
        )
        assert state_file.read_text().endswith(f" {node.region.term}\n")


def test_actions_work_when_state_file_cannot_be_written(node: FakeNode, state_file: Path) -> None:
    state_file.mkdir()
    node.start()
    actions = "monitor", "start", "monitor", "stop", "monitor", "start"
    assert [node.run_action(action).returncode for action in actions] == [7, 0, 0, 0, 7, 0]
    node.region.grants_claims = False
    node.region.grant(PEER)
    wait_until(
        lambda: node.run_action("monitor", **RECURRING_MONITOR).returncode == 7,
        "the monitor reports the lost IP",
    )


def test_corrupt_state_file_does_not_start_resource_on_standby_node(
    node: FakeNode, state_file: Path
) -> None:
    node.start()
    for content in (b"", b"\xff\0", b"one two three four"):
        state_file.write_bytes(content)
        assert node.run_action("monitor").returncode == 7
    assert (
        node.run_action(
            "monitor", **RECURRING_MONITOR, OCF_RESKEY_CRM_meta_role="Stopped"
        ).returncode
        == 7
    )
    assert not any(report.pending_claims for report in node.region.reports)


def test_stale_state_file_does_not_make_stopped_resource_run(
    node: FakeNode, state_file: Path
) -> None:
    start_agent_and_resource(node)
    stale_content = state_file.read_text()
    assert node.run_action("stop").returncode == 0
    state_file.write_text(stale_content)
    assert node.run_action("monitor").returncode == 7
    node.stop(signal.SIGKILL)
    state_file.write_text(stale_content)
    assert node.run_action("start", OCF_RESKEY_CRM_meta_timeout="1000").returncode == 1
    assert node.run_action("stop").returncode == 0
    state_file.write_text(stale_content)
    assert node.run_action("monitor").returncode == 7


def test_resource_survives_agent_restart_when_start_could_not_be_saved(
    node: FakeNode, state_file: Path
) -> None:
    node.start()
    assert node.run_action("stop").returncode == 0
    state_file.mkdir()
    assert node.process is not None
    resource.prlimit(node.process.pid, resource.RLIMIT_FSIZE, (0, 0))
    assert node.run_action("start").returncode == 0
    node.write_cluster(resource_state="Started")
    node.stop(signal.SIGKILL)
    assert node.run_action("monitor", **RECURRING_MONITOR).returncode == 0
    node.start()
    assert node.run_action("monitor", **RECURRING_MONITOR).returncode == 0
    assert node.run_action("monitor").returncode == 0


@pytest.mark.parametrize("can_create_flag", [True, False])
def test_resource_stays_stopped_when_agent_missed_the_stop(
    node: FakeNode, state_file: Path, *, can_create_flag: bool
) -> None:
    state_file.mkdir()
    start_agent_and_resource(node)
    if can_create_flag:
        node.socket.rename(node.folder / "hidden.sock")
        assert node.run_action("stop").returncode == 0
        (node.folder / "hidden.sock").rename(node.socket)
    else:
        node.stop(signal.SIGKILL)
        (node.socket.parent / "released.eip").mkdir()
        assert node.run_action("stop").returncode == 0
        node.start()
    assert node.run_action("monitor").returncode == 7
