"""Tells people that the arbiter is away, by a command of theirs: it cannot say so itself."""

from __future__ import annotations

import shlex
from syslog import LOG_WARNING

from eip_agent.calls.commands import CHANGE_TIMEOUT_SECONDS, Say
from eip_agent.remember.board import StateStore
from eip_agent.remember.sight import NEVER
from eip_agent.settings import Settings

OUTAGE_THRESHOLD_SECONDS = 60.0
"""Six calm reports. With the command's own time, people know within 90 s."""
_LOOK_SECONDS, _AGAIN_SECONDS = 5.0, 15.0
_NOTE = "away", "arbiter"
"""It outlasts a restart of the agent, which then still says that the arbiter is back."""


class OutageHook:
    """Runs `unreachable_command` when the arbiter becomes unreachable, and when it recovers."""

    def __init__(self, store: StateStore, settings: Settings, say: Say) -> None:
        self._store, self._settings, self._say = store, settings, say
        self._began_at, self._is_told = (
            store.system.monotonic(),
            store.runtime_files.has_flag(*_NOTE),
        )
        self._seconds = max(OUTAGE_THRESHOLD_SECONDS, 3 * settings.report_seconds)

    def step(self) -> float:
        """One look; returns the seconds until the next. A command that fails is run again."""
        snapshot, cluster = self._store.snapshot(), self._settings.cluster_id
        heard_at = snapshot.advanced_at.get(snapshot.instance_id, NEVER)
        is_away = snapshot.now - max(heard_at, self._began_at) >= self._seconds
        # The first read shows a report of any age.
        is_back = not is_away and heard_at > self._began_at + _AGAIN_SECONDS
        if not (is_back if self._is_told else is_away):
            return _LOOK_SECONDS
        sentence = f"{snapshot.node_name} cannot reach the arbiter: {cluster} may have no automatic"
        sentence += " failover. A service that runs keeps running."
        told = {
            "EIP_EVENT": "unreachable" if is_away else "reachable",
            "EIP_KEY": f"{cluster}/{snapshot.instance_id}/unreachable",
            "EIP_MESSAGE": sentence
            if is_away
            else f"{snapshot.node_name} reaches the arbiter again.",
            "EIP_COMMAND": "eip-agent break-glass" if is_away else "eip-agent status",
        }
        command = shlex.split(self._settings.unreachable_command)
        done = self._store.system.run(command, CHANGE_TIMEOUT_SECONDS, told)
        if done.status != 0:
            self._say(
                "`unreachable_command` failed", priority=LOG_WARNING, reason=done.describe_error()
            )
            return _AGAIN_SECONDS
        self._is_told = is_away
        (self._store.runtime_files.set_flag if is_away else self._store.runtime_files.clear_flag)(
            *_NOTE
        )
        return _LOOK_SECONDS
