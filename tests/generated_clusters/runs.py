"""Checks the properties of one cluster, and whether a run of many clusters has checked enough."""

from __future__ import annotations

import functools
from collections.abc import Sequence
from dataclasses import dataclass, field

from tests.generated_clusters import product
from tests.generated_clusters.cib_builder import build_cib
from tests.generated_clusters.generator import Facts, generate, select
from tests.generated_clusters.oracle import State, ToolError, set_standby, settle
from tests.generated_clusters.properties import (
    PROPERTIES,
    Case,
    NotApplicable,
    Property,
    Violation,
)

CI_SEEDS = range(1, 81)
"""A seed takes about 2 s of CPU time."""
_MAX_UNUSABLE_SHARE = 0.25
"""Random constraints can contradict each other, so some clusters never run all their resources."""


@dataclass
class Result:
    """The result of checking the properties in one generated cluster.

    Attributes:
        facts: The cluster's description.
        is_usable: Whether the stock cluster runs all its resources, and serves the clients.
        evaluated: The properties that could have failed.
        violations: The message for each property that has failed.
    """

    facts: Facts
    is_usable: bool
    evaluated: set[Property] = field(default_factory=set)
    violations: dict[Property, str] = field(default_factory=dict)


@functools.cache
def check_seed(seed: int, properties: tuple[Property, ...] = PROPERTIES) -> Result:
    """Check some properties of the cluster that a seed generates."""
    return check_cluster(generate(seed), properties)


def check_cluster(facts: Facts, properties: Sequence[Property] = PROPERTIES) -> Result:
    """Start a cluster, and check some properties. Only the stock cluster can make it unusable."""
    stock = _start(facts)
    names = {name for (name,) in select(facts, "primitive", "clone", "promotable")}
    result = Result(facts, is_usable=bool(stock.server) and names <= stock.running)
    case = Case(facts, stock)
    for check in properties if result.is_usable else ():
        try:
            check(case)
        except NotApplicable:
            continue
        except (Violation, ToolError, *product.ERRORS) as error:
            result.violations[check] = str(error)
        result.evaluated.add(check)
    return result


def list_coverage_errors(
    results: Sequence[Result], properties: Sequence[Property] = PROPERTIES
) -> list[str]:
    """Return the reasons why a run proves too little, even if it has found no violation."""
    errors = [
        f"{check.__name__} was never evaluated"
        for check in properties
        if not any(check in result.evaluated for result in results)
    ]
    unusable = sum(not result.is_usable for result in results)
    if unusable > _MAX_UNUSABLE_SHARE * len(results):
        errors.append(f"{unusable} of {len(results)} clusters are unusable")
    return errors


def _start(facts: Facts) -> State:
    cib = build_cib(facts)
    if "built on n1" in facts:
        return settle(set_standby(cib, "n2", "n3")).with_standby()
    return settle(cib)
