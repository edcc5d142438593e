"""Timers for scheduled EventBridge rules. Only `rate(...)` expressions are supported."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable

    from tools.lab.emulator.scheduler import Scheduler

_RATE = re.compile(r"rate\((?P<number>[1-9][0-9]*) (?P<unit>minute|hour|day)s?\)")
_MINUTES = {"minute": 1, "hour": 60, "day": 1440}


def parse_rate_minutes(expression: str) -> int | None:
    """Return the interval of a rate expression in minutes, or None for any other expression."""
    rate = _RATE.fullmatch(expression)
    return int(rate["number"]) * _MINUTES[rate["unit"]] if rate else None


class Schedules:
    """Fires each scheduled rule at its interval.

    Args:
        scheduler: Runs the timers.
        minute_seconds: The real duration of one scheduled minute. 0 disables all schedules.
        fire: Called with the rule's name and expression. It returns False to stop the timer if the
            rule was rescheduled or deleted.
    """

    def __init__(
        self, scheduler: Scheduler, minute_seconds: float, fire: Callable[[str, str], bool]
    ) -> None:
        self._scheduler = scheduler
        self._minute_seconds = minute_seconds
        self._fire = fire

    def start(self, rule: str, expression: str) -> None:
        """Start a rule's timer. The first event fires after one interval."""
        seconds = (parse_rate_minutes(expression) or 0) * self._minute_seconds
        if seconds <= 0:
            return

        def tick() -> None:
            if self._fire(rule, expression):
                self._scheduler.run(seconds, tick)

        self._scheduler.run(seconds, tick)
