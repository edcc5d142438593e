"""Parses the XML output of `crm_mon`, Pacemaker's status tool. This module runs no commands.

`parse_crm_mon` builds a `ClusterView` of the membership and of the *watched* resources, which are
those in the agent's `resources` setting. A watched resource can be a primitive, a group, a clone or
a bundle, and is reduced to one state per node. A promotable clone counts as started only on a node
where it is promoted. The legacy role names `Master` and `Slave` are also accepted.

Throughout this module, `root` is the root element of the XML. An *instance* is a `<resource>`
element: a plain primitive has one, and a cloned primitive has several.
"""

from __future__ import annotations

import dataclasses
import re
import xml.etree.ElementTree as ET
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from itertools import chain

from eip_contract.validation import INSTANCE_ID_PATTERN, NAME_PATTERN

from eip_agent.node_state import ClusterView, FenceEvent, Grant, Membership, MoveBan, ResourceStatus
from eip_agent.pacemaker.ip_agents import (
    STOCK_AGENTS,
    identify_agent,
)

RC_DISCONNECTED = 102
"""The exit status and `<status code>` of `crm_mon` if Pacemaker is not running on this node."""
REMOTE_AGENT = "ocf:pacemaker:remote"
"""The resource agent that manages the connection to a remote, guest or bundle node."""

INSTANCE_ATTRIBUTE = "eip-arbiter-instance"
"""The node attribute in which each agent publishes its EC2 instance ID and its grants."""
UNREACHABLE_SUFFIX = "-unheard"
"""Appended to the attribute's value while the node's reports do not reach the arbiter on AWS."""
MOVE_BAN_PREFIX = "eip-arbiter-move-"
"""The prefix of the IDs of the location constraints that move a service for a failover request."""
MERGE_BAN_PREFIX = "eip-arbiter-merge-"
"""The prefix of the IDs of the location constraints that keep an IP in place after a merge."""

RC_NOT_CONFIGURED = 6
"""The `rc` of a fatal failure, after which Pacemaker stops the resource on all nodes."""
_RC_NOT_INSTALLED = 5
"""The `rc` of an operation whose resource agent is missing."""
_RC_PENDING = 193
"""The `rc` of an operation that is still in progress."""
_OPERATION_KEY = re.compile(
    r"(?P<resource>[^:]+?)(?::[0-9]+)?_(?P<task>migrate_(?:to|from)|[a-z-]+)_[0-9]+\Z"
)
"""Matches keys such as `eip_monitor_10000`, or `eip:0_start_0` for a clone instance. Resource names
can contain underscores: `eip_metrics_monitor_0` belongs to `eip_metrics`, not to `eip`."""
_GRANT = re.compile(r",(?P<resource>[^,:]+):(?P<table_id>[^,:]*):(?P<term>[0-9]{1,18})")
"""Matches one grant in the value of `INSTANCE_ATTRIBUTE`."""
_BANNING_TASKS = ("start", "monitor", "asyncmon", "promote")
"""Operations whose failure can ban a resource from a node. A failed stop blocks it instead."""

_TRANSITIONAL_ROLES = ("Starting", "Stopping", "Promoting", "Demoting", "Migrating")
_PROMOTABLE_ROLES = ("Promoted", "Unpromoted", "Master", "Slave", "Promoting", "Demoting")
_STATE_BY_ROLE = {
    "Started": "started",
    "Promoted": "started",
    "Master": "started",
    "Stopping": "started",  # The resource is active until the stop completes.
    "Demoting": "started",
    "Starting": "starting",
    "Promoting": "starting",
}
_PARTIAL_GROUP = "partial_group"
"""The state of a group in which the first member runs, another is stopped, and none is starting."""
_PARTIAL_REPLICA = "partial_replica"
"""The state of a bundle replica that is running only in part, such as an empty container."""
_FINAL_STATE_BY_PARTIAL_STATE = {_PARTIAL_GROUP: "started", _PARTIAL_REPLICA: "stopped"}
"""The state to assume if the remaining members never start. A group counts as started, because
Pacemaker may be unable to run its later members. A replica without its service is useless."""
_STATES_BEST_FIRST = ("started", "starting", _PARTIAL_GROUP, _PARTIAL_REPLICA, "failed", "stopped")


