"""The commands of `eip-arbiter`, except for `join`, `leave` and `remove-node` (onboarding.py).

Each command sends requests to the arbiter (the control plane's API function) and prints the
response. Click shows the docstring of each command as its help text.

An address is a floating IP, and its active node is the node that currently has the address. A
failover request asks Pacemaker to move a service and its address to a target node. The request
stays pending until it completes, fails, expires or is canceled.
"""

from __future__ import annotations

import contextlib
import re
import sys
import time
import uuid
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import product
from typing import Any

import click
from click.shell_completion import get_completion_class
from rich.console import RenderableType
from rich.live import Live

from eip_arbiter_cli import __version__, client, onboarding, options, output
from eip_arbiter_cli.client import CommandError, ControlPlane, ExitCode, get_operator_name
from eip_arbiter_cli.options import Context, global_options_and_context
from eip_arbiter_cli.output import Json, print_notice

_DEFAULT_TIMEOUT_SECONDS = 620
"""Slightly longer than a failover request can stay pending, so that the CLI sees its outcome."""
_SETTLE_TIMEOUT_SECONDS = 40.0
"""How long to wait after a failover for the cluster to become healthy again.

After a move, each node's agent asks Pacemaker's scheduler where the service would start next. An
agent pauses for up to 10 s between two such queries. A busy node might need two queries, which can
take 20 s. The timeout is twice as long, as a safety margin.
"""
_REQUIRED_HEALTHY_POLLS = 3
"""How many consecutive polls must find the cluster healthy after a failover.

One poll is not enough, because right after a move the nodes still report scheduler results from
before the move.
"""
_MAX_POLL_FAILURES = 10
"""How many failed polls of a failover request are tolerated before the command gives up."""
_HISTORY_PAGE_SIZE = 100
"""The maximum number of history entries that the API function returns in one response."""
_BATCH_SIZE = 4
"""How many requests `evacuate` sends concurrently. Any number of moves can be in progress.

A new account has a quota of 10 concurrent Lambda executions, and the nodes' reports need the rest.
"""
_EC2_CALLS_PER_SECOND = 4
"""The rate of the AssociateAddress calls and dry runs that `evacuate` causes.

EC2 refills an account's token bucket for this call at 5 per second, and the reconciler uses one.
This rate therefore leaves the bucket full for automatic failovers.
"""
_WATCH_INTERVAL_SECONDS = 2.0
"""The refresh interval of --watch."""
_NO_PROGRESS_PRINTED = object()
"""A sentinel that differs from every `progress` value in a response, including None."""
_MINUTES_PER_UNIT = {"m": 1, "h": 60, "d": 24 * 60}
"""The units of a duration such as `2h`."""
_PAUSE_WARNING = (
    "A pause also blocks planned moves by Pacemaker, so standby mode or a reboot of the active "
    "node stops the service. To patch nodes, use `eip-arbiter silence` instead."
)
_OK_STATES = {"ok", "not_set_up"}
"""The cluster states for which `list` and `status` succeed."""
_EXIT_CODES = {"moved": ExitCode.OK, "ended": ExitCode.PROBLEMS, "accepted": ExitCode.TIMEOUT}
"""The exit code for each outcome of a move. "ended" means failed, and "accepted" means pending."""
_EXIT_CODE_HELP = "\n".join(
    f"  {code.value:<4} {text}" for code, text in client.EXIT_CODE_DESCRIPTIONS.items()
)
"""The table of exit codes at the end of --help."""

Query = Callable[[], tuple[Json, RenderableType, ExitCode]]
"""A function that queries the arbiter and returns the response, its rendering and an exit code."""
_MoveKey = tuple[str, str]
"""The cluster and the resource that identify one move of an evacuation."""

_watch_option = click.option("--watch", is_flag=True, help="Refresh every two seconds.")
_until_option = click.option(
    "--until", help="End time, such as 2026-11-22T23:00:00Z. Use instead of a duration."
)
_confirmation_options = options.combine(
    click.option("--dry-run", is_flag=True, help="Show what would happen, and change nothing."),
    options.yes_option,
    options.reason_option,
    global_options_and_context,
)
_move_options = options.combine(
    options.cluster_argument,
    click.option("--to", "target", help="Target node. Optional in a two-node cluster."),
    options.resource_option,
    _confirmation_options,
)
_timeout_option = click.option(
    "--timeout", type=click.IntRange(1), default=_DEFAULT_TIMEOUT_SECONDS, help="Seconds to wait."
)
_failover_options = options.combine(
    _timeout_option,
    click.option("--wait/--no-wait", default=True, help="Show progress until the request ends."),
    click.option(
        "--force", is_flag=True, help="Clear the target's failures, bans and standby mode."
    ),
    _move_options,
)


class OrderedGroup(click.Group):
    """A command group whose help lists the commands in definition order, not alphabetically."""

    def list_commands(self, ctx: click.Context) -> list[str]:  # noqa: ARG002
        """Return the command names in the order in which the commands were added."""
        return list(self.commands)


