"""The agent accepts every valid response of a proxy to its request for a tunnel."""

from __future__ import annotations

import contextlib
import socket
import threading
import time
from collections.abc import Iterator

import pytest
from eip_agent.aws.http import AwsError, HttpConnection

EARLY_HINTS = b"HTTP/1.1 103 Early Hints\r\nLink: </a.css>\r\n\r\n"
SUCCESSES = {
    "no reason": [b"HTTP/1.1 200\r\nContent-Length: 0\r\n\r\n"],
    "bare LF": [b"HTTP/1.1 200\nServer: x\n\n"],
    "extra spaces": [b"HTTP/1.1  200 \tOK\r\n\r\n"],
    "split": [b"HTTP/1.", b"1 20", b"0", b"\r", b"\n\r", b"\n"],
    "continue": [b"HTTP/1.1 100 Continue\r\n\r\n", b"HTTP/1.1 200 OK\r\n\r\n"],
    "two interim": [b"HTTP/1.1 102\n\n" + EARLY_HINTS + b"HTTP/1.1 204\r\n\r\n"],
}
FAILURES = {
    "error after interim": [EARLY_HINTS, b"HTTP/1.1 503\r\n\r\n"],
    "only interim": [EARLY_HINTS],
    "status in a header": [b"HTTP/1.1 103\r\nHTTP/1.1 200 OK\r\n\r\n"],
    "upgrade": [b"HTTP/1.1 101 Switching Protocols\r\n\r\nHTTP/1.1 200 OK\r\n\r\n"],
    "four digits": [b"HTTP/1.1 200", b"0 OK\r\n\r\n"],
    "endless interim": [EARLY_HINTS * 30_000, b"HTTP/1.1 200 OK\r\n\r\n"],
}


@contextlib.contextmanager
def fake_server(*responses: list[bytes]) -> Iterator[tuple[str, list[bytes]]]:
    """Serve one connection, with one packet per list item. Yield the URL and the requests."""
    requests: list[bytes] = []

    def serve() -> None:
        with contextlib.suppress(OSError), server.accept()[0] as client:
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            for packets in responses:
                requests.append(client.recv(4096))
                for packet in packets:
                    client.sendall(packet)
                    time.sleep(0.01)

    with socket.create_server(("127.0.0.1", 0)) as server:
        threading.Thread(target=serve, daemon=True).start()
        yield f"http://127.0.0.1:{server.getsockname()[1]}/", requests


@pytest.mark.parametrize(
    "name", [pytest.param(n, marks=[pytest.mark.slow] * ("endless" in n)) for n in FAILURES]
)
def test_proxy_tunnel_is_refused_without_a_final_success(name: str) -> None:
    with fake_server(FAILURES[name]) as (url, _), pytest.raises(AwsError, match="refused the tun"):
        HttpConnection("http://aws.invalid", 30.0, 30.0, proxy=url).request("GET", "/", None, {})


@pytest.mark.parametrize("name", SUCCESSES)
def test_proxy_tunnel_opens_after_any_valid_success_response(name: str) -> None:
    response = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}"
    with fake_server(SUCCESSES[name], [response]) as (url, _):
        connection = HttpConnection("http://aws.invalid", 10.0, 10.0, proxy=url)
        assert connection.request("GET", "/", None, {}) == (200, b"{}")