@dataclass(frozen=True)
class InstanceSet:
    """The `<resource>` elements (instances) that make up one resource, or one replica of a bundle.

    For example, the set of a cloned group holds every clone instance of every group member. The
    resource counts as started on a node if each enabled member has a started instance there.

    Attributes:
        members: The instances of each primitive, by primitive name, in the order of the XML.
        is_replica: Whether the set is a replica of a bundle.
        hosts: For a replica, maps the container's node name to the cluster node that hosts it.
    """

    members: Mapping[str, list[ET.Element]]
    is_replica: bool = False
    hosts: Mapping[str, str] = dataclasses.field(default_factory=dict)

    def get_nodes(self, instance: ET.Element) -> list[str]:
        """Return the nodes where an instance is active. A container counts as its host node."""
        names = [node.get("name", "") for node in instance.iterfind("node")]
        return [self.hosts.get(name, name) for name in names]


def parse_crm_mon(text: str, node_name: str, watched: Iterable[str]) -> ClusterView:
    """Parse the output of `crm_mon -1 --output-as=xml` from the perspective of `node_name`.

    If the output is invalid or does not list the node, the view has the state `unknown` and an
    error message.
    """
    try:
        root = ET.fromstring(text)  # noqa: S314 - trusted output of Pacemaker
    except ET.ParseError:
        return ClusterView(error="crm_mon did not return XML")
    status = root.find("status")
    if status is not None and status.get("code") == str(RC_DISCONNECTED):
        return ClusterView(state="offline")
    all_nodes = _find_cluster_nodes(root)
    valid_nodes = {name: node for name, node in all_nodes.items() if NAME_PATTERN.match(name)}
    local_name = _match_node_name(node_name, valid_nodes)
    if not local_name:
        return ClusterView(error=_explain_missing_node(node_name, root, all_nodes))
    local_node = valid_nodes[local_name]
    is_health_red = local_node.get("health") == "red"
    membership = _parse_membership(root, local_name, valid_nodes)
    return ClusterView(
        state=_get_node_state(local_node, get_cluster_options(root)),
        node_name=local_name,
        health_problems=("Pacemaker node health is red",) if is_health_red else (),
        is_in_transition=any(map(_is_in_transition, root.iter("resource"))),
        membership=membership,
        resources=_parse_resources(root, local_name, membership.node_ids, watched),
        may_fence=not is_fencing_disabled(root),
        unclean=frozenset(
            name
            for name, node in valid_nodes.items()
            if is_true(node, "unclean") and not is_fencing_disabled(root)
        ),
        fence_events=frozenset(
            FenceEvent(event.get("target", ""), event.get("status", ""), event.get("completed", ""))
            for event in root.iterfind("fence_history/fence_event")
            if event.get("action") != "on"
        ),
    )


def parse_quorum_mode(text: str) -> str:
    """Return the quorum mode shown in the output of `corosync-quorumtool -s`.

    The mode is `device` (a quorum device is in use), `two_node` or `majority`. It is `unknown` if
    the output has no `Flags:` line.
    """
    for line in text.splitlines():
        if line.startswith("Flags:"):
            flags = line.split()[1:]
            if "Qdevice" in flags:
                return "device"
            return "two_node" if "2Node" in flags else "majority"
    return "unknown"


def is_xml(text: str) -> bool:
    """Return True if a command's output is well-formed XML."""
    try:
        ET.fromstring(text)  # noqa: S314 - trusted output of Pacemaker
    except ET.ParseError:
        return False
    return True


def list_cluster_nodes(text: str) -> tuple[str, ...]:
    """Return the names of the Corosync nodes in `crm_mon` output, or () if it is not XML."""
    try:
        return tuple(_find_cluster_nodes(ET.fromstring(text)))  # noqa: S314 - trusted output
    except ET.ParseError:
        return ()


def get_cluster_options(root: ET.Element) -> Mapping[str, str]:
    """Return the effective values of the cluster options that `crm_mon` shows."""
    options = root.find("summary/cluster_options")
    return {} if options is None else options.attrib


def is_fencing_disabled(root: ET.Element) -> bool:
    """Return True if fencing is known to be disabled. The option's name depends on the version."""
    options = get_cluster_options(root)
    return options.get("fencing-enabled", options.get("stonith-enabled")) == "false"


def is_true(element: ET.Element, attribute: str) -> bool:
    """Return True if an XML attribute has the value `true`."""
    return element.get(attribute) == "true"


# Nodes


