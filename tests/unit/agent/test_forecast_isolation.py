"""Tests who reads the forecast. It is in the shared state, so no import contract can show that."""

from __future__ import annotations

import ast

from tests import ROOT

PACKAGE = ROOT / "node_agent/src/eip_agent"


def test_forecast_is_read_only_for_display_and_for_failover_requests() -> None:
    readers = {
        f"{path.stem}.{function.name}"
        for path in PACKAGE.rglob("*.py")
        if path.parent.name != "forecast"
        for function in ast.walk(ast.parse(path.read_text()))
        if isinstance(function, ast.FunctionDef)
        for node in ast.walk(function)
        if getattr(node, "attr", "") in ("forecast", "get_placement")
        or getattr(node, "id", "") == "get_placement"
    }

    assert readers == {
        "failover_requests._begin",
        "failover_requests._find_scheduler_blocker",
        "report_rules.describe_resource",
        "report_rules.get_placement",
    }
