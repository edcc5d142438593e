"""Tests how polls of Pacemaker, instance metadata (IMDS) and the arbiter update the state."""

from __future__ import annotations

import time
from types import SimpleNamespace
from typing import Any

import pytest
from eip_agent.arbiter_client import StatusPoller, StatusTracker
from eip_agent.aws.http import AwsError
from eip_agent.config import Settings
from eip_agent.node_state import ImdsObservation, LastAction
from eip_agent.ownership import ABSENCE_SECONDS, find_lost_peers
from eip_agent.resources import ImdsPoller
from eip_agent.state_store import StateStore
from eip_agent.system import CommandResult
from eip_agent.timing import (
    FAST_REPORT_INTERVAL_SECONDS,
    REPORT_INTERVAL_SECONDS,
    STATUS_POLL_SECONDS,
)
from eip_contract.state import ClusterStatus

from tests.support.agent.builders import PEER, status, with_reports, with_view
from tests.support.agent.fake_sources import FakeCommands, build_cluster_monitor
from tests.support.agent.log import capture_log
from tests.support.agent.records import update_store

HERE, ELSEWHERE = ("203.0.113.7",), ()


def test_member_that_pacemaker_no_longer_lists_is_still_suspected() -> None:
    views = [
        with_view(),
        with_view(membership__members=("n1",)),
        with_view(membership__members=("n1",)),
    ]
    crm_mon = SimpleNamespace(poll=lambda _: (views.pop(0), ""))
    stopped = {"eip": LastAction("stopped", 0.0)}
    runtime_files: Any = SimpleNamespace(load=lambda _now: stopped, clear_flag=lambda *_: False)
    store = StateStore(
        "n1", "i-1", runtime_files, FakeCommands(lambda _: CommandResult("x", 0, ""))
    )
    monitor = build_cluster_monitor(store, crm_mon)
    for _ in range(3):
        monitor.poll_pacemaker()
    update_store(store, corosync__links={2: False})
    assert find_lost_peers(store.snapshot()) == {"n2"}


