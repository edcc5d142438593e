"""Checks of the watched resources and of the alert.

Judges the watched resources as Pacemaker resolves them, and what its scheduler makes of them.

Judges whether a Pacemaker alert tells the agent of each change at once.

No tool of Pacemaker's resolves alerts: they are read from the CIB.
"""

from __future__ import annotations

import os
import re
import xml.etree.ElementTree as ET
from collections.abc import Collection, Iterator, Mapping

from eip_contract.report import ReasonCode

from eip_agent.config import Settings
from eip_agent.pacemaker.cib import Cib
from eip_agent.pacemaker.crm_mon import (
    OUTVOTED_CONSTRAINT,
    find_assigned_nodes,
    find_group_or_self,
    find_primitives,
    find_top_level,
    get_base_name,
)
from eip_agent.pacemaker.scheduler import build_unknown_placements, predict_placements
from eip_agent.state import Placement
from eip_agent.system import CommandError
from eip_agent.tools.doctor.findings import Finding, failure, note, ok, warning

START_TIMEOUT_SECONDS, LEAST_START_TIMEOUT_SECONDS = 60.0, 20.0
"""What a start should have, and what the arbiter's times need: see docs/timing.md."""

RESOURCE_AGENT = "ocf:eip-arbiter:eip"
_LONGEST_INTERVAL_SECONDS = 60.0
TRUE_VALUES = ("true", "yes", "on", "1", "y")


def chances_of(cib: Cib, holders: Mapping[str, str]) -> dict[str, Placement]:
    """What Pacemaker's scheduler says of the watched resources; unknown where it does not."""
    try:
        return predict_placements(cib, holders)
    except (CommandError, OSError) as error:
        return build_unknown_placements(cib.settings.resources, error)


def judge_chance(name: str, chance: Placement, node: str, members: Collection[str]) -> Finding:
    """Judges what the scheduler says of a resource on this node; what it does not say is no yes."""
    check = f"Failover of {name}"
    todo = f"crm_resource --why --resource {name}; pcs constraint"
    if chance.could_run is False:
        text = f"{node} cannot take {name} over: {chance.reason}"
        return failure(check, text, todo)
    if chance.could_run is None:
        text = f"nobody knows whether {node} could take {name} over: {chance.reason}"
        is_too_large = chance.reason_code is ReasonCode.CLUSTER_TOO_LARGE
        todo = "prove it with a switchover" if is_too_large else ""
        return warning(check, text, todo or "run doctor as root, where Pacemaker runs")
    if chance.next_node is None:
        text = f"{node} could run {name}; where it would go now is not known: {chance.reason}"
        return warning(check, text, "look at corosync-quorumtool -s")
    if not chance.next_node:
        text = f"no node would take {name} over now: {chance.reason}"
        return failure(check, text, f"{todo}; run doctor on the other nodes")
    if members and chance.next_node not in members:
        text = f"now it would go to {chance.next_node}, a remote node, where no address can go"
        return failure(check, text, f"pcs constraint location {name} avoids {chance.next_node}")
    text = f"Pacemaker's scheduler would run it here; now it would go to {chance.next_node}"
    return ok(check, text)


def judge_resource(cib: Cib, name: str, failed: Collection[str]) -> Iterator[Finding]:
    """Judges one watched resource; `failed` is what has failed on this node."""
    check = f"Resource {name}"
    top = find_top_level(cib.status, name)
    if top is None:
        todo = f"pcs resource create {name} {RESOURCE_AGENT} op start timeout=60s monitor"
        todo += " interval=10s meta multiple-active=block; or correct `resources`"
        yield failure(check, "the agent watches it, but Pacemaker does not know it", todo)
        return
    copies = find_primitives(top, find_group_or_self(cib.status, name))
    members = list(dict.fromkeys(map(get_base_name, copies)))
    # Whether that keeps it from running here is the scheduler's answer.
    for member in sorted(set(members).intersection(failed)):
        todo = f"find the reason (crm_mon -1), then crm_resource --cleanup --resource {member}"
        yield note(check, f"{member} has failed on this node", todo)
    stickiness = cib.get_meta(name, "resource-stickiness")
    # Without a value it is 1 for a clone.
    if stickiness == "0" or (not stickiness and top.tag != "clone"):
        text = "resource-stickiness is 0: the service moves back when a failed node returns"
        of = _carrier(cib, name, "resource-stickiness") if stickiness else ""
        todo = f"pcs resource meta {of}" if of else "pcs resource defaults update"
        yield warning(check, text, f"{todo} resource-stickiness=INFINITY")
    yield from _kept_from_running(cib, name, copies)
    yield from _misplaced(cib, name, top)
    ours = {get_base_name(e) for e in copies if e.get("resource_agent") == RESOURCE_AGENT}
    if not ours:
        yield note(check, f"watched as it is, without {RESOURCE_AGENT}")
    for member in sorted(ours):
        yield from _our_resource(cib, check, member)
    for member in members:
        if member not in ours and top.tag in ("resource", "group"):
            yield from _restarted_twice(cib, member)
    yield from _bans(cib, {name, get_base_name(top), *members})


