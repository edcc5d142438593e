"""The location constraints that keep a floating IP's resource in place after partitions merge.

Once a duplicate is removed, Pacemaker is free to place the resource again, and it does not know
where the IP is. A service that is still active on two nodes has no stickiness, and the operator's
scores may prefer the other node. The agent therefore first bans the IP's resource from the other
nodes, together with the resources that it follows. Colocation passes the ban on to the rest.

A node's ban remains until the node reaches the arbiter. Before that, it could not get the IP, so a
failback to it would only stop the service. Any agent removes a ban, regardless of which agent
created it. docs/internals/merge.md has the reasons for each rule.
"""

from __future__ import annotations

import math
import xml.etree.ElementTree as ET
from collections.abc import Collection
from dataclasses import dataclass

from eip_agent.log import Logger
from eip_agent.node_state import NEVER, NodeState
from eip_agent.ownership import decide_monitor, is_view_current
from eip_agent.pacemaker.actions.ban_xml import (
    BAN_LIFETIME_SECONDS,
    build_merge_ban,
    build_patch_command,
    get_merge_ban_id,
)
from eip_agent.pacemaker.actions.cib_writer import MAX_WAIT_SECONDS, CibWriter, DcState, WriteResult
from eip_agent.system import System

logger = Logger(__name__)

_RENEWAL_SECONDS = BAN_LIFETIME_SECONDS / 2


@dataclass
class _TrackedBan:
    """A ban that this agent has created or seen. All times are in monotonic seconds.

    Attributes:
        seen_at: When the agent created the ban or first saw it.
        renewed_at: When the agent last extended the ban's lifetime, or else `seen_at`.
        removable_since: Since when the ban has been waiting only for an idle DC, or None.
        idle_since: Since when each query during that wait has found the DC idle, or None.
    """

    seen_at: float
    renewed_at: float
    removable_since: float | None = None
    idle_since: float | None = None


