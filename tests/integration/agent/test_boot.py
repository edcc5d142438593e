"""The agent's startup and shutdown under systemd, where Corosync and Pacemaker start after it."""

from __future__ import annotations

import os
import signal
import socket
import subprocess
import sys
from typing import TYPE_CHECKING

from tests.support.agent.fake_node import ROOT, FakeNode, wait_until

if TYPE_CHECKING:
    from pathlib import Path


UNIT = ROOT / "node_agent/systemd/eip-agent.service"


class Systemd:
    """A fake of systemd's notification socket."""

    def __init__(self, folder: Path) -> None:
        self.path = str(folder / "notify")
        self.messages: list[str] = []
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._socket.bind(self.path)
        self._socket.setblocking(False)

    def count(self, text: str) -> int:
        """Return how many times the message has been received."""
        try:
            while True:
                self.messages += self._socket.recv(4096).decode().split("\n")
        except BlockingIOError:
            return self.messages.count(text)


def start(node: FakeNode, systemd: Systemd) -> subprocess.Popen[bytes]:
    environment = node.environment() | {"NOTIFY_SOCKET": systemd.path, "WATCHDOG_USEC": "20000000"}
    with (node.folder / "agent.log").open("ab") as log:
        node.process = subprocess.Popen(
            [sys.executable, "-m", "eip_agent", "run", "--config", str(node.config)],
            env=environment,
            stdout=log,
            stderr=log,
        )
    return node.process


def test_agent_is_ready_before_imds_responds_and_reports_afterward(
    node: FakeNode, tmp_path: Path
) -> None:
    systemd = Systemd(tmp_path)
    node.region.metadata_up = False
    start(node, systemd)
    wait_until(lambda: systemd.count("READY=1"), "the agent is ready")
    wait_until(lambda: systemd.count("WATCHDOG=1") >= 2, "the agent pings the watchdog")
    assert not node.socket.exists()
    node.region.metadata_up = True
    wait_until(lambda: node.region.reports, "the agent reports")
    pings = systemd.count("WATCHDOG=1")
    wait_until(lambda: systemd.count("WATCHDOG=1") > pings, "the watchdog pings continue")
    assert systemd.count("READY=1") == 1


def test_agent_stops_on_sigterm_while_it_waits_for_imds(node: FakeNode, tmp_path: Path) -> None:
    systemd = Systemd(tmp_path)
    node.region.metadata_up = False
    process = start(node, systemd)
    wait_until(lambda: systemd.count("READY=1"), "the agent is ready")
    process.send_signal(signal.SIGTERM)
    assert process.wait(10) == 0


def test_agent_exits_before_it_is_ready_if_settings_are_invalid(
    node: FakeNode, tmp_path: Path
) -> None:
    systemd = Systemd(tmp_path)
    node.write_config(bus="")
    process = start(node, systemd)
    assert process.wait(10) == os.EX_CONFIG
    assert not systemd.count("READY=1")


def test_unit_is_ordered_before_the_cluster_stack_without_dependencies() -> None:
    lines = UNIT.read_text().splitlines()
    (before,) = [line for line in lines if line.startswith("Before=")]
    assert set(before.partition("=")[2].split()) == {"corosync.service", "pacemaker.service"}
    dependencies = ("Requires=", "BindsTo=", "PartOf=", "Requisite=", "RequiredBy=")
    assert not [line for line in lines if line.startswith(dependencies)]
    assert "Type=notify" in lines
