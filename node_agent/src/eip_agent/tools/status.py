"""`eip-agent status`, and the control socket client that all tools share.

The command prints the running agent's problems, its view of the cluster, its last report, and the
floating IPs in the arbiter's state. In this module, `response` is the agent's status response,
which `eip_agent.control` builds and `eip-agent status --json` prints. `report` is the latest node
report in that response, in the JSON format of `eip_contract.report`.

The arbiter is the service on AWS that receives each node's reports and moves the floating IPs.

The tools run as root, but the agent's unprivileged user owns the socket. The client therefore
trusts neither the socket's path nor the response.
"""

from __future__ import annotations

import contextlib
import json
import os
import shlex
import socket
import sys
import time
from collections.abc import Iterator, Mapping
from typing import Any

from eip_contract.report import ReasonCode
from eip_contract.service import RUNNING, ServiceInstance, ServiceStatus
from eip_contract.state import SETTLED
from eip_contract.validation import MAX_COUNTER, PARSE_ERRORS, parse_json_object

from eip_agent.arbiter_client import OUTAGE_THRESHOLD_SECONDS
from eip_agent.control import RequestError
from eip_agent.ownership import REGISTRATION_GRACE_SECONDS
from eip_agent.system import read_until

_RESPONSE_TIMEOUT_SECONDS = 5.0
_MAX_RESPONSE_BYTES = 1024 * 1024
_REPORT_COUNTERS = ("incarnation", "seq", "observed_at_ms")
_LABEL_WIDTH = 13

# Response keys for the agent's recurring operations. While an operation is failing, its key holds
# the error message and also appears in the response's `error_codes`.
_FAILURE_MESSAGES = {
    "publishing": "cannot send reports to EventBridge",
    "state_reads": "cannot read the arbiter's state",
    "cluster_polls": "cannot read Pacemaker's status",
    "metadata": "cannot read instance metadata",
    "credentials": "cannot refresh the instance role's credentials",
    "cache_writes": "cannot write to the state directory",
}
# Response keys that are empty unless there is a problem. The key's value replaces the braces.
_CONDITION_MESSAGES = {
    "endangered_ip": "a failover to this node would disassociate its own Elastic IP {}",
    "conflicting_report": (
        "the arbiter had report {} from this node, which is newer than any that this agent had "
        "sent; the agent continued with higher report numbers"
    ),
}


class AgentUnavailableError(Exception):
    """The agent did not return a usable response.

    Attributes:
        is_permission_denied: True if the current user may not query the agent.
    """

    def __init__(self, message: str, *, is_permission_denied: bool = False) -> None:
        super().__init__(message)
        self.is_permission_denied = is_permission_denied


def run_status(socket_path: str, *, as_json: bool) -> int:
    """Print the running agent's status. Return exit status 0, or 69 if the agent is unavailable."""
    try:
        with query_agent("status", socket_path) as response:
            if as_json:
                output = json.dumps(response, indent=2)
            else:
                output = format_status(response, time.time() * 1000)
    except AgentUnavailableError as error:
        command = (
            "sudo eip-agent status" if error.is_permission_denied else "systemctl status eip-agent"
        )
        print_error(f"{error}. Run: {command}")
        return os.EX_UNAVAILABLE
    sys.stdout.write(f"{output}\n")
    return os.EX_OK


