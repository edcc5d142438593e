"""Interpret a node's last report and EC2's last event about the node.

The rules use these functions to find out whether a node is alive and wants a floating IP.

Terms:

- The *holder* is the node that an IP is *granted* to.
- A *claim* is a report that Pacemaker is starting or running the IP's resource on a healthy node.
  When another node contests the IP, only a claim counts as the holder's response.
- A *release* is a report that the node is not serving the resource.
- The state "unknown" means that the agent could not read the state. It is neither a claim nor a
  release, so a holder that reports it counts as silent.
- An *incarnation* identifies one run of a node's agent. It is the agent's start time in seconds.
- A *takeover* is a failover from a silent holder. It was a *false positive* if the old holder keeps
  reporting without a restart.

Functions whose names end in `_reason` return a phrase that follows a node's name in a message.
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
"""The resource states in which a node claims the resource's IP."""
NOT_RUNNING_STATES = ("stopped", "failed")
"""The resource states in which a node is known not to run the resource."""
PACEMAKER_RUNNING_STATES = ("online", "standby", "maintenance", "pending")
"""The Pacemaker node states in which a claim is valid. This includes "pending" (joining), because a
holder reports that state for some seconds after a partition heals, while its resource keeps
running."""
NOT_ONLINE_REASONS = {
    "standby": "is in standby mode",
    "maintenance": "is in maintenance mode",
    "pending": "is still joining the cluster",
    "offline": "does not run Pacemaker",
    "unknown": "has an agent that cannot read Pacemaker",
}
"""A description of each Pacemaker node state other than "online"."""
TIMESTAMP_RESOLUTION_MS = 1_000
"""The resolution of EventBridge's timestamps, which are whole seconds."""
ASSOCIATION_DELAY_MS = 20_000
"""The longest reported time for which a newly associated Elastic IP may carry no traffic."""
MAX_START_WAIT_MS = 12_000
"""How long a start waits for a holder to reconnect. A start with a timeout of 20 s then still has
enough time left for a grant and the EC2 call."""
FIRST_REPORT_WAIT_MS = 12_000
"""How long to wait for a node's first report. Nodes report every 10 s in the steady state."""
UNCONFIRMED_START_MS = 5_000
"""How long a start counts as a claim while the agent cannot read Pacemaker's state."""
MAX_FALSE_POSITIVE_SLACK_MS = 3_000
"""The most time that false positives can add to a holder's report interval."""
SHORT_ID = slice(-8, None)
"""The part of an instance ID that is the key of a takeover. It is enough to distinguish the nodes
of a cluster, and it keeps the DynamoDB item small."""


def get_resource_state(node: Node, resource: str) -> str:
    """Return a resource's state in the node's last report, or "unknown" if it has none."""
    resource_state = node.report and node.report.resources.get(resource)
    return resource_state.state if resource_state else "unknown"


def is_fresh(node: Node, now_ms: int) -> bool:
    """Return True if the node's last report is recent enough to count.

    Each report announces when the next report is due. A report stays fresh for twice that interval
    plus some slack. A report that was delayed too long in transit is never fresh.
    """
    report = node.report
    if report is None or report.delay_ms > MAX_REPORT_DELAY_MS:
        return False
    allowed_ms = FRESH_FACTOR * report.next_report_within_ms + FRESH_SLACK_MS
    return now_ms - report.received_at_ms <= allowed_ms


def has_claimed(node: Node, resource: str) -> bool:
    """Return True if the node's last report, regardless of its age, claims the resource's IP.

    If the agent cannot read Pacemaker's state, a start still counts as a claim for a short time,
    because only Pacemaker runs the resource agent's start action.
    """
    report = node.report
    state = report.resources.get(resource) if report else None
    if report is None or state is None or report.failing or state.state not in CLAIMING_STATES:
        return False
    if report.pacemaker_state == "unknown":
        return state.state == "starting" and state.for_ms <= UNCONFIRMED_START_MS
    return report.pacemaker_state in PACEMAKER_RUNNING_STATES


def release_reason(node: Node, resource: str) -> str | None:
    """Return how the node's last report released the resource's IP, or None if it did not."""
    report = node.report
    if report is None:
        return None
    if report.failing:
        return describe_failing_checks(report.failing)
    if report.pacemaker_state == "offline":
        return NOT_ONLINE_REASONS["offline"]
    reasons = {"stopped": "is not running the resource", "failed": "reports the resource as failed"}
    return reasons.get(get_resource_state(node, resource))


