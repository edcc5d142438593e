"""The agent survives malformed, oversized and slow requests and responses."""

from __future__ import annotations

import dataclasses
import email.utils
import os
import random
import socket
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from eip_agent import control
from eip_agent.arbiter_client import AwsArbiterClient
from eip_agent.aws.client import AwsClock
from eip_agent.aws.http import AwsError, HttpConnection
from eip_agent.aws.imds import CredentialCache, ImdsClient
from eip_agent.daemon import EX_SOFTWARE, _exit_on_thread_error
from eip_agent.log import PACKAGE_LOGGER, configure_logging, logger
from eip_agent.pacemaker import corosync
from eip_agent.pacemaker.corosync import LibraryLinks
from eip_agent.tools.status import AgentUnavailableError, query_agent
from eip_contract.validation import parse_json_object

from tests.support.agent.builders import report
from tests.support.agent.fake_node import KEYS, ME, FakeNode, build_client_settings, wait_until
from tests.support.agent.hostile import (
    MUTATIONS,
    Fuzzer,
    build_response,
    endless_response,
    slow_response,
)

RNG = random.Random(1)  # noqa: S311 - not used for security


def test_agent_survives_fuzzing(node: FakeNode) -> None:
    node.patch_timing(STATUS_POLL_SECONDS=0.05, READ_TIMEOUT_SECONDS=0.3)
    node.start()
    fuzzer = Fuzzer(node, seed=7)
    fuzzer.run(600)
    assert set(fuzzer.input_counts) == {kind.__name__ for kind in MUTATIONS} | {"request"}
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
    clock, credentials = AwsClock(), CredentialCache(ImdsClient(node.url), KEYS)
    node.region.rewrite_response = lambda status, body: kind(status, body, RNG)
    imds = ImdsClient(node.url)
    arbiter = AwsArbiterClient(build_client_settings(node), credentials, clock)
    calls = (
        imds.identity,
        imds.credentials,
        imds.public_ips,
        imds.interfaces,
        lambda: arbiter.get_status(consistent=True),
        lambda: arbiter.put_report("x", report()),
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


def test_slow_clients_do_not_block_other_clients(node: FakeNode) -> None:
    node.start()
    slow = [socket.socket(socket.AF_UNIX) for _ in range(100)]
    try:
        for connection in slow:
            connection.connect(str(node.socket))
            connection.send(b"{")
        assert node.run_status_command()["outcome"] == "ok"
        assert node.run_action("monitor").returncode == 7
    finally:
        for connection in slow:
            connection.close()


def test_server_evicts_a_slow_client_when_all_slots_are_taken(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    # With these timeouts, only an eviction can free a slot, however slow the machine is.
    monkeypatch.setattr(control, "_CLIENT_TIMEOUT_SECONDS", 600)
    monkeypatch.setattr(control, "_SLOT_TIMEOUT_SECONDS", 30)
    monkeypatch.setattr(control, "_MAX_CONNECTIONS", 4)
    path = str(tmp_path / "s")
    control.ControlServer(path, lambda *_: {"outcome": "ok"}).start()
    with ExitStack() as connections:

        def connect_and_send(request: bytes) -> socket.socket:
            connection = connections.enter_context(socket.socket(socket.AF_UNIX))
            # Set the timeout afterward, or `connect` would fail while the backlog is full.
            connection.connect(path)
            connection.settimeout(30)
            connection.sendall(request)
            return connection

        for _ in range(8):
            connect_and_send(b"{")
        response = connect_and_send(b'{"op": "status"}\n').recv(1024)
        assert parse_json_object(response) == {"outcome": "ok"}


@contextmanager
def fake_agent_socket(path: Path, parts: Iterator[bytes]) -> Iterator[None]:
    """Listen on the agent's socket path, and send `parts` to clients."""
    listener = socket.socket(socket.AF_UNIX)
    listener.bind(str(path))
    listener.listen(8)

    def serve() -> None:
        with suppress(OSError):
            while True:
                connection, _ = listener.accept()
                with suppress(OSError):
                    for part in parts:
                        connection.sendall(part)

    threading.Thread(target=serve, daemon=True).start()
    try:
        yield
    finally:
        listener.shutdown(socket.SHUT_RDWR)
        listener.close()


def slow_stream() -> Iterator[bytes]:
    """Yield an endless line, one byte at a time."""
    while True:
        yield b"x"
        time.sleep(0.2)


def fast_stream() -> Iterator[bytes]:
    """Yield an endless line as fast as the client reads."""
    while True:
        yield b"x" * 65_536


@pytest.mark.parametrize("parts", [slow_stream, fast_stream])
def test_resource_agent_abandons_endless_response(node: FakeNode, parts: Any) -> None:
    node.socket.parent.mkdir()
    state_file = node.folder / "rsctmp/eip-arbiter-eip.state"
    state_file.parent.mkdir()
    state_file.touch()
    with fake_agent_socket(node.socket, parts()):
        started_at = time.monotonic()
        assert node.run_action("monitor").returncode == 0, "a timeout is not a failure"
        assert node.run_action("stop").returncode == 0
        assert time.monotonic() - started_at < 10, "the recommended timeout is 20 s per action"
    assert (node.socket.parent / "released.eip").is_file()


def test_agent_reports_and_retries_when_socket_cannot_be_created(
    node: FakeNode,
) -> None:
    blocking_directory = node.socket
    blocking_directory.mkdir(parents=True)
    node.start()
    assert "Operation failed  operation=listen_on_socket" in node.log()
    assert node.region.reports[-1].instance_id == ME
    blocking_directory.rmdir()
    wait_until(
        lambda: "Operation recovered  operation=listen_on_socket" in node.log(), "it listens"
    )
    assert node.status()["outcome"] == "ok"


def test_log_lines_have_journal_priorities(node: FakeNode) -> None:
    node.region.cluster_exists = False
    node.region.behavior = "throttle"
    log = node.folder / "agent.log"
    log.touch()
    # systemd sets JOURNAL_STREAM to the device and inode of the stream that goes to the journal.
    log_stat = log.stat()
    node.extra_environment["JOURNAL_STREAM"] = f"{log_stat.st_dev}:{log_stat.st_ino}"
    node.start()
    wait_until(
        lambda: "Operation failed  operation=publish_report" in node.log(), "the error is logged"
    )
    for line in node.log().splitlines():
        assert line.startswith("<4>" if "Operation failed" in line else "<6>"), line


@pytest.mark.parametrize("parts", [slow_stream, fast_stream])
def test_status_client_abandons_endless_response(
    tmp_path: Path, parts: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("eip_agent.tools.status._RESPONSE_TIMEOUT_SECONDS", 1.0)
    with (
        fake_agent_socket(tmp_path / "s", parts()),
        pytest.raises(AgentUnavailableError),
        query_agent("status", str(tmp_path / "s")),
    ):
        pass


def test_infinite_number_in_response_is_rejected(node: FakeNode) -> None:
    def response(status: int, body: bytes) -> Iterator[bytes]:
        yield build_response(status, body.replace(b'{"N": "1"}', b'{"N": 1e999}', 1))

    node.region.rewrite_response = response
    arbiter = AwsArbiterClient(
        build_client_settings(node), CredentialCache(ImdsClient(node.url), KEYS), AwsClock()
    )
    with pytest.raises(AwsError, match="cannot be read"):
        arbiter.get_status(consistent=True)


def test_credentials_expire_by_aws_clock(node: FakeNode) -> None:
    clock = AwsClock()
    clock.synchronize(
        email.utils.formatdate(time.time() + 3600, usegmt=True)
    )  # The local clock is an hour behind.
    expiring = dataclasses.replace(KEYS, expires_at=int(time.time()) + 3700)
    credentials = CredentialCache(ImdsClient(node.url), expiring, clock)
    credentials.refresh()
    assert credentials.current() != expiring


def test_library_is_not_called_while_corosync_is_stopped(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The library would block forever on a listener that never responds."""
    monkeypatch.setattr(corosync, "is_corosync_stopped", lambda: True)
    library = Mock()
    monkeypatch.setattr("ctypes.CDLL", lambda _name: library)
    assert LibraryLinks(timeout_seconds=30).read([1, 2]) is None
    assert library.mock_calls == []


def test_closed_log_neither_raises_nor_prevents_fatal_exit(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def raise_broken_pipe(_text: str) -> int:
        raise BrokenPipeError

    exit_codes: list[int] = []
    monkeypatch.setattr(os, "_exit", exit_codes.append)
    monkeypatch.setattr(sys.stdout, "write", raise_broken_pipe)
    monkeypatch.setattr(sys.stderr, "write", raise_broken_pipe)
    monkeypatch.setattr(PACKAGE_LOGGER, "handlers", [])
    configure_logging("info")
    logger.info("nobody reads this")
    failed = threading.ExceptHookArgs((ValueError, ValueError("x"), None, None))
    with suppress(OSError):
        _exit_on_thread_error(failed)
    assert exit_codes == [EX_SOFTWARE]
