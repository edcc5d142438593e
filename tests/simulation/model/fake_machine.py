"""Fakes of the agent's operating system: clocks, threads, files and the Unix socket."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Self

from tests.simulation.model.clock import (
    BOOT_SECONDS,
    EPOCH_SECONDS,
    Condition,
    Event,
    Loop,
    Process,
)
from tests.simulation.product import CommandResult, Files, Handler, System

RUN_DIRECTORY = "/run/eip-agent/"


class FakeSystem(System):
    """Virtual time, and threads that are tasks of one simulated process."""

    def __init__(
        self, loop: Loop, process: Process, run: Callable[[Sequence[str], float], CommandResult]
    ) -> None:
        self._loop, self._process, self._run = loop, process, run

    def monotonic(self) -> float:
        return self._loop.now + BOOT_SECONDS

    def time(self) -> float:
        return self._loop.now + EPOCH_SECONDS + self._process.clock_offset

    def new_event(self) -> Any:
        return Event()

    def new_condition(self) -> Any:
        return Condition()

    def start_thread(self, target: Callable[[], object]) -> None:
        self._loop.spawn(target, self._process)

    def run(
        self,
        command: Sequence[str],
        timeout_seconds: float,
        environment: Mapping[str, str] | None = None,  # noqa: ARG002 - no fake tool reads it
    ) -> CommandResult:
        return self._run(command, timeout_seconds)


class FakeFiles(Files):
    """A node's files. They outlive the agent's process, and a reboot deletes those in /run."""

    def __init__(self, flags: dict[str, tuple[str, float]]) -> None:
        """Share `flags`, the files in /run by name, with the resource agent."""
        self._flags = flags
        self._documents: dict[str, Mapping[str, Any]] = {}

    def reboot(self) -> None:
        """Empty /run."""
        self._flags.clear()
        kept = self._documents.items()
        self._documents = {path: value for path, value in kept if not path.startswith("/run/")}

    def make_directory(self, path: str) -> None:
        """Do nothing, because the fake has no directories."""

    def read_json(self, path: str) -> dict[str, Any]:
        # Files are written far more often than they are read, so they are serialized here.
        text = json.dumps(self._documents.get(path, {}), default=dict)
        return dict(json.loads(text))

    def write_json(self, path: str, value: Mapping[str, Any]) -> None:
        self._documents[path] = value

    def exists(self, path: str) -> bool:
        return path.removeprefix(RUN_DIRECTORY) in self._flags or path in self._documents

    def touch(self, path: str) -> None:
        self._flags.setdefault(path.removeprefix(RUN_DIRECTORY), ("", 0.0))

    def remove(self, path: str) -> bool:
        flag = self._flags.pop(path.removeprefix(RUN_DIRECTORY), None)
        return flag is not None or self._documents.pop(path, None) is not None


class FakeServer:
    """The agent's socket: `Node` passes each request directly to the handler."""

    handler: Handler
    is_started = False

    def listen(self, handler: Handler) -> Self:
        """Register the agent's request handler."""
        self.handler = handler
        return self

    def start(self) -> None:
        """Start to accept requests."""
        self.is_started = True
