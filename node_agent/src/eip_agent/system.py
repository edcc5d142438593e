"""Operating system services: clocks, threads, commands and sockets, with time limits.

The daemon's components do not call `time`, `threading` or `subprocess` directly. They use a
`System`, so that simulation tests can run them in virtual time.

Commands are found on PATH and run without a shell. The output of a failed command is kept, so
that the caller can report the cause. The rest of the module identifies the peer of a Unix socket,
reads from sockets within limits, and puts a time limit on calls into C libraries.
"""

from __future__ import annotations

import os
import queue
import re
import socket
import struct
import subprocess
import threading
import time
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from http import HTTPStatus
from typing import Any, Callable, Generic, TypeVar

from eip_agent.log import Logger

logger = Logger(__name__)

CHANGE_TIMEOUT_SECONDS = 10.0
"""Longer than for a query, because a command that changes the cluster waits for its daemons."""
QUERY_TIMEOUT_SECONDS = 5.0
_MAX_ERROR_LENGTH = 200
_MAX_OUTPUT_LENGTH = 8 * 2**20  # Parsed XML needs many times the memory of its text.
_XML_ERROR = re.compile(r"<error>([^<]*)</error>")

SOCKET_ADDRESS_BYTES = 108
"""libqb, the IPC library of Corosync and Pacemaker, pads abstract socket names to this length."""

_CONNECT_TIMEOUT_SECONDS = 1.0
_STATUS_LINE = re.compile(rb"[ \t]*HTTP/[0-9](?:\.[0-9]+)?[ \t]+([1-9][0-9][0-9])\s")


class System:
    """The real clocks, threads and commands. Tests substitute a subclass."""

    def monotonic(self) -> float:
        """Return the seconds on a clock that never goes backward."""
        return time.monotonic()

    def time(self) -> float:
        """Return the seconds since the epoch on this machine's clock, which may be wrong."""
        return time.time()

    def new_event(self) -> threading.Event:
        """Return an event that is not set."""
        return threading.Event()

    def new_condition(self) -> threading.Condition:
        """Return a condition variable with a reentrant lock."""
        return threading.Condition(threading.RLock())

    def start_thread(self, target: Callable[[], object]) -> None:
        """Run `target` in a new daemon thread."""
        threading.Thread(target=target, daemon=True).start()

    def run(
        self,
        command: Sequence[str],
        timeout_seconds: float,
        environment: Mapping[str, str] | None = None,
    ) -> CommandResult:
        """Run a command until it exits or times out.

        The variables in `environment` are added to the agent's own environment.
        """
        return run_command(command, timeout_seconds, environment)


REAL_SYSTEM = System()


class CommandError(Exception):
    """A command returned no usable result. The message names the command and the cause."""


@dataclass(frozen=True)
class CommandResult:
    """The result of running a command.

    Attributes:
        command: The name of the program, without its directory and arguments.
        status: The exit status, or None if the command could not be started or timed out.
        output: The standard output.
        errors: The standard error. If `status` is None, a description of the failure instead.
    """

    command: str
    status: int | None
    output: str
    errors: str = ""

    @property
    def combined_output(self) -> str:
        """Return the standard output followed by the standard error."""
        return self.output + self.errors

    def describe_error(self, reason: str = "") -> str:
        """Return one line with the command's name, its exit status and its truncated error text.

        Args:
            reason: The error text. Defaults to the standard error, or else the standard output.
        """
        text = " ".join((reason or self.errors or self.output).split())
        if len(text) > _MAX_ERROR_LENGTH:
            text = f"{text[:_MAX_ERROR_LENGTH]}..."
        if self.status is None:
            return f"{self.command}: {text}"
        return f"{self.command}: exit status {self.status}: {text or 'no output'}"