def _parse_membership(
    root: ET.Element, local_name: str, valid_nodes: Mapping[str, ET.Element]
) -> Membership:
    """Return the cluster's membership and quorum as seen from this node, `local_name`.

    `valid_nodes` holds the `<node>` elements by name. It omits nodes whose names are not allowed
    in reports to the arbiter.
    """
    dc = root.find("summary/current_dc")
    members = sorted(name for name, node in valid_nodes.items() if is_true(node, "online"))
    offline_peers = frozenset(valid_nodes) - {*members, local_name}
    # `expected_up` stays true for a node that dropped out without a clean shutdown.
    lost = frozenset(name for name in offline_peers if is_true(valid_nodes[name], "expected_up"))
    # Each member's agent publishes `<EC2 instance ID>@<timestamp>` in a node attribute.
    attribute_values = {
        name: value
        for name in members
        for attribute in root.iterfind(f"node_attributes/node[@name='{name}']/attribute")
        if attribute.get("name") == INSTANCE_ATTRIBUTE and (value := attribute.get("value"))
    }
    instance_ids = (value.partition("@")[0] for value in attribute_values.values())
    return Membership(
        dc=dc.get("name") if dc is not None and dc.get("name") in valid_nodes else None,
        quorate=dc is not None and is_true(dc, "with_quorum"),
        members=tuple(members),
        # With empty `cluster_options`, a node counts as online even while the whole cluster is in
        # maintenance mode.
        online=frozenset(
            name
            for name, node in valid_nodes.items()
            if _get_node_state(node, cluster_options={}) == "online"
        ),
        lost=lost,
        shut_down=offline_peers - lost,
        node_ids={
            name: int(node.get("id", "0"))
            for name, node in valid_nodes.items()
            if node.get("id", "").isdigit()
        },
        invalid_names=tuple(sorted(_find_cluster_nodes(root).keys() - valid_nodes.keys())),
        instance_ids=tuple(filter(INSTANCE_ID_PATTERN.match, instance_ids)),
        # The members whose reports reach the arbiter, according to their node attribute.
        reporting=frozenset(
            name
            for name, value in attribute_values.items()
            if not value.endswith(UNREACHABLE_SUFFIX)
        ),
        without_aws=frozenset(
            name for name, value in attribute_values.items() if value.endswith(UNREACHABLE_SUFFIX)
        ),
        grants={
            (grant["resource"], name): Grant(grant["table_id"], int(grant["term"]))
            for name, value in attribute_values.items()
            for grant in _GRANT.finditer(value)
        },
    )


def _find_cluster_nodes(root: ET.Element) -> dict[str, ET.Element]:
    """Return the nodes that run Corosync, by name. Remote, guest and bundle nodes are omitted."""
    nodes = root.iterfind("nodes/node")
    return {node.get("name", ""): node for node in nodes if node.get("type", "member") == "member"}


def _match_node_name(name: str, nodes: Iterable[str]) -> str:
    """Return the entry of `nodes` that matches `name`, or "". Like Pacemaker, ignore case."""
    matches = [node for node in nodes if node.lower() == name.lower()]
    return name if name in matches else next(iter(matches), "")


def _explain_missing_node(node_name: str, root: ET.Element, nodes: Collection[str]) -> str:
    """Return the error message for `crm_mon` output that has no usable entry for this node."""
    errors = [
        " ".join((error.text or "").split()) for error in root.iterfind("status/errors/error")
    ]
    status = root.find("status")
    if status is not None and status.get("code", "0") != "0":
        return "; ".join([f"crm_mon reported {status.get('message')!a}", *errors])
    if errors:  # If the CIB daemon is down, crm_mon reports an error with status 0.
        return f"crm_mon reported {'; '.join(errors)!a}"
    if not nodes:
        # ACLs that hide the nodes cause the same output. Only the doctor can read the ACLs.
        return "crm_mon shows no nodes. Unless Pacemaker is still starting, run: eip-agent doctor"
    if _match_node_name(node_name, nodes):
        return f"the node name {node_name!a} is not valid in reports to the arbiter"
    return f"Pacemaker has no node {node_name}; its nodes are {', '.join(sorted(nodes))}"


def _get_node_state(node: ET.Element, cluster_options: Mapping[str, str]) -> str:
    """Return a node's state: `online`, `standby`, `maintenance` or `pending` (down or joining)."""
    if not is_true(node, "online") or is_true(node, "pending"):
        return "pending"
    if cluster_options.get("maintenance-mode") == "true" or is_true(node, "maintenance"):
        return "maintenance"
    return "standby" if is_true(node, "standby") or is_true(node, "standby_onfail") else "online"


# Resource states


