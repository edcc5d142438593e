"""Has Pacemaker look again at a copy here that lost its address."""

from __future__ import annotations

from eip_agent.calls.commands import Say, ToolRunner
from eip_agent.conclude.verdicts import (
    has_lost_grant,
    is_holder_unreachable,
    is_multiple_active,
    is_view_current,
)
from eip_agent.remember.sight import NEVER, NodeState

_MONITORED_SECONDS, _LOOK_AGAIN_SECONDS = 20.0, 10.0


class Reprobe:
    """Has Pacemaker look at a copy here that lost its address, where no monitor would tell it.

    In a heal Pacemaker finds two good copies, and may keep this one, or neither look nor choose
    (`multiple-active=block`); it monitors nothing that it found after a restart of its own. Looked
    at, the copy says that it is stopped. Behind a cut its monitor has time to say so first:
    `crm_resource --fail` would be quicker, but Pacemaker takes it from root and hacluster only.
    Two reads must say so: in such a heal the address may be on its way back here already.
    """

    def __init__(self, run: ToolRunner, say: Say) -> None:
        self._run, self._say = run, say
        self._noticed_at: dict[str, float] = {}
        self._look_at: dict[str, float] = {}

    def step(self, snapshot: NodeState) -> None:
        """Sees to each loss; where Pacemaker does not run here, the monitor tells of it."""
        for resource in snapshot.last_actions:
            if not is_view_current(snapshot) or not has_lost_grant(snapshot, resource):
                self._noticed_at.pop(resource, None)
                continue
            known_for = snapshot.status_at - self._noticed_at.setdefault(
                resource, snapshot.status_at
            )
            unmonitored = (
                is_holder_unreachable(snapshot, resource) and known_for >= _MONITORED_SECONDS
            )
            if (known_for > 0.0 and is_multiple_active(snapshot, resource)) or unmonitored:
                self._have_looked(snapshot, resource)

    def _have_looked(self, snapshot: NodeState, resource: str) -> None:
        """Has Pacemaker look anew at this copy, which then says that it does not run."""
        if snapshot.now < self._look_at.get(resource, NEVER):
            return
        self._look_at[resource] = snapshot.now + _LOOK_AGAIN_SECONDS
        trouble = self._run(["--refresh", "--resource", resource, "--node", snapshot.node_name])
        self._say("Pacemaker is asked to look at a lost copy", resource=resource, why=trouble)
