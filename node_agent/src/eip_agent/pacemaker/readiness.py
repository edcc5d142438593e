"""Decides when to ask the scheduler again.

When Pacemaker's scheduler is asked: what it would say changes only with the cluster's state.

`crm_mon` is asked anyway, and its text is the cheapest sign that something changed. It has a
change's time in whole seconds, so each change has the scheduler asked a second time a little later.
It does not show everything, such as a failure on a node where nothing has run, so the CIB's version
is looked at after each answer and every few minutes. The votes are looked at each minute, and whose
loss is the question is in the state. Rules about time, failures that expire and what the fencer can
reach change without any of these signs: where the CIB has such, the scheduler is asked every few
minutes as well. An answer that nothing speaks against is confirmed at each look.
"""

from __future__ import annotations

import dataclasses
import os
import re
import shutil
import xml.etree.ElementTree as ET
from collections.abc import Iterable, Mapping
from functools import partial
from typing import Callable

from eip_contract.validation import NAME_PATTERN

from eip_agent.config import Settings
from eip_agent.log import CallStatus
from eip_agent.ownership import SETTLED_STATES, SETTLING_SECONDS
from eip_agent.pacemaker.cib import Cib, ClusterTooLargeError
from eip_agent.pacemaker.corosync import parse_votes
from eip_agent.pacemaker.scheduler import build_unknown_placements, predict_placements
from eip_agent.state import NEVER, NodeState, Placement, StateStore
from eip_agent.system import QUERY_TIMEOUT_SECONDS, CommandError

_LOOK_SECONDS, _AGAIN_SECONDS = 1.0, 3.0
_CALM_SECONDS = 10.0
"""Without news it need not look sooner: each look at Pacemaker wakes it."""
_TIMED_SECONDS, _AT_LEAST_EVERY_SECONDS = 240.0, 3600.0
_VOTES_SECONDS = _UNKNOWN_SECONDS = 60.0
_PAUSE_FACTOR, _LONGEST_PAUSE_SECONDS = 5.0, 10.0
"""A question is followed by a pause of so many times what it took, as a cluster may never rest."""

_TIMED = re.compile(r"<date_expression\b|\bfailure-timeout\b|\bclass=.stonith\b")
"""What a CIB has where the scheduler's answer may change although the CIB does not."""

_CIB = re.compile(r"<cib\b[^>]*>")
_VERSION = re.compile(r"\b(?:admin_epoch|epoch|num_updates)=\S+")

_CLOCKS = re.compile(r"<(?:last_update|pacemakerd)\b[^>]*>")


@dataclasses.dataclass(frozen=True)
class CibCopy:
    """A copy of the live CIB on which Pacemaker's scheduler can be run.

    Attributes:
        root: The `cib` element.
        forecast: Takes the active node of each resource, and returns where the scheduler would
            place each resource. Raises `CommandError` or `OSError` if a tool fails.
    """

    root: ET.Element
    forecast: Callable[[Mapping[str, str]], dict[str, Placement]]


def copy_cib(settings: Settings) -> CibCopy:
    """Copy the live CIB into a private directory, replacing the previous copy."""
    folder = os.path.join(os.path.dirname(settings.socket), "scheduler")
    shutil.rmtree(folder, ignore_errors=True)
    os.makedirs(folder, mode=0o700)
    cib = Cib.copy_live(settings, folder)
    return CibCopy(cib.root, partial(predict_placements, cib))