class MergeBans:
    """Creates, renews and removes the bans. There is one constraint per resource and node.

    Only one thread may call `step`. Other threads may call `restrict`, which only adds entries to
    the tracked bans.
    """

    def __init__(self, writer: CibWriter, system: System) -> None:
        self._writer, self._system = writer, system
        self._tracked: dict[tuple[str, str], _TrackedBan] = {}  # By (resource, node).
        self._written_at = NEVER

    def restrict(self, snapshot: NodeState, resource: str, allowed: Collection[str]) -> WriteResult:
        """Ban a resource from exactly those members that are not in `allowed`."""
        members = set(snapshot.membership.members)
        banned = members.difference(allowed)
        current = {node for node in members if (resource, node) in snapshot.resources.merge_bans}
        if snapshot.poll.read_at <= self._written_at:
            current = {node for node in members if (resource, node) in self._tracked}
        if banned == current:
            return WriteResult()
        command = build_patch_command(
            delete=[get_merge_ban_id(resource, node) for node in sorted(allowed)],
            create=[self._build_ban(snapshot, resource, node) for node in sorted(banned)],
        )
        result = self._writer.write(f"merge ban of {resource}", command, ends_duplicate=True)
        if result.is_postponed:
            return result
        now = self._written_at = self._system.monotonic()
        # Track the bans even after an error, because a command that timed out may have worked.
        self._tracked.update({(resource, node): _TrackedBan(now, now) for node in banned})
        if result.error:
            logger.warning("Cannot create a merge ban", resource=resource, reason=result.error)
        else:
            logger.info("Created a merge ban", resource=resource, nodes=",".join(sorted(banned)))
        return result

    def step(self, snapshot: NodeState) -> None:
        """Remove the bans that are no longer needed, and renew the others before they expire."""
        if not is_view_current(snapshot) or snapshot.poll.read_at <= self._written_at:
            return
        for key in snapshot.resources.merge_bans:
            self._tracked.setdefault(key, _TrackedBan(snapshot.now, snapshot.now))
        for (resource, node), ban in sorted(self._tracked.copy().items()):
            if node == snapshot.node_name and _is_holder(snapshot, resource):
                # This node was about to give way, but the probe did not confirm a loss. The ban
                # would stop the service here as soon as the other instance is gone.
                self._remove(resource, node, "this node keeps the IP", ends_duplicate=True)
            elif reason := self._explain_end(snapshot, resource, node):
                self._remove(resource, node, reason)
            elif snapshot.now - ban.renewed_at >= _RENEWAL_SECONDS:
                command = build_patch_command(
                    delete=[], create=[self._build_ban(snapshot, resource, node)]
                )
                if not self._writer.write(f"merge ban of {resource}", command).is_postponed:
                    ban.renewed_at = snapshot.now

    def _explain_end(self, snapshot: NodeState, resource: str, node: str) -> str:
        """Return why a ban must be removed now, or "" if it must remain."""
        ban, resources = self._tracked[resource, node], snapshot.resources
        if (resource, node) not in resources.merge_bans:
            # `crm_mon` omits an expired ban, although it is still in the CIB. If another agent has
            # deleted the ban, deleting it again changes nothing.
            return "the ban is no longer in effect"
        if node not in snapshot.membership.members:
            # That node may get the IP in its own partition, and this CIB may win the next merge.
            return "the node has left"
        # A node in maintenance mode does not count as online, but it keeps running the resource.
        candidates = snapshot.membership.online.union(resources.running_on.get(resource, ()))
        if all((resource, each) in resources.merge_bans for each in candidates):
            return "no other node is online"
        has_contact = _has_reached_arbiter(snapshot, node, since=ban.seen_at)
        is_running = bool(resources.running_on.get(resource))
        if resource in resources.duplicates or (is_running and not has_contact):
            ban.removable_since = ban.idle_since = None
            return ""
        if not self._has_pacemaker_finished(snapshot, ban):
            return ""
        return "the node reaches the arbiter" if has_contact else "no other node runs the resource"

    def _has_pacemaker_finished(self, snapshot: NodeState, ban: _TrackedBan) -> bool:
        """Return True if the DC was idle before and after the last poll, or is never idle.

        A poll during a transition can show a resource as stopped that is only being restarted.
        """
        if ban.removable_since is None:
            ban.removable_since = snapshot.now
        if self._writer.query_dc() is not DcState.IDLE:
            ban.idle_since = None
        elif ban.idle_since is None:
            ban.idle_since = self._system.monotonic()
        is_idle = ban.idle_since is not None and snapshot.poll.read_at > ban.idle_since
        return is_idle or snapshot.now - ban.removable_since >= MAX_WAIT_SECONDS

    def _remove(
        self, resource: str, node: str, reason: str, *, ends_duplicate: bool = False
    ) -> None:
        xpath = f"//rsc_location[@id='{get_merge_ban_id(resource, node)}']"
        command = ["cibadmin", "--delete-all", "--force", "--xpath", xpath]
        change = f"end of the merge ban of {resource}"
        result = self._writer.write(change, command, ends_duplicate=ends_duplicate)
        if result.is_postponed:
            return
        self._written_at = self._system.monotonic()
        del self._tracked[resource, node]  # If the ban remains, the next poll shows it again.
        if result.error:
            logger.warning("Cannot remove a merge ban", resource=resource, reason=result.error)
        else:
            logger.info("Removed a merge ban", resource=resource, node=node, reason=reason)

    def _build_ban(self, snapshot: NodeState, resource: str, node: str) -> ET.Element:
        follows = snapshot.services.get(resource).follows
        # A promotable clone must keep its replica on the banned node.
        others = [name for name in follows if name not in snapshot.resources.promotable]
        return build_merge_ban(resource, node, others, now=self._system.time())


def _is_holder(snapshot: NodeState, resource: str) -> bool:
    """Return True if the resource runs here, and a recent status confirms that it should."""
    action = snapshot.last_actions.get(resource)
    is_started = action is not None and action.state == "started"
    return is_started and decide_monitor(snapshot, resource, math.inf).outcome == "holds"


def _has_reached_arbiter(snapshot: NodeState, node: str, since: float) -> bool:
    """Return True if a node exchanges reports and replies with the arbiter.

    The node's attribute alone is not enough, because it outlives the node's agent.
    """
    status = snapshot.arbiter.status
    return (
        status is not None
        and node in snapshot.membership.reporting
        and any(
            seen_at > since and status.node(instance_id).name == node
            for instance_id, seen_at in snapshot.arbiter.report_seen_at.items()
        )
    )
