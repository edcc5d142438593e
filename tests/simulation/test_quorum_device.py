"""The quorum device never gives its vote to both partitions of a two-node cluster.

These tests run the agent's lease logic against the arbiter's vote decision. Corosync, Pacemaker and
the network are fakes; tests/e2e/cluster uses the real ones.
"""

from __future__ import annotations

import heapq
import itertools
import os
import random
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from functools import partial

import pytest
from eip_contract.report import NodeReport, ReasonCode, Suspect
from eip_contract.state import ClusterStatus, read_plain_status
from eip_contract.vote import DEVICE_TIMEOUT_MS, KEPT, LENT, REFUSED, Ballot

from tests.simulation.model.memory_store import MemoryStore
from tests.simulation.product import (
    NEVER,
    VOTE_PENDING,
    ArbiterView,
    ClusterState,
    ClusterView,
    Committed,
    Lease,
    Node,
    NodeMembership,
    NodeState,
    encode_state_for_nodes,
    qdevice,
    quorum_device,
)
from tests.support.builders import NOW, POLICY, address, instance_id, node, node_report
from tools.lab.limits import Allowance, Limit

FIRST_SEED = int(os.environ.get("VOTE_FIRST_SEED", "0"))
RANDOM_RUNS = int(os.environ.get("VOTE_SEEDS", "12"))
FAULT_KINDS = ("ring", "power", "hung", "restart", "can_send", "can_receive", "failed", "reconnect")
TICK_SECONDS, FAULTS_SECONDS, RECOVERY_SECONDS = 0.25, 200, 60


@dataclass
class Machine:
    """A node whose fake Corosync counts a vote until the device times out or the ring changes."""

    number: int
    ring: int = 4
    sees_peer: bool = True
    lease: Lease = field(default_factory=Lease)
    status: ClusterStatus | None = None
    report_id: tuple[int, int] = (1, 0)
    last_sent: tuple[object, float] = (None, NEVER)
    vote_expires_at: float = NEVER
    powered: bool = True
    hung: bool = False
    can_send: bool = True
    can_receive: bool = True
    failed: bool = False

    def restart_agent(self) -> None:
        self.lease, self.status, self.hung = Lease(), None, False
        self.report_id = (self.report_id[0] + 1, 0)


