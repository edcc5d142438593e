"""Invariants that each grant is based on reports that are current and accurate."""

from __future__ import annotations

from typing import TYPE_CHECKING

from eip_contract.report import NodeReport

from tests.simulation.invariants import NOT_APPLICABLE, availability, queries
from tests.simulation.invariants.queries import has_partial_group, is_claim
from tests.simulation.model.clock import EPOCH_SECONDS
from tests.simulation.product import Address
from tools.lab.limits import ROUNDING_SECONDS, Allowance, Limit

if TYPE_CHECKING:
    from tests.simulation.invariants.observer import Observer


def _get_claim_lifetime_seconds(report: NodeReport) -> float:
    """Return how long a report counts as a claim after it arrived.

    The agent announces its own report interval. The interval is capped here, so that an agent
    cannot loosen the check by announcing a longer one.
    """
    interval = min(report.next_report_within_ms / 1000, Limit.HEARTBEAT.seconds)
    return 2 * interval + Limit.CLAIM_MARGIN.seconds + ROUNDING_SECONDS


def check_grant_has_fresh_claim(observer: Observer, after: Address) -> str | None:
    """Check that the new holder has an unexpired claim, even if an operator requested the move."""
    received = observer.last_reports.get(after.holder or "")
    if received is None or not is_claim(received.report, after.resource):
        return f"{after.rule} gave {after.resource} to {after.holder}, which does not claim it"
    # The commit itself may be slow, so measure the claim's age at the time of the decision.
    decided_at = after.changed_at_ms / 1000 - EPOCH_SECONDS - observer.world.region.clock_error()
    age = decided_at - received.at - observer.clock_error(received.at)
    if age <= _get_claim_lifetime_seconds(received.report):
        return None
    return f"{after.rule} granted {after.resource} based on a claim that was {age:.1f} s old"


def check_claim_follows_last_grant(observer: Observer, old: Address, after: Address) -> str | None:
    """Check that a claim is newer than the grant it replaces, unless it is waiting for the IP."""
    received = observer.last_reports.get(after.holder or "")
    if old.holder in (None, after.holder) or received is None:
        return NOT_APPLICABLE
    if after.resource in received.report.pending_claims:
        return None
    report = received.report
    sent_at = observer.sent_at[report.instance_id, report.incarnation, report.seq]
    grants = [
        grant
        for grant in observer.grants.values()
        if grant.after.allocation_id == old.allocation_id
    ]
    if grants and sent_at < grants[-1].at:
        return f"{after.rule} granted {after.resource} on a report older than the last grant"
    return None


def check_holder_really_released(observer: Observer, old: Address, after: Address) -> str | None:
    """Check that a holder whose report counted as a release (R061) was not serving at the time."""
    received = observer.last_reports.get(old.holder or "")
    if (
        after.rule != "R061"
        or received is None
        or has_partial_group(observer.node(received.report.instance_id))
    ):
        return NOT_APPLICABLE
    report = received.report
    key = (report.instance_id, report.incarnation, report.seq)
    # If a forged report has the same key, it is unknown which of the two the arbiter used.
    forged = key in observer.reused_report_keys
    if forged or old.resource not in observer.ran_when_sent.get(key, ()):
        return None
    is_recent = (key, old.resource) in observer.changed_just_before
    if observer.allowances.allows(Allowance.STALE_VIEW, is_recent):
        return NOT_APPLICABLE
    state = report.resources[old.resource].state
    reported = f"{state!r}, Pacemaker {report.pacemaker.state!r}"
    return f"R061 took {old.resource} from {old.holder}, which ran it but reported {reported}"


def check_holder_really_partitioned(observer: Observer, old: Address, after: Address) -> str | None:
    """Check that a holder that counted as partitioned (R071) recently had a broken link."""
    if after.rule != "R071" or old.holder is None:
        return NOT_APPLICABLE
    node = observer.node(old.holder)
    pairs = [pair for names, pair in node.cluster.corosync.pairs.items() if node.name in names]
    if any(
        not pair.works
        or observer.allowances.covers(Allowance.RECENT_LINK_CHANGE, observer.now - pair.changed_at)
        for pair in pairs
    ):
        return None
    return f"R071 took {old.resource} from {node.key}, which is connected to every other node"


def check_grant_uses_newest_report(observer: Observer, old: Address, after: Address) -> str | None:
    """Check that a grant is not based on a report that a newer report has superseded."""
    for instance_id in (old.holder, after.holder):
        received = observer.last_reports.get(instance_id or "")
        if received is None:
            continue
        report_id = (received.report.incarnation, received.report.seq)
        if report_id < observer.newest_report_ids[received.report.instance_id]:
            return f"{after.rule} used the superseded report {report_id} of {instance_id}"
    return None


def check_claim_was_sent_recently(observer: Observer, after: Address) -> str | None:
    """Check that a claim was sent within its lifetime plus the maximum delivery delay."""
    received = observer.last_reports.get(after.holder or "")
    if received is None:
        return NOT_APPLICABLE
    report = received.report
    sent_at = observer.sent_at.get((report.instance_id, report.incarnation, report.seq))
    if sent_at is None:
        return NOT_APPLICABLE
    decided_at = after.changed_at_ms / 1000 - EPOCH_SECONDS - observer.world.region.clock_error()
    age = decided_at - sent_at - observer.clock_error(sent_at)
    age -= observer.allowances.extra_seconds(Allowance.EVENT_TIMESTAMP)
    if age <= Limit.LATE_REPORT.seconds + _get_claim_lifetime_seconds(report):
        return None
    return f"{after.rule} granted {after.resource} based on a claim sent {age:.1f} s ago"


def check_grant_goes_to_member(observer: Observer, old: Address, after: Address) -> str | None:
    """Check that no IP is granted to an unverified instance, even if all members have failed.

    An unverified instance has the cluster's tag and settings, but never joined it in Corosync.
    """
    node = observer.node(after.holder or "")
    if not observer.is_unverified(node):
        return None if observer.world.unverified else NOT_APPLICABLE
    violation = f"{after.rule} gave {after.resource} to the unverified instance {node.key}"
    if old.holder and queries.is_running(holder := observer.node(old.holder), old.resource):
        return f"{violation}, while {holder.key} served"
    members = observer.world.clusters[0].nodes
    eligible = [n.key for n in members if availability.can_serve(observer, n, old.resource)]
    return f"{violation}, while {eligible[0]} was available" if eligible else violation