# In help texts, "\b" stops Click from rewrapping the paragraph that follows.
@click.group(
    cls=OrderedGroup,
    context_settings={"help_option_names": ["-h", "--help"], "show_default": True},
    epilog=f"\b\nExit status:\n{_EXIT_CODE_HELP}\n\nYou can omit [CLUSTER] if there is only one.",
)
@click.version_option(__version__, prog_name="eip-arbiter")
@options.global_options
def cli() -> None:
    """Inspect EIP Arbiter clusters and move their floating IPs.

    Start with `list`, which shows the clusters with the most severe problems first.
    """


# Commands that inspect clusters


@cli.command("list")
@click.option("--limit", type=click.IntRange(1, 10_000), default=100, help="Clusters to show.")
@click.option("--problems", is_flag=True, help="Show only clusters that have a problem.")
@click.option("--zone", help="Show only clusters with a node in this Availability Zone.")
@_watch_option
@global_options_and_context
def list_clusters(context: Context, /, watch: bool, **filters: Any) -> ExitCode:
    """List all clusters, with the most severe problems first.

    \b
    Examples:
      eip-arbiter list
      eip-arbiter list --watch
      eip-arbiter list --problems --zone eu-central-1a
    """
    # Omit unused filters, because an older stack refuses fields that it does not know.
    request = {name: value for name, value in filters.items() if value}

    def query() -> tuple[Json, RenderableType, ExitCode]:
        response = context.control_plane.send("list", **request)
        states = {cluster["state"] for cluster in response["clusters"]}
        if not (states or response.get("totals")):
            return response, options.NO_CLUSTERS_MESSAGE, ExitCode.PROBLEMS
        view = output.render_clusters(response, all_problems=filters["problems"])
        return response, view, ExitCode.OK if states <= _OK_STATES else ExitCode.PROBLEMS

    return _print_query(context, query, watch=watch)


@cli.command()
@options.cluster_argument
@_watch_option
@global_options_and_context
def status(context: Context, cluster: str | None, watch: bool) -> ExitCode:
    """Show the problems, addresses and nodes of a cluster.

    \b
    Example:
      eip-arbiter status web
    """
    cluster = context.resolve_cluster(cluster)

    def query() -> tuple[Json, RenderableType, ExitCode]:
        response = context.control_plane.send("status", cluster=cluster)
        exit_code = ExitCode.OK if response["state"] in _OK_STATES else ExitCode.PROBLEMS
        return response, output.render_status(response), exit_code

    return _print_query(context, query, watch=watch)


def _print_query(context: Context, query: Query, *, watch: bool) -> ExitCode:
    """Print the result of a query once, or repeatedly until Ctrl-C if `watch` is set.

    With --json, the result is always printed only once.
    """
    response, view, exit_code = query()
    if not watch or context.is_json_output:
        context.print_result(response, view)
        return exit_code
    # A pipe or file cannot be redrawn, so append each result instead.
    while not output.create_console().is_terminal:
        context.print_result(response, view)
        time.sleep(_WATCH_INTERVAL_SECONDS)
        response, view, _ = query()
    with Live(view, console=output.create_console(), auto_refresh=False, screen=True) as live:
        while True:
            time.sleep(_WATCH_INTERVAL_SECONDS)
            try:
                _, view, _ = query()
            except CommandError as error:
                view = str(error)
            live.update(view, refresh=True)


@cli.command()
@options.cluster_argument
@click.option("--limit", type=click.IntRange(1), default=20, help="Entries to show.")
@click.option("--all", "show_all", is_flag=True, help="Show all entries, regardless of --limit.")
@global_options_and_context
def history(context: Context, cluster: str | None, limit: int, show_all: bool) -> None:
    """Show recent moves and refusals, with their reasons.

    \b
    Example:
      eip-arbiter history web --limit 50
    """
    cluster = context.resolve_cluster(cluster)
    read_page = partial(context.control_plane.send, "history", cluster=cluster)
    limit = sys.maxsize if show_all else limit
    response = read_page(limit=min(limit, _HISTORY_PAGE_SIZE))
    while response.get("next_token") and (missing := limit - len(response["entries"])):
        page = read_page(limit=min(missing, _HISTORY_PAGE_SIZE), next_token=response["next_token"])
        response["entries"] += page["entries"]
        response["next_token"] = page["next_token"]
    context.print_result(response, output.render_history(response))


@cli.command()
@options.cluster_argument
@click.option("--node", help="Node whose failure to simulate. Defaults to the active node.")
@global_options_and_context
def plan(context: Context, cluster: str | None, node: str | None) -> ExitCode:
    """Show what would happen if a node failed now.

    \b
    Example:
      eip-arbiter plan web --node n1
    """
    cluster = context.resolve_cluster(cluster)
    if node is None:
        addresses = context.control_plane.send("status", cluster=cluster)["addresses"]
        active_nodes = {address["active_node"] for address in addresses}
        if len(active_nodes) != 1 or None in active_nodes:
            names = ", ".join(sorted(filter(None, active_nodes))) or "none"
            raise CommandError(f"Specify a node with --node. Active nodes: {names}", ExitCode.USAGE)
        node = str(active_nodes.pop())
    response = context.control_plane.send("plan", cluster=cluster, node=node)
    context.print_result(response, output.render_plan(response))
    # The command succeeds if every address on the failed node has a node to move to.
    affected = [address for address in response["addresses"] if address["from"] == response["node"]]
    return ExitCode.OK if all(address["to"] for address in affected) else ExitCode.PROBLEMS


