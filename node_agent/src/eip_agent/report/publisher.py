"""Publishes reports from threads of their own: the newest wins, nothing queues up, nothing waits.

By EventBridge what is news, by the function's URL what is urgent, and by either what the other did
not take. What arrives twice is one report to the control plane. While the URL answers, every other
calm report goes by it, so that a way that is dead is known before a failover needs it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Callable

from eip_agent.calls.channel import AwsError
from eip_agent.calls.system import REAL_SYSTEM, System

if TYPE_CHECKING:
    from eip_contract.report import NodeReport

    from eip_agent.calls.outcome import CallStatus


_CHANCE_SECONDS = 0.15
"""How long the URL may take before EventBridge gets an urgent report too. A copy costs invocations
and refused writes at the very time when the address is to move."""
_CALM_CHANCE_SECONDS = 1.5
"""The same for a calm report. The URL's call itself may last as long as a move."""


class Publisher:
    """Sends by one way what `offer` hands over; a report that is overtaken before is dropped.

    `second` is another way, which takes what is urgent, and what this one could not send. What that
    one could not send comes here.
    """

    def __init__(
        self,
        put: Callable[[NodeReport], None],
        outcome: CallStatus,
        second: Publisher | None = None,
        system: System = REAL_SYSTEM,
    ) -> None:
        self._system = system
        self._put, self._outcome, self.second = put, outcome, second
        if second is not None:
            second.second = self
        self._changed = system.new_condition()
        self._next: NodeReport | None = None
        self.newest = (0, -1)
        """The number of the newest report that was handed over."""

        self._gives_way_until = 0.0
        """Until when the other way has the first chance with the next report; 0 for none."""

        self._sent: Callable[[NodeReport], None] = self._note_sent
        if second is not None:
            second._sent = self._note_sent  # noqa: SLF001 - one counts what went by both
        self._sent_seq = -1
        self.sent_count = 0
        self.taken: tuple[NodeReport, float] | None = None
        """The last report that AWS took, and when it did, by this machine's seconds."""

    def offer(self, report: NodeReport, *, urgent: bool = False, repeated: bool = False) -> None:
        """Hands over the newest report and returns at once; a repeated one tells no news."""
        is_well = self.second is not None and self.second.is_well
        its_turn = repeated and not urgent and report.seq % 2 == 1
        chance = _CHANCE_SECONDS if urgent else _CALM_CHANCE_SECONDS if its_turn else 0.0
        self._hand_over(report, chance if is_well else 0.0)
        if urgent or its_turn:
            self.offer_second(report)

    def _hand_over(self, report: NodeReport, chance_seconds: float = 0.0) -> None:
        with self._changed:
            until = self._system.monotonic() + chance_seconds if chance_seconds else 0.0
            # A report that takes the place of one that waits does not begin the wait again.
            self._gives_way_until = min(until, self._gives_way_until) if self._next else until
            # What the other way could not send may come after newer news.
            if _number(report) > self.newest:
                self._next, self.newest = report, _number(report)
            self._changed.notify_all()

    def _is_done(self) -> bool:
        """Whether AWS took the next report by the other way, which had the first chance."""
        return bool(
            self._gives_way_until
            and self._next
            and self.taken
            and _number(self.taken[0]) >= _number(self._next)
        )

    @property
    def is_well(self) -> bool:
        """Whether the last report that was sent by this way arrived."""
        return not self._outcome.error and self._outcome.succeeded_at > float("-inf")

    def offer_second(self, report: NodeReport) -> None:
        """Hands a report to the second way, if there is one that has not had it or a newer one."""
        if self.second is not None:
            self.second._hand_over(report)  # noqa: SLF001 - each is the other's second way

    def wait_sent(self, seq: int, seconds: float) -> bool:
        """Waits until a report with this `seq` or a later one is sent, at most so long.

        It is sent by both ways at once: EventBridge takes it sooner than the URL answers.
        """
        with self._changed:
            self._gives_way_until = 0.0
            self._changed.notify_all()
            return self._changed.wait_for(lambda: self._sent_seq >= seq, seconds)

    def start(self) -> None:
        """Start the thread that sends the reports."""
        self._system.start_thread(self._run)

    def _run(self) -> None:
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._next is not None)
                while not self._is_done() and self._gives_way_until > self._system.monotonic():
                    self._changed.wait(self._gives_way_until - self._system.monotonic())
                report = None if self._is_done() else self._next
                self._next = None
            if report is None:
                continue
            try:
                self._put(report)
            except AwsError as error:
                self._outcome.record_failure(error.code, str(error))
                self.offer_second(report)
                continue
            self._outcome.record_success()
            self._sent(report)

    def _note_sent(self, report: NodeReport) -> None:
        """By whichever way; the same one is counted once."""
        with self._changed:
            if self.taken is None or _number(report) > _number(self.taken[0]):
                self.taken = report, self._system.monotonic()
                self._sent_seq, self.sent_count = report.seq, self.sent_count + 1
            self._changed.notify_all()


def _number(report: NodeReport) -> tuple[int, int]:
    return report.incarnation, report.seq
