"""A switchover excuses the move of another service's IP, but only for a limited time."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
from eip_arbiter.decision.failover_requests import SWITCHOVER_MS
from eip_arbiter.health.checker import ClusterHealth
from eip_arbiter.health.models import AlertState, CheckResult
from eip_contract.address import FailoverRequest
from eip_contract.report import RequestProgress, RequestState, ResourceReport, ResourceState
from eip_contract.state import ClusterState

from tests.support.builders import N1, NOW, address, get_decision, resource, snapshot
from tests.support.health.problems import CHECKER, list_kinds, n1, n2

RUNNING = resource(1, {"state": "started"}, for_ms=60_000)
IDLE = resource(2, {}, for_ms=60_000)
STOPPED = ResourceReport(ResourceState.STOPPED, 10_000)


def pending(age_ms: int, **changes: Any) -> dict[str, Any]:
    return {"request": FailoverRequest("r", N1, False, NOW - age_ms, NOW + 600_000, **changes)}


def completed(age_ms: int) -> dict[str, Any]:
    return {"requested_at_ms": NOW - age_ms}


def build_state(
    switchover: dict[str, Any], ers: ResourceReport = STOPPED, eip: ResourceReport = RUNNING
) -> ClusterState:
    """Return a cluster in which the switchover is for `eip`, and n1 also has the IP of `ers`."""
    done = RequestProgress("r", RequestState.DONE)
    state = snapshot(
        n1(resources={"eip": eip, "ers": ers}, public_ips=None, request=done),
        n2(resources={"eip": IDLE, "ers": IDLE}),
    )
    addresses = {"eip": address(**switchover), "ers": address(resource="ers", ip="203.0.113.11")}
    return replace(state, addresses=addresses)


def check(state: ClusterState, **last_check: Any) -> ClusterHealth:
    return CHECKER.check_cluster(state, CheckResult(**last_check))


@pytest.mark.parametrize("switchover", [pending(30_000), completed(SWITCHOVER_MS - 1)])
def test_move_of_another_ip_is_planned_work(switchover: dict[str, Any]) -> None:
    cluster = check(build_state(switchover))
    assert list_kinds(cluster) == ["planned"]
    assert "ers is stopped on n1" in cluster.message


OUTAGES = {
    "pending for too long": build_state(pending(SWITCHOVER_MS)),
    "completed too long ago": build_state(completed(SWITCHOVER_MS)),
    "began before a pending request": build_state(pending(5_000)),
    "began before a completed request": build_state(completed(5_000)),
    "failback": build_state(pending(30_000, is_failback=True)),
    "failure": build_state(completed(30_000), replace(STOPPED, state=ResourceState.FAILED)),
    "service that has already moved": build_state(completed(30_000), RUNNING, STOPPED),
}


@pytest.mark.parametrize("name", OUTAGES)
def test_switchover_does_not_hide_an_outage(name: str) -> None:
    assert check(OUTAGES[name]).severity == "critical"


def test_switchover_does_not_end_the_alert_of_another_ip() -> None:
    alerts = {"down": AlertState(NOW - 90_000, "critical", ("ers",))}
    assert check(build_state(completed(30_000)), alerts=alerts).severity == "critical"


def test_time_of_a_completed_request_is_stored_only_during_the_allowance() -> None:
    state = build_state(pending(30_000))
    ended = get_decision(state).address
    assert (ended.decision.request, ended.decision.requested_at_ms) == (None, NOW - 30_000)
    assert get_decision(state.with_addresses(ended)).address == ended
    expired = build_state(completed(SWITCHOVER_MS))
    assert get_decision(expired).address == address()


def test_time_of_a_completed_request_is_not_stored_without_another_service() -> None:
    state = build_state(pending(30_000))
    decision = get_decision(
        replace(state, addresses={"eip": state.addresses["eip"]})
    ).address.decision
    assert (decision.request, decision.requested_at_ms) == (None, 0)