@cli.command()
@options.cluster_argument
@global_options_and_context
def doctor(context: Context, cluster: str | None) -> ExitCode:
    """Check everything that a failover needs.

    \b
    Example:
      eip-arbiter doctor web
    """
    response = context.control_plane.send("doctor", cluster=context.resolve_cluster(cluster))
    context.print_result(response, output.render_doctor(response))
    return ExitCode.OK if all(check["ok"] for check in response["checks"]) else ExitCode.PROBLEMS


# Commands that move an address. Each shows what would happen and then asks for confirmation.


@cli.command()
@_failover_options
def switchover(context: Context, /, **arguments: Any) -> ExitCode:
    """Move a service and its floating IP between healthy nodes.

    The service is stopped only after EC2 and Pacemaker on the target node have confirmed that the
    move would work. If the active node is unhealthy, use `failover`.

    \b
    Examples:
      eip-arbiter switchover web --dry-run
      eip-arbiter switchover web --to n2 --yes
    """
    return _run_failover(context, "switchover", arguments)


@cli.command()
@_failover_options
def failover(context: Context, /, **arguments: Any) -> ExitCode:
    """Move a service and its IP, even from an unhealthy node.

    A failover also works during a split-brain and when the active node is unreachable.

    \b
    Example:
      eip-arbiter failover web --to n2
    """
    return _run_failover(context, "failover", arguments)


@cli.command()
@click.option("--force", is_flag=True, help="Allow a target that automatic failover would skip.")
@_move_options
def move_ip(context: Context, /, **arguments: Any) -> ExitCode:
    """Move only the floating IP, for a service outside Pacemaker.

    \b
    Example:
      eip-arbiter move-ip web --to n2
    """
    request, _ = _confirm_move(context, "move-ip", arguments)
    response = context.control_plane.send("move-ip", **request)
    context.print_result(response)
    return _EXIT_CODES[response["outcome"]]


@cli.command()
@options.cluster_argument
@click.option("--request", help="Cancel only the request with this ID.")
@options.resource_option
@options.yes_option
@options.reason_option
@global_options_and_context
def cancel(context: Context, /, cluster: str | None, yes: bool, **fields: Any) -> None:
    """Cancel a pending switchover or failover.

    \b
    Example:
      eip-arbiter cancel web
    """
    cluster = context.resolve_cluster(cluster)
    cluster_status = context.control_plane.send("status", cluster=cluster)
    address = _select_address(cluster_status, fields["resource"])
    label = output.format_address(address)
    if not (pending := address["request"]):
        raise CommandError(f"No failover request is pending for {label}", ExitCode.REFUSED)
    details = f"{pending['id']}, expires at {output.format_time(pending['until'])}"
    context.confirm(f"Cancel the failover of {label} to {pending['target']} ({details})?", yes=yes)
    # Another operator might replace the request while the prompt is open. Send the ID that the
    # prompt showed (unless the user passed --request), so that the newer request is not canceled.
    fields |= {"resource": address["resource"], "request": fields["request"] or pending["id"]}
    _send_change(context, "cancel", cluster, **fields)


def _run_failover(context: Context, action: str, arguments: Json) -> ExitCode:
    """Confirm and submit a failover request, then print its progress until it ends or times out.

    Args:
        context: The state of this CLI invocation.
        action: "switchover" or "failover".
        arguments: The command's parsed arguments and options, by name.
    """
    request, was_healthy = _confirm_move(context, action, arguments)
    request["request_id"] = context.request_id = f"{action}-{uuid.uuid4().hex[:12]}"
    started_at = time.monotonic()
    poll_failures = 0
    last_progress: object = _NO_PROGRESS_PRINTED
    # `wait_seconds` is how long the arbiter waits for the request to end before it responds.
    response = context.control_plane.send(action, wait_seconds=0, **request)
    timeout = arguments["timeout"] if arguments["wait"] else 0
    # The outcome "accepted" means that the request is still pending.
    while (
        response["outcome"] == "accepted" and (elapsed := time.monotonic() - started_at) < timeout
    ):
        if response.get("progress") != last_progress:
            last_progress = response.get("progress")
            print_notice(f"{elapsed:4.0f} s  {response['message']}")
        try:
            # Sending the same request ID again only polls the existing request.
            response = context.control_plane.send(action, wait_seconds=1, **request)
        except CommandError as error:
            # A failed poll does not cancel the request, so keep polling.
            message = f"Cannot check failover request {context.request_id}: {error}"
            if (poll_failures := poll_failures + 1) > _MAX_POLL_FAILURES:
                raise CommandError(message, ExitCode.UNKNOWN) from error
            response = {**response, "progress": None, "message": message}
            time.sleep(1.0)
    if response["outcome"] == "accepted":
        message = f"Failover request {context.request_id} is still pending: {response['message']}"
        context.print_result({**response, "message": message})
        return ExitCode.TIMEOUT if arguments["wait"] else ExitCode.OK
    context.request_id = ""
    context.print_result(response)
    if response["outcome"] == "moved" and was_healthy:
        deadline = min(time.monotonic() + _SETTLE_TIMEOUT_SECONDS, started_at + timeout)
        for address in _wait_until_healthy(context.control_plane, request["cluster"], deadline):
            node = address["active_node"]
            if address["resource"] == request["resource"] and node != response["to"]:
                print_notice(
                    f"The service has moved again, and is now on {node}. "
                    "Check its failures, location constraints and stickiness."
                )
                return ExitCode.PROBLEMS
    return _EXIT_CODES[response["outcome"]]


