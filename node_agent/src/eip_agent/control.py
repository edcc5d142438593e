"""The agent's Unix socket, used by the resource agent, the alert agent and the tools.

A client sends one line of JSON and receives one line of JSON, and then the connection is closed. A
request names its operation in `op`, and every response has an `outcome`. `ControlServer` accepts
connections and authorizes clients by the credentials that the kernel reports. `RequestHandler` runs
the operations.

The arbiter is the service on AWS that receives each node's reports and grants each floating IP to
one node, the holder. Each grant has a number, its term. IMDS is the EC2 instance metadata service.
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

from eip_contract.state import AddressStatus, NodeStatus, get_private_ip
from eip_contract.validation import parse_json_object

from eip_agent import __version__
from eip_agent.config import Settings
from eip_agent.heartbeat import Publisher, Reporter
from eip_agent.log import CallStatus, Logger
from eip_agent.node_state import NEVER, LastAction, NodeState
from eip_agent.ownership import Decision
from eip_agent.resources import ResourceStateMachine
from eip_agent.state_store import StateStore
from eip_agent.system import get_peer_credentials, read_until
from eip_agent.timing import METADATA_LAG_SECONDS

logger = Logger(__name__)

# These limits keep a faulty client from exhausting the agent's memory or threads.
_MAX_REQUEST_BYTES = 4096
_MAX_CONNECTIONS = 32
# How long a client may take to send its whole request, and again to receive the response.
_CLIENT_TIMEOUT_SECONDS = 2.0
# How long a new connection waits for a slot if `_MAX_CONNECTIONS` are already open.
_SLOT_TIMEOUT_SECONDS = 0.2
# The delay between attempts to create the socket.
_LISTEN_RETRY_SECONDS = 1.0
# The default and the maximum for how long a start action waits for its IP.
_DEFAULT_START_SECONDS = 18.0
_MAX_START_SECONDS = 600.0
# A socket option of Linux 4.13 and later, for which Python has no constant.
_SO_PEERGROUPS = 59
# Python's getsockopt() returns at most 1,024 bytes, and a group ID takes four.
_MAX_GROUPS = 256

# Returns True while the client is still connected.
ConnectionCheck = Callable[[], bool]
# Receives a parsed request and the client's `ConnectionCheck`, and returns the response.
Handler = Callable[[Mapping[str, Any], ConnectionCheck], Mapping[str, Any]]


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


class ControlServer(threading.Thread):
    """Listens on a Unix socket and serves each connection in a separate thread."""

    def __init__(self, path: str, handle: Handler) -> None:
        super().__init__(name="server", daemon=True)
        self._handler = handle
        # Each open connection takes one slot.
        self._slots = threading.BoundedSemaphore(_MAX_CONNECTIONS)
        # An ordered set of the connections whose request has not arrived yet, oldest first.
        self._awaiting_request: dict[socket.socket, None] = {}
        self._uids, self._gids = _get_allowed_ids()
        # Records and logs whether the socket could be created.
        self.listening = CallStatus("listen_on_socket", path=path)
        self._path = path
        self._listener = self._listen()

    def _listen(self) -> socket.socket | None:
        """Create the listening socket, or record the error and return None."""
        listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        try:
            os.makedirs(os.path.dirname(self._path), exist_ok=True)
            if os.path.exists(self._path):
                os.unlink(self._path)
            listener.bind(self._path)
            # Allow group access: this service and Pacemaker's alert agents share group haclient.
            os.chmod(self._path, 0o660)
            listener.listen(_MAX_CONNECTIONS)
        except OSError as error:
            listener.close()
            self.listening.record_failure("listen", error.strerror or str(error))
            return None
        self.listening.record_success()
        return listener

    def run(self) -> None:
        """Accept connections forever.

        If the socket cannot be created, keep trying. The agent's other threads continue to run.
        """
        while self._listener is None:
            time.sleep(_LISTEN_RETRY_SECONDS)
            self._listener = self._listen()
        while True:
            connection, _ = self._listener.accept()
            if self._slots.acquire(blocking=False) or self._evict_idle_client():
                self._awaiting_request[connection] = None
                threading.Thread(target=self._serve, args=(connection,), daemon=True).start()
            else:
                connection.close()

    def _evict_idle_client(self) -> bool:
        """Disconnect the oldest client that has not sent its request, and try to take its slot.

        A healthy client sends its request immediately, so an idle client is probably stuck. The
        evicted client's thread releases the slot. Return True if a slot was acquired.
        """
        # Copy the keys, because other threads remove entries. The loop runs at most once.
        for oldest in list(self._awaiting_request)[:1]:
            with contextlib.suppress(OSError):
                oldest.shutdown(socket.SHUT_RDWR)
        return self._slots.acquire(timeout=_SLOT_TIMEOUT_SECONDS)

    def _serve(self, connection: socket.socket) -> None:
        """Respond to one request, close the connection and release its slot."""
        try:
            with connection:
                connection.settimeout(_CLIENT_TIMEOUT_SECONDS)
                response = self._process_request(connection)
                connection.sendall(json.dumps(response, separators=(",", ":")).encode() + b"\n")
        except OSError:
            pass  # The client has disconnected or timed out, so it cannot receive a response.
        finally:
            self._awaiting_request.pop(connection, None)
            self._slots.release()

    def _process_request(self, connection: socket.socket) -> Mapping[str, Any]:
        if not self._is_authorized(connection):
            message = "permission denied: run as root, hacluster or a member of haclient"
            return build_error_response(RequestError.PERMISSION_DENIED, message)
        line = read_until(b"\n", connection, _CLIENT_TIMEOUT_SECONDS, _MAX_REQUEST_BYTES)
        # `read_until` shortens the socket's timeout, so restore it for sending the response.
        connection.settimeout(_CLIENT_TIMEOUT_SECONDS)
        self._awaiting_request.pop(connection, None)
        try:
            request = parse_json_object(line)
        except ValueError:
            message = "the request is not one line of JSON"
            return build_error_response(RequestError.MALFORMED_REQUEST, message)
        try:
            return self._handler(request, lambda: not _is_disconnected(connection))
        except Exception as error:  # noqa: BLE001 - the client must get a response after any error
            reason = f"{type(error).__name__}: {error}"[:200]
            logger.error(  # noqa: TRY400 - one line per request, without a traceback
                "Internal error while handling a request", action=request.get("op"), reason=reason
            )
            return build_error_response(RequestError.INTERNAL_ERROR, reason)

    def _is_authorized(self, connection: socket.socket) -> bool:
        """Return True if the client's user, or any of its groups, may use the socket."""
        _, uid, gid = get_peer_credentials(connection)
        return uid in self._uids or not self._gids.isdisjoint({gid, *_get_peer_groups(connection)})


