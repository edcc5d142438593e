"""What is dropped before it costs a call to AWS, and what never is."""

from __future__ import annotations

from dataclasses import replace

import pytest
from eip_arbiter.arbitration.ratelimit import DROP_LOG_INTERVAL_MS, TOKENS_PER_SECOND, ReportLimiter
from support import builders


class Door:
    """One environment's intake, and a node in front of it that numbers what it sends."""

    def __init__(self) -> None:
        self.now_ms, self.told = builders.NOW, list[tuple[str, str]]()
        self.intake = ReportLimiter(clock=lambda: self.now_ms, log_rejection=self._tell)
        self.sent = 0

    def _tell(self, reason: str, sentence: str) -> None:
        self.told.append((reason, sentence))

    def drops(self, seq: int, node: int = 1) -> bool:
        return self.intake.should_drop(replace(builders.node_report(node), seq=seq))

    def hears(self, seconds: int, per_second: float, share: float = 1.0) -> int:
        """How many get in of those that come here: a share of what the node sends."""
        got_in, came = 0, 0.0
        for _ in range(int(seconds * per_second)):
            self.sent, came = self.sent + 1, came + share
            self.now_ms += int(1000 / per_second)
            if came >= 1.0:
                came -= 1.0
                got_in += not self.drops(self.sent)
        return got_in


@pytest.fixture
def door() -> Door:
    return Door()


def test_what_an_agent_sends_is_never_dropped(door: Door) -> None:
    for _ in range(20):
        assert door.hears(30, 4) == 120, "claims"
        assert door.hears(60, 1) == 60, "an alert"
        assert door.hears(3_600, 0.1) == 360, "calm"
    assert door.hears(36_000, 0.1, share=0.01) == 36, "other environments took the rest"
    assert door.told == []


def test_a_queue_that_stood_for_a_minute_hands_over_all_that_it_kept(door: Door) -> None:
    assert not any(door.drops(seq) for seq in range(60 * 4))


@pytest.mark.parametrize("share", [1.0, 0.01], ids=["all of it", "a hundredth"])
def test_a_flood_is_dropped_however_little_of_it_comes_here(door: Door, share: float) -> None:
    """An environment that each throttled write holds for half a second takes two a second."""
    assert door.hears(1, 500, share) <= 305
    door.told.clear()
    assert door.hears(60, 500, share) == 0
    assert 0 < len(door.told) <= 60_000 / DROP_LOG_INTERVAL_MS + 1
    reason, sentence = door.told[-1]
    number = f"{5_000 * share:.0f} reports of i-00000000000000001 dropped"
    assert (reason, sentence) == (
        "rate_limited",
        f"{number}: more than {TOKENS_PER_SECOND:g} a second",
    )
    assert not door.drops(1, node=2), "somebody else is heard"
    door.now_ms += 1_000
    assert door.hears(60, 1) == 60, "so is the node once it is calm"


@pytest.mark.parametrize("starts", [0, 1], ids=["the same again", "a new start each time"])
def test_a_flood_that_does_not_count_on_is_one_as_well(door: Door, starts: int) -> None:
    report, got_in = builders.node_report(1), 0
    for number in range(2 * 600):
        door.now_ms += 500
        incarnation = report.incarnation + starts * number
        got_in += not door.intake.should_drop(replace(report, incarnation=incarnation))
    assert got_in < 2 * 600 * 0.95


def test_a_clock_that_steps_back_mutes_nobody(door: Door) -> None:
    door.hears(10, 4)
    door.now_ms -= 3_600_000
    assert door.hears(600, 4) == 2_400


def test_malformed_events_are_told_by_themselves_while_they_are_few(door: Door) -> None:
    assert all(door.intake.should_log_rejection("a") for _ in range(300))
    assert not door.intake.should_log_rejection("a")
    assert door.intake.should_log_rejection("b")
    assert "1 rejected events of a dropped" in door.told[0][1]


def test_delayed_reports_do_not_make_current_reports_count_as_a_flood() -> None:
    """After an outage, EventBridge delivers old reports between the current ones."""
    limiter = ReportLimiter(
        clock=lambda: builders.NOW, log_rejection=lambda _reason, _message: None
    )
    for number in range(10):
        assert not limiter.should_drop(builders.node_report(1, seq=1_000 + number))
        limiter.should_drop(builders.node_report(1, seq=1 + number))