def _wait_until_healthy(control_plane: ControlPlane, cluster: str, deadline: float) -> list[Json]:
    """Wait until the cluster is healthy and ready for another failover.

    Right after a failover, the cluster can briefly be reported as at risk. Without this wait, the
    next command in a script could see that state. The wait also ends if a poll fails, or at
    `deadline`, which is a `time.monotonic()` value.

    Returns:
        The addresses in the last status, or an empty list if no status was read.
    """
    healthy_polls, addresses = 0, []
    with contextlib.suppress(CommandError):
        while time.monotonic() < deadline and healthy_polls < _REQUIRED_HEALTHY_POLLS:
            time.sleep(1.0)
            response = control_plane.send("status", cluster=cluster)
            addresses = response["addresses"]
            is_ready = all(address["failover"] == "yes" for address in addresses)
            healthy_polls = (healthy_polls + 1) if is_ready and response["state"] == "ok" else 0
    return addresses


def _confirm_move(context: Context, action: str, arguments: Json) -> tuple[dict[str, Any], bool]:
    """Show what a move would do and ask for confirmation. With --dry-run, exit instead of asking.

    Returns:
        A pair. The first element contains the fields of the request to send. The second element is
        True if the cluster is healthy before the move.

    Raises:
        CommandError: The arguments are ambiguous, the arbiter refuses, or the user declines.
    """
    cluster = context.resolve_cluster(arguments["cluster"])
    cluster_status = context.control_plane.send("status", cluster=cluster)
    address = _select_address(cluster_status, arguments["resource"])
    if arguments["yes"] and not arguments["target"]:
        # Without --to, the target is the node that does not have the address. A script that ran the
        # command twice would move the address away and back again, with no prompt to show the
        # mistake. Therefore, --yes requires an explicit target.
        message = "--yes requires --to NODE, because you cannot confirm the target at a prompt"
        raise CommandError(message, ExitCode.USAGE)
    request = {
        "cluster": cluster,
        "resource": address["resource"],
        "target": arguments["target"] or _select_target(cluster_status, address),
        # Name the current active node, so that the arbiter refuses the failover if the address
        # moves before the request arrives. `move-ip` does not send this field.
        "active_node": None if action == "move-ip" else address["active_node"],
    }
    preview, warning = _preview_move(context, action, request, force=arguments["force"])
    if arguments["dry_run"] and context.is_json_output:
        context.print_result(preview)
    else:
        _print_preview(context, cluster_status, address, preview, warning)
    if arguments["dry_run"]:
        raise click.exceptions.Exit(ExitCode.OK)
    suggested_options = "--yes" if arguments["target"] else f"--yes --to {request['target']}"
    context.confirm(
        f"Proceed with this {action}?", yes=arguments["yes"], suggested_options=suggested_options
    )
    request.update(force=arguments["force"], by=get_operator_name(), reason=arguments["reason"])
    return request, cluster_status["state"] == "ok"


def _preview_move(
    context: Context, action: str, request: Json, *, force: bool
) -> tuple[Json, str | None]:
    """Send a move request as a dry run, to find out what the move would do.

    `force` is True if the user passed --force. Even then, the dry run is first sent without
    forcing, because a forced dry run would not reveal the refusal that --force overrides. If the
    arbiter refuses and `force` is True, the dry run is sent again, this time forced.

    Returns:
        A pair. The first element is the response to the dry run that succeeded. The second element
        is the reason why the arbiter refused the first dry run, to show to the user as a warning.
        The reason is None if the first dry run succeeded.

    Raises:
        CommandError: A dry run failed, or the arbiter refused and the refusal was not overridden.
    """
    try:
        return context.control_plane.send(action, dry_run=True, **request), None
    except CommandError as error:
        if not force or error.exit_code is not ExitCode.REFUSED:
            raise
        # The full message of a ForceRequiredError suggests --force, which the user has already
        # passed. Use only the error's reason.
        reason = error.reason if isinstance(error, client.ForceRequiredError) else str(error)
        return context.control_plane.send(action, dry_run=True, force=True, **request), reason


