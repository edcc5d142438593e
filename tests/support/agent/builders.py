"""What tests of the agent's parts share: fakes of Pacemaker and the journal, and a view."""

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
    """Notes what crm_resource is asked for; fails while `error` says so."""

    def __init__(self) -> None:
        self.calls: list[str] = []
        self.error = ""

    def run(self, arguments: list[str]) -> str:
        self.calls.append(" ".join(arguments))
        return self.error


def failed_start_state(now: float, **changes: Any) -> NodeState:
    refused = with_view(resources__failed_here=frozenset({"eip"}))
    base = sight(
        arbiter__status=status(PEER, replies={ME: Reply(UNBLOCKED, 1, 9)}),
        arbiter__read_at=now,
        last_actions={"eip": LastAction("stopped", 0.0)},
    )
    changes = {"pacemaker": refused, "poll__read_at": now, "now": now, **changes}
    return with_fields(base, **changes)


def build_request_handler(
    board: StateStore,
    clean_up: FailureCleanup,
    kind: type[ResourceStateMachine] = ResourceStateMachine,
) -> RequestHandler:
    """The shipped operations; a fake reporter takes reports and sends none."""
    reporter: Any = SimpleNamespace(
        next_report_number=(1, 1), tick=lambda: 1.0, flush=lambda _seconds: None
    )
    source = PacemakerSource(board, Settings(), MagicMock(), reporter=reporter, clock=AwsClock())
    source._cleanup = clean_up  # noqa: SLF001 - the test inspects the cleanup
    return RequestHandler(
        board,
        Settings(),
        reporter=reporter,
        publisher=SimpleNamespace(),  # type: ignore[arg-type]
        resources=kind(board, Settings(), reporter, source.on_failure),
        source=source,
    )


def build_failure_cleanup(folder: Path, run: ToolRunner) -> FailureCleanup:
    """The shipped clean-up of an agent that starts with this run folder."""
    return FailureCleanup(RuntimeFiles(str(folder)), ("eip", "vip"), run, 0.0)
