"""Judges whether the running agent sees what the doctor sees, and what ACLs let it do."""

from __future__ import annotations

import xml.etree.ElementTree as ET
from collections.abc import Iterator, Mapping
from typing import Any

from eip_agent.answer.troubles import describe_problems
from eip_agent.doctor.finding import Finding, failure, note, ok, warning
from eip_agent.doctor.resources import TRUE_VALUES
from eip_agent.observe.cib import Cib, parse_xml
from eip_agent.remember.sight import ClusterView

USER = "eip-agent"
RIGHTS = "read xpath /cib write xpath /cib/configuration/constraints write xpath /cib/status"
_NAMESPACE = "http://clusterlabs.org/ns/pacemaker/access/"
_WRITTEN = ("configuration/constraints", "status")
"""What the agent has Pacemaker change: it follows an order, and forgets a refused start."""


def judge_agents_sight(answer: Mapping[str, Any], view: ClusterView) -> Iterator[Finding]:
    """Compares the running agent's own word with what the doctor was just shown."""
    check = "The agent's view"
    report = answer.get("report") or {}
    theirs = report.get("pacemaker", {}).get("state", "unknown")
    if blind := describe_problems(answer, "looking"):
        todo = "if Pacemaker's ACLs are on, let the agent read the CIB; journalctl -u eip-agent"
        yield failure(check, blind[0], todo)
    elif report and theirs in ("unknown", "offline") and view.state not in ("unknown", "offline"):
        text = f"you see this node {view.state}, but the agent sees it {theirs}"
        yield failure(check, text, "journalctl -u eip-agent; look at Pacemaker's ACLs")
    elif report and view.node_name and report.get("node_name") != view.node_name:
        text = f"the agent reports as {report.get('node_name')}, but Pacemaker calls this node"
        yield failure(check, f"{text} {view.node_name}", "systemctl restart eip-agent")
    elif report:
        yield ok(check, f"the agent sees Pacemaker as you do: this node is {theirs}")


def judge_acls(cib: Cib) -> Iterator[Finding]:
    """Judges what Pacemaker's ACLs let the agent do, by Pacemaker's own evaluation of them."""
    check = "Pacemaker ACLs"
    if not cib.option("enable-acl").lower().startswith(TRUE_VALUES):
        return
    access = cib.ask(cib.settings.cibadmin, "--query", "--user", USER, "--show-access=namespace")
    marked = parse_xml(access.output, "cibadmin")
    hidden = (e.tag for e in marked.iter() if e.tag.startswith(f"{{{_NAMESPACE}denied}}"))
    denied = next(hidden, "").rpartition("}")[2]
    refused = " and ".join(path for path in _WRITTEN if not _writable(marked, path))
    if denied:
        text = f"ACLs hide {denied} from the user {USER}, so the agent may misjudge a failover"
        yield failure(check, text, _permit(cib))
    elif refused:
        text = f"ACLs let the user {USER} read, but not write {refused}:"
        text += " it can neither carry out a switchover nor clean up a refused start"
        yield failure(check, text, _permit(cib))
    else:
        yield ok(check, f"ACLs are on, and let the user {USER} read and write what it has to")


def _permit(cib: Cib) -> str:
    """What to type so that the agent may do all: a user that has a role cannot be created again."""
    role = cib.root.find(f"configuration/acls/acl_target[@id='{USER}']/role")
    if role is not None:
        return f"pcs acl permission add {role.get('id')} {RIGHTS}"
    create = f"pcs acl role create eip-agent-role {RIGHTS}"
    return f"{create}; pcs acl user create {USER} eip-agent-role"


def judge_names(view: ClusterView, trouble: str, settings_name: str) -> Iterator[Finding]:
    """Judges the nodes' names; `error` is why Pacemaker does not say this one's."""
    check = "Node name"
    if trouble:
        text = f"Pacemaker does not say what it calls this node: {trouble}"
        yield note(check, f"{text}; taken for {settings_name}")
    elif view.node_name.lower() not in ("", settings_name.lower()):
        yield note(check, f"Pacemaker calls this node {view.node_name}, not {settings_name}")
    if view.invalid_names:
        text = f"a report cannot carry the names of {', '.join(map(ascii, view.invalid_names))}"
        todo = "give each node a name of at most 64 letters, digits, dots, dashes and underscores"
        yield warning("Node names", text, todo)


def _writable(marked: ET.Element, path: str) -> bool:
    """Whether an element may be written: by its own mark, or else by the nearest one around it."""
    around = [marked]
    for part in path.split("/"):
        around += around[-1].findall(f"{{*}}{part}")
    marks = [each.tag for each in around if _NAMESPACE in each.tag]
    return bool(marks) and f"{_NAMESPACE}writable" in marks[-1]
