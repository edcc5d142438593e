"""One run: clusters, a region, a schedule of faults, and a calm end in which all must be well."""

# ruff: noqa: S311 - a run must be repeatable, nothing is secret

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Any

from tests.simulation.event_log import EventLog
from tests.simulation.faults.basic_faults import FaultContext
from tests.simulation.faults.error_rates import ErrorRates
from tests.simulation.faults.schedules import INJECTORS, Fault
from tests.simulation.invariants import operators, queries
from tests.simulation.invariants.observer import NEVER
from tests.simulation.invariants.run_observer import RunObserver
from tests.simulation.model import clock
from tests.simulation.model.clock import Loop
from tests.simulation.model.configuration import Configuration
from tests.simulation.model.ec2 import MANUAL_CHANGE_TERM, Instance
from tests.simulation.model.lambda_runtime import Invocation
from tests.simulation.model.node import Node
from tests.simulation.model.pacemaker import PacemakerCluster
from tests.simulation.model.pacemaker_state import Peer
from tests.simulation.model.public_ips import PublicIpConnectivity
from tests.simulation.model.region import Region
from tests.simulation.product import Address, configure_agent_log
from tests.simulation.product import Node as NodeFacts
from tests.simulation.setups import Setup
from tools.lab.limits import Limit

GC_THRESHOLDS = (200_000, 20, 100)
"""A run creates many objects but few reference cycles, so frequent collections only waste time."""

RUNS_RED = 4
"""In each fourth run Pacemaker runs its resources on unhealthy nodes as well."""


class SimulatedCluster:
    """The nodes of one cluster."""

    def __init__(self, world: World, index: int, setup: Setup) -> None:
        self.cluster_id = f"c{index + 1}"
        resources = ("eip", "web" if setup.third_party else "vip")[: setup.addresses]
        size = setup.sizes[index]
        names = [f"n{number}" for number in range(1, size + 1)]
        self.late_joiners = (
            {names[-1]} if setup.late_joiners[index : index + 1] == (True,) else set()
        )
        self.banned_nodes: set[str] = set()
        """Nodes that are kept off a resource for good."""

        configuration = Configuration(
            [name for name in names if name not in self.late_joiners],
            setup.stops_without_quorum,
            setup.blocks_multiple_active,
            third_party=frozenset(resources[1:]) if setup.third_party else frozenset(),
            group=resources if setup.group else (),
            runs_on_unhealthy_nodes=setup.seed % RUNS_RED == 0,
        )
        if setup.adds_address_later:
            configuration.absent.update(resources[1:])
        self.nodes: list[Node] = []
        self.pacemaker = PacemakerCluster(
            world.loop,
            random.Random(f"{setup.seed} pacemaker {index}"),
            size=size,
            configuration=configuration,
            resources=resources,
            token_seconds=setup.token_seconds,
            start_seconds=setup.start_seconds,
            run=lambda peer, *rest: self._at(peer).run_resource_agent(*rest),
            alert=lambda peer: self._alert(self._at(peer)),
        )
        for peer in self.pacemaker.peers.values():
            number = 16 * (index + 1) + peer.number
            node = Node(
                world.region,
                self.pacemaker,
                peer,
                cluster_id=self.cluster_id,
                instance_id=f"i-{number:017x}",
                interface_id=f"eni-{number:017x}",
                rng=random.Random(f"{setup.seed} node {index} {peer.number}"),
                log=world.log,
            )
            self.nodes.append(node)
            if node.name in self.late_joiners:
                node.stays_off = True
                world.region.ec2.untagged.add(node.instance_id)
            ips = tuple(f"10.{index}.{n}.{peer.number}" for n in range(len(resources)))
            takes_any = setup.overlay is not None
            facts = NodeFacts(
                node.instance_id, node.interface_id, ips, source_dest_check_off=takes_any
            )
            world.region.ec2.instances[node.instance_id] = Instance(self.cluster_id, facts)
        self._tag(world.region, index, setup)

    def _tag(self, region: Region, index: int, setup: Setup) -> None:
        """Gives the cluster its addresses."""
        for number, resource in enumerate(self.nodes[0].resources):
            allocation_id = self._allocate(region, index, number, resource, setup)
            if setup.adds_address_later and number:
                region.ec2.untagged.add(allocation_id)

    def _allocate(
        self, region: Region, index: int, number: int, resource: str, setup: Setup
    ) -> str:
        """Makes a resource's address, which starts on any node if it is an overlay address."""
        require_address, overlay = (setup.seed + number + 1) % 4 == 0, setup.overlay
        if overlay and number in overlay.numbers:
            address = overlay.address(index, number, resource, require_address=require_address)
            tagged = [node for node in self.nodes if node.name not in self.late_joiners]
            region.routes.add_address(
                *(self.cluster_id, address),
                vpc_id=f"vpc-{overlay.vpc(index)}",
                interface_id=tagged[setup.seed % len(tagged)].interface_id,
            )
            return address.allocation_id
        allocation_id = f"eipalloc-{16 * (index + 1) + number + 1:017x}"
        address = Address(
            *(resource, allocation_id, f"203.0.{index}.{number + 1}", number),
            require_address=require_address,
        )
        region.ec2.addresses[allocation_id] = (self.cluster_id, address)
        return allocation_id

    def node(self, fault: Fault) -> Node:
        """The node that a fault is about."""
        return self.nodes[fault.node % len(self.nodes)]

    def can_serve_without(self, node: Node) -> bool:
        """Whether the cluster can serve without a node for good."""
        configuration = self.pacemaker.configuration
        left = [n for n in self.nodes if n is not node and not n.stays_off]
        able = [n for n in left if n.name not in self.banned_nodes]
        enough = len(left) * 2 > len(configuration.names) or not configuration.requires_quorum
        # Not by a quorum device: it is there for a while only.
        return bool(able) and enough

    def _at(self, peer: Peer) -> Node:
        return self.nodes[peer.number - 1]

    @staticmethod
    def _alert(node: Node) -> None:
        if node.agent:
            node.agent.push()


