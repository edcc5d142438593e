"""Pacemaker's alert agent makes the daemon poll, and it never blocks or fails."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest
from eip_agent.cluster import Event
from eip_agent.config import Settings
from eip_agent.pacemaker.manager import ALERT_PIPE, PacemakerManager

from tests.support.agent.fake_node import ROOT, FakeNode

ALERT_AGENT = ROOT / "node_agent/alert/eip-agent-alert"


def run_alert_agent(**variables: object) -> None:
    """Run the script with `CRM_alert_*` variables, and assert that it succeeds silently."""
    environment = {f"CRM_alert_{name}": str(value) for name, value in variables.items()}
    result = subprocess.run(
        [ALERT_AGENT],
        env={"PATH": os.defpath, **environment},
        capture_output=True,
        check=False,
        timeout=30,
    )
    assert (result.returncode, result.stdout, result.stderr) == (0, b"", b"")


def start_without_regular_polls(node: FakeNode) -> None:
    for name in ("STEADY_SECONDS", "FAST_SECONDS"):
        node.set_constant(f"rules.schedule.{name}", 3600)
    node.start()


def test_alert_makes_the_daemon_poll(node: FakeNode) -> None:
    start_without_regular_polls(node)
    node.write_cluster(alert=False, resource_states={"n1": "started"})
    run_alert_agent(recipient=node.run_dir / "alerts")
    report = node.wait_for_report(lambda report: report.pending_claims, "the claim arrives")
    assert report.next_report_within_ms == 250


def test_link_that_goes_down_is_reported_without_an_alert(node: FakeNode) -> None:
    start_without_regular_polls(node)
    node.write_cluster(alert=False, unreachable=["n2"])
    report = node.wait_for_report(lambda report: report.suspects, "the suspicion arrives")
    assert list(report.suspects) == ["n2"]
    assert (report.members, report.next_report_within_ms) == (("n1", "n2"), 1000)


@pytest.mark.parametrize(
    ("task", "rc", "stopped"), [("stop", 0, {"nginx"}), ("stop", 1, set()), ("start", 0, set())]
)
def test_alert_names_a_resource_only_after_a_successful_stop(
    tmp_path: Path, task: str, rc: int, stopped: set[str]
) -> None:
    manager = PacemakerManager(Settings(run_dir=str(tmp_path)))
    run_alert_agent(recipient=tmp_path / ALERT_PIPE, task=task, rc=rc, rsc="nginx:1")
    assert manager.wait_for_event(0) == Event(frozenset(stopped))


@pytest.mark.parametrize("has_run", [False, True])
def test_alert_succeeds_without_a_daemon_and_creates_no_file(
    tmp_path: Path, *, has_run: bool
) -> None:
    pipe = tmp_path / "alerts"
    if has_run:
        os.mkfifo(pipe)
    run_alert_agent(recipient=pipe)
    assert list(tmp_path.iterdir()) == ([pipe] if has_run else [])


def test_alert_does_not_write_to_a_regular_file(tmp_path: Path) -> None:
    file = tmp_path / "file"
    file.write_text("content")
    run_alert_agent(recipient=file)
    assert file.read_text() == "content"


def test_alert_does_not_execute_its_variables(tmp_path: Path) -> None:
    marker_file = tmp_path / "trap"
    injection = f"$(touch {marker_file});`touch {marker_file}`'\"; touch {marker_file}; #"
    run_alert_agent(
        **dict.fromkeys(("recipient", "node", "desc", "rsc", "task", "kind"), injection)
    )
    assert not marker_file.exists()
