"""One run of the per-minute check. A report drives the arbiter; where none comes, this does."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from math import gcd
from typing import Protocol

from eip_arbiter.arbitrate import narrating
from eip_arbiter.arbitrate.announcing import HEARTBEAT, Notification
from eip_arbiter.arbitrate.arbitration import Arbiter
from eip_arbiter.decision.case import RuleContext
from eip_arbiter.decision.policy import Policy
from eip_arbiter.decision.snapshot import ClusterState, Phase
from eip_arbiter.decision.words import format_duration
from eip_arbiter.fleet.clusters import ClusterHealth, ClusterRecord, FleetReader, HealthChecker
from eip_arbiter.looks import CheckResult, Ec2Reader
from eip_arbiter.problem import AT_RISK, DOWN
from eip_arbiter.watch.comparing import RegionTags, read_tags, repair_drift, sync_with_tags
from eip_arbiter.watch.rehearsing import (
    DRY_RUNS_PER_MINUTE,
    DryRunBudget,
    find_accepted_node,
    lift_denial,
)
from eip_arbiter.watch.telling import restore_unsent, update_alerts

RUN_MS = 40_000
"""So much of the function's time is for all clusters."""
DRY_MS = 28_000
"""No dry run begins later: one may take as long as a move, and the other checks come first."""
IN_TURN = DRY_RUNS_PER_MINUTE // 2
"""So many clusters have their dry runs in one minute."""
MINUTE_MS = 60_000
STUCK_MS = 10 * MINUTE_MS
"""A move that EC2 has not made for so long keeps nobody's dry runs waiting any more."""
AWAY_MS = 150_000
"""Between two runs: more than one is missing."""


class CheckStore(FleetReader, Protocol):
    """What the watch remembers from one minute to the next."""

    def record_run(self, at_ms: int) -> int:
        """Remembers this run; gives the time of the one before, 0 for none."""

    def save_cluster_ids(self, cluster_ids: frozenset[str]) -> None:
        """Remembers which clusters there are, even after their tags are gone."""

    def save_silences(self, cluster_id: str, until_ms: Mapping[str, int]) -> None:
        """Notes until when problems are silenced, by their keys; 0 ends a silence."""

    def save_check(self, cluster_id: str, seen: CheckResult) -> None:
        """Remembers what a look found, but not the silences, which operators write."""


