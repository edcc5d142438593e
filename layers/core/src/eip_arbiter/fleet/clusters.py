"""How clusters are at one instant, the worst first."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol

from eip_arbiter.decision.case import Case
from eip_arbiter.decision.policy import HOUR_MS, Policy
from eip_arbiter.decision.snapshot import HistoryEntry, Snapshot
from eip_arbiter.decision.words import harmless, listed
from eip_arbiter.fleet.problems import Served, problems
from eip_arbiter.looks import Ec2Word, Outside, Seen
from eip_arbiter.problem import DOWN, SEVERITIES, Problem, typed

READING_MS = 6_000
"""No further clusters are read later than this: the function's time is over soon."""


@dataclass(frozen=True, slots=True)
class Read:
    """What the table has of a cluster, or `why` it cannot be read.

    `is_missing` means that the read succeeded, but the table has no state item for the cluster.
    """

    cluster_id: str
    snapshot: Snapshot | None = None
    seen: Seen = Seen()  # noqa: RUF009 - it is frozen
    why: str = ""
    is_missing: bool = False


class FleetReader(Protocol):
    """The table, for those who only look. All but `read` may raise `StoreUnansweredError`."""

    def clusters(self) -> frozenset[str]:
        """Every cluster that the watch has seen."""

    def read(self, cluster_ids: Sequence[str]) -> Iterable[Read]:
        """Each of them in its turn, whatever becomes of the others; many are read at once."""

    def seen(self, cluster_id: str) -> Seen:
        """What the last look at the cluster found."""

    def outside(self) -> Mapping[str, Outside]:
        """By public IP, what was seen from outside; nothing where nobody looks from there."""

    def newest(self, cluster_id: str, limit: int) -> tuple[HistoryEntry, ...]:
        """So many lines of the history at the most, the newest first."""


@dataclass(frozen=True, slots=True)
class Cluster:
    """One cluster and its problems; without a `snapshot` where it cannot be read."""

    cluster_id: str
    problems: tuple[Problem, ...]
    addresses: Sequence[Served] = ()
    snapshot: Snapshot | None = None

    @property
    def severity(self) -> str:
        """That of its worst problem, `ok` without one."""
        return min((p.severity for p in self.problems), key=SEVERITIES.index, default="ok")

    @property
    def sentence(self) -> str:
        """The fact that matters most."""
        if self.problems:
            return self.problems[0].text
        if self.snapshot and self.snapshot.is_blank:
            return f"{self.cluster_id} has left the arbiter."
        holders = sorted({each.case.name(each.case.address.holder) for each in self.addresses})
        serve = f"{listed(holders)} serve{'' if holders[1:] else 's'}" if holders else ""
        well = f"is ok: {serve} it, and a failover would work" if serve else "has no address"
        return f"{self.cluster_id} {well}."

    @property
    def rank(self) -> tuple[bool, int, str]:
        """The least is the worst. What is planned or silenced comes after what is not."""
        loud = [p.severity for p in self.problems if not (p.cause or p.silenced_until_ms)]
        worst = min(map(SEVERITIES.index, loud), default=len(SEVERITIES))
        return not self.problems, worst, self.cluster_id


@dataclass(frozen=True, slots=True)
class Fleet:
    """Every cluster, the worst first; for `unread` more there was no time."""

    clusters: tuple[Cluster, ...]
    unread: int = 0

    @property
    def counts(self) -> dict[str, int]:
        """How many clusters are how, the worst first."""
        found = Counter(cluster.severity for cluster in self.clusters)
        return {severity: found[severity] for severity in (*SEVERITIES, "ok") if found[severity]}


@dataclass(frozen=True, slots=True)
class Judge:
    """Makes the lists; `options` are what a command needs to find this stack."""

    policy: Policy
    clock: Callable[[], int]
    options: str = ""

    def cluster(self, snapshot: Snapshot, seen: Seen) -> Cluster:
        """How a cluster is now."""
        now_ms, by_name = self.clock(), sorted(snapshot.addresses.items())
        every = [
            Served(Case(snapshot, address, self.policy, now_ms), seen.ec2.get(name, Ec2Word()))
            for name, address in by_name
        ]
        addresses = [each for each in every if not _is_retired(each)]
        found = problems(snapshot, addresses, seen, now_ms, self.options)
        return Cluster(snapshot.cluster_id, found, addresses, snapshot)

    def of(self, read: Read) -> Cluster:
        """The same, whatever was read. What nobody can tell of is as bad as the worst."""
        cluster_id, why = read.cluster_id, read.why
        try:
            if read.snapshot:
                return self.cluster(read.snapshot, read.seen)
        except Exception as error:  # noqa: BLE001 - one broken item must not hide all the others
            why = f"{type(error).__name__}: {error}"
        said = f"The state of {cluster_id} cannot be read.", f"Reason: {harmless(why)}."
        command = typed(cluster_id, {"verb": "doctor"}, self.options)
        unread = Problem(cluster_id, "", "unreadable", DOWN, *said, command=command)
        return Cluster(cluster_id, (unread,))

    def fleet(self, reader: FleetReader) -> Fleet:
        """Every cluster; raises `StoreUnansweredError` if not even their names can be read."""
        began_ms, cluster_ids, found = self.clock(), sorted(reader.clusters()), list[Cluster]()
        for read in reader.read(cluster_ids):
            if read.snapshot and read.snapshot.is_blank:
                cluster_ids = [each for each in cluster_ids if each != read.cluster_id]
                continue
            found.append(self.of(read))
            if self.clock() - began_ms > READING_MS:
                break
        return Fleet(tuple(sorted(found, key=lambda c: c.rank)), len(cluster_ids) - len(found))


def _is_retired(served: Served) -> bool:
    """Whether an address was given up on purpose: untagged, and unknown to every Pacemaker.

    What is only broken is a problem for an hour at least.
    """
    case = served.case
    reports = [node.report for node in case.snapshot.own.values() if node.report]
    return served.word.untagged and not any(
        case.now_ms - report.said_at_ms < HOUR_MS
        and (report.pacemaker_state != "online" or case.address.resource in report.resources)
        for report in reports
    )
