"""The agent survives malformed, oversized and slow responses."""

from __future__ import annotations

import random
import time
from collections.abc import Iterator
from contextlib import suppress
from typing import Any
from unittest.mock import Mock

import pytest
from eip_agent.aws.http import AwsError, HttpConnection
from eip_agent.aws.imds import ImdsClient
from eip_agent.pacemaker import corosync
from eip_contract.validation import parse_json_object

from tests.support.agent.fake_node import (
    FakeNode,
    build_arbiter_client,
    build_report,
    wait_until,
)
from tests.support.agent.hostile import (
    MUTATIONS,
    Fuzzer,
    build_response,
    endless_response,
    slow_response,
)

RNG = random.Random(1)  # noqa: S311 - not used for security


def test_agent_survives_fuzzing(node: FakeNode) -> None:
    fuzzer = Fuzzer(node, seed=7)
    fuzzer.run(150)
    assert set(fuzzer.input_counts) == {kind.__name__ for kind in MUTATIONS}
    reports = len(node.region.reports)
    wait_until(lambda: len(node.region.reports) > reports, "reporting resumes")
    assert "Traceback" not in node.log()


@pytest.mark.parametrize("kind", [slow_response, endless_response])
def test_response_time_and_size_are_limited(node: FakeNode, kind: Any) -> None:
    node.region.rewrite_response = lambda status, body: kind(status, body, RNG)
    connection = HttpConnection(node.url, connect_seconds=1.0, read_seconds=0.5)
    for _ in range(4):
        started_at = time.monotonic()
        with pytest.raises(AwsError):
            connection.request("GET", "/latest/meta-data/", None, {})
        # Allow an extra second for a busy machine. The full response would take much longer.
        assert time.monotonic() - started_at < 1.5


@pytest.mark.parametrize("kind", MUTATIONS)
def test_malformed_responses_raise_only_aws_error(node: FakeNode, kind: Any) -> None:
    node.region.rewrite_response = lambda status, body: kind(status, body, RNG)
    imds = ImdsClient(node.url)
    arbiter = build_arbiter_client(node)
    calls = (
        imds.identity,
        imds.credentials,
        imds.public_ips,
        arbiter.read_state,
        lambda: arbiter.put_event(build_report()),
        lambda: arbiter.call_function(build_report()),
    )
    for _ in range(1 if kind is slow_response else 8):
        for call in calls:
            with suppress(AwsError):
                call()


def test_deeply_nested_json_is_rejected() -> None:
    assert parse_json_object('{"a": "[[[[[[[[\\"[[[", "b": [[1]]}') == {
        "a": '[[[[[[[["[[[',
        "b": [[1]],
    }
    for text in (b"[" * 1_000_000, b'{"a":' * 100_000, "[" * 65 + "]" * 65, "[]", "", "\ud800"):
        with pytest.raises(ValueError):  # noqa: PT011 - only the type matters
            parse_json_object(text)


def test_infinite_number_in_response_is_rejected(node: FakeNode) -> None:
    def response(status: int, body: bytes) -> Iterator[bytes]:
        yield build_response(status, body.replace(b'{"N": "1"}', b'{"N": 1e999}', 1))

    node.region.rewrite_response = response
    with pytest.raises(AwsError, match="cannot be read"):
        build_arbiter_client(node).read_state()


def test_library_is_not_called_while_corosync_is_stopped(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The library would block forever on a listener that never responds."""
    monkeypatch.setattr(corosync, "is_stopped", lambda: True)
    library = Mock()
    monkeypatch.setattr("ctypes.CDLL", lambda _name: library)
    assert corosync.Links().find_unreachable({"n1": 1, "n2": 2}) == frozenset()
    assert library.mock_calls == []
