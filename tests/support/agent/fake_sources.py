"""Fakes of the sources that the agent polls."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Mapping, Sequence
from types import SimpleNamespace
from typing import Any

from eip_agent.source import Sources
from eip_agent.system import CommandResult, System


class FakeCommands(System):
    """A system on which a function answers every command."""

    def __init__(self, respond: Callable[[Sequence[str]], CommandResult]) -> None:
        self._respond = respond

    def run(
        self,
        command: Sequence[str],
        timeout_seconds: float,  # noqa: ARG002 - the fake responds immediately
        environment: Mapping[str, str] | None = None,  # noqa: ARG002
    ) -> CommandResult:
        return self._respond(command)


def fake_sources(**given: Any) -> Sources:
    """Return the given sources, a controller that never exits, and None for the others."""
    defaults: dict[str, Any] = {field.name: None for field in dataclasses.fields(Sources)}
    defaults["controller"] = SimpleNamespace(remember=lambda: None, has_ended=lambda: False)
    return Sources(**defaults | given)
