"""Prometheus's promtool and node_exporter accept the metrics of a running agent."""

from __future__ import annotations

import os
import re
import shutil
import stat
import subprocess
from collections.abc import Iterator

import pytest
from eip_agent.metrics import METRICS, PREFIX

from tests.support.agent.fake_node import ME, PUBLIC_IP, FakeNode, wait_until
from tests.support.agent.metrics import free_port, scrape
from tests.support.prerequisites import require


@pytest.fixture(autouse=True)
def _umask() -> Iterator[None]:
    """Apply the umask of the agent's systemd unit, which makes new files private."""
    before = os.umask(0o077)
    yield
    os.umask(before)


def parse_metric_names(text: str) -> set[str]:
    return set(re.findall(rf"^{PREFIX}(\w+)", text, re.MULTILINE))


def test_all_metrics_are_exported_and_valid_in_both_formats(node: FakeNode) -> None:
    require(
        "promtool (Debian's package prometheus)", available=shutil.which("promtool") is not None
    )
    port, path = free_port(), node.folder / "eip-agent.prom"
    node.region.holder, node.region.public_ips = ME, [PUBLIC_IP]
    node.write_config(metrics_file=path, metrics_port=port)
    node.start()
    wait_until(lambda: parse_metric_names(scrape(port)) == METRICS.keys(), "every metric is known")
    wait_until(path.exists, "the file is there")
    assert stat.S_IMODE(path.stat().st_mode) == 0o644
    for text in (scrape(port), path.read_text()):
        command = ["promtool", "check", "metrics"]
        result = subprocess.run(command, input=text, capture_output=True, text=True, check=False)
        assert (result.returncode, result.stdout + result.stderr) == (0, "")
        # The OpenMetrics importer requires a timestamp on each sample.
        timed = node.folder / "openmetrics"
        timed.write_text(re.sub(r"^([^#].*)$", r"\1 1700000000", text, flags=re.MULTILINE))
        reader = ["promtool", "tsdb", "create-blocks-from", "openmetrics", str(timed)]
        subprocess.run([*reader, str(node.folder / "blocks")], capture_output=True, check=True)
    node.stop()
    assert not path.exists(), "node_exporter would keep serving stale values"


def test_node_exporter_serves_symlinked_file_while_pacemaker_is_down(node: FakeNode) -> None:
    program = shutil.which("prometheus-node-exporter")
    require("Debian's package prometheus-node-exporter", available=program is not None)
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
        wait_until(
            lambda: "info" in parse_metric_names(scrape(port)), "node_exporter shows them", 20
        )
        text = scrape(port)
    finally:
        exporter.kill()
        exporter.wait(10)
    assert "node_textfile_scrape_error 0" in text
    assert re.search(r'call_success\{call="pacemaker",[^}]*\} 0', text)
    assert "quorate" not in parse_metric_names(text), "quorum is unknown without Pacemaker"
