"""What the watch remembers, in the state's table: `cluster#<id>`/`watch` and `watch`/`clusters`.

`outside`/`words` is written by the probe alone (`examples/probe`), which says how.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from eip_contract import state_item as key

from eip_arbiter.aws.check_item import read_findings, write_findings
from eip_arbiter.aws.state_table import StateTable, answered
from eip_arbiter.looks import CheckResult, ProbeResult

SILENCE = "silence "
IDS_PER_ITEM = 4_000
"""An id has 64 characters at the most, and an item 400 KB."""
PROBED_MS = 180_000
"""The probe looks at all of its targets once a minute."""


class DynamoDbMemory(StateTable):
    """Each attribute has one writer, the watch or an operator, so no write is conditional."""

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
        """Sets these attributes of the watch's item, and removes those without a value."""
        names = {f"#a{number}": name for number, name in enumerate(values)}
        given = {f":{a[1:]}": values[name] for a, name in names.items() if values[name]}
        actions = {
            "SET": [f"#{value[1:]} = {value}" for value in given],
            "REMOVE": [a for a, name in names.items() if not values[name]],
        }
        pk = key.cluster_partition_key(cluster_id)
        update = " ".join(f"{do} {', '.join(to)}" for do, to in actions.items() if to)
        request: dict[str, Any] = {
            "Key": {"pk": {"S": pk}, "sk": {"S": key.CHECK_SORT_KEY}},
            "UpdateExpression": update,
            "ExpressionAttributeNames": names,
        }
        if given:
            request["ExpressionAttributeValues"] = {v: key.to_attribute(given[v]) for v in given}
        with answered():
            self._client.update_item(TableName=self._table, **request)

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


def to_seen(item: Mapping[str, Any]) -> CheckResult:
    """What a look found, from its plain item; nothing from an empty one."""
    silences = {n.removeprefix(SILENCE): at for n, at in item.items() if n.startswith(SILENCE)}
    return read_findings(item.get(key.FINDINGS, "{}"), silences)


def _word(item: dict[str, Any], target: str) -> ProbeResult | None:
    """What the item says of a target, None if that is not what the probe writes."""
    why = item.get(f"{target} why", "")
    at_ms = item[f"{target} looked"]
    since_ms = item.get(f"{target} {'down' if why else 'up'}", at_ms)
    fits = isinstance(why, str) and isinstance(at_ms, int) and isinstance(since_ms, int)
    return ProbeResult(at_ms, since_ms, why) if fits else None
