"""Tests when `CrmMonCache` runs `crm_mon`, and when it reuses the last output."""

from __future__ import annotations

import pytest
from eip_agent.node_state import ClusterView
from eip_agent.pacemaker.cluster_monitor import CrmMonCache
from eip_agent.system import System

INTERVAL_SECONDS = 10.0


class FakeNode(System):
    """A clock, a message count, and a `crm_mon` whose XML is the time at which it ran."""

    def __init__(self, interval_seconds: float = INTERVAL_SECONDS) -> None:
        self.now, self.state = 0.0, "online"
        self.message_count: int | None = 7
        self._cache = CrmMonCache(self, lambda: self.message_count, interval_seconds, self)

    def monotonic(self) -> float:
        return self.now

    def poll(self, node_name: str) -> tuple[ClusterView, str]:
        return ClusterView(state=self.state, node_name=node_name), str(self.now)

    def list_output_ages(self, polls: int, seconds: float = INTERVAL_SECONDS) -> list[float]:
        """Poll through the cache at an interval, and return the age of each output in seconds."""
        ages = []
        for _ in range(polls):
            self.now += seconds
            ages.append(self.now - float(self._cache.poll("n1")[1]))
        return ages


@pytest.fixture
def idle_node() -> FakeNode:
    node = FakeNode()
    assert node.list_output_ages(3) == [0, 0, 10]
    return node


def test_command_runs_every_two_minutes_while_the_cluster_is_idle(idle_node: FakeNode) -> None:
    assert idle_node.list_output_ages(12) == [*range(20, 120, 10), 0, 10]


def test_output_is_not_reused_if_it_would_expire_before_the_next_poll() -> None:
    assert FakeNode(50).list_output_ages(5, seconds=50) == [0, 0, 50, 0, 50]


def test_command_runs_twice_after_a_message_in_case_pacemaker_lags(idle_node: FakeNode) -> None:
    idle_node.message_count = 8
    assert idle_node.list_output_ages(3) == [0, 0, 10]


def test_command_runs_for_an_early_poll_even_without_a_message(idle_node: FakeNode) -> None:
    assert idle_node.list_output_ages(1, seconds=9.5) == [0]


def test_command_always_runs_if_the_message_count_is_unknown(idle_node: FakeNode) -> None:
    idle_node.message_count = None
    assert idle_node.list_output_ages(4) == [0, 0, 0, 0]


@pytest.mark.parametrize("state", ["unknown", "offline", "pending"])
def test_output_is_not_reused_unless_the_node_has_joined(state: str) -> None:
    node = FakeNode()
    node.state = state
    assert node.list_output_ages(4) == [0, 0, 0, 0]
