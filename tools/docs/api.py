"""The generator of the reference for the operator API, events, metrics and alarms."""

from __future__ import annotations

import json
from collections.abc import Iterator

from eip_arbiter.api.handler import ACTIONS

from tools.docs import ROOT
from tools.docs.configuration import STACK
from tools.docs.markdown import Row, fill_template, format_names, format_table

PAGE = ROOT / "docs/reference/api-and-metrics.md"
ALARMS = {
    name: resource["Properties"]
    for name, resource in STACK["Resources"].items()
    if resource["Type"] == "AWS::CloudWatch::Alarm"
}


def render_page() -> str:
    """Return the page as Markdown."""
    return fill_template(
        PAGE,
        actions=",\n".join(f"[`{name}`](../../events/invoke/{name}.json)" for name in ACTIONS),
        events=format_table(("`detail-type`", "Meaning", "Format"), _list_events()),
        alarms=format_table(("Alarm", "Metrics", "Breaching minutes"), _list_alarms()),
    )


def _list_events() -> Iterator[Row]:
    for sample in sorted((ROOT / "events/notifications").glob("*.json")):
        schema_path = f"events/{sample.stem}.schema.json"
        schema = json.loads((ROOT / schema_path).read_text())
        yield (
            f"`{json.loads(sample.read_text())['detail-type']}`",
            schema["description"].partition(". ")[0],
            f"[Schema](../../{schema_path}), [sample](../../{sample.relative_to(ROOT)})",
        )


def _list_alarms() -> Iterator[Row]:
    for name, alarm in ALARMS.items():
        # An alarm has either one metric of its own or a list of queries.
        queries = [query for query in alarm.get("Metrics", ()) if "MetricStat" in query]
        sources = [query["MetricStat"]["Metric"] for query in queries] or [alarm]
        periods = alarm["EvaluationPeriods"]
        yield (
            f"[{name}](../runbook.md#{name.lower()})",
            format_names(sorted({source["MetricName"] for source in sources})),
            f"{alarm.get('DatapointsToAlarm', periods)} of {periods}",
        )
