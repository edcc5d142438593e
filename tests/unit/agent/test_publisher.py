"""The newest report wins; an outage is said once and queues nothing up."""

from __future__ import annotations

import dataclasses
import logging
import threading
from functools import partial
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

from eip_agent import heartbeat
from eip_agent.aws.http import AwsError
from eip_agent.aws.imds import Identity
from eip_agent.daemon import _wait_for_identity
from eip_agent.heartbeat import Publisher
from eip_agent.log import CallStatus
from support.agent.fake_node import wait_until
from support.agent.log import capture_log, format_without_details, get_fields
from unit.agent.test_report_fields import report

if TYPE_CHECKING:
    import pytest
    from eip_contract.report import NodeReport


def test_a_report_that_is_overtaken_is_never_sent() -> None:
    gate, sent = threading.Event(), []

    def put(given: NodeReport) -> None:
        sent.append(given.seq)
        gate.wait(5)

    publisher = Publisher(put, CallStatus("publish_report"))
    publisher.start()
    publisher.offer(dataclasses.replace(report(), seq=1))
    wait_until(lambda: sent == [1], "the first is under way")
    for seq in (2, 3, 4):
        publisher.offer(dataclasses.replace(report(), seq=seq))
    assert not publisher.wait_sent(4, 0.05)
    gate.set()
    assert publisher.wait_sent(4, 5)
    assert sent == [1, 4]


def test_an_outage_is_said_once_though_its_kinds_alternate_and_so_is_its_end() -> None:
    lines = capture_log(format_without_details)
    errors = [
        AwsError("dns", "a"),
        AwsError("dns", "b"),
        AwsError("timeout", "c"),
        AwsError("dns", "d"),
        None,
        None,
    ]

    def put(_given: NodeReport) -> None:
        error = errors.pop(0)
        if error is not None:
            raise error

    def tried(left: int) -> bool:
        return len(errors) < left

    outcome = CallStatus("publish_report")
    publisher = Publisher(put, outcome)
    publisher.start()
    while errors:
        left = len(errors)
        publisher.offer(dataclasses.replace(report(), seq=20 - left))
        wait_until(partial(tried, left), "it was tried")
    assert publisher.wait_sent(5, 5)
    wait_until(lambda: publisher.sent_count == 2, "both were sent")
    fails = "Operation failed  operation=publish_report"
    assert lines == [fails, "Operation recovered  operation=publish_report"]
    assert outcome.error == ""


def test_another_kind_of_failure_is_said_after_five_minutes() -> None:
    now, lines = [1_000.0], capture_log(get_fields)
    outcome = CallStatus("publish_report", lambda: now[0])
    for _ in range(86_400):
        outcome.record_failure("connect", "a")
        outcome.record_failure("timeout", "b")
        now[0] += 1.0
    assert [line["reason"] for line in lines[:3]] == ["a", "b", "a"]
    assert len(lines) == 86_400 / 300
    outcome.record_success()
    outcome.record_failure("timeout", "b")
    assert lines[-2:] == [
        {"level": logging.INFO, "operation": "publish_report", "after_seconds": "86400.0"},
        {"level": logging.WARNING, "operation": "publish_report", "reason": "b"},
    ]


