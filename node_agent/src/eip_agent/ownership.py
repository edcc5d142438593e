"""Pure functions that decide whether this node may start a resource and keep it running.

The arbiter is the service on AWS that assigns each floating IP to one node, the holder. A node that
wants to start a resource sends a claim in its reports. The arbiter replies, and may grant the IP.
Each grant has a term, a number that increases with every grant. The agent reads the replies,
holders and terms (together, the status) from the arbiter's DynamoDB table. A move is settled when
EC2 has associated the IP with the holder.

`decide_start` and `decide_monitor` follow the status. If the arbiter is unreachable, they fall back
on the instance metadata service (IMDS), which lists this instance's public IPs but can lag behind
EC2 by up to `METADATA_LAG_SECONDS`. Missing information never counts as evidence that another node
has the IP. The remaining functions interpret Pacemaker's view of the cluster.

A resource's last action is the latest start or stop that the agent has recorded for it. All times
are in monotonic seconds, and `NEVER` is earlier than any other time.
"""

from __future__ import annotations

from dataclasses import dataclass

from eip_contract.reply import ACCEPT, ASSOCIATED, EC2_DENIED, REFUSE, UNBLOCKED, UNDECIDED, Reply
from eip_contract.state import SETTLED, AddressStatus

from eip_agent.node_state import NEVER, ClusterView, Grant, ImdsObservation, LastAction, NodeState
from eip_agent.timing import METADATA_LAG_SECONDS

# How long Pacemaker's view may lag behind the resource agent's last action.
SETTLING_SECONDS = 15.0
# The node states in which Pacemaker's view of the local resources is reliable. A node that is
# still joining shows an empty view, or the view of another partition.
SETTLED_STATES = ("online", "standby", "maintenance")
# The settled states in which Pacemaker manages the local resources. A node in standby mode still
# runs the IP's resource if the stop of its service has failed.
MANAGED_STATES = ("online", "standby")
# How long an IMDS read that did not show the IP remains valid as evidence.
ABSENCE_SECONDS = 5.0
# How long a start still waits for the status after the IP has appeared in IMDS. The agent tries
# to read the status several times in this period.
ARRIVAL_GRACE_SECONDS = 1.0
# A start can succeed early, before EC2 or IMDS has caught up, only if the arbiter's status was read
# within this time.
FRESH_STATUS_SECONDS = 2.0
# For this long after a read, the arbiter's status takes precedence over IMDS. A failed start is
# also retried only within this time.
TRUSTED_STATUS_SECONDS = 15.0
# How long a start waits for a reply before it assumes that the arbiter is down. A claim normally
# appears in the status within two seconds.
REPLY_TIMEOUT_SECONDS = 10.0
# How long a start on the last known holder waits for a reply before it reuses the last grant.
RESTART_TIMEOUT_SECONDS = 3.0
# How long a start waits without contact with the arbiter before it fails so that a peer can try.
# Moving an IP here can interrupt this node's access to AWS for 20 s, plus the time to reconnect.
YIELD_AFTER_SECONDS = 23.0
# How long Pacemaker may need to learn what runs on a node that has joined.
JOIN_SECONDS = 3.0
# How long after a node has joined a start may be abandoned in favor of the holder. A later start
# may be part of a manual failover, which needs the full timeout.
MERGE_SECONDS = 60.0
# A move is stuck if it is still unfinished this long after the resource has started without its IP.
STUCK_MOVE_SECONDS = 5.0
# How long a node's first report may take to appear in the status.
REGISTRATION_GRACE_SECONDS = 10.0


@dataclass(frozen=True)
class Decision:
    """The result of evaluating a start or a monitor.

    Attributes:
        outcome: For a start: `granted`, `refused` (another node has the IP), `waiting`,
            `yielded` (the arbiter does not respond, so a peer should try) or `abandoned` (the
            same, but that peer has the IP). For a monitor: `holds`, `lost` or `unknown`.
        reason: A message for the operator that explains the outcome.
        term: The sequence number of the grant behind the outcome, or None if there is no grant.
        public_ip: The granted IP that IMDS is expected to show; empty if there is none.
        table_id: The ID of the DynamoDB table that `term` was read from; set for granted starts.
        unconfirmed: The start is granted on evidence from IMDS, without a reply from the arbiter.
    """

    outcome: str
    reason: str
    term: int | None = None
    public_ip: str = ""
    table_id: str = ""
    unconfirmed: bool = False


