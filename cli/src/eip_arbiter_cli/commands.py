"""The commands. Each asks the control plane one thing and shows the answer."""

from __future__ import annotations

import contextlib
import time
import uuid
from collections.abc import Mapping
from typing import Any

import click
from click.shell_completion import get_completion_class
from rich.live import Live

from eip_arbiter_cli import __version__, output
from eip_arbiter_cli import options as takes
from eip_arbiter_cli.client import (
    MEANINGS,
    CommandError,
    ControlPlane,
    Exit,
    ForceRequiredError,
    who,
)
from eip_arbiter_cli.onboarding import join, leave
from eip_arbiter_cli.options import NO_CLUSTER, Context, common, complete_cluster

# The commands that move something: they show what would happen, ask, and wait for the end.

_WAIT_SECONDS = 620
"""A little longer than an order stands, so that its end is seen."""
# An agent pauses for up to 10 s between two scheduler queries, and a busy node may need two.
_CALM_SECONDS = 40.0
"""Twice as long as the nodes take after a move to say where Pacemaker would start it next."""
_GOOD_LOOKS = 3
"""In a row: right after a move, the nodes still say what their schedulers said before it."""
_MOST_FAILURES = 10
_NOTHING_SHOWN = object()
_EXITS = {"moved": Exit.OK, "ended": Exit.PROBLEMS, "accepted": Exit.TIMEOUT}

Json = Mapping[str, Any]

_move_options = takes.together(
    takes.cluster_argument,
    click.option("--to", "target", help="The node to move to; left out: the only other."),
    takes.resource_option,
    click.option("--dry-run", is_flag=True, help="Say what would happen, and stop there."),
    takes.yes_option,
    takes.reason_option,
    common,
)
_order_options = takes.together(
    click.option(
        "--timeout", type=click.IntRange(1), default=_WAIT_SECONDS, help="Seconds to wait."
    ),
    click.option("--wait/--no-wait", default=True, help="Show the progress until it is done."),
    click.option("--force", is_flag=True, help="Lift the node's failures, bans and standby."),
    _move_options,
)


@click.command()
@_order_options
def switchover(context: Context, /, **options: Any) -> Exit:
    """Move the service, and the address follows.

    Nothing stops unless EC2 and the other node's Pacemaker say that it would work.
    """
    return _order(context, "switchover", options)


@click.command()
@_order_options
def failover(context: Context, /, **options: Any) -> Exit:
    """The same as switchover.

    Both work in a split-brain, and when the active node does not answer.
    """
    return _order(context, "failover", options)


@click.command()
@click.option("--force", is_flag=True, help="Even to a node that must not get it by itself.")
@_move_options
def move_ip(context: Context, /, **options: Any) -> Exit:
    """Move only the address, for a service outside Pacemaker."""
    wanted, _ = _confirmed(context, "move-ip", options)
    answer = context.plane.ask("move-ip", **wanted)
    context.show(answer)
    return _EXITS[answer["outcome"]]


@click.command()
@takes.cluster_argument
@click.option("--request", help="Cancel only the request with this ID.")
@takes.resource_option
@takes.yes_option
@takes.reason_option
@common
def cancel(context: Context, /, cluster: str | None, yes: bool, **asked: Any) -> None:
    """Cancel a switchover or failover that is not finished."""
    name = context.cluster(cluster)
    address = _address(context.plane.ask("status", cluster=name), asked["resource"])
    standing, it = address["request"], output.named(address)
    if not standing:
        raise CommandError(f"no order stands for {it}", Exit.REFUSED)
    ends = f"{standing['id']}, until {output.local(standing['until'])} at the latest"
    context.confirm(f"Cancel the order of {it} to {standing['target']} ({ends})?", yes=yes)
    # What is cancelled is what was shown, not what somebody ordered meanwhile.
    asked |= {"resource": address["resource"], "request": asked["request"] or standing["id"]}
    context.show(context.plane.ask("cancel", cluster=name, by=who(), **asked))


