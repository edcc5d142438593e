"""What is looked at each minute: readiness, silence, drift, and moves that nobody carries on.

A report drives the arbiter; where none comes, this does. It tells of a condition when it begins, so
it remembers what it saw of each cluster the last time.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from math import gcd
from typing import Protocol

from eip_arbiter.arbitrate import announcing
from eip_arbiter.arbitrate.arbitration import Arbiter
from eip_arbiter.decision import readiness
from eip_arbiter.decision.case import Case
from eip_arbiter.decision.snapshot import Address, Phase, Snapshot
from eip_arbiter.fleet.survey import NO_STATE, FleetReader
from eip_arbiter.looks import Ec2Word, Outside, Preflight, Seen, Unready
from eip_arbiter.ports import Association
from eip_arbiter.watch.comparing import as_tagged, read_tags
from eip_arbiter.watch.drifting import drift, put_in_place
from eip_arbiter.watch.levels import holder_is_silent, levels
from eip_arbiter.watch.reaching import tell_answers
from eip_arbiter.watch.rehearsing import PER_MINUTE, Rehearsals, without_mended

RUN_MS = 40_000
"""So much of the function's time is for all clusters."""
IN_TURN = PER_MINUTE // 2
"""So many clusters have their dry runs in one minute."""
MINUTE_MS = 60_000
STUCK_MS = 10 * MINUTE_MS
"""A move that EC2 has not made for so long keeps nobody's dry runs waiting any more."""
RETIRED_MS = 60 * MINUTE_MS
"""An address without a tag of which no node spoke for so long is taken for retired."""


class WatchMemory(FleetReader, Protocol):
    """What the watch remembers from one minute to the next."""

    def keep_clusters(self, cluster_ids: frozenset[str]) -> None:
        """Remembers which clusters there are, even after their tags are gone."""
        ...

    def keep_seen(self, cluster_id: str, seen: Seen) -> None:
        """Remembers what a look found."""
        ...


