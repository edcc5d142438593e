"""The invariants of the design, one predicate each, with its sentence.

A predicate returns None, or what is wrong. It is judged by the modelled EC2's journal and the
model's truth: true time, what nodes really run, which reports really arrived.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from eip_contract.report import NodeReport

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
    "pause",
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
"""Faults that touch no node's reports; weather is judged apart."""

BY_HAND = -2
NEVER = -1e9


def check_terms_increase(
    observer: Observer, cluster_id: str, old: Address, after: Address
) -> str | None:
    """Terms only grow, and each stands for one grant."""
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
    """A grant is settled only after EC2 had the address on its holder's interface.

    Or until a hand or a call that landed after its time took it away, so shortly before that EC2's
    descriptions still said so. Of an overlay address that is true of each of its tables.
    """
    now, region = get_address(observer, cluster_id, resource), observer.world.region
    if now.holder is None:
        return None
    interface = observer.node(now.holder).interface_id
    whole = [
        ip_change
        for ip_change in region.ec2.journal
        if ip_change.allocation_id == now.allocation_id
    ]
    journals = region.routes.journals(now.allocation_id) or [whole]
    if all(_was_put(observer, now, interface, journal) for journal in journals):
        return None
    return f"{resource} is settled on {interface} by term {now.term}, where EC2 never had it"


def _was_put(
    observer: Observer, now: Address, interface: str, journal: list[AssociationChange]
) -> bool:
    """Whether these changes had it there since the grant in force."""
    grant = observer.grants.get((now.allocation_id, now.term))
    was_at = [(each.at, each.after.interface_id if each.after else "") for each in journal]
    earlier = [where for at, where in was_at if grant is None or at <= grant.at]
    later = [where for at, where in was_at if grant is not None and at > grant.at]
    taken_from = [
        ip_change.before.interface_id
        for ip_change in journal
        if is_external_change(observer, now, ip_change)
        and ip_change.before
        and observer.allowances.covers(Allowance.STALE_DESCRIPTION, observer.now - ip_change.at)
    ]
    return interface in [*earlier[-1:], *later, *taken_from]


def is_external_change(observer: Observer, now: Address, ip_change: AssociationChange) -> bool:
    """Whether a hand moved it, a call that landed after its time, or one of a table before."""
    late = ip_change.at - ip_change.requested_at > Limit.MOVE_DEADLINE.seconds
    # Two tables count their terms alike, so the term alone does not tell them apart.
    of_old = (
        ip_change.term > now.term or ip_change.requested_at < observer.replaced_at < ip_change.at
    )
    unforeseen = ip_change.term == MANUAL_CHANGE_TERM or late or of_old
    return unforeseen and ip_change.allocation_id == now.allocation_id


def check_reporting_holder_keeps_ip(observer: Observer, old: Address, after: Address) -> str | None:
    """An address never leaves a holder that keeps answering, orders and quorum apart.

    "Keeps answering" is what the store took in: its last report claims and is younger than the
    answer time, in true time less what the arbiter's clock was set meanwhile.
    """
    if old.holder in (None, after.holder) or is_requested_move(observer, old, after):
        return None
    heard = observer.last_reports.get(old.holder or "")
    if heard is None or not is_claim(heard.report, old.resource):
        return None
    if only_claimant_has_quorum(observer, old, after):
        return None
    if observer.allowances.allows(
        Allowance.INSTANCE_STOPPING, old.holder in observer.stopping_instances
    ):
        return None
    silence = observer.now - heard.at + observer.clock_error(heard.at) + ROUNDING_SECONDS
    if silence >= observer.world.setup.challenge_timeout_ms / 1000:
        return None
    return f"{after.rule} took {old.resource} off {old.holder}, which claimed {silence:.2f} s ago"


def check_holder_timed_out_before_claim(
    observer: Observer, old: Address, after: Address
) -> str | None:
    """By R070 only: the holder had been silent for long enough when the claim was sent.

    EventBridge's stamp has whole seconds, which is the error that a claim is given. A holder's
    claim counts from when it came in, unless it has said since for how long it cannot tell.
    """
    holder = observer.last_claims.get((old.holder or "", old.resource))
    claim = observer.last_reports.get(after.holder or "")
    if after.rule != "R070" or holder is None or claim is None:
        return None
    last, since = observer.last_reports[holder.report.instance_id], holder.at
    now = last.report.resources.get(old.resource)
    if now and now.state == "unknown":
        since = min(since, last.at - now.for_ms / 1000)
    report = claim.report
    sent_at = observer.sent_at[report.instance_id, report.incarnation, report.seq]
    silence = sent_at - since + observer.clock_error(since) + ROUNDING_SECONDS
    silence += observer.allowances.extra_seconds(Allowance.EVENT_TIMESTAMP)
    if silence >= observer.world.setup.challenge_timeout_ms / 1000:
        return None
    return f"R070 took {old.resource} off {old.holder}, which claimed {-silence:.2f} s after it"