def _parse_resources(
    root: ET.Element, local_name: str, nodes: Collection[str], watched: Iterable[str]
) -> ResourceStatus:
    """Return the status of the `watched` resources as seen from this node, `local_name`."""
    # The state of each watched resource on this node.
    roles: dict[str, str] = {}
    # The nodes on which each watched resource is started.
    running_on: dict[str, frozenset[str]] = {}
    starting_on: dict[str, frozenset[str]] = {}
    # The outermost group, clone or bundle around each watched resource, or the resource itself.
    top_level: dict[str, str] = {}
    # If only some members of a resource run on this node, `roles` shows "starting". This maps the
    # resource to the state to assume if its other members never start.
    partially_started: dict[str, str] = {}
    # For each top-level resource, the resources in it that a constraint bans from this node.
    banned_here: dict[str, frozenset[str]] = {}
    other_ip_agents, externally_managed = find_other_ip_agents(root), set()
    bans: set[str] = set()
    for ban in root.iterfind(f"bans/ban[@node='{local_name}']"):
        # A ban of a clone's primitive is listed under the clone. Only its ID names the primitive.
        name_in_id = ban.get("id", "").removeprefix("cli-ban-").removesuffix(f"-on-{local_name}")
        bans |= {ban.get("resource", ""), name_in_id}
    for name in watched:
        instance_sets = []
        for element in root.iterfind("resources/*"):
            if matches := find_instance_sets_in(element, name):
                instance_sets += matches
                top_level[name] = element.get("id", name)
                banned_here[top_level[name]] = frozenset(map(get_base_name, element.iter())) & bans
        if any(other_ip_agents.keys() & instances.members.keys() for instances in instance_sets):
            externally_managed.add(name)
        states = {node: get_state_on_node(node, instance_sets, root) for node in nodes}
        running_on[name] = frozenset(node for node, state in states.items() if state == "started")
        starting_on[name] = frozenset(node for node, state in states.items() if state == "starting")
        roles[name] = states.get(local_name, "stopped")
        if final_state := _FINAL_STATE_BY_PARTIAL_STATE.get(roles[name]):
            roles[name] = "starting"
            partially_started[name] = final_state

    failed_here = find_failed_resources(root, local_name)
    # The top-level groups of the watched resources, if they are not fully started on this node.
    incomplete_groups = frozenset(
        name
        for group in root.iterfind("resources/group")
        if (name := group.get("id", "")) in top_level.values()
        and get_state_on_node(local_name, find_instance_sets_in(group, name), root) != "started"
    )
    groups_with_failed_member = frozenset(
        group.get("id", "")
        for group in root.iterfind("resources/group")
        for member in failed_here.intersection(map(get_base_name, group))
        if get_state_on_node(local_name, find_instance_sets_in(group, member), root) == "stopped"
    )
    pending_path = f"node_history/node[@name='{local_name}']/*/*[@rc='{_RC_PENDING}']"
    return ResourceStatus(
        roles=roles,
        running_on=running_on,
        top_level=top_level,
        failed_here=failed_here,
        fatal_starts=_find_fatal_starts(root, local_name),
        unrecorded_failures=_find_unrecorded_failures(root, local_name),
        partially_started=partially_started,
        incomplete_groups=incomplete_groups,
        failed_groups=groups_with_failed_member & incomplete_groups,
        promotable=_find_promotable(root),
        # The watched resources whose IP is moved by a third-party resource agent.
        externally_managed=tuple(sorted(externally_managed)),
        banned_here=banned_here,
        not_installed=find_not_installed(root, local_name),
        is_operation_pending=root.find(pending_path) is not None,
        bundle_nodes=_find_bundle_nodes(root, local_name),
        stopping=_find_stopping(root, local_name),
        failed_starts=_find_failed_starts_with_parents(root),
        exit_reasons=_find_exit_reasons(root, local_name),
        move_bans=_find_move_bans(root),
        starting_on=starting_on,
        ip_resources=_find_ip_resources(root),
        duplicates=find_duplicates(root),
        blocked=frozenset(
            map(get_base_name, root.iterfind("resources//resource[@blocked='true']"))
        ),
        merge_bans=frozenset(
            (ban.get("resource", ""), ban.get("node", ""))
            for ban in root.iterfind("bans/ban")
            # The same constraint can ban other resources along with the one that its ID names.
            if ban.get("id", "").startswith(f"{MERGE_BAN_PREFIX}{ban.get('resource')}-on-")
        ),
    )


