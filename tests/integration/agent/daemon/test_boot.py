"""The agent's startup and shutdown under systemd, where Corosync and Pacemaker start after it."""

from __future__ import annotations

import os
import signal
import socket
from typing import TYPE_CHECKING

import pytest

from tests.support.agent.fake_node import ROOT, FakeNode, wait_until

if TYPE_CHECKING:
    from collections.abc import Iterator


UNIT = ROOT / "node_agent/systemd/eip-agent.service"


class Systemd:
    """A fake of systemd's notification socket."""

    def __init__(self) -> None:
        self.messages: list[str] = []
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._socket.bind("")  # The kernel chooses an abstract name, which needs no short TMPDIR.
        self.path = "@" + self._socket.getsockname()[1:].decode()
        self._socket.setblocking(False)

    def close(self) -> None:
        self._socket.close()

    def count(self, text: str) -> int:
        """Return how many times the message has been received."""
        try:
            while True:
                self.messages += self._socket.recv(4096).decode().split("\n")
        except BlockingIOError:
            return self.messages.count(text)


@pytest.fixture
def systemd(node: FakeNode) -> Iterator[Systemd]:
    fake = Systemd()
    node.extra_environment["NOTIFY_SOCKET"] = fake.path
    yield fake
    fake.close()


@pytest.mark.slow
def test_agent_is_ready_before_imds_responds_and_reports_afterward(
    node: FakeNode, systemd: Systemd
) -> None:
    node.region.metadata_up = False
    node.spawn()
    wait_until(lambda: systemd.count("READY=1"), "the agent is ready")
    wait_until(lambda: systemd.count("WATCHDOG=1") >= 2, "the agent pings the watchdog")
    status = node.run_command("status")
    assert status.returncode == 1
    assert "Problem: cannot read the instance's identity" in status.stdout
    node.region.metadata_up = True
    wait_until(lambda: node.region.reports, "the agent reports")
    pings = systemd.count("WATCHDOG=1")
    wait_until(lambda: systemd.count("WATCHDOG=1") > pings, "the watchdog pings continue")
    assert systemd.count("READY=1") == 1


def test_agent_stops_on_sigterm_while_it_waits_for_imds(node: FakeNode, systemd: Systemd) -> None:
    node.region.metadata_up = False
    node.spawn()
    wait_until(lambda: systemd.count("READY=1"), "the agent is ready")
    # For systemd, a daemon that ends because of SIGTERM has exited cleanly.
    assert node.stop() == -signal.SIGTERM


def test_agent_exits_before_it_is_ready_if_settings_are_invalid(
    node: FakeNode, systemd: Systemd
) -> None:
    node.write_config(bus="")
    assert node.run_command("run").returncode == os.EX_CONFIG
    assert not systemd.count("READY=1")


def test_agent_without_pacemaker_reports_that_the_node_is_offline(node: FakeNode) -> None:
    node.write_cluster(state="offline")
    node.start()
    report = node.region.reports[-1]
    assert (report.pacemaker_state, report.resources["eip"].state) == ("offline", "unknown")
    assert report.resources["eip"].is_presumed_stopped


def test_unit_is_ordered_before_the_cluster_stack_without_dependencies() -> None:
    lines = UNIT.read_text().splitlines()
    (before,) = [line for line in lines if line.startswith("Before=")]
    assert set(before.partition("=")[2].split()) == {"corosync.service", "pacemaker.service"}
    dependencies = ("Requires=", "BindsTo=", "PartOf=", "Requisite=", "RequiredBy=")
    assert not [line for line in lines if line.startswith(dependencies)]
    assert "Type=notify" in lines