def decide_start(snapshot: NodeState, resource: str) -> Decision:
    """Decide whether a pending start is granted, is refused, must wait or yields to a peer."""
    address, reply = snapshot.get_address(resource), snapshot.get_reply(resource)
    table_id = snapshot.arbiter.status.table_id if snapshot.arbiter.status else ""
    if address and (evidence := find_imds_evidence(snapshot, resource, address)):
        reason = f"{address.ip} {evidence}"
        return Decision(
            "granted", reason, address.term, address.elastic_ip, table_id, unconfirmed=True
        )
    if address and reply is None and _can_reuse_grant(snapshot, resource, address):
        reason = f"{address.ip} was last moved to this node, and the arbiter is not responding"
        is_manual = address.holder != snapshot.instance_id
        return Decision(
            "granted", reason, address.term, address.elastic_ip, table_id, unconfirmed=is_manual
        )
    if address and _should_return_to_holder(snapshot, address):
        return Decision("abandoned", explain_missing_reply(snapshot, resource))
    is_yielding = should_yield(snapshot, resource)
    if is_yielding or address is None or reply is None:
        outcome = "yielded" if is_yielding else "waiting"
        return Decision(outcome, explain_missing_reply(snapshot, resource))
    return _decide_start_from_reply(snapshot, address, reply, table_id)


def _decide_start_from_reply(
    snapshot: NodeState, address: AddressStatus, reply: Reply, table_id: str
) -> Decision:
    """Decide a start to which the arbiter has replied."""
    resource = address.resource
    reason = snapshot.format_reply(address, reply)
    # This node is the holder, and EC2 has finished moving the IP here.
    if reply.reason == ASSOCIATED:
        return Decision("granted", reason, address.term, address.elastic_ip, table_id)
    # The arbiter can also allow the start before EC2 has moved the IP. IMDS cannot show the IP yet,
    # so `public_ip` is empty. This requires a fresh status, because the arbiter may have chosen
    # another node since. IMDS would not reveal that change, as the IP would never arrive here.
    if reply.verdict == ACCEPT and snapshot.now - snapshot.arbiter.read_at < FRESH_STATUS_SECONDS:
        return Decision("granted", reason, address.term, public_ip="", table_id=table_id)
    # After partitions merge, Pacemaker may show that the holder already runs the resource. If the
    # holder's reports do not reach AWS, the arbiter is slow to refuse this start. Refuse it here,
    # because a pending start blocks all of Pacemaker's actions. Ignore polls from before the start.
    has_polled = snapshot.poll.read_at > snapshot.last_actions[resource].recorded_at
    if has_polled and is_running_on_holder(snapshot, resource, address) and reply.verdict != REFUSE:
        return Decision("refused", f"{reason}; the resource is already running on that node")
    return Decision("refused" if reply.verdict == REFUSE else "waiting", reason)


def find_imds_evidence(snapshot: NodeState, resource: str, address: AddressStatus) -> str:
    """Return a reason to allow a start based on IMDS alone, or "" if there is none.

    The reason is a phrase that follows the IP address in a message.
    """
    action = snapshot.last_actions[resource]
    lag_seconds = METADATA_LAG_SECONDS
    # The arbiter's status takes precedence, so IMDS counts only after the status was last read.
    status_at = snapshot.arbiter.read_at
    if (
        snapshot.get_reply(resource) is None
        and snapshot.now - action.recorded_at >= REPLY_TIMEOUT_SECONDS
    ):
        # The reply is overdue. If the arbiter's Lambda function is down but DynamoDB is up, reads
        # of the status still succeed, but the arbiter no longer updates it.
        is_fresh = snapshot.now - snapshot.arbiter.read_at < FRESH_STATUS_SECONDS
        if address.holder == snapshot.instance_id and address.phase == SETTLED and is_fresh:
            lag_seconds = 0.0  # The status already names this node, so IMDS only has to agree.
        status_at = NEVER  # Even a status that was just read may be outdated, so prefer IMDS.
    # The IP can arrive without a reply if the move interrupted this node's access to AWS, or if an
    # operator moved the IP.
    if has_ip_arrived(snapshot, resource, status_at):
        return "has moved to this instance"
    if address.holder != snapshot.instance_id and snapshot.own_node.last_report is None:
        # The arbiter has removed this instance and its reports from the status. That explains the
        # missing reply, so do not assume an outage.
        return ""
    if has_ip_stayed(snapshot, resource, address.ip, status_at, lag_seconds):
        return "has been on this instance throughout the start, and the arbiter is not responding"
    return ""


