"""What must not last: judged while faults go on, and in the calm at a run's end.

The limits and the allowances are in `tools.lab.limits`.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from eip_contract.reply import IN_USE_ELSEWHERE, UNVERIFIED

from tests.simulation.invariants import queries
from tests.simulation.product import Phase, decide
from tools.lab.limits import Allowance, AllowanceLedger, Limit

if TYPE_CHECKING:
    from tests.simulation.invariants.observer import Observer
    from tests.simulation.model.node import Node
    from tests.simulation.world import SimulatedCluster

NEVER = -1e9


class RecoveryChecker:
    """In the calm: how long each resource is without service once its cluster is whole.

    A cluster is whole while every node that is to be there is up and in one membership, its DC
    acts, and the agents serve. Corosync's token, the election and a joining node's own operations
    are Pacemaker's time, and end there.
    """

    def __init__(self, observer: Observer) -> None:
        self._observer = observer
        self._whole_since: dict[str, float] = {}
        self._outages: dict[tuple[str, str], Deadline] = {}
        self._nameless: dict[tuple[str, str], float] = {}
        self._freed_at: dict[str, float] = {}
        self._told: set[tuple[str, str]] = set()
        self.longest = 0.0

    def step(self) -> None:
        """One look."""
        observer = self._observer
        for cluster in observer.world.clusters:
            if not is_cluster_ready(observer, cluster):
                self._whole_since.pop(cluster.cluster_id, None)
                self._forget(cluster)
                continue
            self._whole_since.setdefault(cluster.cluster_id, observer.now)
            for resource in queries.list_enabled_resources(cluster):
                self._judge(cluster, resource)

    def _forget(self, cluster: SimulatedCluster) -> None:
        for key in [key for key in self._outages if key[0] == cluster.cluster_id]:
            self._outages.pop(key).close(self._observer.allowances)

    def _judge(self, cluster: SimulatedCluster, resource: str) -> None:
        observer, key = self._observer, (cluster.cluster_id, resource)
        problem = queries.find_problem(observer, cluster, resource)
        if problem is None:
            if key in self._outages:
                self._outages.pop(key).close(observer.allowances)
            return
        self._terminate_for_a_stranger(cluster, resource)
        limit = Limit.HEARTBEAT.seconds + Limit.START.seconds
        outage = self._outages.setdefault(key, Deadline(observer.now, limit))
        outage.seen_at = observer.now
        if self._waits_for_tags(cluster, key):
            outage.restarts[Allowance.TAG_REFRESH] = observer.now
            return
        if self._waits_for_a_person(cluster, resource):
            outage.restarts[Allowance.MANUAL_REPAIR] = observer.now
            return
        waited = outage.elapsed_seconds(observer.allowances)
        self.longest = max(self.longest, waited)
        # The longest extension stays in force, because its cause ends before the service is back.
        outage.extensions = max(
            outage.extensions,
            self._find_extensions(cluster, resource),
            key=lambda allowances: sum(allowance.seconds for allowance in allowances),
        )
        if outage.is_missed(observer.allowances) and key not in self._told:
            self._told.add(key)
            why = "; ".join(explain_outage(observer, cluster, resource))
            observer.record_violation(
                f"recovery_is_in_time: {problem} for {waited:.0f} s after all was whole: {why}"
            )

    def _find_extensions(self, cluster: SimulatedCluster, resource: str) -> tuple[Allowance, ...]:
        """Return the allowances that extend the recovery limit of a resource at this moment."""
        observer = self._observer
        address = queries.get_address(observer, cluster.cluster_id, resource)
        dead = {node.interface_id for node in cluster.nodes if node.stays_off}
        overlays = queries.list_overlay_resources(observer, cluster)
        has_drifted = queries.has_drifted(observer, cluster, resource)
        conditions = {
            Allowance.FIRST_REPORT: not address.term and dead & address.targets_excluding(()),
            Allowance.PENDING_REQUEST: address.request
            and queries.is_served(observer, cluster, resource),
            Allowance.ROUTE_VISIBILITY: resource in overlays,
            Allowance.REQUEST_BAN: queries.has_request_ban(observer, cluster, resource),
            Allowance.REUSED_REPORT_NUMBER: any(map(self._is_behind_its_counter, cluster.nodes)),
            Allowance.NEW_ACTIVE_NODE: queries.has_holder_died_during_move(
                observer, cluster, resource
            ),
            Allowance.REFUSED_START: any(
                node.has_pending_cleanup(resource) for node in cluster.nodes
            ),
            Allowance.DRIFT_REPAIR: has_drifted and resource not in overlays,
        }
        # The reconciler skips an IP that has just moved, and repairs one IP of a cluster per run.
        reconciler_runs = 1 + len(overlays) if has_drifted and resource in overlays else 0
        return (
            *(allowance for allowance, holds in conditions.items() if holds),
            *[Allowance.ROUTE_REPAIR] * reconciler_runs,
        )

    def _is_behind_its_counter(self, node: Node) -> bool:
        heard = self._observer.last_reports.get(node.instance_id)
        return heard is not None and heard.report.incarnation > node.incarnation

    def _waits_for_tags(self, cluster: SimulatedCluster, key: tuple[str, str]) -> bool:
        """Whether the state does not know yet what a tag says that was put right.

        The watch compares addresses each minute, and asks about as often for a node without a tag.
        """
        snapshot = self._observer.world.region.store.read(key[0])
        living = {node.instance_id for node in cluster.nodes if not node.stays_off}
        known = snapshot and key[1] in snapshot.addresses and living <= snapshot.nodes.keys()
        if known:
            self._nameless.pop(key, None)
            return False
        since = self._nameless.setdefault(key, self._observer.now)
        return self._observer.now - since < Allowance.TAG_REFRESH.seconds

    def _waits_for_a_person(self, cluster: SimulatedCluster, resource: str) -> bool:
        """Whether a new table found the address on a server outside the cluster, a minute ago.

        The arbiter must leave it there. A person reads the refusal, and takes it off that server.
        """
        observer, region = self._observer, self._observer.world.region
        address = queries.get_address(observer, cluster.cluster_id, resource)
        outside = {n.interface_id for n in cluster.nodes if n.instance_id in region.ec2.untagged}
        is_refused = any(answer.reason == IN_USE_ELSEWHERE for answer in address.replies.values())
        is_refused |= address.is_foreign and cluster.nodes[0].is_third_party(
            resource
        )  # it gets no answer
        it = address.allocation_id
        if is_refused and outside & address.targets_excluding(()) and it not in self._freed_at:
            self._freed_at[it] = observer.now
            observer.world.move_ip_manually(
                cluster, cluster.nodes[0], disassociate=True, resource=resource
            )
        return observer.now - self._freed_at.get(it, NEVER) < Allowance.MANUAL_REPAIR.seconds

    def _terminate_for_a_stranger(self, cluster: SimulatedCluster, resource: str) -> None:
        """All members died before a report could say that the survivors had met one of them.

        Nothing tells these from a copy. A person reads the refusal, and terminates the dead.
        """
        observer = self._observer
        address = queries.get_address(observer, cluster.cluster_id, resource)
        dead = {node.instance_id for node in cluster.nodes if node.stays_off}
        living = {node.instance_id for node in cluster.nodes} - dead
        if living != {i for i, answer in address.replies.items() if answer.reason == UNVERIFIED}:
            return
        met = [{i, *heard.report.peers} for i, heard in observer.last_reports.items()]
        if not any(each & dead and each & living for each in met):
            observer.world.region.ec2.terminated |= dead
            self._freed_at.setdefault(address.allocation_id, observer.now)

    def check_moves(self) -> None:
        """Once a cluster is whole, one move of the arbiter's own accord brings an address home."""
        observer = self._observer
        for allocation_id, (cluster_id, _) in observer.world.region.ec2.addresses.items():
            if cluster_id in self._whole_since:
                observer.check(
                    check_one_move_after_recovery, allocation_id, self._whole_since[cluster_id]
                )


