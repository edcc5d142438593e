"""Access to AWS through an HTTP proxy."""

from __future__ import annotations

import socket
import threading
from collections.abc import Iterator
from contextlib import suppress

import pytest
from eip_agent.aws.http import AwsError, HttpConnection

from tests.support.agent.fake_node import FakeNode, wait_until


class Proxy:
    """An HTTP proxy that tunnels connections and records each CONNECT request."""

    def __init__(self) -> None:
        self.requests: list[str] = []
        self.forwarded = bytearray()
        self.response = b"HTTP/1.1 200 Connection established\r\nVia: here\r\n\r\n"
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.url = f"http://127.0.0.1:{self._listener.getsockname()[1]}"
        threading.Thread(target=self._serve, daemon=True).start()

    def _serve(self) -> None:
        with suppress(OSError):
            while True:
                client, _ = self._listener.accept()
                threading.Thread(target=self._connect, args=(client,), daemon=True).start()

    def _connect(self, client: socket.socket) -> None:
        with suppress(OSError):
            request = client.recv(4096).decode()
            self.requests.append(request.partition("\r\n")[0])
            host, _, port = request.split()[1].rpartition(":")
            client.sendall(self.response)
            if b" 200 " not in self.response:
                client.close()
                return
            server = socket.create_connection((host, int(port)))
            threading.Thread(target=self._forward, args=(server, client), daemon=True).start()
            self._forward(client, server)

    def close(self) -> None:
        """Stop accepting connections."""
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def _forward(self, source: socket.socket, destination: socket.socket) -> None:
        with suppress(OSError):
            while chunk := source.recv(4096):
                self.forwarded.extend(chunk)
                destination.sendall(chunk)
            destination.shutdown(socket.SHUT_WR)


@pytest.fixture
def proxy() -> Iterator[Proxy]:
    """Yield a proxy that listens on the loopback interface."""
    server = Proxy()
    yield server
    server.close()


@pytest.mark.slow
def test_proxy_is_used_for_aws_but_not_for_imds(node: FakeNode, proxy: Proxy) -> None:
    node.write_config(proxy=proxy.url)
    node.region.grants_claims = False
    node.run_service_on("n1")  # A claim makes the agent call AWS frequently.
    node.start()

    def has_reused_connections() -> bool:
        """Wait for more reports and reads. Return True if none of them opened a tunnel."""
        region = node.region
        tunnels, reads, reports = len(proxy.requests), region.state_reads, len(region.reports)
        wait_until(
            lambda: region.state_reads > reads + 1 and len(region.reports) > reports,
            "the agent reports and reads the state",
            30,
        )
        return len(proxy.requests) == tunnels

    # The number of connections varies during startup and after a timeout.
    wait_until(has_reused_connections, "each service has a persistent connection", 60)
    assert node.region.metadata_reads > 0
    assert b"/latest/" not in proxy.forwarded, "IMDS requests must bypass the proxy"
    assert b"PutEvents" in proxy.forwarded
    assert b"GetItem" in proxy.forwarded
    target = node.url.removeprefix("http://")
    assert set(proxy.requests) == {f"CONNECT {target} HTTP/1.1"}


@pytest.mark.parametrize(
    "response", [b"HTTP/1.1 407 Proxy Authentication Required\r\n\r\n", b"SSH"]
)
def test_tunnel_error_quotes_the_proxy_response(
    node: FakeNode, proxy: Proxy, response: bytes
) -> None:
    proxy.response = response
    with pytest.raises(AwsError) as refused:
        HttpConnection(node.url, 1.0, 1.0, proxy=proxy.url).request("GET", "/", None, {})
    assert refused.value.kind == "connect"
    assert response.split(b"\r")[0].decode() in str(refused.value)