def _can_reuse_grant(snapshot: NodeState, resource: str, address: AddressStatus) -> bool:
    """Return True if a start that has no reply may rely on this node's last known grant.

    Pacemaker can restart the resource on the node that has the IP, for example when partitions
    merge. Such a restart must not need AWS. It cannot create a duplicate, because it requires that
    all nodes are in this partition.
    """
    grant = get_own_grant(snapshot, resource)
    waited_seconds = snapshot.poll.read_at - snapshot.last_actions[resource].recorded_at
    if (
        grant is None
        or waited_seconds < RESTART_TIMEOUT_SECONDS
        or not is_view_current(snapshot)
        or find_lost_peers(snapshot)
        or _may_peer_claim(snapshot.pacemaker, resource, snapshot.node_name)
        or _list_peers_with_newer_grant(snapshot, resource, grant)
    ):
        return False
    if address.elastic_ip:
        observation = snapshot.imds.observations.get(resource, ImdsObservation())
        return observation.is_present and address.elastic_ip in (snapshot.imds.public_ips or ())
    # IMDS never lists an overlay IP, but the arbiter moves an IP only to a node that claims it.
    return resource in snapshot.history.uncontested


def find_uncontested(previous: NodeState, view: ClusterView) -> dict[str, LastAction]:
    """Return the value of `ClusterHistory.uncontested` after the poll that returned `view`."""
    earlier = {
        name: start
        for name, start in previous.history.uncontested.items()
        # A peer may have started any resource while this node could not poll Pacemaker.
        if is_view_current(previous) and not _may_peer_claim(view, name, previous.node_name)
    }
    actions = previous.last_actions.items()
    return earlier | {name: action for name, action in actions if action.state == "started"}


def _may_peer_claim(view: ClusterView, resource: str, local_name: str) -> bool:
    """Return True unless Pacemaker shows that no peer runs or starts the resource."""
    nodes = {
        *view.resources.running_on.get(resource, ()),
        *view.resources.starting_on.get(resource, ()),
        # Even a node that shut down cleanly can start again in a partition of its own.
        *view.membership.node_ids.keys() - view.membership.members,
    }
    return bool(nodes - {local_name})


def get_own_grant(snapshot: NodeState, resource: str) -> Grant | None:
    """Return the grant of the IP's last known move if that move ended here, or else None.

    A manual failover has no term, but it happened after the last move that this node knew of. It
    therefore counts as the next term, until the resource stops and a peer may have claimed it.
    """
    status, address = snapshot.arbiter.status, snapshot.get_address(resource)
    if status is None or address is None or address.phase != SETTLED:
        return None
    if address.holder == snapshot.instance_id:
        return Grant(status.table_id, address.term)
    start = snapshot.history.uncontested.get(resource)
    known = Grant(status.table_id, address.term)
    if start and start.unconfirmed and (start.table_id, start.term) == known:
        return Grant(known.table_id, known.term + 1)
    return None


def _list_peers_with_newer_grant(snapshot: NodeState, resource: str, grant: Grant) -> list[str]:
    """Return the peers that have published a later grant of the resource's IP."""
    return [
        node
        for (name, node), published in snapshot.membership.grants.items()
        if name == resource and node != snapshot.node_name
        if published.table_id == grant.table_id and published.term > grant.term
    ]


def should_yield(snapshot: NodeState, resource: str) -> bool:
    """Return True if a start should fail early so that Pacemaker tries another node.

    That helps only if this node has lost contact with the arbiter and a peer has not.
    """
    online_peers = snapshot.membership.online - {snapshot.node_name}
    # `reporting` contains the nodes whose reports reach the arbiter.
    reporting_peers = online_peers & snapshot.membership.reporting
    return bool(reporting_peers) and _is_start_stalled(snapshot, resource)


