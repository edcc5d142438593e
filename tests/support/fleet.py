"""Fills the state table with copies of one healthy cluster, some of which can be made unhealthy."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from copy import deepcopy
from typing import Any

from botocore.config import Config
from eip_arbiter.aws.fleet_store import DynamoDbFleetStore

from tests.support import local_arbiter
from tests.support.cluster_driver import Cluster

Item = dict[str, Any]
MAX_BATCH_ITEMS = 25
"""The maximum number of items in one DynamoDB `BatchWriteItem` call."""


def build_recording_store(
    cluster: Cluster,
) -> tuple[DynamoDbFleetStore, local_arbiter.CallRecorder]:
    """Return a store for reading many clusters, and the record of its DynamoDB calls.

    On a busy machine, the AWS emulator can take longer for a full batch than the production
    client's read timeout of one second. This store uses botocore's default of 60 seconds.
    """
    client = local_arbiter.client(cluster.aws, "dynamodb", Config())
    return DynamoDbFleetStore(client, cluster.table_name), local_arbiter.CallRecorder(client)


@contextmanager
def fleet(
    cluster: Cluster, names: list[str], changes: Mapping[str, Callable[[Item], None]] | None = None
) -> Iterator[None]:
    """Build copies of this cluster for the reconciler; `changes` make some of them unhealthy."""
    client = cluster.aws.client("dynamodb", "seeder")
    store = DynamoDbFleetStore(client, cluster.table_name)
    original_ids, healthy_item = store.list_cluster_ids(), cluster.item()
    items = []
    for name in names:
        item = {**deepcopy(healthy_item), "pk": {"S": f"cluster#{name}"}}
        if changes and name in changes:
            changes[name](item)
        items.append(item)
    for start in range(0, len(items), MAX_BATCH_ITEMS):
        puts = [{"PutRequest": {"Item": item}} for item in items[start : start + MAX_BATCH_ITEMS]]
        client.batch_write_item(RequestItems={cluster.table_name: puts})
    store.save_cluster_ids(frozenset(names))
    try:
        yield
    finally:
        store.save_cluster_ids(original_ids)
