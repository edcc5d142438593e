"""Tests for the reconciler with many clusters: batching and fault isolation."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
from eip_arbiter.aws import fleet_store
from eip_arbiter.aws.fleet_store import DynamoDbFleetStore
from eip_contract.state_item import TABLE_VERSION, to_attribute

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
    broken["schema_version"] = to_attribute(TABLE_VERSION)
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
