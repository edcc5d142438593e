"""Loads the YAML scenarios into cluster states and expected decisions.

A scenario lists its differences from a healthy cluster, in which every node has just reported, is
online, can reach all other nodes, and has had the resource stopped for a minute. A scenario with
`extends` is a copy of another scenario, with the values that `changes` lists by path.

If a scenario has the key `ec2_shows` and the arbiter looks up the IP, the lookup finds the IP on
that node, or on `none`. The scenario then specifies the step that follows the lookup.
"""

from __future__ import annotations

import copy
from collections.abc import Mapping
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

import yaml
from eip_arbiter.decision import decide
from eip_arbiter.decision.context import DecisionContext
from eip_arbiter.decision.steps import Call, Step, record_location
from eip_contract.state import ClusterState, Membership

from tests.support.builders import NOW, POLICY
from tests.unit.reasons.state_parser import parse_address, parse_node, take_choice
from tests.unit.reasons.yaml_reader import ScenarioError, Section

SCENARIO_FOLDER = Path(__file__).parent


@dataclass(frozen=True, slots=True)
class Outcome:
    """The parts of a decision that a scenario specifies.

    Attributes:
        rule: The name of the reason.
        kind: `grant` for a new term, `update` for any other write, or `keep` for no write.
        message: The decision's message.
        to: The scenario's key for the node that gets the grant, or None.
        call: The call to EC2, such as `move`, or None.
    """

    rule: str
    kind: str
    message: str
    to: str | None
    call: str | None


@dataclass(frozen=True, slots=True)
class Scenario:
    """One situation and its expected decision.

    Attributes:
        name: The scenario's unique name.
        description: The description of the situation.
        state: The cluster's state.
        resource: The resource whose address is decided.
        expected: The expected decision.
        extends: The name of the base scenario, or None.
        changes: The paths of the facts that differ from the base scenario.
        is_near_miss: Whether a single change gives the base scenario another reason.
        ec2_shows: The key of the node on which a lookup finds the IP, `none`, or "" for no lookup.
        keys: The scenario's key for each node, by instance ID.
    """

    name: str
    description: str
    state: ClusterState
    resource: str
    expected: Outcome
    extends: str | None
    changes: tuple[str, ...]
    is_near_miss: bool
    ec2_shows: str
    keys: Mapping[str, str]

    def decide(self) -> Step:
        """Return the arbiter's next step."""
        return decide(self.get_state_after_lookup(), self.resource, POLICY, NOW)

    def get_state_after_lookup(self) -> ClusterState:
        """Return the state, including the result of a lookup that is due and that is specified."""
        step = decide(self.state, self.resource, POLICY, NOW)
        if step.call is not Call.LOCATE or not self.ec2_shows:
            return self.state
        locations = {key: self.state.nodes[each].location for each, key in self.keys.items()}
        location = locations.get(self.ec2_shows)
        context = DecisionContext(self.state, step.address, POLICY, NOW)
        result = record_location(context, location, "eipassoc-new" if location else None)
        return self.state.with_addresses(result.address)


@cache
def load_scenarios(folder: Path = SCENARIO_FOLDER) -> dict[str, Scenario]:
    """Return all scenarios by name, in file and line order.

    Raises:
        ScenarioError: A key or name is unknown, missing or duplicated.
    """
    raw: dict[str, dict[str, Any]] = {}
    for path in sorted(folder.glob("*.yaml")):
        for entry in yaml.load(path.read_text(encoding="utf-8"), yaml.CSafeLoader):
            name = entry.get("name")
            if not isinstance(name, str) or name in raw:
                raise ScenarioError(
                    f"{path.name}: a scenario has a missing or duplicate name: {name}"
                )
            raw[name] = entry
    return {name: parse_scenario(name, raw) for name in raw}


def parse_scenario(name: str, raw: dict[str, dict[str, Any]]) -> Scenario:
    """Build one scenario, including the facts that it inherits."""
    root = Section(name, _merge_with_base(name, raw))
    expect = root.take_section("expect")
    nodes = root.take_sections("nodes")
    names = tuple(node.take("name", key) for key, node in nodes.items())
    nodes_by_key = {
        key: parse_node(node, number, names[number - 1], names)
        for number, (key, node) in enumerate(nodes.items(), 1)
    }
    instances = {key: node.instance_id for key, node in nodes_by_key.items()}
    addresses = {
        resource: parse_address(section, resource, number, instances)
        for number, (resource, section) in enumerate(root.take_sections("addresses").items(), 1)
    }
    members, joining = (
        tuple(instances[key] for key in root.take_strings(kind))
        for kind in ("confirmed", "joining")
    )
    gaps = {}
    if root.has("gap_ended"):
        gaps = dict.fromkeys(addresses, NOW - root.take_age_ms("gap_ended"))
    scenario = Scenario(
        name=root.take_str("name"),
        description=root.take_str("description"),
        state=ClusterState(
            cluster_id="web",
            version=12,
            nodes={node.instance_id: node for node in nodes_by_key.values()},
            addresses=addresses,
            membership=Membership(members, joining),
            gap_ended_at_ms=gaps,
        ),
        resource=root.take_str("address", next(iter(addresses), "")),
        expected=_parse_expected(expect, root.take_str("message")),
        extends=root.take("extends"),
        changes=tuple(root.take("changes", {})),
        is_near_miss=root.take_bool("near_miss", default=False),
        ec2_shows=take_choice(root, "ec2_shows", "", ("", "none", *nodes)),
        keys={instance: key for key, instance in instances.items()},
    )
    root.reject_unknown_keys()
    return scenario


def _merge_with_base(name: str, raw: dict[str, dict[str, Any]]) -> dict[str, Any]:
    """Return a scenario's document merged with that of its base scenario."""
    entry = raw[name]
    if "extends" not in entry:
        return entry
    if entry["extends"] not in raw:
        raise ScenarioError(f"{name}: extends {entry['extends']!r}, which is not a scenario")
    base = copy.deepcopy(_merge_with_base(entry["extends"], raw))
    for key in ("extends", "changes", "near_miss", "description", "expect", "message"):
        base.pop(key, None)
    for path, value in entry.get("changes", {}).items():
        *parents, last = path.split(".")
        place = base
        for parent in parents:
            place = place.setdefault(parent, {})
        place[last] = value
    unknown = set(entry) - {
        "name",
        "description",
        "extends",
        "changes",
        "near_miss",
        "expect",
        "message",
    }
    if unknown:
        raise ScenarioError(f"{name}: changes belong under `changes`: {', '.join(sorted(unknown))}")
    return {**base, **entry}


def _parse_expected(section: Section, message: str) -> Outcome:
    expected = Outcome(
        rule=section.take_str("rule"),
        kind=take_choice(section, "kind", "", ("keep", "update", "grant")),
        message=message,
        to=section.take("to"),
        call=section.take("call"),
    )
    section.reject_unknown_keys()
    return expected


def run_scenario(scenario: Scenario) -> Outcome:
    """Return the actual decision for a scenario, for comparison with the expected one."""
    before, step = scenario.get_state_after_lookup().addresses[scenario.resource], scenario.decide()
    kind, to = "keep" if step.address == before else "update", None
    if step.address.decision.term > before.decision.term:
        kind, to = "grant", scenario.keys[step.address.decision.holder or ""]
    return Outcome(step.rule.value, kind, step.message, to, step.call.value if step.call else None)
