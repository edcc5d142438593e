"""The HTTP metrics endpoint, with normal and hostile clients."""

from __future__ import annotations

import contextlib
import http.client
import socket
import threading
from unittest.mock import Mock

import pytest
from eip_agent import metrics
from eip_agent.aws.client import AwsClock
from eip_agent.config import Settings
from eip_agent.state_store import StateStore
from eip_agent.task import run_task

from tests.support.agent.fake_node import wait_until


@pytest.fixture(scope="module")
def port() -> int:
    """Start the endpoint and return its port."""
    with socket.socket() as probe:
        probe.bind((metrics.LOOPBACK, 0))
        free: int = probe.getsockname()[1]
    store = StateStore("n1", "i-1", Mock())
    exporter = metrics.Exporter(store, Settings(metrics_port=str(free)), AwsClock())
    exporter.text = lambda: b"# EOF\n"  # type: ignore[method-assign]
    (task,) = exporter.list_tasks()
    # An error that a client causes must not be hidden by a retry.
    arguments = task._replace(is_optional=False), store
    threading.Thread(target=run_task, args=arguments, daemon=True).start()
    wait_until(lambda: is_open(free), "it listens")
    return free


def is_open(port: int) -> bool:
    with socket.socket() as client:
        return client.connect_ex((metrics.LOOPBACK, port)) == 0


def send_request(port: int, method: str = "GET", path: str = "/metrics") -> tuple[int, bytes]:
    connection = http.client.HTTPConnection(metrics.LOOPBACK, port, timeout=20)
    connection.request(method, path)
    response = connection.getresponse()
    return response.status, response.read()


def test_endpoint_serves_only_get_metrics(port: int) -> None:
    assert send_request(port) == (200, b"# EOF\n")
    assert send_request(port, path="/")[0] == 404
    assert send_request(port, method="POST")[0] == 501


@pytest.mark.parametrize(
    "sent",
    [
        b"",
        b"GET /metrics",
        b"\0" * 50_000,
        b"GET / HTTP/1.1\r\n" + b"a: b\r\n" * 10_000,
        b"POST /metrics HTTP/1.1\r\nContent-Length: 999999999\r\n\r\n" + b"x" * 50_000,
    ],
)
def test_incomplete_request_only_delays_next_client(
    port: int, sent: bytes, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(metrics, "REQUEST_TIMEOUT_SECONDS", 0.2)
    with socket.create_connection((metrics.LOOPBACK, port)) as hostile:
        hostile.settimeout(20)
        with contextlib.suppress(OSError):  # The server may already have disconnected.
            hostile.sendall(sent)
        assert send_request(port) == (200, b"# EOF\n")


@pytest.mark.parametrize(
    "request_head", [b"GET /metrics HTTP/1.0\n\n", b"GET /metrics?job=a HTTP/1.1\r\n\r\n"]
)
def test_metrics_are_served_for_bare_line_feeds_and_a_query(port: int, request_head: bytes) -> None:
    with socket.create_connection((metrics.LOOPBACK, port), timeout=20) as client:
        client.sendall(request_head)
        assert client.recv(4096).startswith(b"HTTP/1.0 200 ")