class Pollers:
    """The real IMDS and status pollers, with a fake clock, IMDS and arbiter."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.now = 100.0
        self.public_ips: tuple[str, ...] | None = None
        monkeypatch.setattr(time, "monotonic", lambda: self.now)
        runtime_files: Any = SimpleNamespace(
            load=lambda _now: {"eip": LastAction("started", 50.0, term=3, public_ip=HERE[0])},
            save=lambda _actions: None,
        )
        self.store = StateStore("n1", "i-1", runtime_files)
        settings = Settings(cluster_id="web")
        metadata: Any = SimpleNamespace(public_ips=self._public_ips)
        arbiter: Any = SimpleNamespace(
            get_status=lambda **_: self.status,
            close_ipv4_connections=lambda: self.changes.append(self.now),
        )
        self.status: ClusterStatus | None = None
        self.changes: list[float] = []
        self.log = capture_log()
        tracker = StatusTracker(self.store, settings)
        self.status_poller = StatusPoller(self.store, arbiter, tracker)
        self.imds_poller = ImdsPoller(self.store, metadata, arbiter)

    def read(self, public_ips: tuple[str, ...] | None, after: float) -> tuple[float, float] | None:
        """Poll IMDS `after` seconds later. Return the first and last time of an absence, if any."""
        self.now, self.public_ips = self.now + after, public_ips
        self.imds_poller.poll()
        observation = self.store.snapshot().imds.observations.get("eip")
        return (
            (observation.first_read_at, observation.last_read_at)
            if observation and not observation.is_present
            else None
        )

    def _public_ips(self) -> tuple[str, ...]:
        if self.public_ips is None:
            raise AwsError("timeout", "metadata")
        return self.public_ips


@pytest.fixture
def pollers(monkeypatch: pytest.MonkeyPatch) -> Pollers:
    return Pollers(monkeypatch)


def test_ipv4_connections_are_closed_when_public_addresses_change(pollers: Pollers) -> None:
    for public_ips in (HERE, HERE, None, (), (), HERE):
        pollers.read(public_ips, after=1.0)
    assert pollers.changes == [101.0, 104.0, 106.0]


def test_consecutive_imds_reads_track_how_long_an_address_is_absent(pollers: Pollers) -> None:
    assert pollers.read(ELSEWHERE, 1.0) == (101.0, 101.0)
    assert pollers.read(None, 1.0) == (101.0, 101.0)
    assert pollers.read(ELSEWHERE, 1.0) == (101.0, 103.0)
    assert pollers.read(HERE, 1.0) is None


def test_imds_observation_restarts_after_a_long_gap(pollers: Pollers) -> None:
    pollers.read(ELSEWHERE, 1.0)
    pollers.read(ELSEWHERE, 1.0)
    pollers.read(None, ABSENCE_SECONDS)
    assert pollers.read(ELSEWHERE, 1.0) == (108.0, 108.0)


def test_imds_observation_is_reset_by_a_new_resource_action(pollers: Pollers) -> None:
    pollers.read(ELSEWHERE, 1.0)
    pollers.store.set_last_action(
        "eip", LastAction("started", pollers.now, term=4, public_ip=HERE[0])
    )
    assert pollers.store.snapshot().imds.observations == {}


def test_imds_is_polled_rapidly_when_arbiter_names_another_holder(
    pollers: Pollers,
) -> None:
    """If only IMDS justified a start, only IMDS can show that the address is lost."""
    pollers.public_ips, pollers.status = HERE, status("i-1")
    pollers.status_poller.poll()
    assert pollers.imds_poller.poll() == REPORT_INTERVAL_SECONDS
    pollers.store.metadata_wake.clear()
    pollers.now, pollers.status = pollers.now + 1.0, status(PEER)
    pollers.status_poller.poll()
    assert pollers.store.metadata_wake.is_set(), "the IMDS poller wakes immediately"
    assert pollers.imds_poller.poll() == FAST_REPORT_INTERVAL_SECONDS


def test_unregistered_instance_is_logged_once_per_occurrence(pollers: Pollers) -> None:
    """The instance was never tagged, was retagged while running, or was removed."""

    def poll_unregistered_since(status: ClusterStatus | None, after: float) -> float | None:
        pollers.now, pollers.status = pollers.now + after, status
        pollers.status_poller.poll()
        return pollers.store.snapshot().arbiter.unregistered_since

    registered = with_reports(status(PEER), {"i-1": (1, 9), PEER: (1, 1)})
    message = "Instance is not registered with the arbiter"
    unregistered = with_reports(registered, {PEER: (1, 1)})
    assert poll_unregistered_since(None, 1.0) == 101.0, "the first report has not arrived yet"
    assert poll_unregistered_since(registered, 1.0) is None
    assert (
        poll_unregistered_since(unregistered, 1.0)
        == poll_unregistered_since(unregistered, 9.0)
        == 103.0
    )
    assert message not in str(pollers.log)
    for _ in range(3):
        poll_unregistered_since(unregistered, 5.0)
    assert str(pollers.log).count(message) == 1
    assert poll_unregistered_since(registered, 5.0) is None
    for _ in range(3):
        poll_unregistered_since(unregistered, 8.0)
    assert str(pollers.log).count(message) == 2


def test_address_arrival_is_detected_only_after_an_absence_during_the_same_start(
    pollers: Pollers,
) -> None:
    def get_observation() -> ImdsObservation | None:
        return pollers.store.snapshot().imds.observations.get("eip")

    update_store(pollers.store, arbiter__status=status(PEER))
    pollers.read(HERE, 1.0)
    pollers.store.set_last_action("eip", LastAction("starting", pollers.now))
    pollers.read(HERE, 1.0)
    assert get_observation() == ImdsObservation(True, 102.0, 102.0), "the address was never absent"
    pollers.read(ELSEWHERE, 1.0)
    pollers.read(None, 1.0)
    assert get_observation() == ImdsObservation(False, 103.0, 103.0, has_changed=True)
    pollers.read(HERE, 1.0)
    pollers.read(HERE, 1.0)
    assert get_observation() == ImdsObservation(True, 105.0, 106.0, has_changed=True)
    pollers.read(ELSEWHERE, 1.0)
    assert get_observation() == ImdsObservation(False, 107.0, 107.0, has_changed=True), (
        "the address is absent again"
    )
    pollers.read(HERE, 1.0)
    pollers.store.set_last_action("eip", LastAction("starting", pollers.now))
    pollers.read(HERE, 1.0)
    assert get_observation() == ImdsObservation(True, 109.0, 109.0), (
        "a new start resets the observation"
    )


def test_status_is_polled_rapidly_while_a_failover_request_is_pending(pollers: Pollers) -> None:
    """The target node must remove its constraints as soon as the request ends."""
    pollers.store.report_interval_seconds = REPORT_INTERVAL_SECONDS
    pollers.status = status(PEER)
    assert pollers.status_poller.poll() == STATUS_POLL_SECONDS
    pollers.status = status(PEER, request_id="ops-1", request_target="i-1")
    assert pollers.status_poller.poll() == FAST_REPORT_INTERVAL_SECONDS
