"""Restores defects of version 0.5.0, and requires the seeds in CI to find each of them."""

from __future__ import annotations

import xml.etree.ElementTree as ET

import pytest
from eip_agent.pacemaker import runner
from eip_agent.pacemaker.cib import Configuration
from eip_agent.pacemaker.setup import merges

from tests.e2e.generated_clusters.generator import generate
from tests.e2e.generated_clusters.properties import (
    Property,
    check_move,
    check_setup,
    check_switchover,
)
from tests.e2e.generated_clusters.runs import CI_SEEDS, check_cluster

pytestmark = pytest.mark.timeout(900)  # A test can need all seeds.


def find_first_violation(check: Property) -> str:
    results = (check_cluster(generate(seed), [check]) for seed in CI_SEEDS)
    return next((result.violations[check] for result in results if result.violations), "")


def test_preference_without_a_default_stickiness_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(merges, "_plan_stickiness", lambda *_: None)
    assert find_first_violation(check_move) == "the service does not stay on its new node"


def test_parser_that_drops_comments_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(runner, "parse_xml", lambda text, _: ET.fromstring(text))  # noqa: S314
    assert find_first_violation(check_setup) == "setup reorders resources"


def test_switchover_that_bans_only_the_anchors_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Configuration, "find_movable", Configuration.find_anchors)
    assert find_first_violation(check_switchover) == "the switchover is refused"
