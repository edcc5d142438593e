"""`eip-agent status`, and the client of the control socket.

Asks the running agent over its socket. Root asks, and trusts neither the path nor the answer.

What is wrong at this node by the running agent's own status, the worst first, and since when.

The running agent's status for people: what is wrong, what it sees, sent and read.
"""

from __future__ import annotations

import contextlib
import json
import os
import socket
import sys
import time
from collections.abc import Iterator, Mapping
from typing import Any

from eip_contract.state import SETTLED
from eip_contract.validation import MAX_COUNTER, PARSE_ERRORS, parse_json_object

from eip_agent.control import STATUS_SCHEMA_VERSION, RequestError
from eip_agent.ownership import REGISTRATION_GRACE_SECONDS
from eip_agent.system import read_until

_ANSWER_SECONDS = 5.0
_MOST_BYTES = 1024 * 1024
_COUNTERS = ("incarnation", "seq", "observed_at_ms")


class AgentUnavailableError(Exception):
    """Nothing usable came from the agent; `refused` tells that we may not ask."""

    def __init__(self, *lines: str, refused: bool = False) -> None:
        super().__init__(*lines)
        self.refused = refused


@contextlib.contextmanager
def query_agent(operation: str, path: str) -> Iterator[dict[str, Any]]:
    """The answer of the agent behind this socket, for a block that reads it.

    Raises:
        NoAnswerError: no agent answers us there, or the block cannot read the answer.
    """
    try:
        answer = parse_json_object(_ask(operation, path))
    except (OSError, ValueError) as error:
        refused = isinstance(error, PermissionError)
        raise AgentUnavailableError(
            f"no agent answers on {path} ({error})", refused=refused
        ) from error
    if answer.get("outcome") != "ok":
        message = f"the agent on {path} says: {answer.get('reason')!s:.200}"
        refused = answer.get("error_code") == RequestError.PERMISSION_DENIED
        raise AgentUnavailableError(message, refused=refused)
    unreadable = AgentUnavailableError(f"the answer on {path} cannot be read")
    try:
        report = answer.get("report")
        if report and not all(0 <= report[name] <= MAX_COUNTER for name in _COUNTERS):
            raise unreadable
        yield answer
    except PARSE_ERRORS as error:
        raise unreadable from error


def _ask(operation: str, path: str) -> bytes:
    # `connect` would follow a link to any socket that only root may reach.
    held = os.open(path, os.O_PATH | os.O_NOFOLLOW)
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as channel:
            channel.settimeout(_ANSWER_SECONDS)
            channel.connect(f"/proc/self/fd/{held}")
            channel.sendall(f'{{"op":"{operation}"}}\n'.encode())
            return read_until(b"\n", channel, _ANSWER_SECONDS, _MOST_BYTES)
    finally:
        os.close(held)


_SENTENCES = {
    "publishing": "EventBridge accepts no reports{since}: {}",
    "state_reads": "the state cannot be read{since}: {}",
    "cluster_polls": "Pacemaker cannot be read{since}: {}",
    "metadata": "the metadata service does not answer{since}: {}",
    "credentials": "the instance role's credentials cannot be refreshed{since}: {}",
    "cache_writes": "the state folder cannot be written: {}",
    "endangered_ip": "a move to this node would throw off {}, an Elastic IP of its own",
    "conflicting_report": "the control plane had report {} of this node, ahead of the agent's own; it"
    " goes on above that",
}
_FACTS = ("endangered_ip", "conflicting_report")
"""Fields that hold a value if there is a problem. The other fields describe calls."""


def is_outdated(response: Mapping[str, Any]) -> bool:
    """Return True if the agent must be restarted before the tools can read its status."""
    return response.get("schema_version") != STATUS_SCHEMA_VERSION


def has_error(answer: Mapping[str, Any], call: str) -> bool:
    """Return True if the agent's status has an error code for this call."""
    return call in answer.get("error_codes", ())


