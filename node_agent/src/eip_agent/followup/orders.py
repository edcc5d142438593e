"""Has Pacemaker start a service here while an operator's order prefers this node.

Nothing is stopped before Pacemaker's scheduler says that the service could run here. The move's
constraints are a lease: they are renewed while the order stands, and lapse by themselves if this
node or its agent dies. So nobody has to remember them, and nobody else has to take them back.
"""

from __future__ import annotations

import re
from dataclasses import dataclass

from eip_contract.report import RequestProgress
from eip_contract.state import AddressStatus

from eip_agent.calls.commands import Run, Say
from eip_agent.conclude.verdicts import is_seen_now
from eip_agent.conclude.view import resource_state
from eip_agent.remember.sight import NEVER, Chance, Sight

LEASE_SECONDS, _RENEW_SECONDS = 10, 3.0
_IDLE_SECONDS = 15.0
_ANSWER_SECONDS = 45.0
"""For so long, a wait for the scheduler is not idle time. On a busy machine a question takes many
seconds, and one that began before the order is followed by a pause and by another question."""
_PREFER_SECONDS = 5.0
_FIRST = ("failed", "moving", "seen", "done")
_NO = "Pacemaker would not run it there"
_KNOWN_SECONDS = 5.0
"""An order may end while this node has no way to AWS: a move would then stop a healthy service."""


@dataclass
class _Followed:
    """One order. `top`: the outermost resource; `banned`: the nodes that it was moved off."""

    progress: RequestProgress
    seen_at: float
    busy_at: float
    top: str = ""
    asked_at: float = NEVER
    banned: frozenset[str] = frozenset()