class UnverifiedCluster(SimulatedCluster):
    """A Corosync cluster made from images of the first one; its nodes are off until a fault."""

    def __init__(self, world: World, setup: Setup) -> None:
        # One node more, for a name that no member has.
        sizes = (*setup.sizes, setup.sizes[0] + 1)
        super().__init__(world, len(setup.sizes), replace(setup, sizes=sizes))
        self.pacemaker.configuration.names = list(setup.unverified)

    def _tag(self, region: Region, _index: int, _setup: Setup) -> None:
        """They have no addresses of their own, and report for the first cluster."""
        self.cluster_id, instances = "c1", region.ec2.instances
        for node in self.nodes:
            node.cluster_id = self.cluster_id
            instances[node.instance_id] = Instance(
                self.cluster_id, instances[node.instance_id].node
            )
            region.ec2.untagged.add(node.instance_id)


@dataclass
class Result:
    """What came of a run."""

    setup: Setup
    violations: list[str] = field(default_factory=list)
    injected: Counter[str] = field(default_factory=Counter)
    error_counts: Counter[str] = field(default_factory=Counter)
    moves: Counter[str] = field(default_factory=Counter)
    claim_to_grant: list[float] = field(default_factory=list)
    misplaced_seconds: list[float] = field(default_factory=list)
    moves_per_fault: Counter[int] = field(default_factory=Counter)
    counts: Counter[str] = field(default_factory=Counter)
    allowances_used: Counter[str] = field(default_factory=Counter)
    applied: set[str] = field(default_factory=set)
    """The conditional checks whose condition held in this run."""
    settle_seconds: float = 0.0
    recovery: list[float] = field(default_factory=list)
    simulated_seconds: float = 0.0
    events: int = 0
    timeline: list[str] = field(default_factory=list)
    event_lines: list[str] = field(default_factory=list)
    digest: str = ""


