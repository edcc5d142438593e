"""Tests that the links in emails, alarms, pager events and chat messages are valid."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest
from eip_arbiter.arbitration.notifications import Notification
from eip_arbiter.aws.mailer import format_email
from eip_arbiter.config import read_settings
from eip_arbiter.health.problems import TABLE

from tests.integration.template.translated import EVENTS, SECTIONS
from tests.support.alert_receivers import ROOT, SAMPLES, render_payloads
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.intrinsics import TemplateError
from tools.lab.emulator.translate import parameter_values, translate

TEMPLATE = ROOT / "template.yaml"
MAX_URL_LENGTH = translate(TEMPLATE).template["Parameters"]["RunbookUrl"]["MaxLength"]
LONGEST_URL = "https://wiki.example/".ljust(MAX_URL_LENGTH, "x")
STACK_NAME = "eip-arbiter"
ALERTED_KINDS = [row.name for row in TABLE if row.grace_ms is not None]


def with_longest_names(text: str) -> str:
    """Substitute a 64-character stack name and a long region name into the text."""
    expanded = re.sub(f"{STACK_NAME}(?! list)", "x" * 64, text)
    return expanded.replace("eu-central-1", "ap-southeast-7")


@pytest.mark.slow
@pytest.mark.parametrize("url", ["", LONGEST_URL], ids=["defaults", "with-url"])
def test_each_message_links_only_to_dashboard_and_one_runbook_section(
    tmp_path: Path, url: str
) -> None:
    parameters = {"RunbookUrl": url} if url else {}
    with AwsEmulator(TEMPLATE, work_dir=tmp_path, minute_seconds=0, parameters=parameters) as aws:
        resources, outputs = aws.stack.resources, aws.outputs
    alarms = [
        r.properties["AlarmDescription"] for r in resources.values() if r.type.endswith("::Alarm")
    ]
    assert alarms
    for text in alarms:
        assert len(with_longest_names(text)) <= 1024, "the description exceeds CloudWatch's limit"
    variables = resources["Reconciler"].properties["Environment"]["Variables"]
    settings = read_settings({name: str(value) for name, value in variables.items()})
    texts = list(alarms)
    for path in (EVENTS / "notifications").glob("[ap]*.json"):
        event = json.loads(path.read_text())
        is_move = event["detail-type"] == "Address Moved"
        for section in [event["detail"]["runbook"]] if is_move else ALERTED_KINDS:
            event["detail"]["runbook"] = section
            changes = {"web": [Notification(event["detail-type"], event["detail"])]}
            _subject, body = format_email(changes, [], settings)
            texts.append(body)
            for sample in SAMPLES:
                sent = render_payloads(sample, event, BusName=outputs["BusName"], **parameters)
                texts += [json.dumps(s) for s in sent if s.get("event_action") != "resolve"]
    prefix = f"{url}#" if url else "EIP Arbiter's file docs/runbook.md, section "
    for text in texts:
        (section,) = re.findall(rf"{re.escape(prefix)}([\w-]+)", text)
        assert section in SECTIONS
        links = set(re.findall(r"[^\s\"]*(?:://|\.md#)[^\s\"]*", text))
        assert links == {outputs["DashboardUrl"], *([prefix + section] if url else [])}


@pytest.mark.parametrize("url", ["docs/runbook.md", "https://wiki.example/page#top"])
def test_runbook_url_that_would_give_broken_links_is_rejected(url: str) -> None:
    for declaration in (template["Parameters"]["RunbookUrl"] for template in SAMPLES.values()):
        with pytest.raises(TemplateError, match="does not match"):
            parameter_values({"RunbookUrl": declaration}, {"RunbookUrl": url})
