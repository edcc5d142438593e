"""Keeps the failover forecast current while running Pacemaker's scheduler as rarely as possible.

The *forecast* predicts where each resource would run if its *holder*, the node that has its
floating IP, failed. The agent reports it to the arbiter, the service on AWS that moves the IPs.
A forecast is expensive, so it is normally repeated only when one of these inputs changes:

- The output of `crm_mon`, which the agent polls anyway.
- A holder.
- Corosync's votes.
- The CIB's version. It reveals changes that `crm_mon` omits, such as a failure on a node where the
  resource has never run.

Each change causes one forecast immediately, and a *follow-up* forecast a few seconds later. Every
forecast is followed by a *cooldown*, during which no forecast starts. A forecast also expires after
at most an hour. Until then, each call of `ReadinessCheck.step` marks it as still valid.

The same copy of the CIB shows whether the service runs on the node that has its floating IP.
"""

from __future__ import annotations

import contextlib
import dataclasses
import math
import os
import re
import xml.etree.ElementTree as ET
from collections.abc import Iterable, Mapping
from functools import partial
from typing import Callable

from eip_contract.report import OUTAGE_GRACE_MS, MissingService
from eip_contract.validation import NAME_PATTERN
from eip_contract.vote import RECALLED

from eip_agent.config import Settings
from eip_agent.log import CallStatus
from eip_agent.node_state import NEVER, NodeState, Placement
from eip_agent.ownership import SETTLED_STATES, SETTLING_SECONDS
from eip_agent.pacemaker.cib import Cib, ClusterTooLargeError
from eip_agent.pacemaker.corosync import parse_votes
from eip_agent.pacemaker.crm_mon import MERGE_BAN_PREFIX, MOVE_BAN_PREFIX
from eip_agent.pacemaker.forecast.placement import build_unknown_placements, predict_placements
from eip_agent.pacemaker.multiple_active import find_members_inheriting_block
from eip_agent.pacemaker.promotion_order import find_missing_orders
from eip_agent.pacemaker.service_graph import (
    find_enabled_parts,
    find_followed_resources,
    find_missing_services,
    find_services,
)
from eip_agent.report_rules import to_report_text
from eip_agent.state_store import StateStore
from eip_agent.system import QUERY_TIMEOUT_SECONDS, CommandError

_ACTIVE_STEP_SECONDS = 1.0
"""The interval between steps shortly after a change."""
_IDLE_STEP_SECONDS = 10.0
"""The interval between steps at other times. Every poll of Pacemaker also triggers a step."""
_FOLLOW_UP_SECONDS = 3.0
"""The delay of a second forecast after each change. `crm_mon` shows the time of the last change in
whole seconds, so another change within the same second could otherwise go unnoticed."""
SERVICE_GRACE_SECONDS = OUTAGE_GRACE_MS / 1000
"""How long a part of the service must be missing, while Pacemaker is idle, to be reported."""
_MAX_TRANSITION_SECONDS = 90.0
"""The grace period if Pacemaker is never idle. An outage must be alerted within 120 s even during a
start, and a poll and a postponed forecast can take 25 s to detect the outage."""
_VOTES_POLL_SECONDS = 60.0
_VERSION_POLL_SECONDS = 240.0

_DEFAULT_MAX_AGE_SECONDS = 3600.0
_TIME_DEPENDENT_MAX_AGE_SECONDS = 240.0
"""The lifetime of a forecast if the CIB matches `_TIME_DEPENDENT_CONFIG`."""
_UNKNOWN_MAX_AGE_SECONDS = 60.0
"""The lifetime of a forecast that contains an unknown result."""

_COOLDOWN_FACTOR = 5.0
"""The pause after a forecast, as a multiple of its duration. Limits CPU use in a busy cluster."""
_MAX_COOLDOWN_SECONDS = 10.0

_TIME_DEPENDENT_CONFIG = re.compile(r"<date_expression\b|\bfailure-timeout\b|\bclass=.stonith\b")
"""Matches configuration that can change the forecast while the CIB stays the same: date rules,
failures that expire, and fencing devices, which can become unreachable."""
_CIB_START_TAG = re.compile(r"<cib\b[^>]*>")
_VERSION_ATTRIBUTE = re.compile(r"\b(?:admin_epoch|epoch|num_updates)=\S+")
_TIMESTAMP_ELEMENTS = re.compile(r"<(?:last_update|pacemakerd)\b[^>]*>")
"""Matches the elements of `crm_mon` output that contain the current time."""


