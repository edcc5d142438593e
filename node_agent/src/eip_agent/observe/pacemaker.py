"""What `crm_mon --output-as=xml` and `corosync-quorumtool -s` say, as plain values.

Pure parsing: no process is run here.
"""

from __future__ import annotations

import dataclasses
import xml.etree.ElementTree as ET
from collections.abc import Iterable, Mapping

from eip_contract.validation import INSTANCE_ID_PATTERN, NAME_PATTERN

from eip_agent.observe.roles import (
    OPERATION,
    UNDER_WAY,
    find_instance_sets_in,
    get_base_name,
    get_state_on_node,
    is_true,
)
from eip_agent.remember.sight import ClusterView

RC_DISCONNECTED = 102
"""`crm_mon`'s exit status and `<status code>` when no Pacemaker runs here."""

INSTANCE_ATTRIBUTE = "eip-arbiter-instance"
UNREACHABLE_SUFFIX, OUTVOTED_VALUE, OUTVOTED_CONSTRAINT = (
    "-unheard",
    "outvoted",
    "eip-arbiter-outvoted",
)

_MOVERS = ("heartbeat:awseip", "heartbeat:eip", "heartbeat:aws-vpc-move-ip", "suse:aws-vpc-move-ip")

_BANNING = ("start", "monitor", "asyncmon", "promote")
"""What may keep a resource off a node once it has failed there; a failed stop blocks it instead."""

_LATER = {"leading": "started", "incomplete": "stopped"}
"""What a part that runs alone is called here, and what it is once no more of it has come."""


def is_xml(text: str) -> bool:
    """Return True if a command's output is well-formed XML."""
    try:
        ET.fromstring(text)  # noqa: S314 - Pacemaker's own
    except ET.ParseError:
        return False
    return True


def parse_crm_mon(text: str, node_name: str, watched: Iterable[str]) -> ClusterView:
    """Reads one output of `crm_mon -1 --output-as=xml`; whatever is unreadable is `unknown`."""
    try:
        root = ET.fromstring(text)  # noqa: S314 - Pacemaker's own
    except ET.ParseError:
        return ClusterView(unreadable="crm_mon prints no XML")
    status = root.find("status")
    if status is not None and status.get("code") == str(RC_DISCONNECTED):
        return ClusterView(state="offline")
    listed = _members(root)
    nodes = {name: node for name, node in listed.items() if NAME_PATTERN.match(name)}
    own = _spelled(node_name, nodes)
    if not own:
        return ClusterView(unreadable=_why_not_seen(node_name, root, listed))
    node_name = own
    dc = root.find("summary/current_dc")
    view = ClusterView(
        state=_own_state(nodes[node_name], get_cluster_options(root)),
        node_name=node_name,
        invalid_names=tuple(sorted(listed.keys() - nodes.keys())),
        dc=dc.get("name") if dc is not None and dc.get("name") in nodes else None,
        quorate=dc is not None and is_true(dc, "with_quorum"),
        members=tuple(sorted(name for name, node in nodes.items() if is_true(node, "online"))),
        online=frozenset(name for name in nodes if _own_state(nodes[name], {}) == "online"),
        lost=_offline(nodes, expected_up=True) - {node_name},
        left=_offline(nodes, expected_up=False) - {node_name},
        node_ids={
            name: int(node.get("id", "0"))
            for name, node in nodes.items()
            if node.get("id", "").isdigit()
        },
        failed_here=frozenset(
            failed["resource"]
            for failure in root.iterfind("failures/failure")
            if failure.get("node") == node_name
            and (failed := OPERATION.match(failure.get("op_key", "")))
            and failed["task"] in _BANNING
        ),
        failing=("Pacemaker node health is red",)
        if nodes[node_name].get("health") == "red"
        else (),
    )
    said = {
        name: value
        for name in view.members
        for attribute in root.iterfind(f"node_attributes/node[@name='{name}']/attribute")
        if attribute.get("name") == INSTANCE_ATTRIBUTE and (value := attribute.get("value"))
    }
    view = dataclasses.replace(
        view,
        is_in_transition=any(map(_is_under_way, root.iter("resource"))),
        instances=tuple(
            filter(INSTANCE_ID_PATTERN.match, (v.partition("@")[0] for v in said.values()))
        ),
        heard=frozenset(
            name for name, value in said.items() if not value.endswith(UNREACHABLE_SUFFIX)
        ),
    )
    return _with_resources(view, root, node_name, watched)


def list_cluster_nodes(text: str) -> tuple[str, ...]:
    """The cluster's own nodes that an output of `crm_mon` shows, as Pacemaker spells them."""
    try:
        return tuple(_members(ET.fromstring(text)))  # noqa: S314 - Pacemaker's own
    except ET.ParseError:
        return ()


def _members(root: ET.Element) -> dict[str, ET.Element]:
    """Pacemaker Remote, guest and bundle nodes are nobody's peers: they have no Corosync."""
    nodes = root.iterfind("nodes/node")
    return {node.get("name", ""): node for node in nodes if node.get("type", "member") == "member"}


