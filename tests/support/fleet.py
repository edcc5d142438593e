"""A fleet in the state table: copies of one settled cluster, some of them ill."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from copy import deepcopy
from typing import Any

from eip_arbiter.aws.fleet_store import DynamoDbFleetStore

from support.cluster_driver import Cluster

Item = dict[str, Any]
AT_ONCE = 25
"""So many items DynamoDB writes in one call."""


@contextmanager
def fleet(
    cluster: Cluster, names: list[str], changes: Mapping[str, Callable[[Item], None]] | None = None
) -> Iterator[None]:
    """Build copies of this cluster for the reconciler; `changes` make some of them unhealthy."""
    client = cluster.aws.client("dynamodb", "lab")
    memory = DynamoDbFleetStore(client, cluster.table_name)
    before, calm = memory.list_cluster_ids(), cluster.item()
    items = []
    for name in names:
        item = {**deepcopy(calm), "pk": {"S": f"cluster#{name}"}}
        if changes and name in changes:
            changes[name](item)
        items.append(item)
    for begin in range(0, len(items), AT_ONCE):
        puts = [{"PutRequest": {"Item": item}} for item in items[begin : begin + AT_ONCE]]
        client.batch_write_item(RequestItems={cluster.table_name: puts})
    memory.save_cluster_ids(frozenset(names))
    try:
        yield
    finally:
        memory.save_cluster_ids(before)
