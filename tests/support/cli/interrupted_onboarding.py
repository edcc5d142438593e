"""What `test_interrupted_onboarding.py` shares with other tests."""

from __future__ import annotations

import itertools
import threading
from collections.abc import Callable
from typing import Any

import pytest
from botocore.client import BaseClient


class Killed(BaseException):
    """Simulates that the CLI process is killed."""


def run_and_kill_after(number: int, command: Callable[[], object]) -> bool:
    """Run the command, kill it after `number` mutating calls, and return True if it was killed."""
    original, counter = BaseClient._make_api_call, itertools.count(1)  # type: ignore[attr-defined] # noqa: SLF001

    def call(client: Any, operation: str, params: Any) -> Any:
        response = original(client, operation, params)
        is_cli_call = threading.current_thread() is threading.main_thread()
        if (
            is_cli_call
            and not operation.startswith(("Describe", "Get", "List"))
            and next(counter) == number
        ):
            raise Killed
        return response

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(BaseClient, "_make_api_call", call)
        try:
            command()
        except Killed:
            return True
    return False