def check_healthy_holder_keeps_ip(observer: Observer, old: Address, after: Address) -> str | None:
    """A holder that runs the resource and whose reports nothing disturbed keeps its address."""
    if old.holder in (None, after.holder) or is_requested_move(observer, old, after):
        return None
    holder = observer.node(old.holder or "")
    serves = is_running(holder, old.resource) and not has_partial_group(holder)
    if not serves or only_claimant_has_quorum(observer, old, after):
        return None
    if holder.cluster.configuration.unhealthy[holder.name] > 0:
        return None
    ledger, error_rates = observer.allowances, observer.world.error_rates
    disturbed_at = max(
        observer.disturbed_at.get(holder.instance_id, 0.0),
        observer.starts.get((holder.instance_id, old.resource), 0.0),
        error_rates.last_error_at,
        _get_unknown_state_time(observer, holder, old.resource),
    )
    # One whose claim is kept back may have got the address since, by what it said before.
    unheard = holder.is_disconnected or observer.world.region.is_delaying_claim(holder.instance_id)
    unheard = unheard or holder.agent is None or holder.agent.process.frozen
    if (
        ledger.covers(Allowance.RECENT_FAULT, observer.now - disturbed_at)
        or ledger.allows(Allowance.AWS_FAULT, error_rates.has_active_fault)
        or ledger.allows(Allowance.AGENT_STARTING, _has_yet_to_look(holder))
        or ledger.allows(Allowance.NODE_UNREACHABLE, unheard)
        or ledger.allows(
            Allowance.INSTANCE_STOPPING, holder.instance_id in observer.stopping_instances
        )
    ):
        return None
    return f"{after.rule} took {old.resource} off {holder.key}, which runs it undisturbed"


def _get_unknown_state_time(observer: Observer, node: Node, resource: str) -> float:
    """Return when the node's last report arrived if it has the resource as unknown, or else 0.

    After `crm_mon` recovers, the arbiter sees "unknown" until the node's next report arrives.
    """
    received = observer.last_reports.get(node.instance_id)
    reported = received.report.resources.get(resource) if received else None
    return received.at if received and reported and reported.state == "unknown" else 0.0


def _has_yet_to_look(node: Node) -> bool:
    """Whether an agent has just started, and has no view yet that could stand for one it misses."""
    report = node.agent.last_report if node.agent else None
    return report is None or any(it.state == "unknown" for it in report.resources.values())


def check_repaired_ip_had_drifted(observer: Observer, old: Address, after: Address) -> str | None:
    """What is put right was wrong: not where the grant's own call put it, bad weather apart."""
    if after.rule != "R080":
        return None
    ip_changes = [
        x for x in observer.world.region.ec2.journal if x.allocation_id == old.allocation_id
    ]
    if not ip_changes or ip_changes[-1].term != old.term or may_repair_redundantly(observer):
        return None
    # A node resumes from a freeze with what the metadata service showed before the freeze.
    granted_at, _ = observer.last_granted.get(old.allocation_id, (observer.now, None))
    was_frozen = observer.node(after.holder or "").frozen_at > granted_at
    if observer.allowances.allows(Allowance.REPAIR_AFTER_FREEZE, was_frozen):
        return None
    return f"R080 put {old.resource} right, which lay where term {old.term} put it"


def may_repair_redundantly(observer: Observer) -> bool:
    """Return True if a current or recent AWS fault excuses the repair of an IP that is in place."""
    ledger, error_rates = observer.allowances, observer.world.error_rates
    return ledger.covers(
        Allowance.REDUNDANT_REPAIR, observer.now - error_rates.last_error_at
    ) or ledger.allows(Allowance.AWS_FAULT, error_rates.has_active_fault)