def _find_ip_resources(root: ET.Element) -> frozenset[str]:
    """Return the resources whose resource agent is `ocf:eip-arbiter:eip`."""
    return frozenset(
        get_base_name(instance)
        for instance in root.iterfind("resources//resource")
        if instance.get("resource_agent", "").endswith(":eip-arbiter:eip")
    )


def find_duplicates(root: ET.Element) -> dict[str, dict[str, str]]:
    """Return each primitive that is active on multiple nodes, with its state on each of them."""
    duplicates = {}
    for instance in root.iterfind("resources//resource"):
        name = instance.get("id", "")
        nodes = [node.get("name", "") for node in instance.iterfind("node")]
        if len(nodes) > 1:
            duplicates[name] = {node: _get_state_from_history(node, name, root) for node in nodes}
    return duplicates


def find_not_installed(root: ET.Element, node: str) -> frozenset[str]:
    """Return the `ocf:eip-arbiter:eip` resources whose probe on a node returned "not installed".

    That result bans the resource from the node, even after the agent has been installed. Pacemaker
    2.1.5 shows it only in the operation history, without a failure or a fail count.
    """
    probe = f"operation_history[@task='probe'][@rc='{_RC_NOT_INSTALLED}']"
    histories = root.iterfind(f"node_history/node[@name='{node}']/*/{probe}/..")
    return _find_ip_resources(root).intersection(map(get_base_name, histories))


def _find_fatal_starts(root: ET.Element, node: str) -> frozenset[str]:
    """Return the resources whose start on a node returned "not configured"."""
    path = f"failures/failure[@node='{node}'][@task='start'][@exitcode='{RC_NOT_CONFIGURED}']"
    operations = (_OPERATION_KEY.match(each.get("op_key", "")) for each in root.iterfind(path))
    return frozenset(operation["resource"] for operation in operations if operation)


def _find_unrecorded_failures(root: ET.Element, node: str) -> frozenset[str]:
    """Return the resources that have a fail count on a node, but no failure record.

    Pacemaker 2.1.5 can retry a start before a cleanup has finished. That start fails internally and
    leaves only a fail count, which still bans the resource from the node.
    """
    counted = root.iterfind(f"node_history/node[@name='{node}']/resource_history[@fail-count]")
    failures = root.iterfind(f"failures/failure[@node='{node}']")
    operations = (_OPERATION_KEY.match(failure.get("op_key", "")) for failure in failures)
    recorded = {operation["resource"] for operation in operations if operation}
    return frozenset(map(get_base_name, counted)) - recorded


def find_failed_resources(root: ET.Element, node: str) -> frozenset[str]:
    """Return the resources whose start, monitor or promotion has failed on a node."""
    return frozenset(
        operation["resource"]
        for failure in root.iterfind("failures/failure")
        if failure.get("node") == node
        and (operation := _OPERATION_KEY.match(failure.get("op_key", "")))
        and operation["task"] in _BANNING_TASKS
    )


def find_fail_counts(root: ET.Element, names: Collection[str]) -> dict[tuple[str, str], int]:
    """Return the numeric fail counts of the named resources, by (resource, node)."""
    return {
        (get_base_name(history), node.get("name", "")): int(count)
        for node in root.iterfind("node_history/node")
        for history in node.iterfind("resource_history")
        if get_base_name(history) in names and (count := history.get("fail-count", "")).isdecimal()
    }


def find_failed_starts(root: ET.Element) -> frozenset[tuple[str, str]]:
    """Return a (resource, node) pair for each failed start or promotion.

    A failure counts only if it was the latest attempt and the resource still has a fail count on
    that node. A failure that is older than `failure-timeout` counts until Pacemaker clears it.
    """
    return frozenset(
        (get_base_name(history), node.get("name", ""))
        for node in root.iterfind("node_history/node")
        for history in node.iterfind("resource_history")
        if history.get("fail-count", "0") != "0"
        and any(_has_last_attempt_failed(history, task) for task in ("start", "promote"))
    )


def _has_last_attempt_failed(history: ET.Element, task: str) -> bool:
    """Return True if the latest `task` operation in a `<resource_history>` element failed."""
    attempts = history.findall(f"operation_history[@task='{task}']")
    last = max(attempts, key=lambda attempt: int(attempt.get("call", "0")), default=None)
    return last is not None and last.get("rc", "0") not in ("0", str(_RC_PENDING))


