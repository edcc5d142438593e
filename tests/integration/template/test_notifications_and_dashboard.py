"""Tests for the notifications and the CloudWatch dashboard of the template."""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Any

import pytest
from eip_arbiter.aws.telemetry import PowertoolsTelemetry

from tests.integration.template.translated import EVENTS, properties, rule_for, sample
from tools.lab.emulator import patterns


@pytest.mark.parametrize(
    "path", sorted((EVENTS / "notifications").glob("*.json")), ids=lambda path: path.stem
)
def test_report_rule_does_not_match_notifications(resources: dict[str, Any], path: Path) -> None:
    event = sample(path)
    # A notification that was delivered as a report would create a loop.
    assert not patterns.matches(rule_for(resources, "eip-arbiter.node/")["EventPattern"], event)


def test_dashboard_searches_only_for_emitted_metrics(
    resources: dict[str, Any], capsys: pytest.CaptureFixture[str]
) -> None:
    body = properties(resources, "CloudWatchDashboard")["DashboardBody"]["Fn::Sub"]
    searches = re.findall(
        r"SEARCH\('\{(.+?),(\w+)\} MetricName=\"(\w+)\"", body.replace('\\"', '"')
    )
    assert len(searches) == body.count("SEARCH(")
    assert {"Moves", "MoveTime"} <= {metric for _, _, metric in searches}
    for namespace, dimension, metric in searches:
        # CloudWatch requires quotes around a name with non-alphanumeric characters, such as "-".
        assert namespace == '"EipArbiter/${AWS::StackName}"'
        telemetry = PowertoolsTelemetry("the-stack")
        if metric == "RejectedReports":
            telemetry.rejected("stale", "a message")
        else:
            telemetry.count(metric, "web")
        entries = [json.loads(entry) for entry in capsys.readouterr().out.splitlines()]
        directives = [
            d for entry in entries for d in entry.get("_aws", {}).get("CloudWatchMetrics", [])
        ]
        assert [dimension] in [d["Dimensions"][0] for d in directives]
        assert metric in [d["Metrics"][0]["Name"] for d in directives]
