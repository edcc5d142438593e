"""Judges whether a Pacemaker alert tells the agent of each change at once.

No tool of Pacemaker's resolves alerts: they are read from the CIB.
"""

from __future__ import annotations

import os
import xml.etree.ElementTree as ET
from collections.abc import Iterator

from eip_agent.doctor.finding import Finding, note, ok, warning
from eip_agent.settings import Settings

ALERT_AGENT = "/usr/lib/eip-agent/eip-agent-alert"
_NAME, _DEFAULT_SOCKET = "/eip-agent-alert", Settings.socket
_ALERT_CHECK = "Pacemaker alert"
_WANTED = ("nodes", "resources")
_FALSE = ("false", "no", "off", "0", "n")


def judge_alerts(alerts: ET.Element | None, socket: str) -> Finding:
    """Judges the CIB's section `alerts`; `socket` is the path of the agent's.

    One alert that reaches the agent is enough; otherwise the best of ours says what is wrong.
    """
    ours = [a for a in alerts or () if a.tag == "alert" and a.get("path", "").endswith(_NAME)]
    found = [_judge(alert, socket) for alert in ours]
    if not found:
        text = "no alert tells the agent of changes: it sees them seconds later, when it looks"
        return warning(_ALERT_CHECK, text, f"pcs alert create id=eip-agent path={ALERT_AGENT}")
    return min(found, key=lambda finding: finding.level == "warning")


def _judge(alert: ET.Element, socket: str) -> Finding:
    name = alert.get("id", "?")
    for text, todo in _faults(alert, name, socket):
        return warning(
            _ALERT_CHECK, f"{text}: the agent sees changes seconds later, when it looks", todo
        )
    if not alert.findall("recipient") and socket != _DEFAULT_SOCKET:
        text = f"{name} tells {_DEFAULT_SOCKET}, but the agent's socket is {socket}"
        return note(_ALERT_CHECK, text, f"pcs alert recipient add {name} value={socket}")
    return ok(_ALERT_CHECK, f"{name} tells the agent of each change at once")


def _faults(alert: ET.Element, name: str, socket: str) -> Iterator[tuple[str, str]]:
    """What keeps an alert from the agent, and its remedy; the weightiest first."""
    path = alert.get("path", "")
    if path != ALERT_AGENT and not os.access(path, os.X_OK):
        text = f"{name} runs {path}, which cannot be run on this node"
        yield text, f"pcs alert update {name} path={ALERT_AGENT}"
    if _is_off(alert):
        yield f"{name} is switched off", f"pcs alert update {name} meta enabled=true"
    if left_out := _left_out(alert.find("select")):
        text = f"{name} leaves out alerts of {' and '.join(left_out)}"
        yield text, f"cibadmin --delete --xpath \"//alert[@id='{name}']/select\""
    recipients = alert.findall("recipient")
    if any(r.get("value") == socket and not _is_off(r) for r in recipients):
        return
    for recipient in recipients:
        value, identity = recipient.get("value", ""), recipient.get("id", "?")
        if value == socket:
            text = f"{name} has the recipient {value}, which is switched off"
            yield text, f"pcs alert recipient update {identity} meta enabled=true"
        else:
            text = f"{name} has the recipient {value!a}, which is taken for the agent's socket"
            yield text, f"pcs alert recipient remove {identity}; it needs an alert of its own"


def _left_out(select: ET.Element | None) -> list[str]:
    """What a filter keeps back of what the agent wants to know; without one all of it is told."""
    if select is None or not len(select):
        return []
    return [kind for kind in _WANTED if select.find(f"select_{kind}") is None]


def _is_off(element: ET.Element) -> bool:
    pairs = element.iterfind("meta_attributes/nvpair")
    return any(p.get("name") == "enabled" and p.get("value", "").lower() in _FALSE for p in pairs)
