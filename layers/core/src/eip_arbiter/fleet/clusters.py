"""How clusters are at one instant, the worst first."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol

from eip_arbiter.decision.case import RuleContext
from eip_arbiter.decision.policy import HOUR_MS, Policy
from eip_arbiter.decision.snapshot import ClusterState, HistoryEntry
from eip_arbiter.decision.words import join_names, sanitize
from eip_arbiter.fleet.problems import AddressHealth, find_problems
from eip_arbiter.looks import CheckResult, Ec2Findings, ProbeResult
from eip_arbiter.problem import DOWN, SEVERITIES, Problem, build_command

READING_MS = 6_000
"""No further clusters are read later than this: the function's time is over soon."""


@dataclass(frozen=True, slots=True)
class ClusterRecord:
    """What the table has of a cluster, or `why` it cannot be read.

    `is_missing` means that the read succeeded, but the table has no state item for the cluster.
    """

    cluster_id: str
    state: ClusterState | None = None
    last_check: CheckResult = CheckResult()  # noqa: RUF009 - it is frozen
    error: str = ""
    is_missing: bool = False


class FleetReader(Protocol):
    """The table, for those who only look. All but `read` may raise `StoreUnansweredError`."""

    def list_cluster_ids(self) -> frozenset[str]:
        """Every cluster that the watch has seen."""

    def read_clusters(self, cluster_ids: Sequence[str]) -> Iterable[ClusterRecord]:
        """Each of them in its turn, whatever becomes of the others; many are read at once."""

    def read_last_check(self, cluster_id: str) -> CheckResult:
        """What the last look at the cluster found."""

    def read_probe_results(self) -> Mapping[str, ProbeResult]:
        """By public IP, what was seen from outside; nothing where nobody looks from there."""

    def read_history(self, cluster_id: str, limit: int) -> tuple[HistoryEntry, ...]:
        """So many lines of the history at the most, the newest first."""


@dataclass(frozen=True, slots=True)
class ClusterHealth:
    """One cluster and its problems; without a `snapshot` where it cannot be read."""

    cluster_id: str
    problems: tuple[Problem, ...]
    addresses: Sequence[AddressHealth] = ()
    state: ClusterState | None = None

    @property
    def severity(self) -> str:
        """That of its worst problem, `ok` without one."""
        return min((p.severity for p in self.problems), key=SEVERITIES.index, default="ok")

    @property
    def message(self) -> str:
        """The fact that matters most."""
        if self.problems:
            return self.problems[0].full_message
        if self.state and self.state.is_empty:
            return f"{self.cluster_id} has left the arbiter."
        holders = sorted(
            {each.context.node_name(each.context.address.holder) for each in self.addresses}
        )
        serve = f"{join_names(holders)} serve{'' if holders[1:] else 's'}" if holders else ""
        well = f"is ok: {serve} it, and a failover would work" if serve else "has no address"
        return f"{self.cluster_id} {well}."

    @property
    def sort_key(self) -> tuple[bool, int, str]:
        """The least is the worst. What is planned or silenced comes after what is not."""
        loud = [p.severity for p in self.problems if not (p.cause or p.silenced_until_ms)]
        worst = min(map(SEVERITIES.index, loud), default=len(SEVERITIES))
        return not self.problems, worst, self.cluster_id


@dataclass(frozen=True, slots=True)
class FleetHealth:
    """Every cluster, the worst first; for `unread` more there was no time."""

    clusters: tuple[ClusterHealth, ...]
    unread_count: int = 0

    @property
    def counts(self) -> dict[str, int]:
        """How many clusters are how, the worst first."""
        found = Counter(cluster.severity for cluster in self.clusters)
        return {severity: found[severity] for severity in (*SEVERITIES, "ok") if found[severity]}


@dataclass(frozen=True, slots=True)
class HealthChecker:
    """Makes the lists; `options` are what a command needs to find this stack."""

    policy: Policy
    clock: Callable[[], int]
    cli_options: str = ""

    def check_cluster(self, snapshot: ClusterState, seen: CheckResult) -> ClusterHealth:
        """How a cluster is now."""
        now_ms, by_name = self.clock(), sorted(snapshot.addresses.items())
        every = [
            AddressHealth(
                RuleContext(snapshot, address, self.policy, now_ms),
                seen.ec2.get(name, Ec2Findings()),
            )
            for name, address in by_name
        ]
        addresses = [each for each in every if not _is_retired(each)]
        found = find_problems(snapshot, addresses, seen, now_ms, self.cli_options)
        return ClusterHealth(snapshot.cluster_id, found, addresses, snapshot)

    def check_record(self, read: ClusterRecord) -> ClusterHealth:
        """The same, whatever was read. What nobody can tell of is as bad as the worst."""
        cluster_id, why = read.cluster_id, read.error
        try:
            if read.state:
                return self.check_cluster(read.state, read.last_check)
        except Exception as error:  # noqa: BLE001 - one broken item must not hide all the others
            why = f"{type(error).__name__}: {error}"
        said = f"The state of {cluster_id} cannot be read.", f"Reason: {sanitize(why)}."
        command = build_command(cluster_id, {"verb": "doctor"}, self.cli_options)
        unread = Problem(cluster_id, "", "unreadable", DOWN, *said, command=command)
        return ClusterHealth(cluster_id, (unread,))

    def check_fleet(self, reader: FleetReader) -> FleetHealth:
        """Every cluster; raises `StoreUnansweredError` if not even their names can be read."""
        began_ms, cluster_ids, found = (
            self.clock(),
            sorted(reader.list_cluster_ids()),
            list[ClusterHealth](),
        )
        for read in reader.read_clusters(cluster_ids):
            if read.state and read.state.is_empty:
                cluster_ids = [each for each in cluster_ids if each != read.cluster_id]
                continue
            found.append(self.check_record(read))
            if self.clock() - began_ms > READING_MS:
                break
        return FleetHealth(
            tuple(sorted(found, key=lambda c: c.sort_key)), len(cluster_ids) - len(found)
        )


def _is_retired(served: AddressHealth) -> bool:
    """Whether an address was given up on purpose: untagged, and unknown to every Pacemaker.

    What is only broken is a problem for an hour at least.
    """
    case = served.context
    reports = [node.report for node in case.state.verified_nodes.values() if node.report]
    return served.findings.is_untagged and not any(
        case.now_ms - report.sent_at_ms < HOUR_MS
        and (report.pacemaker_state != "online" or case.address.resource in report.resources)
        for report in reports
    )
