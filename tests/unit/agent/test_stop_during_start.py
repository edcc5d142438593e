"""A stop that arrives at the same moment as a grant takes precedence over the start."""

from __future__ import annotations

import time
from collections.abc import Callable
from pathlib import Path

import pytest
from eip_agent.node_state import LastAction
from eip_agent.ownership import Decision
from eip_agent.resources import ResourceStateMachine
from eip_agent.runtime_files import RuntimeFiles
from eip_agent.state_store import StateStore

from tests.support.agent.builders import (
    ME,
    FakePacemaker,
    build_failure_cleanup,
    build_request_handler,
    status,
)
from tests.support.agent.records import update_store


class StopAfterDecision(ResourceStateMachine):
    """Runs a stop after a start has been decided but before the result is recorded."""

    def _await_grant(
        self, resource: str, action: LastAction, deadline: float, is_connected: Callable[[], bool]
    ) -> Decision:
        decision = super()._await_grant(resource, action, deadline, is_connected)
        self.stop(resource)
        return decision


@pytest.mark.parametrize("superseded", [False, True])
def test_granted_start_is_refused_only_if_a_stop_supersedes_it(
    tmp_path: Path, superseded: bool
) -> None:
    store = StateStore("n1", ME, RuntimeFiles(str(tmp_path)))
    update_store(store, arbiter__status=status(ME), arbiter__read_at=time.monotonic() + 1.0)
    cleanup = build_failure_cleanup(tmp_path, FakePacemaker().writer)
    handler = build_request_handler(
        store, cleanup, StopAfterDecision if superseded else ResourceStateMachine
    )
    start = {"op": "start", "resource": "eip", "timeout_ms": 2_000}
    response = handler.handle(start, lambda: True)
    action = store.snapshot().last_actions["eip"]
    if superseded:
        assert (response["outcome"], action.state, action.term) == ("refused", "stopped", None)
        assert response["reason"] == "a later action superseded this start"
        assert cleanup.resources == ["eip"], "Pacemaker records the start as failed"
    else:
        assert (response["outcome"], action.state) == ("granted", "started")
        assert cleanup.resources == []
