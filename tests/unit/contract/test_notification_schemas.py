"""The notification schemas and their samples. `tests/integration/alerts` checks real events."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import jsonschema
import pytest
from eip_arbiter.arbitration import notifications
from eip_arbiter.arbitration.notifications import (
    ADDRESS_MOVED,
    HEARTBEAT,
    PROBLEM_OPENED,
    PROBLEM_RESOLVED,
    SOURCE,
)
from eip_arbiter.decision.steps import Step
from eip_contract.address import Location, Phase

from tests.support.builders import N2, NOW, address, snapshot

EVENTS = Path(__file__).parents[3] / "events"
SAMPLES = sorted((EVENTS / "notifications").glob("*.json"))

GRANTED = address(
    holder=N2, term=8, phase=Phase.MOVING, changed_at_ms=NOW, rule="active-node-silent"
)
MOVED = Step(GRANTED.with_decision(phase=Phase.SETTLED, changed_at_ms=NOW + 41))


def load_strict_schema(detail_type: str) -> jsonschema.Draft202012Validator:
    """Return a validator for a detail type that also rejects unknown properties.

    A producer must not send unknown properties. The file name is the detail type in lowercase.
    """
    path = EVENTS / f"{detail_type.lower().replace(' ', '-')}.schema.json"
    return jsonschema.Draft202012Validator(
        json.loads(path.read_text()) | {"additionalProperties": False}
    )


def test_each_notification_type_has_one_sample_and_one_schema() -> None:
    detail_types = [ADDRESS_MOVED, HEARTBEAT, PROBLEM_OPENED, PROBLEM_RESOLVED]
    assert [json.loads(path.read_text())["detail-type"] for path in SAMPLES] == detail_types
    schemas = {path.name for path in EVENTS.glob("*.schema.json")} - {"node-report.schema.json"}
    assert len(schemas) == len(detail_types)


@pytest.mark.parametrize("path", SAMPLES, ids=lambda path: path.stem)
def test_sample_is_valid_and_each_of_its_properties_is_required(path: Path) -> None:
    event: dict[str, Any] = json.loads(path.read_text())
    assert event["source"] == SOURCE
    schema, detail = load_strict_schema(event["detail-type"]), event["detail"]
    schema.validate(detail)
    for name in detail.keys() - {"summary", "steps", "timeline"}:  # Not every move has a record.
        incomplete = {key: value for key, value in detail.items() if key != name}
        assert not schema.is_valid(incomplete), name


def test_move_notification_includes_both_nodes_and_the_duration() -> None:
    moved = notifications.build_move_notification(snapshot(at=GRANTED), MOVED).detail
    assert (moved["from"]["node"], moved["active_node"]["node"]) == ("n1", "n2")
    assert (moved["term"], moved["rule"], moved["duration_ms"]) == (8, "active-node-silent", 41)


def test_move_from_outside_the_cluster_has_no_source_node() -> None:
    state = snapshot(at=GRANTED.with_observed(location=Location("eni-99999999999999999")))
    foreign = notifications.build_move_notification(state, MOVED)
    assert foreign.detail["from"] is None