def _get_peer_groups(connection: socket.socket) -> tuple[int, ...]:
    """Return the client's supplementary group IDs, or () if the kernel does not provide them."""
    try:
        raw = connection.getsockopt(socket.SOL_SOCKET, _SO_PEERGROUPS, _MAX_GROUPS * 4)
    except OSError:
        return ()
    # The kernel returns an array of unsigned four-byte integers.
    return struct.unpack(f"{len(raw) // 4}I", raw)


def _is_disconnected(connection: socket.socket) -> bool:
    # After the client closes the connection, the socket is readable but returns no data.
    readable, _, _ = select.select([connection], [], [], 0)
    try:
        return bool(readable) and not connection.recv(1, socket.MSG_PEEK)
    except OSError:
        return True


def _get_allowed_ids() -> tuple[frozenset[int], frozenset[int]]:
    """Return the user IDs and the group IDs that may use the socket."""
    uids, gids = {0, os.getuid()}, set()
    try:
        uids.add(pwd.getpwnam("hacluster").pw_uid)
        gids.add(grp.getgrnam("haclient").gr_gid)
    except KeyError:
        pass  # Without Pacemaker, only root and the agent's own user are allowed.
    return frozenset(uids), frozenset(gids)


class RequestHandler:
    """Runs the operations of the control socket. Requests may be handled concurrently."""

    def __init__(
        self,
        store: StateStore,
        settings: Settings,
        *,
        reporter: Reporter,
        publisher: Publisher,
        resources: ResourceStateMachine,
    ) -> None:
        self._store, self._settings = store, settings
        self._reporter, self._publisher = reporter, publisher
        self._resources = resources

    def handle(
        self, request: Mapping[str, Any], is_connected: ConnectionCheck
    ) -> Mapping[str, Any]:
        """Run one request and return its response.

        The request's `op` selects the operation:

        - `alert`: Pacemaker has reported an event, so poll the cluster immediately.
        - `status`: Describe the agent's state.
        - `moved`: An operator has moved the floating IP of `resource` to this node without the
          arbiter. The break-glass tool sends this request so that pending starts can succeed.
        - `start`, `stop`, `monitor`: Run that action of the resource agent on `resource`.
        - `recall`: Like `monitor`, but the resource agent has no record that the resource runs.

        `is_connected` returns False once the client has disconnected.
        """
        operation, resource = request.get("op"), request.get("resource")
        if operation == "alert":
            self._store.cluster_wake.set()
            return {"outcome": "ok"}
        if operation == "status":
            return self._build_status()
        if operation == "moved":
            names = [name for name in self._settings.resources if name == resource]
            return {"outcome": "ok", "resources": self._resources.confirm_moved(names)}
        if operation not in ("start", "stop", "monitor", "recall"):
            return build_error_response(RequestError.UNKNOWN_OPERATION, "unknown operation")
        if not isinstance(resource, str) or resource not in self._settings.resources:
            configured = ", ".join(self._settings.resources)
            message = (
                f"{resource!a} is not listed under `resources` in eip-agent.conf ({configured})"
            )
            return build_error_response(RequestError.UNKNOWN_RESOURCE, message)
        return self._run_action(resource, request, is_connected)

    def _run_action(
        self, resource: str, request: Mapping[str, Any], is_connected: ConnectionCheck
    ) -> Mapping[str, Any]:
        """Pass an action of the resource agent to the state machine, and build the response."""
        if request["op"] == "start":
            timeout_seconds = _parse_start_timeout(request.get("timeout_ms"))
            return self._format_decision(
                self._resources.start(resource, timeout_seconds, is_connected)
            )
        if request["op"] == "stop":
            self._resources.stop(resource)
            return {"outcome": "released"}
        # The resource agent keeps a state file while the resource runs. Without that file, it sends
        # `recall` instead of `monitor`, and sets `expected` if Pacemaker expects the resource here.
        decision = self._resources.monitor(
            resource,
            has_state_file=request["op"] == "monitor",
            is_expected=request.get("expected") is True,
        )
        return {"outcome": "stopped"} if decision is None else self._format_decision(decision)

    def _format_decision(self, decision: Decision) -> dict[str, Any]:
        """Build the response to a start or a monitor.

        The response includes the data that the resource agent needs to monitor the IP by itself
        while the daemon is unavailable.
        """
        return {
            "outcome": decision.outcome,
            "reason": decision.reason,
            "term": decision.term,
            "public_ip": decision.public_ip,
            "table_id": decision.table_id,
            "metadata_lag_seconds": METADATA_LAG_SECONDS,
        }

    def _format_last_sent(self, now: float) -> Mapping[str, Any] | None:
        """Describe the last report that AWS accepted, or return None if there is none."""
        if self._publisher.last_sent is None:
            return None
        report, sent_at = self._publisher.last_sent
        return {
            # The incarnation increases when the agent restarts; `seq` counts reports since then.
            "incarnation": report.incarnation,
            "seq": report.seq,
            "cause": report.cause,
            "age_seconds": round(max(0.0, now - sent_at), 1),
        }

    def _build_status(self) -> Mapping[str, Any]:
        """Build the response that `eip-agent status --json` prints.

        The response identifies nodes in different ways:

        - `links` maps each peer's Corosync node ID (a string in JSON) to whether Corosync can reach
          that peer. It does not describe Pacemaker's membership or access to AWS. After a failed
          query, the previous value is kept for a grace period, so it can be stale. The value is
          None after that period, and while Corosync is stopped.
        - `node_names` maps EC2 instance IDs to Pacemaker node names, as known to the arbiter.
        - `report.peers` lists the EC2 instance IDs of peers that have been cluster members since
          the agent started. These peers are not necessarily reachable now.
        """
        snapshot = self._store.snapshot()
        last_report, store = self._reporter.last_report, self._store
        status = snapshot.arbiter.status
        report_seen_at = snapshot.arbiter.report_seen_at.get(snapshot.instance_id)
        # Reports are sent via EventBridge, with the arbiter's Lambda function URL as the alternate
        # transport. "none" means that there is no alternate.
        function_url_status = (
            (store.function_url_calls.error or "ok") if self._publisher.alternate else "none"
        )
        calls = {
            "eventbridge": store.eventbridge_calls,
            "function_url": store.function_url_calls,
            "cluster_polls": store.cluster_polls,
            "state_reads": store.status_reads,
            "metadata": store.imds_reads,
            "credentials": store.credential_refreshes,
            "cache_writes": store.cache_writes,
            # "publishing" appears only if every transport fails. It shows EventBridge's error code.
            **({"publishing": store.eventbridge_calls} if snapshot.errors.publish else {}),
        }
        return {
            "outcome": "ok",
            "version": __version__,
            "report": None if last_report is None else last_report.to_detail(),
            "reports_sent": self._publisher.sent_count,
            # Normally empty. If the arbiter had a report for this node that was newer than any that
            # this daemon had sent, this is the number of that report.
            "conflicting_report": self._reporter.conflicting_report,
            "last_sent": self._format_last_sent(snapshot.now),
            "error_codes": {name: call.code for name, call in calls.items() if call.code},
            "publishing": snapshot.errors.publish or "ok",
            "transports": {
                "eventbridge": store.eventbridge_calls.error or "ok",
                "function_url": function_url_status,
            },
            "cluster_polls": snapshot.errors.cluster_poll or "ok",
            "state_reads": snapshot.errors.status_read or "ok",
            "metadata": store.imds_reads.error or "ok",
            "credentials": store.credential_refreshes.error or "ok",
            "cache_writes": store.cache_writes.error or "ok",
            "task_errors": {
                name: task.error for name, task in store.optional_tasks.copy().items() if task.error
            },
            # How long each state, such as quorum, has lasted, and how long each call has failed.
            "duration_seconds": {
                **self._reporter.get_state_ages_seconds(),
                "publishing": store.eventbridge_calls.failing_seconds,
                "cluster_polls": store.cluster_polls.failing_seconds,
                "state_reads": store.status_reads.failing_seconds,
                "metadata": store.imds_reads.failing_seconds,
                "credentials": store.credential_refreshes.failing_seconds,
                # How long the arbiter has had no report from this instance.
                "unregistered": _get_age_seconds(snapshot, snapshot.arbiter.unregistered_since),
                # How long the arbiter's state has shown no new report from this instance.
                "unaccepted": _get_age_seconds(snapshot, report_seen_at),
            },
            "status_age_seconds": _get_age_seconds(snapshot, snapshot.arbiter.read_at),
            "addresses": {
                name: _format_address(address, status.nodes if status else {})
                for name, address in (status.addresses if status else {}).items()
            },
            "node_names": {
                instance_id: node.name
                for instance_id, node in (status.nodes if status else {}).items()
                if node.name
            },
            # Whether the arbiter still has a report from before the end of `eip-agent setup`.
            "predates_setup": status and any(node.predates_setup for node in status.nodes.values()),
            # By resource, why this instance's network interface cannot accept the floating IP.
            "interface_problems": {
                name: problem
                for name in self._settings.resources
                if status and (problem := status.interface_problem(snapshot.instance_id, name))
            },
            # Another Elastic IP of this instance that EC2 would disassociate if a floating IP moved
            # here, or "". EC2 allows only one Elastic IP per private IP.
            "endangered_ip": status.node(snapshot.instance_id).endangered_ip if status else "",
            "links": snapshot.corosync.links,
            "last_actions": {
                name: _format_last_action(action) for name, action in snapshot.last_actions.items()
            },
            # The resources whose refused start or lost IP still needs a cleanup in Pacemaker.
            "refused_starts": sorted(snapshot.pending_cleanups),
        }


