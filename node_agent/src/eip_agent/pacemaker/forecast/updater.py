"""Decides when to repeat the failover forecast, which takes several runs of Pacemaker's scheduler.

The *forecast* predicts where each resource would run if its *holder*, the node that has its
floating IP, failed. It is repeated when the output of `crm_mon`, a holder or Corosync's votes
change, again a few seconds later, and on a timer for the changes that those inputs do not show.
"""

from __future__ import annotations

import contextlib
import dataclasses
import os
import re
from collections.abc import Iterable, Mapping
from typing import Callable

from eip_agent.config import Settings
from eip_agent.node_state import NEVER, Forecast, NodeState, Placement
from eip_agent.ownership import SETTLED_STATES, SETTLING_SECONDS
from eip_agent.pacemaker.cib import Cib, ClusterTooLargeError
from eip_agent.pacemaker.corosync import parse_votes
from eip_agent.pacemaker.crm_mon import MERGE_BAN_PREFIX, MOVE_BAN_PREFIX
from eip_agent.pacemaker.forecast.placement import build_unknown_placements, predict_placements
from eip_agent.pacemaker.forecast.requirements import find_unmet
from eip_agent.state_store import StateStore
from eip_agent.system import QUERY_TIMEOUT_SECONDS
from eip_agent.timing import FAST_REPORT_INTERVAL_SECONDS

_MIN_STEP_SECONDS = 1.0
_FOLLOW_UP_SECONDS = 3.0
"""The delay of a second forecast after each change. `crm_mon` shows the time of the last change in
whole seconds, so another change within the same second could otherwise go unnoticed."""
_VOTES_POLL_SECONDS = 60.0
_MAX_AGE_SECONDS = 240.0
"""The lifetime of a forecast. Date rules and fencing devices can change without notice."""
_BACKOFF_FACTOR = 3.0
"""A negative or unknown forecast may show a state that lasted only between two polls. Its lifetime
is therefore limited to this multiple of the time since the last change."""
_MAX_BACKOFF_SECONDS = 60.0
_COOLDOWN_FACTOR = 5.0
"""The pause after a forecast, as a multiple of its duration. Limits CPU use in a busy cluster."""
_MAX_COOLDOWN_SECONDS = 10.0

_TIMESTAMP_ELEMENTS = re.compile(r"<(?:last_update|pacemakerd)\b[^>]*>")
"""Matches the elements of `crm_mon` output that contain the current time."""

Predictor = Callable[[Settings, Mapping[str, str]], dict[str, Placement]]
"""The type of `predict_live`, which the simulation replaces with a fake."""


def predict_live(settings: Settings, holders: Mapping[str, str]) -> dict[str, Placement]:
    """Run `predict_placements` on a private copy of the live CIB, which replaces the last copy."""
    folder = os.path.join(os.path.dirname(settings.socket), "scheduler")
    _remove_directory(folder)
    os.makedirs(folder, mode=0o700)
    # These bans do not prevent a failover, because the agents remove them if the active node fails.
    cib = Cib.copy_live(settings, folder).without_constraints(MOVE_BAN_PREFIX, MERGE_BAN_PREFIX)
    try:
        return predict_placements(cib, holders)
    except ClusterTooLargeError as error:  # A quick retry would not help.
        return build_unknown_placements(settings.resources, error)


def _remove_directory(path: str) -> None:
    """Remove a directory and its contents. Ignore errors, and never follow a symlink.

    `shutil.rmtree` is not used, because importing `shutil` adds about 0.5 MB to the daemon.
    """
    if os.path.islink(path):
        return
    with contextlib.suppress(OSError):
        for entry in list(os.scandir(path)):
            if entry.is_dir(follow_symlinks=False):
                _remove_directory(entry.path)
            else:
                os.unlink(entry.path)
        os.rmdir(path)