def _print_preview(
    context: Context, cluster_status: Json, address: Json, preview: Json, warning: str | None
) -> None:
    """Print the cluster's current state and the effect of a move on stderr.

    Args:
        context: The state of this CLI invocation.
        cluster_status: The `status` response for the cluster.
        address: The address to move, from `cluster_status`.
        preview: The response to the dry run.
        warning: Why the arbiter would refuse the move without --force. None if it would not refuse.
    """
    print_notice(f"Cluster {cluster_status['cluster']}, stack {context.control_plane.description}")
    # Show only root causes, and omit the problems that result from them.
    for problem in (problem for problem in cluster_status["problems"] if not problem["cause"]):
        style = output.SEVERITY_STYLES.get(problem["severity"], "")
        print_notice(f"{problem['message']} {problem['details']}", style)
    since = f", for {output.format_age(address['since_ms'])}" if address.get("since_ms") else ""
    active_node = address["active_node"] or "no node"
    print_notice(f"Now: {output.format_address(address)} is on {active_node}{since}.")
    print_notice(f"Then: {preview.get('plan', preview['message'])}.")
    if warning is not None:
        print_notice(f"Forced despite this check: {warning}.", output.SEVERITY_STYLES["critical"])
    if address["state"] != "down":
        print_notice("Open TCP connections to the address will break.")
    for line in output.render_warnings(preview):
        print_notice(line)


def _select_address(cluster_status: Json, resource: str | None) -> Json:
    """Return the address of a Pacemaker resource, or the only address if `resource` is None.

    Raises:
        CommandError: The resource is unknown, or the cluster does not have exactly one address.
    """
    addresses: dict[str, Json] = {item["resource"]: item for item in cluster_status["addresses"]}
    if resource in addresses:
        return addresses[resource]
    if resource is None and len(addresses) == 1:
        return next(iter(addresses.values()))
    problem = f"Unknown resource {resource}" if resource else "Specify a resource with --resource"
    names = ", ".join(addresses) or "none"
    raise CommandError(f"{problem}. Resources in this cluster: {names}", ExitCode.USAGE)


def _select_target(cluster_status: Json, address: Json) -> str:
    """Return the name of the only node other than the address's active node.

    Raises:
        CommandError: The cluster has no other node, or has several.
    """
    names: list[str] = [node["node"] for node in cluster_status["nodes"]]
    candidates = [name for name in names if name != address["active_node"]]
    if len(candidates) == 1:
        return candidates[0]
    message = f"Specify the target node with --to. Candidates: {', '.join(candidates) or 'none'}"
    raise CommandError(message, ExitCode.USAGE)


# Evacuation of an Availability Zone


@cli.command()
@click.option("--zone", required=True, help="Availability Zone to leave, such as eu-central-1a.")
@_timeout_option
@_confirmation_options
def evacuate(context: Context, /, zone: str, timeout: int, **arguments: Any) -> ExitCode:
    """Move all services out of an Availability Zone.

    Each service moves to a healthy node in another zone: by switchover, or by failover if its
    active node is unhealthy. Paused clusters move too. You can interrupt the command and run it
    again.

    \b
    Examples:
      eip-arbiter evacuate --zone eu-central-1a --dry-run
      eip-arbiter evacuate --zone eu-central-1a --yes -m "zone outage"
    """
    evacuation = _Evacuation(context.control_plane, zone, arguments["reason"] or f"evacuate {zone}")
    evacuation.plan()
    try:
        if evacuation.find_moves("planned", "pending") and not arguments["dry_run"]:
            print_notice(output.render_evacuation(evacuation.summarize()))
            print_notice("Open TCP connections to these addresses will break.")
            question = f"Evacuate {zone} (stack {context.control_plane.description})?"
            context.confirm(question, yes=arguments["yes"])
            evacuation.run(timeout)
        is_unfinished = evacuation.find_moves("planned", "pending") and not arguments["dry_run"]
        exit_code = ExitCode.TIMEOUT if is_unfinished else ExitCode.OK
        exit_code = ExitCode.PROBLEMS if evacuation.find_moves("failed", "down") else exit_code
    except KeyboardInterrupt:
        print_notice("Interrupted. Submitted requests continue. Run the command again to finish.")
        exit_code = ExitCode.INTERRUPTED
    result = {"outcome": exit_code.name.lower(), **evacuation.summarize()}
    context.print_result(result, output.render_evacuation(result))
    return exit_code