def check_command(
    program: str,
    *arguments: str,
    success_statuses: Collection[int] = (0,),
    timeout_seconds: float = QUERY_TIMEOUT_SECONDS,
    environment: Mapping[str, str] | None = None,
) -> CommandResult:
    """Run a command, and return its result if it succeeded.

    Args:
        program: The name of the program.
        *arguments: The program's arguments.
        success_statuses: The exit statuses that count as success.
        timeout_seconds: The time after which the command is killed.
        environment: Variables to add to the agent's own environment.

    Raises:
        CommandError: The command failed, timed out, or wrote more than 8 MiB to standard output.
    """
    result = run_command([program, *arguments], timeout_seconds, environment)
    if result.status not in success_statuses:
        # With --output-as=xml, Pacemaker's commands put their errors in the standard output.
        xml_errors = " ".join(_XML_ERROR.findall(result.output))
        raise CommandError(result.describe_error(xml_errors))
    if len(result.output) > _MAX_OUTPUT_LENGTH:
        raise CommandError(f"{result.command} printed more than {_MAX_OUTPUT_LENGTH // 2**20} MiB")
    return result


def run_command(
    command: Sequence[str],
    timeout_seconds: float,
    environment: Mapping[str, str] | None = None,
    **options: Any,
) -> CommandResult:
    """Run a command until it exits or times out. A failure is returned, not raised.

    Args:
        command: The program and its arguments.
        timeout_seconds: The time after which the command is killed.
        environment: Variables to add to the agent's own environment.
        **options: Further arguments for `subprocess.run`, such as `user` or `pass_fds`.
    """
    name = os.path.basename(command[0])
    # Arguments and output are not logged, because a command line that the operator configured and
    # Pacemaker's configuration (the CIB) can contain secrets.
    logger.debug("Running command", command=name, timeout_seconds=timeout_seconds)
    try:
        result = subprocess.run(
            command,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=timeout_seconds,
            check=False,
            env={**os.environ, **environment} if environment else None,
            **options,
        )
    except subprocess.TimeoutExpired:
        return CommandResult(name, None, "", f"timed out after {timeout_seconds:g} s")
    except OSError as error:
        return CommandResult(name, None, "", f"cannot be run: {error.strerror}")
    logger.debug("Command exited", command=name, exit_code=result.returncode)
    output = result.stdout.decode("utf-8", "replace")
    errors = result.stderr.decode("utf-8", "replace")
    return CommandResult(name, result.returncode, output, errors)


def identify_listener(address: bytes) -> tuple[int, int]:
    """Return the process ID and the user ID of the process that listens on a Unix socket.

    Raises:
        ConnectionRefusedError, FileNotFoundError: No process is listening.
        OSError: The check failed, so it is unknown whether a process is listening.
    """
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as connection:
        connection.settimeout(_CONNECT_TIMEOUT_SECONDS)
        connection.connect(address)
        return get_peer_credentials(connection)[:2]


def get_peer_credentials(connection: socket.socket) -> tuple[int, int, int]:
    """Return the process, user and group ID of a Unix socket's peer, as reported by the kernel."""
    # "3i" is the layout of `struct ucred`: three C ints.
    raw = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, struct.calcsize("3i"))
    return struct.unpack("3i", raw)


def read_until(
    delimiter: bytes, connection: socket.socket, timeout_seconds: float, max_bytes: int
) -> bytes:
    """Read from a socket until `delimiter` arrives, and return all received data.

    The data may extend past the delimiter. Reading stops early if at least `max_bytes` have arrived
    or the peer closes the socket.

    Raises:
        OSError: The connection failed, or all reads together exceeded `timeout_seconds`.
    """
    deadline = time.monotonic() + timeout_seconds
    received = b""
    while delimiter not in received and len(received) < max_bytes:
        remaining_seconds = deadline - time.monotonic()
        if remaining_seconds <= 0:
            raise socket.timeout("timed out")
        connection.settimeout(remaining_seconds)
        chunk = connection.recv(max_bytes)
        if not chunk:
            break
        received += chunk
    return received


