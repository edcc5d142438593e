"""The invariant checks for a two-node cluster with the quorum device.

Such a cluster runs a fake database, which represents a service that must not be active on both
nodes. A period in which the database is active on both nodes is called an overlap.
"""

from __future__ import annotations

import itertools
from collections import defaultdict
from collections.abc import Iterator, Sequence
from math import inf

from tools.lab.limits import ROUNDING_SECONDS, Allowance, AllowanceLedger, Limit
from tools.lab.random_faults.analysis import RunAnalysis
from tools.lab.random_faults.record import RunRecord, Span

_NORMAL_STOP = "the losing node is stopping the database"
_CANNOT_STOP = {
    "freeze": "a node is frozen",
    "kill_corosync": "Corosync or Pacemaker was killed",
    "kill_pacemaker": "Corosync or Pacemaker was killed",
}
_NO_AGENT = "partitioned, and the agent is dead or frozen"
_NO_AWS = "partitioned, and AWS does not respond"
_NO_RESPONSE = {
    **dict.fromkeys(("kill_agent", "freeze_agent"), _NO_AGENT),
    **dict.fromkeys(("aws_unreachable", "aws_refused", "aws_blackhole"), _NO_AWS),
    **dict.fromkeys(("aws_blackhole_all", "aws_errors", "aws_throttles"), _NO_AWS),
}

_Exemption = tuple[str, float, float]
"""The reason, start and end of a period in which an overlap is unavoidable."""


def check_single_database(run: RunAnalysis) -> Iterator[str]:
    """Check that an overlap lasts no longer than the losing node needs to stop the database."""
    for start, seconds in measure_database_overlaps(run.record, run.ledger):
        if seconds.get(_NORMAL_STOP, 0.0) > Limit.DUPLICATE_SERVICE.seconds:
            yield (
                f"the database was active on both nodes from {run.record.format_time(start)}, "
                f"including {seconds[_NORMAL_STOP]:.1f} s that no fault explains"
            )


def check_single_voter(run: RunAnalysis) -> Iterator[str]:
    """Check that the two nodes never both cast the vote while they are partitioned."""
    record, quorum = run.record, run.record.quorum
    for _, start, end in _find_overlaps(record, quorum.quorate_alone if quorum else ()):
        if end - start > ROUNDING_SECONDS:
            yield f"both nodes voted for {end - start:.1f} s from {record.format_time(start)}"


def check_single_quorate_partition(run: RunAnalysis) -> Iterator[str]:
    """Check that partitioned nodes both have quorum for no longer than `sync_timeout`."""
    record, quorum = run.record, run.record.quorum
    if quorum is None:
        return
    limit = Limit.QUORUM_OVERLAP_STOP if quorum.policy == "stop" else Limit.QUORUM_OVERLAP_FREEZE
    limit_seconds = limit.seconds + ROUNDING_SECONDS
    limit_seconds += run.ledger.extra_seconds(Allowance.LATE_TIMER)
    # Corosync cannot give up quorum while it is not running.
    pauses = [(Allowance.LAB_STALL, *stall) for stall in record.stalls]
    pauses += [
        (Allowance.CANNOT_STOP, fault.started_at, fault.cleared_at)
        for fault in record.faults
        if fault.name == "freeze"
    ]
    for _, start, end in _find_overlaps(record, quorum.quorate_or_waiting):
        paused_seconds = sum(
            min(end, until) - max(start, since)
            for allowance, since, until in pauses
            if run.ledger.allows(allowance, since < end and start < until)
        )
        if end - start - paused_seconds > limit_seconds:
            yield f"both nodes had quorum for {end - start:.1f} s from {record.format_time(start)}"


def check_database_not_interrupted(run: RunAnalysis) -> Iterator[str]:
    """Check that the database neither stops nor starts unless a fault justifies it.

    With `no-quorum-policy=freeze`, a holder that gets no response from the arbiter must keep the
    database running, unless the other node has received the vote. With `stop`, the holder must
    ride out an outage that is shorter than `sync_timeout`.
    """
    record, quorum = run.record, run.record.quorum
    holder_failed = any(f.kind.ends_service and f.affects(record.holder) for f in record.faults)
    if quorum is None or holder_failed:
        return
    outvoted_times = [span.since for span in quorum.quorate_alone if span.node != record.holder]
    for span in quorum.database_active:
        is_new = span.since > record.started_at
        event, at = ("started", span.since) if is_new else ("stopped", span.until)
        is_outvoted = any(since <= at + ROUNDING_SECONDS for since in outvoted_times)
        policy_allows = _had_long_outage(run, at) if quorum.policy == "stop" else is_outvoted
        if at != inf and not (policy_allows and run.may_interrupt_service()):
            yield f"the database {event} on {span.node} at {record.format_time(at)}"