class _Evacuation:
    """Moves services out of a zone with ordinary failover requests.

    A *service* is a group of floating IPs that move together, and a *move* tracks one service.
    `plan` finds the moves. `run` then alternates between reading all clusters with the arbiter's
    `list` action and sending a batch of requests.

    The arbiter knows only the individual requests, and the CLI keeps `moves` only in memory. Each
    `list` response shows which services still have to move. An interrupted run, an automatic
    failover and another operator's request therefore need no special handling.

    Attributes:
        moves: The moves, by cluster and the group's first resource. A move has the fields
            `cluster`, `resources`, `state` and `message`. If they are known, it also has `from` and
            `to` (node names) and `action` ("switchover" or "failover"). If its dry run returned
            `warnings`, the move has that field too. The states are:

            - "planned": A request has yet to be sent, or to be sent again.
            - "pending": A failover request or a move is in progress in the cluster.
            - "moved": The active node is outside the zone.
            - "down": The active node is outside the zone, but the service is not running.
            - "failed": The service cannot be moved. This run does not try again.
    """

    def __init__(self, control_plane: ControlPlane, zone: str, reason: str) -> None:
        self.moves: dict[_MoveKey, dict[str, Any]] = {}
        self._control_plane, self._zone, self._reason = control_plane, zone, reason
        self._run_id = uuid.uuid4()
        # For each move, the active node's instance ID and the possible targets, which are the nodes
        # outside the zone. Both come from the last `list` response.
        self._source_and_targets: dict[_MoveKey, tuple[str, list[Json]]] = {}
        # For each request whose outcome is not known yet, a function that polls for the outcome.
        self._outcome_polls: dict[_MoveKey, Callable[[], Json]] = {}
        # Why a request failed although the IP had already left the zone.
        self._late_failures: dict[_MoveKey, str] = {}

    def find_moves(self, *states: str) -> list[_MoveKey]:
        """Return the keys of the moves that are in one of the states."""
        return [key for key, move in self.moves.items() if move["state"] in states]

    def summarize(self) -> dict[str, Any]:
        """Return the sorted `moves`, and a `message` with the number of moves in each state."""
        counts = Counter(move["state"] for move in self.moves.values())
        totals = ", ".join(f"{count} {state}" for state, count in sorted(counts.items()))
        message = f"{self._zone}: {totals or 'no service is active in this zone'}."
        return {"moves": [self.moves[key] for key in sorted(self.moves)], "message": message}

    def plan(self) -> None:
        """Find the services in the zone, and check each move with a dry run.

        Raises:
            CommandError: The clusters cannot be listed, or no node is in the zone.
        """
        # The dry runs replace this message, so it remains only on the moves that are "pending".
        zones = self._refresh(
            new_move_state="planned",
            new_move_message="Waiting for a move that is already in progress.",
        )
        if self._zone not in zones:
            known = ", ".join(sorted(filter(None, zones))) or "none"
            raise CommandError(f"No node is in {self._zone}. Known zones: {known}", ExitCode.USAGE)
        print_notice(f"Checking the services in {self._zone}...")
        keys = self.find_moves("planned")
        for start in range(0, len(keys), _BATCH_SIZE):
            self._send_batch(keys[start : start + _BATCH_SIZE], dry_run=True)

    def run(self, timeout_seconds: int) -> None:
        """Send the requests and print the progress, until every move has ended or time is up."""
        started_at, last_progress = time.monotonic(), ""
        while True:
            try:
                # The operator confirmed only the plan, so do not move a service that appears later.
                self._refresh(
                    new_move_state="failed",
                    new_move_message="It was not in the plan. Run the command again.",
                )
                planned, progress = self.find_moves("planned"), self.summarize()["message"]
            except CommandError as error:
                planned, progress = [], f"Cannot list the clusters; retrying: {error}"
            elapsed = time.monotonic() - started_at
            if progress != last_progress:
                print_notice(f"{elapsed:4.0f} s  {progress}")
                last_progress = progress
            if elapsed >= timeout_seconds or not self.find_moves("planned", "pending"):
                return
            # Move one service of a cluster at a time, because colocated services follow it.
            one_per_cluster = {key[0]: key for key in planned}
            self._send_batch(list(one_per_cluster.values())[:_BATCH_SIZE], dry_run=False)

    def _list_clusters(self) -> Json:
        """Return a `list` response. Retry, because a zone outage can make Lambda throttle calls."""
        send = partial(self._control_plane.send, "list", limit=10_000)
        for delay_seconds in (1, 2, 4):
            with contextlib.suppress(CommandError):
                return send()
            time.sleep(delay_seconds)
        return send()

    def _refresh(self, *, new_move_state: str, new_move_message: str) -> set[str | None]:
        """Update `moves` from a `list` response, and return the zones of all nodes.

        The arguments are the initial state and message of any move that this call adds. They do not
        affect existing moves.
        """
        response = self._list_clusters()
        clusters = response["clusters"]
        # A cluster that is unreadable or omitted from the response might be in the zone. Show it as
        # a failed move without resources, after dropping such entries from the previous refresh.
        unreadable = [cluster["cluster"] for cluster in clusters if not cluster["instances"]]
        unreadable += [f"({response['omitted']} more)"] if response["omitted"] else []
        self.moves = {key: move for key, move in self.moves.items() if move["resources"]}
        for name in unreadable:
            failure = {"state": "failed", "message": "The cluster's state could not be read."}
            self.moves[name, ""] = {"cluster": name, "resources": [], **failure}
        new_move_fields = {"state": new_move_state, "message": new_move_message}
        for cluster in clusters:
            for address in cluster["addresses"]:
                self._update_move(cluster, address, new_move_fields)
        return {node["zone"] for cluster in clusters for node in cluster["instances"]}

    def _update_move(self, cluster: Json, address: Json, new_move_fields: Json) -> None:
        """Set the state of an address's move according to where the address is now.

        If the address needs a move and has none, first add one with `new_move_fields`. `cluster`
        and `address` are parts of a `list` response.
        """
        key, active_node = (cluster["cluster"], address["resource"]), address["active_node"]
        zones = {node["instance"]: node["zone"] for node in cluster["instances"]}
        targets = [node for node in cluster["instances"] if node["zone"] not in (None, self._zone)]
        is_active_outside = zones.get(address["active_instance"]) not in (None, self._zone)
        is_moving = address["request"] or (is_active_outside and address["phase"] == "moving")
        may_have_node_in_zone = len(targets) < len(zones)  # A node's zone can be unknown.
        # Also track an address that is outside the zone but still moving. An interrupted run might
        # have started that move, or its target might be in the zone.
        needs_move = may_have_node_in_zone and (is_moving or not is_active_outside)
        # The first resource of a group represents the whole group.
        if needs_move and address["resource"] == address["group"][0]:
            identity = {"cluster": key[0], "resources": address["group"], "from": active_node}
            self.moves.setdefault(key, {**identity, **new_move_fields})
        if (move := self.moves.get(key)) is None:
            return
        self._source_and_targets[key] = address["active_instance"], targets
        if is_active_outside and not is_moving:
            move.update(state="moved", to=active_node, message="")
            if address["state"] == "down":
                move.update(state="down", message=cluster["problems"][0]["message"])
            elif not self._poll_outcome(key):
                move.update(state="pending")
            elif key in self._late_failures:
                move.update(state="failed", message=self._late_failures[key])
        elif not zones.get(address["active_instance"]):
            move.update(state="failed", message="No node is active, or its zone is unknown.")
        elif move["state"] != "failed":
            # A new request would replace a pending request, so wait for that request to end.
            move["state"] = "pending" if is_moving or cluster["request"] else "planned"

    def _poll_outcome(self, key: _MoveKey) -> bool:
        """Record whether a move's request failed. Return False if the poll must be repeated.

        The IP's location does not prove success. If the service fails to start on the target, the
        IP stays there until Pacemaker has moved the service back.
        """
        if key not in self._outcome_polls:
            return True
        try:
            response = self._outcome_polls[key]()
        except CommandError as error:
            # A refusal means that the request was never accepted, and something else moved the IP.
            if error.exit_code is not ExitCode.REFUSED:
                return False
        else:
            if response["outcome"] == "ended":
                self._late_failures[key] = response["message"]
        del self._outcome_polls[key]
        return True

    def _send_batch(self, keys: list[_MoveKey], *, dry_run: bool) -> None:
        """Send the requests concurrently, then wait long enough to stay within EC2's rate limit."""
        started_at, ec2_calls = time.monotonic(), 0
        with ThreadPoolExecutor(_BATCH_SIZE) as pool:
            list(pool.map(lambda key: self._send_request(key, dry_run=dry_run), keys))
        for key in keys:
            # Reinsert the move at the end of `moves`. Batches are taken from the front, so repeated
            # errors in one cluster do not block the other clusters.
            move = self.moves[key] = self.moves.pop(key)
            # Each address costs an EC2 dry run, and then a real call. A throttled request counts in
            # full, to leave more of EC2's capacity to the moves that are in progress.
            ec2_calls += len(move["resources"]) * (1 if dry_run else 2)
        next_at = started_at + max(1.0, ec2_calls / _EC2_CALLS_PER_SECOND)
        time.sleep(max(0.0, next_at - time.monotonic()))

    def _send_request(self, key: _MoveKey, *, dry_run: bool) -> None:
        """Request a move to the first node outside the zone that the arbiter accepts.

        A move keeps its request ID throughout the run. A repeated request therefore returns the
        outcome of the first request, and never restarts the service a second time.
        """
        move = self.moves[key]
        active_instance, targets = self._source_and_targets[key]
        request = {"cluster": key[0], "resource": key[1], "active_node": active_instance}
        request |= {"by": get_operator_name(), "reason": self._reason}
        request["request_id"] = f"evacuate-{uuid.uuid5(self._run_id, str(key)).hex[:12]}"
        send = partial(self._control_plane.send, dry_run=dry_run, wait_seconds=0, **request)
        refusals = {}
        # Try a switchover to each target first, and then a failover to each target. The only
        # difference is that the arbiter refuses a switchover if the active node is unhealthy.
        for action, target in product(("switchover", "failover"), targets):
            move.update(to=target["node"], action=action)
            send_to_target = partial(send, action=action, target=target["instance"])
            if not dry_run:
                self._outcome_polls[key] = send_to_target
            try:
                response = send_to_target()
            except CommandError as error:
                # Prefer the bare reason, because the full message can suggest --force, an option
                # that `evacuate` does not have.
                reason = getattr(error, "reason", str(error))
                refusals[target["instance"]] = move["message"] = reason
                is_inconclusive = isinstance(error, client.InconclusiveDryRunError)
                if is_inconclusive or error.exit_code is not ExitCode.REFUSED:
                    return  # AWS throttled the request or did not respond, so try again later.
                continue
            # "would-move" is a successful dry run. Any outcome not listed here fails the move.
            state = {"would-move": "planned", "accepted": "pending"}.get(response["outcome"])
            message = response.get("plan", response["message"])
            if response["outcome"] == "moved":
                # The request completed, and yet the last `list` showed the service in the zone.
                message = "The service moved back. Check its location constraints and stickiness."
            move.update(state=state or "failed", message=message)
            if response.get("warnings"):
                move["warnings"] = response["warnings"]
            return
        reasons = "; ".join(refusals.values()) or "No node is known to be outside the zone."
        move.update(state="failed", to=None, action=None, message=reasons)


