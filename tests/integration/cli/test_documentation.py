"""Tests that the CLI accepts the command lines in the guides."""

from __future__ import annotations

import re
import shlex
from pathlib import Path

import click
import pytest
from eip_arbiter_cli.commands import cli

DOCS = Path(__file__).parents[3] / "docs"
_COMMAND = re.compile(r"(?m)(?:^ *(?:\$ )?|`)eip-arbiter ([a-z][^`\n|&)]*)")
GUIDE_COMMANDS = {
    example.rstrip()
    for page in (DOCS.parent / "README.md", *DOCS.glob("*.md"))
    for example in _COMMAND.findall(page.read_text().replace("\\\n", " "))
}


@pytest.mark.parametrize("command_line", sorted(GUIDE_COMMANDS))
def test_documented_command_line_parses(command_line: str) -> None:
    name, *arguments = shlex.split(command_line)
    assert name in cli.commands
    if arguments:  # Without arguments, the text only names the command.
        cli.commands[name].make_context(name, arguments, parent=click.Context(cli))


def test_command_lines_are_found_in_blocks_and_in_text() -> None:
    assert {"status web --wait 600", "cancel web"} <= GUIDE_COMMANDS
