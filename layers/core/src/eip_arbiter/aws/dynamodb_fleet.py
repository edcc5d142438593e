"""What `list` and the dashboard read: the states of many clusters in a few calls, and the rest."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from eip_contract import state_item as key

from eip_arbiter.aws import state_item as shape
from eip_arbiter.aws.dynamodb_watch import WATCH_SORT_KEY, DynamoDbMemory, to_seen
from eip_arbiter.aws.read_ahead import CLUSTERS_PER_READ, Batch, read_batch
from eip_arbiter.aws.state_table import answered, plain
from eip_arbiter.fleet.survey import Read
from eip_arbiter.ports import HistoryLine


class DynamoDbFleet(DynamoDbMemory):
    """All that operators and the dashboard read; each method may raise `StoreUnansweredError`."""

    def read(self, cluster_ids: Sequence[str]) -> Iterator[Read]:
        """One BatchGetItem for each `CLUSTERS_PER_READ` clusters, and none before it is needed."""
        for begin in range(0, len(cluster_ids), CLUSTERS_PER_READ):
            together = cluster_ids[begin : begin + CLUSTERS_PER_READ]
            batch = read_batch(self._client, self._table, together)
            for cluster_id in together:
                yield _read(cluster_id, batch)

    def newest(self, cluster_id: str, limit: int) -> tuple[HistoryLine, ...]:
        """One Query; its cost grows with `limit` alone."""
        with answered():
            answer = self._client.query(
                TableName=self._table,
                KeyConditionExpression="pk = :pk AND begins_with(sk, :history)",
                ExpressionAttributeValues={
                    ":pk": {"S": key.cluster_partition_key(cluster_id)},
                    ":history": {"S": "history#"},
                },
                ScanIndexForward=False,
                Limit=limit,
                ConsistentRead=True,  # an order's end is looked for right after it was written
            )
        return tuple(_line(plain(item)) for item in answer["Items"])


def _line(item: Mapping[str, Any]) -> HistoryLine:
    """As the store's `append_history` wrote it."""
    _, at_ms, version, resource, term, kind = item["sk"].split("#")
    rule, _, sentence = item["sentence"].partition(": ")
    return HistoryLine(
        int(at_ms), resource, int(term), kind, rule, sentence, int(version), item["evidence"]
    )


def _read(cluster_id: str, batch: Batch) -> Read:
    partition = key.cluster_partition_key(cluster_id)
    state, watch = (partition, key.STATE_SORT_KEY), (partition, WATCH_SORT_KEY)
    if batch.unread & {state, watch}:
        return Read(cluster_id, why=batch.why)
    item = batch.items.get(state)
    if item is None:
        return Read(cluster_id, why="the table has no state of it")
    try:
        snapshot = shape.to_snapshot(cluster_id, plain(item))
        return Read(cluster_id, snapshot, to_seen(plain(batch.items.get(watch, {}))))
    except Exception as error:  # noqa: BLE001 - whatever is in the item: the others are shown
        return Read(cluster_id, why=f"its item is broken: {type(error).__name__}: {error}")
