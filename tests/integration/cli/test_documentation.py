"""docs/command.md says what the command does: every command, every option, every exit status."""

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
TYPED = [found.rstrip() for found in _COMMAND.findall(PAGE)]
ELSEWHERE = [
    found.rstrip()
    for page in ("getting-started.md", "migration.md", "runbook.md")
    for found in _COMMAND.findall((DOCS / page).read_text())
]


def test_it_has_every_exit_status_in_the_words_of_the_help() -> None:
    table = dict(re.findall(r"^\| (\d+) \| (.+) \|$", PAGE, re.MULTILINE))
    assert table == {str(status.value): says for status, says in EXIT_CODE_DESCRIPTIONS.items()}


def test_it_has_every_command() -> None:
    assert {shlex.split(typed)[0] for typed in TYPED} >= set(cli.commands)


@pytest.mark.parametrize("typed", sorted({*TYPED, *ELSEWHERE}))
def test_the_command_takes_what_the_page_types(typed: str) -> None:
    name, *arguments = shlex.split(typed)
    if name in cli.commands:
        cli.commands[name].make_context(name, arguments, parent=click.Context(cli))
