"""What must not last: judged while faults go on, and in the calm at a run's end.

The limits and the allowances are in `tools.lab.limits`.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

from eip_contract.reply import IN_USE_ELSEWHERE, UNVERIFIED

from tests.simulation import truth
from tests.simulation.deadline import Deadline
from tests.simulation.product import Phase, decide
from tools.lab.limits import Allowance, Limit

if TYPE_CHECKING:
    from tests.simulation.node import Node
    from tests.simulation.watch import Watch
    from tests.simulation.world import SimulatedCluster

NEVER = -1e9


class Recovery:
    """In the calm: how long each resource is without service once its cluster is whole.

    A cluster is whole while every node that is to be there is up and in one membership, its DC
    acts, and the agents serve. Corosync's token, the election and a joining node's own operations
    are Pacemaker's time, and end there.
    """

    def __init__(self, watch: Watch) -> None:
        self._watch = watch
        self._whole_since: dict[str, float] = {}
        self._outages: dict[tuple[str, str], Deadline] = {}
        self._nameless: dict[tuple[str, str], float] = {}
        self._freed_at: dict[str, float] = {}
        self._told: set[tuple[str, str]] = set()
        self.longest = 0.0

    def step(self) -> None:
        """One look."""
        watch = self._watch
        for cluster in watch.world.clusters:
            if not is_whole(watch, cluster):
                self._whole_since.pop(cluster.cluster_id, None)
                self._forget(cluster)
                continue
            self._whole_since.setdefault(cluster.cluster_id, watch.now)
            for resource in truth.wanted_resources(cluster):
                self._judge(cluster, resource)

    def _forget(self, cluster: SimulatedCluster) -> None:
        for key in [key for key in self._outages if key[0] == cluster.cluster_id]:
            self._outages.pop(key).close(self._watch.allowances)

    def _judge(self, cluster: SimulatedCluster, resource: str) -> None:
        watch, key = self._watch, (cluster.cluster_id, resource)
        problem = truth.problem_of(watch, cluster, resource)
        if problem is None:
            if key in self._outages:
                self._outages.pop(key).close(watch.allowances)
            return
        self._terminate_for_a_stranger(cluster, resource)
        limit = watch.world.setup.heartbeat_limit_seconds + Limit.START.seconds
        outage = self._outages.setdefault(key, Deadline(watch.now, limit))
        outage.seen_at = watch.now
        if self._waits_for_tags(cluster, key):
            outage.restarts[Allowance.TAG_REFRESH] = watch.now
            return
        if self._waits_for_a_person(cluster, resource):
            outage.restarts[Allowance.MANUAL_REPAIR] = watch.now
            return
        waited = outage.elapsed_seconds(watch.allowances)
        self.longest = max(self.longest, waited)
        # The longest extension stays in force, because its cause ends before the service is back.
        outage.extensions = max(
            outage.extensions,
            self._find_extensions(cluster, resource),
            key=lambda allowances: sum(allowance.seconds for allowance in allowances),
        )
        if outage.is_missed(watch.allowances) and key not in self._told:
            self._told.add(key)
            why = "; ".join(reasons(watch, cluster, resource))
            watch.violate(f"i6_in_time: {problem} for {waited:.0f} s after all was whole: {why}")

    def _find_extensions(self, cluster: SimulatedCluster, resource: str) -> tuple[Allowance, ...]:
        """Return the allowances that extend the recovery limit of a resource at this moment."""
        watch = self._watch
        address = truth.address_of(watch, cluster.cluster_id, resource)
        dead = {node.interface_id for node in cluster.nodes if node.stays_off}
        overlays = truth.watched_alone(watch, cluster)
        has_drifted = truth.lies_elsewhere(watch, cluster, resource)
        conditions = {
            Allowance.FIRST_REPORT: not address.term and dead & address.targets_excluding(()),
            Allowance.PENDING_REQUEST: address.request
            and truth.is_served(watch, cluster, resource),
            Allowance.ROUTE_VISIBILITY: resource in overlays,
            Allowance.REQUEST_BAN: truth.is_leased(watch, cluster, resource),
            Allowance.REUSED_REPORT_NUMBER: any(map(self._is_behind_its_counter, cluster.nodes)),
            Allowance.NEW_ACTIVE_NODE: truth.died_unheard(watch, cluster, resource),
            Allowance.REFUSED_START: any(node.owes(resource) for node in cluster.nodes),
            Allowance.DRIFT_REPAIR: has_drifted and resource not in overlays,
        }
        # The reconciler skips an IP that has just moved, and repairs one IP of a cluster per run.
        reconciler_runs = 1 + len(overlays) if has_drifted and resource in overlays else 0
        return (
            *(allowance for allowance, holds in conditions.items() if holds),
            *[Allowance.ROUTE_REPAIR] * reconciler_runs,
        )

    def _is_behind_its_counter(self, node: Node) -> bool:
        heard = self._watch.heard.get(node.instance_id)
        return heard is not None and heard.report.incarnation > node.incarnation

    def _waits_for_tags(self, cluster: SimulatedCluster, key: tuple[str, str]) -> bool:
        """Whether the state does not know yet what a tag says that was put right.

        The watch compares addresses each minute, and asks about as often for a node without a tag.
        """
        snapshot = self._watch.world.region.store.read(key[0])
        living = {node.instance_id for node in cluster.nodes if not node.stays_off}
        known = snapshot and key[1] in snapshot.addresses and living <= snapshot.nodes.keys()
        if known:
            self._nameless.pop(key, None)
            return False
        since = self._nameless.setdefault(key, self._watch.now)
        return self._watch.now - since < Allowance.TAG_REFRESH.seconds

    def _waits_for_a_person(self, cluster: SimulatedCluster, resource: str) -> bool:
        """Whether a new table found the address on a server outside the cluster, a minute ago.

        The arbiter must leave it there. A person reads the refusal, and takes it off that server.
        """
        watch, region = self._watch, self._watch.world.region
        address = truth.address_of(watch, cluster.cluster_id, resource)
        outside = {n.interface_id for n in cluster.nodes if n.instance_id in region.ec2.untagged}
        is_refused = any(answer.reason == IN_USE_ELSEWHERE for answer in address.replies.values())
        is_refused |= address.is_foreign and cluster.nodes[0].is_plain(
            resource
        )  # it gets no answer
        it = address.allocation_id
        if is_refused and outside & address.targets_excluding(()) and it not in self._freed_at:
            self._freed_at[it] = watch.now
            watch.world.meddle(cluster, cluster.nodes[0], takes_off=True, resource=resource)
        return watch.now - self._freed_at.get(it, NEVER) < Allowance.MANUAL_REPAIR.seconds

    def _terminate_for_a_stranger(self, cluster: SimulatedCluster, resource: str) -> None:
        """All members died before a report could say that the survivors had met one of them.

        Nothing tells these from a copy. A person reads the refusal, and terminates the dead.
        """
        watch = self._watch
        address = truth.address_of(watch, cluster.cluster_id, resource)
        dead = {node.instance_id for node in cluster.nodes if node.stays_off}
        living = {node.instance_id for node in cluster.nodes} - dead
        if living != {i for i, answer in address.replies.items() if answer.reason == UNVERIFIED}:
            return
        met = [{i, *heard.report.peers} for i, heard in watch.heard.items()]
        if not any(each & dead and each & living for each in met):
            watch.world.region.ec2.terminated |= dead
            self._freed_at.setdefault(address.allocation_id, watch.now)

    def judge_moves(self) -> None:
        """Once a cluster is whole, one move of the arbiter's own accord brings an address home."""
        watch = self._watch
        for allocation_id, (cluster_id, _) in watch.world.region.ec2.addresses.items():
            if cluster_id in self._whole_since:
                watch.check(i6_one_move, allocation_id, self._whole_since[cluster_id])


