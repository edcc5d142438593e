"""One run of the per-minute check. A report drives the arbiter; where none comes, this does."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property
from math import gcd
from typing import Any, Protocol

from eip_contract.reply import EC2_DENIED
from eip_contract.report import ReportRejected

from eip_arbiter.arbitration import history
from eip_arbiter.arbitration.arbiter import Arbiter
from eip_arbiter.arbitration.discovery import Discovery
from eip_arbiter.arbitration.notifications import HEARTBEAT, Notification
from eip_arbiter.decision.context import RuleContext
from eip_arbiter.decision.liveness import is_moved_externally
from eip_arbiter.decision.models import (
    Address,
    ClusterState,
    Node,
    Phase,
    Policy,
    Update,
    describe_location,
    list_targets,
)
from eip_arbiter.health import readiness
from eip_arbiter.health.models import CRITICAL, WARNING, CheckResult, Ec2Findings, Ec2Reader
from eip_arbiter.health.problems import ClusterHealth, ClusterRecord, FleetReader, HealthChecker
from eip_arbiter.health.readiness import DESCRIBE_LAG_MS
from eip_arbiter.ports import (
    Association,
    Ec2Error,
    LambdaContext,
    TaggedAddresses,
    TagScan,
    Telemetry,
)
from eip_arbiter.reconciler.alerts import restore_unsent, update_alerts
from eip_arbiter.text import format_duration

# The per-minute comparison of each cluster with EC2: its tags, and where its addresses are.

Places = Mapping[str, Association | None]


@dataclass(frozen=True)
class RegionTags:
    """What EC2's tags say at one instant; None for what it did not tell, and `failed` says why."""

    addresses: TagScan | None
    instances: Mapping[str, tuple[str, Node]] | None
    failed: Ec2Error | None = None

    @cached_property
    def owners(self) -> Mapping[str, str]:
        """The cluster that each allocation is tagged for."""
        clusters = self.addresses.clusters if self.addresses else {}
        return {_what(each): of for of, found in clusters.items() for each in found.associations}

    def elsewhere(self, snapshot: ClusterState) -> frozenset[str]:
        """The cluster's allocations that are tagged for other clusters."""
        mine = {address.allocation_id for address in snapshot.addresses.values()}
        me = snapshot.cluster_id
        return frozenset(a for a in mine if self.owners.get(_what(a), me) != me)


def _what(allocation_id: str) -> str:
    """An allocation without whose it is, which some ids say after a `=`."""
    return allocation_id.partition("=")[0]


def read_tags(survey: Ec2Reader, telemetry: Telemetry) -> RegionTags:
    """What the tags say now, as far as EC2 tells: a run goes on without it."""
    addresses = None
    try:
        addresses = survey.scan_tags()
        for kind, why in addresses.describe_errors.items():
            telemetry.error("Tag scan failed for an address kind", kind=kind, error=why)
        return RegionTags(addresses, survey.describe_tagged_nodes())
    except Ec2Error as error:
        telemetry.error("Tag scan failed", error=str(error))
        return RegionTags(addresses, None, error)


def sync_with_tags(
    snapshot: ClusterState, tags: RegionTags, found: TaggedAddresses, registry: Discovery
) -> tuple[ClusterState, tuple[str, ...] | None]:
    """Makes the state agree with the tags; returns what of them waits, None if nobody can tell."""
    try:
        if tags.instances is not None:
            snapshot = registry.sync_nodes(snapshot, tags.instances)
        tagged = registry.mark_addresses_in_use(snapshot, found.addresses)
        return registry.sync_addresses(snapshot, tagged, tags.elsewhere(snapshot))
    except ReportRejected as refused:
        return snapshot, (str(refused),)
    except Ec2Error as error:
        registry.telemetry.error(
            "Tag sync failed; will retry", cluster=snapshot.cluster_id, error=str(error)
        )
        return snapshot, None


