"""Restores defects of earlier versions, and requires the seeds in CI to find each of them."""

from __future__ import annotations

import xml.etree.ElementTree as ET

import pytest
from eip_agent.cluster import Mode
from eip_agent.pacemaker import runner, scheduler
from eip_agent.pacemaker.cib import Configuration
from eip_agent.pacemaker.crm_mon import ResourceStatus
from eip_agent.pacemaker.services import ClusterView
from eip_agent.setup.swap import merges

from tests.generated_clusters.generator import generate
from tests.generated_clusters.properties import (
    Property,
    check_disabled_service,
    check_move,
    check_no_false_outage,
    check_outage,
    check_setup,
    check_switchover,
    check_switchover_prediction,
    check_wait,
)
from tests.generated_clusters.runs import CI_SEEDS, check_cluster

pytestmark = [pytest.mark.nightly, pytest.mark.timeout(900)]  # A test can need all seeds.


def find_first_violation(check: Property) -> str:
    results = (check_cluster(generate(seed), [check]) for seed in CI_SEEDS)
    return next((result.violations[check] for result in results if result.violations), "")


def test_preference_without_a_default_stickiness_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(merges, "_plan_stickiness", lambda *_: ())
    assert find_first_violation(check_move) == "the service does not stay on its new node"


def test_parser_that_drops_comments_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(runner, "parse_xml", lambda text, _: ET.fromstring(text))  # noqa: S314
    assert find_first_violation(check_setup) == "setup reorders resources"


def test_switchover_that_bans_only_the_anchors_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Configuration, "find_movable", Configuration.find_anchors)
    assert find_first_violation(check_switchover) == "the switchover is refused"


def test_switchover_that_does_not_last_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(scheduler, "would_move_last", scheduler.could_run)
    violation = find_first_violation(check_switchover_prediction)
    assert violation == "an accepted switchover does not last"


def test_needless_refusal_of_a_switchover_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(scheduler, "would_move_last", lambda *_: False)
    violation = find_first_violation(check_switchover_prediction)
    assert violation == "a refused switchover would have worked and lasted"


@pytest.mark.parametrize(
    ("later", "violation"),
    [
        ([], "a resource can start before the IP has arrived"),
        (["app"], "a start waits although nothing is ordered after it"),
    ],
)
def test_wait_that_ignores_the_orders_is_found(
    monkeypatch: pytest.MonkeyPatch, later: list[str], violation: str
) -> None:
    monkeypatch.setattr(Configuration, "find_later", lambda *_: later)
    assert find_first_violation(check_wait) == violation


def test_maintenance_mode_of_one_node_that_counts_for_all_is_found(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    is_unmanaged = ResourceStatus.is_unmanaged

    def is_unmanaged_anywhere(status: ResourceStatus, primitive: str, _node: str) -> bool:
        return any(is_unmanaged(status, primitive, node) for node in ("n1", "n2", "n3"))

    monkeypatch.setattr(ResourceStatus, "is_unmanaged", is_unmanaged_anywhere)
    assert find_first_violation(check_outage) == "not DOWN while no node serves the clients"


def test_maintenance_mode_that_overrides_a_disabled_service_is_found(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    get_mode = ClusterView._get_mode  # noqa: SLF001 - The defect is in this method.

    def prefer_unmanaged(view: ClusterView, part: str) -> Mode:
        return Mode.UNMANAGED if part in view.status.unmanaged else get_mode(view, part)

    monkeypatch.setattr(ClusterView, "_get_mode", prefer_unmanaged)
    violation = find_first_violation(check_disabled_service)
    assert violation == "DOWN although an operator has disabled the application"


@pytest.mark.parametrize(
    ("method", "result"), [("_is_optional", False), ("_add_noncritical", None)]
)
def test_optional_resource_that_counts_as_part_of_the_service_is_found(
    monkeypatch: pytest.MonkeyPatch, method: str, result: bool | None
) -> None:
    monkeypatch.setattr(Configuration, method, lambda *_: result)
    assert find_first_violation(check_no_false_outage) == "DOWN while clients are served"
