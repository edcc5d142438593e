"""Safety invariants for grants, EC2 associations and routes.

The checks rely on what actually happened in the simulation: EC2's journal, the simulation's clock,
the resources that ran on each node, and the reports that arrived.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from eip_contract.report import NodeReport

from tests.simulation.invariants import NOT_APPLICABLE
from tests.simulation.invariants.queries import (
    get_address,
    get_address_by_allocation,
    has_partial_group,
    is_claim,
    is_requested_move,
    is_running,
    only_claimant_has_quorum,
)
from tests.simulation.model.ec2 import MANUAL_CHANGE_TERM, AssociationChange
from tests.simulation.model.public_ips import is_reconnecting_after_move
from tests.simulation.model.routes import RouteChange
from tests.simulation.product import Address, ClusterState, Phase
from tools.lab.limits import ROUNDING_SECONDS, Allowance, Limit

if TYPE_CHECKING:
    from tests.simulation.invariants.observer import Observer
    from tests.simulation.model.lambda_runtime import Invocation
    from tests.simulation.model.node import Node

FAULTS_NOT_AFFECTING_REPORTS = (
    "partition",
    "partition_one_way",
    "partition_flapping",
    "failover_request",
    "switchover",
    "stale_cancel",
    "disable",
    "drift",
    "node_clock",
    "delayed_claim",
    "crm_mon",
    "partition_without_crm_mon",
    "crm_resource",
    "corosync_tools",
    "quorumtool",
    "two_requests",
    "unmanaged",
    "maintenance",
    "standby",
    "ban",
    "join",
    "quorum_device",
    "ec2_outage",
    "function_outage",
    "dynamodb_outage",
    "wrong_resource_tag",
    "forged_counter",
    "clone",
    "drifts",
    "forged_claim",
    "half_a_group",
    "left_alone",
    "long_partition",
    "muted_survivor",
    "manual_route_change",
    "table_refused",
    "unverified_instance",
)
"""Faults that do not mark their node as disturbed. `ErrorRates` tracks AWS errors separately."""

NEVER = -1e9


def check_terms_increase(
    observer: Observer, cluster_id: str, old: Address, after: Address
) -> str | None:
    """Check that terms never decrease, and that no term is granted twice."""
    if after.term < old.term:
        return f"{cluster_id} {after.resource}: term {old.term} went back to {after.term}"
    if after.term == old.term and after.holder not in (old.holder, None):
        return f"{cluster_id} {after.resource}: term {after.term} was granted twice"
    if after.term > old.term and (after.allocation_id, after.term) in observer.grants:
        return f"{cluster_id} {after.resource}: term {after.term} was granted before"
    return None


def check_settled_ip_was_associated(
    observer: Observer, cluster_id: str, resource: str
) -> str | None:
    """Check that a move is marked as finished only if EC2 had the IP on the holder.

    It is also enough that the IP was there until an external change so recent that EC2 still
    described the old location. For an overlay IP, the check applies to each route table.
    """
    current, region = get_address(observer, cluster_id, resource), observer.world.region
    if current.holder is None:
        return NOT_APPLICABLE
    interface = observer.node(current.holder).interface_id
    ip_changes = [
        ip_change
        for ip_change in region.ec2.journal
        if ip_change.allocation_id == current.allocation_id
    ]
    journals = region.routes.journals(current.allocation_id) or [ip_changes]
    if all(
        _was_associated_since_grant(observer, current, interface, journal) for journal in journals
    ):
        return None
    return f"{resource} is settled on {interface} in term {current.term}, but never arrived"


def _was_associated_since_grant(
    observer: Observer, current: Address, interface: str, journal: list[AssociationChange]
) -> bool:
    """Return True if the journal has the IP on the interface at any time since the grant."""
    grant = observer.grants.get((current.allocation_id, current.term))
    locations = [(each.at, each.after.interface_id if each.after else "") for each in journal]
    earlier = [location for at, location in locations if grant is None or at <= grant.at]
    later = [location for at, location in locations if grant is not None and at > grant.at]
    taken_from = [
        ip_change.before.interface_id
        for ip_change in journal
        if is_external_change(observer, current, ip_change)
        and ip_change.before
        and observer.allowances.covers(Allowance.STALE_DESCRIPTION, observer.now - ip_change.at)
    ]
    return interface in [*earlier[-1:], *later, *taken_from]


def is_external_change(observer: Observer, current: Address, ip_change: AssociationChange) -> bool:
    """Return True for a manual change, an overdue call, or a call based on a replaced table."""
    late = ip_change.at - ip_change.requested_at > Limit.MOVE_DEADLINE.seconds
    # A new table reuses the terms of the old one, so the term alone does not identify the table.
    is_from_replaced_table = (
        ip_change.term > current.term
        or ip_change.requested_at < observer.replaced_at < ip_change.at
    )
    is_external = ip_change.term == MANUAL_CHANGE_TERM or late or is_from_replaced_table
    return is_external and ip_change.allocation_id == current.allocation_id


def check_reporting_holder_keeps_ip(observer: Observer, old: Address, after: Address) -> str | None:
    """Check that a holder with a recent claim loses its IP only by request or loss of quorum.

    A claim is recent if it is the holder's last stored report and is younger than the challenge
    timeout, allowing for the error of the arbiter's clock.
    """
    if old.holder in (None, after.holder) or is_requested_move(observer, old, after):
        return NOT_APPLICABLE
    received = observer.last_reports.get(old.holder or "")
    if received is None or not is_claim(received.report, old.resource):
        return NOT_APPLICABLE
    if only_claimant_has_quorum(observer, old, after):
        return NOT_APPLICABLE
    if observer.allowances.allows(
        Allowance.INSTANCE_STOPPING, old.holder in observer.stopping_instances
    ):
        return NOT_APPLICABLE
    silence = observer.now - received.at + observer.clock_error(received.at) + ROUNDING_SECONDS
    if silence >= observer.world.setup.challenge_timeout_ms / 1000:
        return None
    return f"{after.rule} took {old.resource} from {old.holder}, which claimed {silence:.2f} s ago"


def check_holder_timed_out_before_claim(
    observer: Observer, old: Address, after: Address
) -> str | None:
    """Check that, in a timeout failover (R070), the claim was sent after the holder timed out.

    EventBridge timestamps have a resolution of one second, so that much error is allowed. The
    timeout starts when the holder's last claim arrived. If the holder has since reported that the
    resource's state became unknown before then, it starts at that earlier time.
    """
    holder = observer.last_claims.get((old.holder or "", old.resource))
    claim = observer.last_reports.get(after.holder or "")
    if after.rule != "R070" or holder is None or claim is None:
        return NOT_APPLICABLE
    last, since = observer.last_reports[holder.report.instance_id], holder.at
    current = last.report.resources.get(old.resource)
    if current and current.state == "unknown":
        since = min(since, last.at - current.for_ms / 1000)
    report = claim.report
    sent_at = observer.sent_at[report.instance_id, report.incarnation, report.seq]
    silence = sent_at - since + observer.clock_error(since) + ROUNDING_SECONDS
    silence += observer.allowances.extra_seconds(Allowance.EVENT_TIMESTAMP)
    if silence >= observer.world.setup.challenge_timeout_ms / 1000:
        return None
    return f"R070 took {old.resource} from {old.holder} after only {silence:.2f} s without a claim"


def check_healthy_holder_keeps_ip(observer: Observer, old: Address, after: Address) -> str | None:
    """Check that a holder keeps its IP if it runs the resource and can report normally."""
    if old.holder in (None, after.holder) or is_requested_move(observer, old, after):
        return NOT_APPLICABLE
    holder = observer.node(old.holder or "")
    if only_claimant_has_quorum(observer, old, after):
        return NOT_APPLICABLE
    ledger, error_rates = observer.allowances, observer.world.error_rates
    disturbed_at = max(
        observer.disturbed_at.get(holder.instance_id, 0.0),
        observer.starts.get((holder.instance_id, old.resource), 0.0),
        error_rates.last_error_at,
        _get_unknown_state_time(observer, holder, old.resource),
    )
    # A node whose claim is being delayed may have become the holder through an earlier claim.
    is_unreachable = holder.is_disconnected or observer.world.region.is_delaying_claim(
        holder.instance_id
    )
    is_unreachable = is_unreachable or holder.agent is None or holder.agent.process.frozen
    if (
        ledger.covers(Allowance.RECENT_FAULT, observer.now - disturbed_at)
        or ledger.allows(Allowance.AWS_FAULT, error_rates.has_active_fault)
        or ledger.allows(Allowance.AGENT_STARTING, _lacks_pacemaker_view(holder))
        or ledger.allows(Allowance.NODE_UNREACHABLE, is_unreachable)
        or ledger.allows(
            Allowance.INSTANCE_STOPPING, holder.instance_id in observer.stopping_instances
        )
    ):
        return NOT_APPLICABLE
    if not is_running(holder, old.resource) or has_partial_group(holder):
        return None
    return f"{after.rule} took {old.resource} from {holder.key}, which is healthy and runs it"


def _get_unknown_state_time(observer: Observer, node: Node, resource: str) -> float:
    """Return when the node's last report arrived if it has the resource as unknown, or else 0.

    After `crm_mon` recovers, the arbiter sees "unknown" until the node's next report arrives.
    """
    received = observer.last_reports.get(node.instance_id)
    reported = received.report.resources.get(resource) if received else None
    return received.at if received and reported and reported.state == "unknown" else 0.0


def _lacks_pacemaker_view(node: Node) -> bool:
    """Return True if the agent has no view of Pacemaker to fall back on, as after a restart."""
    report = node.agent.last_report if node.agent else None
    return report is None or any(
        resource.state == "unknown" for resource in report.resources.values()
    )


def check_repaired_ip_had_drifted(observer: Observer, old: Address, after: Address) -> str | None:
    """Check that a repaired IP (R080) had drifted, unless a fault excuses the repair."""
    if may_repair_redundantly(observer):
        return NOT_APPLICABLE
    if after.rule != "R080":
        return None
    ip_changes = [
        change
        for change in observer.world.region.ec2.journal
        if change.allocation_id == old.allocation_id
    ]
    if not ip_changes or ip_changes[-1].term != old.term:
        return None
    # A node resumes from a freeze with what the metadata service showed before the freeze.
    granted_at, _ = observer.last_granted.get(old.allocation_id, (observer.now, None))
    was_frozen = observer.node(after.holder or "").frozen_at > granted_at
    if observer.allowances.allows(Allowance.REPAIR_AFTER_FREEZE, was_frozen):
        return NOT_APPLICABLE
    return f"R080 repaired {old.resource}, which had not moved since the call of term {old.term}"


def may_repair_redundantly(observer: Observer) -> bool:
    """Return True if a current or recent AWS fault excuses the repair of an IP that is in place."""
    ledger, error_rates = observer.allowances, observer.world.error_rates
    return ledger.covers(
        Allowance.REDUNDANT_REPAIR, observer.now - error_rates.last_error_at
    ) or ledger.allows(Allowance.AWS_FAULT, error_rates.has_active_fault)


def check_association_has_grant(observer: Observer, ip_change: AssociationChange) -> str | None:
    """Check that the arbiter associates an IP only with the holder of the call's term."""
    if ip_change.after is None:
        return NOT_APPLICABLE
    _, address = observer.world.region.ec2.addresses[ip_change.allocation_id]
    key = (ip_change.allocation_id, ip_change.term)
    is_from_replaced_table = (
        key in observer.old_grants and observer.old_grants[key].holder is not None
    )
    if observer.allowances.allows(
        Allowance.REPLACED_TABLE_CALL,
        is_from_replaced_table or observer.world.region.uses_replaced_table,
    ):
        return NOT_APPLICABLE
    grant = observer.grants.get(key)
    if grant is None or grant.holder is None:
        return f"{address.resource} was associated under term {ip_change.term}, without a grant"
    if observer.node(grant.holder).interface_id != ip_change.after.interface_id:
        return f"{address.resource} of term {ip_change.term} went to a node without the grant"
    return None


