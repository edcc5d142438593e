"""Collects the evidence for a run from the AWS emulator and from the nodes' logs."""

from __future__ import annotations

import dataclasses
import threading
import time
from collections.abc import Iterable
from datetime import datetime
from typing import Any

from tools.lab import reports
from tools.lab.deployment import CLUSTER_ID
from tools.lab.emulator.journal import Move as JournalMove
from tools.lab.emulator.runtime import Invocation
from tools.lab.faults.base import Lab
from tools.lab.random_faults.analysis import find_intervals
from tools.lab.random_faults.pacemaker_log import PacemakerLogs
from tools.lab.random_faults.record import HistoryEntry, Interval, Move, RunRecord
from tools.lab.random_faults.stalls import StallDetector

_MAX_HISTORY_ENTRIES = 100
_PACEMAKER_LOG = "var/log/pacemaker/pacemaker.log"


class Recorder:
    """Observes one lab across all runs. The emulator's threads call the `_on_*` methods."""

    def __init__(self, lab: Lab) -> None:
        self._lab = lab
        self._lock = threading.Lock()
        self._reports: list[tuple[float, str]] = []
        self._last_report: dict[str, str] = {}
        self._function_errors: list[tuple[float, str]] = []
        self._initial_dead_letters = 0
        files = {name: lab.cluster.node(name).disk / _PACEMAKER_LOG for name in lab.cluster.nodes}
        self._logs = {resource: PacemakerLogs(files) for resource in lab.world.resources}
        self._stall_detector = StallDetector()
        reports.listen(lab.aws, self._on_report)
        lab.aws.subscribe_to_invocations(self._on_invocation)

    def reset(self) -> None:
        """Discard everything that was recorded before the current run."""
        self._initial_dead_letters = self._count_dead_letters()
        for resource, logs in self._logs.items():
            logs.read_new_operations(resource)
        with self._lock:
            self._reports.clear()
            self._function_errors.clear()

    def add_ip_evidence(self, record: RunRecord) -> RunRecord:
        """Return a copy of the record with the evidence that the checks need for every IP."""
        world, resource, since = self._lab.world, record.resource, record.started_at
        moves = world.moves(resource)
        mismatches: list[Interval] = []
        if resource in world.overlays:
            moves, mismatches = find_completed_moves(moves), find_route_mismatches(moves)
        return dataclasses.replace(
            record,
            moves=tuple(self._convert_move(move) for move in moves if move.at >= since),
            route_mismatches=tuple((start, end) for start, end in mismatches if end >= since),
            operations=tuple(self._logs[resource].read_new_operations(resource)),
            history=tuple(entry for entry in self._read_history(resource) if entry.at >= since),
            offline_periods=world.auto_ips.offline_periods(since),
            stalls=self._stall_detector.list_stalls(since),
        )

    def add_cluster_evidence(self, record: RunRecord) -> RunRecord:
        """Return a copy of the record with the evidence that is checked once per cluster."""
        with self._lock:
            received, errors = tuple(self._reports), tuple(self._function_errors)
        calls = self._lab.aws.journal.calls(since=record.started_at)
        dead_letters = self._count_dead_letters() - self._initial_dead_letters
        return dataclasses.replace(
            record,
            reports=received,
            function_errors=errors,
            calls=frozenset((call.principal, f"{call.service}:{call.operation}") for call in calls),
            final=dataclasses.replace(record.final, dead_letters=dead_letters),
        )

    def _read_history(self, resource: str) -> list[HistoryEntry]:
        """Return the arbiter's history of an IP, oldest first."""
        request = {"action": "history", "cluster": CLUSTER_ID, "limit": _MAX_HISTORY_ENTRIES}
        entries = reversed(self._lab.aws.invoke("Api", request).result["entries"])
        return [_parse_entry(entry) for entry in entries if entry["resource"] in (resource, "*")]

    def _count_dead_letters(self) -> int:
        response = self._lab.aws.client("sqs", "lab").get_queue_attributes(
            QueueUrl=self._lab.aws.stack.resources["DeadLetters"].ref,
            AttributeNames=["ApproximateNumberOfMessages"],
        )
        return int(response["Attributes"]["ApproximateNumberOfMessages"])

    def _convert_move(self, move: JournalMove) -> Move:
        names = {node.instance_id: node.name for node in self._lab.world.nodes.values()}
        source = names.get(move.from_instance, move.from_instance)
        target = names.get(move.to_instance, move.to_instance)
        return Move(move.at, move.operation, move.principal, source, target)

    def _on_report(self, report: dict[str, Any]) -> None:
        node, summary = report["node_name"], _summarize_report(report)
        with self._lock:
            if self._last_report.get(node) != summary:
                self._last_report[node] = summary
                self._reports.append((time.monotonic(), f"{node}: {summary}"))

    def _on_invocation(self, invocation: Invocation) -> None:
        if invocation.error is not None:
            message = f"{invocation.function}: {invocation.error}"
            with self._lock:
                self._function_errors.append((time.monotonic(), message))


def find_completed_moves(moves: Iterable[JournalMove]) -> list[JournalMove]:
    """Return the moves of an overlay IP without the intermediate states.

    While the routes point to different nodes, the journal shows the IP on no network interface.
    """
    completed = []
    interface_id = instance_id = ""
    for move in moves:
        if move.to_interface:
            completed.append(
                dataclasses.replace(move, from_interface=interface_id, from_instance=instance_id)
            )
            interface_id, instance_id = move.to_interface, move.to_instance
    return completed


def find_route_mismatches(moves: Iterable[JournalMove]) -> list[Interval]:
    """Return the intervals in which the routes of an overlay IP pointed to different nodes."""
    return list(find_intervals((move.at, not move.to_interface) for move in moves))


def _summarize_report(report: dict[str, Any]) -> str:
    parts = [f"Pacemaker {report['pacemaker']['state']}"]
    parts += sorted(f"{name} {status['state']}" for name, status in report["resources"].items())
    parts += sorted(f"suspects {suspect['node_name']}" for suspect in report["suspects"])
    parts += sorted(f"waits for {name}" for name in report["awaiting"])
    return ", ".join(parts)


def _parse_entry(entry: dict[str, Any]) -> HistoryEntry:
    at = time.monotonic() - (time.time() - datetime.fromisoformat(entry["at"]).timestamp())
    term, node = int(entry["term"]), entry["facts"].get("node", "")
    return HistoryEntry(at, entry["kind"], term, entry["rule"], entry["message"], node)
