"""Time limits for outages after the faults end, and for running a resource without its IP.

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
    """Limits how long a resource stays unhealthy in the recovery phase, once its cluster is ready.

    A cluster is ready when all expected nodes are up and in one membership, its DC is active, and
    all agents are running. Corosync's token timeout, the DC election and the probes of a joining
    node come before that point, so they do not count against the arbiter.
    """

    def __init__(self, observer: Observer) -> None:
        self._observer = observer
        self._ready_since: dict[str, float] = {}
        self._outages: dict[tuple[str, str], Deadline] = {}
        self._unregistered_since: dict[tuple[str, str], float] = {}
        self._manually_repaired_at: dict[str, float] = {}
        self._reported: set[tuple[str, str]] = set()
        self.longest = 0.0

    def step(self) -> None:
        """Check every resource of each cluster that is ready."""
        observer = self._observer
        for cluster in observer.world.clusters:
            if not is_cluster_ready(observer, cluster):
                self._ready_since.pop(cluster.cluster_id, None)
                self._close_outages(cluster)
                continue
            self._ready_since.setdefault(cluster.cluster_id, observer.now)
            for resource in queries.list_enabled_resources(cluster):
                self._check_resource(cluster, resource)

    def _close_outages(self, cluster: SimulatedCluster) -> None:
        for key in [key for key in self._outages if key[0] == cluster.cluster_id]:
            self._outages.pop(key).close(self._observer.allowances)

    def _check_resource(self, cluster: SimulatedCluster, resource: str) -> None:
        observer, key = self._observer, (cluster.cluster_id, resource)
        problem = queries.find_problem(observer, cluster, resource)
        if problem is None:
            if key in self._outages:
                self._outages.pop(key).close(observer.allowances)
            return
        self._terminate_dead_members_if_needed(cluster, resource)
        limit = Limit.HEARTBEAT.seconds + Limit.START.seconds
        outage = self._outages.setdefault(key, Deadline(observer.now, limit))
        outage.seen_at = observer.now
        if self._is_waiting_for_tags(cluster, key):
            outage.restarts[Allowance.TAG_REFRESH] = observer.now
            return
        if self._wait_for_manual_repair(cluster, resource):
            outage.restarts[Allowance.MANUAL_REPAIR] = observer.now
            return
        waited = outage.elapsed_seconds(observer.allowances)
        self.longest = max(self.longest, waited)
        if waited:
            observer.mark_applied("recovery_is_in_time")
        # The longest extension stays in force, because its cause ends before the service is back.
        outage.extensions = max(
            outage.extensions,
            self._find_extensions(cluster, resource),
            key=lambda allowances: sum(allowance.seconds for allowance in allowances),
        )
        if outage.is_missed(observer.allowances) and key not in self._reported:
            self._reported.add(key)
            details = "; ".join(explain_outage(observer, cluster, resource))
            observer.record_violation(
                f"recovery_is_in_time: {problem} for {waited:.0f} s in a ready cluster: {details}"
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
            Allowance.REQUEST_BAN: queries.has_request_ban(cluster, resource),
            Allowance.REUSED_REPORT_NUMBER: any(map(self._has_outdated_incarnation, cluster.nodes)),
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

    def _has_outdated_incarnation(self, node: Node) -> bool:
        received = self._observer.last_reports.get(node.instance_id)
        return received is not None and received.report.incarnation > node.incarnation

    def _is_waiting_for_tags(self, cluster: SimulatedCluster, key: tuple[str, str]) -> bool:
        """Return True while the arbiter may not have noticed a corrected tag yet.

        The reconciler reads the tags of floating IPs every minute. Untagged nodes are checked about
        as often.
        """
        snapshot = self._observer.world.region.store.read(key[0])
        survivors = {node.instance_id for node in cluster.nodes if not node.stays_off}
        is_registered = (
            snapshot and key[1] in snapshot.addresses and survivors <= snapshot.nodes.keys()
        )
        if is_registered:
            self._unregistered_since.pop(key, None)
            return False
        since = self._unregistered_since.setdefault(key, self._observer.now)
        return self._observer.now - since < Allowance.TAG_REFRESH.seconds

    def _wait_for_manual_repair(self, cluster: SimulatedCluster, resource: str) -> bool:
        """Act as the operator if an IP is outside the cluster; return True during the repair.

        After the table is replaced, the arbiter may find the IP on an untagged instance, and must
        leave it there. The operator sees the refusal and disassociates the IP.
        """
        observer, region = self._observer, self._observer.world.region
        address = queries.get_address(observer, cluster.cluster_id, resource)
        untagged_interfaces = {
            n.interface_id for n in cluster.nodes if n.instance_id in region.ec2.untagged
        }
        is_refused = any(reply.reason == IN_USE_ELSEWHERE for reply in address.replies.values())
        # The arbiter sends no refusal for a third-party resource, or for a resource that is already
        # running. In those cases, the operator learns of the problem from an alert.
        is_refused |= address.is_foreign and any(
            node.is_third_party(resource) or queries.is_running(node, resource)
            for node in cluster.nodes
        )
        allocation_id = address.allocation_id
        if (
            is_refused
            and untagged_interfaces & address.targets_excluding(())
            and allocation_id not in self._manually_repaired_at
        ):
            self._manually_repaired_at[allocation_id] = observer.now
            observer.world.move_ip_manually(
                cluster, cluster.nodes[0], disassociate=True, resource=resource
            )
        return (
            observer.now - self._manually_repaired_at.get(allocation_id, NEVER)
            < Allowance.MANUAL_REPAIR.seconds
        )

    def _terminate_dead_members_if_needed(self, cluster: SimulatedCluster, resource: str) -> None:
        """Act as the operator if all surviving nodes are refused as unverified instances.

        This happens if all verified members fail before any report lists them together with a
        survivor. The arbiter cannot distinguish the survivors from a cloned cluster, so the
        operator must terminate the failed instances.
        """
        observer = self._observer
        address = queries.get_address(observer, cluster.cluster_id, resource)
        dead = {node.instance_id for node in cluster.nodes if node.stays_off}
        survivors = {node.instance_id for node in cluster.nodes} - dead
        if survivors != {i for i, reply in address.replies.items() if reply.reason == UNVERIFIED}:
            return
        memberships = [{i, *received.report.peers} for i, received in observer.last_reports.items()]
        if not any(each & dead and each & survivors for each in memberships):
            observer.world.region.ec2.terminated |= dead
            self._manually_repaired_at.setdefault(address.allocation_id, observer.now)

    def check_moves(self) -> None:
        """Check the number of automatic moves of each IP since its cluster became ready."""
        observer = self._observer
        for allocation_id, (cluster_id, _) in observer.world.region.ec2.addresses.items():
            if cluster_id in self._ready_since:
                observer.check(
                    check_one_move_after_recovery, allocation_id, self._ready_since[cluster_id]
                )


def check_one_move_after_recovery(
    observer: Observer, allocation_id: str, since: float
) -> str | None:
    """Check that the arbiter moved an IP at most once after its cluster became ready."""
    ledger = observer.allowances
    cluster_id, address = observer.world.region.ec2.addresses[allocation_id]
    # One grant can cause two moves, for example if a tag changes the private IP. Count it once.
    automatic_moves = (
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
    moves = list(dict.fromkeys(automatic_moves))
    # A start that is granted just before its timeout fails, which causes one more move.
    late_grant_seconds = ledger.extra_seconds(Allowance.LATE_GRANT)
    late_grant_seconds += ledger.extra_seconds(
        Allowance.ROUTE_VISIBILITY, address.private_ip_index is None
    )
    rules = [
        rule
        for (at, rule), (before, _) in zip(moves, [(NEVER, ""), *moves], strict=False)
        if rule != "R061" or at - before >= late_grant_seconds
    ]
    if len(rules) <= 1:
        return None
    moved = f"{address.resource} of {cluster_id} moved by {', '.join(rules)}"
    return f"{moved} since {since:.0f} s, after all faults had ended"


def is_cluster_ready(observer: Observer, cluster: SimulatedCluster) -> bool:
    """Return True if all remaining nodes are healthy and in one partition that can act."""
    nodes = [node for node in cluster.nodes if not node.stays_off]
    names = {node.name for node in nodes}
    partition = nodes[0].peer.partition
    return (
        all(is_healthy(node) and node.peer.partition is partition for node in nodes)
        and set(partition.members) == names
        and not partition.waits_for
        # Pacemaker starts no action until it has probed all resources.
        and not any(node.peer.unprobed for node in nodes)
        and observer.now >= partition.ready_at
    )


def is_healthy(node: Node) -> bool:
    """Return True if a node is up and has had time to reconnect to AWS."""
    is_connected = (
        not node.is_disconnected
        and node.loop.now >= node.reconnects_at + Limit.PATH_RECONNECT.seconds
    )
    return is_node_up(node) and is_connected


def is_node_up(node: Node) -> bool:
    """Return True if a node has power, and its Pacemaker and its agent work."""
    peer, agent = node.peer, node.agent
    up = node.powered and peer.stack == "up" and not peer.process.frozen
    is_agent_up = agent is not None and agent.is_serving and not agent.process.frozen
    return up and not peer.pending and not peer.leaving and is_agent_up


def explain_outage(observer: Observer, cluster: SimulatedCluster, resource: str) -> Iterator[str]:
    """Yield the facts that may explain an outage, for use in a violation message."""
    region = observer.world.region
    snapshot = region.store.read(cluster.cluster_id)
    address = queries.get_address(observer, cluster.cluster_id, resource)
    if snapshot and resource in snapshot.addresses:
        decision = decide(snapshot, resource, region.policy, region.clock_ms())
        yield f"the arbiter decides {decision.rule}: {decision.message}"
    if address.request:
        yield f"a failover request to {address.request.target} is pending"
    for node in cluster.nodes:
        local_state = node.peer.resources[resource]
        if node.stays_off:
            yield f"{node.name} is permanently down"
            continue
        yield from _explain_bans(observer, node, resource)
        if local_state.role != "Stopped" or local_state.busy:
            yield f"{node.name}: {local_state.role}{', failed' if local_state.failed else ''}"
        stored_node = snapshot.nodes.get(node.instance_id) if snapshot else None
        if stored_node and stored_node.report and stored_node.report.incarnation > node.incarnation:
            yield f"{node.name} is ignored: its incarnation is outdated"


def _explain_bans(observer: Observer, node: Node, resource: str) -> Iterator[str]:
    constraint = node.peer.partition.cib.move_constraints.get(resource)
    if constraint and constraint[1] and constraint[2] > observer.now:
        remaining = f"{constraint[2] - observer.now:.0f} s"
        yield f"{node.name} has a constraint against {constraint[1]} for {remaining}"
    if ban := node.cluster.find_move_ban(node.peer.partition, resource):
        yield f"{node.name} has a ban that allows only {ban.target}"
    if (resource, node.name) in node.peer.partition.cib.failures:
        yield f"{node.name} is banned by a failure"


class LostIpChecker:
    """Limits how long a node keeps running a resource whose IP was granted to another node."""

    def __init__(self, observer: Observer) -> None:
        self._observer = observer
        self._deadlines: dict[tuple[str, str], Deadline] = {}
        self._sampled_at: dict[tuple[str, str], float] = {}

    def sample(self, cluster: SimulatedCluster, resource: str, running: Iterable[Node]) -> None:
        """Update and check the deadlines of the nodes in `running`, which run the resource."""
        observer = self._observer
        address = queries.get_address(observer, cluster.cluster_id, resource)
        running = list(running)
        holder = next((n for n in cluster.nodes if n.instance_id == address.holder), None)
        sampled_at = self._sampled_at.get((cluster.cluster_id, resource), observer.now)
        self._sampled_at[cluster.cluster_id, resource] = observer.now
        is_settled = address.phase is Phase.SETTLED and holder is not None
        must_stop = is_settled and cluster.pacemaker.configuration.manages(resource)
        suspension = Allowance.AWS_FAULT if observer.world.error_rates.has_active_fault else None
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
                    deadline.suspend(suspension, sampled_at, observer.now)
                else:
                    self._check_deadline(deadline, node, resource)

    def _check_deadline(self, deadline: Deadline, node: Node, resource: str) -> None:
        """Record a violation if a node has run a resource without its IP for too long."""
        observer = self._observer
        if not can_reach_arbiter(node) or any(node.tool_failures.values()):
            deadline.restarts[Allowance.NODE_UNREACHABLE] = observer.now
            return
        observer.mark_applied("resource_stops_without_ip")
        if deadline.is_missed(observer.allowances):
            limit = deadline.limit_seconds
            deadline.limit_seconds = float("inf")  # Report the violation only once.
            details = "; ".join(explain_outage(observer, observer.get_cluster(node), resource))
            observer.record_violation(
                f"resource_stops_without_ip: {resource} of {node.key} for {limit:.0f} s: {details}"
            )


def can_reach_arbiter(node: Node) -> bool:
    """Return True if a node is healthy, is connected to AWS, and has its cluster tag."""
    untagged = node.instance_id in node.region.ec2.untagged
    return is_healthy(node) and not node.is_disconnected and not untagged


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
