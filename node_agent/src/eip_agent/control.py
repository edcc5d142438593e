"""The control socket, used by the resource agent, the alert agent and the tools.

Error responses of the agent's socket.

The local socket: one JSON line in, one JSON line out, then the connection ends.

Who may ask is decided by the kernel's word on the peer. What is asked is answered by the agent.

What is asked over the socket: by the resource agent, the alert agent and the command line.
"""

from __future__ import annotations

import contextlib
import dataclasses
import grp
import json
import logging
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
from eip_agent.health import HealthMonitor
from eip_agent.heartbeat import Publisher, Reporter
from eip_agent.log import NOTICE, CallStatus, Logger
from eip_agent.ownership import Decision, decide_monitor, decide_start
from eip_agent.pacemaker.actions import FailureCleanup
from eip_agent.state import NEVER, ImdsObservation, LastAction, NodeState, StateStore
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
            logger.warning(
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


_RELEASE_SECONDS = 0.3
_LOOK_AGAIN_SECONDS = 1.0
_DEFAULT_START_SECONDS, _LONGEST_START_SECONDS = 18.0, 600.0
_OVERTAKEN = Decision("refused", "another operation took this start's place")
"""A stop came in meanwhile, or another start: its word is the last one."""


class RequestHandler:
    """Answers requests; each runs in a thread of its own."""

    def __init__(
        self,
        store: StateStore,
        settings: Settings,
        *,
        reporter: Reporter,
        publisher: Publisher,
        clean_up: FailureCleanup,
        health: HealthMonitor,
    ) -> None:
        self._store, self._settings = store, settings
        self._system = store.system
        self._health = health
        self._made_way: dict[str, float] = {}
        self._reporter, self._publisher, self._clean_up = reporter, publisher, clean_up

    def handle(self, request: Mapping[str, Any], alive: ConnectionCheck) -> Mapping[str, Any]:
        """Answers one request; `alive` tells whether the asker still waits."""
        operation, resource = request.get("op"), request.get("resource")
        if operation == "alert":
            self._store.cluster_wake.set()
            return {"outcome": "ok"}
        if operation in ("status", "moved"):
            return self._describe() if operation == "status" else self._moved()
        if operation not in ("start", "stop", "monitor", "recall"):
            return build_error_response(RequestError.UNKNOWN_OPERATION, "no such operation")
        if not isinstance(resource, str) or resource not in self._settings.resources:
            known = ", ".join(self._settings.resources)
            text = f"the agent watches {known}, not {resource!a}: see `resources` in its settings"
            return build_error_response(RequestError.UNKNOWN_RESOURCE, text)
        if operation == "start":
            return self._start(resource, _seconds(request.get("timeout_ms")), alive)
        # `recall` is the monitor of a resource agent that has no mark.
        marked, expected = operation == "monitor", request.get("expected") is True
        return (
            self._stop(resource)
            if operation == "stop"
            else self._monitor(resource, marked=marked, expected=expected)
        )

    def _start(self, resource: str, seconds: float, alive: ConnectionCheck) -> Mapping[str, Any]:
        with self._store.changed:
            began = self._system.monotonic()
            self._store.runtime_files.clear_flag("released", resource)
            word = LastAction("starting", began, claim=self._reporter.next_report_number)
            self._store.set_last_action(resource, word)
            self._reporter.tick()
        self._store.status_wake.set()
        self._store.cluster_wake.set()
        self._store.metadata_wake.set()
        verdict = self._await_grant(resource, word, began + seconds, alive)
        with self._store.changed:
            now = self._system.monotonic()
            if self._store.snapshot().last_actions.get(resource) is not word:
                verdict = _OVERTAKEN
            granted = verdict.outcome == "granted"
            if granted:
                grant = verdict.term, verdict.public_ip, verdict.table_id
                word = LastAction("started", now, word.claim, *grant, unread=verdict.unread)
                self._store.set_last_action(resource, word)
            else:
                # Pacemaker remembers it as failed in either case, by our answer or by its time-out.
                self._ban(resource)
                if verdict is not _OVERTAKEN:
                    self._store.set_last_action(resource, LastAction("stopped", now))
            self._reporter.tick()
        self._store.metadata_wake.set()
        logger.log(
            NOTICE if granted else logging.WARNING,
            "Resource start allowed" if granted else "Resource start refused",
            resource=resource,
            term=verdict.term,
            reason=verdict.reason,
            after_seconds=f"{now - began:.2f}",
        )
        return {**self._told(verdict), "outcome": "granted" if granted else "refused"}

    def _ban(self, resource: str) -> None:
        """Pacemaker bans this node for what it is told now: the next report must go on asking."""
        with self._store.changed:
            self._clean_up.note(resource, self._system.monotonic())
            self._store.update(pending_cleanups=frozenset(self._clean_up.resources))

    def _await_grant(
        self, resource: str, word: LastAction, deadline: float, alive: ConnectionCheck
    ) -> Decision:
        """Waits for a final verdict; a refusal must outlive one more look at the state."""
        refused_at = NEVER
        while True:
            with self._store.changed:
                snapshot = self._store.snapshot()
                if snapshot.last_actions.get(resource) is not word:
                    return _OVERTAKEN
                verdict = decide_start(snapshot, resource, self._settings.metadata_lag_seconds)
                # Only once: a start that comes back unheard is that of a person who breaks glass.
                heard_at = snapshot.advanced_at.get(snapshot.instance_id, NEVER)
                if verdict.outcome == "unheard" and self._made_way.get(resource) != heard_at:
                    self._made_way[resource] = heard_at
                    return verdict
                if verdict.outcome == "granted" or snapshot.now >= deadline:
                    return verdict
                if verdict.outcome != "refused":
                    refused_at = NEVER
                elif refused_at == NEVER:
                    refused_at = snapshot.status_at
                elif snapshot.status_at > refused_at:
                    return verdict
                self._store.changed.wait(min(0.25, deadline - snapshot.now))
            if not alive():
                return Decision("refused", f"the resource agent went away; {verdict.reason}")

    def _moved(self) -> Mapping[str, Any]:
        """A person says that routes lead here, of which no node can tell.

        It is for the starts that wait now, and counts only while the state cannot be read.
        """
        with self._store.changed:
            snapshot = self._store.snapshot()
            shown = {
                name: address.metadata_ip
                for name in snapshot.last_actions
                if (address := snapshot.address(name))
            }
            told = [
                name
                for name, ip in shown.items()
                if not ip and snapshot.last_actions[name].state == "starting"
            ]
            came = ImdsObservation(
                is_here=True, since=snapshot.now, at=snapshot.now, is_change=True
            )
            self._store.update(
                imds_observations={**snapshot.imds_observations, **dict.fromkeys(told, came)}
            )
        logger.info("Operator confirmed that the routes were moved", resources=",".join(told))
        return {"outcome": "ok", "resources": told}

    def _stop(self, resource: str) -> Mapping[str, Any]:
        self._store.runtime_files.clear_flag("released", resource)
        self._store.set_last_action(resource, LastAction("stopped", self._system.monotonic()))
        self._reporter.flush(_RELEASE_SECONDS)
        return {"outcome": "released"}

    def _monitor(self, resource: str, *, marked: bool, expected: bool) -> Mapping[str, Any]:
        """The last word says whether it runs; without one, the mark or what Pacemaker expects."""
        with self._store.changed:
            if self._store.runtime_files.clear_flag("released", resource):
                logger.info(
                    "Resource was stopped while the agent was unavailable", resource=resource
                )
                self._store.set_last_action(
                    resource, LastAction("stopped", self._system.monotonic())
                )
            snapshot = self._store.snapshot()
            word = snapshot.last_actions.get(resource)
            if word is None:
                runs = marked or expected
            else:
                # A mark after a loss: the resource agent has not acted on it, and is told again.
                runs = word.state == "started" or (marked and bool(word.lost))
            if not runs:
                return {"outcome": "stopped"}
            lost = "" if word is None or _is_back(snapshot, resource, word) else word.lost
            if not lost and (word is None or word.state == "stopped"):
                logger.info(
                    "Resource agent reports that the resource is running", resource=resource
                )
                self._store.set_last_action(
                    resource, LastAction("started", self._system.monotonic())
                )
            snapshot = self._store.snapshot()
        verdict = self._judge(snapshot, resource)
        if verdict.outcome == "lost" and not lost:
            # The last read may be older than a grant to this node: nothing is lost by it alone.
            verdict = self._judge_anew(resource)
        if verdict.outcome == "lost":
            # The resource agent now says "not running", so Pacemaker takes it for stopped here.
            # With migration-threshold=1 that failure would keep the node from ever taking over.
            logger.warning(
                "This node lost the floating IP", resource=resource, reason=verdict.reason
            )
            self._ban(resource)
            self._store.set_last_action(
                resource, LastAction("stopped", self._system.monotonic(), lost=verdict.reason)
            )
        return self._told(verdict)

    def _told(self, verdict: Decision) -> dict[str, Any]:
        """A verdict, and what the resource agent needs to judge for itself while this is away."""
        lag_seconds = self._settings.metadata_lag_seconds
        return {**dataclasses.asdict(verdict), "metadata_lag_seconds": lag_seconds}

    def _judge(self, snapshot: NodeState, resource: str) -> Decision:
        # A monitor that Pacemaker has ended may have found the loss while this one waited.
        lost, lag = snapshot.last_actions[resource].lost, self._settings.metadata_lag_seconds
        return Decision("lost", lost) if lost else decide_monitor(snapshot, resource, lag)

    def _judge_anew(self, resource: str) -> Decision:
        """The verdict once the table was read again; what it said before does not count here.

        If that takes longer than a second, the metadata service alone can tell.
        """
        began = self._system.monotonic()
        self._store.status_wake.set()
        with self._store.changed:
            while self._store.snapshot().status_at < began:
                left = began + _LOOK_AGAIN_SECONDS - self._system.monotonic()
                if left <= 0:
                    snapshot = dataclasses.replace(self._store.snapshot(), status=None)
                    return self._judge(snapshot, resource)
                self._store.changed.wait(left)
            return self._judge(self._store.snapshot(), resource)

    def _taken(self, now: float) -> Mapping[str, Any] | None:
        """What AWS took last: that is what this node has said."""
        if self._publisher.taken is None:
            return None
        report, at = self._publisher.taken
        return {
            "incarnation": report.incarnation,
            "seq": report.seq,
            "cause": report.cause,
            "age_seconds": round(max(0.0, now - at), 1),
        }

    def _describe(self) -> Mapping[str, Any]:
        """Everything that an operator may want to see."""
        snapshot = self._store.snapshot()
        last, store = self._reporter.last, self._store
        status = snapshot.status
        second = (store.function_url_calls.error or "ok") if self._publisher.second else "none"
        calls = {
            "eventbridge": store.eventbridge_calls,
            "function_url": store.function_url_calls,
            "cluster_polls": store.cluster_polls,
            "state_reads": store.status_reads,
            "metadata": store.imds_reads,
            "credentials": store.credential_refreshes,
            "cache_writes": store.cache_writes,
            **({"publishing": store.eventbridge_calls} if snapshot.publish_error else {}),
        }
        return {
            "outcome": "ok",
            "schema_version": STATUS_SCHEMA_VERSION,
            "version": __version__,
            "report": None if last is None else last.to_detail(),
            "reports_sent": self._publisher.sent_count,
            "conflicting_report": self._reporter.passed_over,
            "last_sent": self._taken(snapshot.now),
            "error_codes": {name: call.code for name, call in calls.items() if call.code},
            "publishing": snapshot.publish_error or "ok",
            "transports": {
                "eventbridge": store.eventbridge_calls.error or "ok",
                "function_url": second,
            },
            "cluster_polls": snapshot.cluster_error or "ok",
            "state_reads": snapshot.status_error or "ok",
            "metadata": store.imds_reads.error or "ok",
            "credentials": store.credential_refreshes.error or "ok",
            "cache_writes": store.cache_writes.error or "ok",
            "duration_seconds": {
                **self._reporter.lasts_seconds(),
                "publishing": store.eventbridge_calls.failing_seconds,
                "cluster_polls": store.cluster_polls.failing_seconds,
                "state_reads": store.status_reads.failing_seconds,
                "metadata": store.imds_reads.failing_seconds,
                "credentials": store.credential_refreshes.failing_seconds,
                "unregistered": _lasts(snapshot, snapshot.unregistered_since),
            },
            "status_age_seconds": _lasts(snapshot, snapshot.status_at),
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
            "links": snapshot.links,
            "last_actions": {
                name: _format_last_action(word) for name, word in snapshot.last_actions.items()
            },
            "refused_starts": self._clean_up.resources,
            "failing_checks": self._health.failing,
        }


def _is_back(snapshot: NodeState, resource: str, word: LastAction) -> bool:
    """Whether the address was given to this node after the resource agent's last word."""
    address = snapshot.address(resource)
    return (
        address is not None
        and address.holder == snapshot.instance_id
        and snapshot.status_at > word.at
    )


def _lasts(snapshot: NodeState, since: float | None) -> float | None:
    return None if since is None or since == NEVER else round(snapshot.now - since, 1)


def _seconds(timeout_ms: Any) -> float:
    if isinstance(timeout_ms, (int, float)) and timeout_ms > 0:
        return min(timeout_ms / 1000, _LONGEST_START_SECONDS)
    return _DEFAULT_START_SECONDS


def _format_last_action(word: LastAction) -> dict[str, Any]:
    """Return the resource agent's last action for `status --json`."""
    fields = dataclasses.asdict(word)
    return {"address": fields.pop("public_ip"), **fields}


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