def _order(context: Context, verb: str, options: Json) -> Exit:
    wanted, was_ok = _confirmed(context, verb, options)
    wanted["request_id"] = context.order = f"{verb}-{uuid.uuid4().hex[:12]}"
    began, failures = time.monotonic(), 0
    shown: object = _NOTHING_SHOWN
    answer = context.plane.ask(verb, wait_seconds=0, **wanted)
    seconds = options["timeout"] if options["wait"] else 0
    while answer["outcome"] == "accepted" and (passed := time.monotonic() - began) < seconds:
        if answer.get("progress") != shown:
            shown = answer.get("progress")
            context.tell(f"{passed:4.0f} s  {answer['message']}")
        try:
            answer = context.plane.ask(verb, wait_seconds=1, **wanted)
        except CommandError as error:
            # The order stands whether we see it or not.
            if (failures := failures + 1) > _MOST_FAILURES:
                raise CommandError(f"order {context.order}: {error}", Exit.UNKNOWN) from error
            sentence = f"nothing is seen of the order: {error}"
            answer = {**answer, "progress": None, "message": sentence}
            time.sleep(1.0)
    if answer["outcome"] == "accepted":
        stands = f"order {context.order} still stands: {answer['message']}"
        context.show({**answer, "message": stands})
        return Exit.TIMEOUT if options["wait"] else Exit.OK
    context.order = ""
    context.show(answer)
    if answer["outcome"] == "moved" and was_ok:
        until = min(time.monotonic() + _CALM_SECONDS, began + seconds)
        _wait_until_ok(context.plane, wanted["cluster"], until)
    return _EXITS[answer["outcome"]]


def _wait_until_ok(plane: ControlPlane, cluster: str, until: float) -> None:
    """A script's next command should find the cluster as well as this one did."""
    good_looks = 0
    with contextlib.suppress(CommandError):
        while time.monotonic() < until and good_looks < _GOOD_LOOKS:
            time.sleep(1.0)
            answer = plane.ask("status", cluster=cluster)
            is_ready = all(address["failover"] == "yes" for address in answer["addresses"])
            good_looks = good_looks + 1 if is_ready and answer["state"] == "ok" else 0


def _confirmed(context: Context, verb: str, options: Json) -> tuple[dict[str, Any], bool]:
    """Shows the plan and asks; a dry run ends here. Gives the request, and whether all was ok."""
    plane, name = context.plane, context.cluster(options["cluster"])
    before = plane.ask("status", cluster=name)
    address = _address(before, options["resource"])
    if options["yes"] and not options["target"]:
        # The same line typed twice would move it there and back.
        raise CommandError("--yes needs --to NODE: nobody sees where it would go", Exit.USAGE)
    wanted = {
        "cluster": name,
        "resource": address["resource"],
        "target": options["target"] or _other_node(before, address),
        "active_node": None if verb == "move-ip" else address["active_node"],
    }
    would, warning = _rehearse(plane, verb, wanted, force=options["force"])
    if options["dry_run"] and context.wants_json:
        context.show(would)
    else:
        _show_plan(context, before, address, would, warning)
    if options["dry_run"]:
        raise click.exceptions.Exit(Exit.OK)
    needs = "--yes" if options["target"] else f"--yes --to {wanted['target']}"
    context.confirm(f"Go on with this {verb}?", yes=options["yes"], needs=needs)
    said = {"force": options["force"], "by": who(), "reason": options["reason"]}
    return wanted | said, before["state"] == "ok"


def _rehearse(
    plane: ControlPlane, verb: str, wanted: Json, *, force: bool
) -> tuple[dict[str, Any], str | None]:
    """What the order would do, and what speaks against it where it is forced."""
    try:
        return plane.ask(verb, dry_run=True, **wanted), None
    except CommandError as refused:
        if not force or refused.status is not Exit.REFUSED:
            raise
        reason = refused.reason if isinstance(refused, ForceRequiredError) else str(refused)
        return plane.ask(verb, dry_run=True, force=True, **wanted), reason


def _show_plan(
    context: Context, before: Json, address: Json, would: Json, warning: str | None
) -> None:
    """What is true now and what would happen, above the question."""
    context.tell(f"Cluster {before['cluster']}, stack {context.plane.where}")
    for problem in (each for each in before["problems"] if not each["cause"]):
        said = f"{problem['message']} {problem['details']}"
        context.tell(said, output.COLOURS.get(problem["severity"], ""))
    since = f", for {output.age(since_ms)}" if (since_ms := address.get("since_ms")) else ""
    context.tell(
        f"Now: {output.named(address)} is on {address['active_node'] or 'no node'}{since}."
    )
    context.tell(f"Then: {would.get('plan', would['message'])}.")
    if warning is not None:
        context.tell(f"Forced, although {warning}.", output.COLOURS["critical"])
    if address["state"] != "down":
        context.tell("Open TCP connections to the address will break.")


