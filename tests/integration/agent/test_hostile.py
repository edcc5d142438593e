"""No answer and no question, whatever its bytes and however slowly they come, stops the agent."""

from __future__ import annotations

import dataclasses
import email.utils
import os
import random
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from eip_agent.arbiter import AwsArbiterClient
from eip_agent.aws.client import AwsClock
from eip_agent.aws.http import AwsError, HttpConnection
from eip_agent.aws.imds import CredentialCache, ImdsClient
from eip_agent.daemon import EX_SOFTWARE, _die
from eip_agent.log import PACKAGE_LOGGER, configure_logging, logger
from eip_agent.pacemaker import corosync
from eip_agent.pacemaker.corosync import LibraryLinks, is_corosync_stopped
from eip_agent.tools.status import AgentUnavailableError, query_agent
from eip_contract.validation import parse_json_object
from integration.agent.aws.test_client import KEYS, settings
from needs import needed
from support.agent.fake_node import ME, FakeNode, wait_until
from support.agent.hostile import KINDS, Attack, build_response, dripping, endless
from unit.agent.test_report_fields import report

pytestmark = pytest.mark.long

DICE = random.Random(1)  # noqa: S311 - no secret


def test_a_running_agent_outlives_them_all(node: FakeNode) -> None:
    node.write_config(status_seconds=0.05, read_seconds=0.3)
    node.start()
    attack = Attack(node, seed=7)
    attack.go_on(600)
    assert set(attack.thrown) == {kind.__name__ for kind in KINDS} | {"question"}
    reports = len(node.region.reports)
    wait_until(lambda: len(node.region.reports) > reports, "it reports on, once it is answered")
    assert "Traceback" not in node.log()


@pytest.mark.parametrize("kind", [dripping, endless])
def test_the_whole_of_an_answer_has_one_time_and_one_size(node: FakeNode, kind: Any) -> None:
    node.region.rewrite_response = lambda status, body: kind(status, body, DICE)
    channel = HttpConnection(node.url, connect_seconds=1.0, read_seconds=0.5)
    for _ in range(4):
        began = time.monotonic()
        with pytest.raises(AwsError):
            channel.request("GET", "/latest/meta-data/", None, {})
        # A second more than it may take, for a busy machine: it would drip for longer.
        assert time.monotonic() - began < 1.5


@pytest.mark.parametrize("kind", KINDS)
def test_every_wrong_answer_is_one_kind_of_error(node: FakeNode, kind: Any) -> None:
    clock, keyring = AwsClock(), CredentialCache(ImdsClient(node.url), KEYS)
    node.region.rewrite_response = lambda status, body: kind(status, body, DICE)
    service = ImdsClient(node.url)
    exchange = AwsArbiterClient(settings(node), keyring, clock)
    asks = (
        service.identity,
        service.credentials,
        service.public_ips,
        service.interfaces,
        lambda: exchange.get_status(consistent=True),
        lambda: exchange.put_report("x", report()),
    )
    for _ in range(1 if kind is dripping else 8):
        for ask in asks:
            with suppress(AwsError):
                ask()


def test_nesting_is_told_before_it_is_followed() -> None:
    assert parse_json_object('{"a": "[[[[[[[[\\"[[[", "b": [[1]]}') == {
        "a": '[[[[[[[["[[[',
        "b": [[1]],
    }
    for text in (b"[" * 1_000_000, b'{"a":' * 100_000, "[" * 65 + "]" * 65, "[]", "", "\ud800"):
        with pytest.raises(ValueError):  # noqa: PT011 - its kind is what counts
            parse_json_object(text)


def test_slow_questions_keep_nobody_out(node: FakeNode) -> None:
    node.start()
    slow = [socket.socket(socket.AF_UNIX) for _ in range(100)]
    try:
        for channel in slow:
            channel.connect(str(node.socket))
            channel.send(b"{")
        assert node.status()["outcome"] == "ok"
        assert node.run_action("monitor").returncode == 7
    finally:
        for channel in slow:
            channel.close()


@contextmanager
def planted(path: Path, parts: Iterator[bytes]) -> Iterator[None]:
    """Somebody else's socket in the agent's place, which answers like this."""
    listener = socket.socket(socket.AF_UNIX)
    listener.bind(str(path))
    listener.listen(8)

    def serve() -> None:
        with suppress(OSError):
            while True:
                channel, _ = listener.accept()
                with suppress(OSError):
                    for part in parts:
                        channel.sendall(part)

    threading.Thread(target=serve, daemon=True).start()
    try:
        yield
    finally:
        listener.shutdown(socket.SHUT_RDWR)
        listener.close()


def slowly() -> Iterator[bytes]:
    """A word that never ends."""
    while True:
        yield b"x"
        time.sleep(0.2)


def quickly() -> Iterator[bytes]:
    """The same, as fast as it is taken."""
    while True:
        yield b"x" * 65_536


