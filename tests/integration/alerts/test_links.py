"""Every link in a mail, an alarm, a page or a chat message leads somewhere."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest
from eip_arbiter.aws.notifier import format_email
from eip_arbiter.config import read_settings
from eip_arbiter.health.models import RUNBOOK_SECTIONS
from integration.template.translated import EVENTS, SECTIONS
from support.alert_receivers import ROOT, SAMPLES, delivered

from lab.embedded.cloud import EmbeddedAws
from lab.embedded.intrinsics import TemplateError
from lab.embedded.translate import parameter_values, translate

TEMPLATE = ROOT / "template.yaml"
DECLARED = translate(TEMPLATE).template["Parameters"]["RunbookUrl"]
LONGEST_URL = "https://wiki.example/".ljust(DECLARED["MaxLength"], "x")
NAME = "eip-arbiter"


def at_its_longest(text: str) -> str:
    """With a stack's name of 64 letters, in a region with a long name."""
    named = re.sub(f"{NAME}(?! list)", "x" * 64, text)
    return named.replace("eu-central-1", "ap-southeast-7")


@pytest.mark.parametrize("url", ["", LONGEST_URL], ids=["defaults", "with-url"])
def test_each_text_leads_to_the_dashboard_and_to_a_section_and_nowhere_else(
    tmp_path: Path, url: str
) -> None:
    given = {"RunbookUrl": url} if url else {}
    with EmbeddedAws(TEMPLATE, work_dir=tmp_path, minute_seconds=0, parameters=given) as aws:
        made, outputs = aws.stack.resources, aws.outputs
    alarms = [r.properties["AlarmDescription"] for r in made.values() if r.type.endswith("::Alarm")]
    assert alarms
    for text in alarms:
        assert len(at_its_longest(text)) <= 1024, "CloudWatch's limit"
    variables = made["Reconciler"].properties["Environment"]["Variables"]
    settings = read_settings({name: str(value) for name, value in variables.items()})
    # The queue's URL is an argument of a command.
    texts = [re.sub(r"--queue-url \S+", "", text) for text in alarms]
    for path in (EVENTS / "notifications").glob("[ap]*.json"):
        event = json.loads(path.read_text())
        is_move = event["detail-type"] == "Address Moved"
        for section in [event["detail"]["runbook"]] if is_move else RUNBOOK_SECTIONS.values():
            event["detail"]["runbook"] = section
            texts.append(format_email(event["detail-type"], event["detail"], settings))
            for sample in SAMPLES:
                sent = delivered(sample, event, BusName=outputs["BusName"], **given)
                texts += [json.dumps(s) for s in sent if s.get("event_action") != "resolve"]
    lead = f"{url}#" if url else "EIP Arbiter's file docs/runbook.md, section "
    for text in texts:
        (section,) = re.findall(rf"{re.escape(lead)}([\w-]+)", text)
        assert section in SECTIONS
        links = set(re.findall(r"[^\s\"]*(?:://|\.md#)[^\s\"]*", text))
        assert links == {outputs["DashboardUrl"], *([lead + section] if url else [])}


@pytest.mark.parametrize("url", ["docs/runbook.md", "https://wiki.example/page#top"])
def test_what_would_be_a_dead_link_is_refused(url: str) -> None:
    for declared in (DECLARED, *(each["Parameters"]["RunbookUrl"] for each in SAMPLES.values())):
        with pytest.raises(TemplateError, match="does not match"):
            parameter_values({"RunbookUrl": declared}, {"RunbookUrl": url})
