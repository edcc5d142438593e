"""A stop that comes in at the very moment of a grant: the stop has the last word."""

from __future__ import annotations

import time
from collections.abc import Callable
from pathlib import Path

import pytest
from eip_agent.ownership import Decision
from eip_agent.resources import ResourceStateMachine
from eip_agent.state import LastAction, RuntimeFiles, StateStore
from support.agent.builders import build_failure_cleanup, build_request_handler
from support.agent.records import update_store
from unit.agent.test_report_fields import ME, status


class StoppedMeanwhile(ResourceStateMachine):
    """Between the verdict about a start and what follows from it, a stop comes in."""

    def _await_grant(
        self, resource: str, word: LastAction, deadline: float, is_connected: Callable[[], bool]
    ) -> Decision:
        verdict = super()._await_grant(resource, word, deadline, is_connected)
        self.stop(resource)
        return verdict


@pytest.mark.parametrize("overtaken", [False, True])
def test_a_grant_that_a_stop_overtook_starts_nothing(tmp_path: Path, overtaken: bool) -> None:
    board = StateStore("n1", ME, RuntimeFiles(str(tmp_path)))
    update_store(board, arbiter__status=status(ME), arbiter__read_at=time.monotonic() + 1.0)
    clean_up = build_failure_cleanup(tmp_path, lambda _: "")
    operations = build_request_handler(
        board, clean_up, StoppedMeanwhile if overtaken else ResourceStateMachine
    )
    start = {"op": "start", "resource": "eip", "timeout_ms": 2_000}
    answer = operations.handle(start, lambda: True)
    word = board.snapshot().last_actions["eip"]
    if overtaken:
        assert (answer["outcome"], word.state, word.term) == ("refused", "stopped", None)
        assert answer["reason"] == "another operation took this start's place"
        assert clean_up.resources == ["eip"], "Pacemaker remembers the start as failed"
    else:
        assert (answer["outcome"], word.state) == ("granted", "started")
        assert clean_up.resources == []
