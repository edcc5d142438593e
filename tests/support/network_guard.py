"""Fails a test whose process tries to reach another machine.

The guard does not see subprocesses. CI therefore also runs the fast tests with tools/offline.sh.
"""

from __future__ import annotations

import contextlib
import ipaddress
import socket
from collections.abc import Iterator
from typing import Any

import pytest


def is_local(host: str | bytes | None) -> bool:
    """Return True if `host` is this machine, or is empty, as it is for a listening socket."""
    name = host.decode() if isinstance(host, bytes) else host
    if not name or name == "localhost":
        return True
    try:
        address = ipaddress.ip_address(name)
    except ValueError:
        return False
    return address.is_loopback or address.is_unspecified


def _is_ip_address(host: Any) -> bool:
    with contextlib.suppress(ValueError):
        return bool(ipaddress.ip_address(host))
    return False


def _refuse_other_host(host: Any, attempts: list[str]) -> None:
    if not is_local(host):
        attempts.append(str(host))
        raise ConnectionRefusedError(f"a fast test must not reach {host}")


def _guard_lookup(original: Any, attempts: list[str]) -> Any:
    def look_up(host: Any, *arguments: Any, **options: Any) -> Any:
        if not _is_ip_address(host):
            _refuse_other_host(host, attempts)
        return original(host, *arguments, **options)

    return look_up


def _guard_connection(original: Any, attempts: list[str]) -> Any:
    def connect(self: socket.socket, address: Any) -> Any:
        # Connecting a UDP socket only selects a route, and sends nothing.
        if self.family != socket.AF_UNIX and self.type == socket.SOCK_STREAM:
            _refuse_other_host(address[0], attempts)
        return original(self, address)

    return connect


@contextlib.contextmanager
def forbid_network() -> Iterator[None]:
    """Refuse lookups of other hosts and connections to them, and fail if the block tried one.

    The failure comes at the end, because the code under test might ignore the refusal.
    """
    attempts: list[str] = []
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("no_proxy", "*")  # A proxy on this machine would hide a connection.
        for name in ("getaddrinfo", "gethostbyname"):
            patch.setattr(socket, name, _guard_lookup(getattr(socket, name), attempts))
        for name in ("connect", "connect_ex"):
            guarded = _guard_connection(getattr(socket.socket, name), attempts)
            patch.setattr(socket.socket, name, guarded)
        yield
    if attempts:
        pytest.fail(f"The test has tried to reach {', '.join(sorted(set(attempts)))}")
