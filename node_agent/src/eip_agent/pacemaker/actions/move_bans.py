"""The location constraints that make Pacemaker move a service for a failover request.

A move is one CIB change, which bans the service from every node except the target. For a promotable
clone, it bans only the promoted role. The ban is not renewed, because each change could abort the
transition that performs the move (see `cib_writer`).

A preference for the target, as `pcs resource move` creates, would not work. It ties with infinite
stickiness, and it overrides the negative score with which a resource agent forbids a promotion.

The target's agent creates the ban, but every agent removes it when the move is over. The removal
therefore depends neither on the target nor on AWS. docs/internals/switchover.md has the reasons for
each rule.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass

from eip_agent.log import Logger
from eip_agent.node_state import NEVER, MoveBan, NodeState
from eip_agent.ownership import is_view_current
from eip_agent.pacemaker.actions.ban_xml import build_ban, build_patch_command
from eip_agent.pacemaker.actions.cib_writer import CibWriter, DcState, WriteResult
from eip_agent.pacemaker.crm_mon import MOVE_BAN_PREFIX
from eip_agent.system import System

logger = Logger(__name__)

# Pacemaker can still be idle just after a ban is created, for example with `transition-delay`.
_MIN_BAN_AGE_SECONDS = 10.0
# A target that has had no contact with AWS for this long probably cannot get the IP.
_AWS_TIMEOUT_SECONDS = 10.0
# Reads from DynamoDB are eventually consistent, so a node can see a ban before it sees the request.
_STATUS_LAG_SECONDS = 2.0
# The exit status of `cibadmin` if a change does not conform to the CIB's schema.
_EXIT_INVALID_CONFIGURATION = 78


@dataclass(frozen=True)
class Move:
    """The move of a service that a failover request needs.

    Attributes:
        request_id: The ID of the failover request.
        target: The name of the node to move to.
        resources: The top-level resources to ban from all other nodes.
        promotable: The resources of which only the promoted role moves.
        parts: Maps each part of the service to its top-level resource.
        bundle_nodes: The containers on the target. Pacemaker treats each as a node of its own, so
            the ban must exempt them too.
    """

    request_id: str
    target: str
    resources: Collection[str]
    promotable: Collection[str]
    parts: Mapping[str, str]
    bundle_nodes: Collection[str]


@dataclass(frozen=True)
class _Constraint:
    """A location constraint that bans a resource from each node that meets all conditions.

    Attributes:
        id: The constraint's ID. It does not depend on the request, so a later request replaces the
            constraint, and two requests can never ban a resource from all nodes together.
        resource: The top-level resource.
        conditions: The XML attributes of each `<expression>` element.
    """

    id: str
    resource: str
    conditions: list[dict[str, str]]


@dataclass
class _TrackedBan:
    """A ban that this agent has created or seen, and has not deleted yet.

    Attributes:
        seen_at: When the agent created the ban or first saw it, in monotonic seconds.
        has_request_ended: Whether the ban's request is known to have ended.
        has_start_failed: Whether it ended because a start or promotion failed on this node.
    """

    seen_at: float
    has_request_ended: bool = False
    has_start_failed: bool = False


class MoveBans:
    """Creates the bans for moves to this node, and removes the bans of all finished moves."""

    def __init__(self, writer: CibWriter, system: System) -> None:
        self._writer, self._system = writer, system
        self._tracked: dict[str, _TrackedBan] = {}  # By request ID.
        self._written_at = self._aws_contact_at = NEVER

    @property
    def has_bans(self) -> bool:
        """True if a ban may still need to be removed."""
        return bool(self._tracked)

    def is_view_outdated(self, snapshot: NodeState) -> bool:
        """Return True if this agent has changed a ban since the snapshot's poll of Pacemaker."""
        return snapshot.poll.read_at <= self._written_at

    def create(self, change: str, move: Move) -> WriteResult:
        """Create the ban for a move. `change` identifies the write for `CibWriter`."""
        for role in ("Promoted", "Master"):  # CIB schemas before 3.7 accept only the old name.
            command = _build_command(move, role, self._system.time())
            result = self._writer.write(change, command)
            if result.status != _EXIT_INVALID_CONFIGURATION:
                break
        if not result.is_postponed:  # A command that timed out may have created the ban.
            self._written_at = self._system.monotonic()
            self._tracked[move.request_id] = _TrackedBan(self._written_at)
        return result

    def release(self, request_id: str, *, has_start_failed: bool = False) -> None:
        """Record that a request has ended, so that its ban is removed as soon as that is safe.

        `has_start_failed` covers the resources that only depend on the banned ones. Other agents
        ignore those, because they cannot tell a new failure from one that preceded the move.
        """
        if tracked := self._tracked.get(request_id):
            tracked.has_request_ended = True
            tracked.has_start_failed |= has_start_failed

    def step(self, snapshot: NodeState) -> None:
        """Remove the ban of each move that is over, regardless of which node created it."""
        if not snapshot.errors.publish:
            self._aws_contact_at = snapshot.arbiter.read_at
        if not is_view_current(snapshot) or self.is_view_outdated(snapshot):
            return
        bans = snapshot.resources.move_bans
        for request_id in bans:
            self._tracked.setdefault(request_id, _TrackedBan(snapshot.now))
        for request_id, tracked in list(self._tracked.items()):
            tracked.has_request_ended |= _has_request_ended(snapshot, request_id, tracked.seen_at)
            ban = bans.get(request_id)
            if ban is None:
                # `crm_mon` omits an expired ban, although it is still in the CIB. If another agent
                # has deleted the ban, this command changes nothing.
                if not self._remove(request_id, "the ban is no longer in effect").is_postponed:
                    self._tracked.pop(request_id, None)  # An error is not worth a retry.
            elif reason := _explain_target_failure(snapshot, ban):
                # The failure has already aborted the transition, and the service has no node now.
                self._remove(request_id, reason, urgent=True)
            elif reason := self._explain_end(snapshot, ban, tracked):
                self._remove(request_id, reason, urgent=tracked.has_start_failed)

    def _explain_end(self, snapshot: NodeState, ban: MoveBan, tracked: _TrackedBan) -> str:
        """Return why a ban is no longer needed, or "" if its move is still in progress."""
        if tracked.has_request_ended:
            return "the request has ended"
        # Only the target's connection counts. The old node's loss of AWS is a reason to move.
        is_target = snapshot.node_name not in ban.banned_nodes
        contact_at = max(self._aws_contact_at, tracked.seen_at)
        if is_target and snapshot.now - contact_at >= _AWS_TIMEOUT_SECONDS:
            return "the target cannot reach AWS"
        is_old = snapshot.now - tracked.seen_at >= _MIN_BAN_AGE_SECONDS
        return "Pacemaker is idle" if is_old and self._writer.query_dc() is DcState.IDLE else ""

    def _remove(self, request_id: str, reason: str, *, urgent: bool = False) -> WriteResult:
        """Delete all constraints of a request in one CIB change."""
        # A later request reuses the constraints' IDs, so select them by the IDs of their rules.
        xpath = f"//rsc_location[rule/@id=concat(@id,'.{request_id}')]"
        command = ["cibadmin", "--delete-all", "--force", "--xpath", xpath]
        result = self._writer.write(f"end of request {request_id}", command, urgent=urgent)
        if result.is_postponed:
            return result
        self._written_at = self._system.monotonic()
        if result.error:
            logger.warning("Cannot remove a move's ban", request=request_id, reason=result.error)
        else:
            logger.info("Removed a move's ban", request=request_id, reason=reason)
            del self._tracked[request_id]
        return result


