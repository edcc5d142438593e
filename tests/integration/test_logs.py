"""Tests of the log as Lambda and CloudWatch read it: timestamps, levels and query results."""

from __future__ import annotations

import datetime as dt
import re
from dataclasses import replace
from typing import Any

import pytest
from eip_contract.report import ResourceReport, ResourceState

from tests import ROOT
from tests.support.cluster_driver import Cluster
from tests.support.invocations import lines
from tools.lab.emulator.cloud import AwsEmulator

STOPPED = ResourceReport(ResourceState.STOPPED, 0)
RFC_3339 = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)")
_CONDITION = re.compile(
    r"ispresent\((?P<present>\w+)\)|(?P<one>[\w.]+) = (?P<value>'\w+'|\"\w+\")"
    r"|(?P<field>[\w.]+) in \[(?P<values>[^]]+)\]"
)
TIMED_OUT = {
    "time": "2026-11-29T06:00:09.012Z",
    "type": "platform.report",
    "record": {"requestId": "1", "status": "timeout", "metrics": {"durationMs": 9000}},
}
"""The JSON record that Lambda logs at level WARN when an invocation times out."""
KILLED = {**TIMED_OUT, "record": {**TIMED_OUT["record"], "status": "error"}}  # type: ignore[dict-item]
SUCCEEDED = {**TIMED_OUT, "record": {**TIMED_OUT["record"], "status": "success"}}  # type: ignore[dict-item]


def _get_field(line: dict[str, Any], field: str) -> Any:
    value: Any = line
    for key in field.split("."):
        value = value.get(key) if isinstance(value, dict) else None
    return value


def matches_query(query: str, line: dict[str, Any]) -> bool:
    """Return True if a log line matches a query's filter, whose conditions are joined by `or`."""
    (expression,) = re.findall(r"filter ([^|]+)", query)
    conditions = [_CONDITION.fullmatch(part.strip()) for part in expression.split(" or ")]
    assert all(conditions), f"unsupported filter: {expression}"
    return any(_matches_condition(condition, line) for condition in conditions if condition)


def _matches_condition(condition: re.Match[str], line: dict[str, Any]) -> bool:
    if condition["present"]:
        return _get_field(line, condition["present"]) is not None
    if condition["one"]:
        return bool(_get_field(line, condition["one"]) == condition["value"].strip("'\""))
    return _get_field(line, condition["field"]) in re.findall(r"\w+", condition["values"])


def queries() -> dict[str, str]:
    """Return the log queries of the dashboard and of the runbook."""
    (dashboard,) = re.findall(r'"query": "(.+?)"}}', (ROOT / "template.yaml").read_text())
    text = (ROOT / "docs/runbook.md").read_text()
    (runbook,) = re.findall(r"```\n(filter .+?)```", text, re.DOTALL)
    return {"dashboard": dashboard, "runbook": runbook}


@pytest.mark.slow
def test_lines_have_rfc_3339_timestamps_and_the_dashboard_shows_decisions_and_failures(
    aws: AwsEmulator, cluster: Cluster
) -> None:
    """Lambda honors a line's level only if the line has an RFC 3339 timestamp."""
    cluster.settle_on_n1()
    aws.faults.set("throttle", principal="Arbitration", operation="AssociateAddress")
    cluster.send(cluster.report("n1", resources={"eip": STOPPED}))
    claim = cluster.claims("n2", lost=())
    older = replace(claim, incarnation=0)
    log_lines = [*lines(cluster.send(claim)), *lines(cluster.send(older))]
    shown = {"INFO": True, "WARNING": False, "ERROR": True}
    assert {line["level"] for line in log_lines} == set(shown)
    for line in log_lines:
        assert RFC_3339.fullmatch(line["timestamp"])
        at = dt.datetime.fromisoformat(line["timestamp"])
        assert abs((dt.datetime.now(dt.UTC) - at).total_seconds()) < 60
        assert matches_query(queries()["dashboard"], line) == shown[line["level"]]


@pytest.mark.parametrize("query_name", ["dashboard", "runbook"])
def test_query_finds_timeouts_and_crashes_although_they_have_no_level(query_name: str) -> None:
    query = queries()[query_name]
    assert matches_query(query, TIMED_OUT)
    assert matches_query(query, KILLED)
    assert not matches_query(query, SUCCEEDED)


def test_each_function_logs_its_own_request_id_and_the_location_of_the_caller(
    aws: AwsEmulator, cluster: Cluster
) -> None:
    cluster.settle_on_n1()
    cluster.send(cluster.report("n1", resources={"eip": STOPPED}))
    claim = cluster.claims("n2", lost=())
    moved = cluster.send(claim)
    # Each function runs twice, so that a request ID left over from an earlier invocation shows.
    expected = [
        (moved, "Address granted", "arbitration/arbiter.py"),
        (moved, "Move confirmed", "arbitration/arbiter.py"),
        (cluster.send(replace(claim, incarnation=0)), "Report rejected", "arbitration/handler.py"),
    ]
    aws.faults.set("error", principal="ReadOnlyApi", service="dynamodb")
    aws.faults.set("error", principal="Reconciler", service="ec2")
    for _ in range(2):
        expected += [
            (aws.invoke("Api", {}), "Request refused", "api/handler.py"),
            (
                aws.invoke("ReadOnlyApi", {"widgetContext": {}}),
                "Table read failed",
                "dashboard/pages.py",
            ),
            (aws.invoke("Reconciler", {}), "Tag scan failed", "reconciler/tags.py"),
        ]

    for invocation, message, module in expected:
        logged = lines(invocation)
        assert {line["function_request_id"] for line in logged} == {invocation.request_id}
        (line,) = [line for line in logged if line["message"] == message]
        function, number = line["location"].split(":")
        source = (ROOT / "layers/core/python/eip_arbiter" / module).read_text().splitlines()
        assert "telemetry." in source[int(number) - 1]
        assert any(f"def {function}(" in text for text in source)

    (granted,) = [line for line in lines(moved) if line["message"] == "Address granted"]
    fields = ("cluster", "resource", "address", "active_node", "term", "rule", "step")
    values = [granted[name] for name in fields]
    assert values == [cluster.id, "eip", cluster.public_ip, "n2", 2, "resource-stopped", "grant"]
    assert "n2" in granted["details"]


@pytest.mark.slow
@pytest.mark.parametrize("query_name", ["dashboard", "runbook"])
def test_query_finds_an_uncaught_exception_although_it_has_no_level(cluster, query_name):
    """Lambda was recorded to log one without the field `level`, and to report a success."""
    cluster.settle_on_n1()
    cluster.aws.faults.set("error", principal="Arbitration", code="AccessDenied", status=400)
    invocation = cluster.send(cluster.runs("n1"))
    (entry,) = (line.data for line in invocation.logs if "errorType" in (line.data or {}))
    assert entry["errorType"] == "StoreError"
    assert matches_query(queries()[query_name], {**entry, "level": None})
