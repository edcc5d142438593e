"""Fakes of the sources that the agent polls."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from types import SimpleNamespace
from typing import Any

from eip_agent.config import Settings
from eip_agent.pacemaker.cluster_monitor import ClusterMonitor
from eip_agent.state_store import StateStore
from eip_agent.system import CommandResult, System


class FakeCommands(System):
    """A system on which a callback provides the result of every command."""

    def __init__(self, respond: Callable[[Sequence[str]], CommandResult]) -> None:
        self._respond = respond

    def run(
        self,
        command: Sequence[str],
        timeout_seconds: float,  # noqa: ARG002 - the fake responds immediately
        environment: Mapping[str, str] | None = None,  # noqa: ARG002
    ) -> CommandResult:
        return self._respond(command)


def build_cluster_monitor(store: StateStore, crm_mon: Any, links: Any = None) -> ClusterMonitor:
    """Return a monitor that polls the given fakes and a controller that never exits."""
    controller: Any = SimpleNamespace(identify=lambda: None, has_exited=lambda: False)
    return ClusterMonitor(store, Settings(), crm_mon=crm_mon, controller=controller, links=links)
