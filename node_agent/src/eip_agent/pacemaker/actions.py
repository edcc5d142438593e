"""What the agent changes in Pacemaker: cleanups, reprobes, moves, its attribute.

Has Pacemaker forget a failure that we caused: a refused start must not ban the node for good.

Has Pacemaker look again at a copy here that lost its address.

Has Pacemaker start a service here while an operator's order prefers this node.

Nothing is stopped before Pacemaker's scheduler says that the service could run here. The move's
constraints are a lease: they are renewed while the order stands, and lapse by themselves if this
node or its agent dies. So nobody has to remember them, and nobody else has to take them back.

Tells the other nodes which instance this is, whether the arbiter hears it, and if it lost.

A transient node attribute travels as far as Corosync's membership does, and is in no image.
"""

from __future__ import annotations

import logging
import re
from dataclasses import dataclass

from eip_contract.report import RequestProgress
from eip_contract.state import AddressStatus
from eip_contract.vote import REFUSED

from eip_agent.config import Settings
from eip_agent.health import GREEN, RED
from eip_agent.log import CallStatus, Logger
from eip_agent.ownership import (
    can_retry_start,
    get_resource_state,
    has_lost_grant,
    has_stale_failure,
    is_failure_cleared,
    is_holder_unreachable,
    is_multiple_active,
    is_running_on_holder,
    is_view_current,
)
from eip_agent.pacemaker.crm_mon import INSTANCE_ATTRIBUTE, OUTVOTED_VALUE, UNREACHABLE_SUFFIX
from eip_agent.report import is_arbiter_receiving
from eip_agent.state import NEVER, NodeState, Placement, RuntimeFiles
from eip_agent.system import (
    QUERY_TIMEOUT_SECONDS,
    REAL_SYSTEM,
    System,
    ToolRunner,
)

logger = Logger(__name__)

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
        self, words: RuntimeFiles, watched: tuple[str, ...], run: ToolRunner, now: float
    ) -> None:
        self._words, self._watched, self._run = words, watched, run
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

    def record_failure(self, resource: str, now: float) -> None:
        """Remembers that the resource failed here since it was not granted."""
        self._debts[resource] = _PendingCleanup(now)
        self._words.set_flag("failed", resource)

    def step(self, snapshot: NodeState) -> None:
        """Cleans up what may be cleaned up now."""
        for resource in self._watched:
            if resource in self._debts:
                self._words.set_flag("failed", resource)  # there may have been no room for it
            elif self._words.has_flag("failed", resource) or self._came_back(snapshot, resource):
                self.record_failure(resource, snapshot.now)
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
        address = snapshot.get_address(resource)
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
        is_left = not debt.cleaned or resource in snapshot.resources.failed_here
        paused = snapshot.now - self._tried_at.get(resource, NEVER) < self._pauses[resource]
        return is_stable and is_left and not paused

    def _came_back(self, snapshot: NodeState, resource: str) -> bool:
        """Whether Pacemaker shows a failure of ours again, which it had seemed to have forgotten.

        While nodes join, what one of them remembers is missing for some seconds.
        """
        is_shown = is_view_current(snapshot) and resource in snapshot.resources.failed_here
        just_gone = snapshot.now - self._gone_at.get(resource, NEVER) < _RETURN_SECONDS
        return (is_shown and just_gone) or has_stale_failure(snapshot, resource)

    def _clean_up(self, snapshot: NodeState, resource: str, debt: _PendingCleanup) -> None:
        self._tried_at[resource] = snapshot.now
        if trouble := self._run(
            ["--cleanup", "--resource", resource, "--node", snapshot.node_name]
        ):
            logger.warning("Cannot clean up failed start", resource=resource, reason=trouble)
        else:
            debt.noted_at, debt.cleaned = snapshot.now, True
            # Pacemaker may start it beside the holder's copy each time, as it does with a clone.
            self._pauses[resource] = min(2 * self._pauses[resource], _LONGEST_PAUSE_SECONDS)
            logger.info("Cleaned up failed start", resource=resource)


_MONITORED_SECONDS, _LOOK_AGAIN_SECONDS = 20.0, 10.0


