"""Which reports are dropped before they cost a call to AWS.

A node that floods the arbiter must not keep other clusters' claims waiting. The memory is one
environment's own, which sees a part of a flood only: so what counts is how many reports a node has
sent meanwhile, by their numbers, not how many came here. What was dropped is told with its number,
now and then: a line for each report would cost more than to take it in.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Any

from eip_contract.report import NodeReport, ReportRejected

PER_SECOND, BURST = 5.0, 300.0
"""An agent sends four reports a second for half a minute at the most, and one a second then. A
queue that stood for a minute hands all of them over at once."""
OUT_OF_ORDER = 3
"""What a report counts for that does not follow another one of the same start.

Of a node that always sends the same one, an environment whose writes are throttled takes two a
second: that must be more than what is allowed.
"""
TELL_MS = 10_000
MOST_SENDERS = 10_000

Tell = Callable[[str, str], None]
"""Takes the reason and a sentence."""


@dataclass
class _Sender:
    """What is known of a sender: what it may send, as of when, its newest, and what was dropped."""

    left: float
    at_ms: int
    newest: tuple[int, int] | None = None
    dropped: int = 0
    told_ms: int = 0


@dataclass
class ReportLimiter:
    """Decides by the envelope alone; `clock` gives milliseconds since the epoch."""

    clock: Callable[[], int]
    tell: Tell
    _senders: dict[str, _Sender] = field(default_factory=dict)

    def should_drop(self, report: NodeReport) -> bool:
        """Whether this report is dropped."""
        sender = self._sender(report.instance_id)
        before, current = sender.newest, (report.incarnation, report.seq)
        sent = 1 if before is None else OUT_OF_ORDER
        if before and before[0] == report.incarnation:
            sent = report.seq - before[1] if before < current else OUT_OF_ORDER
            # After a delayed report, the next one would otherwise count for all those in between.
            current = max(before, current)
        sender.newest = current
        return self._is_too_much(sender, sent, f"reports of {report.instance_id}")

    def should_log_rejection(self, source: str) -> bool:
        """Whether one more rejected event of this source has a line of its own."""
        return not self._is_too_much(self._sender(source), 1, f"rejected events of {source}")

    def _sender(self, name: str) -> _Sender:
        """The one that was silent longest is forgotten."""
        sender = self._senders.pop(name, None) or _Sender(BURST, self.clock())
        if len(self._senders) >= MOST_SENDERS:
            del self._senders[next(iter(self._senders))]
        self._senders[name] = sender
        return sender

    def _is_too_much(self, sender: _Sender, sent: int, what: str) -> bool:
        now = self.clock()
        # Clocks of environments step back as well.
        earned = max(0, now - sender.at_ms) * PER_SECOND / 1000
        left = sender.left + earned - sent
        sender.left, sender.at_ms = min(BURST, max(0.0, left)), now
        if left >= 0.0:
            return False
        sender.dropped += 1
        if not 0 <= now - sender.told_ms < TELL_MS:
            sentence = f"{sender.dropped} {what} dropped: more than {PER_SECOND:g} a second"
            self.tell("rate_limited", sentence)
            sender.dropped, sender.told_ms = 0, now
        return True


# How often EC2 is asked about one instance, whatever that instance says in its reports.
#
# A node chooses its cluster id, its name and its incarnation, but not its instance id, so the limit
# goes by the instance. The memory is one environment's own.

FIRST_PAUSE_MS, REFUSED_MS, LONGEST_PAUSE_MS = 5_000, 60_000, 300_000
"""`REFUSED_MS` is the longest pause for a node that is not registered: a tag may come late."""
QUIET_MS = 2 * LONGEST_PAUSE_MS
"""After so long without a lookup the pause begins at its shortest again."""
MOST_INSTANCES = 1_000


class NotTaggedError(ReportRejected):
    """The instance does not belong to the cluster that its report names.

    `tagged_for`: the cluster that EC2 says it belongs to, "" without a tag, None where EC2 does not
    know the instance, or no interface of it.
    """

    def __init__(self, message: str, tagged_for: str | None) -> None:
        super().__init__("not_tagged", message)
        self.tagged_for = tagged_for


@dataclass(frozen=True, slots=True)
class _Lookup:
    """The last lookup of an instance, the pause after it, and what came of it.

    `answered`: whether EC2 answered; `tagged_for`: the cluster that it named then, if any.
    """

    at_ms: int
    pause_ms: int
    answered: bool = False
    tagged_for: str | None = None
    refusal: ReportRejected | None = None


@dataclass
class DescribeBackoff:
    """The last lookup of each instance, the newest last. Times are the arbiter's, in ms."""

    _last: dict[str, _Lookup] = field(default_factory=dict)

    def may_refresh(self, report: NodeReport, now_ms: int) -> bool:
        """Whether a registered node may be looked up again, since its agent started anew.

        The pause doubles with each lookup, whatever came of it, so that a change of incarnation is
        no way around it. Nothing waits for it: the watch compares each node every minute.
        """
        last = self._last.get(report.instance_id)
        return last is None or not 0 <= now_ms - last.at_ms < last.pause_ms

    def begin(self, report: NodeReport, now_ms: int) -> None:
        """Notes that EC2 is asked now.

        A node that is not registered where EC2 says that it belongs, or of which EC2 could not
        tell, is asked about again after the shortest pause: its claims wait for that.

        Raises:
            ReportRejected: during the pause, with the reason of the last refusal, or with
                `describe_backoff` where there was none.
        """
        instance_id = report.instance_id
        last = self._last.get(instance_id)
        if last is not None:
            pause_ms = min(last.pause_ms, REFUSED_MS)
            if not last.answered or last.tagged_for == report.cluster_id:
                pause_ms = FIRST_PAUSE_MS
            if 0 <= now_ms - last.at_ms < pause_ms:
                raise last.refusal or ReportRejected(
                    "describe_backoff",
                    f"EC2 was asked about {instance_id} a moment ago; it is asked again within "
                    f"{pause_ms // 1000} s",
                )
        self.refresh(report, now_ms)

    def refresh(self, report: NodeReport, now_ms: int) -> None:
        """Notes that EC2 is asked now, whatever the pause; see `may_refresh`."""
        last = self._last.pop(report.instance_id, None)
        pause_ms = FIRST_PAUSE_MS
        if last and last.answered and 0 <= now_ms - last.at_ms < QUIET_MS:
            pause_ms = min(2 * last.pause_ms, LONGEST_PAUSE_MS)
        if len(self._last) >= MOST_INSTANCES:
            del self._last[next(iter(self._last))]
        self._last[report.instance_id] = _Lookup(now_ms, pause_ms)

    def taken_in(self, report: NodeReport) -> None:
        """EC2 says that the instance belongs where its report says."""
        self._answered(report, tagged_for=report.cluster_id)

    def refused(self, report: NodeReport, refusal: ReportRejected) -> None:
        """Keeps why the report was refused, for those that come during the pause."""
        named = refusal.tagged_for if isinstance(refusal, NotTaggedError) else None
        self._answered(report, tagged_for=named, refusal=refusal)

    def _answered(self, report: NodeReport, **what: Any) -> None:
        last = self._last[report.instance_id]
        self._last[report.instance_id] = replace(last, answered=True, **what)
