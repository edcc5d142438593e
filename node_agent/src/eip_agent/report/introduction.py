"""Tells the other nodes which instance this is, whether the arbiter hears it, and if it lost.

A transient node attribute travels as far as Corosync's membership does, and is in no image.
"""

from __future__ import annotations

import math
from syslog import LOG_WARNING

from eip_contract.vote import REFUSED

from eip_agent.calls.commands import Run, Say
from eip_agent.conclude.verdicts import is_seen_now
from eip_agent.observe.pacemaker import INSTANCE_ATTRIBUTE, OUTVOTED, UNHEARD
from eip_agent.remember.sight import NEVER, Sight
from eip_agent.report.contents import is_heard
from eip_agent.settings import Settings

_AGAIN_SECONDS, _JOIN_SECONDS = 30.0, 10.0


class Introduction:
    """Sets the attribute whenever Pacemaker does not show it."""

    def __init__(self, settings: Settings, attrd_updater: Run, say: Say) -> None:
        self._settings, self._run, self._say = settings, attrd_updater, say
        self._outvoted, self._repeat_at = False, math.inf
        self._tried_at, self._trouble = NEVER, ""

    def step(self, s: Sight) -> None:
        """One look."""
        heard = is_heard(s, self._settings)
        # `freeze` stops nothing, so a constraint does, while the other half is known to go on.
        lost = heard and s.vote == REFUSED
        # A write during a join can get lost on the DC alone, so that this node would not see it.
        is_due = s.now >= self._repeat_at
        if is_seen_now(s) and (is_due or {self._outvoted, s.pacemaker.outvoted} != {lost}):
            self._repeat_at = math.inf if is_due else s.now + _JOIN_SECONDS
            self._outvoted, value = lost, "true" if lost else f"false@{s.now:.0f}"
            self._run(["--name", OUTVOTED, "--update", value])
        shown = s.instance_id in s.pacemaker.instances, s.node_name in s.pacemaker.heard
        if not is_seen_now(s) or shown == (True, heard):
            self._tried_at = NEVER
        elif s.now - self._tried_at >= _AGAIN_SECONDS:
            # Pacemaker writes only a value that is new, even if a join has lost the old one.
            value = f"{s.instance_id}@{s.now:.0f}{'' if heard else UNHEARD}"
            self._tried_at, before = s.now, self._trouble
            self._trouble = self._run(["--name", INSTANCE_ATTRIBUTE, "--update", value])
            if self._trouble and not before:
                text = "The other nodes cannot learn this instance's id"
                self._say(text, priority=LOG_WARNING, reason=self._trouble)
