"""Tests for moves to a node whose agent is dead, and for moves that cannot finish."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

import pytest
from eip_contract.address import Phase
from eip_contract.report import NodeReport, RequestProgress, RequestState

from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter
from tests.support.local_reconciler import LocalReconciler
from tools.lab.emulator.faults import Fault

pytestmark = pytest.mark.usefixtures("each_store")

InjectFault = Callable[..., Fault]


@pytest.fixture
def cluster(new_cluster: Callable[..., Cluster], local: LocalArbiter) -> Cluster:
    """Return three confirmed members that have just reported. n1 has the IP."""
    created = new_cluster(nodes=3)
    local.settle_on_n1(created)
    peers = (created.instance("n2"), created.instance("n3"))
    local.deliver(created.runs("n1", peers=peers), after_seconds=30)
    local.deliver(created.stands_by("n2"))
    local.deliver(created.stands_by("n3", active_on=("n1",)))
    return created


def witnesses_failover(cluster: Cluster) -> NodeReport:
    """Build a report in which n3 has long been without n1, and sees the service on n2."""
    report = cluster.stands_by("n3", lost=("n1",), active_on=("n2",), next_report_within_ms=1_000)
    return replace(report, suspects={"n1": 60_000})


def test_ip_follows_the_service_to_a_node_without_an_agent_and_back(
    cluster: Cluster, local: LocalArbiter
) -> None:
    local.deliver(cluster.stands_by("n1", active_on=("n2",)), after_seconds=5)
    assert (cluster.world.holder(), cluster.address.decision.rule) == ("n2", "witness")
    # The new report of n3 has an old view, which must not move the IP back.
    old = cluster.stands_by("n3", active_on=("n1",))
    local.deliver(replace(old, age_ms=8_000), after_seconds=3)
    assert cluster.address.decision.term == 2
    local.deliver(cluster.claims("n1", lost=()), after_seconds=60)
    assert cluster.world.holder() == "n1"


def test_old_report_of_the_target_does_not_block_a_failed_move(
    cluster: Cluster, local: LocalArbiter, inject_associate_fault: InjectFault
) -> None:
    """The last report of n2 shows a stopped service, and n1 may have the IP and is silent."""
    fault = inject_associate_fault("throttle")
    for _ in range(4):
        local.deliver(witnesses_failover(cluster), after_seconds=1.5)
    assert (cluster.holder, cluster.address.decision.phase) == ("n2", Phase.MOVING)
    fault.clear()
    local.deliver(witnesses_failover(cluster), after_seconds=30)
    assert (cluster.world.holder(), cluster.address.decision.phase) == ("n2", Phase.SETTLED)


def test_delayed_witness_does_not_move_the_ip_to_a_node_that_has_failed_since(
    cluster: Cluster, local: LocalArbiter
) -> None:
    local.wait(5)
    witness, sent_at_ms = cluster.stands_by("n1", active_on=("n2",)), local.now_ms
    local.deliver(cluster.stands_by("n2", failed_resource="eip"), after_seconds=2)
    local.wait(3)
    local.arbiter.on_report(witness, sent_at_ms)
    assert cluster.address.decision.term == 1


def test_outage_of_the_arbiter_does_not_count_as_silence_for_a_witness(
    cluster: Cluster, local: LocalArbiter
) -> None:
    for after_seconds in (5, 15, 1, 1):
        local.deliver(witnesses_failover(cluster), after_seconds)
    assert cluster.address.decision.term == 1
    local.deliver(witnesses_failover(cluster), after_seconds=1)
    assert cluster.world.holder() == "n2"


def test_ip_follows_the_service_if_the_agent_of_a_requested_target_dies(
    cluster: Cluster, local: LocalArbiter
) -> None:
    local.request_failover(cluster)
    progress = RequestProgress("ops-1", RequestState.MOVING)
    local.deliver(cluster.stands_by("n2", request=progress, next_report_within_ms=1_000))
    local.deliver(cluster.stands_by("n1"), after_seconds=5)
    assert cluster.address.decision.request is None
    local.deliver(cluster.stands_by("n1", active_on=("n2",)))
    assert cluster.world.holder() == "n2"


def test_reconciler_does_not_resume_a_move_to_a_node_that_no_longer_reports(
    cluster: Cluster, local: LocalArbiter, inject_associate_fault: InjectFault
) -> None:
    fault = inject_associate_fault("throttle")
    local.deliver(cluster.stands_by("n1"))
    local.deliver(cluster.claims("n2", lost=()))
    fault.clear()
    LocalReconciler(local, cluster).run_once(after_seconds=600)
    assert (cluster.world.holder(), cluster.address.decision.phase) == ("n1", Phase.MOVING)
    local.deliver(cluster.runs("n2", public_ips=()))
    assert cluster.world.holder() == "n2"


@pytest.mark.slow_after_first
@pytest.mark.parametrize("is_failback_denied", [False, True])
def test_denied_switchover_creates_one_failback_request(
    cluster: Cluster,
    local: LocalArbiter,
    inject_associate_fault: InjectFault,
    is_failback_denied: bool,
) -> None:
    local.request_failover(cluster)
    fault = inject_associate_fault("error", code="UnauthorizedOperation", status=403)
    local.deliver(cluster.stands_by("n1"))
    local.deliver(cluster.claims("n2", lost=()))
    local.deliver(cluster.runs("n2", public_ips=()))
    request = cluster.address.decision.request
    assert request is not None
    assert (request.id, request.target) == ("ops-1-back", cluster.instance("n1"))
    assert request.is_failback

    if not is_failback_denied:
        fault.clear()
    local.deliver(cluster.stands_by("n2"))
    local.deliver(cluster.claims("n1", lost=()), after_seconds=3)
    local.deliver(cluster.completes("n1", "ops-1-back"))
    assert (cluster.holder, cluster.world.holder(), cluster.address.decision.request) == (
        "n1",
        "n1",
        None,
    )
