"""Puts virtual time, and the modelled Pacemaker's word, under the shipped code for one run.

Only names that the shipped modules import are replaced (`time`, `threading`, running a command,
files); its logic stays as it is shipped. All is put back when the run ends.
"""

from __future__ import annotations

import contextlib
import dataclasses
import types
from collections.abc import Callable, Iterator
from typing import Any, TypeVar

from eip_agent.answer import operations
from eip_agent.calls import outcome
from eip_agent.calls.commands import Ended
from eip_agent.observe import looking, probes, quorum, state, watchers
from eip_agent.observe.pacemaker import parse_crm_mon, parse_quorum_mode
from eip_agent.remember import board
from eip_agent.remember.sight import PacemakerView
from eip_agent.report import contents, publisher, reporter
from eip_arbiter.aws import ec2_routes

from lab.simulated.plan import NOT_CONNECTED_XML
from simulation import clock

VIEWS: dict[str, Callable[[], PacemakerView]] = {}
QUORUM_MODES: dict[str, Callable[[], str]] = {}
"""What `crm_mon` and `corosync-quorumtool` would show, by the argument that the settings give."""

UNPROBED: dict[str, Callable[[], bool]] = {}
"""Whether Pacemaker has yet to look at what runs there, as `cibadmin` would show."""

PLAIN: dict[str, Callable[[], frozenset[str]]] = {}
"""The resources there that are not of our resource agent."""

TROUBLES: dict[str, Callable[[str], str]] = {}
"""What is wrong with a command there: `hangs`, `fails`, `not_connected`, or nothing."""


def _run(command: list[str], timeout_seconds: float) -> str:
    """One of the cluster's commands: its name, and whose it is."""
    name, key = command[:2]
    trouble = TROUBLES[key](name)
    clock.CURRENT.loop.sleep(timeout_seconds if trouble == "hangs" else 0.012)
    if trouble:
        return NOT_CONNECTED_XML if trouble == "not_connected" else ""
    return key


def _ended(command: list[str], timeout_seconds: float, **_: object) -> Ended:
    text = _run(command, timeout_seconds)
    return Ended(command[0], 0 if text else None, text, "" if text else "no answer in time")


def _parse(text: str, node_name: str, watched: Any) -> PacemakerView:
    shown = VIEWS.get(text)
    return shown() if shown else parse_crm_mon(text, node_name, watched)


def _parse_mode(text: str) -> str:
    mode = QUORUM_MODES.get(text)
    return mode() if mode else parse_quorum_mode(text)


T = TypeVar("T")


def _replace(value: T, **changes: Any) -> T:
    """`dataclasses.replace` for values without slots or own checks, three times as fast."""
    new = object.__new__(type(value))
    new.__dict__.update(value.__dict__)
    new.__dict__.update(changes)
    return new


class _Controller:
    """Stands in for the watch of a process: the model tells the agent when Pacemaker dies."""

    def remember(self) -> None:
        """There is none."""

    def has_ended(self) -> bool:
        """Never: see `PacemakerCluster.crash`."""
        return False


_DATACLASSES = types.SimpleNamespace(replace=_replace, asdict=dataclasses.asdict)
_SPLIT = types.SimpleNamespace(split=str.split)

_REPLACED: tuple[tuple[Any, str, Any], ...] = (
    (outcome, "time", clock.time),
    (board, "time", clock.time),
    (board, "dataclasses", _DATACLASSES),
    (reporter, "dataclasses", _DATACLASSES),
    (watchers, "dataclasses", _DATACLASSES),
    (watchers, "Controller", _Controller),
    (state, "dataclasses", _DATACLASSES),
    (contents, "dataclasses", _DATACLASSES),
    (board, "threading", clock.threading),
    (reporter, "time", clock.time),
    (publisher, "threading", clock.threading),
    (publisher, "time", clock.time),
    (operations, "time", clock.time),
    (watchers, "time", clock.time),
    (quorum, "shlex", _SPLIT),
    (quorum, "ended", _ended),
    (looking, "ended", _ended),
    (looking, "shlex", _SPLIT),
    (looking, "parse_crm_mon", _parse),
    (looking, "own_nodes", lambda _: ()),  # nobody is asked for a name: a run may give a wrong one
    (quorum, "parse_quorum_mode", _parse_mode),
    (probes, "ended", _ended),
    (probes, "shlex", _SPLIT),
    (probes, "time", clock.time),
    (probes, "dataclasses", _DATACLASSES),
    (probes, "unprobed", lambda key, _, names: names if UNPROBED[key]() else []),
    (probes, "is_ours", lambda key, name: name not in PLAIN[key]()),
    (ec2_routes, "time", clock.time),
    (ec2_routes, "ThreadPoolExecutor", clock.Pool),
)


@contextlib.contextmanager
def installed() -> Iterator[None]:
    """While this lasts, agents made in this process live in virtual time."""
    kept = [(module, name, getattr(module, name)) for module, name, _ in _REPLACED]
    for module, name, value in _REPLACED:
        setattr(module, name, value)
    try:
        yield
    finally:
        for module, name, value in kept:
            setattr(module, name, value)
        VIEWS.clear()
        QUORUM_MODES.clear()
        UNPROBED.clear()
        PLAIN.clear()
        TROUBLES.clear()