def _should_return_to_holder(snapshot: NodeState, address: AddressStatus) -> bool:
    """Return True if a start should fail early so that the holder can reuse its grant.

    The holder can be stopped after a merge, because it had lost quorum or because of a failback.
    Pacemaker would otherwise wait for each other node's start to time out. That start could have
    moved an overlay IP unnoticed, so the rule applies only to an Elastic IP.
    """
    resource, membership, status = address.resource, snapshot.membership, snapshot.arbiter.status
    previous_grant = Grant(status.table_id if status else "", address.term - 1)
    holders = _list_peers_with_newer_grant(snapshot, resource, previous_grant)
    return (
        bool(address.elastic_ip)
        and JOIN_SECONDS <= snapshot.poll.read_at - snapshot.history.joined_at < MERGE_SECONDS
        and is_view_current(snapshot)
        and not membership.online.isdisjoint(holders)
        and not _may_peer_claim(snapshot.pacemaker, resource, snapshot.node_name)
        and _is_start_stalled(snapshot, resource)
    )


def _is_start_stalled(snapshot: NodeState, resource: str) -> bool:
    """Return True if a start has waited in vain for both the arbiter and the IP."""
    started_at = snapshot.last_actions[resource].recorded_at
    address = snapshot.get_address(resource)
    # This node sends reports to the arbiter, and reads the arbiter's replies from DynamoDB. Reading
    # can work while sending fails. During a start, a DynamoDB read therefore counts as contact only
    # if it contains the reply to that start.
    last_contact_at = (
        snapshot.arbiter.read_at
        if snapshot.get_reply(resource)
        else min(started_at, snapshot.arbiter.read_at)
    )
    has_waited = (
        snapshot.now - last_contact_at >= YIELD_AFTER_SECONDS
        and snapshot.now - started_at >= REPLY_TIMEOUT_SECONDS
    )
    is_present = address is not None and address.ip in (snapshot.imds.public_ips or ())
    return has_waited and not is_present


def explain_missing_reply(snapshot: NodeState, resource: str) -> str:
    """Return a message that explains why the arbiter has not replied to a request for the IP."""
    error = snapshot.errors.publish or snapshot.errors.status_read
    if not error:
        if snapshot.arbiter.status is None:
            return "the arbiter has not registered this cluster yet"
        if resource not in snapshot.arbiter.status.addresses:
            return f"the arbiter has no floating IP for resource {resource}"
        if snapshot.own_node.last_report is None:
            error = "this instance is not registered; check its eip-arbiter:cluster tag"
        else:
            error = "this node's claim has not been processed"
    return f"the arbiter did not respond in time: {error}"


def decide_monitor(
    snapshot: NodeState, resource: str, lag_seconds: float = METADATA_LAG_SECONDS
) -> Decision:
    """Decide whether a resource that was started on this node still has its IP.

    The outcome is one of:

    - `holds`: A recent status from the arbiter names this node as the holder.
    - `lost`: The status or a peer's node attribute shows that the IP has moved under a newer grant,
      or EC2 refuses to move the IP here. If no recent status is available, two IMDS reads without
      the IP also count as a loss.
    - `unknown`: There is no evidence either way. Evidence from before the start does not count.

    `lag_seconds` is the longest time that IMDS may take to show a move of the IP.
    """
    action, address = snapshot.last_actions[resource], snapshot.get_address(resource)
    if peer := _find_successor(snapshot, resource):
        return Decision("lost", f"{peer} runs the resource with a newer grant", action.term)
    # A recent status remains valid even if a later read has failed.
    is_status_trusted = snapshot.now - snapshot.arbiter.read_at < TRUSTED_STATUS_SECONDS
    if (
        address is not None
        and address.holder is not None
        and snapshot.arbiter.read_at > action.recorded_at
    ):
        if address.holder == snapshot.instance_id:
            if is_status_trusted:
                return _decide_monitor_on_holder(snapshot, resource, address)
        elif _is_grant_superseded(snapshot, resource, address):
            # `UNDECIDED` is used only for its message, "<IP> is on <holder>".
            return Decision("lost", snapshot.format_reply(address, Reply(UNDECIDED)), address.term)
    # Fall back on IMDS. A missing IP counts only after IMDS has had time to show the latest move to
    # this node, and after the status has become too old to trust.
    after = max(
        action.associated_at + lag_seconds, snapshot.arbiter.read_at + TRUSTED_STATUS_SECONDS
    )
    if has_ip_left(snapshot, resource, after):
        reason = f"instance metadata shows that {action.public_ip} is not on this instance"
        return Decision("lost", reason, action.term)
    return Decision(
        "unknown", snapshot.errors.status_read or "no evidence that the IP has moved", action.term
    )


