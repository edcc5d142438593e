"""Processes that have a cluster each, in a sandbox that leaves nothing, and tell as they go."""

from __future__ import annotations

import json
import os
import queue
import subprocess
import sys
import tempfile
import threading
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import IO, Any

from tools.lab.cluster import sandbox

_TAIL = 3000
Command = Callable[[int], Sequence[str]]
"""A Python module and its arguments, by the descriptor that it has to tell lines of JSON to."""


class WorkerError(Exception):
    """The lab itself broke: nothing can be said of the product."""


@dataclass
class _Worker:
    """A cluster's own process, what it tells, and all else that it says."""

    process: subprocess.Popen[bytes]
    told: IO[str]
    output: IO[bytes]

    def tail(self) -> str:
        """The last that it said."""
        self.output.seek(0)
        return self.output.read().decode(errors="replace")[-_TAIL:]


def run_workers(commands: Sequence[Command]) -> Iterator[dict[str, Any]]:
    """Runs them side by side and gives what each tells, as it comes.

    Raises:
        WorkerError: one told that it is `broken`, or ended badly.
    """
    told: queue.SimpleQueue[tuple[_Worker, str]] = queue.SimpleQueue()
    # Started here and not in the threads: a worker dies with the thread that started it.
    workers = [_start(command) for command in commands]
    for worker in workers:
        threading.Thread(target=_listen, args=(worker, told), daemon=True).start()
    try:
        left = len(workers)
        while left:
            worker, text = told.get()
            if text:
                data = json.loads(text)
                if "broken" in data:
                    raise WorkerError(str(data["broken"]))
                yield data
                continue
            left -= 1
            if worker.process.wait() != 0:
                raise WorkerError(worker.tail())
    finally:
        for worker in workers:
            worker.process.kill()
            worker.process.wait()


def _listen(worker: _Worker, told: queue.SimpleQueue[tuple[_Worker, str]]) -> None:
    """Passes on what a worker tells, line by line; an empty line is its end."""
    for text in worker.told:
        told.put((worker, text))
    told.put((worker, ""))


def _start(command: Command) -> _Worker:
    read_end, write_end = os.pipe()
    output: IO[bytes] = tempfile.TemporaryFile()  # noqa: SIM115 - for the worker's whole life
    process = sandbox.start(
        [sys.executable, "-m", *command(write_end)], output=output, pass_fds=(write_end,)
    )
    os.close(write_end)
    return _Worker(process, os.fdopen(read_end), output)
