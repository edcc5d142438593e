"""The generator of the command reference.

It reads the parsers' definitions instead of their `--help` output, whose layout depends on the
Python version and on the terminal's width.
"""

# argparse has no public interface for listing options or subcommands.
# ruff: noqa: SLF001

from __future__ import annotations

import argparse
import inspect
import re
from collections.abc import Iterable, Iterator

import click
from eip_agent.__main__ import build_parser
from eip_arbiter_cli.client.errors import EXIT_CODE_DESCRIPTIONS
from eip_arbiter_cli.commands import cli

from tools.docs import ROOT
from tools.docs.markdown import Row, fill_template, format_names, format_table

PAGE = ROOT / "docs/reference/cli.md"
# The page describes these options once, because several commands have them.
_SHARED_NAMES = {
    "--dry-run",
    "--force",
    "--reason",
    "--resource",
    "--timeout",
    "--to",
    "--wait",
    "--yes",
}
_SHARED_OPTIONS = [
    option for option in cli.commands["switchover"].params if option.opts[-1] in _SHARED_NAMES
]


def render_page() -> str:
    """Return the page as Markdown."""
    context = click.Context(cli, info_name="eip-arbiter", show_default=True)
    exit_codes = ((str(code.value), text) for code, text in EXIT_CODE_DESCRIPTIONS.items())
    return fill_template(
        PAGE,
        global_options=_format_click_options(cli.params, context),
        shared_options=_format_click_options(_SHARED_OPTIONS, context),
        arbiter_commands="\n\n".join(filter(None, _describe_arbiter_commands(context))),
        arbiter_exit_codes=format_table(("Code", "Meaning"), exit_codes),
        agent_commands="\n\n".join(filter(None, _describe_agent_commands())),
        agent_exit_codes=format_table(("Code", "Meaning"), _read_agent_exit_codes()),
    )


def _describe_arbiter_commands(parent: click.Context) -> Iterator[str]:
    """Yield the paragraphs for each `eip-arbiter` command, without the global options."""
    global_names = {option.name for option in cli.params}
    previous_name, previous_options = "", ""
    for name, command in cli.commands.items():
        context = click.Context(command, parent, name)
        usage = " ".join([context.command_path, *command.collect_usage_pieces(context)])
        # In Click's help texts, "\b" precedes the examples.
        description = inspect.cleandoc(command.help or "").partition("\b")[0].strip()
        options = [option for option in command.params if option.name not in global_names]
        yield f"### eip-arbiter {name}"
        yield f"`{usage}`"
        yield description
        formatted_options = _format_command_options(options, context)
        if formatted_options and formatted_options == previous_options:
            yield f"The options are the same as for `{previous_name}`."
        else:
            yield formatted_options
        previous_name, previous_options = name, formatted_options


def _format_command_options(options: list[click.Parameter], context: click.Context) -> str:
    """Describe a command's own options, and only name its shared options."""
    records = [option.get_help_record(context) for option in _SHARED_OPTIONS]
    shared = [option for option in options if option.get_help_record(context) in records]
    text = _format_click_options((option for option in options if option not in shared), context)
    if shared:
        names = format_names(option.opts[-1] for option in shared)
        text += f"\n- [Shared options](#shared-options): {names}"
    return text.strip()


def _format_click_options(parameters: Iterable[click.Parameter], context: click.Context) -> str:
    options = (parameter for parameter in parameters if isinstance(parameter, click.Option))
    records = filter(None, (option.get_help_record(context) for option in options))
    return "\n".join(_format_option(usage.removesuffix(" RANGE"), text) for usage, text in records)


def _describe_agent_commands() -> Iterator[str]:
    """Yield the paragraphs for each `eip-agent` command, without the common options."""
    (commands,) = (
        action
        for action in build_parser()._actions
        if isinstance(action, argparse._SubParsersAction)
    )
    for name, parser in commands.choices.items():
        options = [action for action in parser._actions if action.dest not in {"help", "config"}]
        yield f"### eip-agent {name}"
        # The page has a table of exit codes.
        yield parser.description.partition("The exit status is")[0].rstrip()
        yield "\n".join(map(_format_argparse_option, options))


def _format_argparse_option(option: argparse.Action) -> str:
    usage = ", ".join(option.option_strings)
    if option.nargs != 0:
        value = option.metavar or "|".join(option.choices or [option.dest.upper()])
        usage += f" [{value}]" if option.nargs == argparse.OPTIONAL else f" {value}"
    usage = usage.lstrip()  # A positional argument has only a value.
    text = (option.help or "") % vars(option)
    return _format_option(usage, f"{text[0].upper()}{text[1:].removesuffix('.')}.")


def _format_option(usage: str, text: str) -> str:
    # Outside a code span, Sphinx would turn the two hyphens of an option into a dash.
    text = re.sub(r"(?<= )--[a-z-]+", r"`\g<0>`", " ".join(text.split()))
    return f"- `{usage}`: {text}"


def _read_agent_exit_codes() -> Iterator[Row]:
    """Yield each exit code and its meaning from the agent's man page."""
    manual = (ROOT / "docs/man/eip-agent.8.md").read_text()
    section = manual.partition("\n## Exit status\n")[2].partition("\n## ")[0]
    for entry in section.strip().split("\n\n"):
        code, _, meaning = entry.partition("\n: ")
        yield code.strip("*"), " ".join(meaning.replace("**", "`").split())
