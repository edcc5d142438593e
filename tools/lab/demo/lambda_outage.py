"""An outage of Lambda in the AWS emulator, which takes the arbiter and its dashboard down."""

from __future__ import annotations

from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.faults import Fault


class LambdaOutage:
    """Makes Lambda refuse requests and hold back its queued events. Other services keep working."""

    def __init__(self, aws: AwsEmulator) -> None:
        self._aws = aws
        self._fault: Fault | None = None

    def begin(self) -> None:
        """Begin the outage."""
        self._fault = self._fault or self._aws.faults.set(
            "error", service="lambda", code="ServiceUnavailable", status=503
        )
        self._aws.functions.async_queue_stalled = True  # EventBridge invokes without an API call.

    def end(self) -> None:
        """End the outage, after which Lambda runs the queued events."""
        if self._fault:
            self._fault.clear()
        self._fault = None
        self._aws.functions.async_queue_stalled = False
