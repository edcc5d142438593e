"""The parser for exported histories. It checks only the format, and never interprets messages."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Any

ALL_RESOURCES = "*"
MANUAL_MOVE = "move-ip"
NODE_REMOVED, ADDRESS_ADDED = "node_removed", "added"
"""The two tag changes that affect the model. They take the place of an entry's rule."""

_STOPPING_STATES = ("shutting-down", "stopping", "stopped", "terminated")
_PACEMAKER_RUNNING_STATES = ("online", "standby", "maintenance", "pending")


class HistoryFormatError(ValueError):
    """The input is not a history that can be checked."""


@dataclass(frozen=True)
class Report:
    """A node's latest report, as recorded in the evidence of a history entry.

    Attributes:
        name: The node's name.
        resource_state: The state of the entry's resource on the node.
        pacemaker_state: The state of Pacemaker on the node.
        sequence: The report's (incarnation, seq), or an empty tuple if it was not recorded.
        received_ms: The Unix time of arrival by the arbiter's clock, or 0 if it was not recorded.
        sent_ms: The time of sending, in the same form.
        is_healthy: Whether the node is known to have been healthy.
        is_stopping: Whether EC2 reported the instance as stopping or gone.
    """

    name: str
    resource_state: str
    pacemaker_state: str
    sequence: tuple[int, ...]
    received_ms: int
    sent_ms: int
    is_healthy: bool
    is_stopping: bool

    @property
    def is_running(self) -> bool:
        """True if Pacemaker is readable, and is starting or running the resource."""
        return self.pacemaker_state in _PACEMAKER_RUNNING_STATES and self.resource_state in (
            "started",
            "starting",
        )

    @property
    def may_claim(self) -> bool:
        """True if the report can be a claim. A start can be one even if Pacemaker is unreadable."""
        return self.is_running or (
            self.resource_state == "starting" and self.pacemaker_state == "unknown"
        )

    @property
    def is_release(self) -> bool:
        """True if the report releases the IP regardless of the node's health."""
        return self.pacemaker_state == "offline" or self.resource_state in ("stopped", "failed")


@dataclass(frozen=True)
class Entry:
    """One history entry. The model may choose any value for a node or request that is empty.

    Attributes:
        number: The entry's position in the export, starting at 1.
        at_ms: The Unix time of the entry.
        version: The state item's version after the step, or 0 if it was not exported.
        cluster: The cluster ID.
        resource: The IP's Pacemaker resource, or `ALL_RESOURCES`.
        term: The IP's term after the step.
        kind: "grant" or "update".
        rule: A rule ID, an operator's command or a tag change.
        message: The text for operators.
        node: The node that gets or keeps the IP, is the target of a request, or is removed.
        other_node: The holder before the step or, in a split-brain, the refused claimant.
        request_id: The failover request that was accepted, applied or ended.
        paused_until_ms: The end of the pause that this entry begins, or 0.
        evidence: The reports by instance ID, or None if they were not exported.
    """

    number: int
    at_ms: int
    version: int
    cluster: str
    resource: str
    term: int
    kind: str
    rule: str
    message: str
    node: str
    other_node: str
    request_id: str
    paused_until_ms: int
    evidence: Mapping[str, Report] | None


def parse_history(text: str) -> tuple[Entry, ...]:
    """Return the entries of an export, oldest first.

    Args:
        text: A `history` response, a DynamoDB query result, a JSON list of entries, or JSON Lines.

    Raises:
        HistoryFormatError: The text has none of these formats.
    """
    entries = []
    for number, record in enumerate(_load_records(text), 1):
        try:
            entries.append(_parse_entry(number, record))
        except (AttributeError, KeyError, TypeError, ValueError) as error:
            raise HistoryFormatError(f"Entry {number} is malformed: {error!r}") from None
    if entries and entries[0].at_ms > entries[-1].at_ms:
        entries.reverse()
    return tuple(entries)