@dataclasses.dataclass(frozen=True)
class CibCopy:
    """A copy of the live CIB on which Pacemaker's scheduler can be run.

    Attributes:
        root: The `cib` element.
        forecast: A function that runs the scheduler on this copy and returns a prediction for
            each resource. Its argument maps each resource to the node that has its floating IP.
            It raises `CommandError` or `OSError` if a tool fails.
        find_missing_services: A function that finds the resources that run on this node without a
            part of their service. It raises the same errors.
        find_followed_resources: A function that returns `Placement.follows` for each resource. It
            raises the same errors.
        find_enabled_parts: The same for `Placement.enabled_parts`.
        find_services: The same for `Readiness.services`.
    """

    root: ET.Element
    forecast: Callable[[Mapping[str, str]], dict[str, Placement]]
    find_missing_services: Callable[[], dict[str, MissingService]] = dict
    find_followed_resources: Callable[[], dict[str, tuple[str, ...]]] = dict
    find_enabled_parts: Callable[[], dict[str, list[str]]] = dict
    find_services: Callable[[], dict[str, list[str]]] = dict


def copy_cib(settings: Settings) -> CibCopy:
    """Copy the live CIB into a private directory, replacing the previous copy."""
    folder = os.path.join(os.path.dirname(settings.socket), "scheduler")
    _remove_directory(folder)
    os.makedirs(folder, mode=0o700)
    cib = Cib.copy_live(settings, folder)
    # These bans do not prevent a failover, because the agents remove them if the active node fails.
    cib = cib.without_constraints(MOVE_BAN_PREFIX, MERGE_BAN_PREFIX)
    return CibCopy(
        cib.root,
        partial(predict_placements, cib),
        partial(find_missing_services, cib),
        partial(find_followed_resources, cib),
        partial(find_enabled_parts, cib),
        partial(find_services, cib),
    )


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


