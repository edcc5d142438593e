"""Prometheus metrics, exported to a file for node_exporter and over HTTP on loopback.

The `collect_*` functions turn a snapshot of the node's state into samples, `format_metrics` turns
samples into text, and `Exporter` publishes the text. Some metrics come from the arbiter, the
service on AWS that decides which node has each floating IP address.

Unknown values are omitted, so that no alert depends on a value that was never measured. The output
is valid in both the Prometheus text format and OpenMetrics. These formats name counters
differently, so all metrics are gauges.

Both outputs are disabled by default, to avoid needless writes and open ports. An error in this
module must never stop or block the agent.
"""

from __future__ import annotations

import contextlib
import os
import socket
import threading
import time
from collections.abc import Iterable, Iterator, Mapping
from itertools import chain
from typing import Callable, Optional

from eip_contract.report import MAX_NODES, PACEMAKER_STATES, RESOURCE_STATES

from eip_agent import __version__, ownership, report_rules
from eip_agent.aws.client import AwsClock
from eip_agent.config import Settings
from eip_agent.log import CallStatus
from eip_agent.node_state import NEVER, NodeState
from eip_agent.ownership import REGISTRATION_GRACE_SECONDS
from eip_agent.state_store import StateStore
from eip_agent.system import HttpHeadReader
from eip_agent.task import Task, contain_errors

PREFIX = "eip_agent_"
METRICS = {
    "info": "Always 1. The labels contain the instance ID and the agent's version.",
    "start_time_seconds": "When the agent started, in seconds since 1970.",
    "last_export_timestamp_seconds": "When these metrics were written, in seconds since 1970.",
    "clock_ahead_seconds": "How far this machine's clock is ahead of AWS's, to about a second.",
    "call_success": "Whether the last call succeeded.",
    "last_success_timestamp_seconds": "When the call last succeeded, in seconds since 1970.",
    "registered": "Whether the arbiter has registered this instance and accepts its reports.",
    "pacemaker_state": "This node's state in Pacemaker: 1 for the current state, otherwise 0.",
    "quorate": "Whether this node's partition has quorum.",
    "peer_reachable": "Whether Pacemaker and Corosync reach the peer. Absent if it left cleanly.",
    "node_healthy": "Whether this node's health in Pacemaker is green or yellow, and not red.",
    "resource_state": "The resource's state on this node: 1 for the current state, otherwise 0.",
    "resource_could_run": "Whether Pacemaker could run the resource here.",
    "failover_possible": "Whether Pacemaker would move the resource if the active node failed.",
    "address_held": "Whether this is the active node, according to the arbiter.",
    "address_associated": "Whether instance metadata lists the address on this instance.",
    "address_term": "A number that increases each time the arbiter grants the address to a node.",
    "address_pending": "Whether the resource runs or starts here and waits for its address.",
}
"""Help text by metric name, without the prefix. Run `make docs` after a change."""

MAX_STATUS_AGE_SECONDS = 60.0
"""How long the arbiter's last known status is still exported while reads fail."""
WRITE_INTERVAL_SECONDS = 15.0
"""Interval between writes of the metrics file, which matches a common scrape interval."""
_STOP_TIMEOUT_SECONDS = 1.0
"""How long a write in progress may delay the agent's shutdown."""

LOOPBACK = "127.0.0.1"
CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"
REQUEST_TIMEOUT_SECONDS = 2.0
"""Time limit for reading a whole request, and again for sending the response."""
MAX_REQUEST_BYTES = 8192
"""Size limit for the request line and headers together."""
_PAUSE_SECONDS = 0.1
"""Delay after each response, so that a looping client cannot starve the agent's heartbeats."""

_LABEL_ESCAPES = str.maketrans({"\\": r"\\", '"': r"\"", "\n": r"\n"})

Sample = tuple[str, Mapping[str, str], Optional[float]]
"""The metric name without the prefix, the labels, and the value (None if unknown)."""


def format_metrics(common_labels: Mapping[str, str], samples: Iterable[Sample]) -> str:
    """Return the samples in the text format, with `common_labels` added to each sample."""
    lines: dict[str, list[str]] = {name: [] for name in METRICS}
    for name, labels, value in samples:
        if value is not None:
            all_labels = {**common_labels, **labels}.items()
            pairs = ",".join(
                f'{key}="{text.translate(_LABEL_ESCAPES)}"' for key, text in all_labels
            )
            lines[name].append(f"{PREFIX}{name}{{{pairs}}} {round(value)}\n")
    families = (
        f"# HELP {PREFIX}{name} {METRICS[name]}\n# TYPE {PREFIX}{name} gauge\n"
        + "".join(sample_lines)
        for name, sample_lines in lines.items()
        if sample_lines
    )
    return "".join(families) + "# EOF\n"