def _kept_from_running(cib: Cib, name: str, copies: list[ET.Element]) -> Iterator[Finding]:
    """Parts that are disabled, blocked or not managed."""
    check = f"Resource {name}"
    disabled = {get_base_name(e) for e in copies if e.get("target_role", "").lower() == "stopped"}
    parts = list(dict.fromkeys(map(get_base_name, copies)))
    if disabled and parts[0] in disabled:
        yield failure(check, "its target-role is Stopped", _enable(cib, parts[0]))
    elif disabled:
        text = f"{', '.join(sorted(disabled))} is disabled, and what follows it does not run"
        yield note(check, text, f"{_enable(cib, min(disabled))}, unless that is meant")
    for part in parts:
        its = [e for e in copies if get_base_name(e) == part]
        if any(e.get("blocked") == "true" for e in its):
            text = f"Pacemaker has blocked {part}: it could not be stopped, or runs more than once"
            todo = f"look at crm_mon -1, then crm_resource --cleanup --resource {part}"
            yield failure(check, text, todo)
        elif any(e.get("managed") == "false" for e in its):
            text = f"Pacemaker does not manage {'it' if part == name else part}"
            yield failure(check, text, _manage(cib, part))


def _enable(cib: Cib, part: str) -> str:
    """What to type where it counts: the group may be disabled, and not its member."""
    of = _carrier(cib, part, "target-role")
    return f"pcs resource enable {of}" if of else "pcs resource defaults update target-role="


def _manage(cib: Cib, part: str) -> str:
    if cib.get_meta(part, "maintenance").lower() in TRUE_VALUES:
        name = "maintenance"
    elif cib.get_meta(part, "is-managed").lower() not in ("", *TRUE_VALUES):
        name = "is-managed"
    else:
        return "end the maintenance of the cluster or of the node that it runs on"
    if of := _carrier(cib, part, name):
        return f"crm_resource --resource {of} --meta --delete-parameter {name}"
    return f"pcs resource defaults update {name}="


def _carrier(cib: Cib, resource: str, name: str) -> str:
    """The resource, group or clone whose own meta attribute counts; "" for the defaults."""
    where = f"meta_attributes/nvpair[@name='{name}']"
    for each in reversed(cib.root.findall("configuration/resources//*")):  # the innermost first
        if each.find(where) is not None and any(e.get("id") == resource for e in each.iter()):
            return each.get("id", "")
    return resource if cib.root.find(f"configuration/rsc_defaults/{where}") is None else ""


def _missing_limits(cib: Cib, name: str, top: ET.Element) -> Iterator[str]:
    """What would keep a clone or a bundle to one node, as arguments of `pcs resource`."""
    outer = get_base_name(top)
    if top.tag == "clone" and _instances(top) > 1:
        promoted = cib.get_meta(outer, "promoted-max") or cib.get_meta(outer, "master-max")
        if top.get("multi_state") != "true":
            yield f"meta {outer} clone-max=1"
        elif promoted not in ("", "1"):
            yield f"meta {outer} promoted-max=1"
    if top.tag == "bundle" and len(top.findall("replica")) > 1:
        container = next(iter(cib.root.find(f".//bundle[@id='{outer}']") or ()), None)
        values = {} if container is None else container.attrib
        # With promoted replicas only the primitive tells which one is promoted.
        if values.get("promoted-max", values.get("masters")) != "1" or name == outer:
            yield f"bundle update {outer} container replicas=1"


def _instances(clone: ET.Element) -> int:
    """How many copies a clone has; those that Pacemaker was told to remove are none."""
    return sum(
        child.tag in ("resource", "group")
        and not any(e.get("orphaned") == "true" for e in child.iter("resource"))
        for child in clone
    )


def _misplaced(cib: Cib, name: str, top: ET.Element) -> Iterator[Finding]:
    """A resource on several nodes, or on a remote or guest node, which has no agent."""
    for limit in _missing_limits(cib, name, top):
        text = "it runs on several nodes at once: no node is the one that its address belongs to"
        yield warning(f"Resource {name}", text, f"pcs resource {limit}; or watch another")
    nodes = {n.get("name", "") for n in cib.status.iterfind("nodes/node[@type='remote']")}
    found = sorted(nodes & find_assigned_nodes(cib.status, name))
    if found and top.tag != "bundle":
        text = f"it runs on {', '.join(found)}, a remote node: no agent reports from there"
        todo = f"pcs constraint location {name} avoids {found[0]}; or watch another"
        yield warning(f"Resource {name}", text, todo)


