"""Tells the other nodes which instance this is, whether the arbiter hears it, and if it lost.

A transient node attribute travels as far as Corosync's membership does, and is in no image.
"""

from __future__ import annotations

from syslog import LOG_WARNING

from eip_contract.vote import REFUSED

from eip_agent.calls.commands import Run, Say
from eip_agent.conclude.verdicts import is_seen_now
from eip_agent.observe.pacemaker import INSTANCE_ATTRIBUTE, LOST, UNHEARD
from eip_agent.remember.sight import NEVER, Sight
from eip_agent.report.contents import is_heard
from eip_agent.settings import Settings

_AGAIN_SECONDS, _JOIN_SECONDS = 30.0, 10.0
_REMOVE_DAMAGE = ["--delete-all", "--force", "--xpath", "//transient_attributes[not(@id)]"]
"""Where an ACL denies the attribute at a join, Pacemaker 2.1.5 leaves a section without an id. That
hides all attributes of the node from the scheduler, even its wish to shut down."""


class Introduction:
    """Sets the attribute whenever Pacemaker does not show it."""

    def __init__(self, settings: Settings, attrd_updater: Run, cibadmin: Run, say: Say) -> None:
        self._settings, self._run, self._say = settings, attrd_updater, say
        self._cibadmin, self._was_blind = cibadmin, False
        self._tried_at, self._lost_at, self._ban, self._trouble = NEVER, NEVER, (False, False), ""
        self._written_as_heard = False

    def step(self, s: Sight) -> None:
        """One look."""
        heard = is_heard(s, self._settings)
        # `freeze` stops nothing, so a constraint does, while the other half is known to go on.
        lost = heard and s.vote == REFUSED
        self._lost_at = s.now if lost or self._ban[0] else self._lost_at
        # It is lifted twice: a write during a join can get lost on the DC alone, unseen from here.
        ban = lost, s.now - self._lost_at < _JOIN_SECONDS
        shown = s.instance_id in s.pacemaker.instances, s.node_name in s.pacemaker.heard
        if self._was_blind and is_seen_now(s) and not any(shown):
            self._cibadmin(_REMOVE_DAMAGE)
        self._was_blind = bool(s.pacemaker_trouble) or (self._was_blind and not is_seen_now(s))
        if not is_seen_now(s) or (shown, ban) == ((not lost, heard), self._ban):
            self._tried_at = NEVER
        elif (
            ban != self._ban
            or heard != self._written_as_heard
            or s.now - self._tried_at >= _AGAIN_SECONDS
        ):
            # Pacemaker writes only a value that is new, even if a join has lost the old one.
            value = LOST if lost else f"{s.instance_id}@{s.now:.0f}{'' if heard else UNHEARD}"
            self._written_as_heard = heard
            self._tried_at, before = s.now, self._trouble
            self._trouble = self._run(["--name", INSTANCE_ATTRIBUTE, "--update", value])
            self._ban = self._ban if self._trouble else ban
            if self._trouble and not before:
                text = "The other nodes cannot learn this instance's id"
                self._say(text, priority=LOG_WARNING, reason=self._trouble)
