"""The invariants of the design, one predicate each, with its sentence.

A predicate returns None, or what is wrong. It is judged by the modelled EC2's journal and the
model's truth: true time, what nodes really run, which reports really arrived.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from eip_contract.report import NodeReport

from tests.simulation.ec2 import MEDDLED, Landing
from tests.simulation.product import Address, ClusterState, Phase
from tests.simulation.truth import (
    address_of,
    by_allocation,
    claims,
    is_half,
    is_sent,
    only_claimant_has_quorum,
    runs,
)
from tools.lab.limits import ROUNDING_SECONDS, Allowance, Limit

if TYPE_CHECKING:
    from tests.simulation.invocation import Invocation
    from tests.simulation.node import Node
    from tests.simulation.watch import Watch

LEAVES_REPORTS_ALONE = (
    "partition",
    "partition_one_way",
    "partition_flapping",
    "order",
    "switchover",
    "pause",
    "stale_cancel",
    "disable",
    "drift",
    "node_clock",
    "claim_kept_back",
    "crm_mon",
    "unread_in_a_cut",
    "crm_resource",
    "corosync_tools",
    "quorumtool",
    "two_orders",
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
    "long_cut",
    "muted_survivor",
    "route_by_hand",
    "table_refused",
    "stranger_boots",
)
"""Faults that touch no node's reports; weather is judged apart."""

BY_HAND = -2
NEVER = -1e9


def i1_terms(watch: Watch, cluster_id: str, old: Address, after: Address) -> str | None:
    """Terms only grow, and each stands for one grant."""
    if after.term < old.term:
        return f"{cluster_id} {after.resource}: term {old.term} went back to {after.term}"
    if after.term == old.term and after.holder not in (old.holder, None):
        return f"{cluster_id} {after.resource}: term {after.term} was granted twice"
    if after.term > old.term and (after.allocation_id, after.term) in watch.grants:
        return f"{cluster_id} {after.resource}: term {after.term} was granted before"
    return None


def i1_settled_where_it_was_put(watch: Watch, cluster_id: str, resource: str) -> str | None:
    """A grant is settled only after EC2 had the address on its holder's interface.

    Or until a hand or a call that landed after its time took it away, so shortly before that EC2's
    descriptions still said so. Of an overlay address that is true of each of its tables.
    """
    now, region = address_of(watch, cluster_id, resource), watch.world.region
    if now.holder is None:
        return None
    interface = watch.node(now.holder).interface_id
    whole = [
        landing for landing in region.ec2.journal if landing.allocation_id == now.allocation_id
    ]
    journals = region.routes.journals(now.allocation_id) or [whole]
    if all(_was_put(watch, now, interface, journal) for journal in journals):
        return None
    return f"{resource} is settled on {interface} by term {now.term}, where EC2 never had it"


def _was_put(watch: Watch, now: Address, interface: str, journal: list[Landing]) -> bool:
    """Whether these changes had it there since the grant in force."""
    grant = watch.grants.get((now.allocation_id, now.term))
    was_at = [(each.at, each.after.interface_id if each.after else "") for each in journal]
    earlier = [where for at, where in was_at if grant is None or at <= grant.at]
    later = [where for at, where in was_at if grant is not None and at > grant.at]
    taken_from = [
        landing.before.interface_id
        for landing in journal
        if is_unforeseen(watch, now, landing)
        and landing.before
        and watch.allowances.covers(Allowance.STALE_DESCRIPTION, watch.now - landing.at)
    ]
    return interface in [*earlier[-1:], *later, *taken_from]


def is_unforeseen(watch: Watch, now: Address, landing: Landing) -> bool:
    """Whether a hand moved it, a call that landed after its time, or one of a table before."""
    late = landing.at - landing.asked_at > Limit.MOVE_DEADLINE.seconds
    # Two tables count their terms alike, so the term alone does not tell them apart.
    of_old = landing.term > now.term or landing.asked_at < watch.replaced_at < landing.at
    unforeseen = landing.term == MEDDLED or late or of_old
    return unforeseen and landing.allocation_id == now.allocation_id


def i2_answering_holder(watch: Watch, old: Address, after: Address) -> str | None:
    """An address never leaves a holder that keeps answering, orders and quorum apart.

    "Keeps answering" is what the store took in: its last report claims and is younger than the
    answer time, in true time less what the arbiter's clock was set meanwhile.
    """
    if old.holder in (None, after.holder) or is_sent(watch, old, after):
        return None
    heard = watch.heard.get(old.holder or "")
    if heard is None or not claims(heard.report, old.resource):
        return None
    if only_claimant_has_quorum(watch, old, after):
        return None
    if watch.allowances.allows(Allowance.INSTANCE_STOPPING, old.holder in watch.told_going):
        return None
    silence = watch.now - heard.at + watch.clock_error(heard.at) + ROUNDING_SECONDS
    if silence >= watch.world.setup.challenge_timeout_ms / 1000:
        return None
    return f"{after.rule} took {old.resource} off {old.holder}, which claimed {silence:.2f} s ago"


