"""What one node's last word amounts to: a claim of an address, a release, or no reading at all.

A *claim* says that Pacemaker runs or starts the resource on a healthy node. A holder's *answer* is
a claim, nothing else. `unknown` is the absence of a reading: it is neither an answer nor a release,
so a holder that says it counts as silent from then on.
"""

from __future__ import annotations

from eip_arbiter.decision.models import (
    DAY_MS,
    FRESH_FACTOR,
    FRESH_SLACK_MS,
    HOUR_MS,
    MAX_REPORT_DELAY_MS,
    REPORT_SLACK_MS,
    SHUTDOWN_STATES,
    Address,
    ClusterState,
    Node,
    Phase,
    Takeover,
    describe_location,
)
from eip_arbiter.text import quote_untrusted

CLAIMING_STATES = ("started", "starting")
NOT_RUNNING_STATES = ("stopped", "failed")
RUNNING_PACEMAKER = ("online", "standby", "maintenance", "pending")
"""`pending` is a node that joins: after a heal the holder's Pacemaker says so for seconds while its
resource runs on, so it is no sign that the holder gave up."""
NOT_ONLINE_REASONS = {
    "standby": "is in standby",
    "maintenance": "is in maintenance",
    "pending": "is still joining the cluster",
    "offline": "does not run Pacemaker",
    "unknown": "has an agent that cannot read Pacemaker",
}
"""Pacemaker's other states, after a node's name."""
STAMP_MS = 1_000
ASSOCIATION_DELAY_MS = 20_000
"""For so long, at the longest that was ever told, no packets may flow by an address that came."""
LONG_WAIT_MS = 12_000
"""After so long a start whose time-out is 20 s still outlasts a grant and its call."""
FIRST_REPORT_WAIT_MS = 12_000
"""A calm node reports each 10 s."""
UNREAD_START_MS = 5_000
"""For so long a start is Pacemaker's own word although its view cannot be read."""


def get_resource_state(node: Node, resource: str) -> str:
    """The node's word about the resource, `unknown` where it has none."""
    found = node.report and node.report.resources.get(resource)
    return found.state if found else "unknown"


def is_fresh(node: Node, now_ms: int) -> bool:
    """Whether the node's last report is young enough, by its own promise, to count."""
    report = node.report
    if report is None or report.delay_ms > MAX_REPORT_DELAY_MS:
        return False
    allowed_ms = FRESH_FACTOR * report.next_report_within_ms + FRESH_SLACK_MS
    return now_ms - report.received_at_ms <= allowed_ms


def has_claimed(node: Node, resource: str) -> bool:
    """Whether the node's last report, however old, was a claim.

    The resource agent's start is run by Pacemaker, so it stands for a view that cannot be read, for
    as long as a start may take without one.
    """
    report = node.report
    state = report.resources.get(resource) if report else None
    if report is None or state is None or report.failing or state.state not in CLAIMING_STATES:
        return False
    if report.pacemaker_state == "unknown":
        return state.state == "starting" and state.for_ms <= UNREAD_START_MS
    return report.pacemaker_state in RUNNING_PACEMAKER


def release_reason(node: Node, resource: str) -> str | None:
    """Why the node's own last word lets the address go, or None."""
    report = node.report
    if report is None:
        return None
    if report.failing:
        return describe_failing_checks(report.failing)
    if report.pacemaker_state == "offline":
        return NOT_ONLINE_REASONS["offline"]
    return {"stopped": "does not run it", "failed": "failed it"}.get(
        get_resource_state(node, resource)
    )


def has_left(node: Node | None) -> bool:
    """Whether the node's last word was that its cluster needs the arbiter no more."""
    return bool(node and node.report and node.report.left)


def is_moved_externally(node: Node, resource: str) -> bool:
    """Whether another resource agent moves the address: what looks like drift is its failover."""
    return has_left(node) or bool(node.report and resource in node.report.followed)


def describe_failing_checks(failing: tuple[str, ...]) -> str:
    """What a node's health checks say, after its name."""
    return f"is unhealthy: its agent reports {quote_untrusted(*failing)}"


def resource_reported_at_ms(node: Node, resource: str) -> int:
    """When the node last said something of the resource; 0 where its last report cannot tell.

    That is a claim, or a word that lets the address go. A node measures itself for how long its
    view has been unreadable. An agent that does not name the resource never did: which resources
    it watches is read when it starts, and its incarnation is that time in whole seconds.
    """
    report = node.report
    if report is None:
        return 0
    if has_claimed(node, resource) or release_reason(node, resource):
        # One that EventBridge kept back is no answer to what was asked meanwhile.
        return (
            report.received_at_ms if report.delay_ms <= MAX_REPORT_DELAY_MS else report.sent_at_ms
        )
    state = report.resources.get(resource)
    if state is None:
        return min(report.received_at_ms, 1_000 * (report.incarnation + 1))
    if state.state == "unknown":
        return report.received_at_ms - state.for_ms
    if state.state == "starting" and report.pacemaker_state == "unknown":
        return report.received_at_ms - state.for_ms + UNREAD_START_MS
    return 0


