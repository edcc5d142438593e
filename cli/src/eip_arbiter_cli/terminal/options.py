"""The options that the commands share, and the `Context` that every command receives.

The global options select the stack, the output format and debug logging. They are accepted before
or after the command name.
"""

from __future__ import annotations

import json
import os
import shlex
import sys
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import cached_property, partial, reduce
from typing import Any

import click
from eip_contract.pasted import normalize_name
from rich.console import RenderableType

from eip_arbiter_cli.client import control_plane as client
from eip_arbiter_cli.client.control_plane import ControlPlane
from eip_arbiter_cli.client.debug_log import enable_logging
from eip_arbiter_cli.client.errors import CommandError, ExitCode
from eip_arbiter_cli.terminal import output
from eip_arbiter_cli.terminal.arguments import keep_text
from eip_arbiter_cli.terminal.config_file import read_config

_AWS_VARIABLES = {
    "profile": ("AWS_PROFILE", "AWS_DEFAULT_PROFILE", "AWS_ACCESS_KEY_ID"),
    "region": ("AWS_REGION", "AWS_DEFAULT_REGION"),
}
"""For each setting, the AWS environment variables that override the configuration file."""
NO_CLUSTERS_MESSAGE = "No clusters found. A cluster appears when eip-agent on a node first reports"
"""The message for a stack that knows no clusters yet."""


@dataclass
class Context:
    """The state of one CLI invocation, with helpers for settings, output and prompts.

    Attributes:
        options: The global options that the user passed on the command line, by name.
        request_id: The ID of the failover request that the command is waiting for, or "". After
            Ctrl-C, the CLI uses the ID to warn that the request is still pending.
    """

    options: dict[str, Any] = field(default_factory=dict)
    request_id: str = ""

    def get_setting(self, name: str) -> str:
        """Return the value that the CLI should set explicitly, or "" to use the default.

        The first of these sources that is set determines the result:

        1. The command-line option.
        2. For the stack, the variable EIP_ARBITER_STACK.
        3. For the profile and the region, one of `_AWS_VARIABLES`. The result is then "", because
           `ControlPlane` and boto3 read those variables by default.
        4. The configuration file.
        """
        if value := self.options.get(name):
            return str(value)
        if name == "stack" and (stack := os.environ.get("EIP_ARBITER_STACK", "").strip()):
            return stack
        if any(os.environ.get(variable) for variable in _AWS_VARIABLES.get(name, ())):
            return ""
        return read_config().get(name, "")

    @cached_property
    def control_plane(self) -> ControlPlane:
        """Return the client for the stack that the settings select."""
        stack, region, profile = map(self.get_setting, ("stack", "region", "profile"))
        return ControlPlane(stack, region, profile)

    @property
    def is_json_output(self) -> bool:
        """Return True if the user passed --json."""
        return bool(self.options.get("json"))

    def resolve_cluster(self, argument: str | None) -> str:
        """Return the CLUSTER argument, or else the configured cluster, or else the only cluster.

        Raises:
            CommandError: No cluster was specified, and the stack has no clusters or several.
        """
        if cluster := argument or self.get_setting("cluster"):
            return normalize_name(cluster)
        response = self.control_plane.send("list", limit=client.MAX_SUGGESTED_CLUSTERS)
        if len(response["clusters"]) == 1:
            return response["clusters"][0]["cluster"]
        if not response["clusters"]:
            raise CommandError(NO_CLUSTERS_MESSAGE, ExitCode.PROBLEMS)
        names = client.format_cluster_names(response)
        raise CommandError(f"Specify a cluster: {names}", ExitCode.USAGE)

    def build_command(self, *arguments: str) -> str:
        """Return a command line that repeats the user's --stack, --region and --profile options."""
        keys = [key for key in ("stack", "region", "profile") if key in self.options]
        flags = [f"--{key} {shlex.quote(self.options[key])}" for key in keys]
        return " ".join(["eip-arbiter", *arguments, *flags])

    def print_result(self, response: Mapping[str, Any], view: RenderableType | None = None) -> None:
        """Print the result of a command on stdout.

        With --json, print `response` as JSON. Otherwise, print `view`, which is the response
        formatted for the terminal. If `view` is None, print the response's message.
        """
        if self.is_json_output:
            click.echo(json.dumps(response, indent=2))
        else:
            output.print_view(str(response["message"]) if view is None else view)

    def confirm(self, question: str, *, yes: bool, suggested_options: str = "--yes") -> None:
        """Ask the user to confirm a change, and return only if the change is confirmed.

        Args:
            question: The text of the prompt.
            yes: True if the user passed --yes, which skips the prompt.
            suggested_options: The options that make the prompt unnecessary. If there is no
                terminal, the error message asks the user to pass them.

        Raises:
            CommandError: Standard input is not a terminal, or the user declined.
        """
        if yes:
            return
        if not sys.stdin.isatty():
            message = f"Cannot prompt without a terminal. Pass {suggested_options}."
            raise CommandError(message, ExitCode.USAGE)
        if not click.confirm(question, err=True):
            raise CommandError("Nothing was changed.", ExitCode.DECLINED)


