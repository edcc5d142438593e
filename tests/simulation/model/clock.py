"""Virtual time: an event loop, tasks that run as greenlets, and processes that can be frozen.

This module never reads a real clock. When shipped code sleeps or waits on a condition or an event,
it uses the replacements below, so the result of a run depends only on its seed.
"""

from __future__ import annotations

import heapq
import types
from collections.abc import Callable, Iterable
from typing import Any, Self

from greenlet import GreenletExit, getcurrent, greenlet

EPOCH_SECONDS = 1_795_352_400.0
BOOT_SECONDS = 1_000.0
"""The value of every machine's monotonic clock at the start of a run."""

OVERSHOOT_SECONDS = 1e-6
"""A wait times out slightly late, as a real one does, so that rounding never ends it early."""

Callback = Callable[[], Any]


class Process:
    """A group of tasks that are frozen or killed together. Timers are deferred while frozen."""

    __slots__ = ("alive", "backlog", "clock_offset", "frozen", "name")

    def __init__(self, name: str, clock_offset: float = 0.0) -> None:
        self.name = name
        self.alive, self.frozen = True, False
        self.backlog: list[Callback] = []
        self.clock_offset = clock_offset

    def kill(self) -> None:
        """End the process immediately."""
        self.alive = False
        self.backlog.clear()


class Task(greenlet):
    """A simulated thread. `invocation` is the Lambda invocation that it belongs to, if any."""

    process: Process | None = None
    invocation: Any = None


class Timer:
    """A scheduled callback that can be canceled."""

    __slots__ = ("callback", "process")

    def __init__(self, callback: Callback | None, process: Process | None) -> None:
        self.callback, self.process = callback, process

    def cancel(self) -> None:
        """Prevent the callback from running."""
        self.callback = None


class Loop:
    """The event loop. `now` is the number of seconds since the start of the run."""

    def __init__(self) -> None:
        self.now = 0.0
        self.process: Process | None = None
        self._queue: list[tuple[float, int, Timer]] = []
        self._count = 0
        self._hub = getcurrent()
        self._tasks: list[Task] = []

    def at(self, delay: float, callback: Callback, process: Process | None = None) -> Timer:
        """Schedule a callback to run after `delay` seconds, as a part of the given process."""
        self._count += 1
        timer = Timer(callback, process)
        heapq.heappush(self._queue, (self.now + delay, self._count, timer))
        return timer

    def run_until(self, end: float) -> None:
        """Run all callbacks that are due by `end`, and advance the clock to that time."""
        queue = self._queue
        while queue and queue[0][0] <= end:
            self.now, _, timer = heapq.heappop(queue)
            if timer.callback is not None:
                self._dispatch(timer.callback, timer.process)
        self.now = end

    def _dispatch(self, callback: Callback, process: Process | None) -> None:
        if process is not None:
            if not process.alive:
                return
            if process.frozen:
                process.backlog.append(callback)
                return
        self.process = process
        callback()

    def freeze(self, process: Process) -> None:
        """Suspend a process."""
        process.frozen = True

    def thaw(self, process: Process) -> None:
        """Resume a process, and run its deferred callbacks in their original order."""
        process.frozen = False
        backlog, process.backlog = process.backlog, []
        for callback in backlog:
            self.at(0.0, callback, process)

    def spawn(self, function: Callable[[], Any], process: Process | None = None) -> Task:
        """Create a task that starts after the callbacks that are already due."""
        task = Task(function, self._hub)
        task.process = process
        self._tasks.append(task)
        self.at(0.0, task.switch, process)
        return task

    def sleep(self, seconds: float) -> None:
        """Suspend the calling task for a period of virtual time."""
        task = getcurrent()
        self.at(seconds, task.switch, task.process)  # type: ignore[attr-defined]
        self._hub.switch()

    def pause(self) -> Any:
        """Suspend the calling task until a callback switches to it."""
        return self._hub.switch()

    def close(self) -> None:
        """End all tasks, because the garbage collector cannot free a suspended greenlet."""
        for task in self._tasks:
            while not task.dead:  # A `finally` block can suspend the task again.
                task.throw()
        self._tasks.clear()


