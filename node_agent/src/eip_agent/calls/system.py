"""The operating system services that the agent uses: clocks, threads and commands.

The daemon's components do not call `time`, `threading` or `subprocess` directly. They use a
`System`, so that the simulation can run them in virtual time.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Mapping, Sequence
from typing import Callable

from eip_agent.calls.commands import CHANGE_TIMEOUT_SECONDS, CommandResult, run_command


class System:
    """The real clocks, threads and commands. A fake overrides the methods that it replaces."""

    def monotonic(self) -> float:
        """Return the seconds on a clock that never goes backward."""
        return time.monotonic()

    def time(self) -> float:
        """Return the seconds since the epoch on this machine's clock, which may be wrong."""
        return time.time()

    def new_event(self) -> threading.Event:
        """Return an event that is not set."""
        return threading.Event()

    def new_condition(self) -> threading.Condition:
        """Return a condition variable with a reentrant lock."""
        return threading.Condition(threading.RLock())

    def start_thread(self, target: Callable[[], object]) -> None:
        """Run `target` in a new daemon thread."""
        threading.Thread(target=target, daemon=True).start()

    def run(
        self,
        command: Sequence[str],
        timeout_seconds: float,
        environment: Mapping[str, str] | None = None,
    ) -> CommandResult:
        """Run a command until it exits or times out; `environment` adds to the agent's own."""
        return run_command(command, timeout_seconds, environment)

    def try_command(self, command: Sequence[str], arguments: Sequence[str]) -> str:
        """Run a Pacemaker tool that changes something; return its error, or "" on success."""
        done = self.run([*command, *arguments], CHANGE_TIMEOUT_SECONDS)
        return "" if done.status == 0 else done.describe_error(done.combined_output)


REAL_SYSTEM = System()
