"""What the watch, operators and the dashboard read: many clusters in a few calls, and history."""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any, TypeVar

from eip_contract import state as key
from eip_contract.validation import PARSE_ERRORS

from eip_arbiter.aws import codec as shape
from eip_arbiter.aws.codec import Changes, Codec, Key
from eip_arbiter.aws.dynamodb import Table, decode_item, translate_errors
from eip_arbiter.decision.models import HistoryEntry, HistoryFacts
from eip_arbiter.health.models import (
    RUNBOOK_SECTIONS,
    SEVERITIES,
    AlertState,
    CheckResult,
    Ec2Findings,
    ProbeResult,
    Problem,
)
from eip_arbiter.health.problems import ClusterRecord
from eip_arbiter.ports import StoreError

# The stored format of the per-minute check's findings: one JSON document for each cluster.
#
# The keys are listed here so that renaming a Python field does not change what is stored. Keys
# marked `always` are also read by `eip-agent doctor`.
#
# After a rollback, the document may have been written by a newer version. The reader therefore
# ignores unknown keys and skips entries that it cannot interpret. Skipping is safe because the next
# check finds every current problem again; at worst, an alert is sent a second time.

T = TypeVar("T")


def _one_of(known: Collection[str]) -> Callable[[Any], str]:
    """Return a reader that raises `ValueError` for a value that this version does not know."""

    def read(raw: Any) -> str:
        if raw not in known:
            raise ValueError(f"unknown value: {raw!r}")
        return str(raw)

    return read


def _entries(name: str, codec: Codec[T]) -> Key:
    """Return the key of a map of records; reading it skips the records that are unreadable."""

    def read(raw: Mapping[str, Any]) -> dict[str, T]:
        entries = {}
        for entry_name, entry in raw.items():
            with suppress(*PARSE_ERRORS):
                entries[entry_name] = codec.read(entry)
        return entries

    return Key(name, read, lambda values: {k: codec.write(v) for k, v in values.items()})


_PROBLEM = Codec(
    Problem,
    cluster="cluster",
    subject="subject",
    kind=Key("kind", _one_of(RUNBOOK_SECTIONS)),
    severity=Key("severity", _one_of(SEVERITIES), always=True),
    message=Key("message", always=True),
    details=Key("details", always=True),
    remediation="remediation",
    command=Key("command", always=True),
    since_ms="since_ms",
    grace_ms="grace_ms",
    cause=Key("cause", always=True),
    silenced_until_ms="silenced_until_ms",
    is_unconfirmed="is_unconfirmed",
)
_ALERT_STATE = Codec(
    AlertState,
    problem=Key("problem", _PROBLEM.read, _PROBLEM.write, always=True),
    count="count",
    notified_severity=Key("notified_severity", _one_of(("", *SEVERITIES))),
    notified_at_ms="notified_at_ms",
    cleared_at_ms=Key("cleared_at_ms", always=True),
)
_EC2_FINDINGS = Codec(
    Ec2Findings,
    at_ms="at_ms",
    wrong_location="wrong_location",
    is_untagged="is_untagged",
    describe_error="describe_error",
    dry_run_errors="dry_run_errors",
)
_CHECK_RESULT = Codec(
    CheckResult,
    ec2=_entries("ec2", _EC2_FINDINGS),
    tag_errors="tag_errors",
    alerts=_entries("alerts", _ALERT_STATE),
)


def write_findings(result: CheckResult) -> str:
    """Return the JSON document for a check's result, without the silences that operators set."""
    return json.dumps(_CHECK_RESULT.write(result), separators=(",", ":"))


def read_findings(document: str, silences: Mapping[str, int]) -> CheckResult:
    """Return the result of the last check; an unreadable document counts as no findings."""
    try:
        return _CHECK_RESULT.read(json.loads(document), silences=silences)
    except PARSE_ERRORS:
        return CheckResult(silences=silences)


# What the watch remembers, in the state's table: `cluster#<id>`/`watch` and `watch`/`clusters`.
#
# `outside`/`words` is written by the probe alone (`examples/probe`), which says how.

SILENCE = "silence "
IDS_PER_ITEM = 4_000
"""An id has 64 characters at the most, and an item 400 KB."""
PROBED_MS = 180_000
"""The probe looks at all of its targets once a minute."""
CLUSTERS_PER_READ = 50
"""DynamoDB takes 100 keys a call, and two items of each cluster are read."""
TRIES, PAUSE_SECONDS = 3, 0.1
SORT_KEYS = (key.STATE_SORT_KEY, key.CHECK_SORT_KEY)


