"""Who is at the other end of a socket, and reading from it within limits."""

from __future__ import annotations

import socket
import struct
import time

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
