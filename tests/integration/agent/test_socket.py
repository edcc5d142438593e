"""Invalid requests and concurrency on the control socket."""

from __future__ import annotations

import threading

from tests.support.agent.fake_node import FakeNode, send_request

INVALID_REQUESTS = {
    "empty": b"",
    "not an object": b"[]",
    "unknown operation": b'{"op":"x"}',
    "no resource": b'{"op":"stop"}',
    "unknown resource": b'{"op":"stop","resource":"y"}',
    "deep nesting": b"[" * 4000,
    "huge number": b'{"op":"start","resource":"eip","timeout_ms":' + b"9" * 400 + b"}",
}


def test_invalid_requests_return_an_error_and_change_nothing(node: FakeNode) -> None:
    node.start()
    for name, text in INVALID_REQUESTS.items():
        assert send_request(node, text + b"\n")["outcome"] == "error", name
        status = node.status()
        assert (status["outcome"], status["last_actions"]) == ("ok", {}), name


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
