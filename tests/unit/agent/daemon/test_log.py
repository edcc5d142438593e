"""Tests the daemon's log."""

from __future__ import annotations

import pytest
from eip_agent.aws.http import AwsError
from eip_agent.daemon.log import WARNING, log
from eip_agent.rules.snapshot import Task

from tests.unit.agent.harness import Node


def test_untrusted_value_cannot_forge_a_line(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("JOURNAL_STREAM", "1:2")
    log(WARNING, "Task failed", reason="a\n<3>b\x1b")
    assert capsys.readouterr().err == '<4>Task failed  reason="a\\n<3>b\\u001b"\n'


@pytest.mark.slow
def test_steady_state_logs_nothing(capsys: pytest.CaptureFixture[str]) -> None:
    node = Node("n1").run(30)
    capsys.readouterr()
    node.run(400)
    assert capsys.readouterr().err == ""


def test_outage_and_recovery_are_logged_once_although_the_error_varies(
    capsys: pytest.CaptureFixture[str],
) -> None:
    node = Node()
    for kind in ("timeout", "dns", "timeout"):
        node.errors[Task.DYNAMODB] = AwsError(kind, "no response")
        node.run(20)
    node.errors.clear()
    node.run(20)
    lines = [line for line in capsys.readouterr().err.splitlines() if "dynamodb" in line]
    assert lines == [
        'Task failed  task="dynamodb"  reason="timeout: no response"',
        'Task recovered  task="dynamodb"',
    ]


def test_defect_in_a_task_is_logged_with_its_traceback_and_stops_no_report(
    capsys: pytest.CaptureFixture[str],
) -> None:
    node = Node()
    node.errors[Task.SCHEDULER] = KeyError("a defect")
    assert node.run(60).snapshot.is_arbiter_state_current
    assert capsys.readouterr().err.count('reason="Traceback') == 1
