"""Parses the XML output of `crm_mon`. Runs no command.

Where Pacemaker runs each resource, and in what state, by one output of `crm_mon`.

Pure parsing. Pacemaker's former role names are mapped in this module only.

What `crm_mon --output-as=xml` and `corosync-quorumtool -s` say, as plain values.

Pure parsing: no process is run here.
"""

from __future__ import annotations

import dataclasses
import re
import xml.etree.ElementTree as ET
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from eip_contract.validation import INSTANCE_ID_PATTERN, NAME_PATTERN

from eip_agent.state import ClusterView, Membership, ResourceStatus

OPERATION = re.compile(
    r"(?P<resource>[^:]+?)(?::[0-9]+)?_(?P<task>migrate_(?:to|from)|[a-z-]+)_[0-9]+\Z"
)
"""The key of an operation, `eip_monitor_10000`; a clone's instance is `eip:0`, and
`eip_metrics_monitor_0` is none of `eip`."""

UNDER_WAY = ("Starting", "Stopping", "Promoting", "Demoting", "Migrating")

_RC_PENDING = 193
"""The `rc` that Pacemaker shows for an operation which is under way."""

_STATES = {
    "Started": "started",
    "Promoted": "started",
    "Master": "started",
    "Stopping": "started",  # it runs until it has stopped
    "Demoting": "started",
    "Starting": "starting",
    "Promoting": "starting",
}

REMOTE_AGENT = "ocf:pacemaker:remote"

_BEST_FIRST = ("started", "starting", "leading", "incomplete", "failed", "stopped")


@dataclass(frozen=True)
class InstanceSet:
    """One way in which a resource can run: each of its primitives, in order, with its instances.

    A bundle has one for each replica; everything else has only one. In a replica the primitive runs
    on a node of its own, which `hosts` translates.
    """

    members: Mapping[str, list[ET.Element]]
    is_replica: bool = False
    hosts: Mapping[str, str] = dataclasses.field(default_factory=dict)

    def places(self, instance: ET.Element) -> list[str]:
        """The cluster's nodes on which an instance is active."""
        names = [place.get("name", "") for place in instance.iterfind("node")]
        return [self.hosts.get(name, name) for name in names]


def find_running_nodes(root: ET.Element, name: str) -> frozenset[str]:
    """The nodes of any kind on which a resource runs unharmed, remote and guest nodes included."""
    ways = find_instance_sets(root, name)
    nodes = {node.get("name", "") for node in root.iterfind("nodes/node")}
    return frozenset(node for node in nodes if get_state_on_node(node, ways, root) == "started")


def find_assigned_nodes(root: ET.Element, name: str) -> frozenset[str]:
    """The nodes on which a resource is in whatever state, but for copies that are not promoted."""
    return frozenset(
        place
        for way in find_instance_sets(root, name)
        for instances in way.members.values()
        for instance in instances
        if not is_unpromoted(instance) or instance.get("pending", "") in UNDER_WAY
        for place in way.places(instance)
    )


def find_unpromoted(root: ET.Element) -> frozenset[tuple[str, str]]:
    """The copies that run without being promoted, each by its name and its node."""
    return frozenset(
        (get_base_name(copy), place.get("name", ""))
        for copy in root.iterfind("resources//resource")
        if is_unpromoted(copy)
        for place in copy.iterfind("node")
    )


def is_unpromoted(instance: ET.Element) -> bool:
    """Whether it is a copy that runs, and is not promoted."""
    return instance.get("role") in ("Unpromoted", "Slave")


def find_instance_sets(root: ET.Element, name: str) -> list[InstanceSet]:
    """The ways in which a resource can run."""
    return [way for top in root.iterfind("resources/*") for way in find_instance_sets_in(top, name)]


