"""Prometheus metrics, as a textfile and over HTTP on loopback.

What this node knows, as metrics. Pure functions of one `NodeState` and of how its calls went.

What is unknown has no line: no alert may fire, or stay calm, by a value that nobody measured. The
text is valid in Prometheus's text format, which node_exporter reads, and in OpenMetrics. The two
name counters differently, so there are gauges only.

The metrics over HTTP, for a collector on the same machine.

One thread answers one client after the other, on loopback only. A request has two seconds and 8 KB,
however it is sent, and no body is read: a hostile client can delay other clients, and nothing else.

Hands the metrics out: in a file for node_exporter's textfile collector, and over HTTP.

Both are off unless they are set. A file has to be written whether or not anybody reads it, and an
open port is one more thing to explain. Nothing here may end the agent or hold it up.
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

from eip_contract.report import MAX_NODES, PACEMAKER_STATES, RESOURCE_STATES, ResourceState

from eip_agent import __version__, ownership, report
from eip_agent.aws.client import AwsClock
from eip_agent.config import Settings
from eip_agent.log import CallStatus
from eip_agent.ownership import REGISTRATION_GRACE_SECONDS
from eip_agent.state import NEVER, NodeState, StateStore
from eip_agent.system import HttpHeadReader

PREFIX = "eip_agent_"
METRICS = {
    "info": "Always 1. The labels say which instance this is, and the agent's version.",
    "start_time_seconds": "When the agent started, in seconds since 1970.",
    "last_export_timestamp_seconds": "When these metrics were written, in seconds since 1970.",
    "clock_ahead_seconds": "How far this machine's clock is ahead of AWS's, to about a second.",
    "call_success": "Whether the last call succeeded.",
    "last_success_timestamp_seconds": "When a call succeeded last, in seconds since 1970.",
    "registered": "Whether the control plane knows this instance. If not, it ignores its reports.",
    "pacemaker_state": "This node's state in Pacemaker: 1 for the state that it is in.",
    "quorate": "Whether this node's side of the cluster has quorum.",
    "peer_reachable": "Whether Pacemaker and Corosync reach the peer. Absent if it left cleanly.",
    "node_healthy": "Whether Pacemaker's node health lets resources run here.",
    "resource_state": "The resource's state on this node: 1 for the state that it is in.",
    "resource_could_run": "Whether Pacemaker could run the resource here.",
    "failover_possible": "Whether Pacemaker would start it elsewhere if the active node failed.",
    "address_held": "Whether this is the active node, by the control plane's record.",
    "address_associated": "Whether the address is on this instance, by the metadata service.",
    "address_term": "The term of the last grant. It rises each time the address moves.",
    "address_pending": "Whether the resource runs or starts here and waits for its address.",
}
"""Every metric, without the prefix, and what it says. docs/metrics.md has the same table."""

OLD_SECONDS = 60.0
"""When the state cannot be read, what was read last counts for so long."""

_ESCAPES = str.maketrans({"\\": r"\\", '"': r"\"", "\n": r"\n"})

Sample = tuple[str, Mapping[str, str], Optional[float]]
"""A metric without its prefix, its labels, and its value; None for what is unknown."""


def exposition(common: Mapping[str, str], samples: Iterable[Sample]) -> str:
    """The text that is scraped; each line has the `common` labels as well."""
    lines: dict[str, list[str]] = {name: [] for name in METRICS}
    for name, labels, value in samples:
        if value is not None:
            both = {**common, **labels}.items()
            pairs = ",".join(f'{key}="{text.translate(_ESCAPES)}"' for key, text in both)
            lines[name].append(f"{PREFIX}{name}{{{pairs}}} {round(value)}\n")
    families = (
        f"# HELP {PREFIX}{name} {METRICS[name]}\n# TYPE {PREFIX}{name} gauge\n{''.join(found)}"
        for name, found in lines.items()
        if found
    )
    return "".join(families) + "# EOF\n"


def of_calls(calls: Mapping[str, CallStatus], now: float, epoch: float) -> Iterator[Sample]:
    """How each kind of call does; `now` is monotonic, `epoch` the same moment since 1970."""
    for name, outcome in calls.items():
        at, labels = outcome.succeeded_at, {"call": name}
        if outcome.error or at > NEVER:
            yield "call_success", labels, not outcome.error
        if at > NEVER:
            yield "last_success_timestamp_seconds", labels, epoch - (now - at)


def of_cluster(snapshot: NodeState) -> Iterator[Sample]:
    """What Pacemaker and Corosync say of this node and its peers."""
    yield from _states("pacemaker_state", {}, snapshot.pacemaker.state, PACEMAKER_STATES)
    if snapshot.pacemaker.state not in ownership.SETTLED_STATES:
        return
    lost = ownership.find_lost_peers(snapshot)
    yield "quorate", {}, snapshot.membership.quorate
    yield (
        "node_healthy",
        {},
        None if snapshot.errors.cluster_poll else not report.list_health_failures(snapshot),
    )
    for peer in sorted(lost.union(snapshot.membership.members) - {snapshot.node_name})[:MAX_NODES]:
        yield "peer_reachable", {"peer": peer}, peer not in lost


def of_resources(snapshot: NodeState, resources: Iterable[str]) -> Iterator[Sample]:
    """What runs here, what could, and whose each address is."""
    states = {name: ownership.get_resource_state(snapshot, name) for name in resources}
    awaiting = report.list_pending_claims(snapshot, states)
    for name, state in states.items():
        labels = {"resource": name}
        yield from _states("resource_state", labels, state, RESOURCE_STATES)
        yield "address_pending", labels, None if state == "unknown" else name in awaiting
        chance = report.with_placement(snapshot, name, ResourceState(state, 0))
        yield "resource_could_run", labels, chance.could_run
        to = chance.next_node
        yield "failover_possible", labels, None if to is None else bool(to)
        yield from _of_address(snapshot, name)


def of_record(snapshot: NodeState) -> Iterator[Sample]:
    """Whether the control plane has this instance; not at once, as it may just have started."""
    if _is_current(snapshot):
        since = (
            snapshot.now
            if snapshot.arbiter.unregistered_since is None
            else snapshot.arbiter.unregistered_since
        )
        yield "registered", {}, snapshot.now - since < REGISTRATION_GRACE_SECONDS


def _of_address(snapshot: NodeState, resource: str) -> Iterator[Sample]:
    address = snapshot.get_address(resource)
    if address is None:
        return
    labels = {"resource": resource, "address": address.ip}
    if _is_current(snapshot):
        yield "address_held", labels, address.holder == snapshot.instance_id
        yield "address_term", {"resource": resource}, address.term
    if snapshot.imds.public_ips is not None and address.metadata_ip:
        yield "address_associated", labels, address.ip in snapshot.imds.public_ips


def _is_current(snapshot: NodeState) -> bool:
    """Whether the last reading of the state still tells how things are."""
    return snapshot.arbiter.read_at > NEVER and (
        not snapshot.errors.status_read or snapshot.now - snapshot.arbiter.read_at < OLD_SECONDS
    )


def _states(
    metric: str, labels: Mapping[str, str], state: str, all_states: Iterable[str]
) -> Iterator[Sample]:
    for each in all_states:
        if "unknown" not in (state, each):
            yield metric, {**labels, "state": each}, each == state


LOOPBACK = "127.0.0.1"
REQUEST_SECONDS, REQUEST_BYTES = 2.0, 8192
_LISTEN_AGAIN_SECONDS = 15.0
_PAUSE_SECONDS = 0.1
"""After each answer: a client in a loop must not take the processor from the agent's reports."""

CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"


def serve(port: int, text: Callable[[], bytes]) -> None:
    """The thread; while something else has the port, it tries again and the agent works on."""
    listening = CallStatus("serve_metrics", address=f"{LOOPBACK}:{port}")
    while True:
        try:
            server = socket.create_server((LOOPBACK, port))
        except OSError as error:
            listening.record_failure(str(error.errno), str(error))
            time.sleep(_LISTEN_AGAIN_SECONDS)
            continue
        listening.record_success()
        while True:
            # A client that hung up, or was too slow, is no news.
            with contextlib.suppress(OSError), server.accept()[0] as connection:
                reader = HttpHeadReader(connection, REQUEST_SECONDS, REQUEST_BYTES)
                request_line = reader.read_line()
                reader.skip_head()
                connection.settimeout(REQUEST_SECONDS)
                connection.sendall(_answer(request_line, text))
            time.sleep(_PAUSE_SECONDS)


def _answer(request_line: str, text: Callable[[], bytes]) -> bytes:
    method, target, *_ = [*request_line.split(), "", ""]
    if method == "GET" and target.partition("?")[0] == "/metrics":
        status, body = "200 OK", text()
    elif method == "GET":
        status, body = "404 Not Found", b""
    else:
        status, body = "501 Not Implemented", b""
    head = f"HTTP/1.0 {status}\r\nContent-Type: {CONTENT_TYPE}\r\nContent-Length: {len(body)}"
    return f"{head}\r\n\r\n".encode() + body


