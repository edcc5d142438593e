"""Tells the other nodes which instance this is, so that they can report whom they have met.

A transient node attribute travels as far as Corosync's membership does, and is in no image.
"""

from __future__ import annotations

from syslog import LOG_WARNING

from eip_agent.calls.commands import Run, Say
from eip_agent.conclude.verdicts import is_seen_now
from eip_agent.observe.pacemaker import INSTANCE_ATTRIBUTE
from eip_agent.remember.sight import NEVER, Sight

_AGAIN_SECONDS = 30.0


class Introduction:
    """Sets the attribute whenever Pacemaker does not show it."""

    def __init__(self, attrd_updater: Run, say: Say) -> None:
        self._run, self._say = attrd_updater, say
        self._tried_at, self._trouble = NEVER, ""

    def step(self, s: Sight) -> None:
        """One look."""
        if not is_seen_now(s) or s.instance_id in s.pacemaker.instances:
            self._tried_at = NEVER
        elif s.now - self._tried_at >= _AGAIN_SECONDS:
            # Pacemaker writes only a value that is new, even if a join has lost the old one.
            value, before = f"{s.instance_id}@{s.now:.0f}", self._trouble
            self._tried_at = s.now
            self._trouble = self._run(["--name", INSTANCE_ATTRIBUTE, "--update", value])
            if self._trouble and not before:
                text = "The other nodes cannot learn this instance's id"
                self._say(text, priority=LOG_WARNING, reason=self._trouble)