def describe_problems(answer: Mapping[str, Any], *keys: str) -> list[str]:
    """A sentence for each of these fields that tells of a trouble; `doctor` says the same."""
    wrong = [key for key in keys if (answer.get(key) if key in _FACTS else has_error(answer, key))]
    return [_SENTENCES[key].format(answer[key], since=_for(answer, key)) for key in wrong]


def list_problems(answer: Mapping[str, Any]) -> list[str]:
    """One sentence for each: first what keeps this node from being heard, then what it would say.

    Args:
        answer: the running agent's status. What an older agent does not tell is left out.
    """
    if is_outdated(answer):
        return ["the running agent is too old to report errors. Run: systemctl restart eip-agent"]
    found = list(_of_the_control_plane(answer))
    report = answer.get("report")
    if report is None:
        return [*found, "the agent has composed no report so far"]
    return [*found, *_of_pacemaker(answer, report), *_of_the_node(answer, report)]


def _of_the_control_plane(answer: Mapping[str, Any]) -> Iterator[str]:
    if (answer.get("duration_seconds", {}).get("unregistered") or 0) >= REGISTRATION_GRACE_SECONDS:
        yield (
            "the control plane does not have this instance, so that its reports count for nothing:"
            f" look at the instance's tag eip-arbiter:cluster{_for(answer, 'unregistered')}"
        )
    ways = answer.get("transports", {})
    if has_error(answer, "eventbridge") and not has_error(answer, "publishing"):
        yield f"EventBridge accepts no reports: {ways['eventbridge']}; the function URL does"
    yield from describe_problems(answer, "publishing", "state_reads")


def _of_pacemaker(answer: Mapping[str, Any], report: Mapping[str, Any]) -> Iterator[str]:
    pacemaker, is_unreadable = report["pacemaker"], has_error(answer, "cluster_polls")
    yield from describe_problems(answer, "cluster_polls")
    if pacemaker["state"] != "online" and not (is_unreadable and pacemaker["state"] == "unknown"):
        since = _for(answer, "pacemaker")
        yield f"this node is {pacemaker['state']} in Pacemaker{since}: it takes nothing over"
    yield from _of_resources(answer, report["resources"])
    for text in report["health"]["failing"]:
        yield f"this node is unhealthy{_for(answer, 'health')}: {text}"
    if pacemaker["state"] == "online" and not pacemaker["quorate"]:
        yield f"this node's side has no quorum{_for(answer, 'quorum')}"
    for raw in report["suspects"]:
        name = raw["node_name"]
        yield f"this node cannot reach {name}{_for(answer, f'peer {name}')}"


def _of_resources(
    answer: Mapping[str, Any], resources: Mapping[str, Mapping[str, Any]]
) -> Iterator[str]:
    """What has failed, and then what could not be taken over."""
    for name, raw in resources.items():
        if raw["state"] == "failed":
            yield f"{name} has failed on this node{_for(answer, f'resource {name}')}"
    for name, raw in resources.items():
        if raw.get("could_run") is False:
            yield f"Pacemaker could not run {name} on this node: {raw.get('reason', '')}"
        elif raw.get("next_node") == "":
            yield f"no node would take {name} over now: {raw.get('reason', '')}"


def _of_the_node(answer: Mapping[str, Any], report: Mapping[str, Any]) -> Iterator[str]:
    for name, lacks in answer.get("interface_problems", {}).items():
        yield f"the address of {name} cannot come here: this instance {lacks}, says EC2"
    yield from describe_problems(answer, "endangered_ip", "metadata", "credentials", "cache_writes")
    failing = set(answer["failing_checks"]) - set(report["health"]["failing"])
    for name in sorted(failing):
        yield f"failing check: {name}"
    for name in answer["refused_starts"]:
        yield f"a refused start of {name} will be cleaned up"
    if has_error(answer, "function_url"):
        message = answer["transports"]["function_url"]
        yield f"the function's URL did not take the last urgent report: {message}"
    yield from describe_problems(answer, "conflicting_report")


def _for(answer: Mapping[str, Any], key: str) -> str:
    seconds = answer.get("duration_seconds", {}).get(key)
    return "" if seconds is None else f" (for {format_duration(round(seconds))})"