def check_call_meets_deadline(
    observer: Observer, invocation: Invocation, allocation_id: str
) -> str | None:
    """Check that AssociateAddress is called only if it can finish before the move's deadline.

    The time counts from when the invocation read the state, since a resumed move gets a new
    deadline.
    """
    address = invocation.address(allocation_id)
    if address is None or invocation.snapshot is None:
        return "an address was associated without having been read"
    elapsed = observer.now - invocation.snapshot_at - observer.clock_error(invocation.snapshot_at)
    allowed = Limit.MOVE_DEADLINE.seconds - Limit.EC2_CALL.seconds
    if elapsed <= allowed + observer.allowances.extra_seconds(Allowance.CALL_START):
        return None
    return f"EC2 was called for term {address.term} {elapsed:.1f} s after the state was read"


def check_holder_is_not_disassociated(
    observer: Observer, ip_change: AssociationChange
) -> str | None:
    """Check that the arbiter never disassociates a settled IP from its holder.

    If EC2 applies a call long after the client timed out, the same node may have become the holder
    again. The arbiter cannot prevent that. R080 repairs it, and the recovery checks verify the
    repair.
    """
    if (
        ip_change.after is not None
        or ip_change.before is None
        or ip_change.term == MANUAL_CHANGE_TERM
    ):
        return None
    if _is_late(observer, ip_change, Allowance.LATE_DISASSOCIATION):
        return NOT_APPLICABLE
    cluster_id, address = observer.world.region.ec2.addresses[ip_change.allocation_id]
    current = get_address_by_allocation(observer, cluster_id, ip_change.allocation_id)
    if current.holder is None or current.term == 0:
        return NOT_APPLICABLE
    owner = observer.world.region.ec2.instances[current.holder].node.interface_id
    if ip_change.before.interface_id == owner and current.phase is Phase.SETTLED:
        return f"{address.resource} was removed from the holder of term {current.term}"
    return None


