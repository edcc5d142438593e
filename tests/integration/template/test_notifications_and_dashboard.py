"""Tests for the notifications and the CloudWatch dashboard of the template."""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Any

import pytest
from eip_arbiter.arbitration.notifications import build_move_notification
from eip_arbiter.aws.telemetry import PowertoolsTelemetry
from eip_arbiter.decision.models import Grant
from eip_arbiter.decision.transition import apply_change

from tests.integration.template.translated import EVENTS, properties, rule_for, sample
from tests.support.builders import (
    N1,
    NOW,
    POLICY,
    address,
    claiming,
    get_decision,
    snapshot,
    standing_by,
)
from tools.lab.emulator import patterns


@pytest.mark.parametrize(
    "path", sorted((EVENTS / "notifications").glob("*.json")), ids=lambda path: path.stem
)
def test_report_rule_does_not_match_notifications(resources: dict[str, Any], path: Path) -> None:
    event = sample(path)
    # A notification that was delivered as a report would create a loop.
    assert not patterns.matches(rule_for(resources, "eip-arbiter.node/")["EventPattern"], event)


def test_day_of_alternating_failures_moves_ip_each_time_and_says_how_often() -> None:
    current, notifications = address(), []
    for minute in range(1_440):
        failed, other = (1, 2) if current.holder == N1 else (2, 1)
        now_ms, ago_ms = NOW + 60_000 * minute, -60_000 * minute
        nodes = (
            standing_by(failed, state="failed", ago_ms=ago_ms),
            claiming(other, lost=(), ago_ms=ago_ms),
        )
        grant = get_decision(snapshot(*nodes, at=current), now_ms)
        assert isinstance(grant, Grant)
        current = apply_change(current, grant, POLICY, now_ms)
        detail = build_move_notification(
            snapshot(at=current), current, None, grant.facts.reason
        ).detail
        notifications.append(detail["details"])
    counts = re.findall(r"moved (\d+) times", " ".join(notifications))
    assert counts == [str(count) for count in range(3, 1_441)]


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