@contextlib.contextmanager
def query_agent(operation: str, socket_path: str, **fields: str) -> Iterator[dict[str, Any]]:
    """Send a request such as "status" to the agent, and yield its response.

    Read the response inside the `with` block. If that block fails on a missing key or on a value of
    the wrong type, this context manager converts the exception to `AgentUnavailableError`.

    Raises:
        AgentUnavailableError: The agent did not respond, returned an error, or returned a
            malformed response.
    """
    try:
        response = parse_json_object(_send_request({"op": operation, **fields}, socket_path))
    except (OSError, ValueError) as error:
        message = f"cannot query the agent on {socket_path} ({error})"
        raise AgentUnavailableError(
            message, is_permission_denied=isinstance(error, PermissionError)
        ) from error
    if response.get("outcome") != "ok":
        reason = str(response.get("reason"))[:200]
        raise AgentUnavailableError(
            f"the agent on {socket_path} returned an error: {reason}",
            is_permission_denied=response.get("error_code") == RequestError.PERMISSION_DENIED,
        )
    malformed = AgentUnavailableError(f"the agent on {socket_path} returned a malformed response")
    try:
        report = response.get("report")
        # Reject a report whose number or timestamp is out of range.
        if report and not all(0 <= report[name] <= MAX_COUNTER for name in _REPORT_COUNTERS):
            raise malformed
        yield response
    except PARSE_ERRORS as error:
        raise malformed from error


def _send_request(request: Mapping[str, str], socket_path: str) -> bytes:
    """Send one line of JSON to the socket, and return the response line."""
    # `connect` follows symbolic links, so the agent's user could redirect this request to a socket
    # that only root may use. Connecting through a descriptor opened with O_NOFOLLOW prevents that.
    descriptor = os.open(socket_path, os.O_PATH | os.O_NOFOLLOW)
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as connection:
            connection.settimeout(_RESPONSE_TIMEOUT_SECONDS)
            connection.connect(f"/proc/self/fd/{descriptor}")
            connection.sendall(json.dumps(request).encode() + b"\n")
            return read_until(b"\n", connection, _RESPONSE_TIMEOUT_SECONDS, _MAX_RESPONSE_BYTES)
    finally:
        os.close(descriptor)


def format_status(response: Mapping[str, Any], now_epoch_ms: float) -> str:
    """Return the text of `eip-agent status`, with each section's label in the left column."""
    sections = {
        "agent": [f"version {response['version']}"],
        "problems": list_problems(response) or ["none detected on this node"],
    }
    if response["report"]:
        sections["service"] = _format_services(response["report"])
        sections["cluster"] = _format_cluster_view(response["report"])
        sections["last sent"] = _format_last_sent(response, now_epoch_ms)
    sections["arbiter"] = _format_arbiter_state(response)
    lines = []
    for label, (first_line, *other_lines) in sections.items():
        lines.append(label.ljust(_LABEL_WIDTH) + first_line)
        lines += [" " * _LABEL_WIDTH + line for line in other_lines]
    return "\n".join(map(sanitize, lines))


def _format_services(report: Mapping[str, Any]) -> list[str]:
    """Return a line for each node on which an IP's service is active, in this partition."""
    lines = []
    for name, resource in report["resources"].items():
        service = resource.get("service")
        if not service or not service["instances"]:
            state = "stopped in this partition" if service else "unknown"
            lines.append(f"{state}: the service of {name}")
            continue
        # Only a node that runs the IP's resource lists the service's resources.
        names = ", ".join(service["resources"]) or f"the service of {name}"
        lines += (
            f"{each['state']} on {each['node']}: {each['resource'] or names}"
            for each in service["instances"]
        )
    return lines or ["none"]


def find_service_problems(response: Mapping[str, Any]) -> Iterator[str]:
    """Yield a message for each IP whose service is not seen running on the IP's active node.

    This uses the same observations as the arbiter. An active node outside this node's partition is
    skipped, because its service cannot be observed from here.
    """
    report = response.get("report") or {}
    for name, resource in report.get("resources", {}).items():
        instance_id = response.get("addresses", {}).get(name, {}).get("active_node")
        node = response.get("node_names", {}).get(instance_id)
        if not (service := resource.get("service")):
            if resource.get("missing_service"):
                yield f"it is unknown whether the service of {name} is running here"
        elif node in report["pacemaker"]["members"]:
            instances = tuple(ServiceInstance(**each) for each in service["instances"])
            status = ServiceStatus(instances, is_disabled=service["is_disabled"])
            if (instance := status.get_instance(node, name)).state != RUNNING:
                subject = instance.resource or "the service"
                yield f"{node} has the IP of {name}, but {subject} is {instance.state} there"


