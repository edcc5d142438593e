"""Whether Pacemaker has looked at a resource here at all, before its "stopped" is believed.

If Pacemaker alone crashes, what it ran goes on. Started again, it shows that as stopped until its
probe, which waits for whatever is under way in the cluster: for minutes, if a start takes so long.
Only the results in the CIB tell the two apart.
"""

from __future__ import annotations

import dataclasses
import shlex
import xml.etree.ElementTree as ET
from collections.abc import Collection
from typing import Callable

from eip_agent.calls.commands import QUERY_TIMEOUT_SECONDS
from eip_agent.calls.system import REAL_SYSTEM, System
from eip_agent.conclude.view import SETTLED_STATES, SETTLING_SECONDS
from eip_agent.observe.roles import find_instance_sets, get_base_name
from eip_agent.remember.sight import ClusterView, NodeState
from eip_agent.settings import Settings

Look = Callable[[], tuple[ClusterView, str]]

UNPROBED_SECONDS = 300.0
"""Some clusters probe nothing (`enable-startup-probes`): there Pacemaker is believed in the end."""

_OURS = "eip-arbiter:eip"  # after `ocf:`, or `ocf::` of older versions
_NO_MATCH = 105
_UNDER_WAY = "-1"
"""The `op-status` of an operation that has no result yet."""


class Probes:
    """Asks the CIB about what ran here a moment ago and is shown as stopped."""

    def __init__(self, settings: Settings, system: System = REAL_SYSTEM) -> None:
        self._settings, self._system = settings, system
        self._doubted_since: dict[str, float] = {}

    def checked(self, look: Look, before: NodeState) -> tuple[ClusterView, str]:
        """A look, in which what Pacemaker has not looked at here is `unknown`, not `stopped`."""
        seen, crm_mon = look()
        if seen.state not in SETTLED_STATES:
            return seen, crm_mon
        now, since = self._system.monotonic(), self._doubted_since
        stopped = [name for name, role in seen.roles.items() if role == "stopped"]
        doubted = [name for name in stopped if _is_doubted(before, name, crm_mon)]
        self._doubted_since = since = {name: since.get(name, now) for name in doubted}
        if not doubted:
            return seen, crm_mon
        found = self._unprobed(doubted, crm_mon, seen.node_name)
        patience = SETTLING_SECONDS if found is None else UNPROBED_SECONDS
        left = doubted if found is None else found
        left = [name for name in left if now - since[name] < patience]
        if left != doubted:
            seen, crm_mon = look()  # a result may be newer than the first one
        unknown = {name: "unknown" for name in left if seen.roles.get(name) == "stopped"}
        return dataclasses.replace(seen, roles={**seen.roles, **unknown}), crm_mon

    def _unprobed(self, names: Collection[str], crm_mon: str, node: str) -> list[str] | None:
        """Those that have yet to be probed, None where the CIB cannot be read."""
        xpath = f"//node_state[@uname='{node}']//lrm_resource"
        command = [*shlex.split(self._settings.cibadmin), "--query", "--xpath", xpath]
        done = self._system.run(command, QUERY_TIMEOUT_SECONDS)
        if done.status not in (0, _NO_MATCH):
            return None
        try:
            return unprobed(done.output if done.status == 0 else "", crm_mon, names)
        except ET.ParseError:
            return None


def _is_doubted(before: NodeState, name: str, crm_mon: str) -> bool:
    """Whether the last that was known of a resource is that it runs here, or may.

    An agent that has just started knows nothing yet. Our resource agent would have told it.
    """
    word = before.last_actions.get(name)
    if word is not None:
        return word.state == "started"
    role = before.last_roles.get(name)
    return role in ("started", "unknown") or (role is None and not is_ours(crm_mon, name))


def is_ours(crm_mon: str, name: str) -> bool:
    """Whether a resource, or a part of it, is of our resource agent."""
    ways = find_instance_sets(ET.fromstring(crm_mon), name)  # noqa: S314 - Pacemaker's own
    copies = (copy for way in ways for found in way.members.values() for copy in found)
    return any(copy.get("resource_agent", "").endswith(_OURS) for copy in copies)


def is_uninstalled(settings: Settings, snapshot: NodeState, system: System = REAL_SYSTEM) -> bool:
    """Whether Pacemaker shows now that it has no resource of ours; a stop waits little for that."""
    if snapshot.cluster_error or snapshot.pacemaker.state == "offline":
        return False
    command = [*shlex.split(settings.crm_mon), "-1", "--inactive", "--output-as=xml"]
    shown = system.run(command, 2.0)
    return shown.status == 0 and "<node " in shown.output and _OURS not in shown.output


def unprobed(history: str, crm_mon: str, names: Collection[str]) -> list[str]:
    """Those of the resources of which a part has no result of an operation.

    Args:
        history: the `lrm_resource` elements of this node, as `cibadmin` prints them.
        crm_mon: what `crm_mon` printed; it tells the parts of groups and clones.
        names: the resources.
    """
    found = ET.fromstring(history).iter("lrm_resource") if history else ()  # noqa: S314 - Pacemaker's own
    probed = {
        get_base_name(each)
        for each in found
        if any(op.get("op-status") != _UNDER_WAY for op in each.iterfind("lrm_rsc_op"))
    }
    root = ET.fromstring(crm_mon)  # noqa: S314 - see above
    return [name for name in names if not _parts(root, name) <= probed]


def _parts(root: ET.Element, name: str) -> set[str]:
    """The primitives of a resource; what is in a bundle has its history on a node of its own."""
    return {
        part for way in find_instance_sets(root, name) if not way.is_replica for part in way.members
    }