def collect_calls(
    calls: Mapping[str, CallStatus], now: float, unix_time: float
) -> Iterator[Sample]:
    """Yield the last result and the last success time of each call that has been attempted.

    `calls` maps the name of each recurring call, such as "dynamodb", to its status. `now` is the
    monotonic time in seconds, and `unix_time` is the same moment as a Unix timestamp.
    """
    for name, call in calls.items():
        succeeded_at, labels = call.succeeded_at, {"call": name}
        if call.error or succeeded_at > NEVER:
            yield "call_success", labels, not call.error
        if succeeded_at > NEVER:
            yield "last_success_timestamp_seconds", labels, unix_time - (now - succeeded_at)


def collect_cluster(snapshot: NodeState) -> Iterator[Sample]:
    """Yield the state of this node and its peers, as reported by Pacemaker and Corosync."""
    yield from _collect_enum("pacemaker_state", {}, snapshot.pacemaker.state, PACEMAKER_STATES)
    # The other values are reliable only if this node is online, in standby or in maintenance.
    if snapshot.pacemaker.state not in ownership.SETTLED_STATES:
        return
    lost = ownership.find_lost_peers(snapshot)
    yield "quorate", {}, snapshot.membership.quorate
    yield (
        "node_healthy",
        {},
        None if snapshot.errors.cluster_poll else not report_rules.list_health_failures(snapshot),
    )
    for peer in sorted(lost.union(snapshot.membership.members) - {snapshot.node_name})[:MAX_NODES]:
        yield "peer_reachable", {"peer": peer}, peer not in lost


def collect_resources(snapshot: NodeState, resources: Iterable[str]) -> Iterator[Sample]:
    """Yield the state, failover readiness and address metrics of each resource."""
    states = {name: ownership.get_resource_state(snapshot, name) for name in resources}
    # The resources that start or run here and still wait for their floating IP.
    pending = report_rules.list_pending_claims(snapshot, states)
    for name, state in states.items():
        labels = {"resource": name}
        yield from _collect_enum("resource_state", labels, state, RESOURCE_STATES)
        yield "address_pending", labels, None if state == "unknown" else name in pending
        placement = report_rules.get_placement(snapshot, name)
        yield "resource_could_run", labels, placement.could_run
        next_node = placement.next_node
        # The next node is None if unknown, and an empty string if no node could take over.
        yield "failover_possible", labels, None if next_node is None else bool(next_node)
        yield from _collect_address(snapshot, name)


def collect_registration(snapshot: NodeState) -> Iterator[Sample]:
    """Yield whether the arbiter has registered this instance and thus accepts its reports.

    Registration takes a moment after the daemon first starts, so the value becomes 0 only after a
    grace period. Yield nothing if the arbiter's status is outdated.
    """
    if _has_current_status(snapshot):
        since = snapshot.arbiter.unregistered_since  # None if the instance is registered.
        unregistered_seconds = 0.0 if since is None else snapshot.now - since
        yield "registered", {}, unregistered_seconds < REGISTRATION_GRACE_SECONDS


def _collect_address(snapshot: NodeState, resource: str) -> Iterator[Sample]:
    """Yield whether this node has the resource's floating IP, according to the arbiter and IMDS."""
    address = snapshot.get_address(resource)
    if address is None:
        return
    labels = {"resource": resource, "address": address.ip}
    if _has_current_status(snapshot):
        # `holder` is the instance to which the arbiter has assigned the address, and `term`
        # increases with each assignment.
        yield "address_held", labels, address.holder == snapshot.instance_id
        yield "address_term", {"resource": resource}, address.term
    # `public_ips` is None if IMDS could not be read. IMDS lists Elastic IPs, but not overlay IPs.
    if snapshot.imds.public_ips is not None and address.elastic_ip:
        yield "address_associated", labels, address.ip in snapshot.imds.public_ips


def _has_current_status(snapshot: NodeState) -> bool:
    """Return True if the stored copy of the arbiter's status is recent enough to export.

    While reads fail, the copy remains usable until it is `MAX_STATUS_AGE_SECONDS` old.
    """
    return snapshot.arbiter.read_at > NEVER and (
        not snapshot.errors.status_read
        or snapshot.now - snapshot.arbiter.read_at < MAX_STATUS_AGE_SECONDS
    )


def _collect_enum(
    metric: str, labels: Mapping[str, str], state: str, all_states: Iterable[str]
) -> Iterator[Sample]:
    """Yield 1 for the current state and 0 for the others, or nothing if the state is unknown."""
    for candidate in all_states:
        # "unknown" is one of `all_states`, but never gets a sample of its own.
        if "unknown" not in (state, candidate):
            yield metric, {**labels, "state": candidate}, candidate == state