def _format_cluster_view(report: Mapping[str, Any]) -> list[str]:
    """Return lines with this node's Pacemaker state, resources and public IPs."""
    pacemaker = report["pacemaker"]
    quorum = "quorate" if pacemaker["quorate"] else "not quorate"
    quorum_mode = pacemaker["quorum_mode"]
    members = ", ".join(pacemaker["members"]) or "none"
    public_ips = "unknown"
    if report["public_ips"] is not None:
        public_ips = ", ".join(report["public_ips"]) or "none"
    return [
        f"Pacemaker {pacemaker['state']}, {quorum} ({quorum_mode}), members: {members}",
        *(f"{name}: {resource['state']}" for name, resource in report["resources"].items()),
        f"public IPs on this node: {public_ips}",
    ]


def _format_last_sent(response: Mapping[str, Any], now_epoch_ms: float) -> list[str]:
    """Return lines for the last report that AWS accepted, and for any newer unsent report."""
    latest, sent = response["report"], response.get("last_sent")
    if sent:
        total = response["reports_sent"]
        lines = [f"{_describe_report(sent)}, {sent['age_seconds']:.1f} s ago, {total} sent"]
    else:
        lines = ["none: AWS has not accepted a report from this agent yet"]
    if not sent or _format_report_number(sent) != _format_report_number(latest):
        age_seconds = max(0.0, (now_epoch_ms - latest["observed_at_ms"]) / 1000)
        lines.append(f"not sent yet: {_describe_report(latest)}, {age_seconds:.1f} s old")
    return lines


def _describe_report(report: Mapping[str, Any]) -> str:
    """Return a label in the form "report <agent run>.<sequence number>, <cause>"."""
    return f"report {_format_report_number(report)}, {report['cause']}"


def _format_report_number(report: Mapping[str, Any]) -> str:
    """Return a report's number, such as "4.9".

    The first part (`incarnation`) increases when the agent restarts. The second part (`seq`)
    increases with each report.
    """
    return f"{report['incarnation']}.{report['seq']}"


def _format_arbiter_state(response: Mapping[str, Any]) -> list[str]:
    """Return lines that show which node has each floating IP, according to the arbiter.

    The first line shows how long ago the agent read the arbiter's state.
    """
    age_seconds = response["status_age_seconds"]
    lines = ["state not read yet" if age_seconds is None else f"state read {age_seconds} s ago"]
    for resource, address in response["addresses"].items():
        instance_id = address["active_node"]
        node = response["node_names"].get(instance_id, instance_id) or "no node"
        # The phase is SETTLED when no move of the IP is in progress.
        location = f"on {node}" if address["phase"] == SETTLED else f"moving to {node}"
        lines.append(f"{resource}: {address['address']} is {location}")
    return lines


def list_problems(response: Mapping[str, Any]) -> list[str]:
    """Return a message for each problem in the response, the most serious first.

    Communication problems come first, because the arbiter cannot learn of any other problem while
    it receives no reports from this node.
    """
    problems = list(_find_arbiter_problems(response))
    if response.get("report") is None:
        return [*problems, "the agent has not built its first report yet"]
    return [*problems, *_find_cluster_problems(response), *_find_node_problems(response)]


