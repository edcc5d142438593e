"""What people look at: the dashboard, its metrics, the logs."""

from __future__ import annotations

import json
import re
import time
from datetime import UTC, datetime, timedelta
from typing import Any

from tools.acceptance import judge
from tools.acceptance.rows import Row
from tools.acceptance.run import CLUSTER, Run
from tools.acceptance.waiting import AcceptanceError


def widget(run: Run) -> list[Row]:
    """The page, as CloudWatch asks for it."""
    context = {
        "dashboardName": run.names.control,
        "accountId": run.names.account,
        "theme": "light",
        "width": 900,
        "height": 600,
    }
    html = run.invoke("Dashboard", {"cluster": CLUSTER, "widgetContext": context})
    row = judge.page(html, list(run.instances()))
    if row.verdict != "as expected":
        run.need("doctor")  # the nodes may never have reported
    return [row]


def search(run: Run) -> list[Row]:
    """The dashboard's own expressions, with the moves of this run."""
    cloudwatch = run.account.client("cloudwatch")
    name = run.stacks.resources(run.names.control)["CloudWatchDashboard"]
    body = json.loads(cloudwatch.get_dashboard(DashboardName=name)["DashboardBody"])
    expressions = _expressions(body)
    if not expressions:
        raise AcceptanceError("the dashboard has no SEARCH expression")
    deadline = time.monotonic() + run.pace.metric
    while True:
        now = datetime.now(UTC)
        answer: Any = cloudwatch.get_metric_data(
            MetricDataQueries=[
                {"Id": f"q{n}", "Label": label, "Expression": text}
                for n, (label, text) in enumerate(expressions.items())
            ],
            StartTime=now - timedelta(hours=2),
            EndTime=now + timedelta(minutes=2),
        )
        found = dict.fromkeys(expressions, 0.0)
        labels = list(expressions)
        for result in answer["MetricDataResults"]:
            # One result for each metric that an expression finds, by the expression's id.
            found[labels[int(result["Id"][1:])]] += sum(result["Values"])
        messages = [m["Value"] for m in answer.get("Messages", [])]
        if found.get("moves", 0) > 0 or messages or time.monotonic() > deadline:
            return [judge.search(found, messages)]
        run.sleep(run.pace.poll)


def event_latency(run: Run) -> list[Row]:
    """EventBridge's own times from PutEvents to the invocation, of all reports of this run."""
    bus, rule = run.stacks.resources(run.names.control)["ArbitrationNodeReport"].split("|")
    metric = {
        "Namespace": "AWS/Events",
        "MetricName": "IngestionToInvocationStartLatency",
        "Dimensions": [{"Name": "EventBusName", "Value": bus}, {"Name": "RuleName", "Value": rule}],
    }
    now, period = datetime.now(UTC), 3 * 3600
    found = run.account.client("cloudwatch").get_metric_data(
        MetricDataQueries=[
            {"Id": name, "MetricStat": {"Metric": metric, "Period": period, "Stat": stat}}
            for name, stat in {"median": "p50", "p99": "p99", "most": "Maximum"}.items()
        ],
        StartTime=now - timedelta(seconds=period - 300),
        EndTime=now,
    )["MetricDataResults"]
    figures = {one["Id"]: max(one["Values"]) / 1000 for one in found if one["Values"]}
    if "median" not in figures:
        run.need("doctor")
        raise AcceptanceError("CloudWatch has no IngestionToInvocationStartLatency of the rule")
    measured = ", ".join(f"{name} {seconds:.3f} s" for name, seconds in figures.items())
    return [Row("event_latency", measured, judge.good(figures["median"] < 1), figures)]


def _expressions(body: Any) -> dict[str, str]:
    """The SEARCH expressions of a dashboard's graphs, by their labels."""
    return {
        line[0]["label"]: line[0]["expression"]
        for widget in body["widgets"]
        for line in widget["properties"].get("metrics", [])
        if isinstance(line[0], dict) and "SEARCH" in line[0].get("expression", "")
    }


def logs(run: Run) -> list[Row]:
    """A decision of this run, by what the dashboard's query asks for."""
    group = run.stacks.resources(run.names.control)["ArbitrationLogs"]
    client = run.account.client("logs")
    deadline = time.monotonic() + (run.pace.metric if run.has("doctor") else 0)
    while True:
        pages = client.get_paginator("filter_log_events").paginate(
            logGroupName=group, filterPattern='{ ($.level = "INFO") && ($.rule = "R*") }'
        )
        # A page may be empty although a later one is not.
        found: Any = next((page["events"] for page in pages if page["events"]), [])
        if found:
            line = json.loads(found[0]["message"])
            stamp = str(line.get("timestamp", ""))
            dated = re.match(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d", stamp) is not None
            measured = f"{line['rule']} at level {line['level']}, timestamp {stamp or 'missing'}"
            return [Row("logs", measured, judge.good(dated))]
        if time.monotonic() > deadline:
            run.need("doctor")
            return [Row("logs", "no line with level INFO and a rule", "otherwise")]
        run.sleep(run.pace.poll)
