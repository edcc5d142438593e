"""The entry point of `eip-arbiter`, which turns errors into messages and exit codes."""

from __future__ import annotations

import io
import json
import sys

import click

from eip_arbiter_cli.client.debug_log import logger
from eip_arbiter_cli.client.errors import CommandError, ExitCode
from eip_arbiter_cli.commands import cli
from eip_arbiter_cli.terminal.options import Context


def _print_json_error(outcome: str, message: str) -> None:
    """Print the error as JSON on stdout if the user passed --json."""
    # Check sys.argv, because a usage error can stop Click before it has parsed --json.
    if "--json" in sys.argv:
        click.echo(json.dumps({"outcome": outcome, "message": message}, indent=2))


def main() -> None:
    """Run one command, print any error on stderr, and exit with the matching exit code."""
    if isinstance(sys.stdout, io.TextIOWrapper):
        # A note in the history can have characters that the terminal's encoding lacks.
        sys.stdout.reconfigure(errors="backslashreplace")
    context = Context()
    try:
        exit_code = cli.main(prog_name="eip-arbiter", standalone_mode=False, obj=context)
    except CommandError as error:
        logger.debug("Command failed", exc_info=True)
        outcome = error.exit_code.name.lower()
        click.echo(f"eip-arbiter: {outcome}: {error}", err=True)
        _print_json_error(outcome, str(error))
        exit_code = error.exit_code
    except click.ClickException as error:
        error.show()
        _print_json_error("usage", error.format_message())
        exit_code = error.exit_code
    except click.Abort, KeyboardInterrupt:
        logger.debug("Command interrupted", exc_info=True)
        note = f". Request {context.request_id} is still pending. Use `cancel` to stop it."
        click.echo(f"\neip-arbiter: interrupted{note if context.request_id else ''}", err=True)
        exit_code = ExitCode.INTERRUPTED
    # A command that returns None has succeeded.
    sys.exit(int(exit_code or 0))


if __name__ == "__main__":
    main()
