"""The commands. Each asks the control plane one thing and shows the answer."""

from __future__ import annotations

import time
from typing import Any

import click
from click.shell_completion import get_completion_class
from rich.live import Live

from eip_arbiter_cli import __version__, tables
from eip_arbiter_cli import options as takes
from eip_arbiter_cli.exits import MEANINGS, CommandError, Exit
from eip_arbiter_cli.joining import join
from eip_arbiter_cli.leaving import leave
from eip_arbiter_cli.moving import cancel, failover, move, switchover
from eip_arbiter_cli.options import NO_CLUSTER, Context, common, complete_cluster
from eip_arbiter_cli.remote import who

_WATCH_SECONDS = 2.0
_STATUSES = "\n".join(f"  {status.value:<4} {says}" for status, says in MEANINGS.items())


class InOrder(click.Group):
    """Lists the commands in the order of their use, not of the alphabet."""

    def list_commands(self, ctx: click.Context) -> list[str]:
        """The commands' names."""
        del ctx
        return list(self.commands)


@click.group(
    cls=InOrder,
    context_settings={"help_option_names": ["-h", "--help"]},
    epilog=f"\b\nExit status:\n{_STATUSES}\n\nWithout CLUSTER, the only one is meant.",
)
@click.version_option(__version__, prog_name="eip-arbiter")
@takes.global_options
def cli() -> None:
    """See which node has a floating IP, and move it: EIP Arbiter's clusters.

    Begin with `list`, which has the worst cluster first.
    """


def _watch(context: Context, look: Any, *, again: bool) -> Exit:
    """Shows what `look` gives, once or until Ctrl-C."""
    answer, picture, status = look()
    if not again or context.wants_json:
        context.show(answer, picture)
        return Exit(status)
    while not tables.console().is_terminal:
        context.show(answer, picture)
        time.sleep(_WATCH_SECONDS)
        answer, picture, status = look()
    with Live(picture, console=tables.console(), auto_refresh=False, screen=True) as live:
        while True:
            time.sleep(_WATCH_SECONDS)
            try:
                _, picture, status = look()
            except CommandError as error:
                picture = str(error)
            live.update(picture, refresh=True)


@cli.command("list")
@click.option("--limit", type=click.IntRange(1, 10_000), help="How many at the most.")
@click.option("--watch", is_flag=True, help="Look again every two seconds.")
@common
def list_(context: Context, limit: int | None, watch: bool) -> Exit:
    """All clusters, the worst first."""

    def look() -> tuple[Any, Any, Exit]:
        answer = context.plane.ask("list", limit=limit)
        states = {cluster["state"] for cluster in answer["clusters"]}
        picture = tables.clusters(answer) if states else NO_CLUSTER
        return answer, picture, Exit.OK if states == {"ok"} else Exit.PROBLEMS

    return _watch(context, look, again=watch)


@cli.command()
@takes.cluster_argument
@click.option("--watch", is_flag=True, help="Look again every two seconds.")
@common
def status(context: Context, cluster: str | None, watch: bool) -> Exit:
    """One cluster: its problems, addresses and nodes."""
    name = context.cluster(cluster)

    def look() -> tuple[Any, Any, Exit]:
        answer = context.plane.ask("status", cluster=name)
        is_ok = answer["state"] == "ok"
        return answer, tables.status(answer), Exit.OK if is_ok else Exit.PROBLEMS

    return _watch(context, look, again=watch)


@cli.command()
@takes.cluster_argument
@click.option("--limit", type=click.IntRange(1, 100), help="How many lines; 20 unless you say.")
@common
def history(context: Context, cluster: str | None, limit: int | None) -> None:
    """What moved or was refused, and why."""
    answer = context.plane.ask("history", cluster=context.cluster(cluster), limit=limit)
    context.show(answer, tables.history(answer))


@cli.command()
@takes.cluster_argument
@click.option("--node", help="The node that would fail; left out: the active one.")
@common
def plan(context: Context, cluster: str | None, node: str | None) -> Exit:
    """What would happen if a node failed now."""
    name = context.cluster(cluster)
    if node is None:
        holders = {a["holder"] for a in context.plane.ask("status", cluster=name)["addresses"]}
        if len(holders) != 1 or None in holders:
            told = ", ".join(sorted(holder for holder in holders if holder)) or "none now"
            raise CommandError(f"say which --node would fail (the active ones: {told})", Exit.USAGE)
        node = str(holders.pop())
    answer = context.plane.ask("plan", cluster=name, node=node)
    context.show(answer, tables.plan(answer))
    is_covered = all(a["to"] or a["from"] != answer["node"] for a in answer["addresses"])
    return Exit.OK if is_covered else Exit.PROBLEMS