def find_instance_sets_in(top: ET.Element, name: str) -> list[InstanceSet]:
    """The ways in which `name` can run, none where this element knows nothing of it."""
    replicas = top.findall("replica")
    if not replicas:
        copies = find_primitives(top, name)
        return [InstanceSet(_by_name(copies))] if copies else []
    ways = []
    for replica in replicas:
        primitives = list(replica.iter("resource"))
        whole = top.get("id") == name
        copies = [copy for copy in primitives if whole or get_base_name(copy) == name]
        hosts = {
            copy.get("id", ""): place.get("name", "")
            for copy in primitives
            if copy.get("resource_agent") == REMOTE_AGENT
            for place in copy.iterfind("node")
        }
        if copies:
            ways.append(InstanceSet(_by_name(copies), True, hosts))
    return ways


def find_top_level(root: ET.Element, name: str) -> ET.Element | None:
    """The outermost group, clone, bundle or resource in which a resource is."""
    return next((top for top in root.iterfind("resources/*") if name in _names_in(top)), None)


def find_group_or_self(root: ET.Element, name: str) -> str:
    """What a resource starts and stops with: its group, or else itself."""
    return next(
        (get_base_name(each) for each in root.iter("group") if name in _names_in(each)), name
    )


def find_related_names(root: ET.Element, name: str) -> frozenset[str]:
    """The names by which constraints may mean a resource: its group's and its clone's too."""
    families = map(_names_in, root.iterfind("resources/*"))
    return frozenset().union(*(family for family in families if name in family))


def _names_in(element: ET.Element) -> set[str]:
    return {get_base_name(each) for each in element.iter() if each.tag != "node"}


def find_primitives(element: ET.Element, name: str) -> list[ET.Element]:
    """The primitives that `name` stands for: itself, its clones' copies, or a group's members."""
    if get_base_name(element) == name:
        return list(element.iter("resource"))
    return [
        copy for child in element if child.tag != "node" for copy in find_primitives(child, name)
    ]


def get_base_name(element: ET.Element) -> str:
    """A resource's name; a clone's instance is `eip:0`."""
    return element.get("id", "").split(":")[0]


def _by_name(copies: Iterable[ET.Element]) -> dict[str, list[ET.Element]]:
    members: dict[str, list[ET.Element]] = {}
    for copy in copies:
        members.setdefault(get_base_name(copy), []).append(copy)
    return members


def get_state_on_node(node: str, ways: Iterable[InstanceSet], root: ET.Element) -> str:
    """One state for a resource on one node: the best of the ways in which it can run there."""
    return min((_way_on(node, way, root) for way in ways), key=_BEST_FIRST.index, default="stopped")


def _way_on(node: str, way: InstanceSet, root: ET.Element) -> str:
    """Started when all is that Pacemaker means to run: the members before the first disabled one.

    Where only the first members of a group run, and none starts, the others may follow; or this is
    all that Pacemaker can run of it. A replica without its service never is.
    """
    states = {name: _member_state(node, way, found, root) for name, found in way.members.items()}
    meant = list(states.values())
    for number, instances in enumerate(way.members.values()):
        if any(instance.get("target_role", "").lower() == "stopped" for instance in instances):
            meant = meant[:number]
            break
    counted = meant or list(states.values())
    if "failed" in counted:
        return "failed"
    if all(state == "started" for state in counted):
        return "started"
    if "starting" in meant:
        return "starting"
    if way.is_replica and "started" in meant:
        return "incomplete"
    return "leading" if meant[:1] == ["started"] else "stopped"


def _member_state(
    node: str, way: InstanceSet, instances: Iterable[ET.Element], root: ET.Element
) -> str:
    for instance in instances:
        places = way.places(instance)
        if node in places and len(places) > 1:
            return _state_by_history(node, instance.get("id", ""), root)
        if node in places:
            state = _STATES.get(instance.get("role", ""), "stopped")
            if is_true(instance, "failed") and not is_true(instance, "failure_ignored"):
                return "failed"
            # A pending operation names what is about to be; only a start changes what we report.
            pending = _STATES.get(instance.get("pending", ""), "")
            return "starting" if state == "stopped" and pending == "starting" else state
    return "stopped"


