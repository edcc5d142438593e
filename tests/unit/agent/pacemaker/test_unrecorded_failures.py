"""Tests the detection of a fail count that has no failure record."""

import re

from eip_agent.pacemaker.crm_mon import parse_crm_mon

from tests import ROOT


def test_fail_count_is_unrecorded_only_without_a_failure_record() -> None:
    xml = (ROOT / "tests/support/agent/samples/api_outage_both_failed.n1.xml").read_text()
    assert not parse_crm_mon(xml, "n1", ("eip",)).resources.unrecorded_failures
    xml = re.sub(r"<failures>.*</failures>", "", xml, flags=re.DOTALL)
    assert parse_crm_mon(xml, "n1", ("eip",)).resources.unrecorded_failures == {"eip"}