def _find_successor(snapshot: NodeState, resource: str) -> str:
    """Return a peer that runs the resource and has received the IP after this node, or "".

    An operator's move has no term. Terms therefore decide nothing if the local start relied on such
    a move, or unless IMDS confirms that an Elastic IP is not here.
    """
    action = snapshot.last_actions[resource]
    may_be_here = action.public_ip and not _is_absent_from_imds(snapshot, action.public_ip)
    if action.term is None or action.unconfirmed or may_be_here or not is_view_current(snapshot):
        return ""
    peers = _list_peers_with_newer_grant(snapshot, resource, Grant(action.table_id, action.term))
    if (resource, snapshot.node_name) in snapshot.resources.merge_bans:
        # This node has already given way. Pacemaker can restart the peer's instance during the
        # probe, and that restart would need AWS if the probe found the resource running here.
        return min(peers, default="")
    # Do not require a duplicate, because a probe request erases the record of the local instance.
    return min(set(peers).intersection(snapshot.resources.running_on.get(resource, ())), default="")


def _decide_monitor_on_holder(
    snapshot: NodeState, resource: str, address: AddressStatus
) -> Decision:
    """Decide a monitor action while the status names this node as the holder.

    Return `lost` if EC2 refuses to move the IP here, so that a peer can try, or if the service must
    return to the peer that still has the IP. Otherwise, return `holds`.
    """
    reply = snapshot.get_reply(resource)
    if reply is not None and reply.reason == EC2_DENIED:
        return Decision("lost", snapshot.format_reply(address, reply), address.term)
    if _must_yield_to_predecessor(snapshot, address):
        reason = f"EC2 has not moved {address.ip} here, and its previous node still runs {resource}"
        return Decision("lost", reason, address.term)
    reason = "this node has the IP"
    return Decision("holds", reason, address.term, snapshot.last_actions[resource].public_ip)


def _must_yield_to_predecessor(snapshot: NodeState, address: AddressStatus) -> bool:
    """Return True if the move to this node is stuck, and a merge may stop the previous holder.

    A blocked group keeps running on both nodes, so clients are served wherever the IP is. Any other
    part of the service can stop on both nodes, and must return to the node that still has the IP.
    """
    resource, resources = address.resource, snapshot.resources
    # The arbiter must be working. Otherwise, it may have moved the IP without recording that.
    contact_at = snapshot.arbiter.report_seen_at.get(snapshot.instance_id, NEVER)
    is_stuck = (
        address.phase != SETTLED
        and contact_at - snapshot.last_actions[resource].associated_at >= STUCK_MOVE_SECONDS
        and snapshot.now - contact_at < STUCK_MOVE_SECONDS
        and (not address.elastic_ip or _is_absent_from_imds(snapshot, address.elastic_ip))
    )
    peers = resources.running_on.get(resource, frozenset()) - {snapshot.node_name}
    return (
        is_stuck
        and is_view_current(snapshot)
        and not resources.blocked.issuperset(snapshot.services.get(resource).parts)
        and bool(peers - find_lost_peers(snapshot))
    )


def _is_absent_from_imds(snapshot: NodeState, public_ip: str) -> bool:
    """Return True if the last IMDS read succeeded and did not list the IP."""
    return snapshot.imds.public_ips is not None and public_ip not in snapshot.imds.public_ips