def _get_age_seconds(snapshot: NodeState, since: float | None) -> float | None:
    """Return the seconds since a monotonic time, or None if that time is not set."""
    return None if since is None or since == NEVER else round(snapshot.now - since, 1)


def _parse_start_timeout(timeout_ms: Any) -> float:
    """Convert a request's `timeout_ms` to seconds, using the default if it is invalid."""
    if isinstance(timeout_ms, (int, float)) and timeout_ms > 0:
        return min(timeout_ms / 1000, _MAX_START_SECONDS)
    return _DEFAULT_START_SECONDS


def _format_last_action(action: LastAction) -> dict[str, Any]:
    """Return the resource agent's last action for `status --json`."""
    return {
        "address": action.public_ip,
        "state": action.state,
        "recorded_at": action.recorded_at,
        # The number of the first report that requested the IP for the latest start.
        "claim": action.claim,
        "term": action.term,
        "table_id": action.table_id,
        # When the grant was last confirmed or changed after the start; otherwise `NEVER`.
        "granted_at": action.granted_at,
        # True if the start relied on IMDS and the arbiter has not confirmed it yet.
        "unconfirmed": action.unconfirmed,
        "loss_reason": action.loss_reason,
    }


def _format_private_ip(instance_id: str, node: NodeStatus, index: int) -> dict[str, Any]:
    """Return a node's private IP for the Elastic IP with this index, for `status --json`."""
    ip = get_private_ip(node.private_ips or (), index)
    is_primary = ip == (node.primary_private_ip or get_private_ip(node.private_ips or (), 0))
    return {"node": node.name, "instance": instance_id, "ip": ip, "is_primary": is_primary}


def _format_address(address: AddressStatus, nodes: Mapping[str, NodeStatus]) -> dict[str, Any]:
    """Return the arbiter's record of a floating IP for `status --json`.

    The keys are listed explicitly, so that renaming a Python field does not change the output. The
    `request_*` keys describe an operator's pending failover request.
    """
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
        "private_ips": [
            _format_private_ip(instance_id, node, address.private_ip_index)
            for instance_id, node in sorted(nodes.items(), key=lambda item: (item[1].name, item[0]))
            if address.elastic_ip and node.name
        ],
        "allocation_id": address.allocation_id,
        "replies": dict(address.replies),
        # True if a move is unfinished and, as far as the arbiter knows, the target node is not
        # running the resource.
        "target_stopped": address.target_stopped,
    }