class Orders:
    """Follows the orders to this node; the arbiter alone says when one is over."""

    def __init__(self, crm_resource: Run, crm_attribute: Run, say: Say) -> None:
        self._run, self._attribute, self._say = crm_resource, crm_attribute, say
        self._followed: dict[str, _Followed] = {}
        self.progress: RequestProgress | None = None

    def step(self, s: Sight, now_epoch_ms: int) -> bool:
        """Does the next thing for each order; tells whether the progress changed."""
        for resource, followed in list(self._followed.items()):
            if resource not in s.orders or s.orders[resource].request_id != followed.progress.id:
                self._take_back(s, self._followed.pop(resource))
        for resource, address in s.orders.items():
            new = _Followed(RequestProgress(address.request_id or "", "seen"), s.status_at, s.now)
            followed = self._followed.setdefault(resource, new)
            stands = followed.progress.state != "failed" and now_epoch_ms < address.request_until_ms
            if stands and (why := self._follow(s, address, followed)):
                self._take_back(s, followed)
                self._tell(followed, "failed", why)
        # A report has room for one. A failure ends its order, which makes room for the next.
        before, known = self.progress, (each.progress for each in self._followed.values())
        self.progress = min(known, key=lambda each: _FIRST.index(each.state), default=None)
        return self.progress != before

    def _follow(self, s: Sight, address: AddressStatus, followed: _Followed) -> str:
        """One step; gives the reason if the order cannot be carried out."""
        resource, state = address.resource, resource_state(s, address.resource)
        is_done = (
            state == "started" and s.pacemaker.tops.get(resource) not in s.pacemaker.unfinished
        )
        if s.pacemaker.under_way or state == "starting" or is_done:
            followed.busy_at = s.now
        if is_done:
            self._tell(followed, "done", "it runs here")
            return ""
        why_not = _why_not_now(s, followed.seen_at)
        if not why_not and not followed.top:
            followed.top = s.pacemaker.tops.get(resource, resource)
            if address.request_force:
                return self._lift(s, followed.top)
        chance = s.chances.get(resource, Chance())
        if followed.asked_at == NEVER:
            # An answer that still holds is confirmed at each look: an older one is being replaced.
            is_awaited = not why_not and s.now - s.chances_at > _KNOWN_SECONDS
            if is_awaited and s.now - followed.seen_at <= _ANSWER_SECONDS:
                followed.busy_at = s.now
            why_not = why_not or _why_not_here(s, address, followed.seen_at)
        elif chance.could_run is False and not s.pacemaker.under_way:
            # Its start failed, and the lease keeps the old node from serving.
            return chance.why_not or _NO
        if s.now - followed.busy_at >= _IDLE_SECONDS:
            quorum = "" if s.pacemaker.quorate else ", and has no quorum"
            return why_not or f"Pacemaker has done nothing for {_IDLE_SECONDS:.0f} s{quorum}"
        is_due = s.now - followed.asked_at >= _RENEW_SECONDS
        return self._move(s, resource, followed) if is_due and not why_not else ""

    def _lift(self, s: Sight, top: str) -> str:
        """Lifts this node's failures, bans and standby; gives what went wrong."""
        here = ["--node", s.node_name]
        said = [self._run(["--cleanup", "--resource", top, *here])]
        banned = sorted(s.pacemaker.banned_here.get(top, ()))
        said += [self._run(["--clear", "--resource", part, *here]) for part in banned]
        for lifetime in ("forever", "reboot") if s.pacemaker.state == "standby" else ():
            standby = ["--name", "standby", "--lifetime", lifetime]
            said.append(self._attribute(["--delete", *standby, *here]))
        return next(filter(None, said), "")

    def _move(self, s: Sight, resource: str, followed: _Followed) -> str:
        """Prefers this node and bans the old one: infinite stickiness beats any preference."""
        if followed.asked_at == NEVER:
            followed.busy_at = s.now
        followed.asked_at = s.now
        self._tell(followed, "moving", "Pacemaker is asked to move it")
        lease = ["--resource", followed.top, "--lifetime", f"PT{LEASE_SECONDS}S", "--node"]
        # A ban that lapses stops a clone's copy, even with `--promoted`: try without one first.
        is_in_vain = followed.banned or s.now - followed.busy_at >= _PREFER_SECONDS
        only_prefer = followed.top in s.pacemaker.promotable and not is_in_vain
        if only_prefer and not self._run(["--move", *lease, s.node_name]):
            return ""
        # `--move` bans only where it still runs, and what it depends on may be stopping there.
        for node in sorted(followed.banned):
            self._run(["--ban", *lease, node])
        followed.banned |= s.pacemaker.running_on.get(resource, frozenset()) - {s.node_name}
        return self._run(["--move", *lease, s.node_name, "--force"])

    def _take_back(self, s: Sight, followed: _Followed) -> None:
        """Ends the lease early. By node, or Pacemaker would drop an operator's bans as well."""
        if followed.asked_at > NEVER and followed.progress.state != "failed":
            for node in (*sorted(followed.banned), s.node_name):
                self._run(["--clear", "--resource", followed.top, "--node", node])

    def _tell(self, followed: _Followed, state: str, detail: str) -> None:
        if state == followed.progress.state:
            return
        order, printable = followed.progress.id, re.sub("[^ -~]", " ", detail)[:120]
        followed.progress = RequestProgress(order, state, printable)
        self._say("The operator's order goes on", order=order, state=state, detail=printable)


def _why_not_now(s: Sight, since: float) -> str:
    if s.now - s.status_at > _KNOWN_SECONDS or s.publish_trouble:
        return "it has lost its way to AWS"
    return "" if is_seen_now(s) and s.pacemaker_at >= since else "it cannot read its Pacemaker"


def _why_not_here(s: Sight, address: AddressStatus, since: float) -> str:
    """What the scheduler has said against it since; unknown is no yes, unless it is forced."""
    chance = s.chances.get(address.resource)
    if chance is None or s.chances_at < since:
        return "Pacemaker's scheduler has not answered"
    if chance.could_run is None:
        return (
            ""
            if address.request_force
            else f"it takes `force`, since it may fail: {chance.why_not}"
        )
    return "" if chance.could_run else chance.why_not or _NO
