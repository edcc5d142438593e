"""What the template sends to people and shows them: announcements, notices and the dashboard."""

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
from eip_arbiter.health.models import RUNBOOK_SECTIONS
from integration.template.translated import EVENTS, SECTIONS, properties, rule_for, sample
from support.builders import N1, NOW, POLICY, address, claiming, decided, snapshot, standing_by

from lab.embedded import patterns


@pytest.mark.parametrize(
    "path", sorted((EVENTS / "notifications").glob("*.json")), ids=lambda path: path.stem
)
def test_no_announcement_goes_to_a_function(resources: dict[str, Any], path: Path) -> None:
    event = sample(path)
    # An announcement that came back as a report would be a circle.
    assert not patterns.matches(rule_for(resources, "eip-arbiter.node/")["EventPattern"], event)


def test_a_day_of_failures_in_turn_moves_each_time_and_makes_six_notices() -> None:
    at, notices = address(), []
    for minute in range(1_440):
        failed, other = (1, 2) if at.holder == N1 else (2, 1)
        now_ms, ago_ms = NOW + 60_000 * minute, -60_000 * minute
        nodes = (
            standing_by(failed, state="failed", ago_ms=ago_ms),
            claiming(other, lost=(), ago_ms=ago_ms),
        )
        grant = decided(snapshot(*nodes, at=at), now_ms)
        assert isinstance(grant, Grant)
        at = apply_change(at, grant, POLICY, now_ms)
        detail = build_move_notification(snapshot(at=at), at, None, grant.facts.reason).detail
        if not detail.get("quiet"):
            notices.append(detail["details"])
    assert len(notices) == 6
    assert re.findall(r"moved (\d+) times", " ".join(notices)) == ["3", "10", "100", "1000"]


def test_a_notice_leads_to_a_section_of_the_runbook() -> None:
    assert set(RUNBOOK_SECTIONS.values()) <= SECTIONS


def test_the_dashboard_searches_for_metrics_that_are_written(
    resources: dict[str, Any], capsys: pytest.CaptureFixture[str]
) -> None:
    body = properties(resources, "CloudWatchDashboard")["DashboardBody"]["Fn::Sub"]
    searched = re.findall(
        r"SEARCH\('\{(.+?),(\w+)\} MetricName=\"(\w+)\"", body.replace('\\"', '"')
    )
    assert len(searched) == body.count("SEARCH(") >= 4
    for namespace, dimension, metric in searched:
        # CloudWatch wants quotes where there is anything but letters and digits, as a hyphen.
        assert namespace == '"EipArbiter/${AWS::StackName}"'
        telemetry = PowertoolsTelemetry("the-stack")
        if metric == "RejectedReports":
            telemetry.rejected("stale", "said")
        else:
            telemetry.count(metric, "web")
        found = [json.loads(line) for line in capsys.readouterr().out.splitlines()]
        directives = [
            d for line in found for d in line.get("_aws", {}).get("CloudWatchMetrics", [])
        ]
        assert [dimension] in [d["Dimensions"][0] for d in directives]
        assert metric in [d["Metrics"][0]["Name"] for d in directives]
