"""Has Pacemaker forget a failure that we caused: a refused start must not ban the node for good."""

from __future__ import annotations

from dataclasses import dataclass
from syslog import LOG_WARNING

from eip_agent.calls.commands import Say, ToolRunner
from eip_agent.conclude.verdicts import (
    can_retry_start,
    has_stale_failure,
    is_failure_cleared,
    is_view_current,
)
from eip_agent.conclude.view import get_resource_state, is_running_on_holder
from eip_agent.remember.memory import RuntimeFiles
from eip_agent.remember.sight import NEVER, NodeState

_STABLE_SECONDS = 2.0
"""After a join, Pacemaker needs so long to learn what runs on the holder. After an outage of AWS,
the holder needs so long to be heard again."""

_PAUSE_SECONDS, _LONGEST_PAUSE_SECONDS = 5.0, 300.0
_RETURN_SECONDS = 60.0
"""So long after its news was lost in a join, a failure may be shown again."""


@dataclass
class _PendingCleanup:
    """A failure that we caused; times are monotonic."""

    noted_at: float
    ready_since: float | None = None
    cleaned: bool = False


class FailureCleanup:
    """Remembers refused starts, and has Pacemaker forget each one when the arbiter says so."""

    def __init__(
        self, words: RuntimeFiles, watched: tuple[str, ...], run: ToolRunner, say: Say, now: float
    ) -> None:
        self._words, self._watched, self._run, self._say = words, watched, run, say
        self._debts = {
            name: _PendingCleanup(now) for name in watched if words.has_flag("failed", name)
        }
        self._tried_at: dict[str, float] = {}
        self._pauses: dict[str, float] = {}
        self._gone_at: dict[str, float] = {}

    @property
    def resources(self) -> list[str]:
        """Resources with a failed start that is still to be forgotten."""
        return sorted(self._debts)

    def note(self, resource: str, now: float) -> None:
        """Remembers that the resource failed here since it was not granted."""
        self._debts[resource] = _PendingCleanup(now)
        self._words.set_flag("failed", resource)

    def step(self, snapshot: NodeState) -> None:
        """Cleans up what may be cleaned up now."""
        for resource in self._watched:
            if resource in self._debts:
                self._words.set_flag("failed", resource)  # there may have been no room for it
            elif self._words.has_flag("failed", resource) or self._came_back(snapshot, resource):
                self.note(resource, snapshot.now)
        for resource, debt in list(self._debts.items()):
            if is_failure_cleared(snapshot, resource, debt.noted_at):
                # Another thread may have noted a new one, of which this look knows nothing.
                if self._debts.get(resource) is debt:
                    del self._debts[resource]
                    self._gone_at[resource] = snapshot.now
                    self._pauses.pop(resource, None)
                    self._words.clear_flag("failed", resource)
            elif self._is_due(snapshot, resource, debt):
                self._clean_up(snapshot, resource, debt)

    def _is_due(self, snapshot: NodeState, resource: str, debt: _PendingCleanup) -> bool:
        address = snapshot.address(resource)
        if resource not in self._pauses or not (
            address and is_running_on_holder(snapshot, resource, address)
        ):
            self._pauses[resource] = _PAUSE_SECONDS
        # A failed copy that Pacemaker does not stop is blocked, since another one runs.
        over = get_resource_state(snapshot, resource) in ("stopped", "failed")
        if not can_retry_start(snapshot, resource) or not (
            over or has_stale_failure(snapshot, resource)
        ):
            debt.ready_since = None
            return False
        if debt.ready_since is None:
            debt.ready_since = snapshot.now
        is_stable = snapshot.now - debt.ready_since >= _STABLE_SECONDS
        is_left = not debt.cleaned or resource in snapshot.pacemaker.failed_here
        paused = snapshot.now - self._tried_at.get(resource, NEVER) < self._pauses[resource]
        return is_stable and is_left and not paused

    def _came_back(self, snapshot: NodeState, resource: str) -> bool:
        """Whether Pacemaker shows a failure of ours again, which it had seemed to have forgotten.

        While nodes join, what one of them remembers is missing for some seconds.
        """
        is_shown = is_view_current(snapshot) and resource in snapshot.pacemaker.failed_here
        just_gone = snapshot.now - self._gone_at.get(resource, NEVER) < _RETURN_SECONDS
        return (is_shown and just_gone) or has_stale_failure(snapshot, resource)

    def _clean_up(self, snapshot: NodeState, resource: str, debt: _PendingCleanup) -> None:
        self._tried_at[resource] = snapshot.now
        if trouble := self._run(
            ["--cleanup", "--resource", resource, "--node", snapshot.node_name]
        ):
            text = "Pacemaker did not forget the refused start"
            self._say(text, priority=LOG_WARNING, resource=resource, why=trouble)
        else:
            debt.noted_at, debt.cleaned = snapshot.now, True
            # Pacemaker may start it beside the holder's copy each time, as it does with a clone.
            self._pauses[resource] = min(2 * self._pauses[resource], _LONGEST_PAUSE_SECONDS)
            self._say("Pacemaker forgets the refused start", resource=resource)
