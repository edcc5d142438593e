"""One simulation run: the clusters, the AWS region, the fault schedule and the operator.

A run has two phases. Faults are injected until `Setup.faults_end_at`. Then all faults end, and
every cluster must recover.
"""

# ruff: noqa: S311 - runs must be reproducible, and no random value is a secret

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass, field, replace
from typing import Any

from tests.simulation.faults.basic_faults import FaultContext
from tests.simulation.faults.error_rates import ErrorRates
from tests.simulation.faults.schedules import INJECTORS, Fault
from tests.simulation.invariants import operators, queries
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

ALLOW_UNHEALTHY_SEED_INTERVAL = 4
"""With every fourth seed, Pacemaker also runs resources on unhealthy nodes."""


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
        """Nodes that are permanently banned from running a resource."""

        configuration = Configuration(
            [name for name in names if name not in self.late_joiners],
            setup.stops_without_quorum,
            setup.blocks_multiple_active,
            third_party=frozenset(resources[1:]) if setup.third_party else frozenset(),
            group=resources if setup.group else (),
            runs_on_unhealthy_nodes=setup.seed % ALLOW_UNHEALTHY_SEED_INTERVAL == 0,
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
            run=lambda peer, *rest: self._get_node(peer).run_resource_agent(*rest),
            alert=lambda peer: self._run_alert_agent(self._get_node(peer)),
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
            has_overlay_ips = setup.overlay is not None
            facts = NodeFacts(
                node.instance_id, node.interface_id, ips, source_dest_check_off=has_overlay_ips
            )
            world.region.ec2.instances[node.instance_id] = Instance(self.cluster_id, facts)
        self._create_tags(world.region, index, setup)

    def _create_tags(self, region: Region, index: int, setup: Setup) -> None:
        """Create the cluster's floating IPs and tag them."""
        for number, resource in enumerate(self.nodes[0].resources):
            allocation_id = self._allocate(region, index, number, resource, setup)
            if setup.adds_address_later and number:
                region.ec2.untagged.add(allocation_id)

    def _allocate(
        self, region: Region, index: int, number: int, resource: str, setup: Setup
    ) -> str:
        """Create a resource's floating IP and return its ID. An overlay IP starts on a node."""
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
        """Return the node that a fault targets."""
        return self.nodes[fault.node % len(self.nodes)]

    def can_serve_without(self, node: Node) -> bool:
        """Return True if the cluster can still serve after it loses this node permanently."""
        configuration = self.pacemaker.configuration
        remaining = [n for n in self.nodes if n is not node and not n.stays_off]
        eligible = [n for n in remaining if n.name not in self.banned_nodes]
        has_quorum = (
            len(remaining) * 2 > len(configuration.names) or not configuration.requires_quorum
        )
        # The vote of `qnetd` is not counted, because that device is only temporary.
        return bool(eligible) and has_quorum

    def _get_node(self, peer: Peer) -> Node:
        return self.nodes[peer.number - 1]

    @staticmethod
    def _run_alert_agent(node: Node) -> None:
        """Notify the node's agent, if it is running, that Pacemaker has reported an event."""
        if node.agent:
            node.agent.send_alert()


class UnverifiedCluster(SimulatedCluster):
    """A Corosync cluster made from images of the first one; its nodes are off until a fault."""

    def __init__(self, world: World, setup: Setup) -> None:
        # The extra node provides a name that no member of the first cluster has.
        sizes = (*setup.sizes, setup.sizes[0] + 1)
        super().__init__(world, len(setup.sizes), replace(setup, sizes=sizes))
        self.pacemaker.configuration.names = list(setup.unverified)

    def _create_tags(self, region: Region, _index: int, _setup: Setup) -> None:
        """Assign the nodes to the first cluster. They have no floating IPs of their own."""
        self.cluster_id, instances = "c1", region.ec2.instances
        for node in self.nodes:
            node.cluster_id = self.cluster_id
            instances[node.instance_id] = Instance(
                self.cluster_id, instances[node.instance_id].node
            )
            region.ec2.untagged.add(node.instance_id)


@dataclass
class Result:
    """The violations and measurements of one run.

    Attributes:
        injected: The number of faults, by kind.
        error_counts: The number of injected network and service errors, by kind.
        moves: The number of grants, by rule ID.
        claim_to_grant: Seconds from each start of a resource to its grant.
        misplaced_seconds: For each fault, how long the IP was not on the resource's node.
        moves_per_fault: A histogram of the number of moves that followed a fault.
        applied: The names of the checks that could have failed in this run.
        settle_seconds: The time from the end of all faults until all clusters were healthy.
        recovery: The longest downtime, in seconds, of a cluster that was ready to serve.
        events: The number of timers that expired in the event loop.
    """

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
    settle_seconds: float = 0.0
    recovery: list[float] = field(default_factory=list)
    simulated_seconds: float = 0.0
    events: int = 0
    timeline: list[str] = field(default_factory=list)


class World:
    """One run of one setup."""

    def __init__(self, setup: Setup, *, keep_timeline: bool = False) -> None:
        self.setup = setup
        self.result = Result(setup)
        self._keep_timeline = keep_timeline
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
        if setup.uses_public_ips:
            self.region.ec2.on_change = PublicIpConnectivity(
                self.clusters, setup.seed
            ).on_association_changed
        self.ended = False

    def log(self, message: str) -> None:
        """Add a line to the timeline, if this run keeps one."""
        if self._keep_timeline:
            self.result.timeline.append(f"{self.loop.now:9.3f}  {message}")

    def begin(self) -> None:
        """Boot the nodes and schedule the faults."""
        configure_agent_log(enabled=self._keep_timeline)
        for cluster in self.clusters:
            for node in cluster.nodes:
                if not node.stays_off:
                    node.boot()
        for fault in self.setup.faults:
            self.loop.at(fault.at, lambda f=fault: self._start_fault(f))  # type: ignore[misc]
        self.loop.at(self.setup.faults_end_at, self._end_all_faults)

    def run(self) -> Result:
        """Run the simulation to its end and return the result."""
        self.begin()
        result = self.result
        self.observer.run()
        result.violations = self.observer.violations
        result.allowances_used = self.observer.allowances.used
        result.error_counts = self.error_rates.error_counts
        result.simulated_seconds, result.events = self.loop.now, self.loop.events
        return result

    def _start_fault(self, fault: Fault) -> None:
        cluster = self.clusters[fault.cluster]
        self.log(f"FAULT {fault}")
        self.result.injected[fault.kind] += 1
        self.observer.on_fault_start(cluster, fault)
        end = INJECTORS[fault.kind](FaultContext(self, cluster, fault))
        if end is not None:
            self.loop.at(fault.seconds, lambda: self._end_fault(fault, end))

    def _end_fault(self, fault: Fault, end: Any) -> None:
        self.log(f"fault ended: {fault}")
        self.observer.on_fault_end(self.clusters[fault.cluster], fault)
        end()

    def _end_all_faults(self) -> None:
        """End all faults, and restart the nodes and services that are down."""
        self.log("RECOVERY: all faults have ended")
        self.error_rates.clear()
        for cluster in self.clusters:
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

    # Actions of AWS and of operators, which the fault injectors call.

    def publish_instance_state(self, node: Node, state: str) -> None:
        """Publish an EC2 instance state-change event on the default bus."""
        self.observer.on_instance_stopping(node)
        self.region.publish_instance_state(node.instance_id, state)

    def jump_arbiter_clock(self, seconds: float) -> None:
        """Step the clock of the Lambda functions."""
        self.region.clock_offset += seconds
        self.observer.on_clock_jump(seconds)

    def operator_failover(
        self, cluster: SimulatedCluster, node: Node, *, force: bool, cancel_after: float = 0.0
    ) -> None:
        """Request a failover to a node, and cancel it after `cancel_after` seconds unless 0."""
        resource = self.rng.choice(node.resources)
        payload = {"action": "failover", "force": force}
        self._request_move(cluster, node, resource, payload, cancel_after)

    def operator_switchover(
        self, cluster: SimulatedCluster, node: Node, *, cancel_after: float = 0.0
    ) -> None:
        """Request a switchover to a node, and cancel it after `cancel_after` seconds unless 0."""
        resource = self.rng.choice(node.resources)
        holders = [n.name for n in cluster.nodes if queries.is_running(n, resource)]
        payload = {"action": "switchover", "active_node": (holders or ["n1"])[0]}
        self._request_move(cluster, node, resource, payload, cancel_after)

    def _request_move(
        self,
        cluster: SimulatedCluster,
        node: Node,
        resource: str,
        payload: dict[str, Any],
        cancel_after: float,
    ) -> None:
        request_id = f"order-{self.loop.events}"
        payload |= {"target": node.name}
        payload |= {"cluster": cluster.cluster_id, "resource": resource, "by": f"op-{request_id}"}

        def on_response(response: Any, invocation: Invocation) -> None:
            self.log(f"operator: {payload} -> {response}")
            self.observer.check(
                operators.check_response_matches_state, payload, response, invocation
            )
            action = payload["action"]
            if invocation.store is not self.region.store:
                return  # The request went to a table that has since been replaced.
            self.observer.on_request_response(request_id, action, response)

        self.region.operate(payload, request_id, on_response)
        if cancel_after:
            request_fields = {
                "cluster": cluster.cluster_id,
                "resource": resource,
                "request": request_id,
            }
            self.loop.at(cancel_after, lambda: self._cancel_request(request_fields, request_id))

    def _cancel_request(self, request_fields: dict[str, Any], request_id: str) -> None:
        """Cancel a failover request, whether or not it is still pending."""
        payload = {"action": "cancel", **request_fields, "by": f"canceller-of-{request_id}"}
        self.observer.canceled_requests.add(request_id)

        def on_response(response: Any, invocation: Invocation) -> None:
            self.log(f"operator: {payload} -> {response}")
            self.observer.check(
                operators.check_response_matches_state, payload, response, invocation
            )
            outcome = (
                response.get("outcome") if isinstance(response, dict) else type(response).__name__
            )
            self.result.counts[f"cancel {outcome}"] += 1

        self.region.operate(payload, f"c-{request_id}", on_response)

    def operator_stale_cancel(self, cluster: SimulatedCluster) -> None:
        """Cancel a failover request that is not pending, which must have no effect."""
        resource = self.rng.choice(cluster.nodes[0].resources)
        payload = {
            "action": "cancel",
            "cluster": cluster.cluster_id,
            "resource": resource,
            "request": "long-over",
        }
        self._call_api(payload, lambda response: self.log(f"operator: {payload} -> {response}"))

    def operator_remove_node(self, cluster: SimulatedCluster, node: Node) -> None:
        """Remove a node from the cluster's state, as an operator would."""
        payload = {"action": "remove-node", "cluster": cluster.cluster_id, "node": node.name}
        self._call_api(payload, lambda response: self.log(f"operator: {payload} -> {response}"))

    def _call_api(self, payload: dict[str, Any], on_response: Callable[[Any], None]) -> None:
        request_id = f"request-{self.loop.events}"
        payload = {**payload, "by": f"op-{request_id}"}

        def check_response(response: Any, invocation: Invocation) -> None:
            self.observer.check(
                operators.check_response_matches_state, payload, response, invocation
            )
            on_response(response)

        self.region.operate(payload, request_id, check_response)

    def move_ip_manually(
        self, cluster: SimulatedCluster, node: Node, *, disassociate: bool, resource: str = ""
    ) -> None:
        """Move or disassociate a floating IP directly in EC2, bypassing the arbiter."""
        ec2 = self.region.ec2
        resource = resource or self.rng.choice(node.resources)
        allocation_id, address = next(
            (i, a)
            for i, (c, a) in ec2.addresses.items()
            if c == cluster.cluster_id and a.resource == resource
        )
        now, lag = self.loop.now, self.rng.uniform(0.2, 8.0)
        association = ec2.locate(allocation_id)
        self.log(f"manual change in EC2 of {address.ip}")
        if address.private_ip_index is None:
            target = "" if disassociate else node.interface_id
            self.region.routes.set_all_routes_manually(now, allocation_id, target, lag=lag)
        elif disassociate and association:
            ec2.disassociate(
                now, association.association_id, term=MANUAL_CHANGE_TERM, requested_at=now, lag=lag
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
    """Run a setup once. The same setup always produces the same result."""
    world = World(setup, keep_timeline=keep_timeline)
    with closing(world.loop):
        return world.run()
