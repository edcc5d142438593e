"""Decisions, problems and alerts do not depend on the text of any message.

Each test compares the structured results of a normal run with those of a run with noise. It also
checks that the results vary between situations and that the noise reached the relevant records.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from typing import Any

import pytest
from eip_arbiter.api.queries import format_summary
from eip_arbiter.aws.fleet_store import decode_check_item, encode_check_result
from eip_arbiter.decision import decide
from eip_arbiter.health.models import CheckResult
from eip_arbiter.reconciler.alerts import update_alerts
from eip_contract.address import FailoverRequest
from eip_contract.history import RequestOutcome
from eip_contract.report import RequestProgress, RequestState
from eip_contract.state import ClusterState

from tests.support.builders import N2, NOW, POLICY, address, snapshot
from tests.support.health.control_plane_noise import assert_unchanged, get_baseline
from tests.support.health.problems import CHECKER, DOWN, LOST_N1, SERVED, n1, n2
from tests.support.noise import VARIANTS, Noise, rebuild, strip_text
from tests.unit.reasons.scenarios import load_scenarios

pytestmark = pytest.mark.nightly

WORDINGS = {**VARIANTS, "empty": ""}


@pytest.fixture(params=WORDINGS)
def noise(request: pytest.FixtureRequest) -> Noise:
    return Noise(WORDINGS[request.param])


def compute_decisions() -> dict[str, Any]:
    """Compute the next step of each example."""
    return {
        name: strip_text(decide(rebuild(each.get_state_after_lookup()), each.resource, POLICY, NOW))
        for name, each in load_scenarios().items()
    }


def test_rule_decisions_are_unchanged_by_noise(noise: Noise) -> None:
    assert_unchanged(compute_decisions, noise, "Step", "RequestEnd", "LastReport")


def compute_request_ends() -> dict[str, Any]:
    """End a request after its grant."""
    request = FailoverRequest("ops-1", N2, False, NOW - 30_000, NOW + 60_000)
    granted = address(holder=N2, changed_at_ms=NOW - 5_000, request=request)
    targets = {
        "completed": n2(state="started", request=RequestProgress("ops-1", RequestState.DONE)),
        "failed": n2(request=RequestProgress("ops-1", RequestState.FAILED, "a ban")),
    }
    results = {}
    for name, target in targets.items():
        state = snapshot(n1(state="stopped"), target, at=granted)
        decision = decide(state, "eip", POLICY, NOW)
        results[name] = decision.facts.request_outcome, strip_text(decision)
    return results


def test_end_of_a_failover_request_is_unchanged_by_noise(noise: Noise) -> None:
    outcomes = {name: outcome for name, (outcome, _) in get_baseline(compute_request_ends).items()}
    assert outcomes == {"completed": RequestOutcome.COMPLETED, "failed": RequestOutcome.FAILED}
    assert_unchanged(compute_request_ends, noise, "RequestEnd", "RequestProgress")


def list_example_clusters() -> Iterator[tuple[str, ClusterState, CheckResult]]:
    for name, (cluster, *_) in (DOWN | SERVED).items():
        last_check = CheckResult(
            {each.context.address.resource: each.findings for each in cluster.addresses}
        )
        assert cluster.state is not None
        yield name, cluster.state, last_check


def list_prediction_clusters() -> Iterator[tuple[str, ClusterState, CheckResult]]:
    """Yield each result of the scheduler in each situation in which that result matters."""
    for failed, could_run in itertools.product(("", "app"), (False, None)):
        fields: dict[str, Any] = {"could_run": could_run, "failed_resource": failed}
        situations = {
            "the only standby": (n1(ago_ms=35_000), n2(**LOST_N1, **fields)),
            "one of two standbys": (n1(), n2(), n2(3, **fields)),
            "the serving node": (n1(**fields), n2()),
            "the stopped active node": (n1(state="stopped", **fields), n2(**fields)),
        }
        for name, nodes in situations.items():
            state = snapshot(*nodes, at=address(changed_at_ms=NOW - 600_000))
            yield f"{name}: {failed}, could_run={could_run}", state, CheckResult()


def compute_problems() -> dict[str, Any]:
    results = {}
    for name, state, last_check in (*list_example_clusters(), *list_prediction_clusters()):
        cluster = CHECKER.check_cluster(rebuild(state), last_check)
        commands = tuple(problem.command for problem in cluster.problems)
        results[name] = commands, strip_text(cluster.problems), strip_text(format_summary(cluster))
    return results


def test_problems_and_commands_are_unchanged_by_noise(noise: Noise) -> None:
    commands = {each for found, *_ in get_baseline(compute_problems).values() for each in found}
    assert {"eip-arbiter status web", "eip-arbiter doctor web"} <= commands
    assert_unchanged(compute_problems, noise, "LastReport", "Fact", "Problem")


def compute_alerts() -> dict[str, Any]:
    """Open the alerts of each example cluster, store them, and switch to each other example."""
    clusters = {
        name: CHECKER.check_cluster(rebuild(state), last_check)
        for name, state, last_check in list_example_clusters()
    }
    results: dict[str, Any] = {}
    for first, before in clusters.items():
        alerts, opened = update_alerts(before, {}, NOW + 200_000)
        stored = decode_check_item({"result": encode_check_result(CheckResult(alerts=alerts))})
        results[first] = None, strip_text(opened)
        for second, after in clusters.items():
            alerts, events = update_alerts(after, stored.alerts, NOW + 260_000)
            kinds = tuple(event.detail_type for event in events)
            results[f"{first} -> {second}"] = kinds, strip_text((events, alerts))
    return results


def test_alert_transitions_are_unchanged_by_noise(noise: Noise) -> None:
    transitions = {kinds for kinds, _ in get_baseline(compute_alerts).values()}
    assert {(), ("Problem Opened",), ("Problem Resolved",)} <= transitions
    assert_unchanged(compute_alerts, noise, "Fact", "Problem")
