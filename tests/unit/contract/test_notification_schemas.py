"""The notification schemas and their samples. `tests/integration/alerts` checks real events."""

from __future__ import annotations

import json
from dataclasses import replace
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
from eip_arbiter.decision.models import Phase
from support.builders import N2, NOW, address, snapshot

EVENTS = Path(__file__).parents[3] / "events"
SAMPLES = sorted((EVENTS / "notifications").glob("*.json"))

GRANTED = address(holder=N2, term=8, phase=Phase.MOVING, changed_at_ms=NOW, rule="R070")
MOVED = snapshot(at=replace(GRANTED, phase=Phase.SETTLED, changed_at_ms=NOW + 41))


def schema_of(kind: str) -> jsonschema.Draft202012Validator:
    """The schema of a detail-type, as strict as a writer has to be: no property beside the known.

    Its file has the detail-type's name in small letters.
    """
    path = EVENTS / f"{kind.lower().replace(' ', '-')}.schema.json"
    return jsonschema.Draft202012Validator(
        json.loads(path.read_text()) | {"additionalProperties": False}
    )


def test_there_is_one_sample_and_one_schema_of_each_kind() -> None:
    kinds = [ADDRESS_MOVED, HEARTBEAT, PROBLEM_OPENED, PROBLEM_RESOLVED]
    assert [json.loads(path.read_text())["detail-type"] for path in SAMPLES] == kinds
    schemas = {path.name for path in EVENTS.glob("*.schema.json")} - {"node-report.schema.json"}
    assert len(schemas) == len(kinds)


@pytest.mark.parametrize("path", SAMPLES, ids=lambda path: path.stem)
def test_a_sample_holds_and_each_of_its_properties_is_needed(path: Path) -> None:
    event: dict[str, Any] = json.loads(path.read_text())
    assert event["source"] == SOURCE
    schema, detail = schema_of(event["detail-type"]), event["detail"]
    schema.validate(detail)
    for name in detail:
        rest = {key: value for key, value in detail.items() if key != name}
        assert not schema.is_valid(rest), name


def test_a_move_says_from_where_to_where_and_how_long_it_took() -> None:
    moved = notifications.build_move_notification(
        MOVED, GRANTED, "eni-00000000000000001", "said"
    ).detail
    assert (moved["from"]["node"], moved["active_node"]["node"]) == ("n1", "n2")
    assert (moved["term"], moved["rule"], moved["duration_ms"]) == (8, "R070", 41)


def test_an_address_that_comes_from_no_node_of_the_cluster_says_so() -> None:
    foreign = notifications.build_move_notification(MOVED, GRANTED, "eni-99999999999999999", "said")
    assert foreign.detail["from"] is None
