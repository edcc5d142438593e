"""Tests of when EC2 dry runs are made. CloudTrail records each one like a real change."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from dataclasses import replace
from typing import Any, cast

import pytest
from eip_arbiter.api.handler import dispatch
from eip_arbiter.api.requests import Dependencies
from eip_arbiter.decision.policy import DAY_MS, HOUR_MS
from eip_arbiter.health.models import CheckResult, DryRuns
from eip_arbiter.reconciler.dry_runs import build_fingerprint, is_due
from eip_arbiter.reconciler.loop import DRY_RUN_TIME_LIMIT_MS
from eip_contract.address import FailureKind
from eip_contract.state import ClusterState

from tests.support.builders import NOW, holding, snapshot, standing_by
from tests.support.cluster_driver import Cluster
from tests.support.lambda_context import FakeLambdaContext
from tests.support.local_arbiter import LocalArbiter
from tests.support.local_reconciler import LocalReconciler, SingleClusterEc2
from tests.support.stack_fixtures import needs_dynamodb
from tools.lab.emulator.cloud import AwsEmulator
from tools.lab.emulator.faults import Fault

pytestmark = pytest.mark.usefixtures("each_store")

MINUTE_MS = 60_000
DENIAL = (
    "n2 cannot get the floating IP from the arbiter: "
    "an EC2 dry run failed with UnauthorizedOperation."
)


def count_changing_calls(cluster: Cluster, since: float) -> Counter[str]:
    """Count the EC2 calls that CloudTrail does not record as read-only."""
    calls = (call for call in cluster.calls(since, "local") if call.service == "ec2")
    return Counter(call.operation for call in calls if not call.operation.startswith("Describe"))


def run_and_count(reconciler: LocalReconciler, after_seconds: float = 0) -> int:
    """Run the reconciler on a healthy cluster, and return the number of its dry runs."""
    cluster = reconciler.cluster
    since = cluster.aws.journal.now()
    reconciler.run_after_reports(cluster.runs("n1"), cluster.stands_by("n2"), seconds=after_seconds)
    return count_changing_calls(cluster, since).total()


def deny_moves(aws: AwsEmulator) -> Fault:
    denial: dict[str, Any] = {"code": "UnauthorizedOperation", "status": 403}
    return aws.faults.set("error", principal="local", operation="AssociateAddress", **denial)


def run_doctor(reconciler: LocalReconciler, *, is_read_only: bool) -> dict[str, Any]:
    local = reconciler.local
    dependencies = Dependencies(local.arbiter, local.fleet, reconciler.reconciler.ec2)
    request = {"action": "doctor", "cluster": reconciler.cluster.id}
    return dispatch(dependencies, request, FakeLambdaContext(25_000), is_read_only=is_read_only)


def list_due_times(state: ClusterState, days: int, *, is_denied: bool = False) -> list[int]:
    """Return when a reconciler that runs every minute would make the cluster's dry runs."""
    errors = {"eip": {"i-1": "UnauthorizedOperation"}} if is_denied else {}
    last_check, times = CheckResult(), []
    for now_ms in range(NOW, NOW + days * DAY_MS, MINUTE_MS):
        if is_due(state, last_check, now_ms):
            times.append(now_ms)
            dry_runs = DryRuns(now_ms, build_fingerprint(state, last_check), errors, NOW)
            last_check = CheckResult(dry_runs=dry_runs)
    return times