FILE_SECONDS = 15.0
"""As often as Prometheus commonly scrapes."""

_STOP_SECONDS = 1.0


class Exporter:
    """Serves what `metrics_file` and `metrics_port` ask for, in one thread for each."""

    def __init__(self, store: StateStore, settings: Settings, clock: AwsClock) -> None:
        self._store, self._settings, self._clock = store, settings, clock
        self._path, self._started_at = settings.metrics_file, clock.now_ms() / 1000
        self._node_name = store.peek().node_name
        self._composing = CallStatus("render_metrics")
        self._writing = CallStatus("write_metrics", path=self._path)
        self._stopping = threading.Event()
        self._writer = threading.Thread(target=self._write_on, name="metrics", daemon=True)

    def start(self) -> None:
        """Starts what is set.

        After a boot, Pacemaker does not answer yet. The settings may have another name for this
        node, which to Prometheus would be another node, and soon one that is gone.
        """
        snapshot = self._store.peek()
        if snapshot.arbiter.status is not None and not snapshot.pacemaker.node_name:
            self._node_name = snapshot.own_node.name or snapshot.node_name
        if self._path:
            self._writer.start()
        if self._settings.metrics_port:
            serving = int(self._settings.metrics_port), self.text
            threading.Thread(target=serve, args=serving, name="metrics http", daemon=True).start()

    def stop(self) -> None:
        """Removes the file: node_exporter would show for ever what was true at the end."""
        if self._path:
            self._stopping.set()
            self._writer.join(_STOP_SECONDS)
            with contextlib.suppress(OSError):
                os.unlink(self._path)

    def text(self) -> bytes:
        """The metrics as of now; none where they cannot be composed, which is then in the log."""
        try:
            text = self._compose().encode()
        except Exception as error:  # noqa: BLE001 - the agent does not end by what only watches it
            self._composing.record_failure(type(error).__name__, f"{type(error).__name__}: {error}")
            return exposition({}, ()).encode()
        self._composing.record_success()
        return text

    def _compose(self) -> str:
        store, snapshot, epoch = self._store, self._store.snapshot(), self._clock.now_ms() / 1000
        calls = {
            "eventbridge": store.eventbridge_calls,
            "function_url": store.function_url_calls,
            "dynamodb": store.status_reads,
            "pacemaker": store.cluster_polls,
            "metadata": store.imds_reads,
            "credentials": store.credential_refreshes,
        }
        about = {"instance_id": snapshot.instance_id, "version": __version__}
        ahead = time.time() - epoch if self._clock.is_synchronized else None
        own: tuple[Sample, ...] = (
            ("info", about, 1),
            ("start_time_seconds", {}, self._started_at),
            ("last_export_timestamp_seconds", {}, epoch),
            ("clock_ahead_seconds", {}, ahead),
        )
        seen = chain(
            own,
            of_calls(calls, snapshot.now, epoch),
            of_record(snapshot),
            of_cluster(snapshot),
            of_resources(snapshot, self._settings.resources),
        )
        self._node_name = snapshot.pacemaker.node_name or self._node_name
        common = {"cluster_id": self._settings.cluster_id, "node_name": self._node_name}
        return exposition(common, seen)

    def _write_on(self) -> None:
        while True:
            try:
                self._write()
            except OSError as error:
                self._writing.record_failure(str(error.errno), str(error))
            else:
                self._writing.record_success()
            if self._stopping.wait(FILE_SECONDS):
                return

    def _write(self) -> None:
        """Replaces the file as a whole, so that no half of it is ever read.

        Whoever runs node_exporter may read it, whatever the umask of the agent is. It need not
        outlive a crash of the machine, so that nothing waits for the disk.
        """
        new, text = f"{self._path}.new", self.text()
        with open(new, "wb") as file:
            os.fchmod(file.fileno(), 0o644)
            file.write(text)
        os.replace(new, self._path)
