"""The daemon's background tasks, and what happens if one of them raises an exception.

An *essential* task is needed to claim, start or monitor a resource. Its exception ends the process,
so that systemd restarts the agent. The exception of an *optional* task is logged and shown by
`eip-agent status`, and the task is retried. docs/internals/architecture.md lists both kinds.
"""

from __future__ import annotations

import contextlib
import logging
import math
from collections.abc import Iterator
from threading import Event
from typing import Callable, NamedTuple

from eip_agent.log import CallStatus, log_traceback
from eip_agent.state_store import StateStore
from eip_agent.system import CommandError

RETRY_SECONDS = 5.0
"""The pause after an error in an optional task. The task's `wake` event does not shorten it."""


class Task(NamedTuple):
    """A loop that the daemon runs in a dedicated thread.

    Attributes:
        name: Identifies the task in the log and in `eip-agent status`.
        step: Runs one iteration, and returns the number of seconds to wait before the next.
        wake: An event that ends the wait early, if the task has one.
        is_optional: Whether the daemon continues if `step` raises an exception.
        on_error: Receives the message of such an error, to mark the task's results as unknown.
    """

    name: str
    step: Callable[[], float]
    wake: Event | None = None
    is_optional: bool = False
    on_error: Callable[[str], None] | None = None


def run_task(task: Task, store: StateStore) -> None:
    """Run a task forever, or until the step of an essential task raises an exception."""
    never_set = store.system.new_event()
    while True:
        wake, delay_seconds = never_set, RETRY_SECONDS  # These remain if the step fails.
        with (
            contain_errors(store, task.name, task.on_error)
            if task.is_optional
            else contextlib.nullcontext()
        ):
            wake, delay_seconds = task.wake or never_set, task.step()
        if wake.wait(delay_seconds):
            wake.clear()


@contextlib.contextmanager
def contain_errors(
    store: StateStore, name: str, on_error: Callable[[str], None] | None = None
) -> Iterator[None]:
    """Record the outcome of optional work in `store.optional_tasks`, and suppress its exception.

    A failed command or system call is expected at times. Any other exception is a defect, so its
    traceback is logged too, unless the previous attempt raised the same type.
    """
    status = store.optional_tasks.setdefault(name, CallStatus(name, store.system.monotonic))
    status.running_since = store.system.monotonic()
    try:
        yield
    except Exception as error:  # noqa: BLE001 - optional work must never end the daemon
        code, previous_code = type(error).__name__, status.code
        is_expected = isinstance(error, (CommandError, OSError))
        status.record_failure(code, str(error) if is_expected else f"{code}: {error}")
        if not is_expected and code != previous_code:
            log_traceback(logging.ERROR, error)
        if on_error:
            on_error(status.error)
    else:
        status.record_success()
    status.running_since = math.inf


def check_timeout(task: Task, store: StateStore, timeout_seconds: float) -> None:
    """Treat an optional task as failing while its step is overdue. Call this in another thread."""
    status = store.optional_tasks.get(task.name)
    if status and store.system.monotonic() - status.running_since > timeout_seconds:
        status.record_failure("timeout", f"no result within {timeout_seconds:g} s")
        if task.on_error:
            task.on_error(status.error)
