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

from eip_agent.calls.commands import Say, ToolRunner
from eip_agent.conclude.verdicts import is_view_current
from eip_agent.conclude.view import get_resource_state
from eip_agent.remember.sight import NEVER, NodeState, Placement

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


class FailoverRequests:
    """Follows the orders to this node; the arbiter alone says when one is over."""

    def __init__(self, crm_resource: ToolRunner, crm_attribute: ToolRunner, say: Say) -> None:
        self._run, self._attribute, self._say = crm_resource, crm_attribute, say
        self._followed: dict[str, _Followed] = {}
        self.progress: RequestProgress | None = None

    def step(self, snapshot: NodeState, now_epoch_ms: int) -> bool:
        """Does the next thing for each order; tells whether the progress changed."""
        for resource, followed in list(self._followed.items()):
            if (
                resource not in snapshot.orders
                or snapshot.orders[resource].request_id != followed.progress.id
            ):
                self._take_back(snapshot, self._followed.pop(resource))
        for resource, address in snapshot.orders.items():
            new = _Followed(
                RequestProgress(address.request_id or "", "seen"), snapshot.status_at, snapshot.now
            )
            followed = self._followed.setdefault(resource, new)
            stands = followed.progress.state != "failed" and now_epoch_ms < address.request_until_ms
            if stands and (why := self._follow(snapshot, address, followed)):
                self._take_back(snapshot, followed)
                self._tell(followed, "failed", why)
        # A report has room for one. A failure ends its order, which makes room for the next.
        before, known = self.progress, (each.progress for each in self._followed.values())
        self.progress = min(known, key=lambda each: _FIRST.index(each.state), default=None)
        return self.progress != before

    def _follow(self, snapshot: NodeState, address: AddressStatus, followed: _Followed) -> str:
        """One step; gives the reason if the order cannot be carried out."""
        resource, state = address.resource, get_resource_state(snapshot, address.resource)
        is_done = (
            state == "started"
            and snapshot.pacemaker.top_level.get(resource) not in snapshot.pacemaker.unfinished
        )
        if snapshot.pacemaker.is_in_transition or state == "starting" or is_done:
            followed.busy_at = snapshot.now
        if is_done:
            self._tell(followed, "done", "it runs here")
            return ""
        why_not = _why_not_now(snapshot, followed.seen_at)
        if not why_not and not followed.top:
            followed.top = snapshot.pacemaker.top_level.get(resource, resource)
            if address.request_force:
                return self._lift(snapshot, followed.top)
        chance = snapshot.placements.get(resource, Placement())
        if followed.asked_at == NEVER:
            # An answer that still holds is confirmed at each look: an older one is being replaced.
            is_awaited = not why_not and snapshot.now - snapshot.placements_at > _KNOWN_SECONDS
            if is_awaited and snapshot.now - followed.seen_at <= _ANSWER_SECONDS:
                followed.busy_at = snapshot.now
            why_not = why_not or _why_not_here(snapshot, address, followed.seen_at)
        elif chance.could_run is False and not snapshot.pacemaker.is_in_transition:
            # Its start failed, and the lease keeps the old node from serving.
            return chance.why_not or _NO
        if snapshot.now - followed.busy_at >= _IDLE_SECONDS:
            quorum = "" if snapshot.pacemaker.quorate else ", and has no quorum"
            return why_not or f"Pacemaker has done nothing for {_IDLE_SECONDS:.0f} s{quorum}"
        is_due = snapshot.now - followed.asked_at >= _RENEW_SECONDS
        return self._move(snapshot, resource, followed) if is_due and not why_not else ""

    def _lift(self, snapshot: NodeState, top: str) -> str:
        """Lifts this node's failures, bans and standby; gives what went wrong."""
        here = ["--node", snapshot.node_name]
        said = [self._run(["--cleanup", "--resource", top, *here])]
        banned = sorted(snapshot.pacemaker.banned_here.get(top, ()))
        said += [self._run(["--clear", "--resource", part, *here]) for part in banned]
        for lifetime in ("forever", "reboot") if snapshot.pacemaker.state == "standby" else ():
            standby = ["--name", "standby", "--lifetime", lifetime]
            said.append(self._attribute(["--delete", *standby, *here]))
        return next(filter(None, said), "")

    def _move(self, snapshot: NodeState, resource: str, followed: _Followed) -> str:
        """Prefers this node and bans the old one: infinite stickiness beats any preference."""
        if followed.asked_at == NEVER:
            followed.busy_at = snapshot.now
        followed.asked_at = snapshot.now
        self._tell(followed, "moving", "Pacemaker is asked to move it")
        lease = ["--resource", followed.top, "--lifetime", f"PT{LEASE_SECONDS}S", "--node"]
        # A ban that lapses stops a clone's copy, even with `--promoted`: try without one first.
        is_in_vain = followed.banned or snapshot.now - followed.busy_at >= _PREFER_SECONDS
        only_prefer = followed.top in snapshot.pacemaker.promotable and not is_in_vain
        if only_prefer and not self._run(["--move", *lease, snapshot.node_name]):
            return ""
        # `--move` bans only where it still runs, and what it depends on may be stopping there.
        for node in sorted(followed.banned):
            self._run(["--ban", *lease, node])
        followed.banned |= snapshot.pacemaker.running_on.get(resource, frozenset()) - {
            snapshot.node_name
        }
        return self._run(["--move", *lease, snapshot.node_name, "--force"])

    def _take_back(self, snapshot: NodeState, followed: _Followed) -> None:
        """Ends the lease early. By node, or Pacemaker would drop an operator's bans as well."""
        if followed.asked_at > NEVER and followed.progress.state != "failed":
            for node in (*sorted(followed.banned), snapshot.node_name):
                self._run(["--clear", "--resource", followed.top, "--node", node])

    def _tell(self, followed: _Followed, state: str, detail: str) -> None:
        if state == followed.progress.state:
            return
        order, printable = followed.progress.id, re.sub("[^ -~]", " ", detail)[:120]
        followed.progress = RequestProgress(order, state, printable)
        self._say("The operator's order goes on", order=order, state=state, detail=printable)


def _why_not_now(snapshot: NodeState, since: float) -> str:
    if snapshot.now - snapshot.status_at > _KNOWN_SECONDS or snapshot.publish_error:
        return "it has lost its way to AWS"
    return (
        ""
        if is_view_current(snapshot) and snapshot.pacemaker_at >= since
        else "it cannot read its Pacemaker"
    )


def _why_not_here(snapshot: NodeState, address: AddressStatus, since: float) -> str:
    """What the scheduler has said against it since; unknown is no yes, unless it is forced."""
    chance = snapshot.placements.get(address.resource)
    if chance is None or snapshot.placements_at < since:
        return "Pacemaker's scheduler has not answered"
    if chance.could_run is None:
        return (
            ""
            if address.request_force
            else f"it takes `force`, since it may fail: {chance.why_not}"
        )
    return "" if chance.could_run else chance.why_not or _NO