def i6_one_move(watch: Watch, allocation_id: str, since: float) -> str | None:
    """Check that the arbiter moved an IP at most once after its cluster became whole."""
    ledger = watch.allowances
    cluster_id, address = watch.world.region.ec2.addresses[allocation_id]
    # One grant may land twice, as when tags change its private address meanwhile.
    found = (
        (at, rule)
        for at, rule, landing in watch.moves
        if landing.allocation_id == allocation_id
        and at > since
        and landing.after is not None
        and rule not in ("R020", "none")
        and not watch.is_move_excused(landing)
        and not ledger.allows(
            Allowance.DELAYED_CLAIM, (allocation_id, landing.term) in watch.granted_to_dead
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


def is_whole(watch: Watch, cluster: SimulatedCluster) -> bool:
    """Whether nothing of a cluster is still on its way up."""
    nodes = [node for node in cluster.nodes if not node.stays_off]
    names = {node.name for node in nodes}
    side = nodes[0].peer.side
    return (
        all(is_well(node) and node.peer.side is side for node in nodes)
        and set(side.members) == names
        and not side.waits_for
        # Until Pacemaker has looked at all that runs, it begins nothing.
        and not any(node.peer.unprobed for node in nodes)
        and watch.now >= side.ready_at
    )


def is_well(node: Node) -> bool:
    """Whether a node's power, Pacemaker and agent, and its way to AWS, are all there."""
    heard = not node.aws_cut and node.loop.now >= node.way_back_at + Limit.PATH_RECONNECT.seconds
    return is_running(node) and heard


def is_running(node: Node) -> bool:
    """Return True if a node has power, and its Pacemaker and its agent work."""
    peer, agent = node.peer, node.agent
    up = node.powered and peer.stack == "up" and not peer.process.frozen
    serves = agent is not None and agent.serves and not agent.process.frozen
    return up and not peer.pending and not peer.leaving and serves


def reasons(watch: Watch, cluster: SimulatedCluster, resource: str) -> Iterator[str]:
    """Who waits for what."""
    region = watch.world.region
    snapshot = region.store.read(cluster.cluster_id)
    address = truth.address_of(watch, cluster.cluster_id, resource)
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
        wanted = node.peer.side.cib.wanted.get(resource)
        if wanted and wanted[1] and wanted[2] > watch.now:
            left = f"{wanted[2] - watch.now:.0f} s"
            yield f"{node.name} knows that a move bans {wanted[1]} for {left}"
        if (resource, node.name) in node.peer.side.cib.failures:
            yield f"{node.name} is banned by a failure"
        if here.role != "Stopped" or here.busy:
            yield f"{node.name} has it {here.role}{', failed' if here.failed else ''}"
        newest = snapshot.nodes.get(node.instance_id) if snapshot else None
        if newest and newest.report and newest.report.incarnation > node.incarnation:
            yield f"{node.name} is not heard: the table knows a later start of it"


class Lasting:
    """While faults go on: conditions that nobody's order and no outage excuses for so long."""

    def __init__(self, watch: Watch) -> None:
        self._watch = watch
        self._deadlines: dict[tuple[str, str], Deadline] = {}
        self._looked_at: dict[tuple[str, str], float] = {}

    def look(self, cluster: SimulatedCluster, resource: str, running: Iterable[Node]) -> None:
        """One look at one resource, of which these nodes run copies."""
        watch = self._watch
        address = truth.address_of(watch, cluster.cluster_id, resource)
        running = list(running)
        holder = next((n for n in cluster.nodes if n.instance_id == address.holder), None)
        looked_at = self._looked_at.get((cluster.cluster_id, resource), watch.now)
        self._looked_at[cluster.cluster_id, resource] = watch.now
        is_settled = address.phase is Phase.SETTLED and holder is not None
        must_stop = is_settled and cluster.pacemaker.configuration.manages(resource)
        suspension = Allowance.PAUSED if watch.is_paused(cluster) else None
        suspension = Allowance.AWS_FAULT if watch.world.weather.is_bad else suspension
        for node in cluster.nodes:
            key = (node.key, resource)
            # The agent cannot stop a resource of another resource agent.
            if must_stop and node in running and node is not holder and not node.is_plain(resource):
                self._deadlines.setdefault(key, Deadline(watch.now, Limit.LOST_IP_STOP.seconds))
            elif key in self._deadlines and not suspension:
                self._deadlines.pop(key).close(watch.allowances)
            if deadline := self._deadlines.get(key):
                deadline.seen_at = watch.now
                if suspension:
                    deadline.suspend(suspension, looked_at, watch.now)
                else:
                    self._check_deadline(deadline, node, resource)

    def _check_deadline(self, deadline: Deadline, node: Node, resource: str) -> None:
        """Record a violation if a node has run a resource without its IP for too long."""
        watch = self._watch
        if not hears(node) or any(node.troubles.values()):
            deadline.restarts[Allowance.NODE_UNREACHABLE] = watch.now
        elif deadline.is_missed(watch.allowances):
            limit = deadline.limit_seconds
            deadline.limit_seconds = float("inf")  # one violation is enough
            why = "; ".join(reasons(watch, watch.cluster_of(node), resource))
            watch.violate(f"lost_copy_runs_on: {resource} of {node.key} for {limit:.0f} s: {why}")


def hears(node: Node) -> bool:
    """Whether a node's agent works and reaches AWS."""
    untagged = node.instance_id in node.region.ec2.untagged
    return is_well(node) and not node.aws_cut and not untagged
