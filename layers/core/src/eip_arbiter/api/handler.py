"""The handler for operators' requests. `events/invoke/` has sample payloads."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any

from eip_arbiter.api.commands import operate
from eip_arbiter.api.failover import RequestWaiter
from eip_arbiter.api.queries import Inspection
from eip_arbiter.api.requests import RefusedError
from eip_arbiter.ports import LambdaContext


@dataclass(frozen=True)
class ApiHandler:
    """Handles direct invocations from the CLI, the dashboard and scripts.

    Attributes:
        inspection: The arbiter, and the readers for the table and EC2.
        log_refusal: Logs the message of a refused request.
        sleep: Waits for a number of seconds between two polls of a failover request.
    """

    inspection: Inspection
    log_refusal: Callable[[str], None]
    sleep: Callable[[float], None] = time.sleep

    def __call__(self, event: Any, context: LambdaContext) -> dict[str, Any]:
        """Run one request and return its response. A refused request changes nothing."""
        arbiter = self.inspection.arbiter.for_invocation(context.get_remaining_time_in_millis())
        inspection = replace(self.inspection, arbiter=arbiter)
        wait = RequestWaiter(arbiter, inspection.reader, self.sleep).wait
        try:
            return operate(arbiter, event, context.aws_request_id, inspection.verbs(), wait)
        except RefusedError as refused:
            self.log_refusal(str(refused))
            return refused.to_json()
