"""Listens to a lab while rounds are played, and gives what was there since a round began."""

from __future__ import annotations

import dataclasses
import json
import threading
import time
from collections.abc import Iterable, Sequence
from datetime import datetime
from math import inf
from typing import Any

from tools.lab import reports
from tools.lab.deployment import CLUSTER_ID
from tools.lab.emulator.journal import Move as Entry
from tools.lab.emulator.runtime import Invocation
from tools.lab.faults.base import Lab
from tools.lab.random_faults.pacemaker_log import PacemakerLogs
from tools.lab.random_faults.record import Heard, Line, Move, Operation
from tools.lab.random_faults.stalls import Stalls

_MOST_LINES = 100
_LOG = "var/log/pacemaker/pacemaker.log"


class Recorder:
    """What a lab's AWS and nodes say, kept from the moment that this is made."""

    def __init__(self, lab: Lab) -> None:
        self._lab = lab
        self._names = {node.instance_id: node.name for node in lab.world.nodes.values()}
        self._lock = threading.Lock()
        self._heard: list[Heard] = []
        self._last: dict[str, str] = {}
        self._errors: list[tuple[float, str]] = []
        cluster = lab.cluster
        files = {name: cluster.node(name).disk / _LOG for name in cluster.nodes}
        self._logs = {resource: PacemakerLogs(files) for resource in lab.world.resources}
        self.stalls = Stalls()
        reports.listen(lab.aws, self._on_report)
        lab.aws.subscribe_to_invocations(self._on_invocation)

    def forget(self) -> None:
        """Drops all that was recorded so far: a round begins."""
        for resource, logs in self._logs.items():
            logs.read_new_operations(resource)
        with self._lock:
            self._heard.clear()
            self._errors.clear()

    def operations(self, resource: str) -> tuple[Operation, ...]:
        """What Pacemaker did with a resource since the last look."""
        return tuple(self._logs[resource].read_new_operations(resource))

    def heard(self) -> tuple[Heard, ...]:
        """The news in the reports that reached AWS."""
        with self._lock:
            return tuple(self._heard)

    def function_errors(self) -> tuple[tuple[float, str], ...]:
        """When invocations failed, and how."""
        with self._lock:
            return tuple(self._errors)

    def moves(self, resource: str, since: float) -> tuple[Move, ...]:
        """What EC2's journal says of an address; an overlay address moves as a whole."""
        entries = self._lab.world.moves(resource)
        if resource in self._lab.world.overlays:
            entries = as_a_whole(entries)
        return tuple(self._move(entry) for entry in entries if entry.at >= since)

    def torn(self, resource: str, since: float) -> tuple[tuple[float, float], ...]:
        """When the route tables of an overlay address differed."""
        if resource not in self._lab.world.overlays:
            return ()
        found = apart(self._lab.world.moves(resource))
        return tuple((begin, end) for begin, end in found if end >= since)

    def calls(self, since: float) -> frozenset[tuple[str, str]]:
        """Who called what."""
        calls = self._lab.aws.journal.calls(since=since)
        return frozenset((call.principal, f"{call.service}:{call.operation}") for call in calls)

    def lines(self, resource: str, since: float) -> tuple[Line, ...]:
        """The arbiter's history of an address, oldest first."""
        payload = {"action": "history", "cluster": CLUSTER_ID, "limit": _MOST_LINES}
        answer = self._lab.aws.invoke("Api", payload).result
        lines = [_line(line) for line in answer["entries"] if line["resource"] in (resource, "*")]
        return tuple(line for line in reversed(lines) if line.at >= since)

    def export(self) -> str:
        """The whole history with its evidence: the JSON of a query of the table."""
        items: list[Any] = []
        query = {
            "TableName": self._lab.aws.stack.resources["Table"].ref,
            "KeyConditionExpression": "pk = :pk AND begins_with(sk, :history)",
            "ExpressionAttributeValues": {
                ":pk": {"S": f"cluster#{CLUSTER_ID}"},
                ":history": {"S": "history#"},
            },
        }
        for page in (
            self._lab.aws.client("dynamodb", "lab").get_paginator("query").paginate(**query)
        ):
            items += page["Items"]
        return json.dumps({"Items": items})

    def dead_letters(self) -> int:
        """How many messages lie in the queue of what nobody could handle."""
        url = self._lab.aws.stack.resources["DeadLetters"].ref
        answer = self._lab.aws.client("sqs", "lab").get_queue_attributes(
            QueueUrl=url, AttributeNames=["ApproximateNumberOfMessages"]
        )
        return int(answer["Attributes"]["ApproximateNumberOfMessages"])

    def _move(self, entry: Entry) -> Move:
        return Move(
            at=entry.at,
            operation=entry.operation,
            principal=entry.principal,
            source=self._names.get(entry.from_instance, entry.from_instance),
            target=self._names.get(entry.to_instance, entry.to_instance),
        )

    def _on_report(self, detail: dict[str, Any]) -> None:
        node = str(detail["node_name"])
        text = _news(detail)
        with self._lock:
            if self._last.get(node) != text:
                self._last[node] = text
                self._heard.append(Heard(time.monotonic(), node, text))

    def _on_invocation(self, invocation: Invocation) -> None:
        if invocation.error is not None:
            with self._lock:
                self._errors.append(
                    (time.monotonic(), f"{invocation.function}: {invocation.error}")
                )


def as_a_whole(entries: Iterable[Entry]) -> list[Entry]:
    """The arrivals of an overlay address, each from where all of its tables led before."""
    found: list[Entry] = []
    interface_id = instance_id = ""
    for entry in entries:
        if entry.to_interface:
            found.append(
                dataclasses.replace(entry, from_interface=interface_id, from_instance=instance_id)
            )
            interface_id, instance_id = entry.to_interface, entry.to_instance
    return found


def apart(entries: Iterable[Entry]) -> list[tuple[float, float]]:
    """From when to when its tables differed, which may go on."""
    found: list[tuple[float, float]] = []
    for entry in entries:
        if not entry.to_interface:
            found.append((entry.at, inf))
        elif found and found[-1][1] == inf:
            found[-1] = (found[-1][0], entry.at)
    return found


def _news(detail: dict[str, Any]) -> str:
    """What of a report is worth a line of the timeline."""
    words = [f"Pacemaker {detail['pacemaker']['state']}"]
    words += [f"{name} {r['state']}" for name, r in sorted(detail["resources"].items())]
    words += _list("suspects", [suspect["node_name"] for suspect in detail["suspects"]])
    words += _list("awaits", detail["awaiting"])
    return ", ".join(words)


def _list(title: str, names: Sequence[str]) -> list[str]:
    return [f"{title} {' '.join(sorted(names))}"] if names else []


def _line(line: dict[str, Any]) -> Line:
    wall = datetime.fromisoformat(line["at"]).timestamp()
    at = time.monotonic() - (time.time() - wall)
    node = line["facts"].get("node", "")
    return Line(at, line["kind"], int(line["term"]), line["rule"], line["message"], node)
