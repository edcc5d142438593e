"""What `test_probe.py` shares with other tests."""

from __future__ import annotations

import io
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

import pytest
from eip_arbiter_cli.client.control_plane import ControlPlane
from eip_arbiter_cli.move import interruption, probe
from eip_arbiter_cli.move import request as moves

from tests.support.cli.healthy_cluster import make_healthy
from tests.support.cluster_driver import Cluster


@dataclass
class Port:
    """Replaces the probe's sockets, because the emulator's Elastic IPs receive no traffic."""

    is_open: Callable[[], bool] = lambda: True
    destinations: list[tuple[str, int]] = field(default_factory=list)

    def create_connection(self, destination: tuple[str, int], _timeout: float) -> io.BytesIO:
        self.destinations.append(destination)
        if not self.is_open():
            raise ConnectionRefusedError("refused")
        return io.BytesIO()

    def refuse(self, attempts: int) -> None:
        last = len(self.destinations) + attempts
        self.is_open = lambda: len(self.destinations) > last


@pytest.fixture(autouse=True)
def short_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(probe, "_PROPAGATION_SECONDS", 0.0)
    monkeypatch.setattr(probe, "_STABLE_SECONDS", 0.2)
    monkeypatch.setattr(moves, "_SETTLE_TIMEOUT_SECONDS", 0.0)
    monkeypatch.setattr(interruption, "_TIMEOUT_SECONDS", 0.0)


@pytest.fixture
def port(monkeypatch: pytest.MonkeyPatch) -> Port:
    fake = Port()
    monkeypatch.setattr(probe, "socket", fake)
    return fake


@pytest.fixture
def web(cluster: Cluster) -> Cluster:
    return make_healthy(cluster)


def on_request(shell: pytest.MonkeyPatch, *steps: Callable[[], object]) -> None:
    """Run the steps once, as soon as the arbiter has accepted a failover request."""
    send, remaining = ControlPlane.send, list(steps)

    def send_and_react(self: ControlPlane, action: Any, **fields: Any) -> Any:
        response = send(self, action, **fields)
        while remaining and response.get("outcome") == "accepted":
            remaining.pop(0)()
        return response

    shell.setattr(ControlPlane, "send", send_and_react)
