"""The metrics exporter's defaults and error handling."""

from __future__ import annotations

import dataclasses
import socket
from pathlib import Path

import pytest
from eip_agent.aws.client import AwsClock
from eip_agent.config import Settings
from eip_agent.metrics import LOOPBACK, Exporter
from eip_agent.node_state import ClusterView
from eip_agent.runtime_files import RuntimeFiles
from eip_agent.state_store import StateStore
from eip_contract.state import NodeStatus

from tests.support.agent.fake_node import ME
from tests.support.agent.log import capture_log, format_without_details
from tests.support.agent.metrics import STATUS
from tests.support.agent.records import update_store


@pytest.fixture
def store(tmp_path: Path) -> StateStore:
    return StateStore("n1", ME, RuntimeFiles(str(tmp_path)))


def test_exporter_has_no_tasks_by_default(store: StateStore) -> None:
    assert list(Exporter(store, Settings(), AwsClock()).list_tasks()) == []


def test_last_known_node_name_is_used_until_pacemaker_responds(tmp_path: Path) -> None:
    store = StateStore("ip-10-0-0-5", ME, RuntimeFiles(str(tmp_path)))
    update_store(store, arbiter__status=dataclasses.replace(STATUS, nodes={ME: NodeStatus("n1")}))
    exporter = Exporter(store, Settings(), AwsClock())
    assert b'node_name="n1"' in exporter.text()
    store.update(pacemaker=ClusterView(node_name="renamed"))
    assert b'node_name="renamed"' in exporter.text()
    store.update(pacemaker=ClusterView())
    assert b'node_name="renamed"' in exporter.text()


def test_render_error_is_logged_once_and_returns_no_samples(
    store: StateStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    lines = capture_log(format_without_details)
    exporter = Exporter(store, Settings(), AwsClock())
    monkeypatch.setattr(store, "snapshot", lambda: 1 / 0)
    assert [exporter.text(), exporter.text()] == [b"# EOF\n"] * 2
    assert lines.count("Operation failed  operation=render_metrics") == 1


def test_unusable_file_and_port_are_errors_of_optional_tasks(
    store: StateStore, tmp_path: Path
) -> None:
    with socket.create_server((LOOPBACK, 0)) as taken:
        path, port = str(tmp_path / "none/eip-agent.prom"), str(taken.getsockname()[1])
        exporter = Exporter(store, Settings(metrics_file=path, metrics_port=port), AwsClock())
        for task, subject in zip(exporter.list_tasks(), (path, port), strict=True):
            assert task.is_optional
            with pytest.raises(OSError, match=subject):
                task.step()
