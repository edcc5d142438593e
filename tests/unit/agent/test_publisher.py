"""The publisher sends only the newest report, chooses its transport, and logs an outage once."""

from __future__ import annotations

import dataclasses
import logging
import threading
from collections.abc import Callable
from functools import partial
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

from eip_agent import heartbeat
from eip_agent.aws.http import AwsError
from eip_agent.aws.imds import Identity
from eip_agent.daemon import _wait_for_identity
from eip_agent.heartbeat import Publisher
from eip_agent.log import CallStatus

from tests.support.agent.builders import report
from tests.support.agent.fake_node import wait_until
from tests.support.agent.log import capture_log, format_without_details, get_fields

if TYPE_CHECKING:
    import pytest
    from eip_contract.report import NodeReport


def test_queued_report_is_dropped_when_a_newer_report_arrives() -> None:
    gate, sent = threading.Event(), []

    def put(outgoing: NodeReport) -> None:
        sent.append(outgoing.seq)
        gate.wait(5)

    publisher = Publisher(put, CallStatus("publish_report"))
    publisher.start()
    publisher.offer(dataclasses.replace(report(), seq=1))
    wait_until(lambda: sent == [1], "the first report is being sent")
    for seq in (2, 3, 4):
        publisher.offer(dataclasses.replace(report(), seq=seq))
    assert not publisher.wait_sent(4, 0.05)
    gate.set()
    assert publisher.wait_sent(4, 5)
    assert sent == [1, 4]


def test_outage_and_recovery_are_logged_once_when_error_kinds_alternate() -> None:
    lines = capture_log(format_without_details)
    errors = [
        AwsError("dns", "a"),
        AwsError("dns", "b"),
        AwsError("timeout", "c"),
        AwsError("dns", "d"),
        None,
        None,
    ]

    def put(_outgoing: NodeReport) -> None:
        error = errors.pop(0)
        if error is not None:
            raise error

    def was_attempted(remaining: int) -> bool:
        return len(errors) < remaining

    call_status = CallStatus("publish_report")
    publisher = Publisher(put, call_status)
    publisher.start()
    while errors:
        remaining = len(errors)
        publisher.offer(dataclasses.replace(report(), seq=20 - remaining))
        wait_until(partial(was_attempted, remaining), "the send is attempted")
    assert publisher.wait_sent(5, 5)
    wait_until(lambda: publisher.sent_count == 2, "both were sent")
    failure_line = "Operation failed  operation=publish_report"
    assert lines == [failure_line, "Operation recovered  operation=publish_report"]
    assert call_status.error == ""


def test_different_error_kind_is_logged_after_five_minutes() -> None:
    now, lines = [1_000.0], capture_log(get_fields)
    call_status = CallStatus("publish_report", lambda: now[0])
    for _ in range(86_400):
        call_status.record_failure("connect", "a")
        call_status.record_failure("timeout", "b")
        now[0] += 1.0
    assert [line["reason"] for line in lines[:3]] == ["a", "b", "a"]
    assert len(lines) == 86_400 / 300
    call_status.record_success()
    call_status.record_failure("timeout", "b")
    assert lines[-2:] == [
        {"level": logging.INFO, "operation": "publish_report", "after_seconds": "86400.0"},
        {"level": logging.WARNING, "operation": "publish_report", "reason": "b"},
    ]


