"""Deletes the node attribute in which version 0.3.0 stored the result of its health checks.

The attribute survives an upgrade of the agent. Nothing updates it anymore, so a red value would
keep all resources off this node until Pacemaker restarts.
"""

from __future__ import annotations

from eip_agent.log import Logger
from eip_agent.node_state import NEVER, NodeState
from eip_agent.ownership import is_view_current
from eip_agent.pacemaker.actions.cib_writer import CibWriter
from eip_agent.system import QUERY_TIMEOUT_SECONDS, System

logger = Logger(__name__)

_COMMAND = ("attrd_updater", "--name", "#health-eip-agent")
# The exit status of a query for an unset attribute depends on Pacemaker's version.
_UNSET_STATUSES = (78, 105)
_QUERY_INTERVAL_SECONDS = 10.0


class ObsoleteHealthCleanup:
    """Queries the attribute, which `crm_mon` hides, until it is gone and while the node is red."""

    def __init__(self, writer: CibWriter, system: System) -> None:
        self._writer, self._system = writer, system
        self._queried_at = NEVER
        self._was_unset = False

    def step(self, snapshot: NodeState) -> None:
        """Delete the attribute if Pacemaker has it."""
        is_due = snapshot.now - self._queried_at >= _QUERY_INTERVAL_SECONDS
        may_be_set = not self._was_unset or snapshot.pacemaker.health_problems
        if not (is_due and may_be_set and is_view_current(snapshot)):
            return
        self._queried_at = snapshot.now
        result = self._system.run([*_COMMAND, "--query"], QUERY_TIMEOUT_SECONDS)
        # A query for a deleted attribute can succeed and show no value.
        is_set = any(f'value="{color}"' in result.output for color in ("red", "green"))
        self._was_unset = not is_set and result.status in (0, *_UNSET_STATUSES)
        if is_set and (error := self._writer.write("health", [*_COMMAND, "--delete"]).error):
            logger.warning("Cannot delete the node attribute #health-eip-agent", reason=error)
