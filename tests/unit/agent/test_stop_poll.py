"""A stop polls Pacemaker first, so that its report can give the reason for the move."""

from __future__ import annotations

import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from eip_agent import resources
from eip_agent.node_state import LastAction
from eip_agent.runtime_files import RuntimeFiles
from eip_agent.state_store import StateStore

from tests.support.agent.builders import (
    ME,
    FakePacemaker,
    build_failure_cleanup,
    build_request_handler,
)


@pytest.mark.parametrize("is_pacemaker_responding", [True, False])
def test_stop_is_recorded_after_a_new_poll_or_its_timeout(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_pacemaker_responding: bool
) -> None:
    if is_pacemaker_responding:
        monkeypatch.setattr(resources, "_STOP_POLL_TIMEOUT_SECONDS", 60)
    store = StateStore("n1", ME, RuntimeFiles(str(tmp_path)))
    store.set_last_action("eip", LastAction("started", time.monotonic()))
    cleanup = build_failure_cleanup(tmp_path, FakePacemaker().writer)
    handler = build_request_handler(store, cleanup, resources.ResourceStateMachine)
    with ThreadPoolExecutor() as pool:
        stop = pool.submit(handler.handle, {"op": "stop", "resource": "eip"}, lambda: True)
        assert store.cluster_wake.wait(30)
        if is_pacemaker_responding:
            assert store.peek().last_actions["eip"].state == "started"
            store.update_record("poll", read_at=time.monotonic())
        stop.result(30)
    assert store.peek().last_actions["eip"].state == "stopped"