def _state_by_history(node: str, resource: str, root: ET.Element) -> str:
    """The state of a resource that is active on several nodes, as after a partition.

    `crm_mon` then gives one role and one `failed` for all of them: a start that still waits or has
    failed on the other node would look like ours. Each node's own operations tell them apart.
    """
    for failure in root.iterfind("failures/failure"):
        operation = OPERATION.match(failure.get("op_key", ""))
        named = operation["resource"] if operation else ""
        if failure.get("node") == node and named == resource.partition(":")[0]:
            return "failed"
    for history in root.iterfind(f"node_history/node[@name='{node}']/resource_history"):
        pending = history.find(f"operation_history[@task='start'][@rc='{_RC_PENDING}']")
        if history.get("id") == resource and pending is not None:
            return "starting"
    return "started"


def is_true(element: ET.Element, attribute: str) -> bool:
    """Whether Pacemaker says so of an element."""
    return element.get(attribute) == "true"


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
        return ClusterView(error="crm_mon prints no XML")
    status = root.find("status")
    if status is not None and status.get("code") == str(RC_DISCONNECTED):
        return ClusterView(state="offline")
    listed = _members(root)
    nodes = {name: node for name, node in listed.items() if NAME_PATTERN.match(name)}
    own = _spelled(node_name, nodes)
    if not own:
        return ClusterView(error=_why_not_seen(node_name, root, listed))
    node_name = own
    dc = root.find("summary/current_dc")
    view = ClusterView(
        state=_own_state(nodes[node_name], get_cluster_options(root)),
        node_name=node_name,
        health_failures=("Pacemaker node health is red",)
        if nodes[node_name].get("health") == "red"
        else (),
        membership=Membership(
            invalid_names=tuple(sorted(listed.keys() - nodes.keys())),
            dc=dc.get("name") if dc is not None and dc.get("name") in nodes else None,
            quorate=dc is not None and is_true(dc, "with_quorum"),
            members=tuple(sorted(name for name, node in nodes.items() if is_true(node, "online"))),
            online=frozenset(name for name in nodes if _own_state(nodes[name], {}) == "online"),
            lost=_offline(nodes, expected_up=True) - {node_name},
            shut_down=_offline(nodes, expected_up=False) - {node_name},
            node_ids={
                name: int(node.get("id", "0"))
                for name, node in nodes.items()
                if node.get("id", "").isdigit()
            },
        ),
        resources=ResourceStatus(
            failed_here=frozenset(
                failed["resource"]
                for failure in root.iterfind("failures/failure")
                if failure.get("node") == node_name
                and (failed := OPERATION.match(failure.get("op_key", "")))
                and failed["task"] in _BANNING
            )
        ),
    )
    said = {
        name: value
        for name in view.membership.members
        for attribute in root.iterfind(f"node_attributes/node[@name='{name}']/attribute")
        if attribute.get("name") == INSTANCE_ATTRIBUTE and (value := attribute.get("value"))
    }
    view = dataclasses.replace(
        view,
        is_in_transition=any(map(_is_under_way, root.iter("resource"))),
        membership=dataclasses.replace(
            view.membership,
            instance_ids=tuple(
                filter(INSTANCE_ID_PATTERN.match, (v.partition("@")[0] for v in said.values()))
            ),
            reporting=frozenset(
                name for name, value in said.items() if not value.endswith(UNREACHABLE_SUFFIX)
            ),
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
        by_node = {node: get_state_on_node(node, ways, root) for node in view.membership.node_ids}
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
        for member in view.resources.failed_here.intersection(map(get_base_name, top))
        if get_state_on_node(node_name, find_instance_sets_in(top, member), root) == "stopped"
    )
    promotable = root.iterfind("resources/clone[@multi_state='true']")
    return dataclasses.replace(
        view,
        resources=dataclasses.replace(
            view.resources,
            failed_groups=broken & unfinished,
            incomplete_groups=unfinished,
            promotable=frozenset(clone.get("id", "") for clone in promotable),
            externally_managed=tuple(sorted(roles.keys() & find_other_ip_agents(root))),
            roles=roles,
            running_on=running_on,
            top_level=tops,
            partially_started=incomplete,
            banned_here=banned,
        ),
    )