def test_an_outage_of_the_metadata_service_at_the_start_is_said_once(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    lines = capture_log()
    kinds = ["timeout", "connect"] * 10

    found = Identity("i-1", "eu-central-1", "eu-central-1a", "123456789012", "aws")

    def identity() -> Identity:
        if kinds:
            raise AwsError(kinds.pop(), "x")
        return found

    monkeypatch.setattr("eip_agent.daemon.time", SimpleNamespace(sleep=lambda _seconds: None))
    metadata: Any = SimpleNamespace(identity=identity)
    assert _wait_for_identity(metadata) is found
    assert len(lines) == 1


def test_the_second_way_takes_what_is_urgent_or_was_refused_and_each_report_once() -> None:
    by_bus: list[int] = []
    by_url: list[int] = []
    is_down = threading.Event()

    def put(given: NodeReport) -> None:
        if is_down.is_set():
            raise AwsError("timeout", "EventBridge")
        by_bus.append(given.seq)

    def outcome() -> CallStatus:
        return CallStatus("publish_report")

    second = Publisher(lambda given: by_url.append(given.seq), outcome())
    publisher = Publisher(put, outcome(), second)
    publisher.start()
    second.start()
    publisher.offer(dataclasses.replace(report(), seq=1))
    assert publisher.wait_sent(1, 5)
    publisher.offer(dataclasses.replace(report(), seq=2), urgent=True)
    wait_until(lambda: (by_bus, by_url) == ([1, 2], [2]), "the urgent one goes both ways at first")
    is_down.set()
    publisher.offer(dataclasses.replace(report(), seq=3))
    assert publisher.wait_sent(3, 5), "what went by the other way is sent"
    assert (by_bus, by_url, publisher.sent_count) == ([1, 2], [2, 3], 3)
    publisher.offer_to_alternate(dataclasses.replace(report(), seq=2))
    publisher.offer_to_alternate(dataclasses.replace(report(), seq=4))
    wait_until(lambda: by_url == [2, 3, 4], "an older one is not sent again")


def test_eventbridge_gets_an_urgent_report_only_if_the_url_is_slow_or_fails(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(heartbeat, "_URGENT_HEAD_START_SECONDS", 20.0)  # a busy machine is not slow
    by_bus: list[int] = []
    by_url: list[int] = []
    is_slow, is_down = threading.Event(), threading.Event()
    answers = threading.Event()

    def call(given: NodeReport) -> None:
        if is_slow.is_set():
            answers.wait(30)
        if is_down.is_set():
            raise AwsError("timeout", "the function's URL")
        by_url.append(given.seq)

    def outcome() -> CallStatus:
        return CallStatus("publish_report")

    second = Publisher(call, outcome())
    publisher = Publisher(lambda given: by_bus.append(given.seq), outcome(), second)
    publisher.start()
    second.start()

    def claim(seq: int) -> None:
        publisher.offer(dataclasses.replace(report(), seq=seq, awaiting=("eip",)), urgent=True)

    claim(1)
    wait_until(lambda: (by_bus, by_url) == ([1], [1]), "nobody knows yet whether the URL answers")
    wait_until(lambda: second.is_healthy, "the URL answers")
    claim(2)
    wait_until(lambda: publisher.sent_count == 2, "it is sent")
    publisher.offer(dataclasses.replace(report(), seq=3))
    wait_until(lambda: (by_bus, by_url) == ([1, 3], [1, 2]), "the URL's answer was enough")
    monkeypatch.setattr(heartbeat, "_URGENT_HEAD_START_SECONDS", 0.01)
    is_slow.set()
    claim(4)
    wait_until(lambda: by_bus == [1, 3, 4], "it takes too long")
    is_down.set()
    answers.set()
    wait_until(lambda: not second.is_healthy, "the URL fails")
    claim(5)
    wait_until(lambda: by_bus == [1, 3, 4, 5], "EventBridge has to do")


def test_a_calm_report_does_not_wait_for_a_url_that_is_busy_with_a_move() -> None:
    by_bus, moved = list[int](), threading.Event()

    def call(given: NodeReport) -> None:
        if given.seq > 1:
            moved.wait(60)

    second = Publisher(call, CallStatus("Calling"))
    publisher = Publisher(lambda given: by_bus.append(given.seq), CallStatus("Putting"), second)
    publisher.start()
    second.start()
    publisher.offer(dataclasses.replace(report(), seq=1), repeated=True)
    wait_until(lambda: second.is_healthy and by_bus == [1], "the URL answers")
    publisher.offer(dataclasses.replace(report(), seq=3), repeated=True)
    wait_until(lambda: by_bus == [1, 3], "EventBridge takes it")
    moved.set()


def test_every_other_calm_report_goes_by_the_url_and_comes_back_if_that_fails() -> None:
    by_bus: list[int] = []
    by_url: list[int] = []
    is_down = threading.Event()

    def call(given: NodeReport) -> None:
        if is_down.is_set():
            raise AwsError("timeout", "the function's URL")
        by_url.append(given.seq)

    def outcome() -> CallStatus:
        return CallStatus("publish_report")

    second = Publisher(call, outcome())
    publisher = Publisher(lambda given: by_bus.append(given.seq), outcome(), second)
    publisher.start()
    second.start()

    def is_calm(seq: int) -> None:
        publisher.offer(dataclasses.replace(report(), seq=seq), repeated=True)

    is_calm(1)
    wait_until(lambda: (by_bus, by_url) == ([1], [1]), "nobody knows yet whether the URL answers")
    for seq in (2, 3, 4):
        is_calm(seq)
        wait_until(lambda: publisher.sent_count == seq, "it is sent")  # noqa: B023 - it waits here
    assert (by_bus, by_url) == ([1, 2, 4], [1, 3])
    is_down.set()
    is_calm(5)
    wait_until(lambda: by_bus == [1, 2, 4, 5], "EventBridge takes what the URL did not")
    is_calm(7)
    wait_until(lambda: by_bus == [1, 2, 4, 5, 7], "at once, while the URL is in trouble")
    is_down.clear()
    is_calm(9)
    wait_until(lambda: second.is_healthy, "that it answers again is found in calm")