def _find_arbiter_problems(response: Mapping[str, Any]) -> Iterator[str]:
    """Yield problems in the communication between the agent and the arbiter."""
    unregistered_seconds = response.get("duration_seconds", {}).get("unregistered") or 0
    # A new instance is briefly unregistered, so this is a problem only after a grace period.
    if unregistered_seconds >= REGISTRATION_GRACE_SECONDS:
        duration = _format_duration_suffix(response, "unregistered")
        yield (
            f"this instance is not registered with the arbiter{duration}, so its reports are "
            "ignored. Check the instance's eip-arbiter:cluster tag."
        )
    # The agent can send reports via EventBridge or via the arbiter's Lambda function URL. A
    # "publishing" error means that both fail. An "eventbridge" error alone therefore means that the
    # function URL still works.
    if has_error(response, "eventbridge") and not has_error(response, "publishing"):
        error = response["transports"]["eventbridge"]
        yield f"cannot send reports to EventBridge: {error}; using the function URL instead"
    yield from describe_problems(response, "publishing", "state_reads")
    # EventBridge also accepts the reports that the arbiter then rejects.
    unaccepted_seconds = response.get("duration_seconds", {}).get("unaccepted") or 0
    is_explained = has_error(response, "publishing") or has_error(response, "state_reads")
    if unaccepted_seconds >= OUTAGE_THRESHOLD_SECONDS and not is_explained:
        duration = _format_duration_suffix(response, "unaccepted")
        reason = "see the arbitration function's log"
        if has_error(response, "function_url"):
            reason = response["transports"]["function_url"]
        yield f"the arbiter is not accepting this node's reports{duration}: {reason}"


def _find_cluster_problems(response: Mapping[str, Any]) -> Iterator[str]:
    """Yield problems with Pacemaker, its resources, node health, quorum and peers."""
    report = response["report"]
    state = report["pacemaker"]["state"]
    yield from describe_problems(response, "cluster_polls")
    is_explained_by_failed_poll = state == "unknown" and has_error(response, "cluster_polls")
    if state != "online" and not is_explained_by_failed_poll:
        duration = _format_duration_suffix(response, "pacemaker")
        yield f"this node's Pacemaker state is {state}{duration}, so it cannot take over"
    yield from _find_resource_problems(response)
    yield from (f"{problem}. Run: crm_mon -1" for problem in find_service_problems(response))
    yield from _find_failover_obstacles(response)
    for check in report["health"]["failing"]:
        yield f"this node is unhealthy{_format_duration_suffix(response, 'health')}: {check}"
    if state == "online" and not report["pacemaker"]["quorate"]:
        yield f"this node's partition has no quorum{_format_duration_suffix(response, 'quorum')}"
    for peer in report["suspects"]:  # The nodes that this node cannot reach.
        duration = _format_duration_suffix(response, f"peer {peer['node_name']}")
        yield f"this node cannot reach {peer['node_name']}{duration}"


def _find_resource_problems(response: Mapping[str, Any]) -> Iterator[str]:
    """Yield a message for each faulty resource."""
    for name, resource in response["report"]["resources"].items():
        if duplicate := resource.get("duplicate"):
            nodes = ", ".join(duplicate["nodes"])
            fact = f"{duplicate['resource']} is active on multiple nodes ({nodes})"
            impact = ", and the service is blocked" if duplicate["is_blocked"] else ""
            yield f"{fact}{impact}. {describe_duplicate_remediation(name)}"
        if member := resource.get("inherits_block"):
            yield f"{describe_inherited_block(member)}. Run: eip-agent setup"
        if resource["state"] == "failed":
            duration = _format_duration_suffix(response, f"resource {name}")
            yield f"{name} has failed on this node{duration}"


def _find_failover_obstacles(response: Mapping[str, Any]) -> Iterator[str]:
    """Yield a message for each resource that could not fail over."""
    for name, resource in response["report"]["resources"].items():
        reason = resource.get("reason", "")
        has_failed = resource.get("reason_code") == ReasonCode.RESOURCE_FAILED.value
        if has_failed and resource.get("reason_subject") in response["refused_starts"]:
            continue  # The agent clears this failure before a failover.
        # Both keys are predictions by Pacemaker's scheduler, and are None without a prediction.
        # `could_run` is whether this node could run the resource. `next_node` is the node that
        # would take over, or "" if no node would.
        if resource.get("could_run") is False:
            yield f"Pacemaker would not run {name} on this node in a failover: {reason}"
        elif resource.get("next_node") == "":
            yield f"no node would take over {name} if the active node failed: {reason}"


