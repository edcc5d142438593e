"""The `eip-agent doctor` command, with Pacemaker's real tools and fake AWS services."""

from __future__ import annotations

import json
import os
import shlex
import shutil
import subprocess
import sys
from dataclasses import asdict
from pathlib import Path

from eip_arbiter.health.models import AlertState, CheckResult, Problem

from tests.support.agent.doctor_samples import SAMPLES
from tests.support.agent.fake_node import PEER, FakeNode


def run_doctor(
    node: FakeNode, *options: str, **settings: object
) -> subprocess.CompletedProcess[str]:
    """Run `eip-agent doctor` as a subprocess.

    Pacemaker's tools are real and read a sample CIB. Corosync's tools and systemctl are fakes.
    """
    commands = node.folder / "doctor-bin"  # The running agent keeps its own fake commands.
    commands.mkdir(exist_ok=True)
    for name, sample in (
        ("corosync-cmapctl", "cmapctl.txt"),
        ("corosync", "corosync_version.txt"),
    ):
        write_script(commands / name, f"cat {shlex.quote(str(SAMPLES / sample))}")
    write_script(commands / "systemctl", "echo enabled")
    write_script(
        commands / "crm_mon",
        f'case "$1" in --version) exec cat {shlex.quote(str(SAMPLES))}/crm_mon_version.txt;; esac\n'
        f'exec {shutil.which("crm_mon")} "$@"',
    )
    write_script(commands / "crm_node", "echo n1")
    write_script(
        commands / "corosync-quorumtool", f"cat {shlex.quote(str(SAMPLES))}/quorumtool.txt"
    )
    node.write_config(**settings)
    path = f"{commands}{os.pathsep}{os.environ['PATH']}"
    return subprocess.run(
        [sys.executable, "-m", "eip_agent", "doctor", "--config", node.config, *options],
        env=node.environment() | {"PATH": path, "CIB_file": str(SAMPLES / "cib.xml")},
        capture_output=True,
        text=True,
        check=False,
        timeout=60,
    )


def write_script(path: Path, text: str) -> None:
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)


def parse_levels(result: subprocess.CompletedProcess[str]) -> dict[str, str]:
    """Return the most severe level of each check in the JSON output."""
    order = ("ok", "note", "warning", "failure")
    levels: dict[str, str] = {}
    for finding in json.loads(result.stdout)["findings"]:
        before = levels.get(finding["check"], "ok")
        levels[finding["check"]] = max(before, finding["level"], key=order.index)
    return levels


def test_passed_checks_are_printed_with_verbose(node: FakeNode) -> None:
    assert "\nok  " in run_doctor(node, "--verbose").stdout


def test_all_checks_pass_on_a_healthy_node(node: FakeNode) -> None:
    node.write_cluster(peer_runs=True)
    node.region.holder = PEER
    node.start()
    result = run_doctor(node, "--json")
    levels = parse_levels(result)
    # In tests, the agent's socket has the test user's group instead of haclient.
    levels.pop("Socket", None)
    assert {check: level for check, level in levels.items() if level not in ("ok", "note")} == {}
    assert result.returncode == (2 if json.loads(result.stdout)["result"] == "warning" else 0)
    for check in ("Clock", "Table", "Arbiter", "Address", "Route to AWS", "Publishing"):
        assert check in levels, check


def test_open_cluster_problems_are_the_first_notes(node: FakeNode) -> None:
    """Cleared problems and consequences of another problem are omitted."""
    command = "eip-arbiter failover web --force"
    down = Problem(
        "web", "eip", "down", "critical", "DOWN: web.", "n2 is\x1b[2J off.", command=command
    )
    alerts = {
        "open": AlertState(down),
        "seen locally": AlertState(Problem("web", "", "maintenance", "warning", "Maintenance.")),
        "cleared": AlertState(
            Problem("web", "", "tags", "info", "A tag is invalid."), cleared_at_ms=1
        ),
        "consequence": AlertState(
            Problem("web", PEER, "node", "warning", "n2 is off.", cause=down.key)
        ),
    }
    node.region.findings_json = json.dumps(asdict(CheckResult(alerts=alerts)))
    lines = [" ".join(line.split()) for line in run_doctor(node).stdout.splitlines()]
    notes = [line for line in lines if line.startswith("note ")]
    assert notes[0] == "note Cluster DOWN: web. n2 is?[2J off."
    assert lines[lines.index(notes[0]) + 1] == f"Run: {command}"
    assert not any(line.startswith("note Cluster") for line in notes[1:])


def test_unreadable_problem_list_is_only_a_note(node: FakeNode) -> None:
    node.region.findings_json = '{"alerts": {"key": 1}}'
    levels = parse_levels(run_doctor(node, "--json"))
    assert (levels["Cluster"], levels["Table"], levels["Address"]) == ("note", "ok", "ok")


def test_doctor_fails_when_the_agent_is_not_running(node: FakeNode) -> None:
    result = run_doctor(node)
    assert result.returncode == 1
    assert "failure  Agent" in result.stdout
    assert "Run: systemctl enable --now eip-agent" in result.stdout
    assert "\x1b" not in result.stdout, "colors are used only on a terminal"
    assert "\nok  " not in result.stdout, "passed checks are printed only with --verbose"


def test_doctor_names_each_unreachable_endpoint(node: FakeNode) -> None:
    result = run_doctor(node, "--json", endpoint_url="http://127.0.0.1:1")
    assert parse_levels(result)["EventBridge endpoint"] == "failure"
    assert parse_levels(result)["DynamoDB endpoint"] == "failure"
    node.region.metadata_up = False
    assert parse_levels(run_doctor(node, "--json"))["Metadata service"] == "failure"


def test_invalid_settings_are_a_failure_and_local_checks_still_run(node: FakeNode) -> None:
    result = run_doctor(node, "--json", endpoints="x")
    assert result.returncode == 1
    assert parse_levels(result)["Settings"] == "failure"
    assert parse_levels(result)["Corosync token"] == "ok"