@dataclass(frozen=True)
class Reconciler:
    """One run looks at every cluster; `gauges` writes metrics, `options` are as in `Judge`."""

    arbiter: Arbiter
    ec2: Ec2Reader
    fleet_store: CheckStore
    gauges: Callable[[Mapping[str, float]], None]
    cli_options: str = ""

    def run(self) -> dict[str, int]:
        """Returns how many clusters it looked at, and how many addresses would not fail over.

        What fails at EC2 or at one cluster is raised once the others were looked at.
        """
        arbiter, began = self.arbiter, self.arbiter.clock()
        away_ms = began - (self.fleet_store.record_run(began) or began)
        # First, so that it comes at the same second of each minute.
        arbiter.notifier.enqueue(Notification(HEARTBEAT, {"at_ms": began, "quiet": True}))
        arbiter.notifier.flush()
        tags, known = read_tags(self.ec2, arbiter.telemetry), self.fleet_store.list_cluster_ids()
        ordered = _in_turn(known | set(tags.owners.values()), began)
        rehearsals = DryRunBudget(self.ec2, has_time=lambda: arbiter.clock() - began < DRY_MS)
        run = _Run(self, tags, away_ms, rehearsals)
        found, unchecked, failed = list[ClusterHealth](), 0, list[Exception]()
        for number, read in enumerate(self.fleet_store.read_clusters(ordered)):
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
            self.fleet_store.save_cluster_ids(now_known)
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

    watch: Reconciler
    tags: RegionTags
    away_ms: int
    rehearsals: DryRunBudget
    gone: set[str] = field(default_factory=set)
    """Clusters of which nothing is left to tell: they are looked at again once they have a tag."""

    def look(self, read: ClusterRecord, *, is_its_turn: bool) -> list[ClusterHealth]:
        """How a cluster is; nothing for another stack's, or while no node has reported."""
        arbiter, memory = self.watch.arbiter, self.watch.fleet_store
        snapshot, before = read.state, read.last_check
        if snapshot is None and not read.is_missing:
            # Read alone, so that trouble with one cluster stays its own.
            snapshot, before = (
                arbiter.store.read(read.cluster_id),
                memory.read_last_check(read.cluster_id),
            )
        if snapshot is None:
            return []
        if snapshot.is_empty:  # Tags that EC2 shows late must not bring back one that has left.
            seen = CheckResult(alerts=before.alerts)
        else:
            snapshot, seen = self._compare(snapshot, before, is_its_turn=is_its_turn)
        cluster = HealthChecker(
            arbiter.policy, arbiter.clock, self.watch.cli_options
        ).check_cluster(snapshot, seen)
        seen = self._tell(cluster, snapshot, seen)
        # Messages are saved at every check while a problem is open, so that the number of writes
        # does not depend on whether their wording has changed.
        if cluster.problems or seen != before:
            memory.save_check(snapshot.cluster_id, seen)
        if not (
            cluster.addresses
            or cluster.problems
            or any(e.notified_severity for e in seen.alerts.values())
        ):
            self.gone.add(cluster.cluster_id)
        return [cluster]

    def _compare(
        self, snapshot: ClusterState, before: CheckResult, *, is_its_turn: bool
    ) -> tuple[ClusterState, CheckResult]:
        """Has the rules decide and asks EC2; what it does not tell stays as it was."""
        arbiter, preflight, surveyed = self.watch.arbiter, self.watch.ec2, self.tags.addresses
        if surveyed is None:
            return arbiter.reconcile(snapshot), before
        snapshot, waits = sync_with_tags(
            snapshot, self.tags, surveyed.for_cluster(snapshot), arbiter.discovery
        )
        places = surveyed.for_cluster(snapshot).associations
        snapshot = repair_drift(arbiter, arbiter.reconcile(snapshot), places)
        if _is_moving(snapshot, arbiter.policy, arbiter.clock()):
            self.rehearsals.remaining = 0
        rehearsals, words = (
            self.rehearsals if is_its_turn else DryRunBudget(preflight, remaining=0),
            {},
        )
        for resource, address in snapshot.addresses.items():
            case = RuleContext(snapshot, address, arbiter.policy, arbiter.clock())
            if instance_id := find_accepted_node(case, preflight):
                lift_denial(arbiter, case, instance_id)
            if word := rehearsals.check_address(case, surveyed, before.ec2.get(resource)):
                words[resource] = word
        return snapshot, replace(
            before, ec2=words, tag_errors=before.tag_errors if waits is None else waits
        )

    def _tell(
        self, cluster: ClusterHealth, snapshot: ClusterState, seen: CheckResult
    ) -> CheckResult:
        """Tells people and the history. What was not sent is told again in a minute."""
        arbiter, now_ms = self.watch.arbiter, self.watch.arbiter.clock()
        episodes, news = update_alerts(cluster, seen, now_ms)
        lines = []
        if self.away_ms > AWAY_MS:
            # The nodes may not have been heard yet: their silence is the arbiter's own.
            episodes, news = dict(seen.alerts), []
            lines = [f"The control plane was away for up to {format_duration(self.away_ms)}."]
        for each in news:
            arbiter.notifier.enqueue(each)
            if arbiter.notifier.flush():
                lines.append(f"{each.detail['sentence']} {each.detail['why']}".rstrip())
            else:
                episodes[each.detail["key"]] = restore_unsent(each.detail["key"], episodes, seen)
        # The next outage is another one than that which somebody silenced.
        if over := {key: 0 for key in seen.silences.keys() - episodes if key.endswith("/down")}:
            self.watch.fleet_store.save_silences(snapshot.cluster_id, over)
        entries = []
        for number, text in enumerate(lines):
            arbiter.telemetry.decided("problem", text, cluster=snapshot.cluster_id)
            entries.append(
                narrating.build_standalone_entry(snapshot, now_ms + number, "problem", text)
            )
        arbiter.outbox.write_history(entries)
        return replace(seen, alerts=episodes)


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


def _is_moving(snapshot: ClusterState, policy: Policy, now_ms: int) -> bool:
    """Whether a move of the cluster may need EC2's tokens now."""
    return any(
        address.phase is Phase.MOVING
        and (address.throttled or now_ms - address.changed_at_ms < STUCK_MS)
        and not RuleContext(snapshot, address, policy, now_ms).move_blocked_by
        for address in snapshot.addresses.values()
    )
