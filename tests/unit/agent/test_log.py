"""Tests for the daemon's log: levels, journald priorities and line format."""

from __future__ import annotations

import ast
import json
import logging
import os
import subprocess
import sys
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
from eip_agent import log
from eip_agent.config import SettingsError, load_settings
from eip_agent.log import NOTICE, PACKAGE_LOGGER, configure_logging, log_crash, logger
from eip_agent.system import run_command

Capture = pytest.CaptureFixture[str]
LEVELS = (logging.DEBUG, logging.INFO, NOTICE, logging.WARNING, logging.ERROR, logging.CRITICAL)


@pytest.fixture(autouse=True)
def restore_logger() -> Iterator[None]:
    level, handlers = PACKAGE_LOGGER.level, PACKAGE_LOGGER.handlers
    yield
    PACKAGE_LOGGER.setLevel(level)
    PACKAGE_LOGGER.handlers = handlers


def start_logging(level: str) -> None:
    """Configure the log, and ignore threads that earlier tests left running."""
    configure_logging(level)
    thread = threading.get_ident()
    PACKAGE_LOGGER.handlers[0].addFilter(lambda record: record.thread == thread)


def connect_journal(monkeypatch: pytest.MonkeyPatch) -> None:
    stdout = os.fstat(1)
    monkeypatch.setenv("JOURNAL_STREAM", f"{stdout.st_dev}:{stdout.st_ino}")


@pytest.mark.parametrize(
    ("setting", "priorities"),
    [("debug", "765432"), ("info", "65432"), ("warning", "432"), ("error", "32")],
)
def test_log_level_selects_the_priorities_in_the_journal(
    setting: str, priorities: str, capsys: Capture, monkeypatch: pytest.MonkeyPatch
) -> None:
    connect_journal(monkeypatch)
    start_logging(setting)
    for level in LEVELS:
        logger.log(level, "Test", count=0, empty="", missing=None)
    assert capsys.readouterr().out.splitlines() == [f"<{p}>Test  count=0" for p in priorities]


@pytest.mark.parametrize("value", ["verbose", "INFO", ""])
def test_log_level_defaults_to_info_and_rejects_unknown_values(tmp_path: Path, value: str) -> None:
    path = tmp_path / "eip-agent.conf"
    path.write_text("[agent]\ncluster_id = web\nbus = bus\ntable = table\nnode_name = n1\n")
    assert load_settings(str(path), {}).log_level == "info"
    with pytest.raises(SettingsError, match=r"log_level.*debug, info, warning, error"):
        load_settings(str(path), {"EIP_AGENT_LOG_LEVEL": value})


@pytest.mark.parametrize(
    "text", ["a\n<0>b", "a\r", "\0", "\x1b[2J", "\u2028", "\udc80", '"', "%s a=b"]
)
def test_untrusted_text_stays_in_one_field(text: str, capsys: Capture) -> None:
    start_logging("info")
    logger.info("Test", reason=text)
    (line,) = capsys.readouterr().out.splitlines()
    assert line.isprintable()
    assert json.loads(line.removeprefix("Test  reason=")) == text


def test_long_value_is_truncated_below_the_line_limit_of_journald(capsys: Capture) -> None:
    start_logging("info")
    logger.info("Test", reason="\U0001f600" * 100_000)
    assert 0 < len(capsys.readouterr().out) < 48 * 1024


def test_every_line_of_a_crash_is_critical(
    capsys: Capture, monkeypatch: pytest.MonkeyPatch
) -> None:
    connect_journal(monkeypatch)
    start_logging("error")
    with pytest.raises(ValueError, match="first") as caught:
        raise ValueError("first\n<7>second")
    log_crash(caught.value)
    first, *rest = capsys.readouterr().out.splitlines()
    assert first.startswith("<2>Exiting after an internal error")
    assert all(line.startswith("<2>Traceback") for line in rest)
    assert any("test_log.py" in line for line in rest)


def test_debug_log_omits_arguments_and_output_of_commands(capsys: Capture) -> None:
    start_logging("debug")
    run_command(["echo", "secret"], 30, {"TOKEN": "secret"})
    output = capsys.readouterr().out
    assert "Command exited  command=echo  exit_code=0" in output
    assert "secret" not in output


def test_nothing_is_printed_unless_logging_is_configured() -> None:
    code = "import eip_agent.__main__, eip_agent.log; eip_agent.log.logger.critical('Test')"
    environment = {"PYTHONPATH": os.pathsep.join(sys.path)}
    result = subprocess.run(
        [sys.executable, "-c", code], env=environment, capture_output=True, check=True
    )
    assert result.stdout + result.stderr == b""


def test_all_messages_and_operation_names_are_string_literals() -> None:
    positions = {f"logger.{name}": 0 for name in ("debug", "info", "warning", "error", "critical")}
    positions |= {"logger.log": 1, "CallStatus": 0, "Task": 0, "contain_errors": 1}
    messages = [
        node.args[positions[name]]
        for path in Path(log.__file__).parent.rglob("*.py")
        if path.name != "task.py"  # It only passes on the names that its callers provide.
        for node in ast.walk(ast.parse(path.read_text()))
        if isinstance(node, ast.Call) and (name := ast.unparse(node.func)) in positions
    ]
    assert len(messages) > 40
    for message in messages:
        choices = [message.body, message.orelse] if isinstance(message, ast.IfExp) else [message]
        assert all(isinstance(choice, ast.Constant) for choice in choices), ast.unparse(message)
