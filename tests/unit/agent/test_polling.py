"""What one read of the metadata service adds to what this node knows."""

from __future__ import annotations

import time
from types import SimpleNamespace
from typing import Any

import pytest
from eip_agent.arbiter import StatusPoller, StatusTracker
from eip_agent.aws.http import AwsError
from eip_agent.config import Settings
from eip_agent.ownership import ABSENCE_SECONDS, find_lost_peers
from eip_agent.resources import ImdsPoller
from eip_agent.state import ImdsObservation, LastAction, StateStore
from eip_agent.system import CommandResult
from eip_contract.state import ClusterStatus
from support.agent.fake_sources import FakeCommands, build_cluster_monitor
from support.agent.log import capture_log
from support.agent.records import update_store
from unit.agent.test_report_fields import PEER, status, with_reports, with_view

HERE, ELSEWHERE = ("203.0.113.7",), ()


def test_a_member_that_pacemaker_no_longer_lists_is_still_suspected() -> None:
    views = [
        with_view(),
        with_view(membership__members=("n1",)),
        with_view(membership__members=("n1",)),
    ]
    crm_mon = SimpleNamespace(poll=lambda _: (views.pop(0), ""))
    stopped = {"eip": LastAction("stopped", 0.0)}
    words: Any = SimpleNamespace(load=lambda _now: stopped, clear_flag=lambda *_: False)
    board = StateStore("n1", "i-1", words, FakeCommands(lambda _: CommandResult("x", 0, "")))
    monitor = build_cluster_monitor(board, crm_mon)
    for _ in range(3):
        monitor.poll_pacemaker()
    update_store(board, corosync__links={2: False})
    assert find_lost_peers(board.snapshot()) == {"n2"}


class Reader:
    """A fake metadata service on a fake clock, in front of the shipped watchers and board."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.now = 100.0
        self.answer: tuple[str, ...] | None = None
        monkeypatch.setattr(time, "monotonic", lambda: self.now)
        words: Any = SimpleNamespace(
            load=lambda _now: {"eip": LastAction("started", 50.0, term=3, public_ip=HERE[0])},
            save=lambda _words: None,
        )
        self.board = StateStore("n1", "i-1", words)
        settings = Settings(cluster_id="web")
        metadata: Any = SimpleNamespace(public_ips=self._public_ips)
        arbiter: Any = SimpleNamespace(
            get_status=lambda **_: self.status,
            close_ipv4_connections=lambda: self.changes.append(self.now),
        )
        self.status: ClusterStatus | None = None
        self.changes: list[float] = []
        self.said = capture_log()
        tracker = StatusTracker(self.board, settings)
        self.status_poller = StatusPoller(self.board, settings, arbiter, tracker)
        self.imds_poller = ImdsPoller(self.board, settings, metadata, arbiter)

    def read(self, answer: tuple[str, ...] | None, after: float) -> tuple[float, float] | None:
        """One read, so many seconds after the last one; returns the row of absences."""
        self.now, self.answer = self.now + after, answer
        self.imds_poller.poll()
        seen = self.board.snapshot().imds.observations.get("eip")
        return (seen.first_read_at, seen.last_read_at) if seen and not seen.is_present else None

    def _public_ips(self) -> tuple[str, ...]:
        if self.answer is None:
            raise AwsError("timeout", "metadata")
        return self.answer


@pytest.fixture
def reader(monkeypatch: pytest.MonkeyPatch) -> Reader:
    return Reader(monkeypatch)


def test_kept_connections_are_told_of_each_change_of_the_public_addresses(reader: Reader) -> None:
    for answer in (HERE, HERE, None, (), (), HERE):
        reader.read(answer, after=1.0)
    assert reader.changes == [101.0, 104.0, 106.0]


def test_reads_in_a_row_tell_since_when_an_address_is_absent(reader: Reader) -> None:
    assert reader.read(ELSEWHERE, 1.0) == (101.0, 101.0)
    assert reader.read(None, 1.0) == (101.0, 101.0)
    assert reader.read(ELSEWHERE, 1.0) == (101.0, 103.0)
    assert reader.read(HERE, 1.0) is None


def test_what_was_read_before_a_freeze_is_forgotten(reader: Reader) -> None:
    reader.read(ELSEWHERE, 1.0)
    reader.read(ELSEWHERE, 1.0)
    reader.read(None, ABSENCE_SECONDS)
    assert reader.read(ELSEWHERE, 1.0) == (108.0, 108.0)


def test_a_new_word_of_the_resource_agent_begins_anew(reader: Reader) -> None:
    reader.read(ELSEWHERE, 1.0)
    reader.board.set_last_action(
        "eip", LastAction("started", reader.now, term=4, public_ip=HERE[0])
    )
    assert reader.board.snapshot().imds.observations == {}


def test_ec2_is_asked_each_second_whose_an_address_is_that_the_state_gives_to_another(
    reader: Reader,
) -> None:
    """A copy that was granted by the metadata service's word alone ends by that word alone."""
    reader.answer, reader.status = HERE, status("i-1")
    reader.status_poller.poll()
    assert reader.imds_poller.poll() == Settings().report_seconds
    reader.board.metadata_wake.clear()
    reader.now, reader.status = reader.now + 1.0, status(PEER)
    reader.status_poller.poll()
    assert reader.board.metadata_wake.is_set(), "at once"
    assert reader.imds_poller.poll() == Settings().fast_report_seconds


