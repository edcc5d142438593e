"""When an unfinished move waits, what ends the wait, and how operators see it."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from dataclasses import replace

import pytest
from eip_arbiter.dashboard.pages import Dashboard
from eip_contract.address import ElasticIp, Phase

from tests.support.arbiter.races import InterceptingProvider, long_running
from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter
from tests.support.local_reconciler import LocalReconciler
from tests.support.moves import ASSOCIATE, after_the_deadline
from tests.support.stack_fixtures import needs_dynamodb
from tools.lab.emulator.faults import Fault

pytestmark = pytest.mark.usefixtures("each_store")


@pytest.fixture
def throttled_cluster(
    cluster: Cluster, local: LocalArbiter, inject_associate_fault: Callable[..., Fault]
) -> Cluster:
    """Return a cluster in which n1 stopped reporting, and EC2 throttled the move to n2."""
    local.settle_on_n1(cluster)
    claim = local.time_out_n1(cluster)
    throttling = inject_associate_fault("throttle")
    local.deliver(claim)
    throttling.clear()
    after_the_deadline(local)
    local.clear_records()
    return cluster


@pytest.mark.parametrize("state", ["stopped", "failed"])
def test_move_waits_while_the_target_does_not_run_the_service(
    throttled_cluster: Cluster, local: LocalArbiter, state: str
) -> None:
    local.deliver(throttled_cluster.stands_by("n2", state=state))
    assert ASSOCIATE not in local.calls.made
    assert local.telemetry.get_labels("count") == [], "no failed move is counted"


@pytest.mark.parametrize("ec2_state", ["stopped", "terminated"])
def test_move_completes_as_soon_as_the_target_runs_the_service_again(
    throttled_cluster: Cluster, local: LocalArbiter, ec2_state: str
) -> None:
    local.deliver(throttled_cluster.stands_by("n2"))
    local.arbiter.on_instance_state(throttled_cluster.instance("n1"), ec2_state, local.now_ms)
    assert throttled_cluster.world.holder() == "n1"
    local.deliver(throttled_cluster.claims("n2"))
    assert throttled_cluster.world.holder() == "n2"


@pytest.mark.slow
def test_waiting_move_does_not_hide_that_no_node_runs_the_service(
    throttled_cluster: Cluster, local: LocalArbiter
) -> None:
    for _ in range(8):
        local.deliver(throttled_cluster.stands_by("n2"), after_seconds=9)
        local.deliver(throttled_cluster.stands_by("n1"))
    assert local.query("status", throttled_cluster)["state"] == "down"


def test_move_keeps_waiting_when_the_stopped_target_reports_an_unknown_state(
    throttled_cluster: Cluster, local: LocalArbiter
) -> None:
    local.deliver(throttled_cluster.stands_by("n2"))
    local.deliver(throttled_cluster.stands_by("n2", state="unknown"))
    assert throttled_cluster.world.holder() == "n1"
    assert len(throttled_cluster.history("update")) == 1, "the delay is recorded once"
    local.deliver(throttled_cluster.claims("n2"))
    assert throttled_cluster.world.holder() == "n2"


def test_move_waits_when_ec2_shows_the_target_as_stopped(
    throttled_cluster: Cluster, local: LocalArbiter
) -> None:
    local.arbiter.on_instance_state(throttled_cluster.instance("n2"), "stopped", local.now_ms)
    assert throttled_cluster.world.holder() == "n1"


def test_move_is_not_retried_from_a_state_read_before_the_target_stopped(
    throttled_cluster: Cluster, local: LocalArbiter
) -> None:
    read_earlier = throttled_cluster.snapshot
    local.deliver(throttled_cluster.stands_by("n2"))
    local.arbiter.reconcile(read_earlier)
    assert throttled_cluster.world.holder() == "n1"


@pytest.mark.parametrize("action", ["status", "doctor"])
def test_waiting_move_is_not_shown_as_an_ec2_failure_or_an_outage(
    throttled_cluster: Cluster, local: LocalArbiter, action: str
) -> None:
    local.deliver(throttled_cluster.stands_by("n2"), after_seconds=120)
    problems = local.call_api({"action": action, "cluster": throttled_cluster.id})["problems"]
    assert {problem["severity"] for problem in problems} == {"warning"}
    assert "EC2" not in json.dumps(problems)
    assert "move to n2 is waiting" in json.dumps(problems)
    assert not any(problem["details"].startswith("n2 ") for problem in problems)


@pytest.mark.slow
@needs_dynamodb
def test_dashboard_shows_the_ip_of_a_waiting_move_on_the_previous_node(
    throttled_cluster: Cluster, local: LocalArbiter, dashboard: Dashboard
) -> None:
    local.deliver(throttled_cluster.stands_by("n2"), after_seconds=120)
    page = dashboard.render({"cluster": throttled_cluster.id}, "arn")
    text = re.sub(r"(<[^>]*>)+", " ", page)
    assert f" {throttled_cluster.public_ip} n1 " in text


@pytest.mark.parametrize("ip_in_metadata", [True, False])
def test_cluster_is_down_when_the_ip_has_reached_the_stopped_target(
    local_reconciler: LocalReconciler,
    inject_associate_fault: Callable[..., Fault],
    ip_in_metadata: bool,
) -> None:
    """The EC2 call took effect, but its response was lost."""
    cluster, local = local_reconciler.cluster, local_reconciler.local
    claim = local.time_out_n1(cluster)
    lost_responses = inject_associate_fault("lost_reply")
    local.deliver(claim)
    lost_responses.clear()
    public_ips = (cluster.public_ip,) if ip_in_metadata else None
    local.deliver(cluster.stands_by("n2", public_ips=public_ips), after_seconds=70)
    if not ip_in_metadata:
        local_reconciler.run_once(1)
    assert local.call_api({"action": "status", "cluster": cluster.id})["severity"] == "critical"


def test_late_call_is_not_repaired_toward_a_node_that_has_stopped(
    cluster: Cluster, local: LocalArbiter
) -> None:
    """The slow call for n2 takes effect after n1 got the IP back and then stopped the service."""
    local.settle_on_n1(cluster)
    claim = local.time_out_n1(cluster)

    def fail_back_and_stop() -> None:
        after_the_deadline(local)
        local.deliver(cluster.stands_by("n2"))
        local.deliver(cluster.claims("n1", lost=()))
        local.deliver(cluster.stands_by("n1"))
        assert (cluster.holder, cluster.address.decision.phase) == ("n1", Phase.SETTLED)

    slow = InterceptingProvider(local, fail_back_and_stop, slow=True)
    replace(long_running(local), providers={ElasticIp.kind: slow}).on_report(claim, local.now_ms)
    assert cluster.world.holder() == "n2", "n2 may be serving without being able to report it"

    local.deliver(cluster.runs("n1", public_ips=()), after_seconds=16)
    assert cluster.world.holder() == "n1"