class World:
    """Two nodes and the arbiter, on a network that delays, reorders and drops messages."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)  # noqa: S311 - runs must be reproducible
        self.now, self.ring_changed_at, self.store = 0.0, 0.0, MemoryStore()
        self.machines, self.rings = (Machine(1), Machine(2)), itertools.count(8, 4)
        self.queue: list[tuple[float, int, Callable[[], object]]] = []
        self.ids, self.vote_states = itertools.count(), Counter[str]()
        # The total time for which both nodes have had quorum, and the limit for that time.
        self.overlap_seconds = self.overlap_limit_seconds = 0.0
        self.min_delay_seconds, self.jitter_seconds = 0.0, self.random.choice((0.2, 2.0, 15.0))
        # Use only a few kinds per run. With all kinds, the faults would undo each other before a
        # lease could expire.
        self.kinds = ["aws", *self.random.sample(FAULT_KINDS, 3)]
        self.fault_interval_seconds = self.random.choice((3, 15))
        if self.random.random() < 0.7:
            self.form_ring(sees_peer=False)
        for number in (1, 2):
            self.store.register("web", node(number, None), (address(),))

    @property
    def now_ms(self) -> int:
        return NOW + int(1000 * self.now)

    @property
    def quorate(self) -> list[int]:
        """The numbers of the partitioned nodes that have the quorum device's vote."""
        return [
            machine.number
            for machine in self.machines
            if not machine.sees_peer and self.now < machine.vote_expires_at
        ]

    def call_later(self, action: Callable[[], object]) -> None:
        delay = self.min_delay_seconds + self.jitter_seconds * self.random.random() ** 4
        heapq.heappush(self.queue, (self.now + delay, next(self.ids), action))

    def run(self, seconds: float, *, faults: bool) -> None:
        for _ in range(int(seconds / TICK_SECONDS)):
            self.now += TICK_SECONDS
            if faults and self.random.random() < TICK_SECONDS / self.fault_interval_seconds:
                self.inject_fault(self.random.choice(self.machines))
            while self.queue and self.queue[0][0] <= self.now:
                heapq.heappop(self.queue)[2]()
            for machine in self.machines:
                if machine.powered and not machine.hung:
                    self.step(machine)
            self.overlap_seconds += TICK_SECONDS * (len(self.quorate) > 1)
            assert self.overlap_seconds <= self.overlap_limit_seconds, f"two votes at {self.now} s"

    def inject_fault(self, machine: Machine) -> None:
        kind = self.random.choice(self.kinds)
        if kind == "ring" and all(each.powered for each in self.machines):
            self.form_ring(sees_peer=not machine.sees_peer)
        elif kind == "power":
            self.toggle_power(machine)
        elif kind == "restart" or (kind == "hung" and machine.hung):
            machine.restart_agent()
        elif kind in ("aws", "reconnect"):
            machine.can_send = machine.can_receive = kind == "reconnect" or not machine.can_send
        elif kind != "ring":
            setattr(machine, kind, not getattr(machine, kind))

    def form_ring(self, *, sees_peer: bool) -> None:
        ring, self.ring_changed_at = next(self.rings), self.now
        for machine in self.machines:
            machine.ring, machine.sees_peer, machine.vote_expires_at = ring, sees_peer, NEVER

    def toggle_power(self, machine: Machine) -> None:
        machine.powered, machine.vote_expires_at = not machine.powered, NEVER
        if machine.sees_peer:
            self.form_ring(sees_peer=False)
        if machine.powered:
            machine.restart_agent()
            machine.ring = next(self.rings)

    def step(self, machine: Machine) -> None:
        lost = () if machine.sees_peer else (f"n{3 - machine.number}",)
        view = ClusterView(membership=NodeMembership(lost=frozenset(lost)))
        state = NodeState(
            f"n{machine.number}",
            instance_id(machine.number),
            self.now,
            view,
            arbiter=ArbiterView(status=machine.status),
        )
        casts_vote = machine.lease.update(
            state, machine.ring, machine.report_id, has_majority=machine.sees_peer
        )
        if machine.lease.state != VOTE_PENDING:
            machine.vote_expires_at = self.now + DEVICE_TIMEOUT_MS / 1000 if casts_vote else NEVER
        if machine.lease.ballot == machine.last_sent[0] and self.now - machine.last_sent[1] < 1:
            return
        report = node_report(
            machine.number,
            incarnation=machine.report_id[0],
            seq=machine.report_id[1],
            lost=lost,
            suspects=tuple(
                Suspect(name, int(1000 * (self.now - self.ring_changed_at))) for name in lost
            ),
            state="started" if machine.number == 1 and not machine.failed else "stopped",
            could_run=not machine.failed,
            reason_code=ReasonCode.RESOURCE_FAILED if machine.failed else None,
            next_report_within_ms=1000,
            ballot=machine.lease.ballot,
        )
        machine.report_id = (machine.report_id[0], machine.report_id[1] + 1)
        machine.last_sent = (machine.lease.ballot, self.now)
        if machine.can_send:
            self.call_later(partial(self.record, machine, report))

    def record(self, machine: Machine, report: NodeReport) -> None:
        written = self.store.record_report(report, self.now_ms)
        if isinstance(written, Committed):
            self.send_state(machine, written.state)
            # The function may stall between its decision and its write.
            if decision := quorum_device.decide_vote(written.state, POLICY, self.now_ms):
                self.call_later(partial(self.commit, machine, written.state, decision))

    def commit(
        self, machine: Machine, snapshot: ClusterState, decision: quorum_device.VoteDecision
    ) -> None:
        written = self.store.write(
            snapshot, replace(snapshot, votes=decision.votes), decision.read_set
        )
        if isinstance(written, Committed):
            self.vote_states.update(vote.state for vote in decision.votes.values())
            self.send_state(machine, written.state)

    def send_state(self, machine: Machine, snapshot: ClusterState) -> None:
        def arrive(incarnation: int = machine.report_id[0]) -> None:
            if machine.can_receive and machine.report_id[0] == incarnation:
                machine.status = read_plain_status(encode_state_for_nodes(snapshot))

        self.call_later(arrive)

    def keep_only_partition(self) -> None:
        self.jitter_seconds = 0.2
        for machine in self.machines:
            if not machine.powered:
                self.toggle_power(machine)
            machine.can_send = machine.can_receive = True
            machine.hung = machine.failed = False
        if self.machines[0].sees_peer:
            self.form_ring(sees_peer=False)


def test_random_faults_never_give_two_votes_and_one_node_has_quorum_afterward() -> None:
    vote_states = Counter[str]()
    for seed in range(FIRST_SEED, FIRST_SEED + RANDOM_RUNS):
        world = World(seed)
        world.run(FAULTS_SECONDS, faults=True)
        world.keep_only_partition()
        world.run(RECOVERY_SECONDS, faults=False)
        assert len(world.quorate) == 1, seed
        vote_states += world.vote_states
    assert vote_states.keys() >= {LENT, KEPT, REFUSED}


