"""Tests that the runbook and the monitoring page match the alerts and alarms."""

from __future__ import annotations

import re

import pytest
from eip_arbiter.health.problems import TABLE

from tests import ROOT
from tests.docs.alert_examples import generate_examples
from tests.support.alert_receivers import SAMPLES
from tools.docs import api

RUNBOOK = (ROOT / "docs/runbook.md").read_text()
PAGER_ALARM = SAMPLES["pager"]["Resources"]["PagerDeliveryAlarm"]["Properties"]
ALARMS = {**api.ALARMS, "PagerDeliveryAlarm": PAGER_ALARM}
ALERT_SECTIONS, ALARM_SECTIONS = RUNBOOK.split("\n## CloudWatch alarms\n")
PARTS = ["Meaning", "Impact", "Diagnosis", "Mitigation"]
MESSAGE_SOURCES = (
    "layers/contract/python/eip_contract",
    "layers/core/python/eip_arbiter/arbitration",
    "layers/core/python/eip_arbiter/reconciler",
    "layers/core/python/eip_arbiter/health",
    "layers/core/python/eip_arbiter/decision",
)


def parse_sections(text: str) -> list[tuple[str, str]]:
    """Return the anchor and the text of each section, in the order of the page."""
    sections = (section.partition("\n") for section in re.split(r"\n##+ ", text)[1:])
    return [(title.lower().replace(" ", "-"), body) for title, _, body in sections]


def list_parts(text: str) -> list[tuple[str, list[str]]]:
    """Return the anchor of each section and the labels of its parts."""
    return [
        (anchor, re.findall(r"(?m)^\*\*(\w+)\.\*\*", body)) for anchor, body in parse_sections(text)
    ]


def test_each_problem_has_one_complete_section_in_the_order_of_the_table() -> None:
    others = ["address-moved", "several-clusters", "arbiter-unreachable"]
    others += ["stack-deleted", "table-emptied-or-restored"]
    anchors = [row.name for row in TABLE] + others
    parts = ["Meaning", "Diagnosis", "Mitigation"]
    assert list_parts(ALERT_SECTIONS) == [(anchor, parts) for anchor in anchors]


def test_each_section_starts_with_the_exact_text_of_its_alert() -> None:
    shown = {
        anchor: match[1]
        for anchor, body in parse_sections(ALERT_SECTIONS)
        if (match := re.match(r"(?s)\n```text\n(.*?)```", body))
    }
    assert shown == generate_examples()


def test_monitoring_page_has_the_severity_and_grace_period_of_each_problem() -> None:
    page = (ROOT / "docs/monitoring.md").read_text()
    documented = {
        name: (severity, int(seconds) * 1000 if seconds else None)
        for names, severity, seconds in re.findall(r"(?m)^\| (`.*`) \| `(\w+)` \| (\d*)", page)
        for name in re.findall(r"`(.+?)`", names)
    }
    assert documented == {row.name: (row.severity, row.grace_ms) for row in TABLE}


def test_each_alarm_has_exactly_one_complete_section() -> None:
    assert sorted(list_parts(ALARM_SECTIONS)) == sorted((name.lower(), PARTS) for name in ALARMS)


@pytest.mark.parametrize("name", ALARMS)
def test_alarm_links_to_its_own_section(name: str) -> None:
    description, _ = ALARMS[name]["AlarmDescription"]["Fn::Sub"]
    assert description.endswith("${Runbook}" + name.lower())


def test_quoted_alert_text_appears_in_the_source_code() -> None:
    source = "".join(
        path.read_text() for folder in MESSAGE_SOURCES for path in (ROOT / folder).rglob("*.py")
    )
    tables = re.findall(r"\| Alert text \|.*?\n\n", RUNBOOK, flags=re.DOTALL)
    cells = [row.split(" | ")[0] for table in tables for row in table.splitlines()]
    quotes = [quote for cell in cells for quote in re.findall(r"`([a-zA-Z][^`-]+)`", cell)]
    assert len(quotes) > 20
    assert [quote for quote in quotes if quote not in source] == []


@pytest.mark.parametrize("sample", SAMPLES)
def test_documented_deploy_command_sets_every_required_parameter(sample: str) -> None:
    page = (ROOT / "docs/monitoring.md").read_text()
    command = page.partition(f"--template-file examples/alerts/{sample}.yaml")[2].split("```")[0]
    parameters = SAMPLES[sample]["Parameters"]
    required = {name for name, parameter in parameters.items() if "Default" not in parameter}
    assert set(re.findall(r"(\w+)=", command)) == required
    assert "CAPABILITY_IAM" in command