def check_no_call_after_later_grant(observer: Observer, ip_change: AssociationChange) -> str | None:
    """Check that no call takes effect after a later move has finished, unless EC2 delayed it."""
    if ip_change.after is None or _is_late(observer, ip_change, Allowance.LATE_ASSOCIATION):
        return NOT_APPLICABLE
    cluster_id, address = observer.world.region.ec2.addresses[ip_change.allocation_id]
    current = get_address_by_allocation(observer, cluster_id, ip_change.allocation_id)
    if current.term <= ip_change.term or current.phase is Phase.MOVING:
        return None
    if observer.allowances.allows(
        Allowance.REPLACED_TABLE_CALL, observer.world.region.uses_replaced_table
    ):
        return NOT_APPLICABLE
    return f"{address.resource} moved in term {ip_change.term} after term {current.term} settled"


def _is_late(observer: Observer, ip_change: AssociationChange, allowance: Allowance) -> bool:
    """Return True if EC2 took longer than the allowance's limit to apply a call."""
    return observer.allowances.allows(
        allowance, ip_change.at - ip_change.requested_at > allowance.seconds
    )


def check_report_is_for_own_cluster(observer: Observer, report: NodeReport) -> str | None:
    """Check that the arbiter stores a report only for the cluster that its sender belongs to."""
    owner = observer.world.region.ec2.instances[report.instance_id].cluster_id
    if owner == report.cluster_id:
        return None
    return f"a report from {report.instance_id} was stored for another cluster"