@pytest.mark.parametrize("parts", [slowly, quickly])
def test_the_resource_agent_waits_for_no_answer_without_an_end(node: FakeNode, parts: Any) -> None:
    node.socket.parent.mkdir()
    mark = node.folder / "rsctmp/eip-arbiter-eip.state"
    mark.parent.mkdir()
    mark.touch()
    with planted(node.socket, parts()):
        began = time.monotonic()
        assert node.run_action("monitor").returncode == 0, "no answer is no evidence"
        assert node.run_action("stop").returncode == 0
        assert time.monotonic() - began < 10, "both have 20 s by the documentation's advice"
    assert (node.socket.parent / "released.eip").is_file()


def test_without_a_place_for_its_socket_the_node_reports_and_listens_once_there_is_one(
    node: FakeNode,
) -> None:
    in_the_way = node.socket
    in_the_way.mkdir(parents=True)
    node.start()
    assert "Operation failed  operation=listen_on_socket" in node.log()
    assert node.region.reports[-1].instance_id == ME
    in_the_way.rmdir()
    wait_until(
        lambda: "Operation recovered  operation=listen_on_socket" in node.log(), "it listens"
    )
    assert node.status()["outcome"] == "ok"


def test_each_line_has_its_priority_in_the_journal(node: FakeNode) -> None:
    node.region.cluster_exists = False
    node.region.behavior = "throttle"
    log = node.folder / "agent.log"
    log.touch()
    found = log.stat()
    node.extra_environment["JOURNAL_STREAM"] = f"{found.st_dev}:{found.st_ino}"
    node.start()
    wait_until(lambda: "Operation failed  operation=publish_report" in node.log(), "it says so")
    for line in node.log().splitlines():
        assert line.startswith("<4>" if "Operation failed" in line else "<6>"), line


@pytest.mark.parametrize("parts", [slowly, quickly])
def test_whoever_asks_for_the_status_waits_for_no_answer_without_an_end(
    tmp_path: Path, parts: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("eip_agent.tools.status._RESPONSE_TIMEOUT_SECONDS", 1.0)
    with (
        planted(tmp_path / "s", parts()),
        pytest.raises(AgentUnavailableError),
        query_agent("status", str(tmp_path / "s")),
    ):
        pass


def test_a_number_without_an_end_is_an_unreadable_answer(node: FakeNode) -> None:
    def answer(status: int, body: bytes) -> Iterator[bytes]:
        yield build_response(status, body.replace(b'{"N": "1"}', b'{"N": 1e999}', 1))

    node.region.rewrite_response = answer
    exchange = AwsArbiterClient(
        settings(node), CredentialCache(ImdsClient(node.url), KEYS), AwsClock()
    )
    with pytest.raises(AwsError, match="cannot be read"):
        exchange.get_status(consistent=True)


def test_keys_are_renewed_by_awss_time(node: FakeNode) -> None:
    clock = AwsClock()
    clock.synchronize(
        email.utils.formatdate(time.time() + 3600, usegmt=True)
    )  # ours is an hour behind
    soon = dataclasses.replace(KEYS, expires_at=int(time.time()) + 3700)
    keyring = CredentialCache(ImdsClient(node.url), soon, clock)
    keyring.refresh()
    assert keyring.current() != soon


def test_the_library_is_not_asked_while_nobody_but_a_stranger_listens(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """It would wait for ever for one that takes the connection and says nothing."""
    monkeypatch.setattr(corosync, "is_corosync_stopped", lambda: True)
    library = Mock()
    monkeypatch.setattr("ctypes.CDLL", lambda _name: library)
    assert LibraryLinks(timeout_seconds=30).read([1, 2]) is None
    assert library.mock_calls == []


def test_an_agent_whose_log_has_ended_goes_on_or_ends_as_a_whole(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def closed(_text: str) -> int:
        raise BrokenPipeError

    ended: list[int] = []
    monkeypatch.setattr(os, "_exit", ended.append)
    monkeypatch.setattr(sys.stdout, "write", closed)
    monkeypatch.setattr(sys.stderr, "write", closed)
    monkeypatch.setattr(PACKAGE_LOGGER, "handlers", [])
    configure_logging("info")
    logger.info("nobody reads this")
    failed = threading.ExceptHookArgs((ValueError, ValueError("x"), None, None))
    with suppress(OSError):
        _die(failed)
    assert ended == [EX_SOFTWARE]


def test_who_squats_on_corosyncs_name_is_not_corosync() -> None:
    needed("root", there=os.geteuid() == 0)
    name = f"eip-squat-{os.getpid()}"
    code = (
        "import os, socket, sys, time\nos.setuid(65534)\nc = socket.socket(socket.AF_UNIX)\n"
        "c.bind('\\0' + sys.argv[1])\nc.listen()\nprint('listens', flush=True)\ntime.sleep(60)"
    )
    command = ["/usr/bin/python3", "-c", code, name]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as squatter:
        try:
            assert squatter.stdout is not None
            squatter.stdout.readline()
            assert is_corosync_stopped([b"\0" + name.encode()])
        finally:
            squatter.kill()