def check_association_has_grant(observer: Observer, ip_change: AssociationChange) -> str | None:
    """EC2 has an address only where some grant put it."""
    if ip_change.after is None:
        return None
    _, address = observer.world.region.ec2.addresses[ip_change.allocation_id]
    key = (ip_change.allocation_id, ip_change.term)
    of_old = key in observer.old_grants and observer.old_grants[key].holder is not None
    if observer.allowances.allows(
        Allowance.REPLACED_TABLE_CALL, of_old or observer.world.region.uses_replaced_table
    ):
        return None
    grant = observer.grants.get(key)
    if grant is None or grant.holder is None:
        return f"{address.resource} was associated under term {ip_change.term}, which is no grant"
    if observer.node(grant.holder).interface_id != ip_change.after.interface_id:
        return f"{address.resource} of term {ip_change.term} landed on another node's interface"
    return None


def check_no_grant_while_paused(
    observer: Observer, before: ClusterState, old: Address, after: Address
) -> str | None:
    """Nothing is granted while an operator has the cluster paused, orders excepted."""
    since = observer.paused_from.get(before.cluster_id)
    if since is None or is_requested_move(observer, old, after):
        return None
    return f"{after.rule} granted {after.resource}, paused {observer.now - since:.1f} s ago"


def check_call_meets_deadline(
    observer: Observer, invocation: Invocation, allocation_id: str
) -> str | None:
    """AssociateAddress is called only while the deadline of what was read covers the call.

    A resumed move has a new deadline from when it was read.
    """
    known = invocation.address(allocation_id)
    if known is None or invocation.snapshot is None:
        return "an address was associated without having been read"
    late = observer.now - invocation.snapshot_at - observer.clock_error(invocation.snapshot_at)
    allowed = Limit.MOVE_DEADLINE.seconds - Limit.EC2_CALL.seconds
    if late <= allowed + observer.allowances.extra_seconds(Allowance.CALL_START):
        return None
    return f"term {known.term} was put to EC2 {late:.1f} s after it was read"


def check_holder_is_not_disassociated(
    observer: Observer, ip_change: AssociationChange
) -> str | None:
    """Only the association that a move leaves behind is ever removed.

    A call that EC2 carries out long after its client gave up may find that association granted
    again; nothing can prevent that, and R080 puts it right, which I6 judges.
    """
    if ip_change.after is not None or ip_change.before is None or ip_change.term == BY_HAND:
        return None
    if _is_late(observer, ip_change, Allowance.LATE_DISASSOCIATION):
        return None
    cluster_id, address = observer.world.region.ec2.addresses[ip_change.allocation_id]
    now = get_address_by_allocation(observer, cluster_id, ip_change.allocation_id)
    if now.holder is None or now.term == 0:
        return None
    owner = observer.world.region.ec2.instances[now.holder].node.interface_id
    if ip_change.before.interface_id == owner and now.phase is Phase.SETTLED:
        return f"{address.resource} was taken off its holder of term {now.term}"
    return None


def check_no_call_after_later_grant(observer: Observer, ip_change: AssociationChange) -> str | None:
    """A call never lands after a later grant was settled, unless EC2 itself was late with it."""
    if ip_change.after is None or _is_late(observer, ip_change, Allowance.LATE_ASSOCIATION):
        return None
    cluster_id, address = observer.world.region.ec2.addresses[ip_change.allocation_id]
    now = get_address_by_allocation(observer, cluster_id, ip_change.allocation_id)
    if now.term <= ip_change.term or now.phase is Phase.MOVING:
        return None
    if observer.allowances.allows(
        Allowance.REPLACED_TABLE_CALL, observer.world.region.uses_replaced_table
    ):
        return None
    return (
        f"{address.resource} was moved by term {ip_change.term} after term {now.term} was settled"
    )


def _is_late(observer: Observer, ip_change: AssociationChange, allowance: Allowance) -> bool:
    """Return True if EC2 took longer than the allowance's limit to apply a call."""
    return observer.allowances.allows(
        allowance, ip_change.at - ip_change.requested_at > allowance.seconds
    )


def check_report_is_for_own_cluster(observer: Observer, report: NodeReport) -> str | None:
    """A node speaks for its own cluster only."""
    owner = observer.world.region.ec2.instances[report.instance_id].cluster_id
    return None if owner == report.cluster_id else f"{report.instance_id} spoke for another cluster"


