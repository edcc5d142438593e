"""Invalid requests and concurrency on the control socket."""

from __future__ import annotations

import threading

import pytest

from tests.support.agent.fake_node import FakeNode, send_request


@pytest.mark.parametrize(
    "text", [b"\n", b"[]\n", b'{"op":"x"}\n', b'{"op":"stop"}\n', b'{"op":"stop","resource":"y"}\n']
)
def test_invalid_request_returns_an_error_and_changes_nothing(node: FakeNode, text: bytes) -> None:
    node.start()
    assert send_request(node, text)["outcome"] == "error"
    assert node.status()["last_actions"] == {}


@pytest.mark.parametrize(
    "text",
    [b"[" * 4000 + b"\n", b'{"op":"start","resource":"eip","timeout_ms":' + b"9" * 400 + b"}\n"],
)
def test_request_that_overflows_returns_an_error_and_the_agent_survives(
    node: FakeNode, text: bytes
) -> None:
    node.start()
    assert send_request(node, text)["outcome"] == "error"
    assert node.status()["outcome"] == "ok"


def test_concurrent_clients_all_get_a_response(node: FakeNode) -> None:
    node.start()
    outcomes: list[str] = []

    def send_alert() -> None:
        outcomes.append(send_request(node, b'{"op":"alert"}\n')["outcome"])

    threads = [threading.Thread(target=send_alert) for _ in range(20)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert outcomes == ["ok"] * 20
