"""What every command takes, before or after its name: which stack, and how to answer."""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import cached_property, partial, reduce
from typing import Any, TypeVar

import click
from rich.console import RenderableType

from eip_arbiter_cli import output
from eip_arbiter_cli.client import MOST_NAMED, CommandError, ControlPlane, Exit, named, read_config

Command = TypeVar("Command", bound=Callable[..., Any])
_AWS_VARIABLES = {
    "profile": ("AWS_PROFILE", "AWS_DEFAULT_PROFILE", "AWS_ACCESS_KEY_ID"),
    "region": ("AWS_REGION", "AWS_DEFAULT_REGION"),
}
NO_CLUSTER = "no cluster is known; a new one appears within a minute of its first report"


@dataclass
class Context:
    """One run of the command: its options, over the configuration file."""

    chosen: dict[str, Any] = field(default_factory=dict)

    order: str = ""
    """The order that was sent, for who breaks the command off."""

    def setting(self, name: str) -> str:
        """What was typed, else the environment's word, else the configuration file's, or nothing.

        What AWS's own variables say is left to boto3.
        """
        if typed := self.chosen.get(name):
            return str(typed)
        if name == "stack" and (stack := os.environ.get("EIP_ARBITER_STACK")):
            return stack
        if any(os.environ.get(variable) for variable in _AWS_VARIABLES.get(name, ())):
            return ""
        return read_config().get(name, "")

    @cached_property
    def plane(self) -> ControlPlane:
        """The control plane that is asked."""
        return ControlPlane(self.setting("stack"), self.setting("region"), self.setting("profile"))

    @property
    def wants_json(self) -> bool:
        """Whether a program reads the answer."""
        return bool(self.chosen.get("json"))

    def cluster(self, typed: str | None) -> str:
        """The cluster that is meant: the named one, the configured one, or the only one.

        Raises:
            CommandError: there are several, or none.
        """
        if meant := typed or self.setting("cluster"):
            return meant
        known = self.plane.ask("list", limit=MOST_NAMED)
        if len(known["clusters"]) == 1:
            return str(known["clusters"][0]["cluster"])
        if not known["clusters"]:
            raise CommandError(NO_CLUSTER, Exit.PROBLEMS)
        raise CommandError(f"name the cluster: {named(known)}", Exit.USAGE)

    def show(self, answer: Mapping[str, Any], picture: RenderableType | None = None) -> None:
        """Prints an answer: as JSON, as the given table, or as its sentence."""
        if self.wants_json:
            click.echo(json.dumps(answer, indent=2))
        else:
            output.show(str(answer["message"]) if picture is None else picture)

    def tell(self, sentence: str, style: str = "") -> None:
        """Says something beside the answer, where no program reads that."""
        output.console(stderr=True).print(sentence, style=style)

    def confirm(self, question: str, *, yes: bool, needs: str = "--yes") -> None:
        """Asks before something moves; `needs` are the options that do it without a question.

        Raises:
            CommandError: nobody is there to ask, or the answer is no.
        """
        if yes:
            return
        if not sys.stdin.isatty():
            raise CommandError(f"nobody is there to ask: add {needs} to do it", Exit.USAGE)
        if not click.confirm(question, err=True):
            raise CommandError("nothing was done", Exit.DECLINED)


def complete_cluster(context: click.Context, _parameter: Any, begun: str) -> list[str]:
    """The clusters' names for the shell; none where the control plane does not answer."""
    try:
        known = context.ensure_object(Context).plane.ask("list", limit=1_000)["clusters"]
    except CommandError:
        return []
    return sorted(cluster["cluster"] for cluster in known if cluster["cluster"].startswith(begun))


def _note(context: click.Context, parameter: click.Parameter, value: Any) -> None:
    if value and parameter.name:
        context.ensure_object(Context).chosen[parameter.name] = value


def together(*decorators: Callable[[Any], Any]) -> Callable[[Command], Command]:
    """One decorator for several, as if they were written one below the other."""
    return lambda command: reduce(lambda inner, outer: outer(inner), decorators[::-1], command)


_noted = partial(click.option, expose_value=False, callback=_note)
global_options = together(
    _noted("--stack", help="The stack's name [EIP_ARBITER_STACK]."),
    _noted("--region", help="The region of the stack."),
    _noted("--profile", help="The profile of your AWS configuration."),
    _noted("--json", is_flag=True, help="Print the answer as JSON."),
)
common = together(global_options, click.make_pass_decorator(Context, ensure=True))
cluster_argument = click.argument("cluster", required=False, shell_complete=complete_cluster)
resource_option = click.option("--resource", help="The Pacemaker resource; left out: the only one.")
yes_option = click.option("-y", "--yes", is_flag=True, help="Do not ask.")
reason_option = click.option("-m", "--reason", help="Why; the history keeps it.")
