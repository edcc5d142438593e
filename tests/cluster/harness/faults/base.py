"""Types and helpers that all fault injectors share."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager
from pathlib import Path

from tools.lab.environment import Environment

PROBE_TIMEOUT_SECONDS = 0.4
"""How long a verifier waits for a connection or a command that the fault should block."""


Verifier = Callable[[], str]
"""Returns an empty string if the fault took effect, and an error message if it did not."""

Injector = Callable[[Environment, str], AbstractContextManager[Verifier]]
"""Injects a fault on the named node. Faults that affect all nodes ignore the name."""


def verify_frozen(pids: list[int]) -> str:
    """Return an error message unless there are processes and SIGSTOP has suspended all of them."""
    states = {pid: Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] for pid in pids}
    return "" if set(states.values()) == {"T"} else f"not all processes are frozen: {states}"
