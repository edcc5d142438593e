"""The control socket, used by the resource agent, the alert agent and the tools.

Error responses of the agent's socket.

The local socket: one JSON line in, one JSON line out, then the connection ends.

Who may ask is decided by the kernel's word on the peer. What is asked is answered by the agent.

What is asked over the socket: by the resource agent, the alert agent and the command line.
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
from enum import Enum
from typing import Any, Callable

from eip_contract.state import AddressStatus
from eip_contract.validation import parse_json_object

from eip_agent import __version__
from eip_agent.config import Settings
from eip_agent.heartbeat import Publisher, Reporter
from eip_agent.log import CallStatus, Logger
from eip_agent.ownership import Decision
from eip_agent.resources import ResourceStateMachine
from eip_agent.source import RoleSource
from eip_agent.state import NEVER, LastAction, NodeState, StateStore
from eip_agent.system import get_peer_credentials, read_until

logger = Logger(__name__)

# Increase this when a key of the status response is renamed or removed. After an upgrade, the
# tools may query an agent that still runs the old code, and must not misread its response.
STATUS_SCHEMA_VERSION = 1


class RequestError(str, Enum):
    """The `error_code` of a response whose `outcome` is `error`."""

    PERMISSION_DENIED = "permission_denied"
    MALFORMED_REQUEST = "malformed_request"
    UNKNOWN_OPERATION = "unknown_operation"
    UNKNOWN_RESOURCE = "unknown_resource"
    INTERNAL_ERROR = "internal_error"


def build_error_response(code: RequestError, message: str) -> dict[str, str]:
    """Return an error response. Clients act on the code and only display the message."""
    return {"outcome": "error", "error_code": code.value, "reason": message}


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

    def __init__(self, path: str, handle: Handler) -> None:
        super().__init__(name="server", daemon=True)
        self._reply_to = handle
        self._slots = threading.BoundedSemaphore(_MAX_CONNECTIONS)
        self._asking: dict[socket.socket, None] = {}
        self._uids, self._gids = _allowed()
        self.listening = CallStatus("listen_on_socket", path=path)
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
            logger.error(  # noqa: TRY400 - one line per request, without a traceback
                "Internal error while handling a request", action=request.get("op"), reason=reason
            )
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


_DEFAULT_START_SECONDS, _LONGEST_START_SECONDS = 18.0, 600.0


class RequestHandler:
    """Answers requests; each runs in a thread of its own."""

    def __init__(
        self,
        store: StateStore,
        settings: Settings,
        *,
        reporter: Reporter,
        publisher: Publisher,
        resources: ResourceStateMachine,
        source: RoleSource,
    ) -> None:
        self._store, self._settings = store, settings
        self._reporter, self._publisher = reporter, publisher
        self._resources, self._source = resources, source

    def handle(self, request: Mapping[str, Any], alive: ConnectionCheck) -> Mapping[str, Any]:
        """Answers one request; `alive` tells whether the asker still waits."""
        operation, resource = request.get("op"), request.get("resource")
        if operation == "alert":
            self._store.cluster_wake.set()
            return {"outcome": "ok"}
        if operation == "status":
            return self._describe()
        if operation == "moved":
            return {"outcome": "ok", "resources": self._resources.confirm_routes_moved()}
        if operation not in ("start", "stop", "monitor", "recall"):
            return build_error_response(RequestError.UNKNOWN_OPERATION, "no such operation")
        if not isinstance(resource, str) or resource not in self._settings.resources:
            known = ", ".join(self._settings.resources)
            text = f"the agent watches {known}, not {resource!a}: see `resources` in its settings"
            return build_error_response(RequestError.UNKNOWN_RESOURCE, text)
        return self._run_action(resource, request, alive)

    def _run_action(
        self, resource: str, request: Mapping[str, Any], is_connected: ConnectionCheck
    ) -> Mapping[str, Any]:
        """Pass an action of the resource agent to the state machine, and build the response."""
        if request["op"] == "start":
            timeout_seconds = _seconds(request.get("timeout_ms"))
            return self._format_decision(
                self._resources.start(resource, timeout_seconds, is_connected)
            )
        if request["op"] == "stop":
            self._resources.stop(resource)
            return {"outcome": "released"}
        # The resource agent sends `recall` instead of `monitor` if it has no state file.
        decision = self._resources.monitor(
            resource,
            has_state_file=request["op"] == "monitor",
            is_expected=request.get("expected") is True,
        )
        return {"outcome": "stopped"} if decision is None else self._format_decision(decision)

    def _format_decision(self, verdict: Decision) -> dict[str, Any]:
        """A verdict, and what the resource agent needs to judge for itself while this is away."""
        lag_seconds = self._settings.metadata_lag_seconds
        return {
            "outcome": verdict.outcome,
            "reason": verdict.reason,
            "term": verdict.term,
            "public_ip": verdict.public_ip,
            "table_id": verdict.table_id,
            "unread": verdict.unconfirmed,
            "metadata_lag_seconds": lag_seconds,
        }

    def _taken(self, now: float) -> Mapping[str, Any] | None:
        """What AWS took last: that is what this node has said."""
        if self._publisher.last_sent is None:
            return None
        report, at = self._publisher.last_sent
        return {
            "incarnation": report.incarnation,
            "seq": report.seq,
            "cause": report.cause,
            "age_seconds": round(max(0.0, now - at), 1),
        }

    def _describe(self) -> Mapping[str, Any]:
        """Everything that an operator may want to see."""
        snapshot = self._store.snapshot()
        last, store = self._reporter.last_report, self._store
        status = snapshot.arbiter.status
        second = (store.function_url_calls.error or "ok") if self._publisher.alternate else "none"
        calls = {
            "eventbridge": store.eventbridge_calls,
            "function_url": store.function_url_calls,
            "cluster_polls": store.cluster_polls,
            "state_reads": store.status_reads,
            "metadata": store.imds_reads,
            "credentials": store.credential_refreshes,
            "cache_writes": store.cache_writes,
            **({"publishing": store.eventbridge_calls} if snapshot.errors.publish else {}),
        }
        return {
            "outcome": "ok",
            "schema_version": STATUS_SCHEMA_VERSION,
            "version": __version__,
            "report": None if last is None else last.to_detail(),
            "reports_sent": self._publisher.sent_count,
            "conflicting_report": self._reporter.conflicting_report,
            "last_sent": self._taken(snapshot.now),
            "error_codes": {name: call.code for name, call in calls.items() if call.code},
            "publishing": snapshot.errors.publish or "ok",
            "transports": {
                "eventbridge": store.eventbridge_calls.error or "ok",
                "function_url": second,
            },
            "cluster_polls": snapshot.errors.cluster_poll or "ok",
            "state_reads": snapshot.errors.status_read or "ok",
            "metadata": store.imds_reads.error or "ok",
            "credentials": store.credential_refreshes.error or "ok",
            "cache_writes": store.cache_writes.error or "ok",
            "duration_seconds": {
                **self._reporter.get_state_ages_seconds(),
                "publishing": store.eventbridge_calls.failing_seconds,
                "cluster_polls": store.cluster_polls.failing_seconds,
                "state_reads": store.status_reads.failing_seconds,
                "metadata": store.imds_reads.failing_seconds,
                "credentials": store.credential_refreshes.failing_seconds,
                "unregistered": _lasts(snapshot, snapshot.arbiter.unregistered_since),
            },
            "status_age_seconds": _lasts(snapshot, snapshot.arbiter.read_at),
            "addresses": {
                name: _format_address(address)
                for name, address in (status.addresses if status else {}).items()
            },
            "node_names": {i: n.name for i, n in status.nodes.items() if n.name} if status else {},
            "interface_problems": {
                name: lacks
                for name in self._settings.resources
                if status and (lacks := status.interface_problem(snapshot.instance_id, name))
            },
            "endangered_ip": status.node(snapshot.instance_id).endangered_ip if status else "",
            "links": snapshot.corosync.links,
            "last_actions": {
                name: _format_last_action(word) for name, word in snapshot.last_actions.items()
            },
            "refused_starts": self._source.list_pending_cleanups(),
            "failing_checks": self._source.list_failing_checks(),
        }


def _lasts(snapshot: NodeState, since: float | None) -> float | None:
    return None if since is None or since == NEVER else round(snapshot.now - since, 1)


def _seconds(timeout_ms: Any) -> float:
    if isinstance(timeout_ms, (int, float)) and timeout_ms > 0:
        return min(timeout_ms / 1000, _LONGEST_START_SECONDS)
    return _DEFAULT_START_SECONDS


def _format_last_action(word: LastAction) -> dict[str, Any]:
    """Return the resource agent's last action for `status --json`."""
    return {
        "address": word.public_ip,
        "state": word.state,
        "recorded_at": word.recorded_at,
        "claim": word.claim,
        "term": word.term,
        "table_id": word.table_id,
        "granted_at": word.granted_at,
        "unconfirmed": word.unconfirmed,
        "loss_reason": word.loss_reason,
    }


def _format_address(address: AddressStatus) -> dict[str, Any]:
    """Return an address for `status --json`, with keys that do not depend on Python names."""
    return {
        "resource": address.resource,
        "address": address.ip,
        "active_node": address.holder,
        "term": address.term,
        "phase": address.phase,
        "request_id": address.request_id,
        "request_target": address.request_target,
        "request_until_ms": address.request_until_ms,
        "request_force": address.request_force,
        "private_ip_index": address.private_ip_index,
        "allocation_id": address.allocation_id,
        "replies": dict(address.replies),
        "target_stopped": address.target_stopped,
    }