def format_duration(seconds: int) -> str:
    """A duration, in the largest unit of which it has three."""
    for size, unit in ((86_400, "days"), (3600, "h"), (60, "min")):
        if seconds >= 3 * size:
            return f"{seconds // size} {unit}"
    return f"{seconds} s"


_INDENT = " " * 13
_REPORT = "report {incarnation}.{seq}, {cause}"


def run_status(path: str, *, as_json: bool) -> int:
    """Print the agent's status, and return the exit status."""
    try:
        sys.stdout.write(status(path, as_json=as_json) + "\n")
    except AgentUnavailableError as error:
        print_error(*error.args)
        return os.EX_UNAVAILABLE
    return os.EX_OK


def print_error(*lines: str) -> None:
    """Print an error message to standard error."""
    sys.stderr.write("eip-agent: " + "\n".join(map(sanitize, lines)) + "\n")


def status(path: str, *, as_json: bool) -> str:
    """What the agent behind this socket says of itself."""
    with query_agent("status", path) as answer:
        return json.dumps(answer, indent=2) if as_json else status_page(answer, time.time() * 1000)


def status_page(answer: Mapping[str, Any], now_epoch_ms: float) -> str:
    """The lines of `eip-agent status`; text of other machines loses what a terminal would obey."""
    report = answer["report"]
    worst, *others = list_problems(answer) or ["none that this agent can see"]
    lines = [f"agent        version {answer['version']}", f"problems     {worst}"]
    lines += [_INDENT + text for text in others]
    if is_outdated(answer):
        return "\n".join(map(sanitize, lines))
    if report:
        lines += _sees(report) + _said(report, answer, now_epoch_ms)
    lines += _answered(answer)
    return "\n".join(map(sanitize, lines))


def _sees(report: Mapping[str, Any]) -> list[str]:
    pacemaker = report["pacemaker"]
    quorate = "quorate" if pacemaker["quorate"] else "not quorate"
    members = ", ".join(pacemaker["members"]) or "nobody"
    mode = pacemaker.get("quorum_mode", "unknown")
    lines = [f"sees         Pacemaker {pacemaker['state']}, {quorate} ({mode}), members: {members}"]
    lines += [f"{_INDENT}{name}: {raw['state']}" for name, raw in report["resources"].items()]
    ips = report["public_ips"]
    here = "unknown" if ips is None else ", ".join(ips) or "none"
    return [*lines, f"{_INDENT}public addresses here: {here}"]


def _said(report: Mapping[str, Any], answer: Mapping[str, Any], now_epoch_ms: float) -> list[str]:
    """What EventBridge took: that alone was said."""
    taken = answer.get("last_sent")
    lines = ["last sent    nothing: EventBridge has taken no report of this agent so far"]
    if taken:
        ago = f"{taken['age_seconds']:.1f} s ago, {answer['reports_sent']} sent"
        lines = [f"last sent    {_REPORT.format_map(taken)}, {ago}"]
    if not taken or (report["incarnation"], report["seq"]) != (taken["incarnation"], taken["seq"]):
        age = max(0.0, (now_epoch_ms - report["observed_at_ms"]) / 1000)
        lines.append(f"{_INDENT}not sent yet: {_REPORT.format_map(report)}, {age:.1f} s old")
    return lines


def _answered(answer: Mapping[str, Any]) -> list[str]:
    age = answer["status_age_seconds"]
    lines = ["state read   " + ("never" if age is None else f"{age} s ago")]
    for name, raw in answer["addresses"].items():
        holder = answer["node_names"].get(raw["active_node"], raw["active_node"]) or "no node"
        where = "on" if raw["phase"] == SETTLED else "moving to"
        lines.append(f"{_INDENT}{name}: {raw['address']} is {where} {holder}")
    return lines


def sanitize(text: str) -> str:
    """Text as a terminal may see it: some of it comes from other machines."""
    return "".join(c if c.isprintable() else "?" for c in text)
