"""Asks the running agent over its socket. Root asks, and trusts neither the path nor the answer."""

from __future__ import annotations

import contextlib
import os
import socket
from collections.abc import Iterator
from typing import Any

from eip_contract.validation import MAX_COUNTER, PARSE_ERRORS, parse_json_object

from eip_agent.answer.errors import RequestError
from eip_agent.calls.sockets import read_until

_ANSWER_SECONDS = 5.0
_MOST_BYTES = 1024 * 1024
_COUNTERS = ("incarnation", "seq", "observed_at_ms")


class AgentUnavailableError(Exception):
    """Nothing usable came from the agent; `refused` tells that we may not ask."""

    def __init__(self, *lines: str, refused: bool = False) -> None:
        super().__init__(*lines)
        self.refused = refused


@contextlib.contextmanager
def query_agent(operation: str, path: str) -> Iterator[dict[str, Any]]:
    """The answer of the agent behind this socket, for a block that reads it.

    Raises:
        NoAnswerError: no agent answers us there, or the block cannot read the answer.
    """
    try:
        answer = parse_json_object(_ask(operation, path))
    except (OSError, ValueError) as error:
        refused = isinstance(error, PermissionError)
        raise AgentUnavailableError(
            f"no agent answers on {path} ({error})", refused=refused
        ) from error
    if answer.get("outcome") != "ok":
        message = f"the agent on {path} says: {answer.get('reason')!s:.200}"
        refused = answer.get("error_code") == RequestError.PERMISSION_DENIED
        raise AgentUnavailableError(message, refused=refused)
    unreadable = AgentUnavailableError(f"the answer on {path} cannot be read")
    try:
        report = answer.get("report")
        if report and not all(0 <= report[name] <= MAX_COUNTER for name in _COUNTERS):
            raise unreadable
        yield answer
    except PARSE_ERRORS as error:
        raise unreadable from error


def _ask(operation: str, path: str) -> bytes:
    # `connect` would follow a link to any socket that only root may reach.
    held = os.open(path, os.O_PATH | os.O_NOFOLLOW)
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as channel:
            channel.settimeout(_ANSWER_SECONDS)
            channel.connect(f"/proc/self/fd/{held}")
            channel.sendall(f'{{"op":"{operation}"}}\n'.encode())
            return read_until(b"\n", channel, _ANSWER_SECONDS, _MOST_BYTES)
    finally:
        os.close(held)