# Maintenance and setup commands


def _send_change(context: Context, action: str, cluster: str, **fields: Any) -> None:
    """Send a request that changes a cluster, with the operator's name, and print the response."""
    response = context.control_plane.send(action, cluster=cluster, by=get_operator_name(), **fields)
    context.print_result(response)


@cli.command()
@options.cluster_argument
@click.option("--minutes", type=click.IntRange(1, 10_080), default=60, help="Pause duration.")
@_until_option
@options.yes_option
@options.reason_option
@global_options_and_context
def pause(context: Context, /, cluster: str | None, minutes: int, yes: bool, **fields: Any) -> None:
    """Pause automatic failover for a limited time.

    A pause also blocks planned moves by Pacemaker, so standby mode or a reboot of the active node
    stops the service. To patch nodes, use `silence` instead.

    \b
    Example:
      eip-arbiter pause web --minutes 30 -m "network maintenance"
    """
    cluster = context.resolve_cluster(cluster)
    # A pause moves nothing by itself, so a script does not have to confirm it.
    context.confirm(f"{_PAUSE_WARNING} Pause {cluster}?", yes=yes or not sys.stdin.isatty())
    source = click.get_current_context().get_parameter_source("minutes")
    # Send the duration unless the user passed only --until. If the user passed both --until and
    # --minutes, both values are sent, and the arbiter refuses the request.
    if not fields["until"] or source is not click.core.ParameterSource.DEFAULT:
        fields["minutes"] = minutes
    _send_change(context, "pause", cluster, **fields)


