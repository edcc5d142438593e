"""A real agent's metrics, as the tools that will read them take them."""

from __future__ import annotations

import dataclasses
import os
import re
import shutil
import stat
import subprocess
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
from eip_agent.aws.client import AwsClock
from eip_agent.config import Settings
from eip_agent.metrics import METRICS, PREFIX, Exporter
from eip_agent.state import ClusterView, RuntimeFiles, StateStore
from eip_contract.state import NodeStatus
from needs import needed
from support.agent.fake_node import ME, PUBLIC_IP, FakeNode, wait_until
from support.agent.log import capture_log, format_without_details
from support.agent.metrics import STATUS, free_port, scrape
from support.agent.records import update_store


@pytest.fixture(autouse=True)
def _umask() -> Iterator[None]:
    """That of the agent's unit, under which nobody else reads what it writes."""
    before = os.umask(0o077)
    yield
    os.umask(before)


def names(text: str) -> set[str]:
    return set(re.findall(rf"^{PREFIX}(\w+)", text, re.MULTILINE))


def test_every_metric_is_exported_and_prometheus_takes_both_forms(node: FakeNode) -> None:
    needed("promtool (Debian's package prometheus)", there=shutil.which("promtool") is not None)
    port, path = free_port(), node.folder / "eip-agent.prom"
    node.region.holder, node.region.public_ips = ME, [PUBLIC_IP]
    node.write_config(metrics_file=path, metrics_port=port)
    node.start()
    wait_until(lambda: names(scrape(port)) == METRICS.keys(), "every metric is known")
    wait_until(path.exists, "the file is there")
    assert stat.S_IMODE(path.stat().st_mode) == 0o644
    for text in (scrape(port), path.read_text()):
        command = ["promtool", "check", "metrics"]
        done = subprocess.run(command, input=text, capture_output=True, text=True, check=False)
        assert (done.returncode, done.stdout + done.stderr) == (0, "")
        # This reads OpenMetrics, and wants a time in each line.
        timed = node.folder / "openmetrics"
        timed.write_text(re.sub(r"^([^#].*)$", r"\1 1700000000", text, flags=re.MULTILINE))
        reader = ["promtool", "tsdb", "create-blocks-from", "openmetrics", str(timed)]
        subprocess.run([*reader, str(node.folder / "blocks")], capture_output=True, check=True)
    node.stop()
    assert not path.exists(), "node_exporter would show for ever what was true at the end"


def test_node_exporter_shows_them_through_a_link_while_pacemaker_is_dead(node: FakeNode) -> None:
    program = shutil.which("prometheus-node-exporter")
    needed("Debian's package prometheus-node-exporter", there=program is not None)
    (node.folder / "crm_mon").write_text("#!/bin/sh\nexit 1\n")
    port, path, folder = free_port(), node.folder / "eip-agent.prom", node.folder / "textfile"
    folder.mkdir()
    (folder / path.name).symlink_to(path)
    node.write_config(metrics_file=path)
    node.start()
    wait_until(path.exists, "the file is there")
    options = [f"--collector.textfile.directory={folder}", f"--web.listen-address=127.0.0.1:{port}"]
    exporter = subprocess.Popen(
        [str(program), "--collector.disable-defaults", "--collector.textfile", *options],
        stderr=subprocess.DEVNULL,
    )
    try:
        wait_until(lambda: "info" in names(scrape(port)), "node_exporter shows them", 20)
        text = scrape(port)
    finally:
        exporter.kill()
        exporter.wait(10)
    assert "node_textfile_scrape_error 0" in text
    assert re.search(r'call_success\{call="pacemaker",[^}]*\} 0', text)
    assert "quorate" not in names(text), "nobody knows"


@pytest.fixture
def board(tmp_path: Path) -> StateStore:
    return StateStore("n1", ME, RuntimeFiles(str(tmp_path)))


def test_nothing_is_served_unless_it_is_set(board: StateStore) -> None:
    before = threading.active_count()
    exporter = Exporter(board, Settings(), AwsClock())
    exporter.start()
    exporter.stop()
    assert threading.active_count() == before


def test_a_node_has_its_name_of_before_until_pacemaker_answers(tmp_path: Path) -> None:
    board = StateStore("ip-10-0-0-5", ME, RuntimeFiles(str(tmp_path)))
    update_store(board, arbiter__status=dataclasses.replace(STATUS, nodes={ME: NodeStatus("n1")}))
    exporter = Exporter(board, Settings(), AwsClock())
    exporter.start()
    assert b'node_name="n1"' in exporter.text()
    board.update(pacemaker=ClusterView(node_name="renamed"))
    assert b'node_name="renamed"' in exporter.text()
    board.update(pacemaker=ClusterView())
    assert b'node_name="renamed"' in exporter.text()


def test_a_fault_of_its_own_leaves_no_metrics_and_is_said(
    board: StateStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    lines = capture_log(format_without_details)
    exporter = Exporter(board, Settings(), AwsClock())
    monkeypatch.setattr(board, "snapshot", lambda: 1 / 0)
    assert [exporter.text(), exporter.text()] == [b"# EOF\n"] * 2
    assert lines == ["Operation failed  operation=render_metrics"]


def test_a_folder_that_cannot_be_written_is_said(board: StateStore, tmp_path: Path) -> None:
    lines = capture_log(format_without_details)
    settings = Settings(metrics_file=str(tmp_path / "none/eip-agent.prom"))
    exporter = Exporter(board, settings, AwsClock())
    exporter.start()
    wait_until(lambda: lines, "it says so")
    exporter.stop()
    assert lines == [f"Operation failed  operation=write_metrics  path={settings.metrics_file}"]