class ReadinessCheck:
    """Keeps the failover forecast current in the state store's `readiness` record.

    The forecast predicts where Pacemaker would run each resource after a node failure. It is
    computed when an input changes, and again `_FOLLOW_UP_SECONDS` later (the follow-up). After each
    computation, a pause (the cooldown) limits CPU use. All times are monotonic.
    """

    def __init__(
        self,
        store: StateStore,
        settings: Settings,
        copy: Callable[[Settings], CibCopy],
        get_message_count: Callable[[], int | None] = lambda: None,
    ) -> None:
        """Create the check. `get_message_count` returns Corosync's message count, if known."""
        self._store = store
        self._settings = settings
        self._system = store.system
        self._copy_cib = copy
        self._get_message_count = get_message_count
        # By command, Corosync's message count before the command's last successful run.
        self._message_counts: dict[str, int | None] = {}
        # Logs failed forecasts, and keeps the error until a forecast succeeds.
        self._call_status = CallStatus("query_scheduler", store.system.monotonic)

        # The forecast's inputs, as last observed.
        self._crm_mon_xml = ""
        self._xml_without_timestamps = ""
        self._holders: dict[str, str] = {}  # By resource, the node that has its floating IP.
        self._votes: tuple[object, ...] = ()
        self._has_device_vote = False  # Whether the quorum device votes for this partition.
        self._votes_polled_at = NEVER
        self._version_polled_at = NEVER
        self._changed_at = NEVER  # When any input last changed.
        self._has_hidden_changes = False  # The CIB changed, but the output of crm_mon did not.

        # The last forecast.
        self._forecast_at = NEVER
        self._forecast_node_state = ""  # This node's Pacemaker state, such as "standby".
        self._forecast_cib_version: list[str] = []  # Empty if no CIB was copied.
        self._max_age_seconds = _DEFAULT_MAX_AGE_SECONDS
        self._cooldown_until = NEVER
        self._should_retry = False
        # A forced failover needs these without a prediction, so they outlast a failed forecast.
        self._follows: dict[str, tuple[str, ...]] = {}
        self._enabled_parts: dict[str, list[str]] = {}

        # The resources that run here without their service, including those in the grace period.
        self._missing: dict[str, MissingService] = {}
        self._missing_since: dict[str, float] = {}  # When each fault was first seen.
        self._in_transition_at = NEVER  # When Pacemaker was last seen changing any resource.
        self._busy_since = math.inf  # When the current series of changes began, on any node.

    def step(self) -> float:
        """Update the forecast if it is due. Return the number of seconds until the next step."""
        snapshot, now = self._store.peek(), self._system.monotonic()
        self._detect_changes(snapshot, now)
        self._track_transitions(snapshot, now)
        if not self._should_postpone(snapshot, now):
            self._poll_votes(now)
            self._poll_cib_version(now)
            if self._is_forecast_due(now):
                self._update_forecast()
            elif self._forecast_at > self._changed_at and not self._call_status.error:
                # The last forecast succeeded and no input has changed, so it was still valid at the
                # last poll. The configuration might have changed since that poll.
                checked_at = max(self._forecast_at, snapshot.poll.read_at)
                self._store.update_record("readiness", checked_at=checked_at, notify=False)
            self._publish_missing_services(now)
        # Short steps during a fault ensure that it is reported as soon as its grace period ends.
        is_active = self._has_recent_change(now) or self._missing_since
        return _ACTIVE_STEP_SECONDS if is_active else _IDLE_STEP_SECONDS

    def _track_transitions(self, snapshot: NodeState, now: float) -> None:
        """Record when Pacemaker began to change resources, and when it last changed one."""
        if snapshot.pacemaker.state != "online":
            self._in_transition_at, self._busy_since = now, math.inf
        elif snapshot.pacemaker.is_in_transition:
            self._in_transition_at, self._busy_since = now, min(self._busy_since, now)
        elif now - self._in_transition_at >= SERVICE_GRACE_SECONDS:
            self._busy_since = math.inf

    def _publish_missing_services(self, now: float) -> None:
        """Store the missing parts of each service. A fault must first outlast a grace period.

        Pacemaker runs one transition at a time, so a slow action on any resource can delay the
        service. That extends the grace period, unless the service has already failed to start. A
        stored fault remains until the service runs, so that a retry does not resolve its alert.
        """
        faults = [name for name, part in self._missing.items() if part.is_fault]
        self._missing_since = {name: self._missing_since.get(name, now) for name in faults}
        stored = self._store.peek().readiness.missing_services
        is_idle = now - self._in_transition_at >= SERVICE_GRACE_SECONDS
        confirmed = {}
        for name, part in self._missing.items():
            is_certain = is_idle or name in stored or part.state == "failed"
            missing_seconds = now - self._missing_since.get(name, now)
            # In a switchover, the outage begins with the stop on the other node, so the extended
            # grace period counts from Pacemaker's first action.
            is_overdue = max(missing_seconds, now - self._busy_since) >= _MAX_TRANSITION_SECONDS
            is_due = missing_seconds >= SERVICE_GRACE_SECONDS and (is_certain or is_overdue)
            if is_due or not part.is_fault:
                confirmed[name] = part
        # A recall of the quorum device's vote stops the IP, which hides the fault that caused it.
        if confirmed == stored or self._store.peek().quorum_vote.state == RECALLED:
            return
        # On a busy node, a forecast and its cooldown can outlast the grace period, so the service
        # might be running by now. A new fault therefore needs a CIB copy from this step.
        has_new_fault = any(confirmed.get(name) not in (None, stored.get(name)) for name in faults)
        if has_new_fault and self._forecast_at < now:
            if not self._refresh_missing_services():
                return
            confirmed = {name: self._missing[name] for name in confirmed if name in self._missing}
        self._store.update_record("readiness", missing_services=confirmed)

    def _refresh_missing_services(self) -> bool:
        """Update `_missing` from the live CIB, which is much faster than a whole forecast.

        Return False if the CIB cannot be read. A new forecast is then due after the cooldown.
        """
        try:
            self._missing = self._copy_live_cib().find_missing_services()
        except (CommandError, OSError) as error:
            self._call_status.record_failure("command_failed", str(error))
            self._should_retry = True
            return False
        return True

    def _copy_live_cib(self) -> CibCopy:
        # Use Pacemaker's name for this node, which can differ from the host name.
        node_name = self._store.peek().node_name
        return self._copy_cib(dataclasses.replace(self._settings, node_name=node_name))

    def _detect_changes(self, snapshot: NodeState, now: float) -> None:
        """Set `_changed_at` if the output of `crm_mon` has changed or a floating IP has moved."""
        # Each poll stores a new string object, so `is not` skips output that was already processed.
        if snapshot.poll.crm_mon_xml is not self._crm_mon_xml:
            self._crm_mon_xml = snapshot.poll.crm_mon_xml
            xml = _TIMESTAMP_ELEMENTS.sub("", self._crm_mon_xml)
            if xml != self._xml_without_timestamps:
                self._xml_without_timestamps = xml
                self._changed_at = now
                # This flag marks a CIB change that crm_mon's output did not show.
                self._has_hidden_changes = False
        holders = _get_holders(snapshot, self._settings.resources)
        if holders != self._holders:
            self._holders = holders
            self._changed_at = now

    def _has_recent_change(self, now: float) -> bool:
        """Return True if an input changed so recently that Pacemaker may still be reacting."""
        return now - self._changed_at < SETTLING_SECONDS

    def _should_postpone(self, snapshot: NodeState, now: float) -> bool:
        """Return True if the forecast must wait.

        It waits while it could slow down a resource start, and while the cluster state is
        unavailable or still changing.
        """
        view = snapshot.pacemaker
        # An interval below `fast_report_seconds` shows that this node is requesting an IP from the
        # arbiter. That lasts at most 30 s, and a forecast must not compete with it for the CPU.
        is_requesting_ip = self._store.report_interval_seconds < self._settings.fast_report_seconds
        # Outside `SETTLED_STATES`, Pacemaker is stopped, is still joining, or cannot be polled.
        if is_requesting_ip or view.state not in SETTLED_STATES:
            return True
        # This node has left standby mode, but its last forecast still states that it can run
        # nothing. Replace that forecast even during a transition: a start on another node may be
        # waiting for the arbiter to receive the new forecast.
        if self._forecast_node_state == "standby" and view.state == "online":
            return False
        # Endless changes, as in a restart loop, must not hide a missing service.
        if now - self._busy_since >= _MAX_TRANSITION_SECONDS - SERVICE_GRACE_SECONDS:
            return False
        return view.is_in_transition and self._has_recent_change(now)

    def _query_unless_idle(self, program: str, *arguments: str) -> str:
        """Return a command's output, or "" if the cluster has been idle since its last run.

        Neither the votes nor the CIB can change without a Corosync message.
        """
        count = self._get_message_count()
        if count is not None and count == self._message_counts.get(program):
            return ""
        result = self._system.run([program, *arguments], QUERY_TIMEOUT_SECONDS)
        self._message_counts[program] = count if result.status == 0 else None
        return result.output

    def _poll_votes(self, now: float) -> None:
        """Set `_changed_at` if Corosync's votes have changed.

        The votes are read periodically, and whenever the quorum device changes its vote.
        """
        has_device_vote = self._store.peek().quorum_vote.is_cast
        if has_device_vote != self._has_device_vote:
            self._message_counts.clear()  # The count of the last poll does not show this change.
        elif now - self._votes_polled_at < _VOTES_POLL_SECONDS:
            return
        self._votes_polled_at = now
        self._has_device_vote = has_device_vote
        votes = parse_votes(self._query_unless_idle("corosync-quorumtool", "-s"))
        if votes and votes != self._votes:
            if self._votes:  # The first reading is not a change.
                self._changed_at = now
            self._votes = votes

    def _poll_cib_version(self, now: float) -> None:
        """Set `_changed_at` if the CIB's version differs from the one that the last forecast used.

        The version is read periodically. It is also read once after the follow-up, which is the
        second forecast after a change. The follow-up may have copied the CIB in a short-lived state
        that fell between two polls of `crm_mon`.

        That extra read is skipped if only the version revealed the last change
        (`_has_hidden_changes`). Otherwise, a constantly changing CIB would cause endless forecasts.
        """
        is_follow_up_done = self._forecast_at >= self._changed_at + _FOLLOW_UP_SECONDS
        # The cooldown is the pause after the last forecast. This is True if, since that pause
        # ended, `crm_mon` has been polled (`poll.read_at`) but the version has not been read.
        is_first_poll_after_cooldown = (
            self._version_polled_at < self._cooldown_until <= self._store.peek().poll.read_at
        )
        should_verify = (
            is_follow_up_done
            and is_first_poll_after_cooldown
            and self._forecast_cib_version
            and not self._has_hidden_changes
        )
        is_due = now - max(self._version_polled_at, self._forecast_at) >= _VERSION_POLL_SECONDS
        if not (is_due or should_verify):
            return
        self._version_polled_at = now
        version = _parse_cib_version(
            self._query_unless_idle("cibadmin", "--query", "--no-children")
        )
        # If `_changed_at` equals `now`, another input has just changed and will cause a forecast
        # anyway.
        if version and version != self._forecast_cib_version and self._changed_at < now:
            self._changed_at = now
            self._has_hidden_changes = True

    def _is_forecast_due(self, now: float) -> bool:
        """Return True if a new forecast should be computed now.

        A forecast is due when an input changes, and again `_FOLLOW_UP_SECONDS` later. It is also
        due when the last forecast has expired or needs a retry. No forecast starts before
        `_cooldown_until`, the end of the pause after the last forecast.
        """
        expires_at = self._forecast_at + self._max_age_seconds
        due_times = [self._changed_at, self._changed_at + _FOLLOW_UP_SECONDS, expires_at]
        if self._should_retry:
            due_times.append(self._cooldown_until)
        is_due = any(self._forecast_at < due_at <= now for due_at in due_times)
        return is_due and now >= self._cooldown_until

    def _publish_configuration(self, cib: ET.Element) -> None:
        """Store the facts that come directly from the CIB, and therefore need no scheduler."""
        unordered = (name for name in self._settings.resources if find_missing_orders(cib, [name]))
        self._store.update_record(
            "readiness",
            cluster_name=_get_cluster_name(cib),
            starts_before_promotion=frozenset(unordered),
            inherits_block={
                name: to_report_text(members[0])
                for name in self._settings.resources
                if (members := find_members_inheriting_block(cib, name))
            },
        )

    def _update_forecast(self) -> None:
        """Run the scheduler and store its predictions. If a tool fails, store them as unknown."""
        started_at = self._system.monotonic()
        self._forecast_node_state = self._store.peek().pacemaker.state
        # An unreadable CIB does not show that a service has recovered, so the stored faults remain.
        self._missing = dict(self._store.peek().readiness.missing_services)
        cib_xml = ""
        try:
            cib = self._copy_live_cib()
            self._publish_configuration(cib.root)
            cib_xml = ET.tostring(cib.root, "unicode")
            # These come first, because they also work if the cluster is too large to simulate.
            self._store.update_record("readiness", services=cib.find_services())
            self._follows = cib.find_followed_resources()
            self._enabled_parts = cib.find_enabled_parts()
            self._missing = cib.find_missing_services()
            placements = cib.forecast(self._holders)
        except (CommandError, OSError) as error:
            self._call_status.record_failure("command_failed", str(error))
            placements = build_unknown_placements(self._settings.resources, error)
            self._should_retry = not isinstance(error, ClusterTooLargeError)
        else:
            self._should_retry = False
            self._call_status.record_success()
        for name, follows in self._follows.items():
            placements[name] = dataclasses.replace(placements[name], follows=follows)
        for name, parts in self._enabled_parts.items():
            placements[name] = dataclasses.replace(placements[name], enabled_parts=parts)
        finished_at = self._system.monotonic()
        cooldown_seconds = min(_COOLDOWN_FACTOR * (finished_at - started_at), _MAX_COOLDOWN_SECONDS)
        self._cooldown_until = finished_at + cooldown_seconds
        self._forecast_at = started_at
        self._forecast_cib_version = _parse_cib_version(cib_xml)
        self._max_age_seconds = _choose_max_age_seconds(placements.values(), cib_xml)
        self._store.update_record("readiness", placements=placements, checked_at=started_at)


