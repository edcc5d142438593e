"""One run of the per-minute check. A report drives the arbiter; where none comes, this does."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from math import gcd
from typing import Protocol

from eip_arbiter.arbitrate import narrating
from eip_arbiter.arbitrate.announcing import HEARTBEAT, Announcement
from eip_arbiter.arbitrate.arbitration import Arbiter
from eip_arbiter.decision.case import Case
from eip_arbiter.decision.policy import Policy
from eip_arbiter.decision.snapshot import Phase, Snapshot
from eip_arbiter.decision.words import lasting
from eip_arbiter.fleet.clusters import Cluster, FleetReader, Judge, Read
from eip_arbiter.looks import Preflight, Seen
from eip_arbiter.problem import AT_RISK, DOWN
from eip_arbiter.watch.comparing import Tags, as_tagged, put_in_place, read_tags
from eip_arbiter.watch.rehearsing import PER_MINUTE, Rehearsals, find_accepted_node, lift_denial
from eip_arbiter.watch.telling import told, untold

RUN_MS = 40_000
"""So much of the function's time is for all clusters."""
DRY_MS = 28_000
"""No dry run begins later: one may take as long as a move, and the other checks come first."""
IN_TURN = PER_MINUTE // 2
"""So many clusters have their dry runs in one minute."""
MINUTE_MS = 60_000
STUCK_MS = 10 * MINUTE_MS
"""A move that EC2 has not made for so long keeps nobody's dry runs waiting any more."""
AWAY_MS = 150_000
"""Between two runs: more than one is missing."""


class WatchMemory(FleetReader, Protocol):
    """What the watch remembers from one minute to the next."""

    def ran(self, at_ms: int) -> int:
        """Remembers this run; gives the time of the one before, 0 for none."""

    def keep_clusters(self, cluster_ids: frozenset[str]) -> None:
        """Remembers which clusters there are, even after their tags are gone."""

    def silence(self, cluster_id: str, until_ms: Mapping[str, int]) -> None:
        """Notes until when problems are silenced, by their keys; 0 ends a silence."""

    def keep_seen(self, cluster_id: str, seen: Seen) -> None:
        """Remembers what a look found, but not the silences, which operators write."""


@dataclass(frozen=True)
class Watch:
    """One run looks at every cluster; `gauges` writes metrics, `options` are as in `Judge`."""

    arbiter: Arbiter
    preflight: Preflight
    memory: WatchMemory
    gauges: Callable[[Mapping[str, float]], None]
    options: str = ""

    def run(self) -> dict[str, int]:
        """Returns how many clusters it looked at, and how many addresses would not fail over.

        What fails at EC2 or at one cluster is raised once the others were looked at.
        """
        arbiter, began = self.arbiter, self.arbiter.clock()
        away_ms = began - (self.memory.ran(began) or began)
        # First, so that it comes at the same second of each minute.
        arbiter.announcer.announce(Announcement(HEARTBEAT, {"at_ms": began, "quiet": True}))
        arbiter.announcer.send()
        tags, known = read_tags(self.preflight, arbiter.telemetry), self.memory.clusters()
        ordered = _in_turn(known | set(tags.owners.values()), began)
        rehearsals = Rehearsals(self.preflight, has_time=lambda: arbiter.clock() - began < DRY_MS)
        run = _Run(self, tags, away_ms, rehearsals)
        found, unchecked, failed = list[Cluster](), 0, list[Exception]()
        for number, read in enumerate(self.memory.read(ordered)):
            left = len(ordered) - number
            if arbiter.clock() - began > RUN_MS:
                unchecked += left
                said = f"no time for {left} of {len(ordered)} clusters: raise WatchMemory"
                arbiter.telemetry.failed(said)
                break
            try:
                found += run.look(read, is_its_turn=left <= IN_TURN)
            except Exception as error:  # noqa: BLE001 - raised below
                unchecked, failed = unchecked + 1, [*failed, error]
                said = f"{read.cluster_id} was not checked: {type(error).__name__}: {error}"
                arbiter.telemetry.failed(said, cluster=read.cluster_id)
        now_known = (known | {cluster.cluster_id for cluster in found}) - run.gone
        if now_known != known:
            self.memory.keep_clusters(now_known)
        counts = Counter(cluster.severity for cluster in found)
        unchecked = max(len(ordered), 1) if tags.failed else unchecked
        self.gauges({"Down": counts[DOWN], "AtRisk": counts[AT_RISK], "Unchecked": unchecked})
        if failed or tags.failed:
            raise tags.failed or failed[0]
        not_ready = sum(each.failover != "yes" for one in found for each in one.addresses)
        return {"clusters": len(found), "not_ready": not_ready}


