"""Preview and confirm the move of one floating IP, and follow the move until it ends."""

from __future__ import annotations

import contextlib
import time
import uuid
from collections.abc import Mapping
from typing import Any

import click
from eip_contract.responses import AddressStatus, MoveResponse, RefusalCode, StatusResponse
from rich.segment import Segment, Segments

from eip_arbiter_cli.client import control_plane as client
from eip_arbiter_cli.client.control_plane import ControlPlane, get_operator_name
from eip_arbiter_cli.client.errors import CommandError, ExitCode
from eip_arbiter_cli.move.interruption import read_interruption
from eip_arbiter_cli.move.probe import Probe
from eip_arbiter_cli.provision.waiting import POLL_INTERVAL_SECONDS
from eip_arbiter_cli.terminal import output
from eip_arbiter_cli.terminal.options import Context
from eip_arbiter_cli.terminal.output import print_notice

_SETTLE_TIMEOUT_SECONDS = 40.0
"""How long to wait after a failover for the cluster to become healthy again.

After a move, each node's agent asks Pacemaker's scheduler again whether the service would run
there. On a busy node, that can take 20 s. The timeout is twice as long, as a safety margin.
"""
_MAX_POLL_FAILURES = 10
"""How many failed polls of a failover request are tolerated before the command gives up."""
_NO_PROGRESS_PRINTED = object()
"""A sentinel that differs from every `progress` value in a response, including None."""
_EXIT_CODES = {"moved": ExitCode.OK, "ended": ExitCode.PROBLEMS, "accepted": ExitCode.TIMEOUT}
"""The exit code for each outcome of a move. "ended" means failed, and "accepted" means pending."""


def run_failover(
    context: Context, action: client.MoveAction, arguments: Mapping[str, Any]
) -> ExitCode:
    """Confirm and submit a failover request, then print its progress until it ends or times out.

    Args:
        context: The state of this CLI invocation.
        action: "switchover" or "failover".
        arguments: The command's parsed arguments and options, by name.
    """
    request, old_status, probe = _confirm_move(context, action, arguments)
    started_at = time.monotonic()
    timeout = arguments["timeout"] if arguments["wait"] else 0
    details: dict[str, Any] = {}
    if probe:
        response, details["probe"], probe_lines = _submit_and_probe(
            context, request, timeout, probe
        )
    else:
        response, probe_lines = _submit_and_wait(context, action, request, timeout), []
    is_unreachable = probe is not None and not details["probe"]["reachable"]
    lines = [response["message"], *probe_lines]
    # If clients cannot connect, their interruption has not ended, whatever the nodes report.
    if response["outcome"] == "moved" and not is_unreachable:
        address = select_address(old_status, request["resource"])
        interruption = read_interruption(context, request["cluster"], address, response)
        details["interruption"] = interruption
        lines.insert(1, interruption["message"])
    message = "\n".join(lines)
    # Rich does not wrap a Segment, so the user can copy a command in the result.
    view = Segments([Segment(f"{message}\n")])
    context.print_result({**response, **details, "message": message}, view)
    if response["outcome"] == "accepted":
        return ExitCode.TIMEOUT if arguments["wait"] else ExitCode.OK
    if response["outcome"] == "moved":
        settle_seconds = _SETTLE_TIMEOUT_SECONDS if old_status["state"] == "ok" else 0
        deadline = min(time.monotonic() + settle_seconds, started_at + timeout)
        addresses = _wait_until_healthy(context.control_plane, request["cluster"], deadline)
        # The probe's connections are evidence for the target only if the IP is still there.
        if probe and not addresses:
            status = context.control_plane.send("status", cluster=request["cluster"])
            addresses = status["addresses"]
        for address in addresses:
            node = address["active_node"]
            if address["resource"] == request["resource"] and node != response["to"]:
                print_notice(
                    f"The service has moved again, and is now on {node}. "
                    "Check its failures, location constraints and stickiness."
                )
                return ExitCode.PROBLEMS
    if is_unreachable:
        return ExitCode.PROBLEMS
    return _EXIT_CODES[response["outcome"]]