def check_ip_stays_in_cluster(observer: Observer, ip_change: AssociationChange) -> str | None:
    """Check that an IP never moves to a node of another cluster."""
    if ip_change.after is None:
        return NOT_APPLICABLE
    ec2 = observer.world.region.ec2
    cluster_id, _ = ec2.addresses[ip_change.allocation_id]
    owners = {i.node.interface_id: i.cluster_id for i in ec2.instances.values()}
    ok = owners[ip_change.after.interface_id] == cluster_id
    return None if ok else f"{ip_change.allocation_id} went to another cluster's node"


def check_reconnecting_holder_keeps_ip(
    observer: Observer, before: ClusterState, old: Address, after: Address
) -> str | None:
    """Check that a holder does not time out while an arriving IP interrupts its access to AWS.

    A timeout is allowed in three cases. The holder had stopped reporting long before the move
    finished, for example because the move was retried. Or the holder reported after the move, so
    the outage has another cause. Or EC2 has not confirmed the move, so the arbiter cannot know
    about the interruption.
    """
    unsettled = old.phase is not Phase.SETTLED
    if after.rule != "R070" or old.holder in (None, after.holder) or unsettled:
        return NOT_APPLICABLE
    holder = observer.node(old.holder or "")
    held_addresses = [each for each in before.addresses.values() if each.holder == old.holder]
    last = max(
        (a for a in held_addresses if a.phase is Phase.SETTLED), key=lambda a: a.changed_at_ms
    )
    held_ms = after.changed_at_ms - last.changed_at_ms
    is_reconnecting = is_reconnecting_after_move(holder) and held_ms < 1000 * Limit.PATH_CUT.seconds
    if (
        not is_reconnecting
        or not _is_starting_or_running(holder, old.resource)
        or _has_claimant_waited_too_long(observer, after)
    ):
        return None
    received = observer.last_reports.get(holder.instance_id)
    granted_at, _ = observer.last_granted.get(last.allocation_id, (0.0, None))
    window_start = observer.now - held_ms / 1000 - Limit.MOVE_DEADLINE.seconds
    window_start += Allowance.EVENT_TIMESTAMP.seconds
    if (
        received is None
        or not window_start <= received.at <= granted_at + Limit.REPORT_DURING_MOVE.seconds
    ):
        return None
    timing = f"{held_ms} ms after {last.resource} arrived"
    return f"R070 took {old.resource} from {holder.key}, {timing}"