def test_imds_outage_at_startup_is_logged_once(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    lines = capture_log()
    kinds = ["timeout", "connect"] * 10

    expected = Identity("i-1", "eu-central-1", "eu-central-1a", "123456789012", "aws")

    def identity() -> Identity:
        if kinds:
            raise AwsError(kinds.pop(), "x")
        return expected

    monkeypatch.setattr("eip_agent.daemon.time", SimpleNamespace(sleep=lambda _seconds: None))
    metadata: Any = SimpleNamespace(identity=identity)
    assert _wait_for_identity(metadata) is expected
    assert len(lines) == 1


def test_function_url_sends_urgent_and_failed_reports_once() -> None:
    via_bus: list[int] = []
    via_url: list[int] = []
    is_down = threading.Event()

    def put(outgoing: NodeReport) -> None:
        if is_down.is_set():
            raise AwsError("timeout", "EventBridge")
        via_bus.append(outgoing.seq)

    def call_status() -> CallStatus:
        return CallStatus("publish_report")

    url_publisher = Publisher(lambda outgoing: via_url.append(outgoing.seq), call_status())
    publisher = Publisher(put, call_status(), url_publisher)
    publisher.start()
    url_publisher.start()
    publisher.offer(dataclasses.replace(report(), seq=1))
    assert publisher.wait_sent(1, 5)
    publisher.offer(dataclasses.replace(report(), seq=2), urgent=True)
    wait_until(lambda: (via_bus, via_url) == ([1, 2], [2]), "both transports send report 2")
    is_down.set()
    publisher.offer(dataclasses.replace(report(), seq=3))
    assert publisher.wait_sent(3, 5), "a report sent via the URL counts as sent"
    assert (via_bus, via_url, publisher.sent_count) == ([1, 2], [2, 3], 3)
    publisher.offer_to_alternate(dataclasses.replace(report(), seq=2))
    publisher.offer_to_alternate(dataclasses.replace(report(), seq=4))
    wait_until(lambda: via_url == [2, 3, 4], "an older report is not sent again")


def start_publishers(
    via_bus: list[int], send_to_url: Callable[[NodeReport], None]
) -> tuple[Publisher, Publisher]:
    """Start the EventBridge publisher, which appends to `via_bus`, and the URL publisher."""
    url_publisher = Publisher(send_to_url, CallStatus("publish_report"))
    publisher = Publisher(
        lambda outgoing: via_bus.append(outgoing.seq), CallStatus("publish_report"), url_publisher
    )
    publisher.start()
    url_publisher.start()
    return publisher, url_publisher


def test_eventbridge_gets_an_urgent_report_only_if_the_url_is_slow_or_fails(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(heartbeat, "_URGENT_HEAD_START_SECONDS", 20.0)  # Allow for a busy machine.
    via_bus: list[int] = []
    via_url: list[int] = []
    is_slow, is_down = threading.Event(), threading.Event()
    may_respond = threading.Event()

    def call(outgoing: NodeReport) -> None:
        if is_slow.is_set():
            may_respond.wait(30)
        if is_down.is_set():
            raise AwsError("timeout", "the function URL")
        via_url.append(outgoing.seq)

    publisher, url_publisher = start_publishers(via_bus, call)

    def claim(seq: int) -> None:
        publisher.offer(
            dataclasses.replace(report(), seq=seq, pending_claims=("eip",)), urgent=True
        )

    claim(1)
    wait_until(lambda: (via_bus, via_url) == ([1], [1]), "both transports send report 1")
    wait_until(lambda: url_publisher.is_healthy, "the URL responds")
    claim(2)
    wait_until(lambda: publisher.sent_count == 2, "report sent")
    publisher.offer(dataclasses.replace(report(), seq=3))
    wait_until(lambda: (via_bus, via_url) == ([1, 3], [1, 2]), "only the URL sends report 2")
    monkeypatch.setattr(heartbeat, "_URGENT_HEAD_START_SECONDS", 0.01)
    is_slow.set()
    claim(4)
    wait_until(lambda: via_bus == [1, 3, 4], "the URL's head start expires")
    is_down.set()
    may_respond.set()
    wait_until(lambda: not url_publisher.is_healthy, "the URL fails")
    claim(5)
    wait_until(lambda: via_bus == [1, 3, 4, 5], "EventBridge sends report 5")


def test_heartbeat_falls_back_to_eventbridge_when_the_url_is_busy() -> None:
    via_bus, moved = list[int](), threading.Event()

    def call(outgoing: NodeReport) -> None:
        if outgoing.seq > 1:
            moved.wait(60)

    url_publisher = Publisher(call, CallStatus("Calling"))
    publisher = Publisher(
        lambda outgoing: via_bus.append(outgoing.seq), CallStatus("Putting"), url_publisher
    )
    publisher.start()
    url_publisher.start()
    publisher.offer(dataclasses.replace(report(), seq=1), repeated=True)
    wait_until(lambda: url_publisher.is_healthy and via_bus == [1], "the URL responds")
    publisher.offer(dataclasses.replace(report(), seq=3), repeated=True)
    wait_until(lambda: via_bus == [1, 3], "EventBridge sends report 3")
    moved.set()


def test_heartbeats_alternate_transports_and_fall_back_when_the_url_fails() -> None:
    via_bus: list[int] = []
    via_url: list[int] = []
    is_down = threading.Event()

    def call(outgoing: NodeReport) -> None:
        if is_down.is_set():
            raise AwsError("timeout", "the function URL")
        via_url.append(outgoing.seq)

    publisher, url_publisher = start_publishers(via_bus, call)

    def offer_heartbeat(seq: int) -> None:
        publisher.offer(dataclasses.replace(report(), seq=seq), repeated=True)

    offer_heartbeat(1)
    wait_until(lambda: (via_bus, via_url) == ([1], [1]), "both transports send report 1")
    for seq in (2, 3, 4):
        offer_heartbeat(seq)
        wait_until(lambda: publisher.sent_count == seq, "report sent")  # noqa: B023 - called here
    assert (via_bus, via_url) == ([1, 2, 4], [1, 3])
    is_down.set()
    offer_heartbeat(5)
    wait_until(lambda: via_bus == [1, 2, 4, 5], "EventBridge sends the failed report")
    offer_heartbeat(7)
    wait_until(lambda: via_bus == [1, 2, 4, 5, 7], "EventBridge sends report 7")
    is_down.clear()
    offer_heartbeat(9)
    wait_until(lambda: url_publisher.is_healthy, "a heartbeat detects the URL's recovery")
