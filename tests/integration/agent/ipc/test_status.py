"""`eip-agent status` and the log of a real daemon."""

from __future__ import annotations

import json
import os
import signal
import subprocess

import pytest
from eip_contract.state_item import TABLE_VERSION

from tests.support.agent.fake_node import ME, PUBLIC_IP, FakeNode, wait_until
from tests.support.agent.hostile import build_response


def wait_for_status(node: FakeNode, text: str, exit_status: int) -> str:
    """Wait until `status` prints a text and ends with an exit status, and return its output."""
    results: list[subprocess.CompletedProcess[str]] = []

    def is_expected() -> bool:
        results.append(node.run_command("status"))
        return text in results[-1].stdout and results[-1].returncode == exit_status

    wait_until(is_expected, f"the status shows {text}", 60)
    return results[-1].stdout


def start_with_fast_heartbeats(node: FakeNode) -> None:
    """Start the daemon, which writes its status after each report."""
    node.set_constant("rules.report.STEADY_SECONDS", 0.5)
    node.set_constant("rules.pending.STARTUP_SECONDS", 1)
    node.start()


def test_healthy_node_shows_its_service_and_the_ip_as_text_and_json(node: FakeNode) -> None:
    node.run_service_on("n1")
    start_with_fast_heartbeats(node)
    output = wait_for_status(node, f"{PUBLIC_IP} is assigned to n1", 0)
    assert "Node n1 of cluster classic: online" in output
    document = json.loads(node.run_command("status", "--json").stdout)
    resource = document["resources"]["eip"]
    assert (document["instance_id"], document["node"]) == (ME, "n1")
    assert (resource["service_state"], resource["active_node"]) == ("running", "n1")


def test_first_status_after_a_start_has_no_false_problem(node: FakeNode) -> None:
    node.start()
    result = node.run_command("status")
    assert (result.returncode, "is assigned to n2" in result.stdout) == (0, True), result.stdout
    assert "Still waiting" not in result.stdout


@pytest.mark.slow
def test_agent_that_never_ran_or_was_killed_is_not_running(node: FakeNode) -> None:
    assert node.run_command("status").returncode == os.EX_UNAVAILABLE
    start_with_fast_heartbeats(node)
    wait_for_status(node, "is assigned to n2", 0)
    node.stop(signal.SIGKILL)
    text, as_json = node.run_command("status"), node.run_command("status", "--json")
    assert (text.returncode, as_json.returncode) == (os.EX_UNAVAILABLE, os.EX_UNAVAILABLE)
    assert text.stdout == "The agent is not running. Run: systemctl status eip-agent\n"
    assert json.loads(as_json.stdout) == {"error": text.stdout.strip()}


@pytest.mark.slow
def test_frozen_agent_is_not_shown_as_healthy(node: FakeNode) -> None:
    start_with_fast_heartbeats(node)
    wait_for_status(node, "is assigned to n2", 0)
    assert node.process
    node.process.send_signal(signal.SIGSTOP)
    node.set_constant("ipc.status_reader._MAX_AGE_SECONDS", 1)
    wait_for_status(node, "The agent is not running", os.EX_UNAVAILABLE)


@pytest.mark.slow
def test_untagged_instance_is_a_problem(node: FakeNode) -> None:
    node.region.untagged = True
    start_with_fast_heartbeats(node)
    output = wait_for_status(node, "was last assigned by the arbiter to n2", 1)
    assert "Problem: the arbiter has not confirmed a report from this instance" in output


@pytest.mark.slow
def test_reports_that_the_arbiter_stops_processing_are_a_problem(node: FakeNode) -> None:
    start_with_fast_heartbeats(node)
    wait_for_status(node, "is assigned to n2", 0)
    node.region.processes_reports = False
    wait_for_status(node, "Problem: the arbiter has confirmed no report for", 1)


@pytest.mark.slow
def test_state_with_another_schema_version_is_an_error_in_log_and_status(node: FakeNode) -> None:
    node.region.schema_version = TABLE_VERSION + 1
    start_with_fast_heartbeats(node)
    error = f"has schema version {TABLE_VERSION + 1}, but version {TABLE_VERSION} is required"
    assert "The IP's location is unknown" in wait_for_status(node, error, 1)
    node.wait_for_log(error)


@pytest.mark.slow
def test_error_from_aws_cannot_control_the_terminal_or_forge_a_log_line(node: FakeNode) -> None:
    error = json.dumps({"__type": "Denied", "message": "\x1b[2J\n<3>forged"}).encode()
    node.region.behavior = "throttle"
    node.region.rewrite_response = lambda status, body: iter(
        [build_response(status, error if b"Throttling" in body else body)]
    )
    node.extra_environment["JOURNAL_STREAM"] = "8:1"
    start_with_fast_heartbeats(node)
    output = wait_for_status(node, "forged", 1)
    assert "\x1b" not in output + node.log()
    assert "\n<3>forged" not in output
    assert "<4>Task failed" in node.log()
    for line in node.log().splitlines():
        assert line.startswith("<4>" if "Task failed" in line else "<6>"), line