def _choose_max_age_seconds(placements: Iterable[Placement], cib_xml: str) -> float:
    """Return how long a forecast stays valid if none of its inputs changes."""
    # None means that a prediction is unknown.
    if any(None in (placement.could_run, placement.next_node) for placement in placements):
        return _UNKNOWN_MAX_AGE_SECONDS
    if _TIME_DEPENDENT_CONFIG.search(cib_xml):
        return _TIME_DEPENDENT_MAX_AGE_SECONDS
    return _DEFAULT_MAX_AGE_SECONDS


def _get_cluster_name(cib: ET.Element) -> str:
    """Return the CIB's `cluster-name` option, or "unnamed" if the name is missing or invalid."""
    pairs = cib.iterfind("configuration/crm_config//nvpair[@name='cluster-name']")
    return next(filter(NAME_PATTERN.match, (pair.get("value", "") for pair in pairs)), "unnamed")


def _parse_cib_version(cib_xml: str) -> list[str]:
    """Return the CIB's change counters as sorted `name="value"` strings, or [] if it has none."""
    start_tag = _CIB_START_TAG.search(cib_xml)
    return sorted(_VERSION_ATTRIBUTE.findall(start_tag.group().rstrip("/>"))) if start_tag else []


def _get_holders(snapshot: NodeState, resources: Iterable[str]) -> dict[str, str]:
    """Map each resource to the node that has its floating IP, or to "" if no node has the IP.

    Resources without a floating IP are omitted.
    """
    addresses = {name: snapshot.get_address(name) for name in resources}
    return {name: snapshot.get_holder_name(ip) for name, ip in addresses.items() if ip}