def _submit_and_wait(
    context: Context, action: client.MoveAction, request: Mapping[str, Any], timeout: float
) -> MoveResponse:
    """Submit a request, print its progress for up to `timeout` seconds, and return the response."""
    context.request_id = f"{action}-{uuid.uuid4().hex[:12]}"
    request = {**request, "request_id": context.request_id}
    started_at = time.monotonic()
    poll_failures = 0
    last_progress: object = _NO_PROGRESS_PRINTED
    # `wait_seconds` is how long the arbiter waits for the request to end before it responds.
    response = context.control_plane.send(action, wait_seconds=0, **request)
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
            message = f"Cannot check request {context.request_id}: {error}"
            if (poll_failures := poll_failures + 1) > _MAX_POLL_FAILURES:
                raise CommandError(message, ExitCode.UNKNOWN) from error
            response = {**response, "progress": None, "message": message}
            time.sleep(1.0)
    if response["outcome"] == "accepted":
        message = f"Request {context.request_id} is still pending: {response['message']}"
        return {**response, "message": message}
    context.request_id = ""
    return response


def _submit_and_probe(
    context: Context, request: Mapping[str, Any], timeout: float, probe: Probe
) -> tuple[MoveResponse, dict[str, Any], list[str]]:
    """Run a switchover while probing. Return the response, the probe's result and lines about it.

    The result has the fields of `Probe.summarize`, and two more fields. `reachable` is None if the
    request is still pending. `undo_command` is None unless the service has moved.
    """
    is_reachable = undo_command = None
    with probe.run():
        try:
            response = _submit_and_wait(context, "switchover", request, timeout)
            if response["outcome"] == "moved":
                options = "--resource", request["resource"], "--to", request["active_node"]
                undo_command = context.build_command("switchover", request["cluster"], *options)
            # After a failed switchover, the gap lasts until Pacemaker has recovered the service.
            if response["outcome"] != "accepted":
                # An operator who sees failing connections should not have to wait for the probe.
                notice = f"The move has finished. If you need to move back, run: {undo_command}"
                click.echo(notice if undo_command else response["message"], err=True)
                is_reachable = probe.wait_until_stable()
        except CommandError, KeyboardInterrupt:
            print_notice(f"The probe ended early. {probe.summarize()['message']}")
            raise
        result = {**probe.summarize(), "reachable": is_reachable, "undo_command": undo_command}
    # The response names the IP's location, which Pacemaker's recovery has probably changed since.
    prefix = "At the time of the failure: " if response["outcome"] == "ended" else ""
    lines = [result["message"]]
    if is_reachable is False and undo_command:
        lines.append(
            f"The IP has moved to {response['to']}, but {probe} is not reliably reachable. Check "
            "that node's security groups, network ACL, routes, firewall and service."
        )
        lines.append(f"To move the service back, run: {undo_command}")
    elif is_reachable is False:
        command = context.build_command("status", request["cluster"])
        lines.append(f"The service has not recovered yet. Run: {command}")
    return {**response, "message": prefix + response["message"]}, result, lines


def _wait_until_healthy(
    control_plane: ControlPlane, cluster: str, deadline: float
) -> list[AddressStatus]:
    """Wait until the cluster is healthy and ready for another failover.

    Right after a failover, the cluster can briefly be reported as at risk. Without this wait, the
    next command in a script could see that state. The wait also ends if a poll fails, or at
    `deadline`, which is a `time.monotonic()` value.

    Returns:
        The addresses in the last status, or an empty list if no status was read.
    """
    addresses = []
    with contextlib.suppress(CommandError):
        while time.monotonic() < deadline:
            response = control_plane.send("status", cluster=cluster)
            addresses = response["addresses"]
            if response["state"] == "ok" and all(each["failover"] == "yes" for each in addresses):
                break
            time.sleep(POLL_INTERVAL_SECONDS)
    return addresses