def _is_grant_superseded(snapshot: NodeState, resource: str, address: AddressStatus) -> bool:
    """Return True if the IP's current grant is newer than the grant that allowed the local start.

    Normally, the newer grant is the one with the higher term (sequence number). It counts only
    after the IP has moved. While EC2 fails to move the IP, this node still serves the clients.
    """
    action = snapshot.last_actions[resource]
    if action.unconfirmed:
        # The start relied on IMDS, so `action.term` may be outdated. A grant with a higher term
        # could still predate the start. Require other evidence: either the IP has left this
        # instance, or it is moving to a node that has sent a report since the start. The latter is
        # needed only for an overlay IP, which IMDS does not list.
        holder_seen_at = snapshot.arbiter.report_seen_at.get(address.holder or "", NEVER)
        is_moving = address.phase != SETTLED and address.term > (action.term or 0)
        return has_ip_left(snapshot, resource) or (
            is_moving and holder_seen_at > action.recorded_at and not action.public_ip
        )
    has_moved = address.phase == SETTLED or has_ip_left(snapshot, resource)
    if snapshot.arbiter.status is None or not has_moved:
        return False
    if action.term is None:
        return True  # The resource runs without a known grant, so any grant takes precedence.
    if action.table_id == snapshot.arbiter.status.table_id:
        return address.term > action.term
    # The DynamoDB table was replaced and terms started over, so they cannot be compared. Trust the
    # new table once EC2 has finished the move and the table has a report from this node.
    return address.phase == SETTLED and snapshot.own_node.last_report is not None


def has_lost_grant(snapshot: NodeState, resource: str) -> bool:
    """Return True if the arbiter has granted the IP to another node since the local start.

    Return False if the resource is not started here, or if it runs without a known grant.
    """
    action, address = snapshot.last_actions.get(resource), snapshot.get_address(resource)
    if action is None or action.state != "started" or action.term is None or address is None:
        return False
    is_superseded = (
        _is_grant_superseded(snapshot, resource, address)
        and snapshot.arbiter.read_at > action.recorded_at
    )
    return is_superseded and address.holder not in (None, snapshot.instance_id)


def update_imds_observation(
    snapshot: NodeState, resource: str, ips: tuple[str, ...] | None, read_at: float
) -> ImdsObservation | None:
    """Add one IMDS read to a resource's observation, and return the result.

    An observation is a series of consecutive reads that agree on whether the resource's IP is on
    this instance. The result is None if no read has been usable since the last start or stop.

    `ips` lists the public IPs that IMDS returned, or is None if the read failed. `read_at` is when
    the read began.
    """
    action = snapshot.last_actions[resource]
    address = snapshot.get_address(resource)
    observation = snapshot.imds.observations.get(resource)
    # Look for the granted IP, or for the resource's Elastic IP if there is no grant (no term).
    # "" means that IMDS is not expected to show an IP: the address is unknown or is not an Elastic
    # IP, or the start was granted before EC2 moved the IP.
    expected_ip = action.public_ip or (
        address.elastic_ip if address and action.term is None else ""
    )
    if ips is None or read_at <= action.recorded_at or not expected_ip or action.state == "stopped":
        return observation
    is_present = expected_ip in ips
    if observation is None or observation.is_present != is_present:
        return ImdsObservation(
            is_present,
            first_read_at=read_at,
            last_read_at=read_at,
            has_changed=observation is not None,
        )
    # Two reads without the IP can fail the monitor action (see `has_ip_left`). If the previous read
    # is old, for example because this process was suspended, start counting again.
    continues_series = is_present or snapshot.now - observation.last_read_at < ABSENCE_SECONDS
    return ImdsObservation(
        is_present,
        observation.first_read_at if continues_series else read_at,
        read_at,
        observation.has_changed,
    )


def has_ip_arrived(snapshot: NodeState, resource: str, status_at: float) -> bool:
    """Return True if the IP appeared in IMDS during this start and after `status_at`.

    `status_at` is when the arbiter's status was last read, or `NEVER` to disregard the status. The
    IP must have been present for `ARRIVAL_GRACE_SECONDS`.

    An arrival justifies the start because nodes cannot move an IP themselves: either the arbiter
    granted this node's claim, or an operator moved the IP here.
    """
    observation = snapshot.imds.observations.get(resource, ImdsObservation())
    has_appeared = (
        observation.is_present and observation.has_changed and observation.first_read_at > status_at
    )
    return has_appeared and snapshot.now - observation.first_read_at >= ARRIVAL_GRACE_SECONDS


