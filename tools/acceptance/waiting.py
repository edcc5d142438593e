"""Every wait of the run: it has an end, and says what it waited for."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import TypeVar

from botocore.exceptions import BotoCoreError, ClientError

Found = TypeVar("Found")
LIMIT_MINUTES = 90
"""After so long a run stops measuring and cleans up."""


class AcceptanceError(Exception):
    """Something could not be done; the message is for the person who runs it."""


class TooLateError(AcceptanceError):
    """What was waited for did not come in time."""


class SilentError(AcceptanceError):
    """A node does not take its command."""


class NeedsError(AcceptanceError):
    """A row cannot be measured because of what another one has found."""

    def __init__(self, row_id: str) -> None:
        super().__init__(f"needs `{row_id}`")


def reason(error: Exception) -> str:
    """What a person is told of an error; of one that nobody foresaw, its kind as well."""
    if isinstance(error, (AcceptanceError, BotoCoreError, ClientError)):
        return str(error)
    return f"{type(error).__name__}: {error}"


@dataclass(frozen=True, slots=True)
class Pace:
    """How long things may take at AWS, in seconds, and how often the moves are repeated."""

    poll: float = 5.0
    look: float = 0.5
    stack: float = 900.0
    boot: float = 900.0
    ready: float = 300.0
    command: float = 900.0
    lead: float = 5.0
    came: float = 45.0
    went: float = 300.0
    message: float = 180.0
    metric: float = 420.0
    names: float = 90.0
    failover: float = 180.0
    follow: float = 10.0
    tags: float = 60.0
    client: float = 60.0
    whole: float = 60.0 * LIMIT_MINUTES
    moves: int = 20

    def within(
        self, look: Callable[[], object], seconds: float, every: float | None = None
    ) -> bool:
        """Whether `look` finds something in time, where that it does not is an answer too."""
        deadline = time.monotonic() + seconds
        while not look():
            if time.monotonic() >= deadline:
                return False
            time.sleep(self.poll if every is None else every)
        return True

    def until(
        self,
        look: Callable[[], Found | None],
        what: str,
        seconds: float,
        every: float | None = None,
    ) -> Found:
        """Returns the first thing that `look` finds.

        Raises:
            TooLateError: There was none in time.
        """
        deadline = time.monotonic() + seconds
        while True:
            found = look()
            if found:
                return found
            if time.monotonic() >= deadline:
                raise TooLateError(f"after {seconds:.0f} s still not: {what}")
            time.sleep(self.poll if every is None else every)
