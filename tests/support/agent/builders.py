"""Builders and fakes for unit tests of resource actions and failure cleanup."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import MagicMock

from eip_agent.aws.client import AwsClock
from eip_agent.config import Settings
from eip_agent.control import RequestHandler
from eip_agent.pacemaker.actions import FailureCleanup
from eip_agent.pacemaker.source import PacemakerSource
from eip_agent.resources import ResourceStateMachine
from eip_agent.state import LastAction, NodeState, RuntimeFiles, StateStore
from eip_agent.system import ToolRunner
from eip_contract.reply import UNBLOCKED, Reply
from unit.agent.test_report_fields import ME, PEER, sight, status, with_view

from support.agent.records import with_fields


class FakeCrmResource:
    """Records calls of `crm_resource`. The calls fail while `error` is set."""

    def __init__(self) -> None:
        self.calls: list[str] = []
        self.error = ""

    def run(self, arguments: list[str]) -> str:
        self.calls.append(" ".join(arguments))
        return self.error


def failed_start_state(now: float, **changes: Any) -> NodeState:
    """Return the state at `now` of a node whose start failed and that may try again."""
    refused = with_view(resources__failed_here=frozenset({"eip"}))
    base = sight(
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
    source = PacemakerSource(store, Settings(), MagicMock(), reporter=reporter, clock=AwsClock())
    source._cleanup = cleanup  # noqa: SLF001 - the test inspects the cleanup
    return RequestHandler(
        store,
        Settings(),
        reporter=reporter,
        publisher=SimpleNamespace(),  # type: ignore[arg-type]
        resources=kind(store, Settings(), reporter, source.on_failure),
        source=source,
    )


def build_failure_cleanup(folder: Path, run: ToolRunner) -> FailureCleanup:
    """Return the failure cleanup of a new agent whose runtime directory is `folder`."""
    return FailureCleanup(RuntimeFiles(str(folder)), ("eip", "vip"), run, 0.0)