def complete_cluster(click_context: click.Context, _parameter: Any, prefix: str) -> list[str]:
    """Return the cluster names that start with `prefix`, for shell completion.

    Return [] if the clusters cannot be listed.
    """
    try:
        response = click_context.ensure_object(Context).control_plane.send("list", limit=1_000)
    except CommandError:
        return []
    names = (cluster["cluster"] for cluster in response["clusters"])
    return sorted(name for name in names if name.startswith(prefix))


def _remember_option(click_context: click.Context, parameter: click.Parameter, value: Any) -> None:
    """Save a global option in `Context.options`, and start logging if the option is --debug.

    A global option can appear before or after the command name, so Click calls this function once
    for each position. If the option is absent from a position, `value` is None or False. Such a
    value is not saved, because it would overwrite the value from the other position.
    """
    if isinstance(value, str) and not (value := value.strip()):
        raise click.BadParameter("the value is empty.")
    if value and parameter.name:
        click_context.ensure_object(Context).options[parameter.name] = value
    # Click sets `resilient_parsing` during shell completion, where a log would garble the prompt.
    if value and parameter.name == "debug" and not click_context.resilient_parsing:
        enable_logging()


def combine[Command: Callable[..., Any]](
    *decorators: Callable[[Any], Any],
) -> Callable[[Command], Command]:
    """Return one decorator that has the effect of stacking the given decorators, top to bottom."""
    return lambda command: reduce(lambda inner, outer: outer(inner), decorators[::-1], command)


_global_option = partial(click.option, expose_value=False, callback=_remember_option)
global_options = combine(
    _global_option("--stack", help="CloudFormation stack name. Overrides EIP_ARBITER_STACK."),
    _global_option("--region", help="AWS region of the stack."),
    _global_option("--profile", help="AWS profile to use."),
    _global_option("--json", is_flag=True, help="Print the response as JSON."),
    _global_option("--debug", is_flag=True, help="Log requests and tracebacks to stderr."),
)
"""Adds the global options to a command that does not take the `Context` as an argument."""
global_options_and_context = combine(
    global_options, click.make_pass_decorator(Context, ensure=True)
)
"""Adds the global options to a command, and passes the `Context` as the first argument."""
cluster_argument = click.argument("cluster", required=False, shell_complete=complete_cluster)
resource_option = click.option(
    "--resource", help="Pacemaker resource. Required only if the cluster has several services."
)
yes_option = click.option("-y", "--yes", is_flag=True, help="Do not prompt for confirmation.")
dry_run_option = click.option("--dry-run", is_flag=True, help="Show the plan, and change nothing.")
reason_option = click.option(
    "-m", "--reason", callback=keep_text, help="Reason to record in the history."
)
