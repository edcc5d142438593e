"""Through an HTTP proxy, where a company has no other way out."""

from __future__ import annotations

import socket
import threading
from collections.abc import Iterator
from contextlib import suppress

import pytest
from eip_agent.aws.http import AwsError, HttpConnection
from eip_agent.config import Settings
from eip_agent.tools.doctor.aws import try_endpoints
from eip_agent.tools.doctor.findings import Finding
from support.agent.fake_node import FakeNode, wait_until


class Proxy:
    """An HTTP proxy that connects one client after the other, and notes where to."""

    def __init__(self) -> None:
        self.asked: list[str] = []
        self.answer = b"HTTP/1.1 200 Connection established\r\nVia: here\r\n\r\n"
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
            self.asked.append(request.partition("\r\n")[0])
            host, _, port = request.split()[1].rpartition(":")
            client.sendall(self.answer)
            if b" 200 " not in self.answer:
                client.close()
                return
            server = socket.create_connection((host, int(port)))
            threading.Thread(target=_pass_on, args=(server, client), daemon=True).start()
            _pass_on(client, server)

    def close(self) -> None:
        """Takes nobody any more."""
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()


def _pass_on(one: socket.socket, other: socket.socket) -> None:
    with suppress(OSError):
        while part := one.recv(4096):
            other.sendall(part)
        other.shutdown(socket.SHUT_WR)


@pytest.fixture
def proxy() -> Iterator[Proxy]:
    """A proxy that listens on this machine."""
    made = Proxy()
    yield made
    made.close()


def test_aws_is_reached_through_it_and_the_metadata_service_is_not(
    node: FakeNode, proxy: Proxy
) -> None:
    node.write_config(proxy=proxy.url)
    node.start()
    wait_until(lambda: node.region.reads, "the state is read as well")
    place = node.url.removeprefix("http://")
    assert set(proxy.asked) == {f"CONNECT {place} HTTP/1.1"}
    # On a busy machine an answer may come too late, and one is made anew.
    assert len(proxy.asked) in (2, 3), "a kept connection for each service"


@pytest.mark.parametrize("answer", [b"HTTP/1.1 407 Proxy Authentication Required\r\n\r\n", b"SSH"])
def test_a_proxy_that_refuses_is_told_by_its_own_words(
    node: FakeNode, proxy: Proxy, answer: bytes
) -> None:
    proxy.answer = answer
    with pytest.raises(AwsError) as refused:
        HttpConnection(node.url, 1.0, 1.0, proxy=proxy.url).request("GET", "/", None, {})
    assert refused.value.kind == "connect"
    assert answer.split(b"\r")[0].decode() in str(refused.value)


@pytest.mark.parametrize(
    ("answer", "todo"),
    [
        ("407 Proxy Authentication Required", "let the proxy pass this node without a password"),
        ("403 Forbidden", "let the proxy allow CONNECT"),
        ("502 Bad Gateway", "let the proxy allow CONNECT"),
        ("503 Service Unavailable", "let the proxy allow CONNECT"),
        ("", "correct `proxy`, or start the proxy"),
    ],
)
def test_the_doctor_blames_the_proxy_and_neither_aws_nor_the_route(
    proxy: Proxy, answer: str, todo: str
) -> None:
    proxy.answer = f"HTTP/1.1 {answer}\r\n\r\n".encode()
    url = proxy.url if answer else "http://127.0.0.1:1"
    found: list[Finding] = []
    assert not try_endpoints(found, Settings(region="eu-central-1", proxy=url))
    assert {each.check for each in found} == {"EventBridge endpoint", "DynamoDB endpoint"}
    for each in found:
        assert "through the proxy" in each.found
        assert answer in each.found
        assert each.todo.startswith(todo)