def reconnect_deadline_ms(
    snapshot: ClusterState, address: Address, claimant: Node, move_ms: int
) -> int:
    """When a holder can speak again whose way to AWS a move may have cut; 0 for another.

    The move of any address to it may have. The holder claimed this one until then, and has said
    nothing since. One that was silent before is simply silent. Nor is a start made to wait for it
    that would soon give up.
    """
    resource, holder = address.resource, snapshot.nodes.get(address.holder or "")
    if holder is None or not has_claimed(holder, resource) or _has_long_waited(claimant, resource):
        return 0
    came_at_ms = (
        each.changed_at_ms
        for each in snapshot.addresses.values()
        if each.holder == address.holder
        and each.phase is Phase.SETTLED
        and resource_reported_at_ms(holder, resource) >= each.changed_at_ms - move_ms
        and not _heard_since(holder, each.resource, each.changed_at_ms)
    )
    return max((at_ms + ASSOCIATION_DELAY_MS for at_ms in came_at_ms), default=0)


def _has_long_waited(node: Node, resource: str) -> bool:
    state = node.report.resources.get(resource) if node.report else None
    return state is not None and state.state == "starting" and state.for_ms >= LONG_WAIT_MS


def _heard_since(node: Node, resource: str, granted_at_ms: int) -> bool:
    """Whether the node said something after a grant to it.

    EventBridge stamps whole seconds, so that a word of the next second may be from before; but one
    whose resource has started since is not.
    """
    report = node.report
    if report is None:
        return False
    state = report.resources.get(resource)
    started = state is not None and state.state == "started"
    started_at_ms = report.received_at_ms - state.for_ms if state and started else 0
    return max(report.sent_at_ms - STAMP_MS, started_at_ms) > granted_at_ms


def in_use_reason(snapshot: ClusterState, address: Address, now_ms: int) -> str | None:
    """Why no claim takes an address that nobody ever held from where it was found, or None."""
    waits = address.discovered_at_ms and now_ms < address.discovered_at_ms + FIRST_REPORT_WAIT_MS
    heard = (node for node in snapshot.nodes.values() if node.report)
    if (waits or address.is_foreign) and address.targets_excluding(heard):
        why = "is outside this cluster" if address.is_foreign else "has yet to report"
        location = describe_location(address.interface_id or "")
        return f"may not take {address.ip} from {location}, which {why}"
    return None


def outvoted_reason(snapshot: ClusterState, node: Node) -> str | None:
    """That another node has the third vote, and so is the only one to get an address; or None."""
    voter = snapshot.nodes.get(snapshot.vote_holder, node)
    return None if voter is node else f"is cut off from {voter.name}, which has the third vote"


def find_suspecting_peer(snapshot: ClusterState, node: Node, now_ms: int) -> Node | None:
    """Who lost sight of this node, which has said nothing since; None for nobody."""
    heard_at_ms = node.report.received_at_ms if node.report else 0
    for other in snapshot.verified_nodes.values():
        theirs = other.report
        if other is node or theirs is None or not is_fresh(other, now_ms):
            continue
        lost_ms = theirs.suspects.get(node.name)
        if lost_ms is not None and heard_at_ms < theirs.received_at_ms - lost_ms:
            return other
    return None


def shutdown_state(node: Node | None) -> str | None:
    """EC2's word that the node's instance goes away, or None.

    Void once the agent started anew on that instance, or spoke long after: the word may have come
    so late that it was kept as one about the instance's new life.
    """
    evidence = node.ec2_event if node else None
    if node is None or evidence is None or evidence.state not in SHUTDOWN_STATES:
        return None
    report = node.report
    came_back = report is not None and (
        report.incarnation != evidence.incarnation
        or report.sent_at_ms - evidence.at_ms > MAX_REPORT_DELAY_MS
    )
    return None if came_back else evidence.state


# A move for silence was wrong if the node that lost the address speaks on, without a restart.
#
# A claimant can lie about a cut. So for an hour after a wrong move, and twice as long after each
# further one, holders get the time that they promised. The slack grows too: heartbeats can be late.

MOST_SLACK_MS = 3_000
SHORT_ID = slice(-8, None)
"""The end of an instance id tells the nodes of a cluster apart, and the item has to stay small."""


def false_positive_grace_ms(snapshot: ClusterState, promised_ms: int, now_ms: int) -> int:
    """How long a holder may be silent because of wrong moves; 0 without a recent one."""
    count, at_ms = _last(snapshot, now_ms)
    is_recent = count and now_ms - at_ms < HOUR_MS * 2 ** (count - 1)
    return promised_ms + min(count * REPORT_SLACK_MS, MOST_SLACK_MS) if is_recent else 0


def record_takeover(snapshot: ClusterState, address: Address, now_ms: int) -> dict[str, Takeover]:
    """`taken` after a move for silence, which is never wrong if the holder did not claim."""
    holder, taken = snapshot.nodes.get(address.holder or ""), _wrong(snapshot, address, now_ms)
    if holder and holder.report and has_claimed(holder, address.resource):
        count, _ = _last(snapshot, now_ms)
        taken[holder.instance_id[SHORT_ID]] = Takeover(holder.report.incarnation, now_ms, count)
    return taken


def _last(snapshot: ClusterState, now_ms: int) -> tuple[int, int]:
    """Its number and time. The cluster has one count, or a thief would change victims."""
    wrong = (t for a in snapshot.addresses.values() for t in _wrong(snapshot, a, now_ms).values())
    return max(
        ((taken.earlier_false_positives + 1, taken.at_ms) for taken in wrong), default=(0, 0)
    )


def _wrong(snapshot: ClusterState, address: Address, now_ms: int) -> dict[str, Takeover]:
    return {
        instance[SHORT_ID]: taken
        for instance, node in snapshot.nodes.items()
        if (taken := address.takeovers.get(instance[SHORT_ID])) and node.report
        if node.report.incarnation == taken.incarnation
        and now_ms - DAY_MS < taken.at_ms < node.report.sent_at_ms
    }