class ReadinessCheck:
    """Keeps on the board what the scheduler would make of the watched resources."""

    def __init__(
        self,
        store: StateStore,
        settings: Settings,
        copy: Callable[[Settings], CibCopy],
    ) -> None:
        self._store, self._settings = store, settings
        self._system, self._copy_cib = store.system, copy
        self._asking = CallStatus("query_scheduler", store.system.monotonic)
        self._quorumtool = ["corosync-quorumtool", "-s"]
        self._text = self._shown = self._asked_in_state = ""
        self._holders: dict[str, str] = {}
        self._votes: tuple[object, ...] = ()
        self._votes_at, self._casts = NEVER, False
        self._version: list[str] = []
        self._version_at, self._is_restless = NEVER, False
        self._at_least_every, self._should_retry = _AT_LEAST_EVERY_SECONDS, False
        self._changed_at, self._asked_at, self._not_before = NEVER, NEVER, NEVER

    def step(self) -> float:
        """Asks if there is reason to; returns the seconds until it looks for one again."""
        snapshot, now = self._store.peek(), self._system.monotonic()
        if snapshot.poll.crm_mon_xml is not self._text:
            self._text, shown = (
                snapshot.poll.crm_mon_xml,
                _CLOCKS.sub("", snapshot.poll.crm_mon_xml),
            )
            if shown != self._shown:
                self._shown, self._changed_at, self._is_restless = shown, now, False
        holders = _holders(snapshot, self._settings.resources)
        if holders != self._holders:
            self._holders, self._changed_at = holders, now
        acts = snapshot.pacemaker.is_in_transition and now - self._changed_at < SETTLING_SECONDS
        # An answer from standby mode says that nothing can run here. The start that is under way
        # on another node may be waiting for the arbiter to learn that this is no longer true.
        if self._asked_in_state == "standby" and snapshot.pacemaker.state == "online":
            acts = False
        # A claim needs the processor more; it is repeated at that cadence for half a minute only.
        acts = acts or self._store.report_interval_seconds < self._settings.fast_report_seconds
        if snapshot.pacemaker.state in SETTLED_STATES and not acts:
            self._look_at_votes(now)
            self._look_at_version(now)
            if self._is_due(now):
                self._ask()
            elif self._asked_at > self._changed_at and not self._asking.error:
                self._store.update_record("readiness", checked_at=now)
        return _LOOK_SECONDS if now - self._changed_at < SETTLING_SECONDS else _CALM_SECONDS

    def _look_at_votes(self, now: float) -> None:
        casts = self._store.peek().quorum_vote.is_cast
        if now - self._votes_at < _VOTES_SECONDS and casts == self._casts:
            return
        self._votes_at, self._casts = now, casts
        found = parse_votes(self._system.run(self._quorumtool, QUERY_TIMEOUT_SECONDS).output)
        if found and found != self._votes:
            self._changed_at = now if self._votes else self._changed_at
            self._votes = found

    def _look_at_version(self, now: float) -> None:
        # The scheduler may have been asked about a state that came and went between two looks.
        # Only its last answer to a new text is checked: a CIB may change unseen all the time.
        is_last = self._asked_at >= self._changed_at + _AGAIN_SECONDS and not self._is_restless
        is_next_look = self._version_at < self._not_before <= self._store.peek().poll.read_at
        is_long_ago = now - max(self._version_at, self._asked_at) >= _TIMED_SECONDS
        if not (is_long_ago or (is_last and is_next_look and self._version)):
            return
        self._version_at = now
        command = ["cibadmin", "--query", "--no-children"]
        found = _version_of(self._system.run(command, QUERY_TIMEOUT_SECONDS).output)
        if found and found != self._version and self._changed_at < now:
            self._changed_at, self._is_restless = now, True

    def _is_due(self, now: float) -> bool:
        reasons = [self._changed_at, self._changed_at + _AGAIN_SECONDS]
        reasons.append(self._asked_at + self._at_least_every)
        if self._should_retry:
            reasons.append(self._not_before)
        due = any(self._asked_at < at <= now for at in reasons)
        return due and now >= self._not_before

    def _ask(self) -> None:
        began, failing = self._system.monotonic(), self._store.peek().pacemaker.health_failures
        self._asked_in_state = self._store.peek().pacemaker.state
        text = ""
        try:
            # Pacemaker's own name for this node, whatever the machine's is.
            settings = dataclasses.replace(self._settings, node_name=self._store.peek().node_name)
            cib = self._copy_cib(settings)
            self._store.update_record("readiness", cluster_name=_name_of(cib.root))
            text = ET.tostring(cib.root, "unicode")
            chances = cib.forecast(self._holders)
        except (CommandError, OSError) as error:
            self._asking.record_failure("no answer", str(error))
            chances = build_unknown_placements(self._settings.resources, error)
            self._should_retry = not isinstance(error, ClusterTooLargeError)
        else:
            self._should_retry = False
            self._asking.record_success()
        over = self._system.monotonic()
        pause = min(_PAUSE_FACTOR * (over - began), _LONGEST_PAUSE_SECONDS)
        self._asked_at, self._not_before = began, over + pause
        unknown = any(None in (each.could_run, each.next_node) for each in chances.values())
        self._version = _version_of(text)
        lasts = _TIMED_SECONDS if _TIMED.search(text) else _AT_LEAST_EVERY_SECONDS
        self._at_least_every = _UNKNOWN_SECONDS if unknown else lasts
        tolerates = any(each.could_run for each in chances.values())
        tolerated = failing if tolerates else ()
        self._store.update_record(
            "readiness", placements=chances, checked_at=began, ignored_health_failures=tolerated
        )


def _name_of(cib: ET.Element) -> str:
    """The name of the Corosync cluster, which Pacemaker copies into the CIB."""
    pairs = cib.iterfind("configuration/crm_config//nvpair[@name='cluster-name']")
    return next(filter(NAME_PATTERN.match, (pair.get("value", "") for pair in pairs)), "unnamed")


def _version_of(cib: str) -> list[str]:
    """What Pacemaker counts up with each change."""
    found = _CIB.search(cib)
    return sorted(_VERSION.findall(found.group().rstrip("/>"))) if found else []


def _holders(snapshot: NodeState, resources: Iterable[str]) -> dict[str, str]:
    """By resource, the node whose loss would take the address from it."""
    found = {name: snapshot.get_address(name) for name in resources}
    return {name: snapshot.get_holder_name(address) for name, address in found.items() if address}
