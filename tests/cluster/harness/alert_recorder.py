"""Records a cluster's status and its DOWN alerts, and the evidence for `alert_checks`."""

from __future__ import annotations

import contextlib
import functools
import json
import re
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from math import inf
from pathlib import Path
from typing import Any

from tests.cluster.harness.alert_checks import Alert, AlertRecord, StatusSample
from tests.cluster.harness.cluster import Cluster
from tests.cluster.harness.history import Interval, find_gaps
from tests.cluster.harness.pacemaker import parse_log_time
from tests.cluster.harness.stalls import StallDetector
from tools.lab.emulator.runtime import Invocation
from tools.lab.limits import Limit

_STATUS_INTERVAL_SECONDS = 3.0
_FAULT_INTERVAL_SECONDS = 1.0

_FAILED_MONITOR = r"Result of monitor operation for \S+ on \S+: (?!ok|promoted|Cancelled)"
_FAILED_START = r"Result of (start|promote) operation for \S+ on \S+: (?!ok)"
_LOST_NODE = r"pacemaker-controld.* state is now lost"
_RECOVERY_BEGINS = (
    r"executing - rsc:(\S+) action:(?:start|stop|promote|demote) "
    r"|Requesting fencing \(\w+\) \w+ node (\S+)"
)
_RECOVERY_ENDS = (
    r"Result of (?:start|stop|promote|demote) operation for (\S+) "
    r"|Peer (\S+) was (?:not )?terminated"
)


class AlertRecorder:
    """Observes one scenario. The lists only grow, so any thread may read them.

    Attributes:
        statuses: The responses to the status requests so far.
        alerts: The notifications about a DOWN so far.
    """

    def __init__(self, cluster: Cluster) -> None:
        self.statuses: list[StatusSample] = []
        self.alerts: list[Alert] = []
        self._cluster, self._started_at, self._stalls = (
            cluster,
            time.monotonic(),
            _get_stall_detector(),
        )
        self._switchovers: dict[str, float] = {}
        self._cancellations: list[float] = []
        self._unreachable: list[tuple[float, bool]] = []
        self._without_aws: list[tuple[float, bool]] = []
        self._without_arbiter: list[tuple[float, bool]] = []
        self._unmonitored: list[tuple[float, bool]] = []
        cluster.aws.events.subscribe(self._on_event)
        cluster.aws.subscribe_to_invocations(self._on_invocation)

    @contextlib.contextmanager
    def run(self) -> Iterator[None]:
        """Sample the status and the faults in the background."""
        with (
            _repeat(self.sample_status, _STATUS_INTERVAL_SECONDS),
            _repeat(self.sample_faults, _FAULT_INTERVAL_SECONDS),
        ):
            yield

    def has_open_down(self) -> bool:
        """Return True if a DOWN has opened and is not resolved."""
        return bool(self.alerts) and self.alerts[-1].change != "resolved"

    def sample_status(self) -> None:
        """Request the status, and record it unless the request fails."""
        asked_at = time.monotonic()
        if self._cluster.has_arbiter and (state := self._cluster.read_status().get("state")):
            self.statuses.append(StatusSample(asked_at, time.monotonic(), state))

    def sample_faults(self) -> None:
        """Record whether the injected faults keep the arbiter from observing the cluster."""
        cluster, now = self._cluster, time.monotonic()
        powered = set(cluster.machines.powered_nodes)
        connected = powered - cluster.machines.nodes_without_aws
        is_unreachable = (
            any(map(cluster.aws.faults.affects, ("dynamodb", "events", "lambda")))
            or cluster.world.holder() in powered - connected
            or bool(powered and not connected)
        )
        self._unreachable.append((now, is_unreachable))
        self._without_arbiter.append((now, not cluster.has_arbiter))
        self._without_aws.append((now, connected != powered or cluster.aws.faults.affects("ec2")))
        self._unmonitored.append((now, not any(map(self._can_observe_service, connected))))

    def build_record(self) -> AlertRecord:
        """Return everything that was observed until now."""
        cluster, since, now = self._cluster, self._started_at, time.monotonic()
        search = cluster.pacemaker.search_logs
        power_losses = {
            node: cluster.machines.node(node).power_off_times for node in cluster.machines.nodes
        }
        power_off_times = [at for times in power_losses.values() for at in times]
        reports_due = [at + Limit.HEARTBEAT.seconds for at in power_off_times]
        failed_starts = tuple(map(parse_log_time, search(_FAILED_START)))
        aws_losses = [start for start, _ in _find_intervals(self._without_aws)]
        agent_losses = [start for start, _ in _find_intervals(self._unmonitored)]
        failed_monitors = tuple(map(parse_log_time, search(_FAILED_MONITOR)))
        recovery_lines = search(f"{_RECOVERY_BEGINS}|{_RECOVERY_ENDS}")
        return AlertRecord(
            started_at=since,
            ended_at=now,
            gaps=find_gaps(cluster.client.list_attempts(since), since, now),
            statuses=tuple(self.statuses),
            alerts=tuple(self.alerts),
            detections=(*reports_due, *failed_monitors),
            failed_monitors=failed_monitors,
            failed_starts=failed_starts,
            node_losses=tuple(map(parse_log_time, search(_LOST_NODE))),
            recoveries=parse_recoveries(recovery_lines, power_losses),
            switchovers=tuple(self._switchovers.values()),
            aborts=(
                *self._cancellations,
                *aws_losses,
                *agent_losses,
                *power_off_times,
                *failed_starts,
            ),
            deliberate_stops=(*cluster.disabled_periods, *_find_intervals(self._without_arbiter)),
            unreachable=(*cluster.excused_periods, *_find_intervals(self._unreachable)),
            unmonitored=tuple(_find_intervals(self._unmonitored)),
            stalls=self._stalls.list_stalls(since),
        )

    def _can_observe_service(self, node: str) -> bool:
        # Linux truncates the process name pacemaker-controld to 15 characters.
        find_pids = self._cluster.machines.node(node).pids
        return all(any(map(_is_running, find_pids(n))) for n in ("eip-agent", "pacemaker-contr"))

    def _on_event(self, _bus: str, event: dict[str, Any]) -> None:
        if alert := parse_alert(event, time.monotonic()):
            self.alerts.append(alert)

    def _on_invocation(self, invocation: Invocation) -> None:
        if b'"action"' not in invocation.payload:  # Avoid parsing every report.
            return
        request, at = json.loads(invocation.payload), time.monotonic() - invocation.seconds
        if request.get("action") == "cancel":
            self._cancellations.append(at)
        elif request.get("action") == "switchover" and not request.get("dry_run"):
            # The CLI polls for the result by repeating its request.
            self._switchovers.setdefault(request.get("request_id", invocation.request_id), at)


