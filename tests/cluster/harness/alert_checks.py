"""The checks that a cluster's status and its DOWN alerts agree with the client's record.

A *gap* is a period in which the client's requests failed. An *outage* is the part of a gap that
counts: it begins when Pacemaker or the arbiter can first observe the gap, and it excludes
deliberate stops and periods in which the arbiter is unreachable. An *incident* lasts from the
opening of a DOWN alert until its resolution.

The checks are pure functions of an `AlertRecord`. All times are `time.monotonic()` seconds.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import groupby, pairwise
from math import inf
from typing import Literal

from tests.cluster.harness.checks import Violation
from tests.cluster.harness.history import Gap, Interval
from tools.lab.limits import Limit

# After the service runs on the node that has the IP, the lab might still have to redirect the
# client's traffic, and a request to the old node needs 2 s to time out.
_REDIRECTION_SECONDS = 3.0
# This is the longest monitor interval of any service. It ensures that a gap counts even if the
# logs have no trace of it.
_MAX_DETECTION_SECONDS = 16.0
# This is the longest monitor interval and timeout of any service, plus the agent's margin.
_MAX_RECOVERY_SECONDS = 80.0
_MAX_SECONDS_WITHOUT_STATUS = 30.0

STATUS_CHECKS = ("status_leaves_ok", "status_is_available")
OUTAGE_CHECKS = ("down_opens",)
ALERT_CHECKS = ("down_opens_once", "down_stays_open", "down_resolves", "no_false_down")


@dataclass(frozen=True)
class StatusSample:
    """The cluster's `state`, which the API determined between `asked_at` and `received_at`."""

    asked_at: float
    received_at: float
    state: str


@dataclass(frozen=True)
class Alert:
    """A notification about a DOWN. The checks do not read its text."""

    at: float
    change: Literal["opened", "updated", "resolved"]
    is_confirmed: bool = True
    message: str = ""
    details: str = ""


@dataclass(frozen=True)
class AlertRecord:
    """The evidence of one run. Only `statuses` and `alerts` come from the product.

    Attributes:
        started_at: When the observation started.
        ended_at: When the observation ended.
        gaps: The client's gaps, in order.
        statuses: The responses to status requests, in order.
        alerts: The notifications, in order.
        detections: When a monitor failed, or the report of a node without power was due.
        failed_monitors: When a monitor failed. The service then needs time to count as recovered.
        failed_starts: When a start or a promotion failed. The service then needs that time too.
        node_losses: When Pacemaker logged the loss of a node.
        recoveries: When Pacemaker was starting, stopping, promoting, demoting or fencing.
        switchovers: When an operator requested a switchover.
        aborts: When a request was canceled, a node lost AWS or power, all agents stopped, EC2 began
            to fail, or a start or a promotion failed.
        deliberate_stops: When an operator had disabled the service, or the cluster did not use the
            arbiter. No status and no alert is expected then.
        unreachable: When an injected fault made the arbiter unreachable, or a DOWN was optional.
        unmonitored: When no node had Pacemaker, an agent and access to AWS.
        stalls: When the lab's own process was stalled.
    """

    started_at: float
    ended_at: float
    gaps: Sequence[Gap] = ()
    statuses: Sequence[StatusSample] = ()
    alerts: Sequence[Alert] = ()
    detections: Sequence[float] = ()
    failed_monitors: Sequence[float] = ()
    failed_starts: Sequence[float] = ()
    node_losses: Sequence[float] = ()
    recoveries: Sequence[Interval] = ()
    switchovers: Sequence[float] = ()
    aborts: Sequence[float] = ()
    deliberate_stops: Sequence[Interval] = ()
    unreachable: Sequence[Interval] = ()
    unmonitored: Sequence[Interval] = ()
    stalls: Sequence[Interval] = ()

    def count_downs(self) -> int:
        """Count the DOWN alerts that have opened."""
        return sum(alert.change == "opened" for alert in self.alerts)

    def list_outages(self) -> Iterator[tuple[Gap, float, float]]:
        """Yield the gap, the start and the end of each outage."""
        signs = [*self.recoveries, *((at, at) for at in (*self.detections, *self.node_losses))]
        for gap in self.gaps:
            observed = [max(start, gap.start) for start, end in signs if end >= gap.start]
            since = min([gap.start + _MAX_DETECTION_SECONDS, *observed])
            period = since, gap.last_failure_at - _REDIRECTION_SECONDS
            for start, end in _subtract(period, [*self.deliberate_stops, *self.unreachable]):
                yield gap, start, end

    def list_incidents(self) -> Iterator[Interval]:
        """Yield the incidents. An incident that was never resolved ends at infinity."""
        opened_at = inf
        for alert in self.alerts:
            if alert.change == "opened":
                opened_at = min(opened_at, alert.at)
            elif alert.change == "resolved" and opened_at < inf:
                yield opened_at, alert.at
                opened_at = inf
        if opened_at < inf:
            yield opened_at, inf

    def list_switchover_periods(self) -> Iterator[Interval]:
        """Yield each switchover's grace period, which ends when it succeeds or is aborted."""
        ends = [*self.aborts, *(gap.end for gap in self.gaps)]
        for at in self.switchovers:
            ended_at = min((end for end in ends if end > at), default=inf)
            yield at, min(ended_at, at + Limit.SWITCHOVER_WITHOUT_DOWN.seconds)

    def add_limit(self, since: float, limit: Limit) -> float:
        """Return when a limit expires, not counting the stalls of the lab."""
        deadline = since + limit.seconds
        for start, end in sorted(self.stalls):
            if start < deadline and end > since:
                deadline += end - max(start, since)
        return deadline


