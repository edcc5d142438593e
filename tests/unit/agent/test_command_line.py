"""Tests for the subcommands, options and help of `eip-agent`."""

from __future__ import annotations

import os
import re
import shlex
import subprocess
import sys
from pathlib import Path
from unittest import mock

import pytest
from eip_agent.__main__ import build_parser, main
from eip_agent.config import DEFAULT_PATH, Settings

# Read from the help, so that the tests cover a new subcommand automatically.
COMMANDS = re.findall(r"^ {4}([a-z-]+)", build_parser().format_help(), re.MULTILINE)


@pytest.fixture(autouse=True)
def restore_path(monkeypatch: pytest.MonkeyPatch) -> None:
    """Undo the change that `main` makes to PATH."""
    monkeypatch.setenv("PATH", os.environ["PATH"])


def read_help(command: str, capsys: pytest.CaptureFixture[str]) -> str:
    with pytest.raises(SystemExit) as caught:
        main([command, "--help"])
    assert caught.value.code == 0
    return capsys.readouterr().out


def test_main_help_lists_the_subcommands() -> None:
    assert set(COMMANDS) >= {"run", "setup", "status", "doctor", "break-glass"}


@pytest.mark.parametrize("command", COMMANDS)
def test_subcommand_help_has_valid_examples(
    command: str, capsys: pytest.CaptureFixture[str]
) -> None:
    examples = read_help(command, capsys).partition("examples:\n")[2].splitlines()
    assert examples
    for example in examples:
        arguments = build_parser().parse_args(shlex.split(example)[1:])
        assert arguments.command == command
        assert callable(arguments.handler)


@pytest.mark.parametrize("command", COMMANDS)
def test_every_subcommand_accepts_a_configuration_file(command: str) -> None:
    argv = [command, "eip", "--keep=n2"] if command == "stop-duplicates" else [command]
    assert build_parser().parse_args(argv).config == DEFAULT_PATH
    assert build_parser().parse_args([*argv, "--config", "other.conf"]).config == "other.conf"


@pytest.mark.parametrize(
    "command_line",
    [
        "",
        "unknown",
        "run --json",
        "status --yes",
        "status --moved",
        "status --verbose",
        "doctor --dry-run",
        "break-glass --leave",
        "break-glass --json --moved",
        "setup --json",
        "setup --l --y",
        "--ver",
        "setup --with web --leave",
        "setup --leave unknown",
        "setup --option nic",
    ],
)
def test_invalid_command_line_is_a_usage_error(
    command_line: str, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit) as caught:
        build_parser().parse_args(command_line.split())
    assert caught.value.code == 2
    assert capsys.readouterr().err.startswith("usage: eip-agent")


@pytest.mark.parametrize(
    ("options", "name", "value"),
    [
        ("", "leave", None),
        ("--leave --yes", "leave", ""),
        ("--with web", "service", "web"),
        ("--option nic=eth0 --option=a=b=c", "option", [("nic", "eth0"), ("a", "b=c")]),
    ],
)
def test_setup_options_are_parsed(options: str, name: str, value: object) -> None:
    arguments = build_parser().parse_args(["setup", *options.split()])
    assert getattr(arguments, name) == value


@pytest.mark.parametrize(
    ("options", "exit_status", "runs_doctor"),
    [
        ("", 0, True),
        ("", 75, False),
        ("--leave", 0, False),
    ],
)
def test_setup_runs_the_doctor_unless_it_failed_or_removed_something(
    options: str, exit_status: int, *, runs_doctor: bool
) -> None:
    with (
        mock.patch("eip_agent.__main__.load_settings"),
        mock.patch("eip_agent.tools.setup.main.run_setup", autospec=True, return_value=exit_status),
        mock.patch("eip_agent.tools.doctor.main.run_doctor", autospec=True) as run_doctor,
    ):
        assert main(["setup", *options.split()]) == exit_status
    assert run_doctor.called is runs_doctor


def test_doctor_receives_its_options_and_sets_the_exit_status() -> None:
    with mock.patch("eip_agent.tools.doctor.main.run_doctor", autospec=True) as run_doctor:
        run_doctor.return_value = 1
        assert main(["doctor", "--verbose", "--config", "missing.conf"]) == 1
    run_doctor.assert_called_once_with("missing.conf", mock.ANY, as_json=False, verbose=True)


@pytest.mark.parametrize("command", ["setup", "status", "break-glass"])
def test_missing_configuration_file_exits_with_78(
    command: str, tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    assert main([command, "--config", str(tmp_path / "missing.conf")]) == 78
    assert "missing.conf" in capfd.readouterr().err


def test_status_without_an_agent_suggests_a_command(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    settings = Settings(socket=str(tmp_path / "missing.sock"))
    with mock.patch("eip_agent.__main__.load_settings", return_value=settings):
        assert main(["status"]) == 69
    assert capsys.readouterr().err.endswith("Run: systemctl status eip-agent\n")


def test_run_does_not_import_the_tools() -> None:
    code = (
        "import sys, eip_agent.__main__ as cli, eip_agent.config as config\n"
        "cli.load_settings = lambda *_: config.Settings()\n"
        "cli.daemon.run = lambda _: print('eip_agent.tools' in sys.modules)\n"
        "cli.main(['run'])"
    )
    environment = {"PYTHONPATH": os.pathsep.join(sys.path)}
    output = subprocess.check_output([sys.executable, "-c", code], env=environment, text=True)
    assert output == "False\n"
