"""Starts the emulator's Lambda processes from a server that has already loaded boto3.

Importing the libraries and parsing boto3's API models takes most of a cold start, and the tests
cause many cold starts. The server does that work once and forks for each execution environment. The
new process runs the real runtime client, which imports the function's own code and layers as usual.
The demo and the benchmarks do not use this server, so they have normal cold starts.
"""

from __future__ import annotations

import functools
import gc
import importlib
import json
import os
import runpy
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any

_MAX_REQUEST_BYTES = 65_536
# The runtime client must not be in this list, because it reads the environment when it is imported.
_PRELOADED_MODULES = ("aws_lambda_powertools", "fastjsonschema")


class ForkedProcess:
    """A process that runs the runtime client. The emulator uses it like a `subprocess.Popen`."""

    def __init__(self, handler: str, directory: Path, variables: Mapping[str, str]) -> None:
        (output, output_writer), (status, status_writer) = os.pipe(), os.pipe()
        request = json.dumps([handler, str(directory), dict(variables)]).encode()
        socket.send_fds(_start_server(), [request], [output_writer, status_writer])
        os.close(output_writer)
        os.close(status_writer)
        self.stdout = os.fdopen(output, "rb")
        self._status = os.fdopen(status)  # Receives the process ID, and later the exit code.
        self.pid = int(self._status.readline())
        self._exit_code: int | None = None

    def poll(self) -> int | None:
        """Return the exit code if `wait` has returned, and otherwise None."""
        return self._exit_code

    def wait(self) -> int:
        """Wait until the process ends, and return its exit code. Call this only once."""
        with self._status:
            self._exit_code = int(self._status.readline() or -signal.SIGKILL)
        return self._exit_code


@functools.cache
def _start_server() -> socket.socket:
    """Start the server and return the connection to it. The server ends with this process."""
    ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
    with theirs:
        subprocess.Popen(
            [sys.executable, "-P", __file__],
            stdin=theirs.fileno(),
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            env={"LANG": "en_US.UTF-8", "HOME": "/tmp"},  # noqa: S108 - as in Lambda
        )
    return ours


def _load_api_models() -> None:
    # Only the server needs these slow imports.
    import boto3  # noqa: PLC0415
    from botocore.loaders import JSONFileLoader  # noqa: PLC0415

    loader: Any = JSONFileLoader
    loader.load_file = staticmethod(functools.cache(JSONFileLoader().load_file))
    session = boto3.Session("unused", "unused", region_name="us-east-1")
    for service in ("dynamodb", "ec2", "events", "sns"):
        session.client(service)


def _run_environment(request: bytes, output: int, status: int) -> None:
    """Run the runtime client in a child process, and write its ID and exit code to `status`."""
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    if os.fork():
        os.close(output)
        os.write(status, b"%d\n" % os.waitstatus_to_exitcode(os.wait()[1]))
        os._exit(0)
    os.setsid()
    os.write(status, b"%d\n" % os.getpid())
    for number, stream in enumerate((os.open(os.devnull, os.O_RDONLY), output, output)):
        os.dup2(stream, number)
    handler, directory, variables = json.loads(request)
    os.chdir(directory)
    os.environ.update(variables)
    time.tzset()
    sys.path[:0] = variables["PYTHONPATH"].split(os.pathsep)
    sys.argv[1:] = [handler]
    runpy.run_module("awslambdaric", run_name="__main__")
    sys.exit()


def main() -> None:
    """Serve requests on standard input, which is a socket, until the other side closes it."""
    for name in _PRELOADED_MODULES:
        importlib.import_module(name)
    _load_api_models()
    gc.freeze()  # A garbage collection in a forked process would copy all shared memory pages.
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # The kernel then reaps the child processes.
    connection = socket.socket(fileno=0)
    while True:
        request, streams, _, _ = socket.recv_fds(connection, _MAX_REQUEST_BYTES, 2)
        if not request:
            return
        if os.fork() == 0:
            _run_environment(request, *streams)
        for stream in streams:
            os.close(stream)


if __name__ == "__main__":
    main()