def check_ip_stays_in_cluster(observer: Observer, ip_change: AssociationChange) -> str | None:
    """An address is never put on another cluster's node."""
    if ip_change.after is None:
        return None
    ec2 = observer.world.region.ec2
    cluster_id, _ = ec2.addresses[ip_change.allocation_id]
    owners = {i.node.interface_id: i.cluster_id for i in ec2.instances.values()}
    ok = owners[ip_change.after.interface_id] == cluster_id
    return None if ok else f"{ip_change.allocation_id} went to another cluster's node"


def check_reconnecting_holder_keeps_ip(
    observer: Observer, before: ClusterState, old: Address, after: Address
) -> str | None:
    """A holder is not taken for dead while a move to it, of any address, has cut its way to AWS.

    One that had long been silent when that move was settled, as by a second try, may be; so may one
    that spoke since, and was made mute by something else. Nor is it known that a move which EC2 has
    not answered has cut anything.
    """
    unsettled = old.phase is not Phase.SETTLED
    if after.rule != "R070" or old.holder in (None, after.holder) or unsettled:
        return None
    holder = observer.node(old.holder or "")
    there = [each for each in before.addresses.values() if each.holder == old.holder]
    last = max((a for a in there if a.phase is Phase.SETTLED), key=lambda a: a.changed_at_ms)
    held_ms = after.changed_at_ms - last.changed_at_ms
    mute = is_reconnecting_after_move(holder) and held_ms < 1000 * Limit.PATH_CUT.seconds
    if not mute or not _lives_with(holder, old.resource) or _has_long_waited(observer, after):
        return None
    heard = observer.last_reports.get(holder.instance_id)
    granted_at, _ = observer.last_granted.get(last.allocation_id, (0.0, None))
    long_ago = observer.now - held_ms / 1000 - Limit.MOVE_DEADLINE.seconds
    long_ago += Allowance.EVENT_TIMESTAMP.seconds
    if heard is None or not long_ago <= heard.at <= granted_at + Limit.REPORT_DURING_MOVE.seconds:
        return None
    what = f"{held_ms} ms after {last.resource} came there"
    return f"R070 took {old.resource} off {holder.key}, {what}"


def _lives_with(node: Node, resource: str) -> bool:
    """Whether all is well with a node that starts or runs this, but for its way."""
    here, up = node.peer.resources[resource], node.powered and node.peer.stack == "up"
    runs = not here.failed and (here.busy or here.role == "Started")
    return up and runs and node.agent is not None and not node.is_frozen


def _has_long_waited(observer: Observer, after: Address) -> bool:
    claim = observer.last_reports.get(after.holder or "")
    state = claim.report.resources[after.resource] if claim else None
    if state is None or state.state != "starting":
        return False
    allowance = Allowance.NEW_ACTIVE_NODE
    return observer.allowances.allows(allowance, state.for_ms >= 1000 * allowance.seconds)


# The invariants that only overlay addresses have; `safety` and `service` judge them as well.
#
# Each route table needs its own call, so each route change is checked like an association.
# All tables together determine where the IP is.


def check_route_is_declared(observer: Observer, cluster_id: str, change: RouteChange) -> str | None:
    """A route changes only where its table's tags declare it for the cluster of the grant."""
    owner = observer.world.region.routes.owner(change.table_id, change.destination)
    if cluster_id and owner == cluster_id:
        return None
    said = f"is declared for {owner}" if owner else "is declared for nobody"
    return f"{cluster_id} changed {change.destination} of {change.table_id}, which {said}"


def check_repaired_route_had_drifted(
    observer: Observer, old: Address, after: Address
) -> str | None:
    """Check that a repaired route had drifted, unless an AWS fault excuses the repair."""
    is_again = (old.phase, after.phase) == (Phase.SETTLED, Phase.MOVING)
    if old.private_ip_index is not None or not is_again or old.holder is None:
        return None
    ec2 = observer.world.region.ec2
    changed_at = [x.at for x in ec2.journal if x.allocation_id == old.allocation_id]
    # What EC2 tells may be from before a change.
    seen_late = observer.now - changed_at[-1] < 2 * observer.allowances.extra_seconds(
        Allowance.STALE_DESCRIPTION
    )
    where, holder = ec2.locate(old.allocation_id), observer.node(old.holder)
    is_away = where is None or where.interface_id != holder.interface_id
    if is_away or seen_late or may_repair_redundantly(observer):
        return None
    return f"{old.resource} was moved back to {holder.key}, where all its tables led"
