"""The pages for whoever is on call: their words are the alerts', and their commands exist."""

from __future__ import annotations

import re

import pytest

from tests import ROOT
from tests.support.alert_receivers import SAMPLES

RUNBOOK = (ROOT / "docs/runbook.md").read_text()
FOLDERS = "layers/core/src/eip_arbiter/health", "layers/core/src/eip_arbiter/decision"
SAYS = "".join(
    path.read_text()
    for folder in (*FOLDERS, "node_agent/src/eip_agent/pacemaker")
    for path in (ROOT / folder).glob("*.py")
)


def test_what_the_page_quotes_of_an_alert_is_said_by_somebody() -> None:
    tables = re.findall(r"\| the alert says \|.*?\n\n", RUNBOOK, flags=re.DOTALL)
    firsts = [row.split(" | ")[0] for table in tables for row in table.splitlines()]
    quoted = [words for first in firsts for words in re.findall(r"`([a-zA-Z][^`-]+)`", first)]
    assert len(quoted) > 20
    assert [words for words in quoted if words not in SAYS] == []


@pytest.mark.parametrize("sample", SAMPLES)
def test_the_command_that_deploys_a_sample_gives_each_parameter_without_default(
    sample: str,
) -> None:
    page = (ROOT / "docs/monitoring.md").read_text()
    command = page.partition(f"--template-file examples/alerts/{sample}.yaml")[2].split("```")[0]
    needed = {name for name, p in SAMPLES[sample]["Parameters"].items() if "Default" not in p}
    assert set(re.findall(r"(\w+)=", command)) == needed
    assert "CAPABILITY_IAM" in command
