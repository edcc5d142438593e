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
from eip_agent.node_state import NodeState
from eip_agent.ownership import decide_monitor, is_view_current
from eip_agent.pacemaker.actions.cib_writer import CibWriter
from eip_agent.pacemaker.actions.merge_bans import MergeBans

logger = Logger(__name__)

# How long polls must show a useless instance on this node. Pacemaker needs this time after a merge
# to collect the state of all nodes, and the agent needs it to read the IP's location again.
_LOCAL_DELAY_SECONDS = 2.0
# A peer's own agent goes first, because two simultaneous cleanups would probe the resource twice.
_PEER_DELAY_SECONDS = 6.0
_RETRY_SECONDS = 10.0
# `crm_resource` sends its request well within this time. It would then wait for the start to end,
# while the start waits for the command. The resource agent allows the daemon one extra second.
_DISCARD_TIMEOUT_SECONDS = 0.7


class _Removal(NamedTuple):
    """An instance to remove, and the option of `crm_resource` that makes Pacemaker probe it."""

    resource: str
    node: str
    option: str

    def build_command(self) -> list[str]:
        """Return the command that erases Pacemaker's record of the instance.

        Without `--force`, the whole group would be probed. Pacemaker would then find its members
        one by one, and restart the later members on the node that has the IP.
        """
        resource, node, option = self
        return ["crm_resource", option, "--force", "--resource", resource, "--node", node]


class DuplicateCleanup:
    """Removes the failed and stale instances of IP resources that are active on multiple nodes."""

    def __init__(self, writer: CibWriter, bans: MergeBans) -> None:
        self._writer, self._bans = writer, bans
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

    def discard_orphaned_start(self, snapshot: NodeState, resource: str, started_at: float) -> bool:
        """Keep Pacemaker from recording the failure of a start that the DC does not know about.

        If the other partition's DC wins a merge, it learns of a waiting start only from the result.
        That failure would be a new duplicate, which stops the resources colocated with the IP.
        Pacemaker drops the result of an action if the resource is refreshed while the action runs.

        Any thread may call this method. `started_at` is the monotonic time when the start began.
        Return True if the refresh was requested. The DC then still sets a fail count.
        """
        node, resources = snapshot.node_name, snapshot.resources
        nodes = {*resources.running_on.get(resource, ()), *resources.starting_on.get(resource, ())}
        if (
            is_view_current(snapshot)
            and snapshot.history.joined_at > started_at
            and snapshot.membership.dc not in (None, node)
            and nodes
            and node not in nodes
        ):
            result = self._writer.write(
                f"duplicate of {resource}",
                _Removal(resource, node, "--refresh").build_command(),
                ends_duplicate=True,
                timeout_seconds=_DISCARD_TIMEOUT_SECONDS,
            )
            if not result.is_postponed:
                logger.info("Requested a probe in place of a failed start", resource=resource)
                return True
        return False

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
        return decide_monitor(snapshot, resource).outcome == "lost"

    def _remove(self, snapshot: NodeState, removal: _Removal) -> bool:
        """Erase Pacemaker's record of an instance. Return False if that was postponed."""
        resource, node, _ = removal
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
        command = removal.build_command()
        result = self._writer.write(f"duplicate of {resource}", command, ends_duplicate=True)
        if result.error:
            logger.warning("Cannot remove a duplicate", resource=resource, reason=result.error)
        elif not result.is_postponed:
            logger.info("Requested a probe of a duplicate", resource=resource, node=node)
        return not result.is_postponed
