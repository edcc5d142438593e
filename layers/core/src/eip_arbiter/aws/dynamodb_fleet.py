"""What the watch, operators and the dashboard read: many clusters in a few calls, and history."""

from __future__ import annotations

import secrets
import time
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from eip_contract import state_item as key

from eip_arbiter.aws import state_item as shape
from eip_arbiter.aws.dynamodb_watch import DynamoDbMemory, to_seen
from eip_arbiter.aws.state_table import Written, answered, plain
from eip_arbiter.decision.history import HistoryFacts
from eip_arbiter.decision.snapshot import ClusterState, HistoryEntry
from eip_arbiter.fleet.clusters import ClusterRecord
from eip_arbiter.ports import StoreError

CLUSTERS_PER_READ = 50
"""DynamoDB takes 100 keys a call, and two items of each cluster are read."""
TRIES, PAUSE_SECONDS = 3, 0.1
SORT_KEYS = (key.STATE_SORT_KEY, key.CHECK_SORT_KEY)


class DynamoDbFleetStore(DynamoDbMemory):
    """Implements `clusters.FleetReader` and `watching.WatchMemory`."""

    def read_clusters(self, cluster_ids: Sequence[str]) -> Iterator[ClusterRecord]:
        """One BatchGetItem for each `CLUSTERS_PER_READ` clusters, and none before it is needed."""
        for begin in range(0, len(cluster_ids), CLUSTERS_PER_READ):
            yield from self._together(cluster_ids[begin : begin + CLUSTERS_PER_READ])

    def _together(self, cluster_ids: Sequence[str]) -> Iterator[ClusterRecord]:
        """Reads consistently. What DynamoDB leaves out is asked for again, `TRIES` times in all."""
        items: dict[str, Any] = {key.cluster_partition_key(each): {} for each in cluster_ids}
        wanted: Any = [{"pk": {"S": pk}, "sk": {"S": sk}} for pk in items for sk in SORT_KEYS]
        why = f"DynamoDB left it out {TRIES} times: the table is throttled"
        for attempt in range(TRIES):
            if attempt:
                time.sleep(PAUSE_SECONDS * 2**attempt)
            request: Any = {self._table: {"Keys": wanted, "ConsistentRead": True}}
            try:
                with answered():
                    answer = self._client.batch_get_item(RequestItems=request)
            except StoreError as error:
                why = str(error)
                break
            for item in answer["Responses"].get(self._table, []):
                items[item["pk"]["S"]][item["sk"]["S"]] = item
            wanted = answer.get("UnprocessedKeys", {}).get(self._table, {"Keys": []})["Keys"]
            if not wanted:
                break
        unread = {left["pk"]["S"] for left in wanted}
        for cluster_id in cluster_ids:
            pk = key.cluster_partition_key(cluster_id)
            yield (
                ClusterRecord(cluster_id, error=why)
                if pk in unread
                else _read(cluster_id, items[pk])
            )

    def clear(self, snapshot: ClusterState) -> bool:
        """The item stays, so that its version goes on; its new id lets the terms begin again."""
        parts = (key.NODES, key.REPORTS, key.ADDRESSES, shape.CHALLENGES, shape.INSTANCE_EVENTS)
        rest = (key.PAUSED_UNTIL, shape.PAUSED_BY, shape.PAUSE_REPLACED, shape.MEMBERSHIP_KEY)
        if silences := self.read_last_check(snapshot.cluster_id).silences:
            self.save_silences(snapshot.cluster_id, dict.fromkeys(silences, 0))
        emptied, new = ", ".join(f"{part} = :none" for part in parts), secrets.token_hex(4)
        done = self._update(
            snapshot.cluster_id,
            f"SET {emptied}, #id = :id, #v = #v + :one REMOVE {', '.join(rest)}",
            "#v = :v",
            {"#id": key.TABLE_ID, "#v": key.VERSION},
            {":none": {}, ":id": new, ":one": 1, ":v": snapshot.version},
            is_done=lambda item: item[key.TABLE_ID] == new,
        )
        return isinstance(done, Written)

    def read_history(self, cluster_id: str, limit: int) -> tuple[HistoryEntry, ...]:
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
        return tuple(_line(cluster_id, plain(item)) for item in answer["Items"])


def _line(cluster_id: str, item: Mapping[str, Any]) -> HistoryEntry:
    """As the store's `append_history` wrote it."""
    _, at_ms, version, resource, term, kind, *_newer = item["sk"].split("#")
    rule = item.get("rule", "")
    return HistoryEntry(
        cluster_id=cluster_id,
        version=int(version),
        resource=resource,
        term=int(term),
        at_ms=int(at_ms),
        kind=kind,
        message=shape.strip_rule_prefix(item["sentence"], rule),
        evidence=item["evidence"],
        rule=rule,
        facts=HistoryFacts.from_json(item.get("facts", {})),
    )


def _read(cluster_id: str, by_sort_key: Mapping[str, Any]) -> ClusterRecord:
    item = by_sort_key.get(key.STATE_SORT_KEY)
    if item is None:
        return ClusterRecord(cluster_id, error="the table has no state of it", is_missing=True)
    try:
        snapshot = shape.decode_state(cluster_id, plain(item))
        return ClusterRecord(
            cluster_id, snapshot, to_seen(plain(by_sort_key.get(key.CHECK_SORT_KEY, {})))
        )
    except Exception as error:  # noqa: BLE001 - whatever is in the item: the others are shown
        return ClusterRecord(
            cluster_id, error=f"its item is broken: {type(error).__name__}: {error}"
        )
