"""The local socket: one JSON line in, one JSON line out, then the connection ends.

Who may ask is decided by the kernel's word on the peer. What is asked is answered by the agent.
"""

from __future__ import annotations

import contextlib
import grp
import json
import os
import pwd
import select
import socket
import struct
import threading
import time
from collections.abc import Mapping
from syslog import LOG_WARNING
from typing import Any, Callable

from eip_contract.validation import parse_json_object

from eip_agent.answer.errors import RequestError, build_error_response
from eip_agent.calls.outcome import CallStatus
from eip_agent.calls.sockets import get_peer_credentials, read_until

_MAX_LINE = 4096
_ASK_SECONDS = 2.0  # for the whole question, and as long for the answer to be taken
_MAX_CONNECTIONS = 32
_SLOT_SECONDS = 0.2
_LISTEN_AGAIN_SECONDS = 1.0
_SO_PEERGROUPS = 59  # Linux 4.13 and later; Python has no name for it
_MAX_GROUPS = 256  # as many as Python reads at once

ConnectionCheck = Callable[[], bool]
Handler = Callable[[Mapping[str, Any], ConnectionCheck], Mapping[str, Any]]


class ControlServer(threading.Thread):
    """Listens on a unix socket and answers each connection in a thread of its own."""

    def __init__(self, path: str, handle: Handler, say: Callable[..., None]) -> None:
        super().__init__(name="server", daemon=True)
        self._reply_to, self._say = handle, say
        self._slots = threading.BoundedSemaphore(_MAX_CONNECTIONS)
        self._asking: dict[socket.socket, None] = {}
        self._uids, self._gids = _allowed()
        self.listening = CallStatus(f"Listening on {path}", say)
        self._path = path
        self._listener = self._listen()

    def _listen(self) -> socket.socket | None:
        """The socket that others connect to, or None where there can be none now."""
        listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        try:
            os.makedirs(os.path.dirname(self._path), exist_ok=True)
            if os.path.exists(self._path):
                os.unlink(self._path)
            listener.bind(self._path)
            # The service runs with group haclient, as Pacemaker's alert agents do.
            os.chmod(self._path, 0o660)
            listener.listen(_MAX_CONNECTIONS)
        except OSError as error:
            listener.close()
            self.listening.record_failure("listen", error.strerror or str(error))
            return None
        self.listening.record_success()
        return listener

    def run(self) -> None:
        """The thread; while there can be no socket, the node reports all the same."""
        while self._listener is None:
            time.sleep(_LISTEN_AGAIN_SECONDS)
            self._listener = self._listen()
        while True:
            connection, _ = self._listener.accept()
            if self._slots.acquire(blocking=False) or self._make_room():
                self._asking[connection] = None
                threading.Thread(target=self._serve, args=(connection,), daemon=True).start()
            else:
                connection.close()

    def _make_room(self) -> bool:
        """Gets a slot from whoever has been asking for longest: a question is sent at once."""
        for slow in list(self._asking)[:1]:
            with contextlib.suppress(OSError):
                slow.shutdown(socket.SHUT_RDWR)
        return self._slots.acquire(timeout=_SLOT_SECONDS)

    def _serve(self, connection: socket.socket) -> None:
        try:
            with connection:
                connection.settimeout(_ASK_SECONDS)
                reply = self._answer(connection)
                connection.sendall(json.dumps(reply, separators=(",", ":")).encode() + b"\n")
        except OSError:
            pass  # the asker went away; what it asked for is done or given up
        finally:
            self._asking.pop(connection, None)
            self._slots.release()

    def _answer(self, connection: socket.socket) -> Mapping[str, Any]:
        if not self._may_ask(connection):
            message = "only root and the cluster's users may ask"
            return build_error_response(RequestError.PERMISSION_DENIED, message)
        line = read_until(b"\n", connection, _ASK_SECONDS, _MAX_LINE)
        connection.settimeout(_ASK_SECONDS)
        self._asking.pop(connection, None)
        try:
            request = parse_json_object(line)
        except ValueError:
            message = "the request is not one line of JSON"
            return build_error_response(RequestError.MALFORMED_REQUEST, message)
        try:
            return self._reply_to(request, lambda: not _hung_up(connection))
        except Exception as error:  # noqa: BLE001 - whoever asks gets an answer, whatever fails here
            reason = f"{type(error).__name__}: {error}"[:200]
            text = "A request could not be answered"
            self._say(text, priority=LOG_WARNING, op=request.get("op"), reason=reason)
            return build_error_response(RequestError.INTERNAL_ERROR, reason)

    def _may_ask(self, connection: socket.socket) -> bool:
        _, uid, gid = get_peer_credentials(connection)
        return uid in self._uids or not self._gids.isdisjoint({gid, *_groups(connection)})


def _groups(connection: socket.socket) -> tuple[int, ...]:
    """The peer's supplementary groups by the kernel's word; none where it does not tell."""
    try:
        raw = connection.getsockopt(socket.SOL_SOCKET, _SO_PEERGROUPS, _MAX_GROUPS * 4)
    except OSError:
        return ()
    return struct.unpack(f"{len(raw) // 4}I", raw)


def _hung_up(connection: socket.socket) -> bool:
    readable, _, _ = select.select([connection], [], [], 0)
    try:
        return bool(readable) and not connection.recv(1, socket.MSG_PEEK)
    except OSError:
        return True


def _allowed() -> tuple[frozenset[int], frozenset[int]]:
    uids, gids = {0, os.getuid()}, set()
    try:
        uids.add(pwd.getpwnam("hacluster").pw_uid)
        gids.add(grp.getgrnam("haclient").gr_gid)
    except KeyError:
        pass  # no Pacemaker is installed: only root and our own user ask
    return frozenset(uids), frozenset(gids)
