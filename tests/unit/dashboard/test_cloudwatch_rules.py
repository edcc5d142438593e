"""Every kind of page follows the rules that AWS documents for the HTML of a custom widget.

The sources are in docs/internals/aws-assumptions.md. These tests parse the function's own output
strictly, so they do not depend on the demo's imitation of CloudWatch.
"""

from __future__ import annotations

import json
import re
from xml.etree import ElementTree as ET

import pytest
from eip_arbiter.dashboard.components import STYLE

from tests import ROOT
from tests.support.arbiter.dashboard_pages import ENTRIES, LONG_HISTORY
from tests.support.dashboard_states import LONG_CLUSTER, STATES, build_fleet_with_long_names
from tests.support.fake_fleet import ARN, build_dashboard, build_fleet, build_fleet_after_failover

ACTION = "cwdb-action"
REQUESTS = {
    **{name: (fleet, "web") for name, fleet in STATES.items()},
    **{f"overview, {name}": (fleet, "") for name, fleet in STATES.items()},
    "no clusters": (build_fleet(), ""),
    "only cluster": (build_fleet_after_failover(), ""),
    "long names": (build_fleet_with_long_names(), LONG_CLUSTER),
    "older history": (LONG_HISTORY, f"web/{ENTRIES[10].position}"),
}


def parse(name: str) -> ET.Element:
    """Parse a page as XML, which fails unless each element is closed and each text is escaped."""
    fleet, page_id = REQUESTS[name]
    return ET.fromstring(build_dashboard(fleet).render({"cluster": page_id}, ARN))  # noqa: S314


@pytest.mark.parametrize("name", REQUESTS)
def test_page_follows_the_documented_rules(name: str) -> None:
    elements = list(parse(name).iter())
    assert not {each.tag for each in elements} & {"script", "iframe", "use"}
    for key, value in (item for each in elements for item in each.items()):
        assert not key.startswith("on")
        assert "javascript:" not in value.lower()
    classes = [word for each in elements for word in each.get("class", "").split()]
    assert classes.count("cwdb-no-default-styles") == 1
    for parent in elements:
        for index, action in enumerate(parent):
            if action.tag == ACTION:
                assert action.attrib == {"action": "call", "endpoint": ARN}
                assert isinstance(json.loads(action.text or ""), dict)
                assert index > 0, "an action applies to the previous element"
                assert parent[index - 1].tag != ACTION
                assert parent[index - 1].tail is None


def test_assumptions_list_exactly_the_markup_that_aws_does_not_promise_to_keep() -> None:
    document = (ROOT / "docs/internals/aws-assumptions.md").read_text(encoding="utf-8")

    def read_list(noun: str) -> set[str]:
        (cell,) = re.findall(rf"keeps the {noun} ([^|]*)", document)
        return set(re.findall(r"`([\w-]+)`", cell))

    elements = [
        e for name in REQUESTS for e in parse(name).iter() if e.tag not in (ACTION, "style")
    ]
    assert {each.tag for each in elements} == read_list("elements")
    assert {key for each in elements for key in each.attrib} == read_list("attributes")


def test_stylesheet_loads_nothing_and_styles_only_the_widget() -> None:
    rules = re.sub(r"/\*.*?\*/", "", STYLE, flags=re.DOTALL)
    assert not re.search(r"url\(|expression\(|@(?!container)|[<>&]", rules)
    preludes = [each.strip() for each in re.findall(r"([^{}]+)\{", rules)]
    selectors = [part for each in preludes if each[0] != "@" for part in each.split(",")]
    assert {re.split(r"[ .]", each.strip())[1] for each in selectors} == {"eip"}