def _address(answer: Json, resource: str | None) -> Json:
    """The address that is meant: of the named resource, or the only one."""
    known: dict[str | None, Json] = {each["resource"]: each for each in answer["addresses"]}
    if resource in known:
        return known[resource]
    if resource is None and len(known) == 1:
        return next(iter(known.values()))
    what = f"{answer['cluster']} has no {resource}" if resource else "say which --resource"
    raise CommandError(f"{what}: it has {', '.join(map(str, known)) or 'no address'}", Exit.USAGE)


def _other_node(answer: Json, address: Json) -> str:
    """The only node beside the holder."""
    others = [node["node"] for node in answer["nodes"] if node["node"] != address["active_node"]]
    if len(others) == 1:
        return str(others[0])
    told = ", ".join(others) or "there is none"
    raise CommandError(f"say which node it moves --to: {told}", Exit.USAGE)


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
    while not output.console().is_terminal:
        context.show(answer, picture)
        time.sleep(_WATCH_SECONDS)
        answer, picture, status = look()
    with Live(picture, console=output.console(), auto_refresh=False, screen=True) as live:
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
        picture = output.clusters(answer) if states else NO_CLUSTER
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
        return answer, output.status(answer), Exit.OK if is_ok else Exit.PROBLEMS

    return _watch(context, look, again=watch)


@cli.command()
@takes.cluster_argument
@click.option("--limit", type=click.IntRange(1, 100), help="How many lines; 20 unless you say.")
@common
def history(context: Context, cluster: str | None, limit: int | None) -> None:
    """What moved or was refused, and why."""
    answer = context.plane.ask("history", cluster=context.cluster(cluster), limit=limit)
    context.show(answer, output.history(answer))


@cli.command()
@takes.cluster_argument
@click.option("--node", help="The node that would fail; left out: the active one.")
@common
def plan(context: Context, cluster: str | None, node: str | None) -> Exit:
    """What would happen if a node failed now."""
    name = context.cluster(cluster)
    if node is None:
        holders = {a["active_node"] for a in context.plane.ask("status", cluster=name)["addresses"]}
        if len(holders) != 1 or None in holders:
            told = ", ".join(sorted(holder for holder in holders if holder)) or "none now"
            raise CommandError(f"say which --node would fail (the active ones: {told})", Exit.USAGE)
        node = str(holders.pop())
    answer = context.plane.ask("plan", cluster=name, node=node)
    context.show(answer, output.plan(answer))
    is_covered = all(a["to"] or a["from"] != answer["node"] for a in answer["addresses"])
    return Exit.OK if is_covered else Exit.PROBLEMS


@cli.command()
@takes.cluster_argument
@common
def doctor(context: Context, cluster: str | None) -> Exit:
    """Check everything that a failover needs."""
    answer = context.plane.ask("doctor", cluster=context.cluster(cluster))
    context.show(answer, output.checks(answer))
    return Exit.OK if all(check["ok"] for check in answer["checks"]) else Exit.PROBLEMS


for each in (switchover, failover, move_ip, cancel):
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
def remove_node(context: Context, cluster: str, node: str, yes: bool, reason: str | None) -> None:
    """Remove a node that has left permanently."""
    nodes = context.plane.ask("status", cluster=cluster)["nodes"]
    if any(node in (n["node"], n["instance"]) and n.get("silent") is False for n in nodes):
        context.confirm(f"{node} still reports, and cannot take over meanwhile. Go on?", yes=yes)
    context.show(
        context.plane.ask("remove-node", cluster=cluster, node=node, by=who(), reason=reason)
    )


cli.add_command(join)
cli.add_command(leave)


@cli.command()
@common
def dashboard(context: Context) -> None:
    """Print the dashboard's URL."""
    url = context.plane.outputs["DashboardUrl"]
    if context.wants_json:
        context.show({"outcome": "ok", "url": url, "message": url})
    else:
        click.echo(url)  # on one line, however narrow the terminal is


@cli.command()
@click.argument("shell", type=click.Choice(["bash", "zsh", "fish"]))
def completion(shell: str) -> None:
    """Print the completion for your shell."""
    made = get_completion_class(shell)
    if made is not None:
        click.echo(made(cli, {}, "eip-arbiter", "_EIP_ARBITER_COMPLETE").source())
