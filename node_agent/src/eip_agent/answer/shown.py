"""The running agent's status for people: what is wrong, what it sees, sent and read."""

from __future__ import annotations

import json
import time
from collections.abc import Mapping
from typing import Any

from eip_contract.state import SETTLED

from eip_agent.answer.client import query_agent
from eip_agent.answer.troubles import list_problems

_INDENT = " " * 13
_REPORT = "report {incarnation}.{seq}, {cause}"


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
    taken = answer.get("taken")
    lines = ["last sent    nothing: EventBridge has taken no report of this agent so far"]
    if taken:
        ago = f"{taken['ago_seconds']:.1f} s ago, {answer['reports_sent']} sent"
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
