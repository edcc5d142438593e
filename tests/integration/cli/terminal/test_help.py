"""Every command has complete help, with examples that the CLI accepts."""

from __future__ import annotations

import re
import shlex

import click
import pytest
from click.testing import CliRunner
from eip_arbiter_cli.commands import cli

VERBS = {
    "Add",
    "Cancel",
    "Check",
    "List",
    "Move",
    "Print",
    "Remove",
    "Show",
    "Suppress",
}
"""The verbs that start a help text. Add to this set when a new command needs another verb."""

for_each_command = pytest.mark.parametrize("name", cli.commands)


def render_help(*command: str) -> str:
    """Return the help as it appears in an 80-column terminal, of which Click uses 78 columns."""
    result = CliRunner().invoke(cli, [*command, "--help"], terminal_width=78)
    assert result.exit_code == 0, result.output
    return result.output


@for_each_command
def test_command_list_shows_complete_summary_that_starts_with_a_verb(name: str) -> None:
    summary = (cli.commands[name].help or "").partition("\n")[0]
    assert summary.split()[0] in VERBS
    assert re.search(rf"(?m)^  {name} +{re.escape(summary)}$", render_help())


@for_each_command
def test_command_help_has_examples_that_parse(name: str) -> None:
    section = re.search(r"(?m)^  Examples?:\n((?:    .+\n)+)", render_help(name))
    assert section
    for example in section[1].splitlines():
        program, command, *arguments = shlex.split(example.partition("|")[0])
        assert (program, command) == ("eip-arbiter", name)
        assert len(example) <= 80
        cli.commands[name].make_context(name, arguments, parent=click.Context(cli))


@for_each_command
def test_every_option_has_help_and_shows_its_default(name: str) -> None:
    text = " ".join(render_help(name).split())
    options = [option for option in cli.commands[name].params if isinstance(option, click.Option)]
    assert "debug" in {option.name for option in options}
    for option in options:
        assert option.help, option.name
        if not option.is_flag and isinstance(option.default, (int, str)):
            assert f"{option.help} [default: {option.default}" in text
