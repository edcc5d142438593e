"""The handler for the per-minute check."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Any

from eip_arbiter.handlers import LambdaContext
from eip_arbiter.watch.watching import Reconciler


@dataclass(frozen=True)
class ReconcilerHandler:
    """Handles the events of the one-minute schedule."""

    watch: Reconciler

    def __call__(self, _event: Any, context: LambdaContext) -> dict[str, int]:
        """Check every cluster once, and return the counts of `Watch.run`.

        An AWS error is raised. The next run checks again, and `WatchAlarm` fires after three
        failed runs.
        """
        arbiter = self.watch.arbiter.for_invocation(context.get_remaining_time_in_millis())
        return replace(self.watch, arbiter=arbiter).run()
