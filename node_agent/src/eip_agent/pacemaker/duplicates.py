"""Resolves a floating IP's resource that is active on multiple nodes after partitions merge.

Without fencing, each partition tries to run the resource. After the merge, Pacemaker counts even a
failed start as an active instance. It does not know where the IP is, so `multiple-active=block`
keeps it from choosing. This module ends the block by removing the instances that are known to be
useless, and it does not need AWS to do so:

- Any agent cleans up a *failed* instance.
- Only a node's own agent gives up a running instance, if that instance is *stale*, which means that
  a monitor would report the IP as lost. The agent requests a probe, because Pacemaker may not be
  monitoring the instance.

No agent touches an instance that is running or starting on a peer. Both nodes can believe that they
have the IP, and they would stop each other.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from eip_agent.log import Logger
from eip_agent.ownership import decide_monitor, is_view_current
from eip_agent.pacemaker.cib_writer import CibWriter
from eip_agent.pacemaker.merge_bans import MergeBans
from eip_agent.state import NodeState

logger = Logger(__name__)

# How long polls must show a useless instance on this node. Pacemaker needs this time after a merge
# to collect the state of all nodes, and the agent needs it to read the IP's location again.
_LOCAL_DELAY_SECONDS = 2.0
# A peer's own agent goes first, because two simultaneous cleanups would probe the resource twice.
_PEER_DELAY_SECONDS = 6.0
_RETRY_SECONDS = 10.0


class _Removal(NamedTuple):
    """An instance to remove, and the option of `crm_resource` that makes Pacemaker probe it."""

    resource: str
    node: str
    option: str


class DuplicateCleanup:
    """Removes the failed and stale instances of IP resources that are active on multiple nodes.

    `lag_seconds` is the longest time that the instance metadata may take to show a move of an IP.
    """

    def __init__(self, writer: CibWriter, bans: MergeBans, lag_seconds: float) -> None:
        self._writer, self._bans, self._lag_seconds = writer, bans, lag_seconds
        self._due_at: dict[_Removal, float] = {}

    def step(self, snapshot: NodeState) -> None:
        """Run the cleanups and request the probes that are due."""
        previous, self._due_at = self._due_at, {}
        for removal in self._list_removals(snapshot):
            is_local = removal.node == snapshot.node_name
            delay_seconds = _LOCAL_DELAY_SECONDS if is_local else _PEER_DELAY_SECONDS
            due_at = previous.get(removal, snapshot.poll.read_at + delay_seconds)
            if snapshot.poll.read_at >= due_at and self._remove(snapshot, removal):
                due_at = snapshot.now + _RETRY_SECONDS
            self._due_at[removal] = due_at

    def _list_removals(self, snapshot: NodeState) -> Iterator[_Removal]:
        if not is_view_current(snapshot) or snapshot.pacemaker.state == "maintenance":
            return
        for resource in sorted(snapshot.resources.ip_resources):
            for node, state in snapshot.resources.duplicates.get(resource, {}).items():
                if state == "failed":
                    yield _Removal(resource, node, "--cleanup")
                elif node == snapshot.node_name and self._is_stale(snapshot, resource):
                    yield _Removal(resource, node, "--refresh")

    def _is_stale(self, snapshot: NodeState, resource: str) -> bool:
        """Return True if a monitor would report that the local instance has lost its IP."""
        action = snapshot.last_actions.get(resource)
        if action is None or action.state != "started":
            # Pacemaker can miss the result of the monitor that found the loss.
            return action is not None and bool(action.loss_reason)
        return decide_monitor(snapshot, resource, self._lag_seconds).outcome == "lost"

    def _remove(self, snapshot: NodeState, removal: _Removal) -> bool:
        """Erase Pacemaker's record of an instance. Return False if that was postponed."""
        resource, node, option = removal
        remaining = [
            other
            for other, state in snapshot.resources.duplicates[resource].items()
            if other != node and state != "failed"
        ]
        # A monitor can also fail on the node that has the IP, for example by timing out. The probe
        # then finds the resource running, and a ban would stop it.
        action = snapshot.last_actions.get(resource) if node == snapshot.node_name else None
        may_have_ip = (
            action and action.state == "started" and not self._is_stale(snapshot, resource)
        )
        needs_ban = remaining and not may_have_ip
        if needs_ban and self._bans.restrict(snapshot, resource, remaining).is_postponed:
            return False
        # Without `--force`, the whole group would be probed. Pacemaker would then find its members
        # one by one, and restart the later members on the node that has the IP.
        command = ["crm_resource", option, "--force", "--resource", resource, "--node", node]
        result = self._writer.write(f"duplicate of {resource}", command, ends_duplicate=True)
        if result.error:
            logger.warning("Cannot remove a duplicate", resource=resource, reason=result.error)
        elif not result.is_postponed:
            logger.info("Requested a probe of a duplicate", resource=resource, node=node)
        return not result.is_postponed