def check_one_move_after_recovery(
    observer: Observer, allocation_id: str, since: float
) -> str | None:
    """Check that the arbiter moved an IP at most once after its cluster became whole."""
    ledger = observer.allowances
    cluster_id, address = observer.world.region.ec2.addresses[allocation_id]
    # One grant may land twice, as when tags change its private address meanwhile.
    found = (
        (at, rule)
        for at, rule, ip_change in observer.moves
        if ip_change.allocation_id == allocation_id
        and at > since
        and ip_change.after is not None
        and rule not in ("R020", "none")
        and not observer.is_move_excused(ip_change)
        and not ledger.allows(
            Allowance.DELAYED_CLAIM, (allocation_id, ip_change.term) in observer.granted_to_dead
        )
    )
    moves = list(dict.fromkeys(found))
    # A start that is granted just before its time is over fails; the next one follows.
    late = ledger.extra_seconds(Allowance.LATE_GRANT)
    late += ledger.extra_seconds(Allowance.ROUTE_VISIBILITY, address.private_ip_index is None)
    rules = [
        rule
        for (at, rule), (before, _) in zip(moves, [(NEVER, ""), *moves], strict=False)
        if rule != "R061" or at - before >= late
    ]
    if len(rules) <= 1:
        return None
    moved = f"{address.resource} of {cluster_id} moved by {', '.join(rules)}"
    return f"{moved} since {since:.0f} s, after all faults had ended"


