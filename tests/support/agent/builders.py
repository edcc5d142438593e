"""Builders and fakes for tests of the node state, reports and resource actions."""

from __future__ import annotations

import dataclasses
from collections.abc import Sequence
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import MagicMock

from eip_agent.aws.client import AwsClock
from eip_agent.config import Settings
from eip_agent.control import RequestHandler
from eip_agent.node_state import (
    ClusterHistory,
    ClusterPoll,
    ClusterView,
    CorosyncStatus,
    LastAction,
    Membership,
    NodeState,
    ResourceStatus,
)
from eip_agent.pacemaker.actions.cib_writer import CibWriter
from eip_agent.pacemaker.actions.cleanup import FailureCleanup
from eip_agent.pacemaker.tasks import PacemakerSource
from eip_agent.resources import ResourceStateMachine
from eip_agent.runtime_files import RuntimeFiles
from eip_agent.state_store import StateStore
from eip_agent.system import CommandResult, System
from eip_contract.reply import UNBLOCKED, Reply
from eip_contract.report import NodeReport, PacemakerStatus, ResourceState
from eip_contract.state import AddressStatus, ClusterStatus, NodeStatus

from tests.support.agent.records import with_fields

ME, PEER = "i-0aaaaaaaaaaaaaaa1", "i-0bbbbbbbbbbbbbbb2"
HEALTHY_VIEW = ClusterView(
    state="online",
    membership=Membership(members=("n1", "n2"), node_ids={"n1": 1, "n2": 2}),
    resources=ResourceStatus(roles={"eip": "stopped"}),
)


def status(holder: str | None = PEER, **changes: Any) -> ClusterStatus:
    """Return the arbiter's state, in which `holder` has the IP; `changes` apply to the IP."""
    address = AddressStatus(
        resource="eip",
        ip="203.0.113.7",
        holder=holder,
        term=3,
        phase="settled",
        request_id=None,
        request_target=None,
        request_until_ms=0,
    )
    return ClusterStatus(
        version=1,
        addresses={"eip": dataclasses.replace(address, **changes)},
        nodes={ME: NodeStatus("n1", (1, 9)), PEER: NodeStatus("n2", (1, 5))},
    )


def with_reports(state: ClusterStatus, reports: dict[str, tuple[int, int]]) -> ClusterStatus:
    """Return the state with only these nodes, each with the given `(incarnation, seq)`."""
    nodes = {i: state.node(i)._replace(last_report=report) for i, report in reports.items()}
    return dataclasses.replace(state, nodes=nodes)


def build_node_state(**changes: Any) -> NodeState:
    """Return the state of n1, the standby node of a healthy cluster, with `changes` applied."""
    base = NodeState(
        "n1",
        ME,
        100.0,
        pacemaker=HEALTHY_VIEW,
        poll=ClusterPoll(read_at=99.0),
        corosync=CorosyncStatus(links={2: True}),
        history=ClusterHistory(seen_nodes=frozenset({"n1", "n2"}), last_roles={"eip": "stopped"}),
    )
    return with_fields(base, **changes)


def with_view(**changes: Any) -> ClusterView:
    """Return `HEALTHY_VIEW` with `changes` applied."""
    return with_fields(HEALTHY_VIEW, **changes)


def report(**changes: Any) -> NodeReport:
    """Return a heartbeat from n1 as the active node, with `changes` applied."""
    base = NodeReport(
        cluster_id="classic",
        node_name="n1",
        instance_id=ME,
        availability_zone="eu-central-1a",
        agent_version="0.5.0",
        incarnation=1,
        seq=5,
        observed_at_ms=1,
        next_report_within_ms=10_000,
        cause="heartbeat",
        pacemaker=PacemakerStatus("online", "n1", True, "two_node", ("n1", "n2")),
        resources={"eip": ResourceState("started", 5)},
    )
    return with_fields(base, **changes)


class FakePacemaker(System):
    """A fake of Pacemaker's commands and the clock, behind a real `CibWriter`.

    Attributes:
        writer: The writer for the code under test.
        snapshot: The state that the writer sees, which also provides the time.
        dc_state: The output of `crmadmin`. If it is empty, the command times out.
        calls: The arguments of each other command.
        error: If set, those commands fail with this message.
    """

    def __init__(self) -> None:
        self.writer = CibWriter(self, lambda: self.snapshot)
        self.snapshot = build_node_state()
        self.dc_state = "S_IDLE"
        self.calls: list[str] = []
        self.error = ""

    def monotonic(self) -> float:
        return self.snapshot.now

    def run(self, command: Sequence[str], *_options: Any, **_keywords: Any) -> CommandResult:
        name, *arguments = command
        if name == "crmadmin":
            return CommandResult(name, 0 if self.dc_state else None, self.dc_state)
        self.calls.append(" ".join(arguments))
        return CommandResult(name, 1 if self.error else 0, "", self.error)


def failed_start_state(now: float, **changes: Any) -> NodeState:
    """Return the state at `now` of a node whose start failed and that may try again."""
    refused = with_view(resources__failed_here=frozenset({"eip"}))
    base = build_node_state(
        arbiter__status=status(PEER, replies={ME: Reply(UNBLOCKED, 1, 9)}),
        arbiter__read_at=now,
        last_actions={"eip": LastAction("stopped", 0.0)},
    )
    changes = {"pacemaker": refused, "poll__read_at": now, "now": now, **changes}
    return with_fields(base, **changes)


def build_request_handler(
    store: StateStore,
    cleanup: FailureCleanup,
    kind: type[ResourceStateMachine] = ResourceStateMachine,
) -> RequestHandler:
    """Return a real request handler whose reporter sends nothing."""
    reporter: Any = SimpleNamespace(
        next_report_number=(1, 1), tick=lambda: 1.0, flush=lambda _seconds: None
    )
    source = PacemakerSource(store, Settings(), MagicMock(), clock=AwsClock())
    source._cleanup = cleanup  # noqa: SLF001 - the test inspects the cleanup
    return RequestHandler(
        store,
        Settings(),
        reporter=reporter,
        publisher=SimpleNamespace(),  # type: ignore[arg-type]
        resources=kind(store, reporter, source),
    )


def build_failure_cleanup(folder: Path, writer: CibWriter) -> FailureCleanup:
    """Return the failure cleanup of a new agent whose runtime directory is `folder`."""
    return FailureCleanup(RuntimeFiles(str(folder)), ("eip", "vip"), writer, 0.0)
