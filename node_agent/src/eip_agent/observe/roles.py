"""Where Pacemaker runs each resource, and in what state, by one output of `crm_mon`.

Pure parsing. Pacemaker's former role names are mapped in this module only.
"""

from __future__ import annotations

import dataclasses
import re
import xml.etree.ElementTree as ET
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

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