def describe_wrong_location(case: RuleContext, places: Places) -> str:
    """Describe where EC2 has a misplaced address, or return "" if it is not known to be misplaced.

    The result is "" shortly after a change, because EC2's descriptions lag behind. While a move
    waits, the address is misplaced if it has reached the stopped target.
    """
    address, holder, index = case.address, case.holder, case.address.private_ip_index
    is_young = case.now_ms - address.changed_at_ms < DESCRIBE_LAG_MS
    if holder is None or is_young or address.allocation_id not in places:
        return ""
    place = places[address.allocation_id]
    if case.is_moving:
        location = place.interface_id if place and case.move_blocked_by else ""
        has_arrived = holder.interface_id in list_targets(location)
        return f"on {describe_location(location)}" if has_arrived else ""
    if place is None or place.interface_id != holder.interface_id:
        return f"on {describe_location(place.interface_id)}" if place else "nowhere"
    is_right = holder.interface_problem(index) or place.private_ip == holder.private_ip(index)
    return "" if is_right else f"on {place.private_ip} instead of {holder.private_ip(index)}"


def repair_drift(arbiter: Arbiter, snapshot: ClusterState, places: Places) -> ClusterState:
    """Moves each address back that is elsewhere, and that its node cannot miss.

    R080 puts back one that left its node. The node's metadata service shows neither a route nor
    that a person, naming the instance alone, associated it with another private address.
    """
    for resource in snapshot.addresses:
        address = snapshot.addresses[resource]
        case = RuleContext(snapshot, address, arbiter.policy, arbiter.clock())
        where, place = describe_wrong_location(case, places), places.get(address.allocation_id)
        if not where or not case.holder or case.is_moving:
            continue
        if case.is_paused or is_moved_externally(case.holder, resource):
            continue
        is_here = place and place.interface_id == case.holder.interface_id
        if is_here or (address.private_ip_index is None and case.is_claiming(case.holder)):
            snapshot = arbiter.restore_address(snapshot, resource, f"EC2 had it {where}")
    return snapshot


# Dry runs, in turns and at a pace that leaves EC2's tokens to real moves.
#
# EC2 counts a dry run of AssociateAddress as the call itself: a bucket of 50 for the whole account,
# which gets 5 back each second. https://docs.aws.amazon.com/ec2/latest/devguide/ec2-api-
# throttling.html

DRY_RUNS_PER_MINUTE = 60
"""One a second: a fifth of what the bucket gets back."""


def _dry_run(ec2: Ec2Reader, address: Address, node: Node) -> str | None:
    private_ip = node.private_ip(address.private_ip_index)
    return ec2.providers[address.kind].dry_run(
        address.allocation_id, node.interface_id, private_ip, node.instance_id_if_unambiguous
    )


def find_accepted_node(case: RuleContext, ec2: Ec2Reader) -> str | None:
    """Return a node that EC2 denied earlier and would accept now, while it still denies the holder.

    A dry run that also accepts the holder does not see the reason, and proves nothing.
    """
    address, nodes = case.address, case.state.nodes
    denied = [
        i for i, answer in address.replies.items() if answer.reason == EC2_DENIED and i in nodes
    ]
    if not (denied and address.is_denied and case.holder):
        return None
    try:
        if not _dry_run(ec2, address, case.holder):
            return None
        return next((i for i in denied if not _dry_run(ec2, address, nodes[i])), None)
    except Ec2Error:
        return None  # The dry runs were inconclusive. The next check repeats them.


def lift_denial(arbiter: Arbiter, case: RuleContext, instance_id: str) -> None:
    """Allow a node that EC2 denied earlier to claim the address again.

    The denied move is retried every 2 s, and each retry changes the state. The state is therefore
    read again, because a commit on the state from before the dry runs would often fail.
    """
    state = arbiter.store.read(case.state.cluster_id)
    address = state.addresses.get(case.address.resource) if state else None
    if state is None or address is None or address.term != case.address.term:
        return
    answers = {i: answer for i, answer in address.replies.items() if i != instance_id}
    message = f"EC2 would move {address.ip} to {case.node_name(instance_id)} now"
    arbiter.commit(state, address, Update("R031", message, (), answers, address.request))