@cli.command()
@options.cluster_argument
@options.yes_option
@options.reason_option
@global_options_and_context
def resume(context: Context, cluster: str | None, yes: bool, reason: str | None) -> None:
    """Resume automatic failover after a pause.

    If the pause prevented a failover, that failover happens immediately.

    \b
    Example:
      eip-arbiter resume web
    """
    cluster = context.resolve_cluster(cluster)
    context.confirm(f"Resume automatic failover for {cluster}? An address may move now.", yes=yes)
    _send_change(context, "resume", cluster, reason=reason)


@cli.command()
@click.argument("key", metavar="CLUSTER|PROBLEM", shell_complete=options.complete_cluster)
@click.option("--for", "duration", help="Duration, such as 30m, 2h or 7d. Defaults to one day.")
@_until_option
@click.option("--end", is_flag=True, help="End the silence.")
@options.reason_option
@global_options_and_context
def silence(context: Context, /, key: str, duration: str | None, **fields: Any) -> None:
    """Suppress the alerts for a cluster or for a known problem.

    Silence a CLUSTER before maintenance. DOWN alerts are still sent, and failover stays on.
    PROBLEM is the key that `list` and `status` show after each problem, such as web/eip/down.

    \b
    Examples:
      eip-arbiter silence web --for 2h -m "kernel update"
      eip-arbiter silence web --end
      eip-arbiter silence web/split-brain --for 7d
    """
    # The arbiter refuses a duration that is too long, or is combined with --end or --until.
    if duration or not (fields["end"] or fields["until"]):
        if not (match := re.fullmatch(r"([0-9]+)([mhd])", duration or "1d")):
            raise CommandError("--for requires a duration such as 30m, 2h or 7d", ExitCode.USAGE)
        fields["minutes"] = int(match[1]) * _MINUTES_PER_UNIT[match[2]]
    # A problem's key starts with the name of its cluster.
    cluster = key.partition("/")[0]
    _send_change(context, "silence", cluster, problem=None if key == cluster else key, **fields)


cli.add_command(onboarding.remove_node)
cli.add_command(onboarding.join)
cli.add_command(onboarding.leave)


@cli.command()
@global_options_and_context
def dashboard(context: Context) -> None:
    """Print the URL of the CloudWatch dashboard.

    \b
    Example:
      eip-arbiter dashboard
    """
    url = context.control_plane.outputs["DashboardUrl"]
    if context.is_json_output:
        context.print_result({"outcome": "ok", "url": url, "message": url})
    else:
        click.echo(url)  # Unlike print_result, this does not wrap the URL in a narrow terminal.


@cli.command()
@click.argument("shell", type=click.Choice(["bash", "zsh", "fish"]))
@options.global_options
def completion(shell: str) -> None:
    """Print the completion script for a shell.

    \b
    Example:
      eip-arbiter completion fish | source
    """
    if completion_class := get_completion_class(shell):
        click.echo(completion_class(cli, {}, "eip-arbiter", "_EIP_ARBITER_COMPLETE").source())
