"""Tests that the documented commands, options and exit codes match the CLI."""

from __future__ import annotations

import re
import shlex
from pathlib import Path

import click
import pytest
from eip_arbiter_cli.client import EXIT_CODE_DESCRIPTIONS
from eip_arbiter_cli.commands import cli

DOCS = Path(__file__).parents[3] / "docs"
PAGE = (DOCS / "command.md").read_text()
_COMMAND = re.compile(r"eip-arbiter ((?:[a-z]|-(?=\w))[^`\n|)]*)")
REFERENCE_COMMANDS = [example.rstrip() for example in _COMMAND.findall(PAGE)]
GUIDE_COMMANDS = [
    example.rstrip()
    for page in ("getting-started.md", "migration.md", "runbook.md")
    for example in _COMMAND.findall((DOCS / page).read_text())
]


def test_documented_exit_codes_match_the_help() -> None:
    table = dict(re.findall(r"^\| (\d+) \| (.+) \|$", PAGE, re.MULTILINE))
    assert table == {
        str(status.value): description for status, description in EXIT_CODE_DESCRIPTIONS.items()
    }


def test_every_command_is_documented() -> None:
    assert {shlex.split(command_line)[0] for command_line in REFERENCE_COMMANDS} >= set(
        cli.commands
    )


@pytest.mark.parametrize("command_line", sorted({*REFERENCE_COMMANDS, *GUIDE_COMMANDS}))
def test_documented_command_line_parses(command_line: str) -> None:
    name, *arguments = shlex.split(command_line)
    if name in cli.commands:
        cli.commands[name].make_context(name, arguments, parent=click.Context(cli))