class _CurrentLoop:
    """Holds the event loop of the current run for the fakes below."""

    loop = Loop()


CURRENT = _CurrentLoop()


class _Waiter:
    __slots__ = ("done", "task")

    def __init__(self) -> None:
        self.task = getcurrent()
        self.done = False

    def wake(self) -> None:
        if not self.done:
            self.done = True
            self.task.switch()


def _wait(waiters: list[_Waiter], timeout: float | None) -> None:
    loop, waiter = CURRENT.loop, _Waiter()
    waiters.append(waiter)
    timer = None
    process = waiter.task.process  # type: ignore[attr-defined]
    if timeout is not None:
        timer = loop.at(max(0.0, timeout) + OVERSHOOT_SECONDS, waiter.wake, process)
    loop.pause()
    if timer is not None:
        timer.cancel()
    if waiter in waiters:  # It timed out; an event that is never set would otherwise keep it.
        waiters.remove(waiter)


class Condition:
    """Replaces `threading.Condition`. Tasks are never preempted, so no lock is needed."""

    def __init__(self) -> None:
        self._waiters: list[_Waiter] = []

    def __enter__(self) -> None:
        pass

    def __exit__(self, *_: object) -> None:
        pass

    def wait(self, timeout: float | None = None) -> None:
        """Wait for a notification or the timeout."""
        _wait(self._waiters, timeout)

    def notify_all(self) -> None:
        """Wake all waiting tasks."""
        waiters, self._waiters = self._waiters, []
        for waiter in waiters:
            if not waiter.done:
                CURRENT.loop.at(0.0, waiter.wake, waiter.task.process)  # type: ignore[attr-defined]


class Event:
    """Replaces `threading.Event`."""

    def __init__(self) -> None:
        self._set = False
        self._condition = Condition()

    def set(self) -> None:
        """Set the event and wake all waiting tasks."""
        self._set = True
        self._condition.notify_all()

    def clear(self) -> None:
        self._set = False

    def wait(self, timeout: float | None = None) -> bool:
        """Wait until the event is set; return False on a timeout."""
        if not self._set:
            self._condition.wait(timeout)
        return self._set


class Pool:
    """Replaces `ThreadPoolExecutor`. Its tasks belong to the calling Lambda invocation.

    If one task raises an exception or the invocation ends, all tasks stop immediately.
    """

    def __init__(self, _workers: int) -> None:
        self._process = Process("pool")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._process.kill()

    def map(self, function: Callable[[Any], Any], items: Iterable[Any]) -> list[Any]:
        """Call the function for all items concurrently, and return the results in order."""
        loop, caller, inputs = CURRENT.loop, getcurrent(), list(items)
        results: dict[int, Any] = {}
        errors: list[BaseException] = []

        def work(number: int, item: Any) -> None:
            try:
                results[number] = function(item)
            except GreenletExit:
                raise
            except BaseException as error:  # noqa: BLE001 - re-raised in the calling task
                errors.append(error)
                self._process.kill()
            if errors or len(results) == len(inputs):
                loop.at(0.0, caller.switch, caller.process)  # type: ignore[attr-defined]

        for number, item in enumerate(inputs):
            task = loop.spawn(lambda n=number, i=item: work(n, i), self._process)  # type: ignore[misc]
            task.invocation = caller.invocation  # type: ignore[attr-defined]
        loop.pause()
        if errors:
            raise errors[0]
        return [results[number] for number in range(len(inputs))]


def _monotonic() -> float:
    return CURRENT.loop.now + BOOT_SECONDS


def _time() -> float:
    process = CURRENT.loop.process
    offset = 0.0 if process is None else process.clock_offset
    return CURRENT.loop.now + EPOCH_SECONDS + offset


def _sleep(seconds: float) -> None:
    CURRENT.loop.sleep(seconds)


time = types.SimpleNamespace(monotonic=_monotonic, time=_time, sleep=_sleep)
"""Replaces the `time` module. The wall clock is that of the calling process."""
