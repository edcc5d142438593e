"""Observes Corosync's quorum and the fake services on a cluster with the quorum device."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from math import inf

from tools.lab.faults.base import Lab
from tools.lab.quorum_device import CLONE, DB, read_service_history
from tools.lab.random_faults.analysis import Transition, find_intervals
from tools.lab.random_faults.pacemaker_log import TIMESTAMP_PATTERN, parse_timestamp
from tools.lab.random_faults.record import InjectedFault, QuorumRecord, Span

_COROSYNC_LOG = "var/log/corosync/corosync.log"
# Matches a quorum change, a membership change, and Corosync's startup and shutdown.
_COROSYNC_EVENT = re.compile(
    TIMESTAMP_PATTERN + r" .*(?:within the (?P<component>\S+) component"
    r"|\[QUORUM\] (?:Members|(?P<sync>Sync) members)\[(?P<members>\d)\]"
    r"|Corosync Cluster Engine|Unloading all Corosync)",
    re.MULTILINE,
)


def find_quorum_problem(lab: Lab, live_nodes: Sequence[str], holder: str) -> str:
    """Return a message if a fake service is misplaced or a node lacks the quorum device's vote."""
    for service, expected in ((DB, {holder}), (CLONE, set(live_nodes))):
        running = read_service_history(lab.cluster, service).running
        if running != expected:
            return f"{service} runs on {sorted(running)}"
    for node in live_nodes:
        output = lab.cluster.run(node, ["corosync-quorumtool", "-s"], check=False).stdout
        if output.count(" A,V,") != len(live_nodes):  # The flags mean "alive" and "voting".
            return f"{node} reports that the quorum device is not voting for all nodes"
    return ""


def read_quorum_record(lab: Lab, since: float, faults: Sequence[InjectedFault]) -> QuorumRecord:
    """Read the logs of the fake database and of Corosync for the run that started at `since`."""
    database = read_service_history(lab.cluster, DB)
    database_active: list[Span] = []
    quorate_alone: list[Span] = []
    quorate_or_waiting: list[Span] = []
    for name in lab.cluster.nodes:
        node = lab.cluster.node(name)
        power_losses = [(at, False) for at in node.power_off_times]
        starts = [(at, True) for at, host in database.starts if host == name]
        stops = [(at, False) for at, host in database.stops if host == name]
        database_active += _build_spans(name, [*starts, *stops, *power_losses], since)
        # Corosync can still log an event while the injector is running.
        kills = [
            (f.effective_at, False) for f in faults if f.name == "kill_corosync" and f.affects(name)
        ]
        log = (node.disk / _COROSYNC_LOG).read_text(errors="replace")
        for spans, include_wait in ((quorate_alone, False), (quorate_or_waiting, True)):
            logged = parse_quorate_alone(log, include_wait=include_wait)
            spans.extend(_build_spans(name, [*logged, *kills, *power_losses], since))
    return QuorumRecord(
        lab.no_quorum_policy,
        tuple(database_active),
        tuple(quorate_alone),
        tuple(quorate_or_waiting),
    )


def parse_quorate_alone(log: str, *, include_wait: bool = False) -> Iterator[Transition]:
    """Yield whether a node had quorum without its peer, after each event in its Corosync log.

    Corosync logs a quorum change before the membership that the change applies to. It logs each
    membership both before and after it waits for the device. With `include_wait`, the membership
    counts from the first of these entries.
    """
    is_quorate, at = False, -inf
    for event in _COROSYNC_EVENT.finditer(log):
        if not event["members"]:
            is_quorate = event["component"] == "primary"
        if not event["component"] and (include_wait or not event["sync"]):
            # The conversion is not exact, and must not reorder the events of one millisecond.
            at = max(at, parse_timestamp(event["at"]))
            yield at, is_quorate and event["members"] == "1"


def _build_spans(node: str, transitions: Iterable[Transition], since: float) -> list[Span]:
    intervals = find_intervals(sorted(transitions, key=lambda transition: transition[0]))
    return [Span(node, start, end) for start, end in intervals if end >= since]
