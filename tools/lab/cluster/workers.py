"""Worker processes that each run a cluster in a sandbox and stream their results as JSON."""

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

_TAIL_CHARACTERS = 3000
Command = Callable[[int], Sequence[str]]
"""A function that returns the arguments for `python -m`.

It receives the file descriptor to which the worker must write one JSON object per line.
"""


class WorkerError(Exception):
    """A worker failed. This is an error in the lab, and is not a test result for the product."""


@dataclass
class _Worker:
    """A worker process, the pipe for its results, and the file for its stdout and stderr."""

    process: subprocess.Popen[bytes]
    results: IO[str]
    output: IO[bytes]

    def read_output_tail(self) -> str:
        """Return the end of the worker's output."""
        self.output.seek(0)
        return self.output.read().decode(errors="replace")[-_TAIL_CHARACTERS:]


def run_workers(commands: Sequence[Command]) -> Iterator[dict[str, Any]]:
    """Run the commands in parallel, and yield each result as it arrives.

    Raises:
        WorkerError: A worker exited with an error. The message is the end of its output.
    """
    results: queue.SimpleQueue[tuple[_Worker, str]] = queue.SimpleQueue()
    # Start the workers in this thread, because Linux kills a worker when its parent thread exits.
    workers = [_start_worker(command) for command in commands]
    for worker in workers:
        threading.Thread(target=_forward_results, args=(worker, results), daemon=True).start()
    try:
        running = len(workers)
        while running:
            worker, line = results.get()
            if line:
                yield json.loads(line)
                continue
            running -= 1
            if worker.process.wait() != 0:
                raise WorkerError(worker.read_output_tail())
    finally:
        for worker in workers:
            worker.process.kill()
            worker.process.wait()


def _forward_results(worker: _Worker, results: queue.SimpleQueue[tuple[_Worker, str]]) -> None:
    """Queue each result line of a worker, and then an empty string to mark the end."""
    for line in worker.results:
        results.put((worker, line))
    results.put((worker, ""))


def _start_worker(command: Command) -> _Worker:
    read_end, write_end = os.pipe()
    output: IO[bytes] = tempfile.TemporaryFile()  # noqa: SIM115 - used after this returns
    process = sandbox.start(
        [sys.executable, "-m", *command(write_end)], output=output, pass_fds=(write_end,)
    )
    os.close(write_end)
    return _Worker(process, os.fdopen(read_end), output)
