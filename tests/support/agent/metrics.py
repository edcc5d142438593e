"""The state of a healthy active node, and helpers that export and scrape metrics."""

from __future__ import annotations

import dataclasses
import socket
import urllib.request
from pathlib import Path

from eip_agent.aws.client import AwsClock
from eip_agent.config import Settings
from eip_agent.metrics import Exporter
from eip_agent.node_state import (
    ArbiterView,
    ClusterHistory,
    ClusterPoll,
    ClusterView,
    CorosyncStatus,
    Forecast,
    ImdsView,
    LastAction,
    Membership,
    NodeState,
    Placement,
)
from eip_agent.runtime_files import RuntimeFiles
from eip_agent.state_store import StateStore
from eip_contract.state import AddressStatus, ClusterStatus, NodeStatus

from tests.support.agent.records import update_store

ME, PEER = "i-0aaaaaaaaaaaaaaa1", "i-0bbbbbbbbbbbbbbb2"
ADDRESS = AddressStatus(
    resource="eip",
    ip="203.0.113.7",
    holder=ME,
    term=3,
    phase="settled",
    request_id=None,
    request_target=None,
    request_until_ms=0,
)
STATUS = ClusterStatus(
    version=1, addresses={"eip": ADDRESS}, nodes={ME: NodeStatus("n1"), PEER: NodeStatus("n2")}
)
ACTIVE_NODE = NodeState(
    "n1",
    ME,
    100.0,
    pacemaker=ClusterView(
        state="online",
        membership=Membership(quorate=True, members=("n1", "n2"), node_ids={"n1": 1, "n2": 2}),
    ),
    last_actions={"eip": LastAction("started", 10.0)},
    poll=ClusterPoll(read_at=99.0),
    corosync=CorosyncStatus(links={2: True}),
    history=ClusterHistory(seen_nodes=frozenset({"n1", "n2"}), last_roles={"eip": "started"}),
    forecast=Forecast(
        placements={"eip": Placement(could_run=True, next_node="n2")}, checked_at=90.0
    ),
    arbiter=ArbiterView(status=STATUS, read_at=98.0),
    imds=ImdsView(public_ips=("203.0.113.7",)),
)


def export_metrics(folder: Path) -> str:
    """Return the metrics that an agent in the state `ACTIVE_NODE` exports."""
    store = StateStore("n1", ME, RuntimeFiles(str(folder)))
    time_shift = store.snapshot().now - ACTIVE_NODE.now
    fields = {
        field.name: getattr(ACTIVE_NODE, field.name) for field in dataclasses.fields(NodeState)
    }
    update_store(
        store,
        **fields,
        poll__read_at=ACTIVE_NODE.poll.read_at + time_shift,
        forecast__checked_at=ACTIVE_NODE.forecast.checked_at + time_shift,
        arbiter__read_at=ACTIVE_NODE.arbiter.read_at + time_shift,
    )
    for call in (
        store.eventbridge_calls,
        store.function_url_calls,
        store.status_reads,
        store.cluster_polls,
    ):
        call.record_success()
    store.imds_reads.record_success()
    clock = AwsClock()
    clock.synchronize("Sun, 22 Nov 2026 21:00:00 GMT")
    exporter = Exporter(store, Settings(cluster_id="web"), clock)
    return exporter.text().decode()


def free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        port: int = probe.getsockname()[1]
    return port


def scrape(port: int) -> str:
    """Return the body of /metrics, or an empty string if the request fails."""
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics", timeout=20) as response:
            return str(response.read().decode())
    except OSError:
        return ""
