"""The agent's main loop does not sleep through a change of the node's state."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable
from typing import Any
from unittest.mock import MagicMock

from eip_agent.aws.imds import Identity
from eip_agent.config import Settings
from eip_agent.daemon import Agent, Environment
from eip_agent.system import System

from tests.support.agent.records import update_store

IDENTITY = Identity("i-0123456789abcdef0", "eu-central-1", "eu-central-1a", "123456789012", "aws")


class FakeCondition:
    """A condition variable for which another thread can be queued, without real threads.

    Attributes:
        queued: Functions that run as soon as the lock is released.
        slept_seconds: The total length of the waits that no notification ended.
    """

    def __init__(self) -> None:
        self.queued: list[Callable[[], None]] = []
        self.slept_seconds = 0.0
        self._depth, self._is_notified = 0, False

    def __enter__(self) -> None:
        self._depth += 1

    def __exit__(self, *_: object) -> None:
        self._depth -= 1
        if not self._depth:
            self._run_queued()

    def notify_all(self) -> None:
        self._is_notified = True

    def wait(self, seconds: float) -> None:
        self._is_notified = False
        self._run_queued()
        if not self._is_notified:
            self.slept_seconds += seconds

    def _run_queued(self) -> None:
        while self.queued:
            self.queued.pop()()


class FakeSystem(System):
    """A system with a stopped clock and fake condition variables."""

    def monotonic(self) -> float:
        return 1_000.0

    def new_condition(self) -> Any:
        return FakeCondition()


def test_change_between_a_report_and_the_wait_is_reported_without_delay() -> None:
    fakes: dict[str, Any] = {field.name: MagicMock() for field in dataclasses.fields(Environment)}
    fakes |= {"system": FakeSystem(), "credentials": None, "metadata": MagicMock(server_date="")}
    settings = Settings(cluster_id="web", node_name="n1")
    agent = Agent(settings, IDENTITY, Environment(**fakes))
    store: Any = agent._store  # noqa: SLF001 - the test plays the thread that polls IMDS
    store.changed.queued.append(lambda: update_store(store, imds__public_ips=("203.0.113.7",)))

    agent.report_and_wait()

    assert store.peek().imds.public_ips == ("203.0.113.7",)
    assert store.changed.slept_seconds == 0.0
