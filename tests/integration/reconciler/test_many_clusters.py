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
from eip_contract.report import SCHEMA_VERSION
from eip_contract.state import SCHEMA, to_attribute

from tests.support.builders import NOW, POLICY, address, snapshot
from tests.support.local_reconciler import LocalReconciler, SingleClusterEc2
from tools.lab.emulator.cloud import AwsEmulator


def test_cluster_of_another_stack_is_ignored(
    local_reconciler: LocalReconciler, new_cluster: Any
) -> None:
    other = new_cluster()
    local_reconciler.reconciler = replace(
        local_reconciler.reconciler, ec2=SingleClusterEc2(local_reconciler.local.ec2, other.id)
    )
    assert local_reconciler.run_once(1) == {"clusters": 0, "not_ready": 0}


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
    local_reconciler: LocalReconciler,
) -> None:
    local_reconciler.send_heartbeats()
    state = local_reconciler.cluster.snapshot
    policy, now = local_reconciler.local.arbiter.policy, local_reconciler.local.now_ms
    context = RuleContext(state, state.addresses["eip"], policy, now)
    tag_scan, denied = (
        local_reconciler.reconciler.ec2.scan_tags(),
        DryRunBudget(cast("Any", FakeEc2())),
    )
    findings = denied.check_address(context, tag_scan, None)
    assert findings == Ec2Findings(
        now, dry_run_errors={local_reconciler.cluster.instance("n2"): "UnauthorizedOperation"}
    )
    assert denied.remaining == DRY_RUNS_PER_MINUTE - 1
    throttled = DryRunBudget(cast("Any", FakeEc2("RequestLimitExceeded")))
    for _ in range(2):
        assert throttled.check_address(context, tag_scan, findings) == findings
    assert throttled.ec2.call_count == 1  # type: ignore[attr-defined]


def test_slow_reconciler_run_starts_no_dry_run(
    local_reconciler: LocalReconciler, monkeypatch: pytest.MonkeyPatch
) -> None:
    local_reconciler.send_heartbeats()
    ec2, describe_nodes = FakeEc2(), local_reconciler.reconciler.ec2.describe_tagged_nodes

    def describe_nodes_slowly() -> Any:
        local_reconciler.local.now_ms += DRY_RUN_TIME_LIMIT_MS
        local_reconciler.send_heartbeats()
        return describe_nodes()

    monkeypatch.setattr(
        local_reconciler.reconciler.ec2.providers[ELASTIC_IP], "dry_run", ec2.dry_run
    )
    local_reconciler.run_once(1)
    monkeypatch.setattr(
        local_reconciler.reconciler.ec2, "describe_tagged_nodes", describe_nodes_slowly
    )
    assert (local_reconciler.run_once(1)["clusters"], ec2.call_count) == (1, 1)


def test_clusters_are_read_in_batch_and_id_list_spans_multiple_items(
    local_reconciler: LocalReconciler, monkeypatch: pytest.MonkeyPatch
) -> None:
    table = local_reconciler.cluster.table_name
    store = DynamoDbFleetStore(local_reconciler.local.dynamodb, table)
    monkeypatch.setattr(fleet_store, "MAX_IDS_PER_ITEM", 20)
    ids = frozenset(f"c{number}" for number in range(49))
    store.save_cluster_ids(ids)
    assert store.list_cluster_ids() == ids
    local_reconciler.reconciler.fleet_store.save_cluster_ids(ids)
    local_reconciler.local.calls.made.clear()
    assert local_reconciler.run_once(1)["clusters"] == 1
    reads = [call for call in local_reconciler.local.calls.made if call.endswith("GetItem")]
    assert reads == ["BatchGetItem"]


def test_clusters_are_read_individually_when_batch_read_fails(
    local_reconciler: LocalReconciler, aws: AwsEmulator
) -> None:
    fault = aws.faults.set("error", service="dynamodb", operation="BatchGetItem")
    try:
        assert local_reconciler.run_once(1)["clusters"] == 1
    finally:
        fault.clear()


def test_failed_check_of_one_cluster_does_not_block_other_clusters(
    local_reconciler: LocalReconciler,
) -> None:
    broken: Any = {"pk": {"S": "cluster#0-broken"}, "sk": {"S": "state"}}
    broken[SCHEMA] = to_attribute(SCHEMA_VERSION)
    local_reconciler.local.dynamodb.put_item(
        TableName=local_reconciler.cluster.table_name, Item=broken
    )
    local_reconciler.reconciler.fleet_store.save_cluster_ids(
        frozenset({"0-broken", local_reconciler.cluster.id})
    )
    with pytest.raises(KeyError):
        local_reconciler.run_once()
    assert local_reconciler.gauges[-1] == {"Down": 1, "AtRisk": 0, "Unchecked": 1}
    assert "Cluster check failed cluster=0-broken" in str(local_reconciler.local.telemetry)
    assert local_reconciler.notifier.kinds == ["Problem Opened"], (
        "the other cluster must still raise its alert"
    )
