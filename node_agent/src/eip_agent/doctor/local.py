"""Judges what is on this machine: versions, the running agent, its socket and its service."""

from __future__ import annotations

import re
import stat
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any

from eip_agent import __version__
from eip_agent.doctor.finding import Finding, failure, note, ok, warning
from eip_agent.doctor.remedies import DYNAMODB, EVENTS, remedy

if TYPE_CHECKING:
    from eip_agent.remember.sight import PacemakerView

_OLDEST_PACEMAKER, _WELL_KNOWN_PACEMAKER = (2, 0, 3), (2, 1, 3)
"""`crm_mon --output-as=xml` is there since the first, `multiple-active=stop_unexpected` since the
second."""

_OLDEST_COROSYNC = (3, 1, 1)
_START = "systemctl enable --now eip-agent"


def check_versions(pacemaker: str, corosync: str) -> Iterator[Finding]:
    """Judges the outputs of `crm_mon --version` and `corosync -v`."""
    found = _version(pacemaker)
    if found is None:
        yield warning("Pacemaker version", "crm_mon does not tell", "install pacemaker-cli-utils")
    elif found < _OLDEST_PACEMAKER:
        text = f"{_dotted(found)} does not tell its view in a form that the agent can read"
        yield failure("Pacemaker version", text, "upgrade to Pacemaker 2.0.3 or newer")
    elif found < _WELL_KNOWN_PACEMAKER:
        text = (
            f"{_dotted(found)} does not know multiple-active=stop_unexpected: after a Corosync that"
        )
        text += " died, what runs beside the address is restarted on the good node as well"
        yield note("Pacemaker version", text, "Pacemaker 2.1.3 and newer know it")
    else:
        yield ok("Pacemaker version", _dotted(found))
    found = _version(corosync)
    if found is None:
        yield warning("Corosync version", "corosync does not tell", "install corosync")
    elif found < _OLDEST_COROSYNC:
        text = f"{_dotted(found)} cannot show its links, which tell of a loss early"
        yield warning("Corosync version", text, "upgrade to Corosync 3.1.1 or newer")
    else:
        yield ok("Corosync version", _dotted(found))


def _version(text: str) -> tuple[int, ...] | None:
    found = re.search(r"\b([0-9]+(?:\.[0-9]+)+)", text)
    return tuple(int(part) for part in found[1].split(".")) if found else None


def _dotted(version: tuple[int, ...]) -> str:
    return ".".join(map(str, version))


def check_agent(answer: Mapping[str, Any]) -> Iterator[Finding]:
    """Judges what the running agent says of itself."""
    running = answer.get("version", "")
    if running != __version__:
        text = f"version {running or 'unknown'} runs, but {__version__} is installed"
        yield warning("Agent", text, "systemctl restart eip-agent")
    else:
        yield ok("Agent", f"version {running} runs")
    if answer.get("passed_over"):
        text = f"the control plane had report {answer['passed_over']} of this node, ahead of the"
        text += " agent's own; it goes on above that"
        todo = "look at the clock, and whether another agent reports as this instance"
        yield warning("Agent", text, todo)
    for check, key, of in (
        ("Publishing", "publishing", EVENTS),
        ("Reading the state", "reading", DYNAMODB),
    ):
        if answer[key] != "ok":
            yield failure(check, f"fails now: {answer[key]}", remedy(answer[key], of))
    if answer["publishing"] == "ok" and answer["reports_sent"]:
        yield ok("Publishing", f"EventBridge has taken {answer['reports_sent']} reports")
    elif answer["publishing"] == "ok":
        text = "EventBridge has taken no report of this agent so far, nor refused one"
        yield failure("Publishing", text, "wait some seconds, then run doctor again")
    if answer.get("keeping", "ok") != "ok":
        text = f"the state folder cannot be written ({answer['keeping']}):"
        text += " `eip-agent break-glass` needs it"
        yield warning("Agent", text, "look at the disk, and at `state_dir`")
    down = sorted(node for node, up in (answer.get("links") or {}).items() if not up)
    if down:
        text = f"do not reach node {', '.join(down)}"
        yield warning("Corosync's links", text, "look at corosync-cfgtool -n")
    for resource in answer["refused_starts"]:
        text = f"a start of {resource} was refused here; it is forgotten when the reason is gone"
        yield note("Agent", text)


def no_agent(reason: str, *, refused: bool) -> Finding:
    """The finding for an agent that says nothing."""
    if refused:
        return warning("Agent", reason, "run doctor as root or as a member of haclient")
    return failure("Agent", reason, _START)


def check_socket(mode: int, group: str) -> Iterator[Finding]:
    """Judges the socket's permissions; `group` is its group's name."""
    if group != "haclient":
        text = f"the socket's group is {group}: Pacemaker's alert agent, hacluster, cannot ask"
        yield warning("Socket", text, "run the agent by its unit: Group=haclient")
    elif stat.S_IMODE(mode) != 0o660:  # noqa: PLR2004 - a file's mode
        text = f"the socket's mode is {stat.S_IMODE(mode):04o} instead of 0660"
        yield warning("Socket", text, "systemctl restart eip-agent")
    else:
        yield ok("Socket", "for root, haclient and the agent's own user")


def check_service(state: str) -> Iterator[Finding]:
    """Judges the word of `systemctl is-enabled`; empty where there is no systemd."""
    if state in ("disabled", "masked"):
        text = f"eip-agent.service is {state}: there will be no agent after a reboot"
        yield warning("Service", text, _START)
    elif state:
        yield ok("Service", f"eip-agent.service is {state}")


def check_here(view: PacemakerView) -> Iterator[Finding]:
    """Judges this node in Pacemaker's eyes."""
    if view.state == "offline":
        text = "Pacemaker does not answer on this node"
        yield failure("This node", text, "systemctl start pacemaker")
    elif view.state == "unknown":
        text = f"this node is not seen in Pacemaker: {view.unreadable}"
        yield failure("This node", text, "run doctor as root; correct `node_name`")
    elif view.state != "online":
        text = f"this node is {view.state}: it takes nothing over"
        todo = "pcs node unstandby, pcs node unmaintenance, pcs resource cleanup after a failure"
        yield warning("This node", text, f"{todo}, or wait")
    elif view.failing:
        text = "Pacemaker's node health is red here: it takes nothing over"
        yield warning("This node", text, "look at the health attributes: crm_mon -A")
    else:
        yield ok("This node", "online in Pacemaker")
