"""Measures the product's processes: the commands, and the Lambda functions in the emulator."""

from __future__ import annotations

import ctypes
import json
import math
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import TypedDict

from tools.bench import interfaces_launcher
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.journal import Call
from tools.lab.emulator.runtime import Invocation

TIMEOUT_SECONDS = 120
_FUNCTIONS = ("Api", "ReadOnlyApi", "Reconciler")
_EC2_DELAY_SECONDS = 0.02
"""The delay of a function's dry runs, without which parallel calls would not overlap."""


class Sample(TypedDict):
    """What one run of an operation has used.

    Attributes:
        cpu_ms: The CPU time of the process and of the programs that it has run.
        tools_ms: The part of `cpu_ms` that those programs have used, such as Pacemaker's tools.
        peak_mb: The process's peak resident memory.
        calls: The number of its AWS calls.
        sequential_calls: The length of the longest chain of calls that do not overlap.
        sleep_seconds: How long a command of the CLI has asked to sleep.
    """

    cpu_ms: float
    tools_ms: float
    peak_mb: float
    calls: int
    sequential_calls: int
    sleep_seconds: float


def count_sequential(calls: Iterable[Call]) -> int:
    """Return the length of the longest chain in which each call begins after the last has ended."""
    count, free_at = 0, -math.inf
    for call in sorted(calls, key=lambda call: call.at + call.seconds):
        if call.at >= free_at:
            count, free_at = count + 1, call.at + call.seconds
    return count


def _build_sample(
    calls: Sequence[Call], seconds: float, tools_seconds: float, peak_mb: float, sleep: float
) -> Sample:
    return Sample(
        cpu_ms=round(1000 * (seconds + tools_seconds), 1),
        tools_ms=round(1000 * tools_seconds),
        peak_mb=round(peak_mb, 1),
        calls=len(calls),
        sequential_calls=count_sequential(calls),
        sleep_seconds=round(sleep, 1),
    )


def _read_cpu_seconds(pid: int) -> float:
    """Return the CPU time of another process. /proc has a resolution of only 10 ms."""
    clock = ctypes.c_int()
    if ctypes.CDLL(None).clock_getcpuclockid(pid, ctypes.byref(clock)):
        raise ProcessLookupError(pid)
    return time.clock_gettime(clock.value)


class Program:
    """The CLI or the agent.

    Args:
        folder: A new directory for the program's output.
        options: The options of the Python interpreter.
        module: The module that has the function `main`.
        import_path: Where Python finds the product.
        environment: All environment variables.
    """

    def __init__(
        self,
        folder: Path,
        options: Sequence[str],
        module: str,
        import_path: str,
        environment: Mapping[str, str],
    ) -> None:
        folder.mkdir()
        self._folder, self._environment = folder, environment
        self._python = sys.executable, *options, interfaces_launcher.__file__
        self._target = module, import_path

    def start(self, *arguments: str) -> subprocess.Popen[bytes]:
        """Start a command. The caller must call `finish`."""
        result_file = self._folder / arguments[0]
        with result_file.with_suffix(".log").open("wb") as log:
            return subprocess.Popen(
                [*self._python, result_file, *self._target, *arguments],
                env=self._environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )

    def finish(
        self, process: subprocess.Popen[bytes], command: str, successes: Collection[int] = (0,)
    ) -> list[float]:
        """Wait for a command, and return the launcher's figures.

        Raises:
            RuntimeError: The command has failed, so its figures would be those of an error.
        """
        try:
            process.wait(TIMEOUT_SECONDS)
        except subprocess.TimeoutExpired:
            process.kill()
        output = (self._folder / f"{command}.log").read_text()
        if process.wait() not in successes or "Traceback" in output:
            raise RuntimeError(f"{command} has the exit status {process.returncode}:\n{output}")
        return [float(word) for word in (self._folder / command).read_text().split()]


class Meter:
    """Collects the samples of one size.

    Each warm invocation of a function is a sample, whether the benchmark or a command has caused
    it. The invocations of one function must not overlap.
    """

    def __init__(self, aws: AwsEmulator) -> None:
        self._aws = aws
        self._samples = defaultdict[str, list[Sample]](list)
        self._cpu_seconds: dict[int, float] = {}
        self._ended_at: dict[str, float] = {}
        aws.subscribe_to_invocations(self._record_invocation)
        for operation in ("AssociateAddress", "ReplaceRoute"):
            aws.faults.set("slow", principal="Api", operation=operation, seconds=_EC2_DELAY_SECONDS)

    def run(
        self,
        name: str,
        program: Program,
        principal: str,
        arguments: Sequence[str],
        successes: Collection[int] = (0,),
    ) -> None:
        """Run a command whose AWS calls have the given principal, and record its sample."""
        started_at = self._aws.journal.now()
        figures = program.finish(program.start(*arguments), arguments[0], successes)
        calls = self._aws.journal.calls(since=started_at, principal=principal)
        self._samples[name].append(_build_sample(calls, *figures))

    @contextmanager
    def run_daemon(
        self, name: str, program: Program, principal: str, arguments: Sequence[str]
    ) -> Iterator[None]:
        """Run a command until the end of a block, and record its sample."""
        started_at, process = self._aws.journal.now(), program.start(*arguments)
        try:
            yield
        finally:
            process.terminate()
            figures = program.finish(process, arguments[0])
        calls = self._aws.journal.calls(since=started_at, principal=principal)
        self._samples[name].append(_build_sample(calls, *figures))

    def discard(self, name: str) -> None:
        """Forget an operation's samples so far."""
        self._samples.pop(name, None)

    def summarize(self) -> dict[str, Sample]:
        """Return each operation's fastest sample among those with the most calls.

        A preview or a poll makes fewer calls than the action, and noise only adds CPU time.
        """
        return {
            name: min(samples, key=lambda sample: (-sample["calls"], sample["cpu_ms"]))
            for name, samples in self._samples.items()
        }

    def _record_invocation(self, invocation: Invocation) -> None:
        function = invocation.function
        if function not in _FUNCTIONS or invocation.error:
            return
        (environment,) = self._aws.functions.get(function).environments()
        pid, since = environment.pid, self._ended_at.get(function, 0.0)
        before, self._cpu_seconds[pid] = self._cpu_seconds.get(pid), _read_cpu_seconds(pid)
        self._ended_at[function] = self._aws.journal.now()
        if before is not None:
            calls = self._aws.journal.calls(since=since, principal=function)
            peak_mb = interfaces_launcher.read_peak_mb(pid)
            sample = _build_sample(calls, self._cpu_seconds[pid] - before, 0, peak_mb, 0)
            self._samples[_name_invocation(invocation)].append(sample)
        Path(f"/proc/{pid}/clear_refs").write_text("5")  # This resets the peak. See proc(5).


def _name_invocation(invocation: Invocation) -> str:
    event = json.loads(invocation.payload)
    if invocation.function == "Reconciler":
        return "Periodic check"
    if "widgetContext" in event:
        return "Dashboard: cluster" if "cluster" in event else "Dashboard: overview"
    return f"API {event['action']}"