def find_failed_start(snapshot: NodeState, node: str, resources: Collection[str]) -> str:
    """Return one of the resources whose last start or promotion failed on a node, or ""."""
    failed = (name for name in resources if (name, node) in snapshot.resources.failed_starts)
    return min(failed, default="")


def _explain_target_failure(snapshot: NodeState, ban: MoveBan) -> str:
    """Return why the service cannot run on the target of a move, or "" if it still might."""
    target = min(snapshot.membership.online - ban.banned_nodes, default="")
    if not target:
        return "the target is not online"
    failed = find_failed_start(snapshot, target, ban.resources)
    return f"{failed} failed on {target}" if failed else ""


def _has_request_ended(snapshot: NodeState, request_id: str, ban_seen_at: float) -> bool:
    """Return True if the arbiter's status is newer than a ban and lacks the ban's request."""
    status = snapshot.arbiter.status
    return (
        status is not None
        and snapshot.arbiter.read_at >= ban_seen_at + _STATUS_LAG_SECONDS
        and all(address.request_id != request_id for address in status.addresses.values())
    )


def _build_command(move: Move, promoted_role: str, now: float) -> list[str]:
    """Return the command that begins a move. `now` is in seconds since the epoch."""
    bans = [
        build_ban(
            ban.id,
            ban.resource,
            ban.conditions,
            now=now,
            label=move.request_id,
            role=promoted_role if ban.resource in move.promotable else "",
        )
        for ban in _list_constraints(move, now)
    ]
    # The preference from an earlier manual move would return the service when the ban is removed.
    names = sorted({*move.resources, *move.parts, *move.parts.values()})
    return build_patch_command(delete=[f"cli-prefer-{name}" for name in names], create=bans)


def _list_constraints(move: Move, now: float) -> Iterator[_Constraint]:
    """Yield the constraints of a move that begins at `now`, in seconds since the epoch."""
    is_other_node = [
        {"attribute": "#uname", "operation": "ne", "value": node}
        for node in (move.target, *move.bundle_nodes)
    ]
    for resource in move.resources:
        yield _Constraint(MOVE_BAN_PREFIX + resource, resource, is_other_node)
    # If no agent removes the ban after a refused promotion, Pacemaker retries that promotion. The
    # retry has no demotion in its transition, so the resource agent would not refuse it again.
    is_new = {"operation": "gte", "type": "number", "value": str(int(now))}
    for part, resource in move.parts.items():
        if resource in move.promotable:
            has_failed = {"attribute": f"last-failure-{part}#promote_0", **is_new}
            yield _Constraint(f"{MOVE_BAN_PREFIX}{part}-no-retry", resource, [has_failed])