def _build_response(request_line: str, render: Callable[[], bytes]) -> bytes:
    # The empty strings stand in for the missing parts of a malformed request line.
    method, target, *_ = [*request_line.split(), "", ""]
    if method == "GET" and target.partition("?")[0] == "/metrics":
        status, body = "200 OK", render()
    elif method == "GET":
        status, body = "404 Not Found", b""
    else:
        status, body = "501 Not Implemented", b""
    head = f"HTTP/1.0 {status}\r\nContent-Type: {CONTENT_TYPE}\r\nContent-Length: {len(body)}"
    return f"{head}\r\n\r\n".encode() + body


class Exporter:
    """Publishes metrics to `metrics_file` and on `metrics_port`, with one thread for each."""

    def __init__(self, store: StateStore, settings: Settings, clock: AwsClock) -> None:
        self._store, self._settings, self._clock = store, settings, clock
        self._path, self._started_at = settings.metrics_file, clock.now_ms() / 1000
        self._node_name = ""  # Pacemaker's last known name for this node.
        self._server: socket.socket | None = None
        self._file_lock = threading.Lock()

    def list_tasks(self) -> Iterator[Task]:
        """Yield a task for each configured output."""
        if self._path:
            yield Task("write_metrics", self._write_file, is_optional=True)
        if self._settings.metrics_port:
            yield Task("serve_metrics", self._serve, is_optional=True)

    def stop(self) -> None:
        """Remove the metrics file, so that node_exporter does not keep serving stale values."""
        if self._path:
            # The lock is never released, so the file is not written again.
            self._file_lock.acquire(timeout=_STOP_TIMEOUT_SECONDS)
            with contextlib.suppress(OSError):
                os.unlink(self._path)

    def text(self) -> bytes:
        """Return the current metrics. On an error, log it and return a document without samples."""
        with contain_errors(self._store, "render_metrics"):
            return self._render().encode()
        return format_metrics({}, ()).encode()

    def _render(self) -> str:
        store, snapshot, unix_time = (
            self._store,
            self._store.snapshot(),
            self._clock.now_ms() / 1000,
        )
        calls = {
            "eventbridge": store.eventbridge_calls,
            "function_url": store.function_url_calls,
            "dynamodb": store.status_reads,
            "pacemaker": store.cluster_polls,
            "metadata": store.imds_reads,
            "credentials": store.credential_refreshes,
        }
        info_labels = {"instance_id": snapshot.instance_id, "version": __version__}
        # The offset is the local time minus AWS's time (`unix_time`). It is unknown until a
        # response from AWS has synchronized `self._clock`.
        clock_offset = time.time() - unix_time if self._clock.is_synchronized else None
        agent_samples: tuple[Sample, ...] = (
            ("info", info_labels, 1),
            ("start_time_seconds", {}, self._started_at),
            ("last_export_timestamp_seconds", {}, unix_time),
            ("clock_ahead_seconds", {}, clock_offset),
        )
        samples = chain(
            agent_samples,
            collect_calls(calls, snapshot.now, unix_time),
            collect_registration(snapshot),
            collect_cluster(snapshot),
            collect_resources(snapshot, self._settings.resources),
        )
        # Keep the last known name while Pacemaker provides none, so that the label stays stable.
        self._node_name = snapshot.pacemaker.node_name or self._node_name
        # After a boot, use the name that the arbiter has stored. The configured name is the last
        # resort: if it differs from Pacemaker's, Prometheus briefly shows a second node.
        node_name = self._node_name or snapshot.own_node.name or snapshot.node_name
        common_labels = {"cluster_id": self._settings.cluster_id, "node_name": node_name}
        return format_metrics(common_labels, samples)

    def _serve(self) -> float:
        """Open the port or serve one client, and return the seconds until the next step.

        Requests are limited in duration and size, and their bodies are never read, so a hostile
        client can only delay other clients.
        """
        if self._server is None:
            self._server = socket.create_server((LOOPBACK, int(self._settings.metrics_port)))
            return 0.0
        # A client that disconnects or times out is not worth logging.
        with contextlib.suppress(OSError), self._server.accept()[0] as connection:
            reader = HttpHeadReader(connection, REQUEST_TIMEOUT_SECONDS, MAX_REQUEST_BYTES)
            request_line = reader.read_line()
            reader.skip_head()  # Discard the request's headers.
            connection.settimeout(REQUEST_TIMEOUT_SECONDS)
            connection.sendall(_build_response(request_line, self.text))
        return _PAUSE_SECONDS

    def _write_file(self) -> float:
        """Replace the metrics file atomically, and return the seconds until the next write.

        The file is world-readable regardless of the umask, because node_exporter runs as another
        user. There is no fsync, because the file does not need to survive a crash.
        """
        temporary_path, text = f"{self._path}.new", self.text()
        with self._file_lock:
            with open(temporary_path, "wb") as file:
                os.fchmod(file.fileno(), 0o644)
                file.write(text)
            os.replace(temporary_path, self._path)
        return WRITE_INTERVAL_SECONDS
