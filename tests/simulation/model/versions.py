"""Simulates a newer version of a component by adding fields that the shipped code does not know."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from eip_contract import state as key
from eip_contract.report import NodeReport

from tests.simulation.model.memory_store import read_item
from tests.simulation.product import ClusterState, encode_state_for_nodes

STACK, AGENTS = "stack", "agents"
ADDED = {"new_text": "x", "new_number": 7, "new_flag": True, "new_map": {"list": [1, None]}}


def from_newer_agents(report: NodeReport) -> dict[str, Any]:
    """Return a report as JSON, with unknown fields added on every second node."""
    detail = report.to_detail()
    if int(report.instance_id[-1], 16) % 2:
        return detail
    resources = detail.pop("resources")
    suspects = [_extend_recursively(suspect) for suspect in detail["suspects"]]
    return {
        **_extend_recursively(detail),
        "resources": _extend_records(resources),
        "suspects": suspects,
    }


def from_newer_stack(snapshot: ClusterState) -> key.ClusterStatus:
    """Return the status that a node reads if a newer stack wrote the state."""
    return read_item(newer_item(encode_state_for_nodes(snapshot)))


def newer_item(item: Mapping[str, Any]) -> dict[str, Any]:
    """Add unknown keys to a state item and to each of its nodes, reports and addresses."""
    parts = (key.NODES, key.REPORTS, key.ADDRESSES)
    return {**item, **ADDED, **{part: _extend_records(item[part]) for part in parts}}


def _extend_records(records: Mapping[str, Any]) -> dict[str, Any]:
    return {name: record | ADDED for name, record in records.items()}


def _extend_recursively(value: Any) -> Any:
    """Add unknown fields to a JSON object and to all objects nested in it."""
    if not isinstance(value, dict):
        return value
    return {name: _extend_recursively(inner) for name, inner in value.items()} | ADDED
