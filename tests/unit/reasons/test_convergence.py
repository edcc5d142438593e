"""Tests that the decisions come to rest if the nodes' reports do not change.

Each seed describes a cluster in which all nodes are partitioned from each other, and repeat one
report. The nodes differ in the facts that the ranking compares, and EC2 may refuse moves.
"""

from __future__ import annotations

import random
from dataclasses import replace

import pytest
from eip_arbiter.arbitration.arbiter import MAX_STEPS
from eip_arbiter.decision import ranking, steps
from eip_arbiter.decision.context import DecisionContext
from eip_contract.address import Address, ElasticIp, FailoverRequest, FailureKind
from eip_contract.report import RequestProgress, RequestState, ResourceReport, ResourceState
from eip_contract.service import ServiceInstance, ServiceReport, ServiceState
from eip_contract.state import ClusterState, Node

from tests.support import builders
from tests.support.builders import NOW, POLICY

SEEDS = range(300)
REPORT_INTERVAL_MS = 3_000
SETTLING_MS = 42_000
"""Enough time for a failover request to end, and for the lookups that follow a move."""
OBSERVATION_MS = 42_000
PARTITION_AGE_MS = 90_000


class PartitionedCluster:
    """A random cluster with one service, and a control loop that applies the arbiter's steps.

    Attributes:
        state: The stored state.
        locations: The location of each resource's IP in EC2.
        refused_moves: The pairs of a resource and an instance for which EC2 denies a move.
        grants: The reasons for all grants so far.
        move_count: How often an IP has changed its location.
    """

    def __init__(self, seed: int) -> None:
        self._random = random.Random(seed)  # noqa: S311 - not a secret
        self._now_ms = NOW
        self._resources = self._random.choice((["a"], ["a", "b"]))
        self._numbers = self._random.choice(([1, 2], [1, 2], [1, 2, 3]))
        self._quorate_number = self._random.choice([None, *self._numbers])
        self._has_fencing = self._random.random() < 0.25
        nodes = [self._generate_node(number) for number in self._numbers]
        addresses = {name: self._generate_address(name, nodes) for name in self._resources}
        self.state = ClusterState("web", 1, {node.instance_id: node for node in nodes}, addresses)
        self.locations = {name: address.observed.location for name, address in addresses.items()}
        refusal_rate = self._random.choice((0, 0, 0.5, 1))
        self.refused_moves = {
            (name, node.instance_id)
            for name in self._resources
            for node in nodes
            if self._random.random() < refusal_rate
        }
        self.grants: list[str] = []
        self.move_count = 0

    def _generate_node(self, number: int) -> Node:
        name = f"n{number}"
        peers = [f"n{other}" for other in self._numbers if other != number]
        fencing = {peer: self._random.choice(("clean", "failed")) for peer in peers}
        report = builders.last_report(
            number,
            members=(name,),
            suspects=dict.fromkeys(peers, PARTITION_AGE_MS),
            resources=self._generate_resources(name),
            quorate=len(peers) == 1 or number == self._quorate_number,
            quorum_mode="two_node" if len(peers) == 1 else "majority",
            fencing=fencing if self._has_fencing else {},
            next_report_within_ms=1_000,
            request=RequestProgress("ops-1", RequestState.MOVING),
        )
        private_ips = (f"10.0.{number}.1", f"10.0.{number}.2")
        return builders.node(
            number, report, private_ips=private_ips, challenge_since_ms=NOW - PARTITION_AGE_MS
        )

    def _generate_resources(self, node_name: str) -> dict[str, ResourceReport]:
        started = [name for name in self._resources if self._random.random() < 0.85]
        if started == self._resources and self._random.random() < 0.65:
            service = ServiceReport((ServiceInstance(node_name, ServiceState.RUNNING),))
        else:
            instance = ServiceInstance(node_name, ServiceState.STARTING, "app")
            service = ServiceReport((instance,), interrupted_for_ms=PARTITION_AGE_MS)
        return {
            name: ResourceReport(
                ResourceState.STARTED if name in started else ResourceState.STOPPED,
                PARTITION_AGE_MS,
                group="a" if len(self._resources) > 1 else "",
                service=replace(service, active_on=(node_name,) if name in started else ()),
            )
            for name in self._resources
        }

    def _generate_address(self, resource: str, nodes: list[Node]) -> Address:
        index = self._resources.index(resource)
        holder, other, target = self._random.choices(nodes, k=3)
        request = None
        if index == 0 and self._random.random() < 0.3:
            # Some requests expire early, and the others outlast the test.
            until_ms = NOW + self._random.choice((9_000, 600_000))
            request = FailoverRequest(
                "ops-1", target.instance_id, force=True, issued_at_ms=NOW, until_ms=until_ms
            )
        return builders.address(
            resource=resource,
            floating_ip=ElasticIp(f"eipalloc-{index}", index),
            holder=holder.instance_id,
            location=self._random.choice((holder, holder, other)).location,
            changed_at_ms=NOW - self._random.randint(30_000, 60_000),
            request=request,
        )

    def run(self, duration_ms: int) -> None:
        """Repeat the reports for this long, and apply the steps that they cause."""
        for _ in range(duration_ms // REPORT_INTERVAL_MS):
            self._now_ms += REPORT_INTERVAL_MS
            nodes = {key: self._repeat_report(node) for key, node in self.state.nodes.items()}
            self.state = replace(self.state, nodes=nodes)
            for resource in self._resources:
                self._reconcile(resource)

    def _repeat_report(self, node: Node) -> Node:
        assert node.report is not None
        pending_claims = tuple(
            name
            for name, resource in node.report.resources.items()
            if resource.state == "started"
            and self.state.addresses[name].decision.holder != node.instance_id
        )
        report = replace(node.report, received_at_ms=self._now_ms, pending_claims=pending_claims)
        return replace(node, report=report)

    def _reconcile(self, resource: str) -> None:
        for _ in range(MAX_STEPS):
            self._now_ms += 1
            before = self.state.addresses[resource]
            step = steps.decide(self.state, resource, POLICY, self._now_ms)
            if step.address == before:
                return
            if step.address.decision.term > before.decision.term:
                self.grants.append(step.rule.value)
            if step.call:
                step = self._call_ec2(step)
            self.state = self.state.with_addresses(step.address)

    def _call_ec2(self, step: steps.Step) -> steps.Step:
        context = DecisionContext(self.state, step.address, POLICY, self._now_ms)
        resource, holder = step.address.resource, context.holder
        if step.call is steps.Call.LOCATE:
            return steps.record_location(context, self.locations[resource], "eipassoc-1")
        assert step.call is steps.Call.MOVE
        assert holder is not None
        if (resource, holder.instance_id) in self.refused_moves:
            return steps.record_failed_move(context, FailureKind.DENIED, "UnauthorizedOperation")
        if self.locations[resource] != holder.location:
            self.locations[resource] = holder.location
            self.move_count += 1
        return steps.record_move(context, holder.location, "eipassoc-1")


def assert_comes_to_rest(seed: int) -> None:
    cluster = PartitionedCluster(seed)
    cluster.run(SETTLING_MS)
    move_count, grant_count = cluster.move_count, len(cluster.grants)
    cluster.run(OBSERVATION_MS)
    late_grants = cluster.grants[grant_count:]
    assert cluster.move_count == move_count, f"seed {seed} keeps moving an IP: {late_grants}"
    # If EC2 refuses to bring two IPs of a service together, their records may alternate.
    are_ips_split = len({each and each.interface_id for each in cluster.locations.values()}) > 1
    if not (are_ips_split and cluster.refused_moves):
        assert not late_grants, f"seed {seed} keeps granting an IP: {late_grants}"


@pytest.mark.slow
def test_decisions_come_to_rest_if_reports_do_not_change() -> None:
    for seed in SEEDS:
        assert_comes_to_rest(seed)


def test_ranking_that_favors_any_challenger_is_detected(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(
        ranking, "_has_sibling_ip", lambda context, node: node is not context.holder
    )
    with pytest.raises(AssertionError, match="keeps"):
        test_decisions_come_to_rest_if_reports_do_not_change()