def has_left(node: Node | None) -> bool:
    """Return True if the node last reported that its cluster no longer uses the arbiter."""
    return bool(node and node.report and node.report.left)


def is_moved_externally(node: Node, resource: str) -> bool:
    """Return True if another resource agent, such as awseip, may be moving the resource's IP.

    An unexpected move of the IP may then be that agent's failover, which the arbiter must not undo.
    """
    return has_left(node) or bool(node.report and resource in node.report.followed)


def describe_failing_checks(failing: tuple[str, ...]) -> str:
    """Return a phrase that follows a node's name and lists its failing health checks."""
    return f"is unhealthy: its agent reports {quote_untrusted(*failing)}"


def resource_reported_at_ms(node: Node, resource: str) -> int:
    """Return when the node last claimed or released the resource, or 0 if that is not known.

    Only the node's last report is stored. If that report is neither a claim nor a release, the time
    is inferred from the durations in it.
    """
    report = node.report
    if report is None:
        return 0
    if has_claimed(node, resource) or release_reason(node, resource):
        # A report that EventBridge delayed for too long counts from when it was sent, because it is
        # not a response to anything that happened in the meantime.
        is_too_late = report.delay_ms > MAX_REPORT_DELAY_MS
        return report.sent_at_ms if is_too_late else report.received_at_ms
    state = report.resources.get(resource)
    if state is None:
        # An agent reads its list of resources at startup, so this agent has never reported the
        # resource. The incarnation is the startup time in whole seconds.
        return min(report.received_at_ms, 1_000 * (report.incarnation + 1))
    if state.state == "unknown":
        # The node measures how long it has been unable to read the state.
        return report.received_at_ms - state.for_ms
    if state.state == "starting" and report.pacemaker_state == "unknown":
        # The start counted as a claim until this time; see `has_claimed`.
        return report.received_at_ms - state.for_ms + UNCONFIRMED_START_MS
    return 0


def reconnect_deadline_ms(
    state: ClusterState, address: Address, claimant: Node, move_timeout_ms: int
) -> int:
    """Return until when a recent move may keep the holder from reaching AWS, or else 0.

    Moving any floating IP to a node can interrupt the node's own connections. The holder is
    therefore given time to reconnect if it claimed `address` until such a move and has not reported
    since. The result is 0 if the holder was already silent more than `move_timeout_ms` before the
    move ended, or if the claimant's start would time out during the wait.
    """
    resource = address.resource
    holder = state.nodes.get(address.holder or "")
    if not holder or not has_claimed(holder, resource) or _is_start_expiring(claimant, resource):
        return 0
    move_times = (
        moved.changed_at_ms
        for moved in state.addresses.values()
        if moved.holder == address.holder
        and moved.phase is Phase.SETTLED
        and resource_reported_at_ms(holder, resource) >= moved.changed_at_ms - move_timeout_ms
        and not _has_reported_since(holder, moved.resource, moved.changed_at_ms)
    )
    return max((at_ms + ASSOCIATION_DELAY_MS for at_ms in move_times), default=0)


def _is_start_expiring(node: Node, resource: str) -> bool:
    """Return True if the node's start of the resource cannot wait much longer for the IP."""
    state = node.report.resources.get(resource) if node.report else None
    return state is not None and state.state == "starting" and state.for_ms >= MAX_START_WAIT_MS


def _has_reported_since(node: Node, resource: str, moved_at_ms: int) -> bool:
    """Return True if the node certainly sent its last report after an IP moved to it.

    EventBridge timestamps are whole seconds, so a report with a timestamp up to a second after the
    move may have been sent before the move. Such a report counts only if it shows that the resource
    started after the move.
    """
    report = node.report
    if report is None:
        return False
    state = report.resources.get(resource)
    is_started = state is not None and state.state == "started"
    started_at_ms = report.received_at_ms - state.for_ms if state and is_started else 0
    return max(report.sent_at_ms - TIMESTAMP_RESOLUTION_MS, started_at_ms) > moved_at_ms


def in_use_reason(state: ClusterState, address: Address, now_ms: int) -> str | None:
    """Return why a never-granted IP must stay where it was discovered, or None if it may move.

    The IP stays if it is in use outside the cluster. It also stays for a short time after its
    discovery if it is on a node that has not reported yet, because that node may be serving.
    """
    discovered_at_ms = address.discovered_at_ms
    is_waiting = discovered_at_ms and now_ms < discovered_at_ms + FIRST_REPORT_WAIT_MS
    reporting_nodes = (node for node in state.nodes.values() if node.report)
    if (is_waiting or address.is_foreign) and address.targets_excluding(reporting_nodes):
        problem = "is outside this cluster" if address.is_foreign else "has yet to report"
        location = describe_location(address.interface_id or "")
        return f"may not take {address.ip} from {location}, which {problem}"
    return None


