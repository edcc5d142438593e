"""The doctor as a command: its page, its exit status, and a run beside a real agent."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from dataclasses import asdict
from pathlib import Path

import pytest
from eip_agent.tools.doctor.findings import exit_status, failure, note, ok, warning
from eip_agent.tools.doctor.main import format_report
from eip_arbiter.health.models import AlertState, CheckResult, Problem
from needs import needed
from support.agent.doctor_samples import SAMPLES
from support.agent.fake_node import PEER, FakeNode

pytestmark = pytest.mark.long


def test_the_exit_status_is_that_of_the_worst_finding() -> None:
    good, worth = ok("a", "b"), note("a", "b")
    warned, failed = warning("a", "b", "c"), failure("a", "b", "c")
    assert exit_status([]) == exit_status([good, worth]) == 0
    assert exit_status([good, warned]) == 2
    assert exit_status([warned, failed, good]) == 1


def test_report_lists_failures_first_and_hides_passed_checks() -> None:
    findings = [
        ok("A long name", "passed"),
        note("A", "unusual"),
        warning("B", "slow", "Run: tune"),
        failure("CD", "broken", "Run: repair"),
    ]
    assert format_report(findings, verbose=False, use_color=False).splitlines() == [
        "failure  CD  broken",
        "             Run: repair",
        "warning  B   slow",
        "             Run: tune",
        "note     A   unusual",
        "",
        "This node is not ready for a failover. Failures: 1, warnings: 1, passed: 1.",
    ]


def test_report_is_only_a_summary_when_all_checks_pass() -> None:
    report = format_report([ok("A", "passed")], verbose=False, use_color=False)
    assert report == "This node is set up for a failover. Failures: 0, warnings: 0, passed: 1.\n"


def test_verbose_report_lists_passed_checks_last() -> None:
    findings = [ok("A", "passed"), warning("B", "slow", "Run: tune")]
    lines = format_report(findings, verbose=True, use_color=False).splitlines()
    assert lines[2] == "ok       A  passed"
    assert "review the warnings" in lines[-1]


def test_report_colors_the_level_and_replaces_other_control_characters() -> None:
    report = format_report([failure("A", "x\x1b[2J", "y\x1b[2J")], verbose=False, use_color=True)
    assert report.startswith("\x1b[31mfailure\x1b[0m  A  x?[2J\n            y?[2J\n")


def test_passed_checks_are_printed_only_with_verbose(node: FakeNode) -> None:
    assert "\nok  " not in examined(node).stdout
    assert "\nok  " in examined(node, "--verbose").stdout


def examined(node: FakeNode, *options: str, **more: object) -> subprocess.CompletedProcess[str]:
    """Runs the doctor with this folder's programs in front of the machine's own.

    Pacemaker's tools are the real ones, and read a CIB from a file.
    """
    needed("crm_simulate", there=shutil.which("crm_simulate") is not None)
    commands = node.folder / "doctor-bin"  # The running agent keeps its own fake commands.
    commands.mkdir(exist_ok=True)
    for name, sample in (
        ("corosync-cmapctl", "cmapctl.txt"),
        ("corosync", "corosync_version.txt"),
    ):
        program(commands / name, f"cat {SAMPLES / sample}")
    program(commands / "systemctl", "echo enabled")
    program(
        commands / "crm_mon",
        f'case "$1" in --version) exec cat {SAMPLES}/crm_mon_version.txt;; esac\n'
        f'exec {shutil.which("crm_mon")} "$@"',
    )
    program(commands / "crm_node", "echo n1")
    program(commands / "corosync-quorumtool", f"cat {SAMPLES}/quorumtool.txt")
    node.write_config(**more)
    path = f"{commands}{os.pathsep}{os.environ['PATH']}"
    return subprocess.run(
        [sys.executable, "-m", "eip_agent", "doctor", "--config", node.config, *options],
        env=node.environment() | {"PATH": path, "CIB_file": str(SAMPLES / "cib.xml")},
        capture_output=True,
        text=True,
        check=False,
        timeout=60,
    )


def program(path: Path, text: str) -> None:
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)


def levels(done: subprocess.CompletedProcess[str]) -> dict[str, str]:
    """Level by check, the worst where a check has several findings."""
    order = ("ok", "note", "warning", "failure")
    found: dict[str, str] = {}
    for finding in json.loads(done.stdout)["findings"]:
        before = found.get(finding["check"], "ok")
        found[finding["check"]] = max(before, finding["level"], key=order.index)
    return found


def test_the_doctor_with_an_agent_that_runs(node: FakeNode) -> None:
    node.region.holder = PEER
    node.start()
    done = examined(node, "--json")
    found = levels(done)
    # The socket of a test's agent belongs to the group of whoever runs the tests.
    found.pop("Socket", None)
    assert {check: level for check, level in found.items() if level not in ("ok", "note")} == {}
    assert done.returncode == (2 if json.loads(done.stdout)["verdict"] == "warning" else 0)
    for check in ("Clock", "Table", "Control plane", "Address", "Way to AWS", "Publishing"):
        assert check in found, check


def test_the_doctor_begins_with_the_arbiters_list_of_problems(node: FakeNode) -> None:
    """Without what is over, and without what only follows from another problem."""
    command = "eip-arbiter failover web --force"
    down = Problem(
        "web", "eip", "down", "critical", "DOWN: web.", "n2 is\x1b[2J off.", command=command
    )
    episodes = {
        "now": AlertState(down),
        "over": AlertState(Problem("web", "", "paused", "info", "It is paused."), cleared_at_ms=1),
        "follows": AlertState(
            Problem("web", PEER, "node", "warning", "n2 is off.", cause=down.key)
        ),
    }
    node.region.findings_json = json.dumps(asdict(CheckResult(alerts=episodes)))
    lines = [" ".join(line.split()) for line in examined(node).stdout.splitlines()]
    notes = [line for line in lines if line.startswith("note ")]
    assert notes[0] == "note Cluster DOWN: web. n2 is?[2J off."
    assert lines[lines.index(notes[0]) + 1] == command
    assert not any(line.startswith("note Cluster") for line in notes[1:])


def test_a_list_of_problems_that_cannot_be_read_breaks_no_failover(node: FakeNode) -> None:
    node.region.findings_json = '{"alerts": {"key": 1}}'
    found = levels(examined(node, "--json"))
    assert (found["Cluster"], found["Table"], found["Address"]) == ("note", "ok", "ok")


def test_the_doctor_without_an_agent_says_so_on_a_page(node: FakeNode) -> None:
    done = examined(node)
    assert done.returncode == 1
    assert "failure  Agent" in done.stdout
    assert "systemctl enable --now eip-agent" in done.stdout
    assert "\x1b" not in done.stdout, "no colours but on a terminal"


def test_the_doctor_says_where_the_way_to_aws_ends(node: FakeNode) -> None:
    done = examined(node, "--json", endpoint_url="http://127.0.0.1:1")
    assert levels(done)["EventBridge endpoint"] == "failure"
    assert levels(done)["DynamoDB endpoint"] == "failure"
    node.region.metadata_up = False
    assert levels(examined(node, "--json"))["Metadata service"] == "failure"


def test_the_doctor_reads_wrong_settings_as_a_finding(node: FakeNode) -> None:
    done = examined(node, "--json", report_seconds="x")
    assert done.returncode == 1
    assert levels(done)["Settings"] == "failure"
    assert levels(done)["Corosync token"] == "ok"


def test_a_running_agent_carries_no_doctor_along() -> None:
    code = "import sys, eip_agent.__main__; print('eip_agent.tools' in sys.modules)"
    environment = {"PYTHONPATH": os.pathsep.join(sys.path)}
    done = subprocess.run(
        [sys.executable, "-c", code], env=environment, capture_output=True, check=True, text=True
    )
    assert done.stdout == "False\n"
