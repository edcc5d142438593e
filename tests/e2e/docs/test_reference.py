"""docs/reference/configuration.md is what the template and the code say, and leaves nothing out."""

from __future__ import annotations

import dataclasses
import re

from eip_agent.config import Settings
from eip_arbiter.aws import tags

from tools.docs import configuration as reference


def test_the_page_is_up_to_date() -> None:
    written = reference.PAGE.read_text(encoding="utf-8")
    assert written == reference.page(), (
        "docs/reference/configuration.md is out of date: run `make docs`"
    )


def test_every_setting_of_the_agent_is_in_the_sample_and_so_on_the_page() -> None:
    (table,) = re.findall(r"## Agent settings\n(.*?)\n## ", reference.page(), re.DOTALL)
    named = {name for row in table.splitlines() for name in re.findall(r"`(\w+)`", row[:300])}
    assert {field.name for field in dataclasses.fields(Settings)} <= named


def test_every_tag_is_on_the_page() -> None:
    known = {value for name, value in vars(tags).items() if name.startswith("TAG_")}
    assert known == reference.TAGS.keys()


def test_every_metric_that_an_alarm_watches_is_on_the_page() -> None:
    alarms = [
        resource["Properties"]
        for resource in reference.TEMPLATE["Resources"].values()
        if resource["Type"] == "AWS::CloudWatch::Alarm"
    ]
    own = {a["MetricName"] for a in alarms if "Fn::Sub" in str(a.get("Namespace"))}
    assert own == reference.METRICS.keys() - {"Down", "AtRisk"}, "those two are for graphs"