@cli.command()
@takes.cluster_argument
@common
def doctor(context: Context, cluster: str | None) -> Exit:
    """Check everything that a failover needs."""
    answer = context.plane.ask("doctor", cluster=context.cluster(cluster))
    context.show(answer, tables.checks(answer))
    return Exit.OK if all(check["ok"] for check in answer["checks"]) else Exit.PROBLEMS


for each in (switchover, failover, move, cancel):
    cli.add_command(each)


@cli.command()
@takes.cluster_argument
@click.option("--minutes", type=click.IntRange(1, 10_080), help="For so long; 60 unless you say.")
@click.option("--until", help="Until a time instead, such as 2026-11-22T23:00:00Z.")
@takes.reason_option
@common
def pause(context: Context, /, cluster: str | None, minutes: int | None, **asked: Any) -> None:
    """Stop automatic failover for a while."""
    asked["minutes"] = minutes or (None if asked["until"] else 60)
    context.show(context.plane.ask("pause", cluster=context.cluster(cluster), by=who(), **asked))


@cli.command()
@takes.cluster_argument
@takes.yes_option
@takes.reason_option
@common
def resume(context: Context, cluster: str | None, yes: bool, reason: str | None) -> None:
    """End a pause; what it held back happens now."""
    name = context.cluster(cluster)
    context.confirm(f"End the pause of {name}? An address may move now.", yes=yes)
    context.show(context.plane.ask("resume", cluster=name, by=who(), reason=reason))


@cli.command()
@click.argument("problem")
@click.option(
    "--days", type=click.IntRange(1, 90), default=1, help="For so long; 1 unless you say."
)
@click.option("--until", help="Until a time instead, such as 2026-11-22T23:00:00Z.")
@click.option("--end", is_flag=True, help="Tell people of it again.")
@takes.reason_option
@common
def silence(context: Context, /, problem: str, days: int, end: bool, **asked: Any) -> None:
    """Send no alerts for a known problem, such as web/eip/down."""
    asked |= {"end": end, "minutes": None if end or asked["until"] else days * 24 * 60}
    cluster = problem.partition("/")[0]
    context.show(context.plane.ask("silence", cluster=cluster, problem=problem, by=who(), **asked))


@cli.command()
@click.argument("cluster", shell_complete=complete_cluster)
@click.argument("node")
@click.option("-y", "--yes", is_flag=True, help="Do not ask, even if the node still reports.")
@takes.reason_option
@common
def forget(context: Context, cluster: str, node: str, yes: bool, reason: str | None) -> None:
    """Remove a node that has left permanently."""
    nodes = context.plane.ask("status", cluster=cluster)["nodes"]
    if any(node in (n["node"], n["instance"]) and n.get("silent") is False for n in nodes):
        context.confirm(f"{node} still reports, and cannot take over meanwhile. Go on?", yes=yes)
    context.show(context.plane.ask("forget", cluster=cluster, node=node, by=who(), reason=reason))


@cli.command("break-glass")
@click.argument("cluster", shell_complete=complete_cluster)
@click.argument("target")
@takes.resource_option
@takes.reason_option
@common
def break_glass(context: Context, /, target: str, **asked: Any) -> None:
    """Print the commands that move an address by hand."""
    answer = context.plane.ask("break-glass", target=target, by=who(), **asked)
    if context.wants_json:
        context.show(answer)
        return
    context.tell(f"1. On {target}, as root:")
    click.echo(answer["pacemaker"])
    context.tell("2. Within a minute, where you have EC2's permissions:")
    click.echo(answer["ec2"])
    if answer["afterwards"]:
        left = answer.get("previous_node", "the previous node")
        context.tell(f"3. Later, to allow the service on {left} again:")
        click.echo(answer["afterwards"])


cli.add_command(join)
cli.add_command(leave)


@cli.command()
@common
def dashboard(context: Context) -> None:
    """Print the dashboard's URL."""
    url = context.plane.outputs["DashboardUrl"]
    if context.wants_json:
        context.show({"outcome": "ok", "url": url, "sentence": url})
    else:
        click.echo(url)  # on one line, however narrow the terminal is


@cli.command()
@click.argument("shell", type=click.Choice(["bash", "zsh", "fish"]))
def completion(shell: str) -> None:
    """Print the completion for your shell."""
    made = get_completion_class(shell)
    if made is not None:
        click.echo(made(cli, {}, "eip-arbiter", "_EIP_ARBITER_COMPLETE").source())
