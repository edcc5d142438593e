"""Tests that the generated reference pages are current and complete."""

from __future__ import annotations

import dataclasses
import re
from types import ModuleType

import pytest
from eip_agent.config import Settings
from eip_contract import tags

from tools.docs import api, configuration
from tools.docs.__main__ import REFERENCES


def list_documented_names(page: str, heading: str) -> set[str]:
    """Return the names in the first column of the table under a heading."""
    section = page.partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    first_column = " ".join(re.findall(r"(?m)^\| (.+?) \|", section))
    return set(re.findall(r"`(.+?)`", first_column))


@pytest.mark.parametrize("reference", REFERENCES, ids=lambda reference: reference.PAGE.name)
def test_generated_page_is_current(reference: ModuleType) -> None:
    committed = reference.PAGE.read_text(encoding="utf-8")
    assert committed == reference.render_page(), "Run: python -m tools.docs"


def test_every_agent_setting_is_documented() -> None:
    documented = list_documented_names(configuration.render_page(), "Agent settings")
    assert documented == {field.name for field in dataclasses.fields(Settings)}


def test_every_tag_is_documented() -> None:
    expected = {value for name, value in vars(tags).items() if name.startswith("TAG_")}
    expected -= {tags.TAG_PREFIX, tags.TAG_ROUTE_PREFIX, tags.TAG_PRIVATE_IP_PREFIX}
    expected |= {f"{tags.TAG_ROUTE_PREFIX}10.99.0.10/32", f"{tags.TAG_PRIVATE_IP_PREFIX}eip"}
    assert list_documented_names(configuration.render_page(), "Tags") == expected


def test_every_custom_metric_with_an_alarm_is_documented() -> None:
    with_alarm = {
        metric["MetricName"]
        for alarm in api.ALARMS.values()
        for query in alarm.get("Metrics", [{}])
        for metric in [query.get("MetricStat", {}).get("Metric", alarm)]
        if "EipArbiter/" in str(metric.get("Namespace"))
    }
    without_alarm = {"Down", "AtRisk", "Moves", "MoveFailed", "MoveTime", "SplitBrain"}
    without_alarm.add("RejectedReports")
    documented = list_documented_names(api.render_page(), "CloudWatch metrics")
    assert documented == with_alarm | without_alarm