class DynamoDbFleetStore(Table):
    """Reads many clusters at a time, and stores the reconciler's findings and the silences.

    Each attribute has a single writer, the reconciler or an operator, so no write is conditional.
    """

    def list_cluster_ids(self) -> frozenset[str]:
        """One GetItem, and one more for each `IDS_PER_ITEM` ids."""
        head = self._get("watch", "clusters")
        ids = list(head.get("ids", ()))
        for number in range(1, head.get("items", 1)):
            ids += self._get("watch", f"clusters-{number}").get("ids", ())
        return frozenset(ids)

    def save_cluster_ids(self, cluster_ids: frozenset[str]) -> None:
        """As many PutItem; made only when there is a new cluster, or one less."""
        ids = sorted(cluster_ids)
        parts = [ids[at : at + IDS_PER_ITEM] for at in range(0, len(ids), IDS_PER_ITEM)] or [[]]
        for number, part in list(enumerate(parts))[1:]:
            self._put({"pk": "watch", "sk": f"clusters-{number}", "ids": part})
        # The first one last: it says how many there are.
        self._put({"pk": "watch", "sk": "clusters", "ids": parts[0], "items": len(parts)})

    def read_last_check(self, cluster_id: str) -> CheckResult:
        """One GetItem."""
        return to_seen(self._get(key.cluster_partition_key(cluster_id), key.CHECK_SORT_KEY))

    def save_check(self, cluster_id: str, seen: CheckResult) -> None:
        """One UpdateItem; made while there is a problem, and when one is forgotten."""
        self._set(cluster_id, {key.FINDINGS: write_findings(seen)})

    def save_silences(self, cluster_id: str, until_ms: Mapping[str, int]) -> None:
        """One UpdateItem; by the keys of problems, and 0 ends a silence."""
        self._set(cluster_id, {f"{SILENCE}{name}": at_ms for name, at_ms in until_ms.items()})

    def record_run(self, at_ms: int) -> int:
        """One PutItem."""
        return int(self._put({"pk": "watch", "sk": "ran", "at": at_ms}).get("at", 0))

    def _set(self, cluster_id: str, values: Mapping[str, Any]) -> None:
        """Set attributes of the reconciler's item, and remove those whose value is empty."""
        changes: Changes = {(name,): value or None for name, value in values.items()}
        self._update(cluster_id, changes, sort_key=key.CHECK_SORT_KEY)

    def read_probe_results(self) -> Mapping[str, ProbeResult]:
        """One GetItem. Of several ports of an address, one that does not answer speaks for all.

        A port of which nothing is said any more was taken out of the probe's targets. What cannot
        be read is as if nobody had looked: neither the watch nor the page may fail by it.
        """
        try:
            item = self._get("outside", "words")
        except ValueError:
            return {}
        ports: dict[str, list[ProbeResult]] = {}
        for name in item:
            target, _, what = name.rpartition(" ")
            if what == "looked" and (word := _word(item, target)):
                ports.setdefault(target.rpartition(":")[0], []).append(word)
        found = {}
        for public_ip, words in ports.items():
            newest = max(word.at_ms for word in words)
            asked = [word for word in words if newest - word.at_ms < PROBED_MS]
            found[public_ip] = max(asked, key=lambda word: bool(word.error))
        return found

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
                with translate_errors():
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

    def read_history(self, cluster_id: str, limit: int) -> tuple[HistoryEntry, ...]:
        """One Query; its cost grows with `limit` alone."""
        with translate_errors():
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
        return tuple(_line(cluster_id, decode_item(item)) for item in answer["Items"])


def to_seen(item: Mapping[str, Any]) -> CheckResult:
    """What a look found, from its plain item; nothing from an empty one."""
    silences = {n.removeprefix(SILENCE): at for n, at in item.items() if n.startswith(SILENCE)}
    return read_findings(item.get(key.FINDINGS, "{}"), silences)


def _word(item: Mapping[str, Any], target: str) -> ProbeResult | None:
    """What the item says of a target, None if that is not what the probe writes."""
    why = item.get(f"{target} details", "")
    at_ms = item[f"{target} looked"]
    since_ms = item.get(f"{target} {'down' if why else 'up'}", at_ms)
    fits = isinstance(why, str) and isinstance(at_ms, int) and isinstance(since_ms, int)
    return ProbeResult(at_ms, since_ms, why) if fits else None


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
        message=shape.strip_rule_prefix(item["message"], rule),
        evidence=item["evidence"],
        rule=rule,
        facts=HistoryFacts.from_json(item.get("facts", {})),
    )


def _read(cluster_id: str, by_sort_key: Mapping[str, Any]) -> ClusterRecord:
    item = by_sort_key.get(key.STATE_SORT_KEY)
    if item is None:
        return ClusterRecord(cluster_id, error="the table has no state of it", is_missing=True)
    try:
        snapshot = shape.decode_state(cluster_id, decode_item(item))
        return ClusterRecord(
            cluster_id, snapshot, to_seen(decode_item(by_sort_key.get(key.CHECK_SORT_KEY, {})))
        )
    except Exception as error:  # noqa: BLE001 - whatever is in the item: the others are shown
        return ClusterRecord(
            cluster_id, error=f"its item is broken: {type(error).__name__}: {error}"
        )
