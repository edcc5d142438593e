"""Tests the status file and the output of `eip-agent status`."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path

import pytest
from eip_agent.cluster import ClusterError, Mode
from eip_agent.daemon.status_writer import read_last_modes, write_startup_status, write_status
from eip_agent.ipc.status_reader import print_status
from eip_agent.rules.snapshot import Task

from tests.unit.agent.harness import IP, Node

NOT_RUNNING = "The agent is not running. Run: systemctl status eip-agent\n"


@pytest.fixture
def node(tmp_path: Path) -> Node:
    node = Node("n1", run_dir=str(tmp_path)).run(1)
    write_status(node.snapshot)
    return node


def test_healthy_node_shows_its_service_and_ip(
    node: Node, capsys: pytest.CaptureFixture[str]
) -> None:
    assert print_status(node.settings, as_json=False) == 0
    assert capsys.readouterr().out.splitlines() == [
        "Node n1 of cluster web: online",
        f"eip: the service's state on this node is running. {IP} is assigned to n1.",
        "  This node is not moving the IP itself, because the fallback is disabled.",
    ]
    assert print_status(node.settings, as_json=True) == 0
    assert json.loads(capsys.readouterr().out)["resources"]["eip"]["active_node"] == "n1"


PROBLEMS: dict[str, Callable[[Node], object]] = {
    "n2 is unreachable": Node.lose,
    "this node has not joined the cluster": lambda node: node.set_cluster(state="offline"),
    "the arbiter has confirmed no report for": lambda node: setattr(node, "is_arbiter_down", True),
    "app has failed on this node": lambda node: node.place(app="failed", n1="started"),
    "no bundles": lambda node: node.set_service(error="no bundles"),
    "cluster: a  [2Jb": lambda node: node.errors.update(
        {Task.CLUSTER: ClusterError("a\n\x1b[2Jb")}
    ),
    "the arbiter knows no floating IP that follows eip": lambda node: node.set_arbiter_state(
        addresses={}
    ),
}


@pytest.mark.parametrize("problem", PROBLEMS)
def test_problem_is_printed_and_sets_the_exit_status(
    node: Node, problem: str, capsys: pytest.CaptureFixture[str]
) -> None:
    PROBLEMS[problem](node)
    write_status(node.run(20).snapshot)
    assert print_status(node.settings, as_json=False) == 1
    output = capsys.readouterr().out
    assert f"Problem: {problem}" in output
    assert output.endswith("Run: eip-agent doctor\n")


@pytest.mark.parametrize("fields", [{"pid": 2**22 + 1}, {"written_at": -60}, {"pid": "1/../1"}])
def test_file_of_a_dead_or_hung_agent_is_not_shown(
    node: Node, tmp_path: Path, fields: dict[str, object], capsys: pytest.CaptureFixture[str]
) -> None:
    path = tmp_path / "status.json"
    path.write_text(json.dumps(json.loads(path.read_text()) | fields))
    assert print_status(node.settings, as_json=False) == 69
    assert capsys.readouterr().out == NOT_RUNNING


@pytest.mark.parametrize("text", ["", "[]", "null", '{"modes": {"eip": "other"}}'])
def test_damaged_file_is_ignored(
    node: Node, tmp_path: Path, text: str, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "status.json").write_text(text)
    assert (print_status(node.settings, as_json=False), read_last_modes(node.settings)) == (69, {})
    assert capsys.readouterr().out == NOT_RUNNING


def test_modes_survive_a_restart_that_waits_for_the_metadata_service(
    node: Node, capsys: pytest.CaptureFixture[str]
) -> None:
    write_startup_status(node.settings, "no identity")
    assert read_last_modes(node.settings) == {"eip": Mode.MANAGED}
    assert print_status(node.settings, as_json=False) == 1
    assert "Problem: no identity" in capsys.readouterr().out


def test_directory_that_is_not_writable_does_not_stop_the_agent(tmp_path: Path) -> None:
    node = Node(run_dir=str(tmp_path / "missing")).run(1)
    write_status(node.snapshot)
    assert print_status(node.settings, as_json=True) == 69