class HttpHeadReader:
    """Reads the head (status line and headers) of an HTTP/1 response, with time and size limits.

    The parser accepts what `http.client` and curl accept: a line may end with a bare LF, the reason
    phrase is optional, and interim (1xx) responses are skipped. `http.client` itself is not used,
    because it limits the time of each read and not the time of the whole response.

    Each method raises `OSError` if the connection fails or a limit is reached.
    """

    def __init__(self, connection: socket.socket, timeout_seconds: float, max_bytes: int) -> None:
        self._connection, self._remaining_bytes = connection, max_bytes
        self._deadline = time.monotonic() + timeout_seconds
        self._buffer = b""

    def read_status(self) -> int | None:
        """Return the status code as soon as it arrives, or None if the response is not HTTP.

        The status line stays in the buffer, so `read_line` returns it next.
        """
        while True:
            while not (match := _STATUS_LINE.match(self._buffer)):
                if b"\n" in self._buffer:  # The first line is complete but is not a status line.
                    return None
                self._receive()
            status = int(match[1])
            # 101 Switching Protocols is the only 1xx status that is final.
            if status >= HTTPStatus.OK or status == HTTPStatus.SWITCHING_PROTOCOLS:
                return status
            self.skip_head()  # Skip this interim (1xx) response. The final response follows.

    def read_line(self) -> str:
        """Consume the next line, and return it without its line ending."""
        while b"\n" not in self._buffer:
            self._receive()
        line, _, self._buffer = self._buffer.partition(b"\n")
        return line.removesuffix(b"\r").decode("latin-1")

    def skip_head(self) -> None:
        """Consume the remaining lines of the head, including the empty line that ends it."""
        while self.read_line():
            pass

    def _receive(self) -> None:
        """Append the next bytes from the connection to the buffer."""
        remaining_seconds = self._deadline - time.monotonic()
        if remaining_seconds <= 0:
            raise socket.timeout("timed out")
        if self._remaining_bytes <= 0:
            raise OSError("the HTTP headers are too large")
        self._connection.settimeout(remaining_seconds)
        # `recv` returns b"" once the peer has closed the connection. Substitute a newline, so that
        # callers stop waiting for the end of the line.
        received = self._connection.recv(self._remaining_bytes) or b"\n"
        self._remaining_bytes -= len(received)
        self._buffer += received


Result = TypeVar("Result")


class Worker(Generic[Result]):
    """Puts a time limit on calls that cannot be interrupted, such as calls into a C library.

    The calls run one at a time in a single background thread. Use a `Worker` from one thread.

    A call that times out keeps running. No other call starts until it has returned, so a library
    that hangs blocks only one thread and is never called concurrently. The result of a call that
    timed out is discarded.
    """

    def __init__(self, name: str) -> None:
        self._requests: queue.SimpleQueue[Callable[[], Result]] = queue.SimpleQueue()
        self._results: queue.SimpleQueue[Result | Exception] = queue.SimpleQueue()
        self._last_call_timed_out = False
        threading.Thread(target=self._run, name=name, daemon=True).start()

    def call(self, function: Callable[[], Result], timeout_seconds: float) -> Result:
        """Return the result of `function`, or raise its exception.

        Raises:
            TimeoutError: The call took too long, or an earlier call has still not returned.
        """
        try:
            if self._last_call_timed_out:
                # Discard the late result of the previous call. If that call is still running,
                # `get_nowait` raises `Empty`, and the new call fails without starting.
                self._results.get_nowait()
            self._last_call_timed_out = False
            self._requests.put(function)
            result = self._results.get(timeout=timeout_seconds)
        except queue.Empty:
            self._last_call_timed_out = True
            raise TimeoutError from None
        if isinstance(result, Exception):
            raise result
        return result

    def _run(self) -> None:
        """Run the queued calls in the background thread, and queue each result or exception."""
        while True:
            function = self._requests.get()
            try:
                self._results.put(function())
            except Exception as error:  # noqa: BLE001 - `call` raises it in the calling thread
                self._results.put(error)