def has_ip_stayed(
    snapshot: NodeState, resource: str, public_ip: str, status_at: float, lag_seconds: float
) -> bool:
    """Return True if IMDS has shown the IP continuously for `lag_seconds` after `status_at`.

    This lets the holder start again after a reboot or restart, even if the arbiter is unreachable.
    `status_at` is when the arbiter's status was last read, or `NEVER` to disregard the status.
    `lag_seconds` is the longest time that IMDS may still show an IP that has moved away.
    """
    observation = snapshot.imds.observations.get(resource, ImdsObservation())
    is_present = observation.is_present and public_ip in (snapshot.imds.public_ips or ())
    return is_present and snapshot.now - max(observation.first_read_at, status_at) >= lag_seconds


def has_ip_left(snapshot: NodeState, resource: str, after: float = NEVER) -> bool:
    """Return True if at least two consecutive IMDS reads did not show the IP.

    The latest read must be recent, and must not have begun before the time `after`.
    """
    observation = snapshot.imds.observations.get(resource, ImdsObservation())
    is_recent = (
        snapshot.now - observation.last_read_at < ABSENCE_SECONDS
        and observation.last_read_at >= after
    )
    return (
        not observation.is_present
        and observation.last_read_at > observation.first_read_at  # There were at least two reads.
        and is_recent
    )


def get_resource_state(snapshot: NodeState, resource: str) -> str:
    """Return the state of a local resource for the node report.

    The state is `starting`, `started`, `stopped`, `failed` or `unknown`. The last recorded start or
    stop takes precedence over Pacemaker's view, which lags behind running operations. Pacemaker's
    view is used to detect failures, and for resources that have no recorded action, such as those
    that use a different resource agent.
    """
    action = snapshot.last_actions.get(resource)
    # The resource's state in Pacemaker's last reliable view, or "unknown" if there has been none.
    role = snapshot.history.last_roles.get(resource, "unknown")
    if action is not None and action.state in ("starting", "stopped"):
        return action.state
    if snapshot.pacemaker.state in ("offline", "unknown"):
        # Pacemaker is stopped ("offline") or cannot be polled. A resource can outlive Pacemaker, so
        # it is known to be stopped only if it was stopped before Pacemaker went offline.
        was_stopped = action is None and role == "stopped"
        return "stopped" if was_stopped and snapshot.pacemaker.state == "offline" else "unknown"
    if action is None and role == "stopped" and snapshot.errors.cluster_poll:
        # Polls are failing, and Pacemaker may have started the resource in the meantime. Reporting
        # "stopped" would allow the arbiter to give the IP to another node.
        return "unknown"
    # Use Pacemaker's view if no action is recorded, or if a poll after the start shows a failure.
    if action is None or (role == "failed" and snapshot.poll.read_at > action.recorded_at):
        return role
    if _is_stranded(snapshot, resource, action.recorded_at):
        return "failed"
    # The last action is a start. Report "stopped" only if Pacemaker has shown the resource as
    # stopped for `SETTLING_SECONDS`. If it is not shown as stopped, the default makes that time
    # zero.
    stopped_since = max(
        action.recorded_at,
        snapshot.history.shown_stopped_since.get(resource, snapshot.poll.read_at),
    )
    return "stopped" if snapshot.poll.read_at - stopped_since > SETTLING_SECONDS else "started"


def _is_stranded(snapshot: NodeState, resource: str, started_at: float) -> bool:
    """Return True if the IP's resource group has failed here while a peer is unreachable.

    Pacemaker cannot move the group to that peer, but reporting the failure lets the arbiter grant
    the IP to the other partition. All members of the group must have run together at some time
    after `started_at`, when the IP's resource started. Otherwise, a group that fails on every node
    would move the IP back and forth.
    """
    # `top_level` maps a resource to its outermost parent, here its group. During a transition,
    # Pacemaker may still recover the group.
    is_down = (
        snapshot.resources.top_level.get(resource) in snapshot.resources.failed_groups
        and not snapshot.pacemaker.is_in_transition
    )
    was_fully_started = snapshot.history.fully_started_at.get(resource, started_at) > started_at
    return (
        is_down
        and was_fully_started
        and bool(find_lost_peers(snapshot))
        and not snapshot.errors.cluster_poll
    )