def _is_starting_or_running(node: Node, resource: str) -> bool:
    """Return True if a node is up and starts or runs the resource, even without access to AWS."""
    local_state, up = node.peer.resources[resource], node.powered and node.peer.stack == "up"
    runs = not local_state.failed and (local_state.busy or local_state.role == "Started")
    return up and runs and node.agent is not None and not node.is_frozen


def _has_claimant_waited_too_long(observer: Observer, after: Address) -> bool:
    claim = observer.last_reports.get(after.holder or "")
    state = claim.report.resources[after.resource] if claim else None
    if state is None or state.state != "starting":
        return False
    allowance = Allowance.NEW_ACTIVE_NODE
    return observer.allowances.allows(allowance, state.for_ms >= 1000 * allowance.seconds)


# Additional invariants for overlay IPs. All other checks apply to overlay IPs as well.
#
# Each route table needs its own call, so each route change is checked like an association.
# All tables together determine where the IP is.


def check_route_is_declared(observer: Observer, cluster_id: str, change: RouteChange) -> str | None:
    """Check that a route is changed only for the cluster that its table's tags declare."""
    owner = observer.world.region.routes.owner(change.table_id, change.destination)
    if cluster_id and owner == cluster_id:
        return None
    route = f"{change.destination} in {change.table_id}"
    return f"{cluster_id} changed {route}, which is declared for {owner or 'no cluster'}"


def check_repaired_route_had_drifted(
    observer: Observer, old: Address, after: Address
) -> str | None:
    """Check that a repaired route had drifted, unless an AWS fault excuses the repair."""
    is_repair = (old.phase, after.phase) == (Phase.SETTLED, Phase.MOVING)
    if old.private_ip_index is not None or old.holder is None or may_repair_redundantly(observer):
        return NOT_APPLICABLE
    if not is_repair:
        return None
    ec2 = observer.world.region.ec2
    changed_at = [change.at for change in ec2.journal if change.allocation_id == old.allocation_id]
    # EC2 is eventually consistent, so it may still describe the route from before a change.
    may_be_stale = observer.now - changed_at[-1] < 2 * observer.allowances.extra_seconds(
        Allowance.STALE_DESCRIPTION
    )
    location, holder = ec2.locate(old.allocation_id), observer.node(old.holder)
    has_drifted = location is None or location.interface_id != holder.interface_id
    if may_be_stale:
        return NOT_APPLICABLE
    if has_drifted:
        return None
    return f"{old.resource} was repaired although all its routes pointed to {holder.key}"
