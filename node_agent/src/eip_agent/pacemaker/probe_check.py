"""Distinguishes stopped resources from resources that Pacemaker has not probed yet.

"Our resource agent" is `ocf:eip-arbiter:eip`, which notifies this daemon of each start and stop.
"""

from __future__ import annotations

import xml.etree.ElementTree as ET
from collections.abc import Collection
from dataclasses import replace
from typing import Callable

from eip_agent.node_state import ClusterView, NodeState
from eip_agent.ownership import SETTLED_STATES, SETTLING_SECONDS
from eip_agent.pacemaker.crm_mon import find_instance_sets, get_base_name
from eip_agent.system import QUERY_TIMEOUT_SECONDS, REAL_SYSTEM, System

# How long to wait for a probe before accepting that a resource is stopped. The limit is needed
# because some clusters never probe (`enable-startup-probes=false`).
PROBE_TIMEOUT_SECONDS = 300.0
# Our resource agent's name without its prefix, which is `ocf:` or, in older versions, `ocf::`.
RESOURCE_AGENT = "eip-arbiter:eip"
# The exit status of `cibadmin` if an XPath query matches nothing.
_EXIT_NO_MATCH = 105
# The `op-status` of an operation that has no result yet.
_OP_STATUS_PENDING = "-1"


class ProbeCheck:
    """Prevents the daemon from treating a resource as stopped before Pacemaker has probed it.

    If Pacemaker crashes, its resources keep running. After a restart, Pacemaker shows them as
    stopped until it has probed them. The probes wait for other operations in the cluster, which
    can take minutes. Only the operation history in the CIB shows whether a probe has finished.
    """

    def __init__(self, system: System = REAL_SYSTEM) -> None:
        self._system = system
        # The resources that Pacemaker shows as stopped but that may still be running. Each value is
        # the time of the first poll that showed the resource as stopped.
        self._unverified_since: dict[str, float] = {}

    def poll_and_verify(
        self, poll: Callable[[], tuple[ClusterView, str]], previous: NodeState
    ) -> tuple[ClusterView, str]:
        """Call `poll`, and correct its result for resources that Pacemaker has not probed yet.

        If such a resource may still be running, its role changes from "stopped" to "unknown".

        Args:
            poll: Runs `crm_mon` and returns the view and the XML. It may be called twice.
            previous: The state before this poll, which shows the resources that were running.
        """
        view, xml = poll()
        if view.state not in SETTLED_STATES:  # The poll failed, or this node is still joining.
            return view, xml
        now = self._system.monotonic()
        stopped = [name for name, role in view.resources.roles.items() if role == "stopped"]
        unverified = [name for name in stopped if _may_still_be_running(previous, name, xml)]
        self._unverified_since = {
            name: self._unverified_since.get(name, now) for name in unverified
        }
        if not unverified:
            return view, xml
        unprobed = self._query_unprobed(unverified, xml, view.node_name)
        timeout_seconds = PROBE_TIMEOUT_SECONDS
        if unprobed is None:  # The CIB is unreadable. Assume briefly that no probe has finished.
            unprobed, timeout_seconds = unverified, SETTLING_SECONDS
        awaiting_probe = [
            name for name in unprobed if now - self._unverified_since[name] < timeout_seconds
        ]
        if awaiting_probe != unverified:
            # At least one resource has been probed or has timed out, so its role will be trusted.
            # Poll again, because the probe may have found the resource running after the first
            # poll.
            view, xml = poll()
        roles = {
            name: "unknown" if role == "stopped" and name in awaiting_probe else role
            for name, role in view.resources.roles.items()
        }
        return replace(view, resources=replace(view.resources, roles=roles)), xml

    def _query_unprobed(
        self, resources: Collection[str], crm_mon_xml: str, node_name: str
    ) -> list[str] | None:
        """Return the resources that are not probed yet, or None if the CIB cannot be read."""
        xpath = f"//node_state[@uname='{node_name}']//lrm_resource"
        result = self._system.run(["cibadmin", "--query", "--xpath", xpath], QUERY_TIMEOUT_SECONDS)
        if result.status not in (0, _EXIT_NO_MATCH):
            return None
        history_xml = result.output if result.status == 0 else ""
        try:
            return _find_unprobed(history_xml, crm_mon_xml, resources)
        except ET.ParseError:
            return None


def _may_still_be_running(previous: NodeState, resource: str, crm_mon_xml: str) -> bool:
    """Return True if the resource was, or may have been, running on this node before the poll."""
    # The best evidence is the last start or stop by our resource agent. Without such a record, use
    # the role from earlier polls.
    last_action = previous.last_actions.get(resource)
    if last_action is not None:
        return last_action.state == "started"
    last_role = previous.history.last_roles.get(resource)
    if last_role is None:
        # There is no earlier poll, so the daemon has just started. A start by our resource agent
        # would be in `last_actions`, which survives a restart of the daemon. Only a resource that
        # uses a different resource agent can therefore be running.
        return not _uses_our_resource_agent(crm_mon_xml, resource)
    return last_role in ("started", "unknown")


def _uses_our_resource_agent(crm_mon_xml: str, resource: str) -> bool:
    """Return True if the resource or any of its members is an `ocf:eip-arbiter:eip` resource."""
    root = ET.fromstring(crm_mon_xml)  # noqa: S314 - trusted Pacemaker output
    return any(
        instance.get("resource_agent", "").endswith(RESOURCE_AGENT)
        # An instance set holds the primitives of the resource, or of one replica of a bundle.
        # `members` maps each primitive's name to its XML elements, one for each clone instance.
        for instance_set in find_instance_sets(root, resource)
        for instances in instance_set.members.values()
        for instance in instances
    )


def _find_unprobed(history_xml: str, crm_mon_xml: str, resources: Collection[str]) -> list[str]:
    """Return the resources that Pacemaker has not finished probing on this node.

    A resource counts as probed once each of its primitives has completed at least one operation.

    Args:
        history_xml: This node's `lrm_resource` elements from `cibadmin`, or an empty string.
        crm_mon_xml: The output of `crm_mon`, which lists the members of groups and clones.
        resources: The names of the resources to check.
    """
    histories = ET.fromstring(history_xml).iter("lrm_resource") if history_xml else ()  # noqa: S314 - trusted Pacemaker output
    probed = {
        get_base_name(history)
        for history in histories
        if any(op.get("op-status") != _OP_STATUS_PENDING for op in history.iterfind("lrm_rsc_op"))
    }
    root = ET.fromstring(crm_mon_xml)  # noqa: S314 - trusted Pacemaker output
    return [name for name in resources if not _find_primitives(root, name).issubset(probed)]


def _find_primitives(root: ET.Element, resource: str) -> set[str]:
    """Return the names of a resource's primitives in the `crm_mon` XML `root`.

    Bundle replicas are skipped, because Pacemaker records their operations under the bundle's guest
    nodes instead of this node.
    """
    return {
        name
        # An instance set holds the primitives of the resource, or of one replica of a bundle.
        for instance_set in find_instance_sets(root, resource)
        if not instance_set.is_replica
        for name in instance_set.members
    }
