"""How Pacemaker is asked: by `crm_resource`, and never where a running resource could suffer."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Callable

from eip_agent.calls.commands import ended

COMMAND_SECONDS = 10.0
"""It asks and waits for answers of daemons here; one that hangs must not outlast its reason."""

Say = Callable[..., None]
Run = Callable[[list[str]], str]
"""Runs `crm_resource` with these arguments; returns what went wrong, empty when nothing did."""


def ask(command: Sequence[str], arguments: Sequence[str]) -> str:
    """Runs one of Pacemaker's tools; returns its complaint in one line, empty when it succeeded."""
    done = ended([*command, *arguments], COMMAND_SECONDS)
    return "" if done.status == 0 else done.trouble(done.said)
