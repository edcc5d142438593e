"""Puts a time limit on calls that cannot be interrupted, such as calls into a C library."""

from __future__ import annotations

import queue
import threading
from typing import Callable, Generic, TypeVar

Result = TypeVar("Result")


class Worker(Generic[Result]):
    """Runs one call at a time in a single background thread. Use it from one thread.

    A call that times out keeps running. No other call starts until it has returned, so a library
    that hangs costs one thread and is never entered twice. The late result is discarded.
    """

    def __init__(self, name: str) -> None:
        self._requests: queue.SimpleQueue[Callable[[], Result]] = queue.SimpleQueue()
        self._results: queue.SimpleQueue[Result | Exception] = queue.SimpleQueue()
        self._is_overdue = False
        threading.Thread(target=self._run, name=name, daemon=True).start()

    def call(self, function: Callable[[], Result], timeout_seconds: float) -> Result:
        """Return the result of `function`, or raise its exception.

        Raises:
            TimeoutError: The call took too long, or an earlier call has still not returned.
        """
        try:
            if self._is_overdue:
                self._results.get_nowait()
            self._requests.put(function)
            result = self._results.get(timeout=timeout_seconds)
        except queue.Empty:
            self._is_overdue = True
            raise TimeoutError from None
        self._is_overdue = False
        if isinstance(result, Exception):
            raise result
        return result

    def _run(self) -> None:
        while True:
            function = self._requests.get()
            try:
                self._results.put(function())
            except Exception as error:  # noqa: BLE001 - `call` raises it in the calling thread
                self._results.put(error)