def find_lost_peers(snapshot: NodeState) -> frozenset[str]:
    """Return the names of the peers that Pacemaker has lost or that Corosync cannot reach.

    A peer is lost if it has left the cluster although Pacemaker expects it to be up. A Corosync
    link that is down counts only if the peer has been a member since the agent started, and has not
    shut down cleanly.
    """
    unreachable = {
        name
        for name, node_id in snapshot.membership.node_ids.items()
        if snapshot.corosync.links is not None
        and snapshot.corosync.links.get(node_id) is False
        and name != snapshot.node_name
        and name not in snapshot.membership.shut_down
        and name in snapshot.history.seen_nodes
    }
    return snapshot.membership.lost | unreachable


def is_running_on_holder(snapshot: NodeState, resource: str, address: AddressStatus) -> bool:
    """Return True if the holder is a reachable peer on which Pacemaker runs the resource."""
    name = snapshot.get_holder_name(address)
    return (
        name != snapshot.node_name
        and name in snapshot.membership.members
        and name not in find_lost_peers(snapshot)
        and name in snapshot.resources.running_on.get(resource, frozenset())
    )


def is_holder_unreachable(snapshot: NodeState, resource: str) -> bool:
    """Return True if the IP's holder is unknown, is outside this partition or cannot be reached."""
    address = snapshot.get_address(resource)
    holder = "" if address is None else snapshot.get_holder_name(address)
    return holder not in snapshot.membership.members or holder in find_lost_peers(snapshot)


def is_view_current(snapshot: NodeState) -> bool:
    """Return True if Pacemaker's view is safe to act on: the node has joined and polls succeed."""
    return snapshot.pacemaker.state in SETTLED_STATES and not snapshot.errors.cluster_poll


def can_retry_start(snapshot: NodeState, resource: str) -> bool:
    """Return True if a failed start can be cleaned up now, so that Pacemaker may try again."""
    reply = snapshot.get_reply(resource)
    # Either the reason for the refusal is gone (`UNBLOCKED`), or this node now has the IP.
    is_unblocked = reply is not None and reply.reason in (UNBLOCKED, ASSOCIATED)
    is_arbiter_reachable = (
        snapshot.now - snapshot.arbiter.read_at < TRUSTED_STATUS_SECONDS
        and not snapshot.errors.publish
    )
    return (
        is_unblocked
        and is_arbiter_reachable
        and is_view_current(snapshot)
        and snapshot.pacemaker.state != "maintenance"
        and resource not in snapshot.resources.duplicates  # See `pacemaker.duplicates`.
    )


def has_stale_failure(snapshot: NodeState, resource: str) -> bool:
    """Return True if Pacemaker lists an old failure of a resource that now runs here normally.

    When a node joins, Pacemaker can drop a failure record before the daemon has cleaned it up. The
    record can reappear at the next join. It must then be removed, or Pacemaker would treat the
    healthy resource as failed when partitions merge.
    """
    action = snapshot.last_actions.get(resource)
    return (
        action is not None
        and action.state == "started"
        and action.term is not None  # The resource runs under a known grant.
        and snapshot.pacemaker.state == "online"
        and is_view_current(snapshot)
        and snapshot.poll.read_at > action.recorded_at
        and snapshot.resources.running_on.get(resource) == frozenset({snapshot.node_name})
        and resource in snapshot.resources.failed_here
        and not find_lost_peers(snapshot)
    )


def is_failure_cleared(snapshot: NodeState, resource: str, since: float) -> bool:
    """Return True if Pacemaker no longer lists a failure of the resource on this node.

    Pacemaker's view lags, so only a poll more than `SETTLING_SECONDS` after `since` counts.
    """
    has_settled = snapshot.poll.read_at > since + SETTLING_SECONDS
    is_view_reliable = snapshot.pacemaker.state in MANAGED_STATES
    failed = snapshot.resources.failed_here | snapshot.resources.unrecorded_failures
    return has_settled and is_view_reliable and resource not in failed


def is_any_resource_starting(snapshot: NodeState) -> bool:
    """Return True if a start action on this node is waiting for its floating IP."""
    return any(action.state == "starting" for action in snapshot.last_actions.values())
