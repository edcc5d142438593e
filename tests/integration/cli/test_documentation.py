"""Tests that the CLI accepts the command lines in the guides."""

from __future__ import annotations

import re
import shlex
from pathlib import Path

import click
import pytest
from eip_arbiter_cli.commands import cli

DOCS = Path(__file__).parents[3] / "docs"
_COMMAND = re.compile(r"eip-arbiter ((?:[a-z]|-(?=\w))[^`\n|&)]*)")
GUIDE_COMMANDS = {
    example.rstrip()
    for page in ("getting-started.md", "leave.md", "operations.md", "runbook.md")
    for example in _COMMAND.findall((DOCS / page).read_text().replace("\\\n", " "))
}


@pytest.mark.parametrize("command_line", sorted(GUIDE_COMMANDS))
def test_documented_command_line_parses(command_line: str) -> None:
    name, *arguments = shlex.split(command_line)
    if name in cli.commands:
        cli.commands[name].make_context(name, arguments, parent=click.Context(cli))