def parse_alert(event: Mapping[str, Any], at: float) -> Alert | None:
    """Return the alert in an EventBridge event, or None unless the event is about a DOWN."""
    event_type, detail = event["detail-type"], event["detail"]
    if event_type not in ("Problem Opened", "Problem Resolved") or detail["kind"] != "down":
        return None
    fields = not detail.get("is_unconfirmed"), detail["message"], detail["details"]
    if event_type == "Problem Resolved":
        return Alert(at, "resolved", *fields)
    return Alert(at, "updated" if detail.get("is_update") else "opened", *fields)


def parse_recoveries(
    lines: Iterable[str], power_losses: Mapping[str, Sequence[float]]
) -> list[Interval]:
    """Return the periods of the operations and the fencing in Pacemaker's log lines.

    An operation lasts until its node logs a result for the same subject, or loses power.
    """
    periods: list[Interval] = []
    pending: dict[tuple[str, str], int] = {}
    for line in lines:
        node, at = line.split()[3], parse_log_time(line)
        if match := re.search(_RECOVERY_BEGINS, line):
            pending[node, match[1] or match[2]] = len(periods)
            periods.append((at, min((end for end in power_losses[node] if end > at), default=inf)))
        elif match := re.search(_RECOVERY_ENDS, line):
            index = pending.pop((node, match[1] or match[2]), None)
            if index is not None:
                periods[index] = periods[index][0], at
    return periods


def _find_intervals(samples: Sequence[tuple[float, bool]]) -> Iterator[Interval]:
    """Yield the periods in which a condition was true, given its samples in time order."""
    start = None
    for at, is_true in (*samples, (inf, False)):
        if is_true and start is None:
            start = at
        elif not is_true and start is not None:
            yield start, at
            start = None


def _is_running(pid: int) -> bool:
    """Return True unless a process is suspended or has exited."""
    try:
        return "State:\tT" not in Path(f"/proc/{pid}/status").read_text()
    except OSError:
        return False


@functools.cache
def _get_stall_detector() -> StallDetector:
    """Return the detector that all recorders share, because its thread never ends."""
    return StallDetector()


@contextlib.contextmanager
def _repeat(action: Callable[[], None], interval_seconds: float) -> Iterator[None]:
    """Call a function periodically in the background, and raise its exception at the end."""
    stopped = threading.Event()

    def run() -> None:
        action()
        while not stopped.wait(interval_seconds):
            action()

    with ThreadPoolExecutor(1) as pool:
        future = pool.submit(run)
        try:
            yield
        finally:
            stopped.set()
        future.result()