def _confirm_move(
    context: Context, action: client.MoveAction, arguments: Mapping[str, Any]
) -> tuple[dict[str, Any], StatusResponse, Probe | None]:
    """Show what a move would do and ask for confirmation. With --dry-run, exit instead of asking.

    Returns:
        The fields of the request to send, the cluster's status before the move, and the probe
        if the user passed --probe. The probe is not running yet.

    Raises:
        CommandError: The arguments are ambiguous, the arbiter refuses, the port of --probe is
            unreachable, or the user declines.
    """
    cluster = context.resolve_cluster(arguments["cluster"])
    cluster_status = context.control_plane.send("status", cluster=cluster)
    address = select_address(cluster_status, arguments["resource"])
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
        # moves before the request arrives.
        "active_node": address["active_node"],
    }
    request.update(force=arguments["force"], by=get_operator_name(), reason=arguments["reason"])
    # The preview must have the same fields as the request, or it would describe another request.
    preview = context.control_plane.send(action, dry_run=True, **request)
    probe = Probe(address["address"], port) if (port := arguments.get("probe")) else None
    if probe:
        probe.check_reachable()
    if arguments["dry_run"] and context.is_json_output:
        context.print_result(preview)
    else:
        _print_preview(context, cluster_status, address, preview)
    if probe:
        print_notice(
            f"{probe} is reachable. The probe opens ten connections per second and sends no data. "
            "Some services, such as MySQL and SSH, can block a client for that."
        )
    if arguments["dry_run"]:
        raise click.exceptions.Exit(ExitCode.OK)
    suggested_options = "--yes" if arguments["target"] else f"--yes --to {request['target']}"
    context.confirm(
        f"Proceed with this {action}?", yes=arguments["yes"], suggested_options=suggested_options
    )
    return request, cluster_status, probe


def _print_preview(
    context: Context, cluster_status: StatusResponse, address: AddressStatus, preview: MoveResponse
) -> None:
    """Print the cluster's current state and the response to a move's dry run on stderr."""
    print_notice(f"Cluster {cluster_status['cluster']}, stack {context.control_plane.description}")
    for problem in cluster_status["problems"]:
        style = output.SEVERITY_STYLES.get(problem["severity"], "")
        print_notice(f"{problem['message']} {problem['details']}", style)
    print_notice(f"Plan: {preview.get('plan', preview['message'])}.")
    if address["state"] != "down":
        print_notice("If the service moves, open TCP connections break.")
    # After an overridden check, "may_stay_down" would only repeat the obstacle and the outage.
    codes = [warning["code"] for warning in preview.get("warnings", ())]
    for code, line in zip(codes, output.render_warnings(preview), strict=True):
        if code != "may_stay_down" or RefusalCode.FORCE_REQUIRED not in codes:
            print_notice(line)


def select_address(cluster_status: StatusResponse, resource: str | None) -> AddressStatus:
    """Return the address that follows a resource, or by default an address of the only service.

    The default is an Elastic IP if there is one, because a probe can reach that from anywhere.

    Raises:
        CommandError: The resource is unknown, or the cluster does not have exactly one service.
    """
    addresses = {item["resource"]: item for item in cluster_status["addresses"]}
    if resource in addresses:
        return addresses[resource]
    if resource is None and addresses:
        first = min(addresses.values(), key=lambda item: item.get("private_ip_index") is None)
        if addresses.keys() <= {first["resource"], *first.get("moves_with", ())}:
            return first
    problem = f"Unknown resource {resource}" if resource else "Specify a resource with --resource"
    names = ", ".join(addresses) or "none"
    raise CommandError(f"{problem}. Resources in this cluster: {names}", ExitCode.USAGE)


def _select_target(cluster_status: StatusResponse, address: AddressStatus) -> str:
    """Return the name of the only node other than the address's active node.

    Raises:
        CommandError: The cluster has no other node, or has several.
    """
    names = [node["node"] for node in cluster_status["nodes"]]
    candidates = [name for name in names if name != address["active_node"]]
    if len(candidates) == 1:
        return candidates[0]
    message = f"Specify the target node with --to. Candidates: {', '.join(candidates) or 'none'}"
    raise CommandError(message, ExitCode.USAGE)
