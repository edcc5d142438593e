"""Checks of this machine and of the running agent.

Judges what is on this machine: versions, the running agent, its socket and its service.

Judges whether the running agent sees what the doctor sees, and what ACLs let it do.
"""

from __future__ import annotations

import re
import stat
import xml.etree.ElementTree as ET
from collections.abc import Iterator, Mapping
from typing import Any

from eip_agent import __version__
from eip_agent.pacemaker.cib import Cib, parse_xml
from eip_agent.state import ClusterView
from eip_agent.tools.doctor.findings import (
    DYNAMODB,
    EVENTS,
    Finding,
    failure,
    note,
    ok,
    remedy,
    warning,
)
from eip_agent.tools.doctor.resources import TRUE_VALUES
from eip_agent.tools.status import describe_problems, is_outdated

_RESTARTS = "after Corosync dies, what runs beside the address is restarted on the good node too"
_VERSIONS = {
    "Pacemaker version": [
        ((2, 0, 3), "failure", "does not tell its view in a form that the agent can read"),
        ((2, 1, 3), "note", f"does not know multiple-active=stop_unexpected: {_RESTARTS}"),
    ],
    "Corosync version": [((3, 1, 1), "warning", "cannot show its links, which tell of a loss")],
}
"""What is wrong with a version that is older than these."""
_START = "systemctl enable --now eip-agent"


def check_versions(pacemaker: str, corosync: str) -> Iterator[Finding]:
    """Judges the outputs of `crm_mon --version` and `corosync -v`."""
    yield _version("Pacemaker version", pacemaker, "pacemaker-cli-utils")
    yield _version("Corosync version", corosync, "corosync")


def _version(check: str, output: str, package: str) -> Finding:
    found = re.search(r"\b[0-9]+(?:\.[0-9]+)+", output)
    if not found:
        return warning(check, "its command does not tell", f"install {package}")
    for oldest, level, lack in _VERSIONS[check]:
        if tuple(map(int, found[0].split("."))) < oldest:
            todo = f"upgrade to {'.'.join(map(str, oldest))} or newer"
            return Finding(level, check, f"{found[0]} {lack}", todo)
    return ok(check, found[0])


def check_agent(answer: Mapping[str, Any]) -> Iterator[Finding]:
    """Judges what the running agent says of itself."""
    running, codes = answer.get("version", ""), answer.get("error_codes", {})
    if is_outdated(answer):
        text = "the running agent is too old to report errors"
        yield warning("Agent", text, "systemctl restart eip-agent")
        return
    if running != __version__:
        text = f"version {running or 'unknown'} runs, but {__version__} is installed"
        yield warning("Agent", text, "systemctl restart eip-agent")
    else:
        yield ok("Agent", f"version {running} runs")
    for text in describe_problems(answer, "conflicting_report"):
        todo = "look at the clock, and whether another agent reports as this instance"
        yield warning("Agent", text, todo)
    yield from _check_aws_calls(answer, codes)
    for text in describe_problems(answer, "cache_writes"):
        yield warning("Agent", text, "look at the disk, and at `state_dir`: break-glass needs it")
    down = sorted(node for node, up in (answer.get("links") or {}).items() if not up)
    if down:
        text = f"do not reach node {', '.join(down)}"
        yield warning("Corosync's links", text, "look at corosync-cfgtool -n")
    for resource in answer["refused_starts"]:
        text = f"a start of {resource} was refused here; it is forgotten when the reason is gone"
        yield note("Agent", text)


def _check_aws_calls(answer: Mapping[str, Any], codes: Mapping[str, str]) -> Iterator[Finding]:
    """Check the results of the running agent's calls to EventBridge and DynamoDB."""
    for text in describe_problems(answer, "publishing"):
        yield failure("Publishing", text, remedy(codes["publishing"], EVENTS))
    for text in describe_problems(answer, "state_reads"):
        yield failure("Reading the state", text, remedy(codes["state_reads"], DYNAMODB))
    if "publishing" not in codes and answer["reports_sent"]:
        yield ok("Publishing", f"EventBridge has taken {answer['reports_sent']} reports")
    elif "publishing" not in codes:
        text = "EventBridge has taken no report of this agent so far, nor refused one"
        yield failure("Publishing", text, "wait some seconds, then run doctor again")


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


def check_here(view: ClusterView) -> Iterator[Finding]:
    """Judges this node in Pacemaker's eyes."""
    if view.state == "offline":
        text = "Pacemaker does not answer on this node"
        yield failure("This node", text, "systemctl start pacemaker")
    elif view.state == "unknown":
        text = f"this node is not seen in Pacemaker: {view.error}"
        yield failure("This node", text, "run doctor as root; correct `node_name`")
    elif view.state != "online":
        text = f"this node is {view.state}: it takes nothing over"
        todo = "pcs node unstandby, pcs node unmaintenance, pcs resource cleanup after a failure"
        yield warning("This node", text, f"{todo}, or wait")
    elif view.health_failures:
        text = "Pacemaker's node health is red here: it takes nothing over"
        yield warning("This node", text, "look at the health attributes: crm_mon -A")
    else:
        yield ok("This node", "online in Pacemaker")


USER = "eip-agent"
RIGHTS = "read xpath /cib write xpath /cib/configuration/constraints write xpath /cib/status"
_NAMESPACE = "http://clusterlabs.org/ns/pacemaker/access/"
_WRITTEN = ("configuration/constraints", "status")
"""What the agent has Pacemaker change: it follows an order, and forgets a refused start."""


def judge_agents_sight(answer: Mapping[str, Any], view: ClusterView) -> Iterator[Finding]:
    """Compares the running agent's own word with what the doctor was just shown."""
    if is_outdated(answer):
        return  # `check_agent` asks for a restart.
    check = "The agent's view"
    report = answer.get("report") or {}
    theirs = report.get("pacemaker", {}).get("state", "unknown")
    if blind := describe_problems(answer, "cluster_polls"):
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
    if not cib.get_option("enable-acl").lower().startswith(TRUE_VALUES):
        return
    access = cib.run("cibadmin", "--query", "--user", USER, "--show-access=namespace")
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
    if view.membership.invalid_names:
        text = f"a report cannot carry the names of {', '.join(map(ascii, view.membership.invalid_names))}"
        todo = "give each node a name of at most 64 letters, digits, dots, dashes and underscores"
        yield warning("Node names", text, todo)


def _writable(marked: ET.Element, path: str) -> bool:
    """Whether an element may be written: by its own mark, or else by the nearest one around it."""
    around = [marked]
    for part in path.split("/"):
        around += around[-1].findall(f"{{*}}{part}")
    marks = [each.tag for each in around if _NAMESPACE in each.tag]
    return bool(marks) and f"{_NAMESPACE}writable" in marks[-1]