def find_alert_violations(record: AlertRecord) -> list[Violation]:
    """Return the violations of all checks, oldest first."""
    checks = (
        _check_status,
        _check_down_opens,
        _check_down_opens_once,
        _check_down_stays_open,
        _check_down_resolves,
        _check_no_false_down,
        _check_no_down_in_switchover,
    )
    return sorted((each for check in checks for each in check(record)), key=lambda each: each.at)


def list_evaluated_checks(record: AlertRecord) -> set[str]:
    """Return the checks that had something to check, which needs a long outage or an alert."""
    names: set[str] = set()
    for _, start, end in record.list_outages():
        if record.add_limit(start, Limit.STATUS_IN_OUTAGE) < end:
            names.update(STATUS_CHECKS)
        if _find_alert_deadline(record, start) < end:
            names.update(OUTAGE_CHECKS)
    if record.count_downs():
        names.update(ALERT_CHECKS)
    return names


def _check_status(record: AlertRecord) -> Iterator[Violation]:
    for _, start, end in record.list_outages():
        deadline = record.add_limit(start, Limit.STATUS_IN_OUTAGE)
        samples = [s for s in record.statuses if deadline < s.asked_at and s.received_at < end]
        if times := [sample.asked_at for sample in samples if sample.state == "ok"]:
            text = f"the status is ok {times[0] - start:.0f} s into an outage"
            yield Violation("status_leaves_ok", text, times[0])
        elif not samples and end - deadline > _MAX_SECONDS_WITHOUT_STATUS:
            yield Violation("status_is_available", "no status request succeeds", deadline)


def _check_down_opens(record: AlertRecord) -> Iterator[Violation]:
    for gap, start, end in record.list_outages():
        deadline = _find_alert_deadline(record, start)
        # The incident of an earlier gap also covers this outage, but only if it stays open.
        openings = [
            since
            for since, until in record.list_incidents()
            if since < gap.end and (since >= gap.start or until > deadline)
        ]
        if deadline < min([end, *openings]):
            text = f"no DOWN has opened {deadline - start:.0f} s into an outage"
            yield Violation("down_opens", text, deadline)


def _find_alert_deadline(record: AlertRecord, start: float) -> float:
    """Return the documented time by which an outage must have a DOWN."""
    planned = (until for since, until in record.list_switchover_periods() if since <= start < until)
    return record.add_limit(max(planned, default=start), Limit.DOWN_ALERT)


def _check_down_opens_once(record: AlertRecord) -> Iterator[Violation]:
    """Require a resolution between two openings, and a period in which no outage continued."""
    openings = [alert.at for alert in record.alerts if alert.change == "opened"]
    new_incidents = {since for since, _ in record.list_incidents()}
    periods = _list_unplanned_gaps(record)
    for previous, at in pairwise(openings):
        if at not in new_incidents or any(start <= previous and at < end for start, end in periods):
            yield Violation("down_opens_once", "a second DOWN opens for the same outage", at)