def get_cluster_options(root: ET.Element) -> Mapping[str, str]:
    """The cluster options in force, as far as `crm_mon` shows them."""
    options = root.find("summary/cluster_options")
    return {} if options is None else options.attrib


def find_other_ip_agents(root: ET.Element) -> dict[str, str]:
    """The resources that move an address by another resource agent, each with that agent."""
    return {
        get_base_name(each): agent
        for each in root.iterfind("resources//resource")
        if (agent := each.get("resource_agent", "")).endswith(_MOVERS)
    }


def _spelled(name: str, nodes: Iterable[str]) -> str:
    """A node's name as Pacemaker spells it, which compares names without regard to case."""
    alike = [node for node in nodes if node.lower() == name.lower()]
    return name if name in alike else next(iter(alike), "")


def _why_not_seen(node_name: str, root: ET.Element, listed: Iterable[str]) -> str:
    """Why an output of `crm_mon` does not show this node."""
    errors = [
        " ".join((error.text or "").split()) for error in root.iterfind("status/errors/error")
    ]
    status = root.find("status")
    if status is not None and status.get("code", "0") != "0":
        return "; ".join([f"crm_mon says {status.get('message')!a}", *errors])
    if errors:  # with status 0, where the CIB's daemon is dead
        return f"crm_mon says {'; '.join(errors)!a}"
    if root.find("nodes") is None or not list(listed):
        return "crm_mon shows no node: Pacemaker's ACLs may hide them from the agent"
    if _spelled(node_name, listed):
        return f"Pacemaker calls this node {node_name!a}, which a report cannot carry"
    return f"Pacemaker knows no node {node_name}, but {', '.join(sorted(listed))}"


def _is_under_way(resource: ET.Element) -> bool:
    """Whether Pacemaker is changing where this runs; a monitor changes nothing."""
    return any(resource.get(name, "") in UNDER_WAY for name in ("role", "pending"))


def parse_quorum_mode(text: str) -> str:
    """The report's `quorum_mode` from the flags that `corosync-quorumtool -s` prints."""
    for line in text.splitlines():
        if line.startswith("Flags:"):
            flags = line.split()[1:]
            if "Qdevice" in flags:
                return "device"
            return "two_node" if "2Node" in flags else "majority"
    return "unknown"


def _own_state(node: ET.Element, options: Mapping[str, str]) -> str:
    if not is_true(node, "online") or is_true(node, "pending"):
        return "pending"
    if options.get("maintenance-mode") == "true" or is_true(node, "maintenance"):
        return "maintenance"
    return "standby" if is_true(node, "standby") or is_true(node, "standby_onfail") else "online"


def _offline(nodes: Mapping[str, ET.Element], *, expected_up: bool) -> frozenset[str]:
    return frozenset(
        name
        for name, node in nodes.items()
        if not is_true(node, "online") and is_true(node, "expected_up") == expected_up
    )


def _with_resources(
    view: ClusterView, root: ET.Element, node_name: str, watched: Iterable[str]
) -> ClusterView:
    roles: dict[str, str] = {}
    running_on: dict[str, frozenset[str]] = {}
    tops: dict[str, str] = {}
    incomplete: dict[str, str] = {}
    bans = {ban.get("resource", "") for ban in root.iterfind(f"bans/ban[@node='{node_name}']")}
    banned: dict[str, frozenset[str]] = {}
    for name in watched:
        ways = []
        for top in root.iterfind("resources/*"):
            found = find_instance_sets_in(top, name)
            ways += found
            if found:
                tops[name] = top.get("id", name)
                banned[tops[name]] = frozenset(map(get_base_name, top.iter())) & bans
        by_node = {node: get_state_on_node(node, ways, root) for node in view.node_ids}
        roles[name] = by_node.get(node_name, "stopped")
        if roles[name] in _LATER:
            roles[name], incomplete[name] = "starting", _LATER[roles[name]]
        running_on[name] = frozenset(node for node, role in by_node.items() if role == "started")
    unfinished = frozenset(
        name
        for top in root.iterfind("resources/group")
        if (name := top.get("id", "")) in tops.values()
        and get_state_on_node(node_name, find_instance_sets_in(top, name), root) != "started"
    )
    broken = frozenset(
        top.get("id", "")
        for top in root.iterfind("resources/group")
        for member in view.failed_here.intersection(map(get_base_name, top))
        if get_state_on_node(node_name, find_instance_sets_in(top, member), root) == "stopped"
    )
    promotable = root.iterfind("resources/clone[@multi_state='true']")
    return dataclasses.replace(
        view,
        broken=broken & unfinished,
        unfinished=unfinished,
        promotable=frozenset(clone.get("id", "") for clone in promotable),
        followed=tuple(sorted(roles.keys() & find_other_ip_agents(root))),
        roles=roles,
        running_on=running_on,
        top_level=tops,
        incomplete=incomplete,
        banned_here=banned,
    )