def test_an_instance_that_the_state_does_not_have_is_told_once(reader: Reader) -> None:
    """It is not tagged, was retagged while it runs, or was forgotten."""

    def since(status: ClusterStatus | None, after: float) -> float | None:
        reader.now, reader.status = reader.now + after, status
        reader.status_poller.poll()
        return reader.board.snapshot().arbiter.unregistered_since

    with_me = with_reports(status(PEER), {"i-1": (1, 9), PEER: (1, 1)})
    told = "Instance is not registered with the arbiter"
    without = with_reports(with_me, {PEER: (1, 1)})
    assert since(None, 1.0) == 101.0, "its first report is yet to be taken in"
    assert since(with_me, 1.0) is None
    assert since(without, 1.0) == since(without, 9.0) == 103.0
    assert told not in str(reader.said)
    for _ in range(3):
        since(without, 5.0)
    assert str(reader.said).count(told) == 1
    assert since(with_me, 5.0) is None
    for _ in range(3):
        since(without, 8.0)
    assert str(reader.said).count(told) == 2


def test_a_start_sees_its_address_come_only_after_it_saw_it_absent(reader: Reader) -> None:
    def arrival() -> ImdsObservation | None:
        return reader.board.snapshot().imds.observations.get("eip")

    update_store(reader.board, arbiter__status=status(PEER))
    reader.read(HERE, 1.0)
    reader.board.set_last_action("eip", LastAction("starting", reader.now))
    reader.read(HERE, 1.0)
    assert arrival() == ImdsObservation(True, 102.0, 102.0), "it was here all along"
    reader.read(ELSEWHERE, 1.0)
    reader.read(None, 1.0)
    assert arrival() == ImdsObservation(False, 103.0, 103.0, has_changed=True)
    reader.read(HERE, 1.0)
    reader.read(HERE, 1.0)
    assert arrival() == ImdsObservation(True, 105.0, 106.0, has_changed=True)
    reader.read(ELSEWHERE, 1.0)
    assert arrival() == ImdsObservation(False, 107.0, 107.0, has_changed=True), "it went again"
    reader.read(HERE, 1.0)
    reader.board.set_last_action("eip", LastAction("starting", reader.now))
    reader.read(HERE, 1.0)
    assert arrival() == ImdsObservation(True, 109.0, 109.0), "that was another start"


def test_the_state_is_read_each_second_while_an_order_stands(reader: Reader) -> None:
    """Its target takes back what Pacemaker was asked, as soon as the order is over."""
    reader.board.report_interval_seconds = Settings().report_seconds
    reader.status = status(PEER)
    assert reader.status_poller.poll() == Settings().status_seconds
    reader.status = status(PEER, request_id="ops-1", request_target="i-1")
    assert reader.status_poller.poll() == Settings().fast_report_seconds
