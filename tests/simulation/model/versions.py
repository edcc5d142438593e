"""A neighboring version: today's code, with fields that the shipped readers do not know."""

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
    """Return a report's JSON, if every second node has a newer agent."""
    detail = report.to_detail()
    if int(report.instance_id[-1], 16) % 2:
        return detail
    resources = detail.pop("resources")
    suspects = [_with_more(suspect) for suspect in detail["suspects"]]
    return {**_with_more(detail), "resources": _each(resources), "suspects": suspects}


def from_newer_stack(snapshot: ClusterState) -> key.ClusterStatus:
    """What a node reads of the state that a newer stack wrote."""
    return read_item(newer_item(encode_state_for_nodes(snapshot)))


def newer_item(item: Mapping[str, Any]) -> dict[str, Any]:
    """A plain state item with unknown keys, also in each node, report and address."""
    parts = (key.NODES, key.REPORTS, key.ADDRESSES)
    return {**item, **ADDED, **{part: _each(item[part]) for part in parts}}


def _each(records: Mapping[str, Any]) -> dict[str, Any]:
    return {name: record | ADDED for name, record in records.items()}


def _with_more(value: Any) -> Any:
    """Adds to an object, and to the objects in it."""
    if not isinstance(value, dict):
        return value
    return {name: _with_more(inner) for name, inner in value.items()} | ADDED
