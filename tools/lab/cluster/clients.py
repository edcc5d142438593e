"""Network namespaces for the clients of a cluster."""

from __future__ import annotations

import subprocess

FIRST_HOST_NUMBER = 200
"""The host number of the first client's IP address. The nodes are numbered from 1."""


def create_namespace() -> subprocess.Popen[str]:
    """Start an idle process, and wait until it is in a new network namespace."""
    idle = ["sh", "-c", "echo && exec sleep infinity"]
    process = subprocess.Popen(["unshare", "--net", "--", *idle], stdout=subprocess.PIPE, text=True)
    if process.stdout is None or not process.stdout.readline():
        raise OSError("Cannot create a network namespace for a client")
    return process