class Reprobe:
    """Has Pacemaker look at a copy here that lost its address, where no monitor would tell it.

    In a heal Pacemaker finds two good copies, and may keep this one, or neither look nor choose
    (`multiple-active=block`); it monitors nothing that it found after a restart of its own. Looked
    at, the copy says that it is stopped. Behind a cut its monitor has time to say so first:
    `crm_resource --fail` would be quicker, but Pacemaker takes it from root and hacluster only.
    Two reads must say so: in such a heal the address may be on its way back here already.
    """

    def __init__(self, run: ToolRunner) -> None:
        self._run = run
        self._noticed_at: dict[str, float] = {}
        self._look_at: dict[str, float] = {}

    def step(self, snapshot: NodeState) -> None:
        """Sees to each loss; where Pacemaker does not run here, the monitor tells of it."""
        for resource in snapshot.last_actions:
            if not is_view_current(snapshot) or not has_lost_grant(snapshot, resource):
                self._noticed_at.pop(resource, None)
                continue
            known_for = snapshot.arbiter.read_at - self._noticed_at.setdefault(
                resource, snapshot.arbiter.read_at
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
        if trouble:
            logger.warning("Cannot request a probe", resource=resource, reason=trouble)
        else:
            logger.info("Requested a probe after losing the floating IP", resource=resource)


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

    def __init__(self, crm_resource: ToolRunner, crm_attribute: ToolRunner) -> None:
        self._run, self._attribute = crm_resource, crm_attribute
        self._followed: dict[str, _Followed] = {}
        self.progress: RequestProgress | None = None

    def step(self, snapshot: NodeState, now_epoch_ms: int) -> bool:
        """Does the next thing for each order; tells whether the progress changed."""
        for resource, followed in list(self._followed.items()):
            if (
                resource not in snapshot.failover_requests
                or snapshot.failover_requests[resource].request_id != followed.progress.id
            ):
                self._take_back(snapshot, self._followed.pop(resource))
        for resource, address in snapshot.failover_requests.items():
            new = _Followed(
                RequestProgress(address.request_id or "", "seen"),
                snapshot.arbiter.read_at,
                snapshot.now,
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
            and snapshot.resources.top_level.get(resource)
            not in snapshot.resources.incomplete_groups
        )
        if snapshot.pacemaker.is_in_transition or state == "starting" or is_done:
            followed.busy_at = snapshot.now
        if is_done:
            self._tell(followed, "done", "it runs here")
            return ""
        why_not = _why_not_now(snapshot, followed.seen_at)
        if not why_not and not followed.top:
            followed.top = snapshot.resources.top_level.get(resource, resource)
            if address.request_force:
                return self._lift(snapshot, followed.top)
        chance = snapshot.readiness.placements.get(resource, Placement())
        if followed.asked_at == NEVER:
            # An answer that still holds is confirmed at each look: an older one is being replaced.
            is_awaited = (
                not why_not and snapshot.now - snapshot.readiness.checked_at > _KNOWN_SECONDS
            )
            if is_awaited and snapshot.now - followed.seen_at <= _ANSWER_SECONDS:
                followed.busy_at = snapshot.now
            why_not = why_not or _why_not_here(snapshot, address, followed.seen_at)
        elif chance.could_run is False and not snapshot.pacemaker.is_in_transition:
            # Its start failed, and the lease keeps the old node from serving.
            return chance.reason or _NO
        if snapshot.now - followed.busy_at >= _IDLE_SECONDS:
            quorum = "" if snapshot.membership.quorate else ", and has no quorum"
            return why_not or f"Pacemaker has done nothing for {_IDLE_SECONDS:.0f} s{quorum}"
        is_due = snapshot.now - followed.asked_at >= _RENEW_SECONDS
        return self._move(snapshot, resource, followed) if is_due and not why_not else ""

    def _lift(self, snapshot: NodeState, top: str) -> str:
        """Lifts this node's failures, bans and standby; gives what went wrong."""
        here = ["--node", snapshot.node_name]
        said = [self._run(["--cleanup", "--resource", top, *here])]
        banned = sorted(snapshot.resources.banned_here.get(top, ()))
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
        only_prefer = followed.top in snapshot.resources.promotable and not is_in_vain
        if only_prefer and not self._run(["--move", *lease, snapshot.node_name]):
            return ""
        # `--move` bans only where it still runs, and what it depends on may be stopping there.
        for node in sorted(followed.banned):
            self._run(["--ban", *lease, node])
        followed.banned |= snapshot.resources.running_on.get(resource, frozenset()) - {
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
        level = logging.WARNING if state == "failed" else logging.INFO
        logger.log(
            level, "Failover request state changed", request=order, state=state, details=printable
        )


def _why_not_now(snapshot: NodeState, since: float) -> str:
    if snapshot.now - snapshot.arbiter.read_at > _KNOWN_SECONDS or snapshot.errors.publish:
        return "it has lost its way to AWS"
    return (
        ""
        if is_view_current(snapshot) and snapshot.poll.read_at >= since
        else "it cannot read its Pacemaker"
    )


def _why_not_here(snapshot: NodeState, address: AddressStatus, since: float) -> str:
    """What the scheduler has said against it since; unknown is no yes, unless it is forced."""
    chance = snapshot.readiness.placements.get(address.resource)
    if chance is None or snapshot.readiness.checked_at < since:
        return "Pacemaker's scheduler has not answered"
    if chance.could_run is None:
        return (
            "" if address.request_force else f"it takes `force`, since it may fail: {chance.reason}"
        )
    return "" if chance.could_run else chance.reason or _NO


_AGAIN_SECONDS, _JOIN_SECONDS = 30.0, 10.0
_REMOVE_DAMAGE = ["--delete-all", "--force", "--xpath", "//transient_attributes[not(@id)]"]
"""Where an ACL denies the attribute at a join, Pacemaker 2.1.5 leaves a section without an id. That
hides all attributes of the node from the scheduler, even its wish to shut down."""


class NodeAttribute:
    """Sets the attribute whenever Pacemaker does not show it."""

    def __init__(self, settings: Settings, attrd_updater: ToolRunner, cibadmin: ToolRunner) -> None:
        self._settings, self._run = settings, attrd_updater
        self._cibadmin, self._was_blind = cibadmin, False
        self._tried_at, self._lost_at, self._ban, self._trouble = NEVER, NEVER, (False, False), ""
        self._written_as_heard = False

    def step(self, snapshot: NodeState) -> None:
        """One look."""
        heard = is_arbiter_receiving(snapshot, self._settings)
        # `freeze` stops nothing, so a constraint does, while the other half is known to go on.
        lost = heard and snapshot.quorum_vote.state == REFUSED
        self._lost_at = snapshot.now if lost or self._ban[0] else self._lost_at
        # It is lifted twice: a write during a join can get lost on the DC alone, unseen from here.
        ban = lost, snapshot.now - self._lost_at < _JOIN_SECONDS
        shown = (
            snapshot.instance_id in snapshot.membership.instance_ids,
            snapshot.node_name in snapshot.membership.reporting,
        )
        if self._was_blind and is_view_current(snapshot) and not any(shown):
            self._cibadmin(_REMOVE_DAMAGE)
        self._was_blind = bool(snapshot.errors.cluster_poll) or (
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
                logger.warning("Cannot set the instance ID node attribute", reason=self._trouble)


_HEALTH_REFRESH_SECONDS = 60.0
HEALTH_ATTRIBUTE = "#health-eip-agent"
_NO_VALUE = "attribute does not exist"
"""What `attrd_updater --query` says where there is no value, in all versions. Its exit status does
not tell: it is 78 or 105 then, and 105 also where it could not connect."""


class HealthAttribute:
    """Stores this node's health in the node attribute `#health-eip-agent`.

    Pacemaker acts on the attribute according to `node-health-strategy`. The attribute outlives
    the agent, so that a restart of the agent changes nothing.
    """

    def __init__(self, system: System = REAL_SYSTEM) -> None:
        self._system = system
        self._wanting = False
        self._command = ["attrd_updater", "--name", HEALTH_ATTRIBUTE]
        self._told, self._told_at = "", float("-inf")
        self._telling = CallStatus("set_health_attribute", system.monotonic)

    def read(self) -> str | None:
        """Return `GREEN`, `RED`, an empty string if neither is set, or None if the query fails."""
        done = self._system.run([*self._command, "--query"], QUERY_TIMEOUT_SECONDS)
        known = done.combined_output
        if done.status != 0 and _NO_VALUE not in known:
            if not self._wanting:
                reason = done.describe_error()
                logger.info("Waiting for Pacemaker to return the health attribute", reason=reason)
            self._wanting = True
            return None
        return next((value for value in (RED, GREEN) if f'value="{value}"' in known), "")

    def write(self, value: str) -> None:
        """Sets the attribute; again now and then, as a Pacemaker that restarts forgets it."""
        now = self._system.monotonic()
        if value == self._told and now - self._told_at < _HEALTH_REFRESH_SECONDS:
            return
        if self._update("--update", value, "--delay", "0"):
            self._told, self._told_at = value, now

    def delete(self) -> None:
        """Delete the attribute."""
        self._update("--delete")

    def _update(self, *arguments: str) -> bool:
        """Asks Pacemaker to change the attribute; what it answers to that is kept."""
        done = self._system.run([*self._command, *arguments], QUERY_TIMEOUT_SECONDS)
        if done.status == 0:
            self._telling.record_success()
        else:
            self._telling.record_failure(str(done.status), done.describe_error())
        return done.status == 0
