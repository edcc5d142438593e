"""Which reports the limiter drops before they cause an AWS call, and which it never drops."""

from __future__ import annotations

from dataclasses import replace

import pytest
from eip_arbiter.arbitration.ratelimit import DROP_LOG_INTERVAL_MS, TOKENS_PER_SECOND, ReportLimiter

from tests.support import builders


class LimiterHarness:
    """The limiter of one Lambda execution environment, and a node that sends numbered reports."""

    def __init__(self) -> None:
        self.now_ms, self.logged = builders.NOW, list[tuple[str, str]]()
        self.limiter = ReportLimiter(clock=lambda: self.now_ms, log_rejection=self._log_rejection)
        self.sent = 0

    def _log_rejection(self, reason: str, message: str) -> None:
        self.logged.append((reason, message))

    def is_dropped(self, seq: int, node: int = 1) -> bool:
        return self.limiter.should_drop(replace(builders.node_report(node), seq=seq))

    def send_reports(self, seconds: int, per_second: float, share: float = 1.0) -> int:
        """Send reports at this rate, and return how many the limiter accepts.

        `share` is the fraction of the node's reports that reaches this execution environment.
        """
        accepted, credit = 0, 0.0
        for _ in range(int(seconds * per_second)):
            self.sent, credit = self.sent + 1, credit + share
            self.now_ms += int(1000 / per_second)
            if credit >= 1.0:
                credit -= 1.0
                accepted += not self.is_dropped(self.sent)
        return accepted


@pytest.fixture
def harness() -> LimiterHarness:
    return LimiterHarness()


@pytest.mark.slow
def test_reports_at_normal_agent_rates_are_never_dropped(harness: LimiterHarness) -> None:
    for _ in range(20):
        assert harness.send_reports(30, 4) == 120, "reports during a claim"
        assert harness.send_reports(60, 1) == 60, "fast reporting"
        assert harness.send_reports(3_600, 0.1) == 360, "steady state"
    assert harness.send_reports(36_000, 0.1, share=0.01) == 36, (
        "other environments received the rest"
    )
    assert harness.logged == []


def test_highest_agent_rate_passes_on_both_transports(harness: LimiterHarness) -> None:
    """A claim is reported four times per second for 30 s, and each change adds a report."""
    for per_second, seconds in [(5, 29), (1, 300)] * 3:
        for _ in range(per_second * seconds):
            harness.sent, harness.now_ms = harness.sent + 1, harness.now_ms + 1_000 // per_second
            assert not harness.is_dropped(harness.sent), "via the function URL"
            assert not harness.is_dropped(harness.sent), "via EventBridge"


@pytest.mark.parametrize("share", [1.0, 0.5])
def test_node_above_the_limit_loses_only_its_excess_reports(
    harness: LimiterHarness, share: float
) -> None:
    harness.send_reports(120, 10, share)
    for _ in range(60):
        assert harness.send_reports(2, 10, share) == pytest.approx(10 * share, abs=1)


def test_backlog_of_one_minute_is_accepted_in_one_burst(harness: LimiterHarness) -> None:
    assert not any(harness.is_dropped(seq) for seq in range(60 * 4))


@pytest.mark.slow
@pytest.mark.parametrize("share", [1.0, 0.01], ids=["all reports", "one percent"])
def test_flood_is_dropped_even_if_this_environment_receives_only_a_small_share(
    harness: LimiterHarness, share: float
) -> None:
    """If each throttled write takes 0.5 s, an environment receives only two reports per second."""
    assert harness.send_reports(1, 500, share) <= 305
    harness.logged.clear()
    # Each accepted report is charged for the reports that other environments have received.
    assert harness.send_reports(60, 500, share) <= 60 * TOKENS_PER_SECOND * share + 1
    assert 0 < len(harness.logged) <= 60_000 / DROP_LOG_INTERVAL_MS + 1
    reason, message = harness.logged[-1]
    count, _, rest = message.partition(" ")
    assert int(count) == pytest.approx(5_000 * share, rel=0.03)
    assert (reason, rest) == (
        "rate_limited",
        f"reports of i-00000000000000001 dropped: more than {TOKENS_PER_SECOND:g} a second",
    )
    assert not harness.is_dropped(1, node=2), "another node's report must be accepted"
    harness.now_ms += 1_000
    assert harness.send_reports(60, 1) == 60, "reports must be accepted after the flood"


@pytest.mark.parametrize(
    "incarnation_step", [0, 1], ids=["same report", "new incarnation each time"]
)
def test_flood_is_dropped_even_if_its_sequence_number_does_not_increase(
    harness: LimiterHarness, incarnation_step: int
) -> None:
    report, accepted = builders.node_report(1), 0
    for number in range(2 * 600):
        harness.now_ms += 500
        incarnation = report.incarnation + incarnation_step * number
        accepted += not harness.limiter.should_drop(replace(report, incarnation=incarnation))
    assert accepted < 2 * 600 * 0.95


def test_reports_are_accepted_after_the_clock_steps_back(harness: LimiterHarness) -> None:
    harness.send_reports(10, 4)
    harness.now_ms -= 3_600_000
    assert harness.send_reports(600, 4) == 2_400


def test_rejections_are_logged_individually_up_to_a_limit_per_sender(
    harness: LimiterHarness,
) -> None:
    assert all(harness.limiter.should_log_rejection("a") for _ in range(300))
    assert not harness.limiter.should_log_rejection("a")
    assert harness.limiter.should_log_rejection("b")
    assert "1 rejected events of a dropped" in harness.logged[0][1]


def test_delayed_reports_do_not_make_current_reports_count_as_a_flood() -> None:
    """After an outage, EventBridge delivers old reports between the current ones."""
    limiter = ReportLimiter(
        clock=lambda: builders.NOW, log_rejection=lambda _reason, _message: None
    )
    for number in range(10):
        assert not limiter.should_drop(builders.node_report(1, seq=1_000 + number))
        limiter.should_drop(builders.node_report(1, seq=1 + number))


@pytest.mark.parametrize("restarts", [0, 1], ids=["same agent process", "earlier agent process"])
def test_current_report_is_accepted_while_a_backlog_is_dropped(
    harness: LimiterHarness, restarts: int
) -> None:
    assert not harness.is_dropped(1_000)
    old = builders.node_report(1)
    old = replace(old, incarnation=old.incarnation - restarts)
    dropped = [harness.limiter.should_drop(replace(old, seq=seq)) for seq in range(400)]
    assert dropped[-1]
    assert not harness.is_dropped(1_001)


def test_future_incarnation_does_not_make_later_reports_count_as_old(
    harness: LimiterHarness,
) -> None:
    harness.limiter.should_drop(builders.node_report(1, incarnation=builders.NOW // 1000 + 86_400))
    assert harness.send_reports(120, 4) == 480