class World:
    """One run of one setup."""

    def __init__(self, setup: Setup, *, keep_timeline: bool = False) -> None:
        self.setup = setup
        self.result = Result(setup)
        self._keep_timeline = keep_timeline
        self.event_log = EventLog(keep_lines=keep_timeline)
        self.loop = clock.CURRENT.loop = Loop()
        self.rng = random.Random(f"{setup.seed} world")
        self.error_rates = ErrorRates(
            random.Random(f"{setup.seed} weather"), dict(setup.base_error_rates)
        )
        self.error_rates.now = lambda: self.loop.now
        self.observer = RunObserver(self)
        self.region = Region(
            self.loop,
            random.Random(f"{setup.seed} region"),
            self.error_rates,
            self.observer,
            self.log,
        )
        self.region.faults_end_at = setup.faults_end_at
        self.region.clock_skews = setup.clock_skews
        # Most runs keep the shipped default, so that the checks notice if it changes.
        if setup.challenge_timeout_ms != 1000 * Limit.RESPONSE.seconds:
            self.region.set_policy(challenge_timeout_ms=setup.challenge_timeout_ms)
        self.region.metadata_lag_seconds = setup.metadata_lag_seconds
        self.clusters = [SimulatedCluster(self, i, setup) for i in range(len(setup.sizes))]
        self.unverified = [UnverifiedCluster(self, setup)] if setup.unverified else []
        if setup.overlay:
            self.region.enable_overlay_ips()
        if setup.persistent:
            self.region.move_seconds = (0.5, 1.5)
        self.region.has_url = setup.has_function_url
        self.region.newer_component = setup.newer_component
        if setup.uses_public_ips:
            self.region.ec2.on_change = PublicIpConnectivity(
                self.clusters, setup.seed
            ).on_association_changed
        self.ended = False

    def log(self, sentence: str) -> None:
        """A line of the timeline, where it is kept."""
        if self._keep_timeline:
            self.result.timeline.append(f"{self.loop.now:9.3f}  {sentence}")

    def begin(self) -> None:
        """Powers the nodes on, and puts the schedule into the queue."""
        configure_agent_log(enabled=self._keep_timeline)
        for cluster in self.clusters:
            for node in cluster.nodes:
                if not node.stays_off:
                    node.boot()
        for fault in self.setup.faults:
            self.loop.at(fault.at, lambda f=fault: self._begin(f))  # type: ignore[misc]
        self.loop.at(self.setup.faults_end_at, self._calm)

    def run(self) -> Result:
        """Runs it to its end and returns what was found."""
        self.begin()
        result = self.result
        self.observer.run()
        result.violations = self.observer.violations
        result.allowances_used = self.observer.allowances.used
        result.error_counts = self.error_rates.error_counts
        result.simulated_seconds, result.events = self.loop.now, self.loop.events
        result.event_lines, result.digest = self.event_log.lines, self.event_log.digest
        return result

    def _begin(self, fault: Fault) -> None:
        cluster = self.clusters[fault.cluster]
        self.log(f"FAULT {fault}")
        self._record_fault("fault-start", fault)
        self.result.injected[fault.kind] += 1
        self.observer.on_fault_start(cluster, fault)
        end = INJECTORS[fault.kind](FaultContext(self, cluster, fault))
        if end is not None:
            self.loop.at(fault.seconds, lambda: self._end(fault, end))

    def _end(self, fault: Fault, end: Any) -> None:
        self.log(f"fault is over: {fault}")
        self._record_fault("fault-end", fault)
        self.observer.on_fault_end(self.clusters[fault.cluster], fault)
        end()

    def _record_fault(self, kind: str, fault: Fault) -> None:
        """Identify the fault by its position in the schedule, so that faults can be renamed."""
        node = self.clusters[fault.cluster].node(fault)
        self.observer.record(kind, node=node.key, fault=self.setup.faults.index(fault))

    def _calm(self) -> None:
        """All faults end, all that is down comes up."""
        self.log("CALM: all faults are over")
        self.error_rates.clear()
        for cluster in self.clusters:
            snapshot = self.region.store.read(cluster.cluster_id)
            if snapshot and snapshot.paused_until_ms:
                self.operator_resume(cluster)
            cluster.pacemaker.corosync.heal()
            cluster.pacemaker.configuration.heal()
            for resource in sorted(cluster.pacemaker.configuration.disabled):
                cluster.pacemaker.enable(resource)
            cluster.pacemaker.on_configuration_changed()
            for node in cluster.nodes:
                node.aws_disconnections = 0
                node.tool_failures.clear()
                if node.stays_off:
                    continue
                if not node.powered:
                    node.boot()
                elif node.peer.stack != "up":
                    node.start_stack()

    # What faults do beyond nodes.

    def publish_instance_state(self, node: Node, state: str) -> None:
        """EC2 says on the default bus what becomes of an instance."""
        self.observer.on_instance_stopping(node)
        self.region.publish_instance_state(node.instance_id, state)

    def jump_arbiter_clock(self, seconds: float) -> None:
        """The functions' clock is set."""
        self.region.clock_offset += seconds
        self.observer.on_clock_jump(seconds)

    def operator_failover(
        self, cluster: SimulatedCluster, node: Node, *, force: bool, cancel_after: float = 0.0
    ) -> None:
        """An operator moves an address, and may take the order back so many seconds later."""
        resource = self.rng.choice(node.resources)
        payload = {"action": "failover", "force": force}
        self._operator_orders(cluster, node, resource, payload, cancel_after)

    def operator_switchover(
        self, cluster: SimulatedCluster, node: Node, *, cancel_after: float = 0.0
    ) -> None:
        """An operator asks Pacemaker to move a resource off the node that runs it."""
        resource = self.rng.choice(node.resources)
        holders = [n.name for n in cluster.nodes if queries.is_running(n, resource)]
        payload = {"action": "switchover", "active_node": (holders or ["n1"])[0]}
        self._operator_orders(cluster, node, resource, payload, cancel_after)

    def _operator_orders(
        self,
        cluster: SimulatedCluster,
        node: Node,
        resource: str,
        payload: dict[str, Any],
        cancel_after: float,
    ) -> None:
        number = f"order-{self.loop.events}"
        payload |= {"target": node.name}
        payload |= {"cluster": cluster.cluster_id, "resource": resource, "by": f"op-{number}"}

        def answered(answer: Any, invocation: Invocation) -> None:
            self.log(f"operator: {payload} -> {answer}")
            self.observer.check(operators.check_response_matches_state, payload, answer, invocation)
            verb = payload["action"]
            if invocation.store is not self.region.store:
                return  # a table of before took it
            self.observer.on_request_response(number, verb, answer)

        self.region.operate(payload, number, answered)
        if cancel_after:
            about = {"cluster": cluster.cluster_id, "resource": resource, "request": number}
            self.loop.at(cancel_after, lambda: self._operator_cancels(about, number))

    def _operator_cancels(self, about: dict[str, Any], number: str) -> None:
        """An operator takes an order back, whatever became of it."""
        payload = {"action": "cancel", **about, "by": f"canceller-of-{number}"}
        self.observer.canceled_requests.add(number)

        def answered(answer: Any, invocation: Invocation) -> None:
            self.log(f"operator: {payload} -> {answer}")
            self.observer.check(operators.check_response_matches_state, payload, answer, invocation)
            outcome = answer.get("outcome") if isinstance(answer, dict) else type(answer).__name__
            self.result.counts[f"cancel {outcome}"] += 1

        self.region.operate(payload, f"c-{number}", answered)

    def operator_pause(self, cluster: SimulatedCluster, *, again: bool = False) -> None:
        """An operator pauses a cluster for long; what is answered counts.

        With `again`, another one pauses it for a minute only, a moment later.
        """
        payload = {"action": "pause", "cluster": cluster.cluster_id, "minutes": 60}
        shorter = {**payload, "minutes": 1}
        requested_at = self.loop.now

        def another() -> None:
            if requested_at > self.observer.resumed_at.get(cluster.cluster_id, NEVER):
                self._operate(shorter, lambda _: None)

        def answered(answer: Any) -> None:
            self.log(f"operator: {payload} -> {answer}")
            self.observer.on_pause_response(cluster, requested_at, answer)
            if requested_at <= self.observer.resumed_at.get(cluster.cluster_id, NEVER):
                # Whoever resumed meanwhile sees that the pause came last.
                self.operator_resume(cluster)
            elif again and cluster.cluster_id in self.observer.paused_from:
                self.loop.at(3.0, another)

        self._operate(payload, answered)

    def operator_resume(self, cluster: SimulatedCluster) -> None:
        """An operator resumes a cluster, and asks again until that is done."""
        payload = {"action": "resume", "cluster": cluster.cluster_id}
        self.observer.on_resume_request(cluster)

        def answered(answer: Any) -> None:
            self.log(f"operator: {payload} -> {answer}")
            snapshot = self.region.store.read(cluster.cluster_id)
            if snapshot and snapshot.paused_until_ms:
                self.loop.at(1.0, again)

        def again() -> None:
            if cluster.cluster_id not in self.observer.paused_from:  # else it was paused anew
                self._operate(payload, answered)

        again()

    def operator_stale_cancel(self, cluster: SimulatedCluster) -> None:
        """An operator cancels an order that does not stand, which must change nothing."""
        resource = self.rng.choice(cluster.nodes[0].resources)
        payload = {
            "action": "cancel",
            "cluster": cluster.cluster_id,
            "resource": resource,
            "request": "long-over",
        }
        self._operate(payload, lambda answer: self.log(f"operator: {payload} -> {answer}"))

    def operator_remove_node(self, cluster: SimulatedCluster, node: Node) -> None:
        """Remove a node from the cluster's state, as an operator would."""
        payload = {"action": "remove-node", "cluster": cluster.cluster_id, "node": node.name}
        self._operate(payload, lambda answer: self.log(f"operator: {payload} -> {answer}"))

    def _operate(self, payload: dict[str, Any], answered: Callable[[Any], None]) -> None:
        number = f"request-{self.loop.events}"
        payload = {**payload, "by": f"op-{number}"}

        def told(answer: Any, invocation: Invocation) -> None:
            self.observer.check(operators.check_response_matches_state, payload, answer, invocation)
            answered(answer)

        self.region.operate(payload, number, told)

    def move_ip_manually(
        self, cluster: SimulatedCluster, node: Node, *, disassociate: bool, resource: str = ""
    ) -> None:
        """Somebody changes an association by hand."""
        ec2 = self.region.ec2
        resource = resource or self.rng.choice(node.resources)
        allocation_id, address = next(
            (i, a)
            for i, (c, a) in ec2.addresses.items()
            if c == cluster.cluster_id and a.resource == resource
        )
        now, lag = self.loop.now, self.rng.uniform(0.2, 8.0)
        where = ec2.locate(allocation_id)
        self.log(f"somebody meddles with {address.ip}")
        if address.private_ip_index is None:
            to = "" if disassociate else node.interface_id
            self.region.routes.set_all_routes_manually(now, allocation_id, to, lag=lag)
        elif disassociate and where:
            ec2.disassociate(
                now, where.association_id, term=MANUAL_CHANGE_TERM, requested_at=now, lag=lag
            )
        else:
            ip = ec2.instances[node.instance_id].node.private_ips[address.private_ip_index]
            ec2.associate(
                now,
                allocation_id,
                node.interface_id,
                ip,
                term=MANUAL_CHANGE_TERM,
                requested_at=now,
                lag=lag,
            )


def run(setup: Setup, *, keep_timeline: bool = False) -> Result:
    """Runs a setup once; the same setup always gives the same result."""
    return World(setup, keep_timeline=keep_timeline).run()
