"""Notes when the embedded AWS answers too late: no cluster keeps a promise on a starved machine."""

from __future__ import annotations

import contextlib
import threading
import time
from typing import Self

from botocore.exceptions import BotoCoreError

from tools.lab.emulator.cloud import AwsEmulator

LATE_SECONDS = 1.5
"""An agent gives up on a call then."""
_EVERY_SECONDS = 1.0


class Pulse:
    """Asks DynamoDB each second, as an agent does, while it is entered."""

    def __init__(self, aws: AwsEmulator) -> None:
        self._dynamodb = aws.client("dynamodb", "lab", read_timeout=30, connect_timeout=30)
        self._table = aws.outputs["TableName"]
        self._ended = threading.Event()
        self._thread = threading.Thread(target=self._beat, daemon=True)
        self.worst_seconds = 0.0

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._ended.set()

    @property
    def was_late(self) -> bool:
        """Whether an agent's call may have failed of it."""
        return self.worst_seconds > LATE_SECONDS

    def _beat(self) -> None:
        while not self._ended.wait(_EVERY_SECONDS):
            asked_at = time.monotonic()
            with contextlib.suppress(BotoCoreError):  # Then it took long, which is what counts.
                self._dynamodb.describe_table(TableName=self._table)
            self.worst_seconds = max(self.worst_seconds, time.monotonic() - asked_at)