@dataclass
class DryRunBudget:
    """Those of one minute, or of one `doctor`: so many are `left`, and only while `has_time`.

    The first one that EC2 throttles or does not answer is the last; `trouble` says why.
    """

    ec2: Ec2Reader
    remaining: int = DRY_RUNS_PER_MINUTE
    has_time: Callable[[], bool] = lambda: True
    error_code: str = ""

    def check_address(
        self, case: RuleContext, found: TagScan, before: Ec2Findings | None
    ) -> Ec2Findings | None:
        """What EC2 has against an address, if anything. A refusal stands until the next try."""
        address, places = case.address, found.for_cluster(case.state).associations
        standbys = readiness.list_standby_nodes(case)
        nodes = [node for node in standbys if not readiness.not_ready_reason(case, node)]
        # Only a dry run tells why EC2 refuses a move.
        nodes += [case.holder] if case.holder and address.is_denied else []
        before = before or Ec2Findings()
        known = {n.instance_id: before.dry_run_errors.get(n.instance_id) for n in standbys}
        codes = self._ask(address, nodes)
        word = Ec2Findings(
            wrong_location=describe_wrong_location(case, places),
            is_untagged=address.allocation_id not in places,
            describe_error=found.describe_errors.get(address.kind, ""),
            dry_run_errors={node: code for node, code in (known | codes).items() if code},
        )
        return None if word == Ec2Findings() else replace(word, at_ms=case.now_ms)

    def _ask(self, address: Address, nodes: list[Node]) -> dict[str, str | None]:
        codes = {}
        calls = len(address.allocation_id.split(","))  # an Elastic IP, or each route table
        for node in nodes if self.remaining >= len(nodes) * calls else ():
            self.remaining -= calls
            try:
                if not self.has_time():
                    raise Ec2Error("it is too slow", "")  # noqa: TRY301 - as if EC2 said so
                codes[node.instance_id] = _dry_run(self.ec2, address, node)
            except Ec2Error as inconclusive:
                self.remaining, self.error_code = 0, inconclusive.code
                break
        return codes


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

    def __call__(self, _event: Any, context: LambdaContext) -> dict[str, int]:
        """Check every cluster once, and return the counts of `run`.

        An AWS error is raised. The next run checks again, and `ReconcilerAlarm` fires after three
        failed runs.
        """
        arbiter = self.arbiter.for_invocation(context.get_remaining_time_in_millis())
        return replace(self, arbiter=arbiter).run()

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
                details = f"skipped {left} of {len(ordered)} clusters; increase ReconcilerMemory"
                arbiter.telemetry.error(
                    "Out of time; some clusters were not checked", details=details
                )
                break
            try:
                found += run.look(read, is_its_turn=left <= IN_TURN)
            except Exception as error:  # noqa: BLE001 - raised below
                unchecked, failed = unchecked + 1, [*failed, error]
                arbiter.telemetry.error(
                    "Cluster check failed",
                    cluster=read.cluster_id,
                    error=f"{type(error).__name__}: {error}",
                )
        now_known = (known | {cluster.cluster_id for cluster in found}) - run.gone
        if now_known != known:
            self.fleet_store.save_cluster_ids(now_known)
        counts = Counter(cluster.severity for cluster in found)
        unchecked = max(len(ordered), 1) if tags.failed else unchecked
        self.gauges({"Down": counts[CRITICAL], "AtRisk": counts[WARNING], "Unchecked": unchecked})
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
                lines.append(f"{each.detail['message']} {each.detail['details']}".rstrip())
            else:
                episodes[each.detail["key"]] = restore_unsent(each.detail["key"], episodes, seen)
        # The next outage is another one than that which somebody silenced.
        if over := {key: 0 for key in seen.silences.keys() - episodes if key.endswith("/down")}:
            self.watch.fleet_store.save_silences(snapshot.cluster_id, over)
        entries = []
        for number, text in enumerate(lines):
            arbiter.telemetry.info(
                "Problem status changed", rule="problem", cluster=snapshot.cluster_id, details=text
            )
            entries.append(
                history.build_standalone_entry(snapshot, now_ms + number, "problem", text)
            )
        arbiter.write_history(entries)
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