def i2_silent_when_claimed(watch: Watch, old: Address, after: Address) -> str | None:
    """By R070 only: the holder had been silent for long enough when the claim was sent.

    EventBridge's stamp has whole seconds, which is the error that a claim is given. A holder's
    claim counts from when it came in, unless it has said since for how long it cannot tell.
    """
    holder = watch.claimed.get((old.holder or "", old.resource))
    claim = watch.heard.get(after.holder or "")
    if after.rule != "R070" or holder is None or claim is None:
        return None
    last, since = watch.heard[holder.report.instance_id], holder.at
    now = last.report.resources.get(old.resource)
    if now and now.state == "unknown":
        since = min(since, last.at - now.for_ms / 1000)
    report = claim.report
    sent_at = watch.sent[report.instance_id, report.incarnation, report.seq]
    silence = sent_at - since + watch.clock_error(since) + ROUNDING_SECONDS
    silence += watch.allowances.extra_seconds(Allowance.EVENT_TIMESTAMP)
    if silence >= watch.world.setup.challenge_timeout_ms / 1000:
        return None
    return f"R070 took {old.resource} off {old.holder}, which claimed {-silence:.2f} s after it"


def i2_undisturbed_holder(watch: Watch, old: Address, after: Address) -> str | None:
    """A holder that runs the resource and whose reports nothing disturbed keeps its address."""
    if old.holder in (None, after.holder) or is_sent(watch, old, after):
        return None
    holder = watch.node(old.holder or "")
    serves = runs(holder, old.resource) and not is_half(holder)
    if not serves or only_claimant_has_quorum(watch, old, after):
        return None
    if holder.cluster.configuration.red[holder.name] > 0:
        return None
    ledger, weather = watch.allowances, watch.world.weather
    disturbed_at = max(
        watch.disturbed.get(holder.instance_id, 0.0),
        watch.starts.get((holder.instance_id, old.resource), 0.0),
        weather.struck_at,
        _get_unknown_state_time(watch, holder, old.resource),
    )
    # One whose claim is kept back may have got the address since, by what it said before.
    unheard = holder.aws_cut or watch.world.region.keeps_back(holder.instance_id)
    unheard = unheard or holder.agent is None or holder.agent.process.frozen
    if (
        ledger.covers(Allowance.RECENT_FAULT, watch.now - disturbed_at)
        or ledger.allows(Allowance.AWS_FAULT, weather.is_bad)
        or ledger.allows(Allowance.AGENT_STARTING, _has_yet_to_look(holder))
        or ledger.allows(Allowance.NODE_UNREACHABLE, unheard)
        or ledger.allows(Allowance.INSTANCE_STOPPING, holder.instance_id in watch.told_going)
    ):
        return None
    return f"{after.rule} took {old.resource} off {holder.key}, which runs it undisturbed"


def _get_unknown_state_time(watch: Watch, node: Node, resource: str) -> float:
    """Return when the node's last report arrived if it has the resource as unknown, or else 0.

    After `crm_mon` recovers, the arbiter sees "unknown" until the node's next report arrives.
    """
    received = watch.heard.get(node.instance_id)
    reported = received.report.resources.get(resource) if received else None
    return received.at if received and reported and reported.state == "unknown" else 0.0


def _has_yet_to_look(node: Node) -> bool:
    """Whether an agent has just started, and has no view yet that could stand for one it misses."""
    report = node.agent.last_report if node.agent else None
    return report is None or any(it.state == "unknown" for it in report.resources.values())


def drift_is_real(watch: Watch, old: Address, after: Address) -> str | None:
    """What is put right was wrong: not where the grant's own call put it, bad weather apart."""
    if after.rule != "R080":
        return None
    landings = [x for x in watch.world.region.ec2.journal if x.allocation_id == old.allocation_id]
    if not landings or landings[-1].term != old.term or may_repair_redundantly(watch):
        return None
    # A node resumes from a freeze with what the metadata service showed before the freeze.
    granted_at, _ = watch.last_granted.get(old.allocation_id, (watch.now, None))
    was_frozen = watch.node(after.holder or "").frozen_at > granted_at
    if watch.allowances.allows(Allowance.REPAIR_AFTER_FREEZE, was_frozen):
        return None
    return f"R080 put {old.resource} right, which lay where term {old.term} put it"