class ForecastUpdater:
    """Keeps the store's `forecast` record current. All times are in monotonic seconds."""

    def __init__(self, store: StateStore, settings: Settings, predict: Predictor) -> None:
        self._store, self._settings, self._predict = store, settings, predict
        self._inputs: tuple[object, ...] = ()
        self._votes: tuple[object, ...] = ()
        self._changed_at = NEVER  # When `_inputs` last changed.
        self._due_at = self._votes_due_at = self._cooldown_until = NEVER

    def step(self) -> float:
        """Update the forecast if it is due, and return the seconds until the next step."""
        snapshot, system = self._store.snapshot(), self._store.system
        if snapshot.pacemaker.state not in SETTLED_STATES:
            return _VOTES_POLL_SECONDS  # Each poll of Pacemaker triggers a step.
        now, holders = snapshot.now, _get_holders(snapshot, self._settings.resources)
        if now >= self._votes_due_at:
            self._votes_due_at = now + _VOTES_POLL_SECONDS
            result = system.run(["corosync-quorumtool", "-s"], QUERY_TIMEOUT_SECONDS)
            self._votes = parse_votes(result.output) or self._votes
        xml = _TIMESTAMP_ELEMENTS.sub("", snapshot.poll.crm_mon_xml)
        placements = snapshot.forecast.placements.values()
        unmet = find_unmet({each for placement in placements for each in placement.requirements})
        inputs = xml, holders, self._votes, unmet
        if inputs != self._inputs:
            self._inputs, self._changed_at, self._due_at = inputs, now, min(self._due_at, now)
        if now >= max(self._due_at, self._cooldown_until) and not self._should_wait(snapshot):
            self._update(snapshot, holders)
        elif self._changed_at < snapshot.forecast.checked_at < snapshot.poll.read_at:
            # No input has changed since the follow-up, so it was still valid at the last poll.
            self._store.update_record("forecast", checked_at=snapshot.poll.read_at, notify=False)
        return max(_MIN_STEP_SECONDS, min(self._due_at, self._votes_due_at) - system.monotonic())

    def record_error(self, message: str) -> None:
        """Replace the predictions with unknown ones until the next step has made new ones."""
        self._due_at = now = self._store.system.monotonic()
        placements = build_unknown_placements(self._settings.resources, message)
        self._store.update(forecast=Forecast(placements, checked_at=now))

    def _should_wait(self, snapshot: NodeState) -> bool:
        """Return True if a forecast could slow down a start, or would soon be outdated."""
        # The node reports this often only while it waits for the arbiter, and for at most 30 s.
        is_claiming = self._store.report_interval_seconds < FAST_REPORT_INTERVAL_SECONDS
        is_overdue = snapshot.now - self._due_at >= SETTLING_SECONDS
        return is_claiming or (snapshot.pacemaker.is_in_transition and not is_overdue)

    def _update(self, snapshot: NodeState, holders: Mapping[str, str]) -> None:
        """Run the scheduler, store its predictions, and schedule the next forecast."""
        # Use Pacemaker's name for this node, which can differ from the host name.
        settings = dataclasses.replace(self._settings, node_name=snapshot.node_name)
        placements, started_at = self._predict(settings, holders), snapshot.now
        self._store.update(
            forecast=Forecast(placements, started_at, snapshot.pacemaker.health_problems)
        )
        stable_seconds = started_at - self._changed_at
        if stable_seconds < _FOLLOW_UP_SECONDS:
            self._due_at = self._changed_at + _FOLLOW_UP_SECONDS
        elif all(placement.could_run and placement.next_node for placement in placements.values()):
            self._due_at = started_at + _MAX_AGE_SECONDS
        else:
            self._due_at = started_at + min(_BACKOFF_FACTOR * stable_seconds, _MAX_BACKOFF_SECONDS)
        finished_at = self._store.system.monotonic()
        cooldown_seconds = min(_COOLDOWN_FACTOR * (finished_at - started_at), _MAX_COOLDOWN_SECONDS)
        self._cooldown_until = finished_at + cooldown_seconds


def _get_holders(snapshot: NodeState, resources: Iterable[str]) -> dict[str, str]:
    """Map each resource to the node that has its floating IP, or to "" if no node has the IP.

    Resources without a floating IP are omitted.
    """
    addresses = {name: snapshot.get_address(name) for name in resources}
    return {name: snapshot.get_holder_name(ip) for name, ip in addresses.items() if ip}
