"""Tests that the rules decide every scenario as the YAML files specify."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import yaml
from eip_arbiter.decision.models import Grant, LastReport, Update
from eip_arbiter.decision.rules import RULES

from tests.support.builders import N2, NOW
from tests.unit.rules.scenarios import (
    SCENARIO_FOLDER,
    Scenario,
    load_scenarios,
    parse_scenario,
    run_scenario,
)
from tests.unit.rules.yaml_reader import ScenarioError
from tools.docs.rules import get_rule_id

RULE_IDS = [get_rule_id(rule) for rule in RULES]


@pytest.mark.parametrize("scenario", load_scenarios().values(), ids=lambda scenario: scenario.name)
def test_rules_make_the_expected_decision(scenario: Scenario) -> None:
    assert run_scenario(scenario) == scenario.expected


@pytest.mark.parametrize("could_run", [True, False])
def test_decision_does_not_depend_on_scheduler_prediction(could_run: bool) -> None:
    """A claim means that Pacemaker runs the resource, so a prediction must not affect a move."""
    prediction = {"could_run": could_run}
    for scenario in load_scenarios().values():
        nodes = {
            instance: replace(node, report=node.report and with_prediction(node.report, prediction))
            for instance, node in scenario.state.nodes.items()
        }
        modified = replace(scenario, state=replace(scenario.state, nodes=nodes))
        assert run_scenario(modified) == scenario.expected, scenario.name


def with_prediction(report: LastReport, prediction: dict[str, Any]) -> LastReport:
    resources = {name: replace(entry, **prediction) for name, entry in report.resources.items()}
    return replace(report, resources=resources)


def test_silent_holder_is_never_replaced_before_the_challenge_has_lasted_three_seconds() -> None:
    for scenario in list_scenarios("R070", "grant"):
        nodes = dict(scenario.state.nodes)
        for instance, node in nodes.items():
            if node.challenge_since_ms:
                nodes[instance] = replace(node, challenge_since_ms=NOW - 2_999)
        decision = replace(scenario, state=replace(scenario.state, nodes=nodes)).decide()
        # The arbiter keeps waiting for the holder, or resumes an unfinished move to it.
        assert decision.rule in ("R999", "R031"), scenario.name


def test_ended_request_is_removed_only_if_the_targets_report_is_still_the_newest() -> None:
    """The store then rejects the decision if the target has withdrawn its claim meanwhile."""
    for scenario in list_scenarios("R020", "update"):
        request, decision = scenario.state.addresses["eip"].request, scenario.decide()
        assert request is not None
        assert isinstance(decision, Update)
        assert decision.request is None or decision.request.id == "ops-1-back", scenario.name
        assert bool(decision.request) == ("ops-1-back" in scenario.expected.message), scenario.name
        if request.target in scenario.state.nodes:
            assert request.target in {version.instance_id for version in decision.read_set}


@pytest.mark.parametrize(
    ("name", "claimant"), [("split-brain", N2), ("the-split-brain-is-over", None)]
)
def test_claimant_is_stored_for_the_duration_of_a_split_brain(
    name: str, claimant: str | None
) -> None:
    decision = load_scenarios()[name].decide()
    assert isinstance(decision, Update)
    assert (decision.split_brain_claimant, decision.is_quiet) == (claimant, False)


def test_witnessed_grant_depends_on_the_report_of_every_node() -> None:
    """A newer report of the holder, the target or any other member could contradict the witness."""
    for scenario in (*list_scenarios("R062", "grant"), load_scenarios()["witness-for-a-request"]):
        decision = scenario.decide()
        assert isinstance(decision, Grant)
        read_ids = {version.instance_id for version in decision.read_set}
        assert read_ids == scenario.state.verified_nodes.keys(), scenario.name


def list_scenarios(rule: str, kind: str) -> list[Scenario]:
    """Return the scenarios that expect this decision, of which there must be at least one."""
    matches = [
        scenario
        for scenario in load_scenarios().values()
        if (scenario.expected.rule, scenario.expected.kind) == (rule, kind)
    ]
    assert matches
    return matches


@pytest.mark.parametrize("rule", RULE_IDS)
def test_every_rule_has_a_near_miss_scenario(rule: str) -> None:
    assert any(scenario.near_miss_of == rule for scenario in load_scenarios().values())


@pytest.mark.parametrize(
    "scenario",
    [scenario for scenario in load_scenarios().values() if scenario.near_miss_of],
    ids=lambda scenario: scenario.name,
)
def test_near_miss_differs_from_a_match_in_one_fact(scenario: Scenario) -> None:
    assert scenario.extends is not None
    assert len(scenario.changes) == 1
    assert run_scenario(load_scenarios()[scenario.extends]).rule == scenario.near_miss_of
    assert run_scenario(scenario).rule != scenario.near_miss_of


def test_each_changed_fact_is_a_single_value() -> None:
    for path in SCENARIO_FOLDER.glob("*.yaml"):
        for entry in yaml.safe_load(path.read_text(encoding="utf-8")):
            for fact in entry.get("changes", {}).values():
                assert not isinstance(fact, dict) or len(fact) <= 1, (entry["name"], fact)


def test_every_message_is_one_line_that_names_the_address_or_request() -> None:
    for scenario in load_scenarios().values():
        address = scenario.state.addresses[scenario.resource]
        label = f"{address.ip} ({address.resource})"
        decision_message = scenario.expected.message
        assert label in decision_message or "failover request ops-1 ended" in decision_message, (
            scenario.name
        )
        assert "\n" not in decision_message


class TestStrictness:
    """A typo in a scenario must not make the scenario check less than it appears to."""

    VALID: dict[str, Any] = {  # noqa: RUF012 - read only
        "name": "a",
        "description": "The cluster is healthy.",
        "nodes": {"n1": {"resources": {"eip": "started for 60 s"}}, "n2": {}},
        "addresses": {"eip": {"holder": "n1"}},
        "expect": {"rule": "R999", "kind": "keep", "routine": True},
        "message": "",
    }

    def test_valid_scenario_is_read(self) -> None:
        assert parse_scenario("a", {"a": self.VALID}).name == "a"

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
            ({"expect": {"rule": "R999", "kind": "kept"}}, "'kept' is not one of"),
            ({"extends": "b"}, "which is not a scenario"),
        ],
        ids=lambda value: value if isinstance(value, str) else "",
    )
    def test_invalid_key_or_value_is_an_error(self, change: dict[str, Any], message: str) -> None:
        with pytest.raises(ScenarioError, match=message.replace(".", r"\.").replace("`", ".")):
            parse_scenario("a", {"a": self.VALID | change})

    def test_derived_scenario_must_list_changes_under_changes(self) -> None:
        derived = {
            "name": "b",
            "description": "",
            "extends": "a",
            "expect": {},
            "nodes": {},
        }
        with pytest.raises(ScenarioError, match="belong under `changes`: nodes"):
            parse_scenario("b", {"a": self.VALID, "b": derived})

    def test_duplicate_name_is_an_error(self, tmp_path: Path) -> None:
        text = yaml.safe_dump([self.VALID, self.VALID])
        (tmp_path / "a.yaml").write_text(text, encoding="utf-8")
        with pytest.raises(ScenarioError, match="duplicate name"):
            load_scenarios(tmp_path)
