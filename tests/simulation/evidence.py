"""What a grant rests on: words that are newest, fresh and true. Predicates."""

from __future__ import annotations

from typing import TYPE_CHECKING

from eip_contract.report import NodeReport

from tests.simulation.clock import EPOCH_SECONDS
from tests.simulation.product import Address
from tests.simulation.truth import claims, is_half
from tools.lab.limits import ROUNDING_SECONDS, Allowance, Limit

if TYPE_CHECKING:
    from tests.simulation.watch import Watch


def _fresh_seconds(watch: Watch, report: NodeReport) -> float:
    """Return how long a report counts as a claim after it arrived.

    The agent announces its own report interval. The interval is capped here, so that an agent
    cannot loosen the check by announcing a longer one.
    """
    interval = min(report.next_report_within_ms / 1000, watch.world.setup.heartbeat_limit_seconds)
    return 2 * interval + Limit.CLAIM_MARGIN.seconds + ROUNDING_SECONDS


def i3_evidence(watch: Watch, after: Address) -> str | None:
    """No grant without a fresh claim of its holder, not even by an order."""
    heard = watch.heard.get(after.holder or "")
    if heard is None or not claims(heard.report, after.resource):
        return f"{after.rule} gave {after.resource} to {after.holder}, which does not claim it"
    # A commit may be slow as well: what counts is when it was decided.
    decided_at = after.changed_at_ms / 1000 - EPOCH_SECONDS - watch.world.region.clock_error()
    age = decided_at - heard.at - watch.clock_error(heard.at)
    if age <= _fresh_seconds(watch, heard.report):
        return None
    return f"{after.rule} gave {after.resource} by a claim that was {age:.1f} s old"


def i3_claim_is_not_from_before(watch: Watch, old: Address, after: Address) -> str | None:
    """A claim that does not even await the address is from after the grant that it overturns."""
    heard = watch.heard.get(after.holder or "")
    if old.holder is None or heard is None:
        return None
    if after.holder == old.holder or after.resource in heard.report.awaiting:
        return None
    report = heard.report
    sent_at = watch.sent[report.instance_id, report.incarnation, report.seq]
    in_force = [g for g in watch.grants.values() if g.after.allocation_id == old.allocation_id]
    if in_force and sent_at < in_force[-1].at:
        return f"{after.rule} gave {after.resource} back by a report from before the last grant"
    return None


def gave_up_in_truth(watch: Watch, old: Address, after: Address) -> str | None:
    """A holder gave up only if its copy did not run unharmed when it said so."""
    heard = watch.heard.get(old.holder or "")
    if after.rule != "R061" or heard is None or is_half(watch.node(heard.report.instance_id)):
        return None
    report = heard.report
    key = (report.instance_id, report.incarnation, report.seq)
    forged = key in watch.said_twice  # one of two reports of that number, nobody knows which
    if forged or old.resource not in watch.ran_when_sent.get(key, ()):
        return None
    is_recent = (key, old.resource) in watch.changed_just_before
    if watch.allowances.allows(Allowance.STALE_VIEW, is_recent):
        return None
    state = report.resources[old.resource].state
    said = f"{state!r}, Pacemaker {report.pacemaker.state!r}"
    return f"R061 took {old.resource} off {old.holder}, which ran it and said {said}"


def cut_off_in_truth(watch: Watch, old: Address, after: Address) -> str | None:
    """A holder that has had every other node in sight all along is not cut off."""
    if after.rule != "R071" or old.holder is None:
        return None
    node = watch.node(old.holder)
    pairs = [pair for names, pair in node.cluster.corosync.pairs.items() if node.name in names]
    if any(
        not pair.works
        or watch.allowances.covers(Allowance.RECENT_LINK_CHANGE, watch.now - pair.changed_at)
        for pair in pairs
    ):
        return None
    return f"R071 took {old.resource} off {node.key}, which is linked to every other node"


def i5_newest_word(watch: Watch, old: Address, after: Address) -> str | None:
    """A word that a newer one of the same node took back never counts."""
    for instance_id in (old.holder, after.holder):
        heard = watch.heard.get(instance_id or "")
        if heard is None:
            continue
        order = (heard.report.incarnation, heard.report.seq)
        if order < watch.newest[heard.report.instance_id]:
            return f"{after.rule} rests on report {order} of {instance_id}, which said more since"
    return None


def i5_fresh_word(watch: Watch, after: Address) -> str | None:
    """A claim counts no longer than it promised, and 30 s, from when it was said in true time."""
    heard = watch.heard.get(after.holder or "")
    if heard is None:
        return None
    report = heard.report
    sent_at = watch.sent.get((report.instance_id, report.incarnation, report.seq))
    if sent_at is None:
        return None
    decided_at = after.changed_at_ms / 1000 - EPOCH_SECONDS - watch.world.region.clock_error()
    age = decided_at - sent_at - watch.clock_error(sent_at)
    age -= watch.allowances.extra_seconds(Allowance.EVENT_TIMESTAMP)
    if age <= Limit.LATE_REPORT.seconds + _fresh_seconds(watch, report):
        return None
    return f"{after.rule} gave {after.resource} by what was said {age:.1f} s ago"