def _find_failed_starts_with_parents(root: ET.Element) -> frozenset[tuple[str, str]]:
    """Return `find_failed_starts`, and a pair for each failed resource's top-level resource.

    A disabled member does not count for its parent. A bundle's container counts as its host.
    """
    failures = find_failed_starts(root)
    return failures.union(
        (top_level.get("id", ""), instances.hosts.get(node, node))
        for name, node in failures
        for top_level in root.iterfind("resources/*")
        for instances in find_instance_sets_in(top_level, name)
        if not any(map(_is_disabled, instances.members.get(name, ())))
    )


def _is_disabled(instance: ET.Element) -> bool:
    return instance.get("target_role", "").lower() == "stopped"


def _find_exit_reasons(root: ET.Element, node: str) -> dict[str, str]:
    """Return the resource agents' explanations of the failures on a node, by resource."""
    return {
        operation["resource"]: reason
        for failure in root.iterfind(f"failures/failure[@node='{node}']")
        if (operation := _OPERATION_KEY.match(failure.get("op_key", "")))
        and (reason := failure.get("exitreason"))
    }


def _find_bundle_nodes(root: ET.Element, host: str) -> tuple[str, ...]:
    """Return the node names of the bundles' containers that run on a host."""
    connections = f"resources/bundle/replica/resource[@resource_agent='{REMOTE_AGENT}']"
    return tuple(map(get_base_name, root.iterfind(f"{connections}/node[@name='{host}']/..")))


def _find_stopping(root: ET.Element, node: str) -> frozenset[str]:
    """Return the resources that are being stopped or demoted on a node."""
    return frozenset(
        get_base_name(instance)
        for instance in root.iterfind(f"resources//resource/node[@name='{node}']/..")
        if {instance.get("role"), instance.get("pending")} & {"Stopping", "Demoting"}
    )


def is_being_probed(root: ET.Element, name: str, node: str) -> bool:
    """Return True if Pacemaker is waiting for the result of a resource's probe on a node."""
    histories = f"node_history/node[@name='{node}']/*/*[@task='probe'][@rc='{_RC_PENDING}']/.."
    return name in map(get_base_name, root.iterfind(histories))


def find_pending_stop(root: ET.Element, name: str, node: str) -> str:
    """Return `stopping` or `demoting` if that is happening to a resource on a node, or else ""."""
    for instance_set in find_instance_sets(root, name):
        for instance in chain.from_iterable(instance_set.members.values()):
            nodes = instance_set.get_nodes(instance)
            if node not in nodes:
                continue
            roles = {instance.get("role", ""), instance.get("pending", "")}
            if len(nodes) > 1:  # The role can belong to any of these nodes.
                history = f"node_history/node[@name='{node}']/*[@id='{instance.get('id')}']"
                stop = root.find(f"{history}/*[@task='stop'][@rc='{_RC_PENDING}']")
                roles = set() if stop is None else {"Stopping"}
            if pending := roles & {"Stopping", "Demoting"}:
                return min(pending).lower()
    return ""


def _find_promotable(root: ET.Element) -> frozenset[str]:
    """Return the clones and bundles that have a promoted role."""
    elements = root.findall("resources/clone[@multi_state='true']")
    # `crm_mon` does not mark a bundle as promotable, so check the roles of its replicas.
    elements += [
        bundle
        for bundle in root.iterfind("resources/bundle")
        if any(instance.get("role") in _PROMOTABLE_ROLES for instance in bundle.iter("resource"))
    ]
    return frozenset(element.get("id", "") for element in elements)


def _find_move_bans(root: ET.Element) -> dict[str, MoveBan]:
    """Return the bans of failover requests by request ID. `move_bans` defines their format."""
    bans: dict[str, MoveBan] = {}
    for element in root.iterfind("bans/ban"):  # There is one element per resource and node.
        rule_id, resource = element.get("id", ""), element.get("resource", "")
        request_id = rule_id.removeprefix(f"{MOVE_BAN_PREFIX}{resource}.")
        if request_id != rule_id:
            ban = bans.get(request_id, MoveBan())
            nodes = ban.banned_nodes | {element.get("node", "")}
            bans[request_id] = MoveBan(ban.resources | {resource}, nodes)
    return bans


def get_state_on_node(node: str, instance_sets: Iterable[InstanceSet], root: ET.Element) -> str:
    """Return a resource's state on a node, which is one of `_STATES_BEST_FIRST`.

    `instance_sets` holds the resource's `<resource>` elements, as `find_instance_sets` returns
    them. A bundle has one set per replica, and the replica with the best state decides.
    """
    states = (_get_set_state(node, instance_set, root) for instance_set in instance_sets)
    return min(states, key=_STATES_BEST_FIRST.index, default="stopped")