def _restarted_twice(cib: Cib, name: str) -> Iterator[Finding]:
    """A copy that runs on after its node's Corosync died is found when that node comes back."""
    runs = re.match(r"([0-9]+)\.([0-9]+)\.([0-9]+)", cib.get_option("dc-version"))
    if runs and tuple(map(int, runs.groups())) < (2, 1, 3):
        return  # it knows nothing better, as the doctor says of the version
    if cib.get_meta(name, "multiple-active") in ("", "stop_start"):
        text = "when a node returns that still runs it, Pacemaker restarts the good copy too"
        todo = f"pcs resource meta {name} multiple-active=stop_unexpected"
        yield warning(f"Resource {name}", text, todo)


def _our_resource(cib: Cib, check: str, name: str) -> Iterator[Finding]:
    if cib.get_meta(name, "multiple-active") != "block":
        text = "at the heal of a partition Pacemaker may restart or move the healthy copy"
        yield warning(check, text, f"pcs resource update {name} meta multiple-active=block")
    operations = _operations(cib, name)
    if "start" not in operations:
        text = "Pacemaker would start it nowhere now, so the timeout of its start is not known"
        yield note(check, text, "run doctor again once it can")
        return
    yield _start(check, name, _seconds(operations["start"], "timeout"))
    interval = _seconds(operations.get("monitor", {}), "interval")
    if not 0 < interval <= _LONGEST_INTERVAL_SECONDS:
        text = f"its monitor's interval is {f'{interval:g}s' if interval else 'not set'}"
        yield warning(check, text, f"pcs resource update {name} op monitor interval=10s")


def _operations(cib: Cib, name: str) -> dict[str, Mapping[str, str]]:
    """What the scheduler gives to each operation if a resource moves; empty if it could not."""
    for after in cib.simulate(find_assigned_nodes(cib.status, name)):
        found: dict[str, Mapping[str, str]] = {}
        for action in after.read_graph().iter("rsc_op"):
            task, values = action.get("operation", ""), action.find("attributes")
            if values is None or name not in map(get_base_name, action.iterfind("primitive")):
                continue
            # A probe is a monitor without an interval.
            if task != "monitor" or _seconds(values.attrib, "interval"):
                found[task] = values.attrib
        if "start" in found:
            return found
    return {}


def _start(check: str, name: str, seconds: float) -> Finding:
    todo, timeout = f"pcs resource update {name} op start timeout=60s", f"{seconds:g}s"
    if seconds < LEAST_START_TIMEOUT_SECONDS:
        text = f"its start's timeout is {timeout}: it gives up before the arbiter has decided"
        return failure(check, text, todo)
    if seconds < START_TIMEOUT_SECONDS:
        text = f"its start's timeout is {timeout}: enough for a grant, but a move that cuts this"
        return warning(check, f"{text} node's own way to AWS takes longer", todo)
    return ok(check, f"start timeout {timeout}")


def _seconds(operation: Mapping[str, str], name: str) -> float:
    """What the scheduler gives to the executor, always in milliseconds."""
    text = operation.get(f"CRM_meta_{name}", "")
    return int(text) / 1000 if text.isdigit() else 0.0


def _bans(cib: Cib, names: set[str]) -> Iterator[Finding]:
    """Constraints that keep a resource off a node, and what a move by hand left behind."""
    check = "Pacemaker constraints"
    for ban in cib.status.iterfind("bans/ban"):
        name, node = ban.get("resource", "?"), ban.get("node", "?")
        constraint = _constraint_of(cib, ban.get("id", "?"))
        if name in names and constraint != OUTVOTED_CONSTRAINT:  # which nobody should delete
            role = "the promoted role of " if ban.get("promoted-only") == "true" else ""
            text = f"{constraint} keeps {role}{name} off {node}"
            if constraint.startswith("cli-ban"):
                text += ", left by a move by hand"
                yield warning(check, text, f"crm_resource --clear --resource {name}")
            else:
                yield note(check, text, f"pcs constraint delete {constraint}, unless that is meant")
    for location in cib.root.iterfind("configuration/constraints/rsc_location"):
        name, left = location.get("rsc", "?"), location.get("id", "")
        if name in names and left.startswith("cli-prefer"):
            text = f"a move by hand left the constraint {left}"
            yield warning(check, text, f"crm_resource --clear --resource {name}")


def _constraint_of(cib: Cib, shown: str) -> str:
    """The constraint's id; of one with rules `crm_mon` shows the rule's."""
    around = cib.root.find(f"configuration/constraints/rsc_location/rule[@id='{shown}']/..")
    return shown if around is None else around.get("id", shown)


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