def outvoted_reason(state: ClusterState, node: Node) -> str | None:
    """Return a reason if another node has the quorum device's vote, or else None.

    While one node has the vote, only that node may get an IP.
    """
    vote_holder = state.nodes.get(state.vote_holder, node)
    if vote_holder is node:
        return None
    return f"cannot reach {vote_holder.name}, which has the quorum device's vote"


def find_suspecting_peer(state: ClusterState, node: Node, now_ms: int) -> Node | None:
    """Return a peer that lost contact with the node after the node's last report, or None."""
    reported_at_ms = node.report.received_at_ms if node.report else 0
    for peer in state.verified_nodes.values():
        report = peer.report
        if peer is node or report is None or not is_fresh(peer, now_ms):
            continue
        lost_for_ms = report.suspects.get(node.name)
        if lost_for_ms is not None and reported_at_ms < report.received_at_ms - lost_for_ms:
            return peer
    return None


def shutdown_state(node: Node | None) -> str | None:
    """Return the instance's EC2 state if it is shutting down or off, or else None.

    EC2's event no longer counts once the node's agent has restarted. It also no longer counts if
    the agent reported long after the event, because the event may have arrived so late that it was
    recorded for the agent's new incarnation.
    """
    event = node.ec2_event if node else None
    if node is None or event is None or event.state not in SHUTDOWN_STATES:
        return None
    report = node.report
    is_running_again = report is not None and (
        report.incarnation != event.incarnation
        or report.sent_at_ms - event.at_ms > MAX_REPORT_DELAY_MS
    )
    return None if is_running_again else event.state


# False positives.


def false_positive_grace_ms(state: ClusterState, report_interval_ms: int, now_ms: int) -> int:
    """Return how long a holder may be silent after a recent false positive, or 0 without one.

    A claimant can lie about a partition in order to get the short challenge timeout. For an hour
    after a false positive, every holder therefore gets its full report interval plus some slack.
    Each further false positive doubles that hour. It also increases the slack, because heartbeats
    can be late.
    """
    count, at_ms = _latest_false_positive(state, now_ms)
    is_recent = count and now_ms - at_ms < HOUR_MS * 2 ** (count - 1)
    slack_ms = min(count * REPORT_SLACK_MS, MAX_FALSE_POSITIVE_SLACK_MS)
    return report_interval_ms + slack_ms if is_recent else 0


def record_takeover(state: ClusterState, address: Address, now_ms: int) -> dict[str, Takeover]:
    """Return the new value of `address.takeovers` for a failover from a silent holder.

    Earlier takeovers are kept only if they were false positives. This takeover is added only if the
    holder's last report was a claim, because otherwise the failover cannot be a false positive.
    """
    holder = state.nodes.get(address.holder or "")
    takeovers = _find_false_positives(state, address, now_ms)
    if holder and holder.report and has_claimed(holder, address.resource):
        count, _ = _latest_false_positive(state, now_ms)
        takeovers[holder.instance_id[SHORT_ID]] = Takeover(holder.report.incarnation, now_ms, count)
    return takeovers


def _latest_false_positive(state: ClusterState, now_ms: int) -> tuple[int, int]:
    """Return the cluster's count of false positives and the time of the latest, or (0, 0).

    All nodes and IPs share one count, because a lying claimant could otherwise avoid the grace
    period by targeting a different holder each time.
    """
    counts_and_times = (
        (takeover.earlier_false_positives + 1, takeover.at_ms)
        for address in state.addresses.values()
        for takeover in _find_false_positives(state, address, now_ms).values()
    )
    return max(counts_and_times, default=(0, 0))


def _find_false_positives(
    state: ClusterState, address: Address, now_ms: int
) -> dict[str, Takeover]:
    """Return the IP's takeovers of the last day that were false positives, by short instance ID.

    A takeover was a false positive if the old holder has reported since then without a restart.
    """
    return {
        instance_id[SHORT_ID]: takeover
        for instance_id, node in state.nodes.items()
        if (takeover := address.takeovers.get(instance_id[SHORT_ID])) and node.report
        if node.report.incarnation == takeover.incarnation
        and now_ms - DAY_MS < takeover.at_ms < node.report.sent_at_ms
    }
