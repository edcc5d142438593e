"""Tests that the rules decide every scenario as the corpus, their specification, expects."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import yaml
from eip_arbiter.decision.models import LastReport
from eip_arbiter.decision.rules import AUTOMATIC_RULES, RULES

from tests.unit.rules.fields import CorpusError
from tests.unit.rules.reading import CORPUS, Scenario, corpus, found, read
from tools.docs import rules as page

RULE_IDS = [page.rule_id(rule.__name__) for rule in RULES]


@pytest.mark.parametrize("scenario", corpus().values(), ids=lambda scenario: scenario.name)
def test_rules_make_the_expected_decision(scenario: Scenario) -> None:
    assert found(scenario) == scenario.expected


@pytest.mark.parametrize("could_run", [True, False])
def test_decision_does_not_depend_on_scheduler_prediction(could_run: bool) -> None:
    """A claim means that Pacemaker runs the resource, so a prediction must not affect a move."""
    prediction = {"could_run": could_run, "next_node": "n9" if could_run else "", "reason": "so"}
    for scenario in corpus().values():
        nodes = {
            instance: replace(node, report=node.report and with_prediction(node.report, prediction))
            for instance, node in scenario.snapshot.nodes.items()
        }
        modified = replace(scenario, snapshot=replace(scenario.snapshot, nodes=nodes))
        assert found(modified) == scenario.expected, scenario.name


def with_prediction(report: LastReport, prediction: dict[str, Any]) -> LastReport:
    resources = {name: replace(entry, **prediction) for name, entry in report.resources.items()}
    return replace(report, resources=resources)


def test_the_automatic_rules_are_part_of_the_table() -> None:
    assert set(AUTOMATIC_RULES) <= set(RULES)


@pytest.mark.parametrize("rule", RULE_IDS)
def test_every_rule_fires_in_some_scenario(rule: str) -> None:
    assert any(found(scenario).rule == rule for scenario in corpus().values())


@pytest.mark.parametrize("rule", RULE_IDS)
def test_every_rule_has_a_near_miss_scenario(rule: str) -> None:
    assert any(scenario.narrowly_not == rule for scenario in corpus().values())


@pytest.mark.parametrize(
    "scenario",
    [scenario for scenario in corpus().values() if scenario.narrowly_not],
    ids=lambda scenario: scenario.name,
)
def test_near_miss_differs_from_a_match_in_one_fact(scenario: Scenario) -> None:
    assert scenario.like is not None
    assert len(scenario.but) == 1
    assert found(corpus()[scenario.like]).rule == scenario.narrowly_not
    assert found(scenario).rule != scenario.narrowly_not


def test_each_changed_fact_is_a_single_value() -> None:
    for path in CORPUS.glob("*.yaml"):
        for entry in yaml.safe_load(path.read_text(encoding="utf-8")):
            for fact in entry.get("but", {}).values():
                assert not isinstance(fact, dict) or len(fact) == 1, (entry["name"], fact)


def test_every_message_is_one_line_that_names_the_address_or_request() -> None:
    for scenario in corpus().values():
        address = scenario.snapshot.addresses[scenario.resource]
        label = f"{address.ip} ({address.resource})"
        decision_message = scenario.expected.message
        assert label in decision_message or "failover request ops-1 ended" in decision_message, (
            scenario.name
        )
        assert "\n" not in decision_message


def test_the_page_is_up_to_date() -> None:
    written = page.PAGE.read_text(encoding="utf-8")
    assert written == page.page(), "docs/internals/rules.md is out of date: run `make docs`"


class TestStrictness:
    """A typo in a scenario must not make the scenario check less than it appears to."""

    GOOD: dict[str, Any] = {  # noqa: RUF012 - read only
        "name": "a",
        "description": "All is well.",
        "nodes": {"n1": {"resources": {"eip": "started for 60 s"}}, "n2": {}},
        "addresses": {"eip": {"holder": "n1"}},
        "expect": {"rule": "R999", "kind": "keep", "message": "", "routine": True},
    }

    def test_valid_scenario_is_read(self) -> None:
        assert read("a", {"a": self.GOOD}).name == "a"

    @pytest.mark.parametrize(
        ("change", "message"),
        [
            ({"nods": {}}, "unknown: nods"),
            ({"nodes": {"n1": {"recieved": "3 s ago"}, "n2": {}}}, "nodes.n1: unknown: recieved"),
            ({"nodes": {"n1": {"received": "3 s"}, "n2": {}}}, "neither `... ago` nor `in ...`"),
            ({"nodes": {"n1": {"received": "3s ago"}, "n2": {}}}, "is not a duration"),
            ({"nodes": {"n1": {"pacemaker": "up"}, "n2": {}}}, "'up' is not one of"),
            ({"nodes": {"n1": {"quorate": 1}, "n2": {}}}, "bool is required"),
            (
                {"nodes": {"n1": {"resources": {"eip": "up for 1 s"}}, "n2": {}}},
                "'up' is not one of",
            ),
            ({"addresses": {"eip": {"holder": "n1", "tern": 3}}}, "unknown: tern"),
            ({"addresses": {"eip": {}}}, "holder: str is required"),
            ({"policy": {"answer": 3}}, "policy: unknown: answer"),
            ({"expect": {"rule": "R999", "kind": "kept", "message": ""}}, "'kept' is not one of"),
            ({"like": "b"}, "which is not a scenario"),
        ],
        ids=lambda value: value if isinstance(value, str) else "",
    )
    def test_invalid_key_or_value_is_an_error(self, change: dict[str, Any], message: str) -> None:
        with pytest.raises(CorpusError, match=message.replace(".", r"\.").replace("`", ".")):
            read("a", {"a": self.GOOD | change})

    def test_derived_scenario_must_list_changes_under_but(self) -> None:
        derived = {"name": "b", "description": "", "like": "a", "expect": {}, "paused_for": "3 s"}
        with pytest.raises(CorpusError, match="belong under `but`: paused_for"):
            read("b", {"a": self.GOOD, "b": derived})

    def test_duplicate_name_is_an_error(self, tmp_path: Path) -> None:
        text = yaml.safe_dump([self.GOOD, self.GOOD])
        (tmp_path / "a.yaml").write_text(text, encoding="utf-8")
        with pytest.raises(CorpusError, match="duplicate name"):
            corpus(tmp_path)
