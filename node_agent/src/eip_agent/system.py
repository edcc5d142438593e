"""Subprocesses and Unix sockets, with a time limit on every call.

The cluster's commands, run without a shell and within a time.

What a command that fails says of it is kept: whoever asks it says so, instead of "no answer".

The operating system services that the agent uses: clocks, threads and commands.

The daemon's components do not call `time`, `threading` or `subprocess` directly. They use a
`System`, so that the simulation can run them in virtual time.

Who is at the other end of a socket, and reading from it within limits.

Reads the head of an HTTP/1 message from a socket, within a time limit and a size limit.

The parser accepts what `http.client` and curl accept: a line may end with a bare LF, the reason
phrase is optional, and interim (1xx) responses are skipped. `http.client` itself is not used,
because it limits the time of each read and not the time of the whole response.

Puts a time limit on calls that cannot be interrupted, such as calls into a C library.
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

ToolRunner = Callable[[list[str]], str]
"""`System.try_command` for one command."""

CHANGE_TIMEOUT_SECONDS = 10.0
"""A tool that changes something waits for the answers of Pacemaker's daemons."""
QUERY_TIMEOUT_SECONDS = 5.0
_LONGEST_TROUBLE = 200
_LONGEST_ANSWER = 8 * 2**20  # parsed, it takes many times as much memory
_ERROR = re.compile(r"<error>([^<]*)</error>")


class CommandError(Exception):
    """A command gave no answer; the message says which one, and why."""


@dataclass(frozen=True)
class CommandResult:
    """How a command ended.

    Without a `status` it could not be run or was too slow, and `errors` says so; otherwise that is
    what it wrote to its standard error.
    """

    command: str
    status: int | None
    output: str
    errors: str = ""

    @property
    def combined_output(self) -> str:
        """All that it wrote, errors last."""
        return self.output + self.errors

    def describe_error(self, reason: str = "") -> str:
        """One line on why this is no answer: the command, how it ended, and what it said.

        Args:
            reason: what it said, where that is known better than by its standard error.
        """
        text = " ".join((reason or self.errors or self.output).split())
        if len(text) > _LONGEST_TROUBLE:
            text = f"{text[:_LONGEST_TROUBLE]}..."
        if self.status is None:
            return f"{self.command}: {text}"
        return f"{self.command}: exit status {self.status}: {text or 'without a word'}"


def run_command(
    command: Sequence[str],
    timeout_seconds: float,
    environment: Mapping[str, str] | None = None,
    **user: Any,
) -> CommandResult:
    """Runs a command to its end; `environment` is added to our own, `user` says as whom."""
    name = os.path.basename(command[0])
    # Arguments and output are not logged: `unreachable_command` and the CIB can contain secrets.
    logger.debug("Running command", command=name, timeout_seconds=timeout_seconds)
    try:
        done = subprocess.run(
            command,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=timeout_seconds,
            check=False,
            env={**os.environ, **environment} if environment else None,
            **user,
        )
    except subprocess.TimeoutExpired:
        return CommandResult(name, None, "", f"no answer within {timeout_seconds:g} s")
    except OSError as error:
        return CommandResult(name, None, "", f"cannot be run: {error.strerror}")
    logger.debug("Command exited", command=name, exit_code=done.returncode)
    texts = (text.decode("utf-8", "replace") for text in (done.stdout, done.stderr))
    return CommandResult(name, done.returncode, *texts)


def check_command(
    program: str,
    *arguments: str,
    good: Collection[int] = (0,),
    seconds: float = QUERY_TIMEOUT_SECONDS,
    environment: Mapping[str, str] | None = None,
) -> CommandResult:
    """Runs a program from PATH; raises `CommandError` unless its status is good."""
    done = run_command([program, *arguments], seconds, environment)
    if done.status not in good:
        raise CommandError(done.describe_error(" ".join(_ERROR.findall(done.output))))
    if len(done.output) > _LONGEST_ANSWER:
        raise CommandError(f"{done.command} printed more than {_LONGEST_ANSWER // 2**20} MiB")
    return done


class System:
    """The real clocks, threads and commands. A fake overrides the methods that it replaces."""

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
        """Run a command until it exits or times out; `environment` adds to the agent's own."""
        return run_command(command, timeout_seconds, environment)

    def try_command(self, command: Sequence[str], arguments: Sequence[str]) -> str:
        """Run a Pacemaker tool that changes something; return its error, or "" on success."""
        done = self.run([*command, *arguments], CHANGE_TIMEOUT_SECONDS)
        return "" if done.status == 0 else done.describe_error(done.combined_output)


REAL_SYSTEM = System()


SOCKET_ADDRESS_BYTES = 108
"""libqb fills an abstract name up to this length."""

_CONNECT_SECONDS = 1.0


def identify_listener(address: bytes) -> tuple[int, int]:
    """The process and the user who listen there.

    Raises:
        ConnectionRefusedError, FileNotFoundError: nobody does.
        OSError: it is not known.
    """
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as channel:
        channel.settimeout(_CONNECT_SECONDS)
        channel.connect(address)
        return get_peer_credentials(channel)[:2]


def get_peer_credentials(connection: socket.socket) -> tuple[int, int, int]:
    """The process, user and group at the other end of a local socket, by the kernel's word."""
    raw = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, struct.calcsize("3i"))
    return struct.unpack("3i", raw)


def read_until(end: bytes, connection: socket.socket, seconds: float, most_bytes: int) -> bytes:
    """What comes until `end` or the limit; raises `OSError` if all of it takes longer."""
    deadline, text = time.monotonic() + seconds, b""
    while end not in text and len(text) < most_bytes:
        if (left := deadline - time.monotonic()) <= 0:
            raise socket.timeout("timed out")
        connection.settimeout(left)
        if not (part := connection.recv(most_bytes)):
            break
        text += part
    return text


_STATUS_LINE = re.compile(rb"[ \t]*HTTP/[0-9](?:\.[0-9]+)?[ \t]+([1-9][0-9][0-9])\s")


class HttpHeadReader:
    """Reads the head of one message.

    Each method raises `OSError` if the connection fails or a limit is reached.
    """

    def __init__(self, connection: socket.socket, timeout_seconds: float, max_bytes: int) -> None:
        self._connection, self._remaining_bytes = connection, max_bytes
        self._deadline = time.monotonic() + timeout_seconds
        self._buffer = b""

    def read_status(self) -> int | None:
        """Return the final status code as soon as it arrives, or None if the peer is not HTTP."""
        while True:
            while not (match := _STATUS_LINE.match(self._buffer)):
                if b"\n" in self._buffer:
                    return None
                self._receive()
            status = int(match[1])
            if status >= HTTPStatus.OK or status == HTTPStatus.SWITCHING_PROTOCOLS:
                return status
            self.skip_head()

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
        remaining_seconds = self._deadline - time.monotonic()
        if remaining_seconds <= 0:
            raise socket.timeout("timed out")
        if self._remaining_bytes <= 0:
            raise OSError("the HTTP headers are too large")
        self._connection.settimeout(remaining_seconds)
        # The end of the stream also ends the current line.
        received = self._connection.recv(self._remaining_bytes) or b"\n"
        self._remaining_bytes -= len(received)
        self._buffer += received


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
