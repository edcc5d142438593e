"""Checks of the CloudWatch dashboard, metrics and logs."""

from __future__ import annotations

import json
import re
import time
from datetime import UTC, datetime, timedelta
from typing import Any

from tools.acceptance import evaluation
from tools.acceptance.checks import Result, pass_if
from tools.acceptance.errors import AcceptanceError
from tools.acceptance.run import CLUSTER, Run


def check_dashboard(run: Run) -> list[Result]:
    """Invoke the dashboard function as CloudWatch does for a custom widget."""
    context = {
        "dashboardName": run.names.arbiter_stack,
        "accountId": run.names.account,
        "theme": "light",
        "width": 900,
        "height": 600,
    }
    html = run.invoke("ReadOnlyApi", {"cluster": CLUSTER, "widgetContext": context})
    result = evaluation.evaluate_dashboard(html, list(run.get_instances()))
    if result.status != "passed":
        run.require("doctor")  # The dashboard is not at fault if the nodes never reported.
    return [result]


def check_metrics(run: Run) -> list[Result]:
    """Run the dashboard's SEARCH expressions until they show this run's failovers."""
    cloudwatch = run.client("cloudwatch")
    name = run.stacks.get_resources(run.names.arbiter_stack)["CloudWatchDashboard"]
    body = json.loads(cloudwatch.get_dashboard(DashboardName=name)["DashboardBody"])
    expressions = _find_search_expressions(body)
    if not expressions:
        raise AcceptanceError("The dashboard has no SEARCH expression")
    deadline = time.monotonic() + run.timing.metric_timeout
    while True:
        now = datetime.now(UTC)
        response: Any = cloudwatch.get_metric_data(
            MetricDataQueries=[
                {"Id": f"q{n}", "Label": label, "Expression": text}
                for n, (label, text) in enumerate(expressions.items())
            ],
            StartTime=now - timedelta(hours=2),
            EndTime=now + timedelta(minutes=2),
        )
        totals = dict.fromkeys(expressions, 0.0)
        labels = list(expressions)
        for result in response["MetricDataResults"]:
            # Each metric that an expression matches is a separate result with the query's ID.
            totals[labels[int(result["Id"][1:])]] += sum(result["Values"])
        messages = [m["Value"] for m in response.get("Messages", [])]
        if totals.get("moves", 0) > 0 or messages or time.monotonic() > deadline:
            return [evaluation.evaluate_metrics(totals, messages)]
        time.sleep(run.timing.poll_interval)


def measure_event_latency(run: Run) -> list[Result]:
    """Read EventBridge's metric for the time from PutEvents to the invocation of the arbiter."""
    resources = run.stacks.get_resources(run.names.arbiter_stack)
    bus, rule = resources["ArbitrationNodeReport"].split("|")
    metric = {
        "Namespace": "AWS/Events",
        "MetricName": "IngestionToInvocationStartLatency",
        "Dimensions": [{"Name": "EventBusName", "Value": bus}, {"Name": "RuleName", "Value": rule}],
    }
    now, period = datetime.now(UTC), 3 * 3600
    series = run.client("cloudwatch").get_metric_data(
        MetricDataQueries=[
            {"Id": name, "MetricStat": {"Metric": metric, "Period": period, "Stat": stat}}
            for name, stat in {"median": "p50", "p99": "p99", "max": "Maximum"}.items()
        ],
        StartTime=now - timedelta(seconds=period - 300),
        EndTime=now,
    )["MetricDataResults"]
    values = {entry["Id"]: max(entry["Values"]) / 1000 for entry in series if entry["Values"]}
    if "median" not in values:
        run.require("doctor")
        raise AcceptanceError(
            "CloudWatch has no IngestionToInvocationStartLatency data for the rule"
        )
    message = ", ".join(f"{name} {seconds:.3f} s" for name, seconds in values.items())
    return [Result("event_latency", message, pass_if(values["median"] < 1), values)]


def _find_search_expressions(body: Any) -> dict[str, str]:
    """Return the SEARCH expressions of a dashboard's graphs by label."""
    return {
        line[0]["label"]: line[0]["expression"]
        for widget in body["widgets"]
        for line in widget["properties"].get("metrics", [])
        if isinstance(line[0], dict) and "SEARCH" in line[0].get("expression", "")
    }


def check_logs(run: Run) -> list[Result]:
    """Search the log for a decision, using the same fields as the dashboard's query."""
    group = run.stacks.get_resources(run.names.arbiter_stack)["Logs"]
    client = run.client("logs")
    deadline = time.monotonic() + (run.timing.metric_timeout if run.has_measured("doctor") else 0)
    while True:
        pages = client.get_paginator("filter_log_events").paginate(
            logGroupName=group, filterPattern='{ ($.level = "INFO") && ($.rule = "R*") }'
        )
        # A page may be empty although a later one is not.
        events: Any = next((page["events"] for page in pages if page["events"]), [])
        if events:
            line = json.loads(events[0]["message"])
            timestamp = str(line.get("timestamp", ""))
            is_iso_8601 = re.match(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d", timestamp)
            message = f"{line['rule']} at level {line['level']}, timestamp {timestamp or 'missing'}"
            return [Result("logs", message, pass_if(is_iso_8601))]
        if time.monotonic() > deadline:
            run.require("doctor")
            return [Result("logs", "no log entry has level INFO and a rule ID", "unexpected")]
        time.sleep(run.timing.poll_interval)