def _get_set_state(node: str, instance_set: InstanceSet, root: ET.Element) -> str:
    """Combine the states of a resource's primitives on a node into one of `_STATES_BEST_FIRST`."""
    members = instance_set.members.values()
    all_states = [_get_member_state(node, instance_set, instances, root) for instances in members]
    # In a group, a disabled member (`target-role=Stopped`) also stops all later members. Ignore
    # that member and the later ones.
    enabled_states = all_states
    for index, instances in enumerate(members):
        if any(map(_is_disabled, instances)):
            enabled_states = all_states[:index]
            break
    # If the first member is disabled, `enabled_states` is empty. The resource may not have stopped
    # yet, so use the states of all members.
    relevant_states = enabled_states or all_states
    if "failed" in relevant_states:
        return "failed"
    if all(state == "started" for state in relevant_states):
        return "started"
    if "starting" in enabled_states:
        return "starting"
    if instance_set.is_replica and "started" in enabled_states:
        return _PARTIAL_REPLICA
    return _PARTIAL_GROUP if enabled_states and enabled_states[0] == "started" else "stopped"


def _get_member_state(
    node: str, instance_set: InstanceSet, instances: Iterable[ET.Element], root: ET.Element
) -> str:
    """Return one primitive's state on a node: `started`, `starting`, `failed` or `stopped`.

    `instances` are the primitive's `<resource>` elements. An unpromoted instance counts as stopped.
    `instance_set` describes the enclosing resource, and is only used to resolve node names.
    """
    for instance in instances:
        active_nodes = instance_set.get_nodes(instance)
        if node not in active_nodes:
            continue
        if len(active_nodes) > 1:
            # crm_mon shows only one role for all of these nodes, so use this node's history.
            return _get_state_from_history(node, instance.get("id", ""), root)
        if is_true(instance, "failed") and not is_true(instance, "failure_ignored"):
            return "failed"
        state = _STATE_BY_ROLE.get(instance.get("role", ""), "stopped")
        # A pending operation affects the state only if it is a start or a promotion.
        is_start_pending = _STATE_BY_ROLE.get(instance.get("pending", "")) == "starting"
        return "starting" if state == "stopped" and is_start_pending else state
    return "stopped"


def _get_state_from_history(node: str, instance_id: str, root: ET.Element) -> str:
    """Return a resource instance's state on `node`, based on that node's failures and operations.

    This is needed if the instance is active on multiple nodes, as after a network partition heals.
    `crm_mon` then shows a single role and `failed` flag for all nodes, so a pending or failed start
    on another node would appear to be on `node`.
    """
    history = f"node_history/node[@name='{node}']/resource_history[@id='{instance_id}']"
    start = f"{history}/operation_history[@task='start']"
    if root.find(f"{start}[@rc='{_RC_PENDING}']") is not None:
        return "starting"
    name = instance_id.partition(":")[0]
    # A failure remains listed after the resource has recovered. Each node numbers its calls.
    start_calls = [int(each.get("call", "0")) for each in root.iterfind(f"{start}[@rc='0']")]
    for failure in root.iterfind(f"failures/failure[@node='{node}']"):
        operation = _OPERATION_KEY.match(failure.get("op_key", ""))
        has_recovered = any(call > int(failure.get("call", "0")) for call in start_calls)
        if operation and operation["resource"] == name and not has_recovered:
            return "failed"
    return "started"


def _is_in_transition(instance: ET.Element) -> bool:
    """Return True if a resource is being started, stopped, promoted, demoted or migrated."""
    return any(instance.get(name, "") in _TRANSITIONAL_ROLES for name in ("role", "pending"))


def find_running_nodes(root: ET.Element, name: str) -> frozenset[str]:
    """Return the nodes on which a resource is started, including remote and guest nodes.

    For a promotable clone, return only the nodes on which it is promoted.
    """
    instance_sets = find_instance_sets(root, name)
    nodes = {node.get("name", "") for node in root.iterfind("nodes/node")}
    return frozenset(
        node for node in nodes if get_state_on_node(node, instance_sets, root) == "started"
    )


