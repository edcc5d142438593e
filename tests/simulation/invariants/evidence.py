"""What a grant rests on: words that are newest, fresh and true. Predicates."""

from __future__ import annotations

from typing import TYPE_CHECKING

from eip_contract.report import NodeReport

from tests.simulation.invariants import availability, queries
from tests.simulation.invariants.queries import has_partial_group, is_claim
from tests.simulation.model.clock import EPOCH_SECONDS
from tests.simulation.product import Address
from tools.lab.limits import ROUNDING_SECONDS, Allowance, Limit

if TYPE_CHECKING:
    from tests.simulation.invariants.observer import Observer


def _fresh_seconds(report: NodeReport) -> float:
    """Return how long a report counts as a claim after it arrived.

    The agent announces its own report interval. The interval is capped here, so that an agent
    cannot loosen the check by announcing a longer one.
    """
    interval = min(report.next_report_within_ms / 1000, Limit.HEARTBEAT.seconds)
    return 2 * interval + Limit.CLAIM_MARGIN.seconds + ROUNDING_SECONDS


def check_grant_has_fresh_claim(observer: Observer, after: Address) -> str | None:
    """No grant without a fresh claim of its holder, not even by an order."""
    heard = observer.last_reports.get(after.holder or "")
    if heard is None or not is_claim(heard.report, after.resource):
        return f"{after.rule} gave {after.resource} to {after.holder}, which does not claim it"
    # A commit may be slow as well: what counts is when it was decided.
    decided_at = after.changed_at_ms / 1000 - EPOCH_SECONDS - observer.world.region.clock_error()
    age = decided_at - heard.at - observer.clock_error(heard.at)
    if age <= _fresh_seconds(heard.report):
        return None
    return f"{after.rule} gave {after.resource} by a claim that was {age:.1f} s old"


def check_claim_follows_last_grant(observer: Observer, old: Address, after: Address) -> str | None:
    """A claim that does not even await the address is from after the grant that it overturns."""
    heard = observer.last_reports.get(after.holder or "")
    if old.holder is None or heard is None:
        return None
    if after.holder == old.holder or after.resource in heard.report.awaiting:
        return None
    report = heard.report
    sent_at = observer.sent_at[report.instance_id, report.incarnation, report.seq]
    in_force = [g for g in observer.grants.values() if g.after.allocation_id == old.allocation_id]
    if in_force and sent_at < in_force[-1].at:
        return f"{after.rule} gave {after.resource} back by a report from before the last grant"
    return None


def check_holder_really_released(observer: Observer, old: Address, after: Address) -> str | None:
    """A holder gave up only if its copy did not run unharmed when it said so."""
    heard = observer.last_reports.get(old.holder or "")
    if (
        after.rule != "R061"
        or heard is None
        or has_partial_group(observer.node(heard.report.instance_id))
    ):
        return None
    report = heard.report
    key = (report.instance_id, report.incarnation, report.seq)
    forged = (
        key in observer.reused_report_keys
    )  # one of two reports of that number, nobody knows which
    if forged or old.resource not in observer.ran_when_sent.get(key, ()):
        return None
    is_recent = (key, old.resource) in observer.changed_just_before
    if observer.allowances.allows(Allowance.STALE_VIEW, is_recent):
        return None
    state = report.resources[old.resource].state
    said = f"{state!r}, Pacemaker {report.pacemaker.state!r}"
    return f"R061 took {old.resource} off {old.holder}, which ran it and said {said}"


def check_holder_really_partitioned(observer: Observer, old: Address, after: Address) -> str | None:
    """A holder that has had every other node in sight all along is not cut off."""
    if after.rule != "R071" or old.holder is None:
        return None
    node = observer.node(old.holder)
    pairs = [pair for names, pair in node.cluster.corosync.pairs.items() if node.name in names]
    if any(
        not pair.works
        or observer.allowances.covers(Allowance.RECENT_LINK_CHANGE, observer.now - pair.changed_at)
        for pair in pairs
    ):
        return None
    return f"R071 took {old.resource} off {node.key}, which is linked to every other node"


def check_grant_uses_newest_report(observer: Observer, old: Address, after: Address) -> str | None:
    """A word that a newer one of the same node took back never counts."""
    for instance_id in (old.holder, after.holder):
        heard = observer.last_reports.get(instance_id or "")
        if heard is None:
            continue
        order = (heard.report.incarnation, heard.report.seq)
        if order < observer.newest_report_ids[heard.report.instance_id]:
            return f"{after.rule} rests on report {order} of {instance_id}, which said more since"
    return None


def check_claim_was_sent_recently(observer: Observer, after: Address) -> str | None:
    """A claim counts no longer than it promised, and 30 s, from when it was said in true time."""
    heard = observer.last_reports.get(after.holder or "")
    if heard is None:
        return None
    report = heard.report
    sent_at = observer.sent_at.get((report.instance_id, report.incarnation, report.seq))
    if sent_at is None:
        return None
    decided_at = after.changed_at_ms / 1000 - EPOCH_SECONDS - observer.world.region.clock_error()
    age = decided_at - sent_at - observer.clock_error(sent_at)
    age -= observer.allowances.extra_seconds(Allowance.EVENT_TIMESTAMP)
    if age <= Limit.LATE_REPORT.seconds + _fresh_seconds(report):
        return None
    return f"{after.rule} gave {after.resource} by what was said {age:.1f} s ago"


# Instances that have a cluster's tag and settings, and never were in its Corosync membership.


def check_grant_goes_to_member(observer: Observer, old: Address, after: Address) -> str | None:
    """No stranger is granted an address, whatever happens to the members."""
    node = observer.node(after.holder or "")
    if not observer.is_unverified(node):
        return None
    given = f"{after.rule} gave {after.resource} to the stranger {node.key}"
    if old.holder and queries.is_running(holder := observer.node(old.holder), old.resource):
        return f"{given}, while {holder.key} served"
    members = observer.world.clusters[0].nodes
    fit = [n.key for n in members if availability.can_serve(observer, n, old.resource)]
    return f"{given}, while {fit[0]} stood by" if fit else given
