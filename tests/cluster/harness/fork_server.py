"""A server that runs the real `pcs` and AWS CLI without their startup cost.

Each spends most of its CPU time on imports and on parsing its data, and the tests run them hundreds
of times. This server does that work once. On the nodes, a small client takes the place of the
program's launcher. For each client, the server forks a process that joins the client's node and
runs the program with the client's arguments, environment and standard streams.

Run this file with Debian's Python, which has the programs' modules. Its argument is the file
descriptor of a listening Unix socket.
"""

import ctypes
import functools
import gc
import importlib
import os
import select
import signal
import socket
import struct
import sys
from pathlib import Path
from types import ModuleType

AWS_LAUNCHER = "/usr/local/bin/aws"
"""This client precedes the real launcher in PATH, so a node without it has the normal AWS CLI."""
MODULE_BY_LAUNCHER = {"/usr/sbin/pcs": "pcs.app", AWS_LAUNCHER: "awscli.clidriver"}
CLIENT_TEMPLATE = """#!/usr/bin/python3 -IS
import socket, sys
server = socket.socket(socket.AF_UNIX)
server.connect("{address}")
socket.send_fds(server, [b"{module}"], [0, 1, 2])
sys.exit(server.recv(1)[0])
"""


def _read_strings(path: Path) -> list[str]:
    return os.fsdecode(path.read_bytes()).split("\0")[:-1]


def _adopt_client_context(client: socket.socket, streams: list[int]) -> None:
    """Switch to the client's streams, arguments, environment, namespaces and directory."""
    for number, stream in enumerate(streams):
        os.dup2(stream, number)
    pid, _, _ = struct.unpack("3i", client.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))
    process = Path(f"/proc/{pid}")
    sys.argv[:] = _read_strings(process / "cmdline")[2:]  # Skip "python3 -IS".
    for variable in _read_strings(process / "environ"):
        name, _, value = variable.partition("=")
        os.environ[name] = value
    root, directory = (os.open(process / name, os.O_RDONLY) for name in ("root", "cwd"))
    libc = ctypes.CDLL(None, use_errno=True)
    for name in ("net", "uts", "ipc", "pid", "mnt"):  # "mnt" is last, because it changes /proc.
        if libc.setns(os.open(process / "ns" / name, os.O_RDONLY), 0):
            raise OSError(ctypes.get_errno(), f"Cannot join the {name} namespace")
    # Joining a mount namespace leaves a chroot, such as that of `tools.lab.distributions`.
    os.fchdir(root)
    os.chroot(".")
    os.fchdir(directory)


@functools.cache
def _load(module: str) -> ModuleType:
    """Import a program. For the AWS CLI, also parse the models of the EC2 API."""
    program = importlib.import_module(module)
    if module.startswith("awscli"):
        loaders = importlib.import_module("botocore.loaders")  # The AWS CLI's own copy
        load_file = functools.cache(loaders.JSONFileLoader().load_file)
        loaders.JSONFileLoader.load_file = staticmethod(load_file)
        session = program.create_clidriver().session
        session.set_credentials("unused", "unused")
        session.create_client("ec2", "us-east-1")
    return program


def _run_for_client(program: ModuleType, client: socket.socket, streams: list[int]) -> None:
    """Run the program on the client's node, and send the exit code to the client."""
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    _adopt_client_context(client, streams)
    # Only a new process enters the node's PID namespace, where a power loss can kill it.
    if (pid := os.fork()) == 0:
        sys.exit(program.main())
    # After a timeout, Pacemaker kills the client. The program must not make its call afterward.
    if client in select.select([client, os.pidfd_open(pid)], [], [])[0]:
        os.kill(pid, signal.SIGKILL)
        os.wait()
        os._exit(0)
    exit_code = os.waitstatus_to_exitcode(os.wait()[1])
    client.send(bytes([exit_code % 256]))
    os._exit(0)


def main() -> None:
    """Serve clients until the process is killed."""
    gc.disable()  # A garbage collection in a forked process would copy all shared memory pages.
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # The kernel then reaps the child processes.
    listener = socket.socket(fileno=int(sys.argv[1]))
    while True:
        with listener.accept()[0] as client:
            module, streams, _, _ = socket.recv_fds(client, 100, 3)
            if not module:  # The client's node has lost power.
                continue
            program = _load(module.decode())
            gc.freeze()
            if os.fork() == 0:
                _run_for_client(program, client, streams)
            for stream in streams:
                os.close(stream)


if __name__ == "__main__":
    main()