def may_repair_redundantly(watch: Watch) -> bool:
    """Return True if a current or recent AWS fault excuses the repair of an IP that is in place."""
    ledger, weather = watch.allowances, watch.world.weather
    return ledger.covers(
        Allowance.REDUNDANT_REPAIR, watch.now - weather.struck_at
    ) or ledger.allows(Allowance.AWS_FAULT, weather.is_bad)


def i3_landed_by_grant(watch: Watch, landing: Landing) -> str | None:
    """EC2 has an address only where some grant put it."""
    if landing.after is None:
        return None
    _, address = watch.world.region.ec2.addresses[landing.allocation_id]
    key = (landing.allocation_id, landing.term)
    of_old = key in watch.old_grants and watch.old_grants[key].holder is not None
    if watch.allowances.allows(
        Allowance.REPLACED_TABLE_CALL, of_old or watch.world.region.is_of_old
    ):
        return None
    grant = watch.grants.get(key)
    if grant is None or grant.holder is None:
        return f"{address.resource} was associated under term {landing.term}, which is no grant"
    if watch.node(grant.holder).interface_id != landing.after.interface_id:
        return f"{address.resource} of term {landing.term} landed on another node's interface"
    return None


def i4_paused(watch: Watch, before: ClusterState, old: Address, after: Address) -> str | None:
    """Nothing is granted while an operator has the cluster paused, orders excepted."""
    since = watch.paused_from.get(before.cluster_id)
    if since is None or is_sent(watch, old, after):
        return None
    return f"{after.rule} granted {after.resource}, paused {watch.now - since:.1f} s ago"


def move_in_time(watch: Watch, invocation: Invocation, allocation_id: str) -> str | None:
    """AssociateAddress is called only while the deadline of what was read covers the call.

    A resumed move has a new deadline from when it was read.
    """
    known = invocation.address(allocation_id)
    if known is None or invocation.snapshot is None:
        return "an address was associated without having been read"
    late = watch.now - invocation.snapshot_at - watch.clock_error(invocation.snapshot_at)
    allowed = Limit.MOVE_DEADLINE.seconds - Limit.EC2_CALL.seconds
    if late <= allowed + watch.allowances.extra_seconds(Allowance.CALL_START):
        return None
    return f"term {known.term} was put to EC2 {late:.1f} s after it was read"


def removed_by_record_only(watch: Watch, landing: Landing) -> str | None:
    """Only the association that a move leaves behind is ever removed.

    A call that EC2 carries out long after its client gave up may find that association granted
    again; nothing can prevent that, and R080 puts it right, which I6 judges.
    """
    if landing.after is not None or landing.before is None or landing.term == BY_HAND:
        return None
    if _is_late(watch, landing, Allowance.LATE_DISASSOCIATION):
        return None
    cluster_id, address = watch.world.region.ec2.addresses[landing.allocation_id]
    now = by_allocation(watch, cluster_id, landing.allocation_id)
    if now.holder is None or now.term == 0:
        return None
    owner = watch.world.region.ec2.instances[now.holder].node.interface_id
    if landing.before.interface_id == owner and now.phase is Phase.SETTLED:
        return f"{address.resource} was taken off its holder of term {now.term}"
    return None


def not_overtaken(watch: Watch, landing: Landing) -> str | None:
    """A call never lands after a later grant was settled, unless EC2 itself was late with it."""
    if landing.after is None or _is_late(watch, landing, Allowance.LATE_ASSOCIATION):
        return None
    cluster_id, address = watch.world.region.ec2.addresses[landing.allocation_id]
    now = by_allocation(watch, cluster_id, landing.allocation_id)
    if now.term <= landing.term or now.phase is Phase.MOVING:
        return None
    if watch.allowances.allows(Allowance.REPLACED_TABLE_CALL, watch.world.region.is_of_old):
        return None
    return f"{address.resource} was moved by term {landing.term} after term {now.term} was settled"


def _is_late(watch: Watch, landing: Landing, allowance: Allowance) -> bool:
    """Return True if EC2 took longer than the allowance's limit to apply a call."""
    return watch.allowances.allows(allowance, landing.at - landing.asked_at > allowance.seconds)


def i8_own_cluster(watch: Watch, report: NodeReport) -> str | None:
    """A node speaks for its own cluster only."""
    owner = watch.world.region.ec2.instances[report.instance_id].cluster_id
    return None if owner == report.cluster_id else f"{report.instance_id} spoke for another cluster"


def i8_own_address(watch: Watch, landing: Landing) -> str | None:
    """An address is never put on another cluster's node."""
    if landing.after is None:
        return None
    ec2 = watch.world.region.ec2
    cluster_id, _ = ec2.addresses[landing.allocation_id]
    owners = {i.node.interface_id: i.cluster_id for i in ec2.instances.values()}
    ok = owners[landing.after.interface_id] == cluster_id
    return None if ok else f"{landing.allocation_id} went to another cluster's node"
