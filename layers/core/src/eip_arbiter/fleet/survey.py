"""Every cluster at one instant, the worst first."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol

from eip_arbiter.decision.policy import Policy
from eip_arbiter.decision.snapshot import HistoryEntry, Snapshot
from eip_arbiter.fleet.addresses import State
from eip_arbiter.fleet.clusters import ClusterState, assess, unreadable
from eip_arbiter.looks import Outside, Seen

READING_MS = 6_000
"""No further clusters are read later than this: the answer has to be there before the function's
time is over."""
NO_STATE = "the table has no state of it"


@dataclass(frozen=True, slots=True)
class Read:
    """What the table has of a cluster, or `why` it cannot be read."""

    cluster_id: str
    snapshot: Snapshot | None = None
    seen: Seen = Seen()  # noqa: RUF009 - it is frozen
    why: str = ""


class FleetReader(Protocol):
    """The table, for those who only look. All but `read` may raise `StoreUnansweredError`."""

    def clusters(self) -> frozenset[str]:
        """Every cluster that the watch has seen."""
        ...

    def read(self, cluster_ids: Sequence[str]) -> Iterable[Read]:
        """Each of them in its turn, whatever becomes of the others; many are read at once."""
        ...

    def seen(self, cluster_id: str) -> Seen:
        """What the last look at the cluster found."""
        ...

    def outside(self) -> Mapping[str, Outside]:
        """By public IP, what was seen from outside; nothing where nobody looks from there."""
        ...

    def newest(self, cluster_id: str, limit: int) -> tuple[HistoryEntry, ...]:
        """So many lines of the history at the most, the newest first."""
        ...


@dataclass(frozen=True, slots=True)
class Fleet:
    """Every cluster, the worst first; for `unread` more there was no time."""

    clusters: tuple[ClusterState, ...]
    unread: int = 0

    def count(self, state: State) -> int:
        """How many clusters are so."""
        return Counter(cluster.state for cluster in self.clusters)[state]

    @property
    def totals(self) -> str:
        """`12 clusters: 1 critical, 2 with warnings, 9 ok`."""
        if not self.clusters:
            return "no cluster is known yet: none has reported, or the watch has not looked"
        total, warned = len(self.clusters) + self.unread, self.count("warning")
        said = {
            "critical": self.count("critical"),
            "with a warning" if warned == 1 else "with warnings": warned,
            "ok": self.count("ok"),
            "not read, for want of time": self.unread,
        }
        counted = ", ".join(f"{number} {what}" for what, number in said.items() if number)
        return f"{total} cluster{'s' if total > 1 else ''}: {counted}"

    @property
    def sentence(self) -> str:
        """The totals, and of the worst cluster what is wrong with it."""
        worst = next(iter(self.clusters), None)
        return f"{self.totals}; {worst.needs[0]}" if worst and worst.needs else self.totals


def survey(reader: FleetReader, policy: Policy, clock: Callable[[], int]) -> Fleet:
    """Looks at every cluster. One that cannot be read or understood is critical, and says why.

    Raises:
        StoreUnansweredError: not even the clusters' names can be read.
    """
    began_ms, cluster_ids = clock(), sorted(reader.clusters())
    found = list[ClusterState]()
    for read in reader.read(cluster_ids):
        found.append(look(read, policy, clock()))
        if clock() - began_ms > READING_MS:
            break
    ranked = sorted(found, key=lambda cluster: cluster.rank)
    return Fleet(tuple(ranked), len(cluster_ids) - len(found))


def look(read: Read, policy: Policy, now_ms: int) -> ClusterState:
    """How one cluster is, whatever was read of it."""
    if read.snapshot is None:
        return unreadable(read.cluster_id, read.why)
    try:
        return assess(read.snapshot, read.seen, policy, now_ms)
    except Exception as error:  # noqa: BLE001 - one broken item must not hide all the others
        return unreadable(read.cluster_id, f"{type(error).__name__}: {error}")
