"""The metrics over HTTP: what a scraper gets, and that a hostile client gets nowhere."""

from __future__ import annotations

import contextlib
import http.client
import socket
import threading

import pytest
from eip_agent import metrics
from support.agent.fake_node import wait_until
from support.agent.log import capture_log, format_without_details


@pytest.fixture(scope="module")
def port() -> int:
    """A port at which the endpoint answers."""
    with socket.socket() as probe:
        probe.bind((metrics.LOOPBACK, 0))
        free: int = probe.getsockname()[1]
    serving = (free, lambda: b"# EOF\n")
    threading.Thread(target=metrics.serve, args=serving, daemon=True).start()
    wait_until(lambda: is_open(free), "it listens")
    return free


def is_open(port: int) -> bool:
    with socket.socket() as client:
        return client.connect_ex((metrics.LOOPBACK, port)) == 0


def ask(port: int, method: str = "GET", path: str = "/metrics") -> tuple[int, bytes]:
    connection = http.client.HTTPConnection(metrics.LOOPBACK, port, timeout=20)
    connection.request(method, path)
    answer = connection.getresponse()
    return answer.status, answer.read()


def test_a_scraper_gets_the_metrics_and_nothing_else_is_there(port: int) -> None:
    assert ask(port) == (200, b"# EOF\n")
    assert ask(port, path="/")[0] == 404
    assert ask(port, method="POST")[0] == 501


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
def test_a_client_that_never_ends_its_request_delays_the_next_one_only(
    port: int, sent: bytes, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(metrics, "REQUEST_SECONDS", 0.2)
    with socket.create_connection((metrics.LOOPBACK, port)) as hostile:
        hostile.settimeout(20)
        with contextlib.suppress(OSError):  # it may be hung up on by then
            hostile.sendall(sent)
        assert ask(port) == (200, b"# EOF\n")


def test_a_port_that_is_taken_is_said_and_ends_nothing() -> None:
    lines = capture_log(format_without_details)
    with socket.socket() as taken:
        taken.bind((metrics.LOOPBACK, 0))
        taken.listen()
        number = taken.getsockname()[1]
        serving = number, lambda: b""
        threading.Thread(target=metrics.serve, args=serving, daemon=True).start()
        wait_until(lambda: lines, "it says so")
    assert lines == [f"Operation failed  operation=serve_metrics  address=127.0.0.1:{number}"]


@pytest.mark.parametrize(
    "request_head", [b"GET /metrics HTTP/1.0\n\n", b"GET /metrics?job=a HTTP/1.1\r\n\r\n"]
)
def test_metrics_are_served_for_bare_line_feeds_and_a_query(port: int, request_head: bytes) -> None:
    with socket.create_connection((metrics.LOOPBACK, port), timeout=20) as client:
        client.sendall(request_head)
        assert client.recv(4096).startswith(b"HTTP/1.0 200 ")
