"""Tests that the arbiter decides every scenario as the YAML files specify."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import yaml
from eip_arbiter.decision import ranking
from eip_arbiter.decision.ranking import Rank
from eip_arbiter.decision.reasons import Reason
from eip_contract.history import NO_FACTS
from eip_contract.state import LastReport

from tests.support.builders import N2, NOW
from tests.unit.reasons.scenarios import (
    SCENARIO_FOLDER,
    Scenario,
    load_scenarios,
    parse_scenario,
    run_scenario,
)
from tests.unit.reasons.yaml_reader import ScenarioError


@pytest.mark.parametrize("scenario", load_scenarios().values(), ids=lambda scenario: scenario.name)
def test_arbiter_makes_the_expected_decision(scenario: Scenario) -> None:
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
    for scenario in list_scenarios("active-node-silent", "grant"):
        nodes = dict(scenario.state.nodes)
        for instance, node in nodes.items():
            if node.challenge_since_ms:
                nodes[instance] = replace(node, challenge_since_ms=NOW - 2_999)
        step = replace(scenario, state=replace(scenario.state, nodes=nodes)).decide()
        # The arbiter keeps waiting for the holder, or retries an unfinished move to it.
        assert step.rule in (Reason.WAITING, Reason.MOVE_DELAYED), scenario.name


def test_ended_request_is_removed_or_replaced_by_its_failback() -> None:
    for scenario in list_scenarios("request-ended", "update"):
        request = scenario.decide().address.decision.request
        expected_id = "ops-1-back" if "ops-1-back" in scenario.expected.message else None
        assert (request.id if request else None) == expected_id, scenario.name


@pytest.mark.parametrize(
    ("name", "claimant"), [("split-brain", N2), ("the-split-brain-is-over", None)]
)
def test_claimant_is_stored_for_the_duration_of_a_split_brain(
    name: str, claimant: str | None
) -> None:
    step = load_scenarios()[name].decide()
    assert step.address.decision.split_brain_claimant == claimant
    assert step.facts != NO_FACTS, "the history must get an entry"


def test_every_rank_field_decides_a_scenario(monkeypatch: pytest.MonkeyPatch) -> None:
    compute_rank = ranking._compute_rank  # noqa: SLF001 - a step does not include the ranks
    ranks: set[Rank] = set()

    def record_rank(*arguments: Any) -> Rank:
        rank = compute_rank(*arguments)
        ranks.add(rank)
        return rank

    monkeypatch.setattr(ranking, "_compute_rank", record_rank)
    deciding_fields = set()
    for scenario in load_scenarios().values():
        ranks.clear()
        scenario.decide()
        if len(ranks) > 1:
            second, best = sorted(ranks)[-2:]
            differences = [
                key for key in Rank._fields if getattr(best, key) != getattr(second, key)
            ]
            deciding_fields.add(differences[0])
    assert deciding_fields == set(Rank._fields)


def list_scenarios(rule: str, kind: str) -> list[Scenario]:
    """Return the scenarios that expect this decision, of which there must be at least one."""
    matches = [
        scenario
        for scenario in load_scenarios().values()
        if (scenario.expected.rule, scenario.expected.kind) == (rule, kind)
    ]
    assert matches
    return matches


def test_every_reason_has_a_scenario_with_a_near_miss() -> None:
    scenarios = load_scenarios()
    bases = [scenarios[each.extends or ""] for each in scenarios.values() if each.is_near_miss]
    assert {base.expected.rule for base in bases} == {reason.value for reason in Reason}


@pytest.mark.parametrize(
    "scenario",
    [scenario for scenario in load_scenarios().values() if scenario.is_near_miss],
    ids=lambda scenario: scenario.name,
)
def test_near_miss_differs_from_a_match_in_one_fact(scenario: Scenario) -> None:
    assert scenario.extends is not None
    assert len(scenario.changes) == 1
    assert scenario.expected.rule != load_scenarios()[scenario.extends].expected.rule


@pytest.mark.slow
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
        assert label in decision_message or "request ops-1 ended" in decision_message, scenario.name
        assert "\n" not in decision_message


class TestStrictness:
    """A typo in a scenario must not make the scenario check less than it appears to."""

    VALID: dict[str, Any] = {  # noqa: RUF012 - read only
        "name": "a",
        "description": "The cluster is healthy.",
        "nodes": {"n1": {"resources": {"eip": "started for 60 s"}}, "n2": {}},
        "addresses": {"eip": {"holder": "n1"}},
        "expect": {"rule": "unchanged", "kind": "keep"},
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
            ({"expect": {"rule": "unchanged", "kind": "kept"}}, "'kept' is not one of"),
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
