"""Background tasks that run immediately or after a delay."""

from __future__ import annotations

import concurrent.futures
import threading
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable


class Scheduler:
    """Runs tasks on a thread pool until it is closed."""

    def __init__(self, threads: int = 64) -> None:
        self._pool = concurrent.futures.ThreadPoolExecutor(threads, "emulator-scheduler")
        self._lock = threading.Lock()
        self._timers: set[threading.Timer] = set()
        self._closed = False

    def run(self, seconds: float, task: Callable[[], None]) -> None:
        """Run `task` after `seconds`. Exceptions are passed to `threading.excepthook`."""
        if seconds <= 0:
            self._submit(task)
            return

        def fire() -> None:
            with self._lock:
                self._timers.discard(timer)
            self._submit(task)

        timer = threading.Timer(seconds, fire)
        timer.daemon = True
        with self._lock:
            if self._closed:
                return
            self._timers.add(timer)
        timer.start()

    def _submit(self, task: Callable[[], None]) -> None:
        with self._lock:
            if not self._closed:
                self._pool.submit(task).add_done_callback(self._report_exception)

    def _report_exception(self, future: concurrent.futures.Future[None]) -> None:
        if not future.cancelled() and (error := future.exception()) and not self._closed:
            threading.excepthook(
                threading.ExceptHookArgs(
                    (type(error), error, error.__traceback__, threading.current_thread())
                )
            )

    def close(self) -> None:
        """Cancel all tasks that have not started."""
        with self._lock:
            self._closed = True
            timers = list(self._timers)
        for timer in timers:
            timer.cancel()
        self._pool.shutdown(wait=False, cancel_futures=True)
