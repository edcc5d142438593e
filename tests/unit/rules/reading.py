"""Loads the corpus files into cluster states, policies and expected decisions.

A scenario lists its differences from a healthy cluster, in which every node has just reported, is
online, can reach all other nodes, and has had the resource stopped for a minute. A scenario with
`like` is a copy of another scenario, with the changes that `but` lists by path.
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
from eip_arbiter.decision.models import ClusterState, Decision, Grant, Policy

from tests.support.builders import NOW
from tests.unit.rules.facts import address_from, choice, node_from, policy_from
from tests.unit.rules.fields import CorpusError, Section

CORPUS = Path(__file__).with_name("corpus")


@dataclass(frozen=True, slots=True)
class Expected:
    """The decision that a scenario expects.

    Attributes:
        rule: The ID of the rule that decides.
        kind: `keep`, `update`, `grant` or `resume`.
        message: The decision's message.
        to: The scenario's key for the node that gets the grant, or None.
        routine: Whether the decision is routine.
    """

    rule: str
    kind: str
    message: str
    to: str | None
    routine: bool


@dataclass(frozen=True, slots=True)
class Scenario:
    """One situation and its expected decision.

    Attributes:
        name: The scenario's unique name.
        description: The description of the situation.
        snapshot: The cluster's state.
        resource: The resource whose address is decided.
        policy: The policy that the rules use.
        expected: The expected decision.
        like: The name of the base scenario, or None.
        but: The paths of the facts that differ from the base scenario.
        narrowly_not: For a near miss, the rule that decides the base scenario, which differs in one
            fact.
        keys: The scenario's key for each node, by instance ID.
    """

    name: str
    description: str
    snapshot: ClusterState
    resource: str
    policy: Policy
    expected: Expected
    like: str | None
    but: tuple[str, ...]
    narrowly_not: str | None
    keys: Mapping[str, str]

    def decided(self) -> Decision:
        """Return the decision of the production rules."""
        return decide(self.snapshot, self.resource, self.policy, NOW)


@cache
def corpus(folder: Path = CORPUS) -> dict[str, Scenario]:
    """Return all scenarios by name, in file and line order.

    Raises:
        CorpusError: A key or name is unknown, missing or duplicated.
    """
    raw: dict[str, dict[str, Any]] = {}
    for path in sorted(folder.glob("*.yaml")):
        for entry in yaml.safe_load(path.read_text(encoding="utf-8")):
            name = entry.get("name")
            if not isinstance(name, str) or name in raw:
                raise CorpusError(
                    f"{path.name}: a scenario has a missing or duplicate name: {name}"
                )
            raw[name] = entry
    return {name: read(name, raw) for name in raw}


def read(name: str, raw: dict[str, dict[str, Any]]) -> Scenario:
    """Build one scenario, including the facts that it inherits."""
    root = Section(name, expanded(name, raw))
    expect = root.section("expect")
    nodes = root.sections("nodes")
    names = tuple(node.take("name", key) for key, node in nodes.items())
    nodes_by_key = {
        key: node_from(node, number, names[number - 1], names)
        for number, (key, node) in enumerate(nodes.items(), 1)
    }
    instances = {key: node.instance_id for key, node in nodes_by_key.items()}
    addresses = {
        resource: address_from(section, resource, number, instances)
        for number, (resource, section) in enumerate(root.sections("addresses").items(), 1)
    }
    paused_ms = root.duration_ms("paused_for", "0 s")
    scenario = Scenario(
        name=root.text("name"),
        description=root.text("description"),
        snapshot=ClusterState(
            cluster_id="web",
            version=12,
            nodes={node.instance_id: node for node in nodes_by_key.values()},
            addresses=addresses,
            paused_until_ms=NOW + paused_ms if paused_ms else 0,
        ),
        resource=root.text("address", next(iter(addresses), "")),
        policy=policy_from(root.section("policy")),
        expected=_expected(expect),
        like=root.take("like"),
        but=tuple(root.take("but", {})),
        narrowly_not=root.take("narrowly_not"),
        keys={instance: key for key, instance in instances.items()},
    )
    root.end()
    return scenario


def expanded(name: str, raw: dict[str, dict[str, Any]]) -> dict[str, Any]:
    """Return a scenario's document merged with that of its base scenario."""
    entry = raw[name]
    if "like" not in entry:
        return entry
    if entry["like"] not in raw:
        raise CorpusError(f"{name}: is like {entry['like']!r}, which is not a scenario")
    base = copy.deepcopy(expanded(entry["like"], raw))
    for key in ("like", "but", "narrowly_not", "description", "expect"):
        base.pop(key, None)
    for path, value in entry.get("but", {}).items():
        *parents, last = path.split(".")
        place = base
        for parent in parents:
            place = place.setdefault(parent, {})
        place[last] = value
    unknown = set(entry) - {"name", "description", "like", "but", "narrowly_not", "expect"}
    if unknown:
        raise CorpusError(f"{name}: changes belong under `but`: {', '.join(sorted(unknown))}")
    return {**base, **entry}


def _expected(section: Section) -> Expected:
    expected = Expected(
        rule=section.text("rule"),
        kind=choice(section, "kind", "", ("keep", "update", "grant", "resume")),
        message=section.text("message"),
        to=section.take("to"),
        routine=section.flag("routine", default=False),
    )
    section.end()
    return expected


def found(scenario: Scenario) -> Expected:
    """Return the actual decision for a scenario, in the format of the corpus."""
    decision = scenario.decided()
    to = scenario.keys[decision.holder] if isinstance(decision, Grant) else None
    return Expected(
        rule=decision.rule,
        kind=type(decision).__name__.lower(),
        message=decision.message,
        to=to,
        routine=getattr(decision, "is_routine", False),
    )