def make_partitioned_world() -> World:
    """Return a partitioned cluster in which n1 has the IP and the vote."""
    world = World(0)
    world.keep_only_partition()
    world.run(5, faults=False)
    assert world.quorate == [1]
    return world


def test_lease_expires_before_the_other_partition_gets_the_vote() -> None:
    world = make_partitioned_world()
    world.machines[0].can_send = False
    for seconds, quorate in ((15, [1]), (10, []), (10, [2])):
        world.run(seconds, faults=False)
        assert world.quorate == quorate


def test_sole_survivor_keeps_the_vote_without_aws() -> None:
    world = make_partitioned_world()
    survivor, peer = world.machines
    world.toggle_power(peer)
    world.run(35, faults=False)
    survivor.can_send = survivor.can_receive = False
    world.toggle_power(peer)
    world.run(120, faults=False)
    assert world.quorate == [1]


def test_holder_keeps_the_vote_if_it_reconnects_last_after_an_aws_outage() -> None:
    world = make_partitioned_world()
    holder, standby = world.machines
    holder.can_send = standby.can_send = False
    world.run(60, faults=False)
    standby.can_send = True
    world.run(8, faults=False)
    holder.can_send = True
    world.run(20, faults=False)
    assert world.quorate == [1]


def test_survivor_gets_the_vote_when_aws_is_slow() -> None:
    world = World(0)
    world.form_ring(sees_peer=True)
    world.jitter_seconds = 0.2
    world.run(5, faults=False)
    world.min_delay_seconds = 1.5
    world.toggle_power(world.machines[0])
    world.run(30, faults=False)
    assert world.quorate == [2]


def test_vote_moves_once_when_the_service_fails_on_the_winner() -> None:
    world = make_partitioned_world()
    world.machines[0].failed = True
    world.run(15, faults=False)
    for _ in range(60):
        assert world.quorate == [2]
        world.run(1, faults=False)


@pytest.mark.parametrize("delay_seconds", [0.0, 0.25, 0.5, 0.75])
def test_quorum_overlaps_briefly_when_ec2_reports_the_winner_as_stopping(
    delay_seconds: float,
) -> None:
    """The delay places EC2's event at each point between two of the winner's reports."""
    world = make_partitioned_world()
    world.run(delay_seconds, faults=False)
    world.overlap_limit_seconds = Allowance.VOTE_AFTER_STOP_EVENT.seconds
    world.store.record_instance_state(instance_id(1), "stopping", world.now_ms)
    world.run(3, faults=False)
    assert world.quorate == [2]
    world.overlap_limit_seconds = world.overlap_seconds
    world.run(60, faults=False)
    assert world.quorate == [2]


def test_quorum_overlap_ends_with_the_lease_when_the_stopping_winner_gets_no_response() -> None:
    world = make_partitioned_world()
    world.machines[0].can_receive = False
    world.overlap_limit_seconds = Limit.VOTE_LEASE.seconds
    world.store.record_instance_state(instance_id(1), "stopping", world.now_ms)
    world.run(60, faults=False)
    assert world.quorate == [2]


def _get_ballot_without_keep_flag(node: Node) -> Ballot:
    return ((node.report and node.report.ballot) or Ballot())._replace(keeps_vote=False)


@pytest.mark.parametrize(
    ("module", "name", "value", "test"),
    [
        (
            quorum_device,
            "VOTE_EXPIRY_MS",
            15_000,
            test_lease_expires_before_the_other_partition_gets_the_vote,
        ),
        (qdevice, "LEASE_MS", 60_000, test_lease_expires_before_the_other_partition_gets_the_vote),
        (
            qdevice,
            "LEASE_MS",
            60_000,
            test_quorum_overlap_ends_with_the_lease_when_the_stopping_winner_gets_no_response,
        ),
        (
            Node,
            "ballot",
            property(_get_ballot_without_keep_flag),
            test_sole_survivor_keeps_the_vote_without_aws,
        ),
        (
            qdevice,
            "_RECONNECT_GRACE_SECONDS",
            0,
            test_holder_keeps_the_vote_if_it_reconnects_last_after_an_aws_outage,
        ),
    ],
    ids=[
        "early expiry",
        "long lease",
        "long overlap",
        "keeps_vote is ignored",
        "no grace period after an outage",
    ],
)
def test_scenario_detects_a_planted_bug(
    monkeypatch: pytest.MonkeyPatch,
    module: object,
    name: str,
    value: object,
    test: Callable[[], None],
) -> None:
    monkeypatch.setattr(module, name, value)
    with pytest.raises(AssertionError):
        test()
