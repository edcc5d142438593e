"""Tests for the reconciler with many clusters: dry run rotation, batching and fault isolation."""

from __future__ import annotations

from dataclasses import replace
from typing import Any, cast

import pytest
from eip_arbiter.aws import fleet_store
from eip_arbiter.aws.fleet_store import DynamoDbFleetStore
from eip_arbiter.decision.context import RuleContext
from eip_arbiter.decision.models import ELASTIC_IP, Phase
from eip_arbiter.health.models import Ec2Findings
from eip_arbiter.ports import Ec2Error, FailureKind
from eip_arbiter.reconciler.loop import (
    DRY_RUN_CLUSTERS_PER_MINUTE,
    DRY_RUN_TIME_LIMIT_MS,
    DRY_RUNS_PER_MINUTE,
    STUCK_MOVE_AGE_MS,
    DryRunBudget,
    _has_active_move,
    _rotate_clusters,
)

from tests.support.builders import NOW, POLICY, address, snapshot
from tests.support.local_reconciler import LocalReconciler, SingleClusterEc2
from tools.lab.emulator.cloud import AwsEmulator


def test_cluster_of_another_stack_is_ignored(watched: LocalReconciler, new_cluster: Any) -> None:
    other = new_cluster()
    watched.reconciler = replace(
        watched.reconciler, ec2=SingleClusterEc2(watched.local.ec2, other.id)
    )
    assert watched.run_once(1) == {"clusters": 0, "not_ready": 0}


def test_dry_runs_rotate_through_all_clusters() -> None:
    cluster_ids = frozenset(f"c{number}" for number in range(3 * DRY_RUN_CLUSTERS_PER_MINUTE))
    rotations = [
        _rotate_clusters(cluster_ids, minute * 60_000) for minute in range(len(cluster_ids))
    ]
    assert all(sorted(rotation) == sorted(cluster_ids) for rotation in rotations)
    assert {
        cluster for rotation in rotations[:4] for cluster in rotation[-DRY_RUN_CLUSTERS_PER_MINUTE:]
    } == cluster_ids
    assert {rotation[-DRY_RUN_CLUSTERS_PER_MINUTE] for rotation in rotations} == cluster_ids, (
        "the order must rotate, because the last clusters get no dry run if the budget runs out"
    )
    assert _rotate_clusters(frozenset(), 0) == []


@pytest.mark.parametrize(
    ("age_ms", "throttled", "expected"),
    [(1_000, False, True), (STUCK_MOVE_AGE_MS, False, False), (STUCK_MOVE_AGE_MS, True, True)],
    ids=["now", "stuck", "throttled"],
)
def test_move_counts_as_active_unless_it_is_stuck_without_throttling(
    age_ms: int, *, throttled: bool, expected: bool
) -> None:
    moving = address(phase=Phase.MOVING, changed_at_ms=NOW - age_ms, throttled=throttled)
    assert _has_active_move(snapshot(at=moving), POLICY, NOW) is expected


class FakeEc2:
    """A fake EC2 client that denies or throttles every dry run."""

    def __init__(self, code: str = "UnauthorizedOperation") -> None:
        self.code, self.call_count = code, 0

    @property
    def providers(self) -> dict[str, Any]:
        """Return this fake as the provider of Elastic IPs."""
        return {ELASTIC_IP: self}

    def dry_run(self, *_place: str) -> str | None:
        self.call_count += 1
        if self.code == "RequestLimitExceeded":
            raise Ec2Error(self.code, "throttled", FailureKind.THROTTLED)
        return self.code


def test_throttling_stops_dry_runs_and_keeps_previous_findings(
    watched: LocalReconciler,
) -> None:
    watched.send_heartbeats()
    state = watched.cluster.snapshot
    policy, now = watched.local.arbiter.policy, watched.local.now_ms
    context = RuleContext(state, state.addresses["eip"], policy, now)
    tag_scan, denied = watched.reconciler.ec2.scan_tags(), DryRunBudget(cast("Any", FakeEc2()))
    findings = denied.check_address(context, tag_scan, None)
    assert findings == Ec2Findings(
        now, dry_run_errors={watched.cluster.instance("n2"): "UnauthorizedOperation"}
    )
    assert denied.remaining == DRY_RUNS_PER_MINUTE - 1
    throttled = DryRunBudget(cast("Any", FakeEc2("RequestLimitExceeded")))
    for _ in range(2):
        assert throttled.check_address(context, tag_scan, findings) == findings
    assert throttled.ec2.call_count == 1  # type: ignore[attr-defined]


def test_slow_reconciler_run_starts_no_dry_run(
    watched: LocalReconciler, monkeypatch: pytest.MonkeyPatch
) -> None:
    watched.send_heartbeats()
    ec2, describe_nodes = FakeEc2(), watched.reconciler.ec2.describe_tagged_nodes

    def describe_nodes_slowly() -> Any:
        watched.local.now_ms += DRY_RUN_TIME_LIMIT_MS
        watched.send_heartbeats()
        return describe_nodes()

    monkeypatch.setattr(watched.reconciler.ec2.providers[ELASTIC_IP], "dry_run", ec2.dry_run)
    watched.run_once(1)
    monkeypatch.setattr(watched.reconciler.ec2, "describe_tagged_nodes", describe_nodes_slowly)
    assert (watched.run_once(1)["clusters"], ec2.call_count) == (1, 1)


def test_clusters_are_read_in_batch_and_id_list_spans_multiple_items(
    watched: LocalReconciler, monkeypatch: pytest.MonkeyPatch
) -> None:
    table = watched.cluster.table_name
    store = DynamoDbFleetStore(watched.local.dynamodb, table)
    monkeypatch.setattr(fleet_store, "MAX_IDS_PER_ITEM", 20)
    ids = frozenset(f"c{number}" for number in range(49))
    store.save_cluster_ids(ids)
    assert store.list_cluster_ids() == ids
    watched.reconciler.fleet_store.save_cluster_ids(ids)
    watched.local.calls.made.clear()
    assert watched.run_once(1)["clusters"] == 1
    reads = [call for call in watched.local.calls.made if call.endswith("GetItem")]
    assert reads == ["BatchGetItem"]


def test_clusters_are_read_individually_when_batch_read_fails(
    watched: LocalReconciler, aws: AwsEmulator
) -> None:
    fault = aws.faults.set("error", service="dynamodb", operation="BatchGetItem")
    try:
        assert watched.run_once(1)["clusters"] == 1
    finally:
        fault.clear()


def test_failed_check_of_one_cluster_does_not_block_other_clusters(
    watched: LocalReconciler,
) -> None:
    broken: Any = {"pk": {"S": "cluster#0-broken"}, "sk": {"S": "state"}}
    watched.local.dynamodb.put_item(TableName=watched.cluster.table_name, Item=broken)
    watched.reconciler.fleet_store.save_cluster_ids(frozenset({"0-broken", watched.cluster.id}))
    with pytest.raises(KeyError):
        watched.run_once()
    assert watched.gauges[-1] == {"Down": 1, "AtRisk": 0, "Unchecked": 1}
    assert "Cluster check failed cluster=0-broken" in str(watched.local.telemetry)
    assert watched.notifier.kinds == ["Problem Opened"], (
        "the other cluster must still raise its alert"
    )