def _load_records(text: str) -> list[Mapping[str, Any]]:
    if not text.strip():
        raise HistoryFormatError("The input is empty")
    try:
        document = json.loads(text)
    except ValueError:
        try:
            document = [json.loads(line) for line in text.splitlines() if line.strip()]
        except ValueError as error:
            raise HistoryFormatError(f"The input is neither JSON nor JSON Lines: {error}") from None
    if not isinstance(document, dict):
        return _require_objects(document)
    if "Items" in document:
        return [_decode_item(item) for item in _require_objects(document["Items"])]
    records = _require_objects(document.get("entries", [document]))
    return [{"cluster": document.get("cluster", ""), **record} for record in records]


def _require_objects(records: Any) -> list[Mapping[str, Any]]:
    if not isinstance(records, list) or not all(isinstance(record, dict) for record in records):
        raise HistoryFormatError("The entries must be a list of JSON objects")
    return records


def _decode_item(item: Mapping[str, Any]) -> Mapping[str, Any]:
    """Convert a DynamoDB item, which stores several fields in its keys, to a plain record."""
    record = _strip_type_descriptors(item)
    if "facts" in record:
        record["facts"] = _strip_type_descriptors(record["facts"])
    try:
        _, at_ms, version, resource, term, kind = record["sk"].split("#")
        cluster = record["pk"].partition("#")[2]
        numbers = {"at_ms": int(at_ms), "version": int(version), "term": int(term)}
    except (KeyError, ValueError):
        raise HistoryFormatError(f"{record.get('sk')!r} is not a history key") from None
    return {**record, **numbers, "cluster": cluster, "resource": resource, "kind": kind}


def _strip_type_descriptors(attributes: Mapping[str, Any]) -> dict[str, Any]:
    return {name: next(iter(value.values())) for name, value in attributes.items()}


def _parse_entry(number: int, record: Mapping[str, Any]) -> Entry:
    rule, resource, facts = str(record["rule"]), str(record["resource"]), record["facts"]
    at = record["at"] if "at" in record else record["at_ms"]
    tag_change = facts.get("tag_change")
    node, other_node, request_id = _parse_facts(rule, facts)
    return Entry(
        number=number,
        at_ms=at if isinstance(at, int) else int(1000 * datetime.fromisoformat(at).timestamp()),
        version=int(record.get("version", 0)),
        cluster=str(record.get("cluster", record.get("cluster_id", ""))),
        resource=resource,
        term=int(record["term"]),
        kind=str(record["kind"]),
        rule=tag_change if tag_change in (NODE_REMOVED, ADDRESS_ADDED) else rule,
        message=str(record["message"]).removeprefix(f"{rule}: "),  # The table stores this prefix.
        node=node,
        other_node=other_node,
        request_id=request_id,
        paused_until_ms=int(facts["until_ms"]) if rule == "pause" else 0,
        evidence=_parse_evidence(record.get("evidence"), resource),
    )


def _parse_facts(rule: str, facts: Mapping[str, str]) -> tuple[str, str, str]:
    """Return an entry's `node`, `other_node` and `request_id`."""
    if rule == "remove-node":
        return "", "", ""  # The model has neither this step nor the node that it names.
    if rule in ("R020", "cancel") and "ended_request_id" in facts:
        # A request can only be completed if its target is the holder.
        holder = facts["node"] if facts.get("request_outcome") == "completed" else ""
        return "", holder, facts["ended_request_id"]
    other_node = facts.get("previous_node") or facts.get("claimant", "")
    return facts.get("node", ""), other_node, facts.get("request_id", "")


def _parse_evidence(evidence: Any, resource: str) -> dict[str, Report] | None:
    if isinstance(evidence, str):
        evidence = json.loads(evidence)
    if evidence is None:
        return None
    return {instance: _parse_report(node, resource) for instance, node in evidence.items()}


def _parse_report(node: Mapping[str, Any], resource: str) -> Report:
    received_ms = int(node.get("received_at_ms", 0))
    return Report(
        name=str(node["node"]),
        resource_state=str(node.get("resources", {}).get(resource, "unknown")),
        pacemaker_state=str(node.get("pacemaker", "unknown")),
        sequence=tuple(int(part) for part in str(node.get("report", "")).split(".") if part),
        received_ms=received_ms,
        sent_ms=received_ms - int(node.get("late_ms", 0)),
        is_healthy=bool(node.get("healthy")),
        is_stopping=node.get("ec2") in _STOPPING_STATES,
    )
