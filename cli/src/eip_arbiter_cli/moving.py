"""The commands that move something: they show what would happen, ask, and wait for the end."""

from __future__ import annotations

import contextlib
import time
import uuid
from collections.abc import Mapping
from typing import Any

import click

from eip_arbiter_cli import options as takes
from eip_arbiter_cli import tables
from eip_arbiter_cli.exits import CommandError, Exit
from eip_arbiter_cli.options import Context, common
from eip_arbiter_cli.remote import ControlPlane, ForceRequiredError, who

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
def move(context: Context, /, **options: Any) -> Exit:
    """Move only the address, for a service outside Pacemaker."""
    wanted, _ = _confirmed(context, "move", options)
    answer = context.plane.ask("move", **wanted)
    context.show(answer)
    return _EXITS[answer["outcome"]]


@click.command()
@takes.cluster_argument
@click.option("--order", help="Only this order; left out: the one that stands.")
@takes.resource_option
@takes.yes_option
@takes.reason_option
@common
def cancel(context: Context, /, cluster: str | None, yes: bool, **asked: Any) -> None:
    """Cancel a switchover or failover that is not finished."""
    name = context.cluster(cluster)
    address = _address(context.plane.ask("status", cluster=name), asked["resource"])
    standing, it = address["order"], tables.named(address)
    if not standing:
        raise CommandError(f"no order stands for {it}", Exit.REFUSED)
    ends = f"{standing['id']}, until {tables.local(standing['until'])} at the latest"
    context.confirm(f"Cancel the order of {it} to {standing['target']} ({ends})?", yes=yes)
    # What is cancelled is what was shown, not what somebody ordered meanwhile.
    asked |= {"resource": address["resource"], "order": asked["order"] or standing["id"]}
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
            context.tell(f"{passed:4.0f} s  {answer['sentence']}")
        try:
            answer = context.plane.ask(verb, wait_seconds=1, **wanted)
        except CommandError as error:
            # The order stands whether we see it or not.
            if (failures := failures + 1) > _MOST_FAILURES:
                raise CommandError(f"order {context.order}: {error}", Exit.UNKNOWN) from error
            sentence = f"nothing is seen of the order: {error}"
            answer = {**answer, "progress": None, "sentence": sentence}
            time.sleep(1.0)
    if answer["outcome"] == "accepted":
        stands = f"order {context.order} still stands: {answer['sentence']}"
        context.show({**answer, "sentence": stands})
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
        "holder": None if verb == "move" else address["holder"],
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
        said = f"{problem['sentence']} {problem['why']}"
        context.tell(said, tables.COLOURS.get(problem["severity"], ""))
    since = f", for {tables.age(since_ms)}" if (since_ms := address.get("since_ms")) else ""
    context.tell(f"Now: {tables.named(address)} is on {address['holder'] or 'no node'}{since}.")
    context.tell(f"Then: {would.get('plan', would['sentence'])}.")
    if warning is not None:
        context.tell(f"Forced, although {warning}.", tables.COLOURS["down"])
    if address["state"] != "critical":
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
    others = [node["node"] for node in answer["nodes"] if node["node"] != address["holder"]]
    if len(others) == 1:
        return str(others[0])
    told = ", ".join(others) or "there is none"
    raise CommandError(f"say which node it moves --to: {told}", Exit.USAGE)