def _check_down_stays_open(record: AlertRecord) -> Iterator[Violation]:
    for gap, start, end in record.list_outages():
        for opened_at, resolved_at in record.list_incidents():
            # The resolution of an earlier gap can be sent until the new outage has been reported.
            since = start if opened_at >= gap.start else record.add_limit(start, Limit.HEARTBEAT)
            if since <= resolved_at < end:
                text = f"DOWN resolves, but the gap lasts another {gap.end - resolved_at:.0f} s"
                yield Violation("down_stays_open", text, resolved_at)


def _check_down_resolves(record: AlertRecord) -> Iterator[Violation]:
    excluded = [*_list_unplanned_gaps(record), *record.unreachable, *record.unmonitored]
    excluded += [
        (gap.end, gap.end + _MAX_RECOVERY_SECONDS)
        for gap in record.gaps
        if any(gap.start <= at <= gap.end for at in record.failed_monitors)
        # An outage that begins soon after a failed start makes that recovery start over.
        or any(gap.start - _MAX_RECOVERY_SECONDS <= at <= gap.end for at in record.failed_starts)
    ]
    for opened_at, resolved_at in record.list_incidents():
        for start, end in _subtract((opened_at, min(resolved_at, record.ended_at)), excluded):
            if (deadline := record.add_limit(start, Limit.DOWN_RESOLUTION)) < end:
                text = f"DOWN is still open {deadline - start:.0f} s after the outage"
                yield Violation("down_resolves", text, deadline)


def _check_no_false_down(record: AlertRecord) -> Iterator[Violation]:
    """Require a cause for each confirmed DOWN. The alert can arrive after the cause has ended."""
    causes = list(_list_unplanned_gaps(record))
    for start, end in record.unreachable:
        # The alert of an earlier gap might have to wait until AWS accepts it.
        if any(gap.start < end for gap in record.gaps):
            causes.append((start, end))
    periods = [(start, record.add_limit(end, Limit.ALERT_DELAY)) for start, end in causes]
    for alert in record.alerts:
        has_cause = any(start <= alert.at <= end for start, end in periods)
        if alert.change != "resolved" and alert.is_confirmed and not has_cause:
            yield Violation("no_false_down", "a confirmed DOWN opens without an outage", alert.at)


def _check_no_down_in_switchover(record: AlertRecord) -> Iterator[Violation]:
    times = [sample.received_at for sample in record.statuses if sample.state == "down"]
    times += [alert.at for alert in record.alerts if alert.change == "opened"]
    for start, end in record.list_switchover_periods():
        if early := [at for at in times if start < at < end]:
            text = f"the cluster is DOWN {min(early) - start:.0f} s into a switchover"
            yield Violation("no_down_in_switchover", text, min(early))


def _list_unplanned_gaps(record: AlertRecord) -> list[Interval]:
    stops = record.deliberate_stops
    return [part for gap in record.gaps for part in _subtract((gap.start, gap.end), stops)]


def _subtract(period: Interval, others: Iterable[Interval]) -> Iterator[Interval]:
    """Yield the parts of a period that none of the other periods covers."""
    start, end = period
    for since, until in sorted([*others, (end, inf)]):
        if start < min(since, end):
            yield start, min(since, end)
        start = max(start, until)


def format_timeline(record: AlertRecord, violations: Sequence[Violation]) -> str:
    """Return one line for each gap, change of the status, alert and violation."""
    rows = [(each.at, "VIOLATION", f"{each.check}: {each.text}") for each in violations]
    rows += [(each.at, "alert", f"{each.change}: {each.message}") for each in record.alerts]
    rows += [(at, "operator", "requests a switchover") for at in record.switchovers]
    rows += [(start, "client", "the outage counts") for _, start, _ in record.list_outages()]
    for state, samples in groupby(record.statuses, lambda sample: sample.state):
        rows.append((next(samples).received_at, "status", state))
    for source, periods, *texts in (
        ("client", [(gap.start, gap.end) for gap in record.gaps], "not served", "served"),
        ("operator", record.deliberate_stops, "disables the service", "enables the service"),
        ("arbiter", record.unreachable, "unreachable", "reachable"),
        ("nodes", record.unmonitored, "cannot report Pacemaker's state", "can report again"),
    ):
        for period in periods:
            rows += [(at, source, text) for at, text in zip(period, texts, strict=True)]
    return "\n".join(
        f"{at - record.started_at:10.1f} s  {source:9}  {text}"
        for at, source, text in sorted(rows)
        if at < record.ended_at
    )