def describe_duplicate_remediation(resource: str) -> str:
    """Return how to stop the duplicates in a watched resource's service.

    The text names no node to keep, because each node can wrongly believe that it has the IP.
    """
    return (
        "Find the NODE that has the IP, in EC2 or with eip-arbiter status. On every other node, "
        f"run: eip-agent stop-duplicates {shlex.quote(resource)} --keep NODE"
    )


def describe_inherited_block(member: str) -> str:
    """Return the message for a group member that has no `multiple-active` value of its own."""
    return f"{member} inherits multiple-active=block, so Pacemaker would never stop its duplicate"


def _find_node_problems(response: Mapping[str, Any]) -> Iterator[str]:
    """Yield problems with this EC2 instance and with the agent itself."""
    for resource, problem in response.get("interface_problems", {}).items():
        yield f"the floating IP of {resource} cannot move to this node: the instance {problem}"
    # "endangered_ip" is set if this node has an Elastic IP of its own that a failover to this node
    # would disassociate. The other three keys hold errors from the agent's recurring operations.
    yield from describe_problems(
        response, "endangered_ip", "metadata", "credentials", "cache_writes"
    )
    for task, error in response.get("task_errors", {}).items():
        yield f"the agent's task {task} is failing: {error}. Run: journalctl -u eip-agent"
    # If the eip-agent daemon refuses a resource start, Pacemaker records a failed start. The daemon
    # cleans up that failure later.
    for resource in response["refused_starts"]:
        yield f"a start of {resource} was refused; the agent will clean up the failure"
    if has_error(response, "function_url"):
        yield f"cannot send reports to the function URL: {response['transports']['function_url']}"
    # This key is set if the arbiter had a report from this node with a higher number than any that
    # the running agent had sent.
    yield from describe_problems(response, "conflicting_report")


def describe_problems(response: Mapping[str, Any], *keys: str) -> list[str]:
    """Look up `keys` in the agent's status response, and return a message for each problem found.

    Each key must be in `_FAILURE_MESSAGES` or `_CONDITION_MESSAGES`. `eip-agent doctor` also calls
    this function, so that both tools print the same message for a problem.
    """
    messages = []
    for key in keys:
        if key in _CONDITION_MESSAGES:
            if response.get(key):
                messages.append(_CONDITION_MESSAGES[key].format(response[key]))
        elif has_error(response, key):
            duration = _format_duration_suffix(response, key)
            messages.append(f"{_FAILURE_MESSAGES[key]}{duration}: {response[key]}")
    return messages


def has_error(response: Mapping[str, Any], operation: str) -> bool:
    """Return True if the response has an error code for an operation such as "publishing"."""
    return operation in response.get("error_codes", ())


def _format_duration_suffix(response: Mapping[str, Any], condition: str) -> str:
    """Return how long a condition has lasted, such as " (for 4 s)", or "" if that is unknown."""
    seconds = response.get("duration_seconds", {}).get(condition)
    return "" if seconds is None else f" (for {format_duration(round(seconds))})"


def format_duration(seconds: int) -> str:
    """Format a duration in whole seconds, minutes, hours or days.

    A larger unit is used only from a value of 3, so "179 s" is followed by "3 min".
    """
    for unit_seconds, unit in ((86_400, "days"), (3600, "h"), (60, "min")):
        if seconds >= 3 * unit_seconds:
            return f"{seconds // unit_seconds} {unit}"
    return f"{seconds} s"


def print_error(*lines: str) -> None:
    """Print an error message to standard error, prefixed with the program's name."""
    sys.stderr.write("eip-agent: " + "\n".join(map(sanitize, lines)) + "\n")


def sanitize(text: str) -> str:
    """Replace unprintable characters, including newlines, with question marks.

    Some text comes from other machines, and must not be able to control the operator's terminal.
    """
    return "".join(character if character.isprintable() else "?" for character in text)
