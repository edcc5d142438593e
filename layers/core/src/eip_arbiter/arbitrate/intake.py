"""Which reports are dropped before they cost a call to AWS.

A node that floods the arbiter must not keep other clusters' claims waiting. The memory is one
environment's own, which sees a part of a flood only: so what counts is how many reports a node has
sent meanwhile, by their numbers, not how many came here. What was dropped is told with its number,
now and then: a line for each report would cost more than to take it in.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field

from eip_contract.report import NodeReport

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
            self.tell("too_many", sentence)
            sender.dropped, sender.told_ms = 0, now
        return True