def find_assigned_nodes(root: ET.Element, name: str) -> frozenset[str]:
    """Return the nodes on which any part of a resource is active, even if starting or failed.

    An unpromoted instance counts only while a change of its role is pending.
    """
    return frozenset(
        node
        for instance_set in find_instance_sets(root, name)
        for instances in instance_set.members.values()
        for instance in instances
        if not is_unpromoted(instance) or instance.get("pending", "") in _TRANSITIONAL_ROLES
        for node in instance_set.get_nodes(instance)
    )


def find_unpromoted(root: ET.Element) -> frozenset[tuple[str, str]]:
    """Return a (resource name, node name) pair for each unpromoted instance."""
    return frozenset(
        (get_base_name(instance), node.get("name", ""))
        for instance in root.iterfind("resources//resource")
        if is_unpromoted(instance)
        for node in instance.iterfind("node")
    )


def is_unpromoted(instance: ET.Element) -> bool:
    """Return True if an instance of a promotable clone is running in the unpromoted role."""
    return instance.get("role") in ("Unpromoted", "Slave")


# Resource structure


def find_instance_sets(root: ET.Element, name: str) -> list[InstanceSet]:
    """Return the `<resource>` elements that make up the named resource.

    The result has one `InstanceSet` per replica for a bundle or a resource in a bundle, and a
    single set for any other resource. It is empty if the resource does not exist.
    """
    return [
        instance_set
        for top_level in root.iterfind("resources/*")
        for instance_set in find_instance_sets_in(top_level, name)
    ]


def find_instance_sets_in(top_level: ET.Element, name: str) -> list[InstanceSet]:
    """Return the `<resource>` elements within `top_level` that make up the named resource.

    `top_level` is a child of `<resources>`. The result has one `InstanceSet` per replica if that
    child is a bundle, and a single set otherwise. It is empty if the resource is not found.
    """
    replicas = top_level.findall("replica")
    # Only a bundle has replicas.
    if not replicas:
        instances = find_primitives(top_level, name)
        return [InstanceSet(_group_by_name(instances))] if instances else []
    is_whole_bundle = top_level.get("id") == name
    instance_sets = []
    for replica in replicas:
        parts = list(replica.iter("resource"))
        instances = [part for part in parts if is_whole_bundle or get_base_name(part) == name]
        # Pacemaker treats each container as a node. The `ocf:pacemaker:remote` resource that
        # connects to the container has that node's name, and runs on the container's host.
        hosts = {
            part.get("id", ""): node.get("name", "")
            for part in parts
            if part.get("resource_agent") == REMOTE_AGENT
            for node in part.iterfind("node")
        }
        if instances:
            members = _group_by_name(instances)
            instance_sets.append(InstanceSet(members, is_replica=True, hosts=hosts))
    return instance_sets


def find_primitives(element: ET.Element, name: str) -> list[ET.Element]:
    """Return the `<resource>` elements of the named primitive, group or clone in `element`."""
    if get_base_name(element) == name:
        return list(element.iter("resource"))
    children = (child for child in element if child.tag != "node")
    return [instance for child in children for instance in find_primitives(child, name)]


def find_top_level(root: ET.Element, name: str) -> ET.Element | None:
    """Return the child of `<resources>` that is or contains a resource, or None if not found."""
    elements = root.iterfind("resources/*")
    return next((element for element in elements if name in _collect_names(element)), None)


def find_group_or_self(root: ET.Element, name: str) -> str:
    """Return the name of a resource's group, or the resource's own name if it has no group."""
    groups = root.iter("group")
    return next((get_base_name(group) for group in groups if name in _collect_names(group)), name)


def find_other_ip_agents(root: ET.Element) -> dict[str, str]:
    """Find IP resources that use a third-party resource agent. Return {resource: agent name}."""
    return {
        get_base_name(instance): agent
        for instance in root.iterfind("resources//resource")
        if identify_agent(agent := instance.get("resource_agent", "")) in STOCK_AGENTS
    }


def get_base_name(element: ET.Element) -> str:
    """Return a resource's name without the clone instance number: `eip` for `eip:0`."""
    return element.get("id", "").split(":")[0]


def _collect_names(element: ET.Element) -> set[str]:
    """Return the names of a resource element and of all resources within it."""
    return {get_base_name(part) for part in element.iter() if part.tag != "node"}


def _group_by_name(instances: Iterable[ET.Element]) -> dict[str, list[ET.Element]]:
    members: dict[str, list[ET.Element]] = {}
    for instance in instances:
        members.setdefault(get_base_name(instance), []).append(instance)
    return members
