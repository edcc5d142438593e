"""Helpers for inspecting the translated template."""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Any

ROOT = Path(__file__).parents[3]
EVENTS, DOCS = ROOT / "events", ROOT / "docs"


def properties(resources: dict[str, Any], logical_id: str) -> dict[str, Any]:
    found: dict[str, Any] = resources[logical_id]["Properties"]
    return found


def rule_for(resources: dict[str, Any], source: str) -> dict[str, Any]:
    """Return the properties of the EventBridge rule whose pattern mentions this source."""
    (rule,) = [
        r["Properties"]
        for r in resources.values()
        if r["Type"] == "AWS::Events::Rule"
        and source in json.dumps(r["Properties"].get("EventPattern", {}).get("source"))
    ]
    assert isinstance(rule, dict)
    return rule


def sample(path: Path) -> Any:
    return json.loads(path.read_text())


SECTIONS = {
    re.sub(r"[^a-z0-9 -]", "", title.lower()).replace(" ", "-")
    for title in re.findall(r"^#+ (.+)$", (DOCS / "runbook.md").read_text(), re.MULTILINE)
}