@dataclass(frozen=True)
class Watch:
    """One run looks at every cluster; `gauges` writes metrics."""

    arbiter: Arbiter
    preflight: Preflight
    memory: WatchMemory
    gauges: Callable[[Mapping[str, float]], None]

    def run(self) -> dict[str, int]:
        """Carries on what no report carries on, and looks; returns how many it looked at.

        What fails at one cluster is raised once the others were looked at.
        """
        began = self.arbiter.clock()
        tags = read_tags(self.preflight, self.arbiter.telemetry)
        known, outside = self.memory.clusters(), self.memory.outside()
        every = known | tags.addresses.clusters.keys()
        found: dict[str, Counter[str]] = {}
        unknown: set[str] = set()
        gone: set[str] = set()
        failed: Exception | None = tags.failed
        rehearsals, ordered = Rehearsals(self.preflight), _in_turn(every, began)
        for number, read in enumerate(self.memory.read(ordered)):
            cluster_id, snapshot = read.cluster_id, read.snapshot
            if self.arbiter.clock() - began > RUN_MS:
                unknown.update(ordered[number:])
                self.arbiter.telemetry.failed(
                    f"no time for {len(unknown)} of {len(ordered)} clusters: raise WatchMemory"
                )
                break
            try:
                if snapshot is None and read.why != NO_STATE:
                    # Read alone, so that trouble with one cluster stays its own.
                    snapshot = self.arbiter.store.read(cluster_id)
                if snapshot is None:
                    continue  # another stack's cluster, or none of its nodes has reported yet
                snapshot, untold = as_tagged(snapshot, tags, self.arbiter.registry)
                places = tags.addresses.of(snapshot).places
                snapshot = put_in_place(self.arbiter, self.arbiter.on_snapshot(snapshot), places)
                if _is_moving(snapshot, self.arbiter.clock()):
                    rehearsals.left = 0
                is_its_turn = len(ordered) - number <= IN_TURN
                rehearsed = rehearsals if is_its_turn else Rehearsals(self.preflight, left=0)
                before = read.seen if read.snapshot else self.memory.seen(cluster_id)
                found[cluster_id] = self._look(
                    snapshot, places, untold, outside, rehearsed, before=before
                )
                if self._is_gone(snapshot, places):
                    gone.add(cluster_id)
            except Exception as error:  # noqa: BLE001 - raised below
                failed = error
                unknown.add(cluster_id)
                self.arbiter.telemetry.failed(
                    f"{cluster_id} could not be looked at: {type(error).__name__}: {error}",
                    cluster=cluster_id,
                )
        self.arbiter.announcer.send()
        now_known = (known | found.keys()) - gone
        if now_known != known:
            self.memory.keep_clusters(now_known)
        # Nobody can say that a cluster that could not be looked at is ready ...
        total = sum(found.values(), levels(not_ready=len(unknown)))
        # ... nor that it has no other trouble: without a value an alarm stays as it is.
        self.gauges({name: total[name] for name in levels() if total[name] or not unknown})
        if failed:
            raise failed
        return {"clusters": len(found), "not_ready": total["NotReady"]}

    def _look(
        self,
        snapshot: Snapshot,
        tagged: Mapping[str, Association | None],
        untold: tuple[str, ...],
        outside: Mapping[str, Outside],
        rehearsals: Rehearsals,
        *,
        before: Seen,
    ) -> Counter[str]:
        """Tells what began at the cluster's addresses; returns what is so of it."""
        silent, unready, ec2, cases = {}, {}, {}, list[Case]()
        for resource, address in snapshot.addresses.items():
            case = Case(snapshot, address, self.arbiter.policy, self.arbiter.clock())
            if retired(case, tagged):
                if resource in before.unready:
                    self._retired(case)
                continue
            cases.append(case)
            if note := without_mended(case, self.preflight):
                self.arbiter.commit(snapshot, address, note)
            if holder_is_silent(case):
                since_ms = self._silent(case, before.silent_since_ms.get(resource))
                silent.update({} if since_ms is None else {resource: since_ms})
            refusals, asked_ms = rehearsals.refusals(case, before.ec2.get(resource))
            word = Ec2Word(case.now_ms, (*drift(case, tagged), *untold), refusals, asked_ms)
            if word.drift or word.refusals:
                ec2[resource] = word
            found = (*word.drift, *readiness.problems(case, word.refusals))
            if found:
                unready[resource] = self._unready(case, found, before.unready.get(resource))
            elif resource in before.unready:
                ready = f"a failover of {_it(address)} would work again"
                self.arbiter.telemetry.decided("ready", ready, cluster=snapshot.cluster_id)
        answered = tell_answers(self.arbiter, snapshot, outside, before.answered)
        seen = Seen(silent, unready, ec2, answered)
        if seen != before:
            self.memory.keep_seen(snapshot.cluster_id, seen)
        return levels(cases, len(unready))

    def _is_gone(self, snapshot: Snapshot, tagged: Mapping[str, Association | None]) -> bool:
        """Whether all of a cluster is retired: it is looked at again once an address is tagged."""
        policy, now = self.arbiter.policy, self.arbiter.clock()
        cases = [Case(snapshot, address, policy, now) for address in snapshot.addresses.values()]
        return not tagged and all(retired(case, tagged) for case in cases)

    def _retired(self, case: Case) -> None:
        sentence = (
            f"{_it(case.address)} is retired: EC2 has no tag of {case.snapshot.cluster_id} on it, "
            "and no node speaks of its resource"
        )
        self.arbiter.telemetry.decided("retired", sentence, cluster=case.snapshot.cluster_id)

    def _silent(self, case: Case, since_ms: int | None) -> int | None:
        """Tells of the holder's silence when it begins; returns since when, None if left out."""
        snapshot, address, now = case.snapshot, case.address, case.now_ms
        if since_ms is not None:
            return since_ms
        claimed = case.claimant
        sentence = (
            f"{case.name(address.holder)} holds {_it(address)} and has not reported in time; "
            + (f"{claimed.name} claims it" if claimed else "no other node claims it, so it stays")
        )
        self.arbiter.telemetry.decided("silent", sentence, cluster=snapshot.cluster_id)
        silent_ms = now - case.holder_owes_since_ms
        told = self.arbiter.announcer.announce(
            announcing.holder_silent(snapshot, address, sentence, now, silent_ms)
        )
        return now if told else None

    def _unready(self, case: Case, found: tuple[str, ...], before: Unready | None) -> Unready:
        """Tells at the second look in a row, as a failover under way is over by then.

        What gets worse is told again: whoever paused the cluster knew of that, and of no more.
        """
        if before is None:
            return Unready(case.now_ms, told=0, problems=found)
        told, (badness, verdict) = before.told, _verdict(case, found)
        if badness > told:
            snapshot, address = case.snapshot, case.address
            sentence = f"{verdict}: {'; '.join(found)}"
            self.arbiter.telemetry.decided("not ready", sentence, cluster=snapshot.cluster_id)
            notice = announcing.not_ready(snapshot, address, found, sentence, case.now_ms)
            told = badness if self.arbiter.announcer.announce(notice) else told
        return Unready(before.since_ms, told, problems=found)


def _verdict(case: Case, found: tuple[str, ...]) -> tuple[int, str]:
    """How bad the problems that were found are together, from 1 on, and what they amount to."""
    it = _it(case.address)
    if readiness.order_works(case, found):
        return 1, f"{it} would not fail over by itself now, an order still works"
    if readiness.is_unknown(case, found):
        return 2, f"nobody knows whether a failover of {it} would work now"
    return 3, f"a failover of {it} would not work now"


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


def _is_moving(snapshot: Snapshot, now_ms: int) -> bool:
    """Whether a move of the cluster may need EC2's tokens now."""
    return any(
        address.phase is Phase.MOVING
        and (address.throttled or now_ms - address.changed_at_ms < STUCK_MS)
        for address in snapshot.addresses.values()
    )


def retired(case: Case, tagged: Mapping[str, Association | None]) -> bool:
    """Whether the address was given up on purpose: untagged, and long unknown to every Pacemaker.

    What is only broken says so in one of the two ways for an hour at least, and was told by then.
    """
    if case.address.allocation_id in tagged:
        return False
    reports = [node.report for node in case.snapshot.own.values() if node.report]
    return not any(
        case.now_ms - report.said_at_ms < RETIRED_MS
        and (report.pacemaker_state != "online" or case.address.resource in report.resources)
        for report in reports
    )


def _it(address: Address) -> str:
    return f"{address.public_ip} ({address.resource})"
