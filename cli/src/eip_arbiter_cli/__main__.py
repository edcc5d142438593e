"""`eip-arbiter`: the command line's beginning and end."""

from __future__ import annotations

import json
import sys

import click

from eip_arbiter_cli.client import CommandError, Exit
from eip_arbiter_cli.commands import cli
from eip_arbiter_cli.options import Context


def _tell_program(outcome: str, sentence: str) -> None:
    """The error for a program; the command line may not have been read to its end."""
    if "--json" in sys.argv:
        click.echo(json.dumps({"outcome": outcome, "message": sentence}, indent=2))


def main() -> None:
    """Runs one command; what goes wrong is one sentence on stderr and an exit status."""
    context = Context()
    try:
        status = cli.main(prog_name="eip-arbiter", standalone_mode=False, obj=context)
    except CommandError as error:
        outcome = error.status.name.lower()
        click.echo(f"eip-arbiter: {outcome}: {error}", err=True)
        _tell_program(outcome, str(error))
        status = error.status
    except click.ClickException as error:
        error.show()
        _tell_program("usage", error.format_message())
        status = error.exit_code
    except (click.Abort, KeyboardInterrupt):
        stands = f"; order {context.order} still stands, `cancel` takes it back"
        click.echo(f"\neip-arbiter: interrupted{stands if context.order else ''}", err=True)
        status = Exit.INTERRUPTED
    sys.exit(int(status or 0))


if __name__ == "__main__":
    main()