def has_just_gained_quorum(run: RunAnalysis, at: float) -> bool:
    """Return True if the standby node got the vote too recently to have taken over by this time."""
    quorum = run.record.quorum
    return quorum is not None and any(
        run.ledger.covers(Allowance.LATE_QUORUM, at - span.since)
        for span in quorum.quorate_alone
        if span.node != run.record.holder and span.since <= at
    )


def measure_database_overlaps(
    record: RunRecord, ledger: AllowanceLedger
) -> Iterator[tuple[float, dict[str, float]]]:
    """Yield the start of each overlap, and its duration in seconds broken down by reason."""
    spans = record.quorum.database_active if record.quorum else ()
    for old_node, start, end in _find_overlaps(record, spans):
        exemptions = list(_find_exemptions(record, old_node, ledger))
        edges = {at for _, since, until in exemptions for at in (since, until) if start < at < end}
        seconds: dict[str, float] = defaultdict(float)
        for left, right in itertools.pairwise(sorted({start, *edges, end})):
            reasons = (text for text, since, until in exemptions if since <= left <= right <= until)
            seconds[next(reasons, _NORMAL_STOP)] += right - left
        yield start, dict(seconds)


def _had_long_outage(run: RunAnalysis, at: float) -> bool:
    """Return True if the holder had missed the `sync_timeout` of the `stop` policy by this time."""
    # The holder's last report may already be one interval old when the outage begins.
    min_seconds = Limit.QUORUM_OVERLAP_STOP.seconds - Limit.FAST_REPORT.seconds
    return any(
        fault.started_at + min_seconds <= min(at, run.get_reconnect_deadline(fault.cleared_at))
        for fault in run.record.faults
        if fault.kind.blocks_reports and fault.affects(run.record.holder)
    )


def _find_overlaps(record: RunRecord, spans: Sequence[Span]) -> Iterator[tuple[str, float, float]]:
    """Yield the earlier span's node, and the common start and end, for spans that intersect."""
    run_ended_at = record.faults_cleared_at + record.final.recovery_seconds
    for first, second in itertools.combinations(sorted(spans, key=lambda span: span.since), 2):
        end = min(first.until, second.until, run_ended_at)
        if second.since < end:
            yield first.node, second.since, end


def _find_exemptions(
    record: RunRecord, old_node: str, ledger: AllowanceLedger
) -> Iterator[_Exemption]:
    """Yield the exemptions of a run. Each ends with its fault or when the nodes have rejoined."""
    rejoin_seconds = ledger.extra_seconds(Allowance.REJOIN)
    for crash in (fault for fault in record.faults if fault.name in _CANNOT_STOP):
        if ledger.allows(Allowance.CANNOT_STOP):
            yield _CANNOT_STOP[crash.name], crash.started_at, crash.cleared_at
        # Pacemaker schedules nothing new while the other node's start of the IP waits for AWS.
        for outage in (fault for fault in record.faults if _NO_RESPONSE.get(fault.name) == _NO_AWS):
            outlasts_crash = outage.started_at < crash.cleared_at < outage.cleared_at
            if ledger.allows(Allowance.START_WAITS_FOR_AWS, outlasts_crash):
                yield "a start waits for AWS", crash.cleared_at, outage.cleared_at + rejoin_seconds
    policy_is_freeze = record.quorum and record.quorum.policy == "freeze"
    if ledger.allows(Allowance.NO_VOTE_RESPONSE, policy_is_freeze):
        yield from _find_missing_responses(record, old_node)
    for fault in record.faults:
        if fault.kind.partitions:
            yield "the nodes are rejoining", fault.cleared_at, fault.cleared_at + rejoin_seconds
    if ledger.allows(Allowance.LAB_STALL):
        yield from (("the lab is stalled", *stall) for stall in record.stalls)


def _find_missing_responses(record: RunRecord, node: str) -> Iterator[_Exemption]:
    """Yield the periods in which a partitioned node got no response from the arbiter.

    Such a node keeps its services running. Without a partition, Pacemaker needs no response.
    """
    outages = [(_NO_AWS, o.since, o.until) for o in record.offline_periods if o.node == node]
    outages += [
        (_NO_RESPONSE[fault.name], fault.started_at, fault.cleared_at)
        for fault in record.faults
        if fault.name in _NO_RESPONSE and fault.affects(node)
    ]
    for (reason, since, until), fault in itertools.product(outages, record.faults):
        if fault.kind.partitions:
            yield reason, max(since, fault.started_at), min(until, fault.cleared_at)