@pytest.mark.slow
def test_idle_clusters_are_tested_once_a_day_at_different_times() -> None:
    state, hours = snapshot(holding(), standing_by()), set()
    first, *daily = list_due_times(state, days=3)
    assert (first, daily) == (NOW, [daily[0] + day * DAY_MS for day in range(3)])
    for number in range(12):
        _, due_ms = list_due_times(replace(state, cluster_id=f"web{number}"), days=1)
        hours.add(due_ms // HOUR_MS)
    assert len(hours) >= 6


def test_lasting_denial_is_tested_less_and_less_often() -> None:
    times = list_due_times(snapshot(holding(), standing_by()), days=4, is_denied=True)
    assert [(at_ms - NOW) // MINUTE_MS for at_ms in times[:5]] == [0, 1, 2, 4, 8]
    assert sum(at_ms < NOW + DAY_MS for at_ms in times) <= 14
    assert sum(at_ms >= NOW + 3 * DAY_MS for at_ms in times) == 1


@pytest.mark.slow
def test_idle_overlay_cluster_tests_each_ip_node_and_route_table_once(
    aws: AwsEmulator, new_cluster: Callable[..., Cluster], routing: LocalArbiter
) -> None:
    cluster, local = new_cluster(overlays={"vip": "10.99.0.10"}), routing

    def deliver(report: Any, **changes: Any) -> None:
        resources = dict.fromkeys(("eip", "vip"), report.resources["eip"])
        local.deliver(replace(report, resources=resources, **changes))

    deliver(cluster.stands_by("n2"))
    for _ in range(2):
        deliver(cluster.claims("n1", lost=()), pending_claims=("eip", "vip"))
    runner = LocalReconciler(local, cluster)
    ec2 = SingleClusterEc2(local.ec2, cluster.id, cast("Any", local.arbiter.providers))
    runner.reconciler = replace(runner.reconciler, ec2=ec2)
    since = aws.journal.now()
    for _ in range(5):
        deliver(cluster.runs("n1"))
        deliver(cluster.stands_by("n2"))
        runner.run_once(0)
    tables = len(cluster.world.overlays["vip"].tables)
    expected = {"AssociateAddress": 2, "ReplaceRoute": 2 * tables}
    assert count_changing_calls(cluster, since) == expected


@pytest.mark.slow
def test_dry_runs_are_repeated_after_a_day(local_reconciler: LocalReconciler) -> None:
    counts = [run_and_count(local_reconciler, seconds) for seconds in (0, 0, DAY_MS / 1000, 0)]
    assert counts == [2, 0, 2, 0]


@pytest.mark.slow
def test_dry_runs_are_repeated_after_a_node_has_joined(
    new_cluster: Callable[..., Cluster], local: LocalArbiter
) -> None:
    cluster = new_cluster(3)
    local.deliver(cluster.stands_by("n2"))
    local.deliver(cluster.runs("n1"))
    reconciler = LocalReconciler(local, cluster)
    assert run_and_count(reconciler) == 2
    local.deliver(cluster.stands_by("n3"))
    assert run_and_count(reconciler) == 3


def test_dry_runs_are_repeated_after_a_tag_has_changed(
    aws: AwsEmulator, local_reconciler: LocalReconciler, cluster: Cluster
) -> None:
    run_and_count(local_reconciler)
    aws.client("ec2", "inspector").create_tags(
        Resources=[cluster.world.addresses["eip"].allocation_id],
        Tags=[{"Key": "eip-arbiter:stack", "Value": "another-stack"}],
    )
    assert run_and_count(local_reconciler) > 0


def test_denial_stays_until_a_later_dry_run_succeeds(
    aws: AwsEmulator, local_reconciler: LocalReconciler
) -> None:
    fault = deny_moves(aws)
    run_and_count(local_reconciler)
    fault.clear()
    fault = aws.faults.set("throttle", principal="local", operation="AssociateAddress")
    assert run_and_count(local_reconciler, 60) == 1, "throttling must end the dry runs"
    assert local_reconciler.problems.startswith(DENIAL)
    fault.clear()
    run_and_count(local_reconciler, 60)
    assert local_reconciler.problems == ""


def test_no_dry_run_competes_with_a_throttled_move(
    aws: AwsEmulator, cluster: Cluster, local: LocalArbiter, local_reconciler: LocalReconciler
) -> None:
    claim = local.time_out_n1(cluster)
    fault = aws.faults.set("throttle", operation="AssociateAddress")
    local.deliver(claim)
    fault.clear()
    assert cluster.address.decision.failure is FailureKind.THROTTLED
    since = aws.journal.now()
    local_reconciler.run_once(0)
    assert "DryRunOperation" not in {call.outcome for call in cluster.calls(since, "local")}


def test_slow_run_leaves_its_dry_runs_to_the_next_run(
    local_reconciler: LocalReconciler, monkeypatch: pytest.MonkeyPatch
) -> None:
    ec2 = local_reconciler.reconciler.ec2
    describe_nodes = ec2.describe_tagged_nodes

    def describe_nodes_slowly() -> Any:
        local_reconciler.local.now_ms += DRY_RUN_TIME_LIMIT_MS
        return describe_nodes()

    with monkeypatch.context() as patch:
        patch.setattr(ec2, "describe_tagged_nodes", describe_nodes_slowly)
        assert run_and_count(local_reconciler) == 0
    assert run_and_count(local_reconciler) == 2


def test_operators_doctor_updates_the_status(
    aws: AwsEmulator, local_reconciler: LocalReconciler
) -> None:
    run_and_count(local_reconciler)
    fault = deny_moves(aws)
    run_doctor(local_reconciler, is_read_only=False)
    assert local_reconciler.problems.startswith(DENIAL)
    fault.clear()
    run_doctor(local_reconciler, is_read_only=False)
    assert local_reconciler.problems == ""
    assert run_and_count(local_reconciler) == 0


@needs_dynamodb
def test_readers_doctor_shows_the_stored_result_and_only_reads_the_table(
    aws: AwsEmulator, cluster: Cluster, local_reconciler: LocalReconciler
) -> None:
    def read_checks() -> str:
        since = aws.journal.now()
        response = run_doctor(local_reconciler, is_read_only=True)
        assert {call.operation for call in cluster.calls(since, "local")} == {"GetItem"}
        return f"{response['message']} {response['checks']}"

    local_reconciler.send_heartbeats()
    assert "the EC2 dry run is still pending" in read_checks()
    run_and_count(local_reconciler)
    deny_moves(aws)
    assert "the EC2 dry run succeeded 0 s ago" in read_checks()
    run_and_count(local_reconciler, DAY_MS / 1000)
    assert DENIAL in read_checks()
