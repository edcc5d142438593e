"""Lookup and control of the nodes' processes. All PIDs are those of the sandbox's namespace."""

from __future__ import annotations

import os
import signal
import subprocess
import time
from pathlib import Path
from typing import Any, NamedTuple


class _Status(NamedTuple):
    name: str
    is_alive: bool
    parent: int


def _list_pids() -> list[int]:
    return [int(entry.name) for entry in os.scandir("/proc") if entry.name.isdigit()]


def get_pid_namespace(pid: int) -> str | None:
    """Return the ID of a process's PID namespace, or None if the process has exited."""
    try:
        return str(Path(f"/proc/{pid}/ns/pid").readlink())
    except OSError:
        return None


def find_processes(namespace: str, name_prefix: str = "") -> list[int]:
    """Return the live processes in a PID namespace whose names start with the prefix."""
    return [
        pid
        for pid in _list_pids()
        if get_pid_namespace(pid) == namespace and _is_running(pid, name_prefix)
    ]


def _is_running(pid: int, name_prefix: str) -> bool:
    status = _read_status(pid)
    return status is not None and status.is_alive and status.name.startswith(name_prefix)


def _find_child(parent: int) -> int | None:
    """Return the first child of a process, or None if it has no children."""
    for pid in _list_pids():
        status = _read_status(pid)
        if status is not None and status.parent == parent:
            return pid
    return None


def _read_status(pid: int) -> _Status | None:
    """Return the status of a process, or None if the process does not exist."""
    try:
        text = Path(f"/proc/{pid}/stat").read_text()
    except OSError:
        return None
    name, _, rest = text.partition("(")[2].rpartition(") ")
    state, parent, *fields = rest.split()
    # A process appears as a zombie once its main thread exits, but its other threads can still
    # hold its sockets open.
    threads = int(fields[15])  # field 20 in proc_pid_stat(5)
    return _Status(name, state != "Z" or threads > 1, int(parent))


class NodeProcess:
    """A long-running process on a node, and the `nsenter` wrapper that started it."""

    def __init__(self, wrapper: subprocess.Popen[Any]) -> None:
        self._wrapper = wrapper
        self._pid: int | None = None

    @property
    def pid(self) -> int:
        """The PID in the sandbox.

        Raises:
            ProcessLookupError: The process has exited.
        """
        while self._pid is None and self._wrapper.poll() is None:
            self._pid = _find_child(self._wrapper.pid)
        if self._pid is None or self._wrapper.poll() is not None:
            raise ProcessLookupError("The process has exited")
        return self._pid

    @property
    def is_running(self) -> bool:
        """True until the process exits."""
        return self._wrapper.poll() is None

    @property
    def exit_code(self) -> int | None:
        """The exit code, or None while the process is running."""
        return self._wrapper.poll()

    def send_signal(self, number: int) -> None:
        """Send a signal to the process, unless it has exited."""
        try:
            os.kill(self.pid, number)
        except ProcessLookupError:
            return

    def stop(self, seconds: float = 5.0) -> None:
        """Send SIGTERM, and then SIGKILL if the process has not exited after `seconds`."""
        self.send_signal(signal.SIGTERM)
        try:
            self._wrapper.wait(seconds)
        except subprocess.TimeoutExpired:
            self.kill()

    def kill(self) -> None:
        """Send SIGKILL, and wait for the process to exit."""
        self.send_signal(signal.SIGKILL)
        self._wrapper.wait()

    def resume_wrapper(self) -> None:
        """Resume `nsenter`, which suspends itself whenever its child is suspended."""
        if self.is_running:
            self._wrapper.send_signal(signal.SIGCONT)


def wait_for_exit(namespace: str, name_prefix: str, seconds: float) -> bool:
    """Wait for all matching processes in a PID namespace to exit. Return False on a timeout."""
    deadline = time.monotonic() + seconds
    while pids := find_processes(namespace, name_prefix):
        # Polling one process is much cheaper than scanning all of /proc.
        while _is_running(pids[0], name_prefix):
            if time.monotonic() > deadline:
                return False
            time.sleep(0.02)
    return True
