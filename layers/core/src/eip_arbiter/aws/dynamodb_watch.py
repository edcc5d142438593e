"""What the watch remembers, in the state's table: `cluster#<id>`/`watch` and `watch`/`clusters`.

`outside`/`words` is written by the probe alone (`examples/probe`), which says how.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from eip_contract import state_item as key

from eip_arbiter.aws.state_table import StateTable
from eip_arbiter.looks import Ec2Word, Outside, Seen, Unready

WATCH_SORT_KEY = "watch"
IDS_PER_ITEM = 4_000
"""An id has 64 characters at the most, and an item 400 KB."""
PROBED_MS = 180_000
"""The probe looks at all of its targets once a minute."""


class DynamoDbMemory(StateTable):
    """Only the watch writes here, so no write is conditional."""

    def clusters(self) -> frozenset[str]:
        """One GetItem, and one more for each `IDS_PER_ITEM` ids."""
        head = self._get("watch", "clusters")
        ids = list(head.get("ids", ()))
        for number in range(1, head.get("items", 1)):
            ids += self._get("watch", f"clusters-{number}").get("ids", ())
        return frozenset(ids)

    def keep_clusters(self, cluster_ids: frozenset[str]) -> None:
        """As many PutItem; made only when there is a new cluster, or one less."""
        ids = sorted(cluster_ids)
        parts = [ids[at : at + IDS_PER_ITEM] for at in range(0, len(ids), IDS_PER_ITEM)] or [[]]
        for number, part in list(enumerate(parts))[1:]:
            self._put({"pk": "watch", "sk": f"clusters-{number}", "ids": part})
        # The first one last: it says how many there are.
        self._put({"pk": "watch", "sk": "clusters", "ids": parts[0], "items": len(parts)})

    def seen(self, cluster_id: str) -> Seen:
        """One GetItem."""
        return to_seen(self._get(key.cluster_partition_key(cluster_id), WATCH_SORT_KEY))

    def keep_seen(self, cluster_id: str, seen: Seen) -> None:
        """One PutItem; made when something began or ended, and while EC2 speaks against it."""
        unready = {
            resource: [found.since_ms, found.told, list(found.problems)]
            for resource, found in seen.unready.items()
        }
        ec2 = {
            resource: [word.at_ms, list(word.drift), dict(word.refusals), word.asked_ms]
            for resource, word in seen.ec2.items()
        }
        silent, answered = dict(seen.silent_since_ms), dict(seen.answered)
        found = {"silent": silent, "unready": unready, "ec2": ec2, "answered": answered}
        self._put({"pk": key.cluster_partition_key(cluster_id), "sk": WATCH_SORT_KEY, **found})

    def outside(self) -> Mapping[str, Outside]:
        """One GetItem. Of several ports of an address, one that does not answer speaks for all.

        A port of which nothing is said any more was taken out of the probe's targets. What cannot
        be read is as if nobody had looked: neither the watch nor the page may fail by it.
        """
        try:
            item = self._get("outside", "words")
        except ValueError:
            return {}
        ports: dict[str, list[Outside]] = {}
        for name in item:
            target, _, what = name.rpartition(" ")
            if what == "looked" and (word := _word(item, target)):
                ports.setdefault(target.rpartition(":")[0], []).append(word)
        found = {}
        for public_ip, words in ports.items():
            newest = max(word.at_ms for word in words)
            asked = [word for word in words if newest - word.at_ms < PROBED_MS]
            found[public_ip] = max(asked, key=lambda word: bool(word.why))
        return found


def to_seen(item: Mapping[str, Any]) -> Seen:
    """What a look found, from its plain item; nothing from an empty one."""
    return Seen(
        silent_since_ms=item.get("silent", {}),
        unready={
            resource: Unready(since_ms, told, tuple(problems))
            for resource, (since_ms, told, problems) in item.get("unready", {}).items()
        },
        ec2={
            resource: Ec2Word(at_ms, tuple(drift), refusals, asked_ms)
            for resource, (at_ms, drift, refusals, asked_ms) in item.get("ec2", {}).items()
        },
        answered=item.get("answered", {}),
    )


def _word(item: dict[str, Any], target: str) -> Outside | None:
    """What the item says of a target, None if that is not what the probe writes."""
    why = item.get(f"{target} why", "")
    at_ms = item[f"{target} looked"]
    since_ms = item.get(f"{target} {'down' if why else 'up'}", at_ms)
    failed_ms = item.get(f"{target} failed", 0)
    times = (at_ms, since_ms, failed_ms)
    if not isinstance(why, str) or not all(isinstance(each, int) for each in times):
        return None
    return Outside(at_ms, since_ms, why, failed_ms)
