"""The only path by which the daemon changes the CIB, and the rule that decides when it may.

Every change to the CIB, even to a node attribute, can abort Pacemaker's current transition. That is
harmless for most resources, because Pacemaker computes a new transition and continues. It is
dangerous for a promotable clone: a resource agent such as PostgreSQL Automatic Failover (PAF)
checks that the replica has all data only if the demotion and the promotion share one transition.

In a cluster with a promotable clone, a change therefore waits until the Designated Controller (DC)
is idle. Other clusters wait only while a resource is active on multiple nodes: if the duplicate of
a group has stopped only in part, a new transition restarts the rest on the node that has the IP.

Waiting does not block a thread: the change is *postponed*, and the caller requests it again in its
next step if it is still needed.
"""

from __future__ import annotations

import enum
import re
import threading
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Callable

from eip_agent.log import Logger
from eip_agent.node_state import NEVER, NodeState
from eip_agent.ownership import find_lost_peers, is_view_current
from eip_agent.system import CHANGE_TIMEOUT_SECONDS, System

logger = Logger(__name__)

# A cluster with a resource in a restart loop is never idle, so a change cannot wait forever.
MAX_WAIT_SECONDS = 120.0
# A change that has not been requested for this long is no longer needed. If it is needed again
# later, it begins a new wait.
_WAIT_EXPIRY_SECONDS = 30.0
# The query hangs if the DC has just failed, and the same thread must make all other changes.
_DC_QUERY_TIMEOUT_SECONDS = 2.0
# The pause before the DC is queried again, unless it was idle.
_DC_QUERY_INTERVAL_SECONDS = 0.5
# The controller's states have stable names, such as `S_IDLE` and `S_TRANSITION_ENGINE`.
_CONTROLLER_STATE = re.compile(r"\bS_[A-Z_]+\b")


class DcState(enum.Enum):
    """Whether the DC is computing or running a transition."""

    IDLE = enum.auto()
    BUSY = enum.auto()
    UNKNOWN = enum.auto()


@dataclass(frozen=True)
class WriteResult:
    """The result of an attempt to change the CIB.

    Attributes:
        is_postponed: The command was not run, because Pacemaker may be in a transition.
        status: The command's exit status, or None if it was not run or timed out.
        error: Why the command failed. Empty if it succeeded or was not run.
    """

    is_postponed: bool = False
    status: int | None = None
    error: str = ""


@dataclass
class _Wait:
    """The monotonic times at which a change was first and last postponed."""

    began_at: float
    requested_at: float


class CibWriter:
    """Runs the commands that change the CIB. Several threads may share one instance.

    Args:
        system: Runs the commands and provides the clock.
        get_snapshot: Returns the node's current state.
    """

    def __init__(self, system: System, get_snapshot: Callable[[], NodeState]) -> None:
        self._system, self._get_snapshot = system, get_snapshot
        self._lock = threading.Lock()  # Guards `_waits`. It is never held during a command.
        self._waits: dict[str, _Wait] = {}
        self._dc_state, self._dc_queried_at = DcState.UNKNOWN, NEVER

    def write(
        self,
        change: str,
        command: Sequence[str],
        *,
        urgent: bool = False,
        ends_duplicate: bool = False,
        timeout_seconds: float = CHANGE_TIMEOUT_SECONDS,
    ) -> WriteResult:
        """Run a command that changes the CIB, unless the change must wait.

        Args:
            change: Identifies the change across attempts and in the log. Each change has its own
                time limit, so that a long wait of one change does not let another through early.
            command: The program and its arguments.
            urgent: Do not wait. Use this only if the transition has already been aborted, or if
                waiting could leave a service running on a node that must stop it.
            ends_duplicate: The change helps Pacemaker stop the right instance of a resource that
                is active on multiple nodes, so such a resource is no reason to wait.
            timeout_seconds: The time after which the command is killed.
        """
        if not urgent and self.must_wait(change, ends_duplicate=ends_duplicate):
            return WriteResult(is_postponed=True)
        if not urgent and change in self._waits:
            logger.warning("Changing the CIB although Pacemaker is not idle", change=change)
        result = self._system.run(command, timeout_seconds)
        error = "" if result.status == 0 else result.describe_error(result.combined_output)
        return WriteResult(status=result.status, error=error)

    def must_wait(self, change: str, *, ends_duplicate: bool = False) -> bool:
        """Return True if `write` would postpone the change now, and start its time limit."""
        snapshot = self._get_snapshot()
        # Without a current view, the cluster may have a promotable clone.
        is_harmless = (
            is_view_current(snapshot)
            and not snapshot.resources.promotable
            and (ends_duplicate or not snapshot.resources.duplicates)
        )
        if is_harmless or self.query_dc() is DcState.IDLE:
            with self._lock:
                self._waits.clear()
            return False
        now = self._system.monotonic()
        with self._lock:
            self._drop_expired_waits(now)
            if change not in self._waits:
                logger.info("Postponing a CIB change until Pacemaker is idle", change=change)
            wait = self._waits.setdefault(change, _Wait(now, now))
            wait.requested_at = now
        return now - wait.began_at < MAX_WAIT_SECONDS

    def has_postponed_changes(self) -> bool:
        """Return True if a change was postponed recently, and the DC has not been idle since."""
        with self._lock:
            self._drop_expired_waits(self._system.monotonic())
            return bool(self._waits)

    def query_dc(self) -> DcState:
        """Return the DC's state. Only a query that has just been made can return `IDLE`.

        `crm_mon` cannot replace this query, because it shows neither notifications nor the pauses
        between the actions of a transition.
        """
        snapshot = self._get_snapshot()
        dc = snapshot.membership.dc
        if not dc or dc in find_lost_peers(snapshot):
            return DcState.UNKNOWN
        state = self._dc_state
        is_recent = snapshot.now - self._dc_queried_at < _DC_QUERY_INTERVAL_SECONDS
        if is_recent and state is not DcState.IDLE:
            return state
        result = self._system.run(["crmadmin", "--status", dc], _DC_QUERY_TIMEOUT_SECONDS)
        match = _CONTROLLER_STATE.search(result.combined_output) if result.status == 0 else None
        if match is None:
            state = DcState.UNKNOWN
        else:
            state = DcState.IDLE if match.group() == "S_IDLE" else DcState.BUSY
        self._dc_state, self._dc_queried_at = state, self._system.monotonic()
        return state

    def _drop_expired_waits(self, now: float) -> None:
        self._waits = {
            change: wait
            for change, wait in self._waits.items()
            if now - wait.requested_at <= _WAIT_EXPIRY_SECONDS
        }