def is_cluster_ready(observer: Observer, cluster: SimulatedCluster) -> bool:
    """Whether nothing of a cluster is still on its way up."""
    nodes = [node for node in cluster.nodes if not node.stays_off]
    names = {node.name for node in nodes}
    partition = nodes[0].peer.partition
    return (
        all(is_healthy(node) and node.peer.partition is partition for node in nodes)
        and set(partition.members) == names
        and not partition.waits_for
        # Until Pacemaker has looked at all that runs, it begins nothing.
        and not any(node.peer.unprobed for node in nodes)
        and observer.now >= partition.ready_at
    )


def is_healthy(node: Node) -> bool:
    """Whether a node's power, Pacemaker and agent, and its way to AWS, are all there."""
    heard = (
        not node.is_disconnected
        and node.loop.now >= node.reconnects_at + Limit.PATH_RECONNECT.seconds
    )
    return is_node_up(node) and heard


def is_node_up(node: Node) -> bool:
    """Return True if a node has power, and its Pacemaker and its agent work."""
    peer, agent = node.peer, node.agent
    up = node.powered and peer.stack == "up" and not peer.process.frozen
    serves = agent is not None and agent.is_serving and not agent.process.frozen
    return up and not peer.pending and not peer.leaving and serves


def explain_outage(observer: Observer, cluster: SimulatedCluster, resource: str) -> Iterator[str]:
    """Who waits for what."""
    region = observer.world.region
    snapshot = region.store.read(cluster.cluster_id)
    address = queries.get_address(observer, cluster.cluster_id, resource)
    if snapshot and resource in snapshot.addresses:
        decision = decide(snapshot, resource, region.policy, region.clock_ms())
        yield f"the arbiter says {decision.rule}: {decision.message}"
    if address.request:
        yield f"an order to {address.request.target[-2:]} stands"
    for node in cluster.nodes:
        here = node.peer.resources[resource]
        if node.stays_off:
            yield f"{node.name} is gone for good"
            continue
        wanted = node.peer.partition.cib.move_constraints.get(resource)
        if wanted and wanted[1] and wanted[2] > observer.now:
            left = f"{wanted[2] - observer.now:.0f} s"
            yield f"{node.name} knows that a move bans {wanted[1]} for {left}"
        if (resource, node.name) in node.peer.partition.cib.failures:
            yield f"{node.name} is banned by a failure"
        if here.role != "Stopped" or here.busy:
            yield f"{node.name} has it {here.role}{', failed' if here.failed else ''}"
        newest = snapshot.nodes.get(node.instance_id) if snapshot else None
        if newest and newest.report and newest.report.incarnation > node.incarnation:
            yield f"{node.name} is not heard: the table knows a later start of it"


