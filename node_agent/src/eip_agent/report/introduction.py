"""Tells the other nodes which instance this is, whether the arbiter hears it, and if it lost.

A transient node attribute travels as far as Corosync's membership does, and is in no image.
"""

from __future__ import annotations

from syslog import LOG_WARNING

from eip_contract.vote import REFUSED

from eip_agent.calls.commands import Say, ToolRunner
from eip_agent.conclude.verdicts import is_view_current
from eip_agent.observe.pacemaker import INSTANCE_ATTRIBUTE, OUTVOTED_VALUE, UNREACHABLE_SUFFIX
from eip_agent.remember.sight import NEVER, NodeState
from eip_agent.report.contents import is_arbiter_receiving
from eip_agent.settings import Settings

_AGAIN_SECONDS, _JOIN_SECONDS = 30.0, 10.0
_REMOVE_DAMAGE = ["--delete-all", "--force", "--xpath", "//transient_attributes[not(@id)]"]
"""Where an ACL denies the attribute at a join, Pacemaker 2.1.5 leaves a section without an id. That
hides all attributes of the node from the scheduler, even its wish to shut down."""


class NodeAttribute:
    """Sets the attribute whenever Pacemaker does not show it."""

    def __init__(
        self, settings: Settings, attrd_updater: ToolRunner, cibadmin: ToolRunner, say: Say
    ) -> None:
        self._settings, self._run, self._say = settings, attrd_updater, say
        self._cibadmin, self._was_blind = cibadmin, False
        self._tried_at, self._lost_at, self._ban, self._trouble = NEVER, NEVER, (False, False), ""
        self._written_as_heard = False

    def step(self, snapshot: NodeState) -> None:
        """One look."""
        heard = is_arbiter_receiving(snapshot, self._settings)
        # `freeze` stops nothing, so a constraint does, while the other half is known to go on.
        lost = heard and snapshot.vote == REFUSED
        self._lost_at = snapshot.now if lost or self._ban[0] else self._lost_at
        # It is lifted twice: a write during a join can get lost on the DC alone, unseen from here.
        ban = lost, snapshot.now - self._lost_at < _JOIN_SECONDS
        shown = (
            snapshot.instance_id in snapshot.pacemaker.instances,
            snapshot.node_name in snapshot.pacemaker.heard,
        )
        if self._was_blind and is_view_current(snapshot) and not any(shown):
            self._cibadmin(_REMOVE_DAMAGE)
        self._was_blind = bool(snapshot.cluster_error) or (
            self._was_blind and not is_view_current(snapshot)
        )
        if not is_view_current(snapshot) or (shown, ban) == ((not lost, heard), self._ban):
            self._tried_at = NEVER
        elif (
            ban != self._ban
            or heard != self._written_as_heard
            or snapshot.now - self._tried_at >= _AGAIN_SECONDS
        ):
            # Pacemaker writes only a value that is new, even if a join has lost the old one.
            value = (
                OUTVOTED_VALUE
                if lost
                else f"{snapshot.instance_id}@{snapshot.now:.0f}{'' if heard else UNREACHABLE_SUFFIX}"
            )
            self._written_as_heard = heard
            self._tried_at, before = snapshot.now, self._trouble
            self._trouble = self._run(["--name", INSTANCE_ATTRIBUTE, "--update", value])
            self._ban = self._ban if self._trouble else ban
            if self._trouble and not before:
                text = "The other nodes cannot learn this instance's id"
                self._say(text, priority=LOG_WARNING, reason=self._trouble)
