"""Has Pacemaker look again at a copy here that lost its address."""

from __future__ import annotations

from eip_agent.calls.commands import Run, Say
from eip_agent.conclude.verdicts import is_behind_a_cut, is_seen_now, runs_twice, taken_away
from eip_agent.remember.sight import NEVER, Sight

_MONITORED_SECONDS, _LOOK_AGAIN_SECONDS = 20.0, 10.0


class Losses:
    """Has Pacemaker look at a copy here that lost its address, where no monitor would tell it.

    In a heal Pacemaker finds two good copies, and may keep this one, or neither look nor choose
    (`multiple-active=block`); it monitors nothing that it found after a restart of its own. Looked
    at, the copy says that it is stopped. Behind a cut its monitor has time to say so first:
    `crm_resource --fail` would be quicker, but Pacemaker takes it from root and hacluster only.
    Two reads must say so: in such a heal the address may be on its way back here already.
    """

    def __init__(self, run: Run, say: Say) -> None:
        self._run, self._say = run, say
        self._noticed_at: dict[str, float] = {}
        self._look_at: dict[str, float] = {}

    def step(self, s: Sight) -> None:
        """Sees to each loss; where Pacemaker does not run here, the monitor tells of it."""
        for resource in s.words:
            if not is_seen_now(s) or not taken_away(s, resource):
                self._noticed_at.pop(resource, None)
                continue
            known_for = s.status_at - self._noticed_at.setdefault(resource, s.status_at)
            unmonitored = is_behind_a_cut(s, resource) and known_for >= _MONITORED_SECONDS
            if (known_for > 0.0 and runs_twice(s, resource)) or unmonitored:
                self._have_looked(s, resource)

    def _have_looked(self, s: Sight, resource: str) -> None:
        """Has Pacemaker look anew at this copy, which then says that it does not run."""
        if s.now < self._look_at.get(resource, NEVER):
            return
        self._look_at[resource] = s.now + _LOOK_AGAIN_SECONDS
        trouble = self._run(["--refresh", "--resource", resource, "--node", s.node_name])
        self._say("Pacemaker is asked to look at a lost copy", resource=resource, why=trouble)