@dataclass(frozen=True)
class _Run:
    """What is the same for all clusters of a run; `away_ms` have passed since the last one."""

    watch: Watch
    tags: Tags
    away_ms: int
    rehearsals: Rehearsals
    gone: set[str] = field(default_factory=set)
    """Clusters of which nothing is left to tell: they are looked at again once they have a tag."""

    def look(self, read: Read, *, is_its_turn: bool) -> list[Cluster]:
        """How a cluster is; nothing for another stack's, or while no node has reported."""
        arbiter, memory = self.watch.arbiter, self.watch.memory
        snapshot, before = read.snapshot, read.seen
        if snapshot is None and not read.is_missing:
            # Read alone, so that trouble with one cluster stays its own.
            snapshot, before = arbiter.store.read(read.cluster_id), memory.seen(read.cluster_id)
        if snapshot is None:
            return []
        if snapshot.is_blank:  # Tags that EC2 shows late must not bring back one that has left.
            seen = Seen(episodes=before.episodes)
        else:
            snapshot, seen = self._compare(snapshot, before, is_its_turn=is_its_turn)
        cluster = Judge(arbiter.policy, arbiter.clock, self.watch.options).cluster(snapshot, seen)
        seen = self._tell(cluster, snapshot, seen)
        # Messages are saved at every check while a problem is open, so that the number of writes
        # does not depend on whether their wording has changed.
        if cluster.problems or seen != before:
            memory.keep_seen(snapshot.cluster_id, seen)
        if not (
            cluster.addresses or cluster.problems or any(e.told for e in seen.episodes.values())
        ):
            self.gone.add(cluster.cluster_id)
        return [cluster]

    def _compare(
        self, snapshot: Snapshot, before: Seen, *, is_its_turn: bool
    ) -> tuple[Snapshot, Seen]:
        """Has the rules decide and asks EC2; what it does not tell stays as it was."""
        arbiter, preflight, surveyed = self.watch.arbiter, self.watch.preflight, self.tags.addresses
        if surveyed is None:
            return arbiter.on_snapshot(snapshot), before
        snapshot, waits = as_tagged(snapshot, self.tags, surveyed.of(snapshot), arbiter.registry)
        places = surveyed.of(snapshot).places
        snapshot = put_in_place(arbiter, arbiter.on_snapshot(snapshot), places)
        if _is_moving(snapshot, arbiter.policy, arbiter.clock()):
            self.rehearsals.left = 0
        rehearsals, words = self.rehearsals if is_its_turn else Rehearsals(preflight, left=0), {}
        for resource, address in snapshot.addresses.items():
            case = Case(snapshot, address, arbiter.policy, arbiter.clock())
            if instance_id := find_accepted_node(case, preflight):
                lift_denial(arbiter, case, instance_id)
            if word := rehearsals.look(case, surveyed, before.ec2.get(resource)):
                words[resource] = word
        return snapshot, replace(before, ec2=words, tags=before.tags if waits is None else waits)

    def _tell(self, cluster: Cluster, snapshot: Snapshot, seen: Seen) -> Seen:
        """Tells people and the history. What was not sent is told again in a minute."""
        arbiter, now_ms = self.watch.arbiter, self.watch.arbiter.clock()
        episodes, news = told(cluster, seen, now_ms)
        lines = []
        if self.away_ms > AWAY_MS:
            # The nodes may not have been heard yet: their silence is the arbiter's own.
            episodes, news = dict(seen.episodes), []
            lines = [f"The control plane was away for up to {lasting(self.away_ms)}."]
        for each in news:
            arbiter.announcer.announce(each)
            if arbiter.announcer.send():
                lines.append(f"{each.detail['sentence']} {each.detail['why']}".rstrip())
            else:
                episodes[each.detail["key"]] = untold(each.detail["key"], episodes, seen)
        # The next outage is another one than that which somebody silenced.
        if over := {key: 0 for key in seen.silences.keys() - episodes if key.endswith("/down")}:
            self.watch.memory.silence(snapshot.cluster_id, over)
        entries = []
        for number, text in enumerate(lines):
            arbiter.telemetry.decided("problem", text, cluster=snapshot.cluster_id)
            entries.append(narrating.aside(snapshot, now_ms + number, "problem", text))
        arbiter.outbox.put(entries)
        return replace(seen, episodes=episodes)


def _in_turn(cluster_ids: frozenset[str], now_ms: int) -> list[str]:
    """All clusters; those whose turn it is to have dry runs come last.

    By then it is known whether an address is being moved anywhere. A minute's dry runs may not be
    enough for all whose turn it is, so each cluster comes to be the first of them: the step from
    turn to turn has no divisor in common with the number of clusters.
    """
    ordered = sorted(cluster_ids)
    count = len(ordered) or 1
    step = next(step for step in range(IN_TURN, 0, -1) if gcd(step, count) == 1)
    begin = now_ms // MINUTE_MS * step % count
    return [*ordered[begin:], *ordered[:begin]]


def _is_moving(snapshot: Snapshot, policy: Policy, now_ms: int) -> bool:
    """Whether a move of the cluster may need EC2's tokens now."""
    return any(
        address.phase is Phase.MOVING
        and (address.throttled or now_ms - address.changed_at_ms < STUCK_MS)
        and not Case(snapshot, address, policy, now_ms).move_waits_for
        for address in snapshot.addresses.values()
    )