class LostIpChecker:
    """While faults go on: conditions that nobody's order and no outage excuses for so long."""

    def __init__(self, observer: Observer) -> None:
        self._observer = observer
        self._deadlines: dict[tuple[str, str], Deadline] = {}
        self._looked_at: dict[tuple[str, str], float] = {}

    def sample(self, cluster: SimulatedCluster, resource: str, running: Iterable[Node]) -> None:
        """One look at one resource, of which these nodes run copies."""
        observer = self._observer
        address = queries.get_address(observer, cluster.cluster_id, resource)
        running = list(running)
        holder = next((n for n in cluster.nodes if n.instance_id == address.holder), None)
        looked_at = self._looked_at.get((cluster.cluster_id, resource), observer.now)
        self._looked_at[cluster.cluster_id, resource] = observer.now
        is_settled = address.phase is Phase.SETTLED and holder is not None
        must_stop = is_settled and cluster.pacemaker.configuration.manages(resource)
        suspension = Allowance.PAUSED if observer.is_paused(cluster) else None
        suspension = (
            Allowance.AWS_FAULT if observer.world.error_rates.has_active_fault else suspension
        )
        for node in cluster.nodes:
            key = (node.key, resource)
            # The agent cannot stop a resource of another resource agent.
            if (
                must_stop
                and node in running
                and node is not holder
                and not node.is_third_party(resource)
            ):
                self._deadlines.setdefault(key, Deadline(observer.now, Limit.LOST_IP_STOP.seconds))
            elif key in self._deadlines and not suspension:
                self._deadlines.pop(key).close(observer.allowances)
            if deadline := self._deadlines.get(key):
                deadline.seen_at = observer.now
                if suspension:
                    deadline.suspend(suspension, looked_at, observer.now)
                else:
                    self._check_deadline(deadline, node, resource)

    def _check_deadline(self, deadline: Deadline, node: Node, resource: str) -> None:
        """Record a violation if a node has run a resource without its IP for too long."""
        observer = self._observer
        if not can_reach_arbiter(node) or any(node.tool_failures.values()):
            deadline.restarts[Allowance.NODE_UNREACHABLE] = observer.now
        elif deadline.is_missed(observer.allowances):
            limit = deadline.limit_seconds
            deadline.limit_seconds = float("inf")  # one violation is enough
            why = "; ".join(explain_outage(observer, observer.get_cluster(node), resource))
            observer.record_violation(
                f"resource_stops_without_ip: {resource} of {node.key} for {limit:.0f} s: {why}"
            )


def can_reach_arbiter(node: Node) -> bool:
    """Whether a node's agent works and reaches AWS."""
    untagged = node.instance_id in node.region.ec2.untagged
    return is_healthy(node) and not node.is_disconnected and not untagged


# A deadline for a condition that lasts, with the allowances that extend it.


@dataclass
class Deadline:
    """The time within which a condition must end. All times are in seconds.

    Attributes:
        began_at: When the condition was first seen.
        limit_seconds: How long it may last without any allowance.
        seen_at: When the condition was last seen.
        extensions: Allowances that add their limit. An allowance may appear several times.
        restarts: For each allowance that restarts the clock, when it last did so.
        suspensions: Intervals that do not count, each with its allowance.
    """

    began_at: float
    limit_seconds: float
    seen_at: float = 0.0
    extensions: tuple[Allowance, ...] = ()
    restarts: dict[Allowance, float] = field(default_factory=dict)
    suspensions: list[tuple[Allowance, float, float]] = field(default_factory=list)

    def suspend(self, allowance: Allowance, since: float, until: float) -> None:
        """Exclude an interval from the elapsed time."""
        if self.suspensions and self.suspensions[-1][::2] == (allowance, since):
            since = self.suspensions.pop()[1]
        self.suspensions.append((allowance, since, until))

    def elapsed_seconds(self, ledger: AllowanceLedger) -> float:
        """Return how much of the condition's duration counts against the limit."""
        start = max([self.began_at, *(at for a, at in self.restarts.items() if ledger.allows(a))])
        suspended = sum(
            until - max(since, start)
            for allowance, since, until in self.suspensions
            if ledger.allows(allowance, until > start)
        )
        return self.seen_at - start - suspended

    def is_missed(self, ledger: AllowanceLedger) -> bool:
        """Return True if the condition has lasted longer than the limit and its extensions."""
        allowed = self.limit_seconds + sum(map(ledger.extra_seconds, self.extensions))
        return self.elapsed_seconds(ledger) > allowed

    def close(self, ledger: AllowanceLedger) -> None:
        """Count the allowances that the condition needed, now that it has ended."""
        ledger.evaluate(lambda: ["missed"] if self.is_missed(ledger) else [])
