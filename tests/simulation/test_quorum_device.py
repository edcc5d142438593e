"""The node's lease and the arbiter's count together, under random faults: never two votes.

Corosync, Pacemaker and the network are fakes. The real ones are in tests/e2e/cluster.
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

SEEDS = int(os.environ.get("VOTE_SEEDS", "12"))
KINDS = ("ring", "power", "hung", "restart", "sends", "hears", "failed", "mend")
TICK, FAULTS_SECONDS, CALM_SECONDS = 0.25, 200, 60


@dataclass
class Machine:
    """A node. Its fake Corosync counts the last poll for the device's time-out, in that ring."""

    number: int
    ring: int = 4
    whole: bool = True
    lease: Lease = field(default_factory=Lease)
    status: ClusterStatus | None = None
    order: tuple[int, int] = (1, 0)
    sent: tuple[object, float] = (None, NEVER)
    counted_until: float = NEVER
    powered: bool = True
    hung: bool = False
    sends: bool = True
    hears: bool = True
    failed: bool = False


class World:
    """Two nodes, the arbiter, and messages that are late, out of order or lost."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)  # noqa: S311 - a run is to be repeated
        self.now, self.cut_at, self.store = 0.0, 0.0, MemoryStore()
        self.machines, self.rings = (Machine(1), Machine(2)), itertools.count(8, 4)
        self.due: list[tuple[float, int, Callable[[], object]]] = []
        self.ids, self.last_actions = itertools.count(), Counter[str]()
        # How long both nodes have had quorum, and for how long in total they may.
        self.overlap_seconds = self.overlap_limit_seconds = 0.0
        self.slow, self.late = 0.0, self.random.choice((0.2, 2.0, 15.0))
        # A few kinds in each run: all at once undo each other before a lease has run out.
        self.kinds, self.pause = ["aws", *self.random.sample(KINDS, 3)], self.random.choice((3, 15))
        if self.random.random() < 0.7:
            self.join(whole=False)
        for number in (1, 2):
            self.store.register("web", node(number, None), (address(),))

    @property
    def now_ms(self) -> int:
        return NOW + int(1000 * self.now)

    @property
    def quorate(self) -> list[int]:
        """Who is alone, and has the vote."""
        return [m.number for m in self.machines if not m.whole and self.now < m.counted_until]

    def later(self, act: Callable[[], object]) -> None:
        delay = self.slow + self.late * self.random.random() ** 4
        heapq.heappush(self.due, (self.now + delay, next(self.ids), act))

    def run(self, seconds: float, *, faults: bool) -> None:
        for _ in range(int(seconds / TICK)):
            self.now += TICK
            if faults and self.random.random() < TICK / self.pause:
                self.fault(self.random.choice(self.machines))
            while self.due and self.due[0][0] <= self.now:
                heapq.heappop(self.due)[2]()
            for machine in self.machines:
                if machine.powered and not machine.hung:
                    self.step(machine)
            self.overlap_seconds += TICK * (len(self.quorate) > 1)
            assert self.overlap_seconds <= self.overlap_limit_seconds, f"two votes at {self.now} s"

    def fault(self, m: Machine) -> None:
        kind = self.random.choice(self.kinds)
        if kind == "ring" and all(each.powered for each in self.machines):
            self.join(whole=not m.whole)
        elif kind == "power":
            self.switch(m)
        elif kind == "restart" or (kind == "hung" and m.hung):
            m.lease, m.status, m.order, m.hung = Lease(), None, (m.order[0] + 1, 0), False
        elif kind in ("aws", "mend"):
            m.sends = m.hears = kind == "mend" or not m.sends
        elif kind != "ring":
            setattr(m, kind, not getattr(m, kind))

    def join(self, *, whole: bool) -> None:
        ring, self.cut_at = next(self.rings), self.now
        for m in self.machines:
            m.ring, m.whole, m.counted_until = ring, whole, NEVER

    def switch(self, m: Machine) -> None:
        m.powered, m.counted_until = not m.powered, NEVER
        if m.whole:
            self.join(whole=False)
        if m.powered:
            m.lease, m.status, m.order, m.hung = Lease(), None, (m.order[0] + 1, 0), False
            m.ring = next(self.rings)

    def step(self, m: Machine) -> None:
        lost = () if m.whole else (f"n{3 - m.number}",)
        view = ClusterView(membership=NodeMembership(lost=frozenset(lost)))
        s = NodeState(
            f"n{m.number}",
            instance_id(m.number),
            self.now,
            view,
            arbiter=ArbiterView(status=m.status),
        )
        casts = m.lease.update(s, m.ring, m.order, has_majority=m.whole)
        if m.lease.state != VOTE_PENDING:
            m.counted_until = self.now + DEVICE_TIMEOUT_MS / 1000 if casts else NEVER
        if m.lease.ballot == m.sent[0] and self.now - m.sent[1] < 1:
            return
        report = node_report(
            m.number,
            incarnation=m.order[0],
            seq=m.order[1],
            lost=lost,
            suspects=tuple(Suspect(name, int(1000 * (self.now - self.cut_at))) for name in lost),
            state="started" if m.number == 1 and not m.failed else "stopped",
            could_run=not m.failed,
            reason_code=ReasonCode.RESOURCE_FAILED if m.failed else None,
            next_report_within_ms=1000,
            ballot=m.lease.ballot,
        )
        m.order, m.sent = (m.order[0], m.order[1] + 1), (m.lease.ballot, self.now)
        if m.sends:
            self.later(partial(self.record, m, report))

    def record(self, m: Machine, report: NodeReport) -> None:
        written = self.store.record_report(report, self.now_ms)
        if isinstance(written, Committed):
            self.tell(m, written.state)
            # The function may stall between its decision and its write.
            if count := quorum_device.decide_vote(written.state, POLICY, self.now_ms):
                self.later(partial(self.commit, m, written.state, count))

    def commit(self, m: Machine, snapshot: ClusterState, count: quorum_device.VoteDecision) -> None:
        written = self.store.write(snapshot, replace(snapshot, votes=count.votes), count.read_set)
        if isinstance(written, Committed):
            self.last_actions.update(vote.state for vote in count.votes.values())
            self.tell(m, written.state)

    def tell(self, m: Machine, snapshot: ClusterState) -> None:
        def arrive(incarnation: int = m.order[0]) -> None:
            if m.hears and m.order[0] == incarnation:
                m.status = read_plain_status(encode_state_for_nodes(snapshot))

        self.later(arrive)

    def mend_all_but_the_ring(self) -> None:
        self.late = 0.2
        for m in self.machines:
            if not m.powered:
                self.switch(m)
            m.sends, m.hears, m.hung, m.failed = True, True, False, False
        if self.machines[0].whole:
            self.join(whole=False)


def test_never_two_halves_have_the_vote_and_one_has_it_once_aws_is_back() -> None:
    words = Counter[str]()
    for seed in range(SEEDS):
        world = World(seed)
        world.run(FAULTS_SECONDS, faults=True)
        world.mend_all_but_the_ring()
        world.run(CALM_SECONDS, faults=False)
        assert len(world.quorate) == 1, seed
        words += world.last_actions
    assert words.keys() >= {LENT, KEPT, REFUSED}


def split() -> World:
    """The ring is cut, and n1 has the address and the vote."""
    world = World(0)
    world.mend_all_but_the_ring()
    world.run(5, faults=False)
    assert world.quorate == [1]
    return world


def test_a_lease_ends_before_the_other_half_gets_the_vote() -> None:
    world = split()
    world.machines[0].sends = False
    for seconds, quorate in ((15, [1]), (10, []), (10, [2])):
        world.run(seconds, faults=False)
        assert world.quorate == quorate


def test_a_lone_survivor_keeps_the_vote_without_aws() -> None:
    world = split()
    survivor, peer = world.machines
    world.switch(peer)
    world.run(35, faults=False)
    survivor.sends = survivor.hears = False
    world.switch(peer)
    world.run(120, faults=False)
    assert world.quorate == [1]


def test_after_an_outage_of_aws_the_holder_has_time_to_be_heard_too() -> None:
    world = split()
    holder, standby = world.machines
    holder.sends = standby.sends = False
    world.run(60, faults=False)
    standby.sends = True
    world.run(8, faults=False)
    holder.sends = True
    world.run(20, faults=False)
    assert world.quorate == [1]


def test_a_survivor_gets_the_vote_from_an_aws_that_is_slow() -> None:
    world = World(0)
    world.join(whole=True)
    world.late = 0.2
    world.run(5, faults=False)
    world.slow = 1.5
    world.switch(world.machines[0])
    world.run(30, faults=False)
    assert world.quorate == [2]


def test_a_winner_whose_service_has_failed_hands_the_vote_over_once() -> None:
    world = split()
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
    world = split()
    world.run(delay_seconds, faults=False)
    world.overlap_limit_seconds = Allowance.VOTE_AFTER_STOP_EVENT.seconds
    world.store.record_instance_state(instance_id(1), "stopping", world.now_ms)
    world.run(3, faults=False)
    assert world.quorate == [2]
    world.overlap_limit_seconds = world.overlap_seconds
    world.run(60, faults=False)
    assert world.quorate == [2]


def test_quorum_overlap_ends_with_the_lease_when_the_stopping_winner_gets_no_response() -> None:
    world = split()
    world.machines[0].hears = False
    world.overlap_limit_seconds = Limit.VOTE_LEASE.seconds
    world.store.record_instance_state(instance_id(1), "stopping", world.now_ms)
    world.run(60, faults=False)
    assert world.quorate == [2]


def _never_keeps(node: Node) -> Ballot:
    return ((node.report and node.report.ballot) or Ballot())._replace(keeps_vote=False)


@pytest.mark.parametrize(
    ("module", "name", "value", "test"),
    [
        (
            quorum_device,
            "VOTE_EXPIRY_MS",
            15_000,
            test_a_lease_ends_before_the_other_half_gets_the_vote,
        ),
        (qdevice, "LEASE_MS", 60_000, test_a_lease_ends_before_the_other_half_gets_the_vote),
        (
            qdevice,
            "LEASE_MS",
            60_000,
            test_quorum_overlap_ends_with_the_lease_when_the_stopping_winner_gets_no_response,
        ),
        (Node, "ballot", property(_never_keeps), test_a_lone_survivor_keeps_the_vote_without_aws),
        (
            qdevice,
            "_RECONNECT_GRACE_SECONDS",
            0,
            test_after_an_outage_of_aws_the_holder_has_time_to_be_heard_too,
        ),
    ],
    ids=[
        "early lapse",
        "long lease",
        "long overlap",
        "keeping is ignored",
        "all look silent after an outage",
    ],
)
def test_a_planted_bug_is_found(
    monkeypatch: pytest.MonkeyPatch,
    module: object,
    name: str,
    value: object,
    test: Callable[[], None],
) -> None:
    monkeypatch.setattr(module, name, value)
    with pytest.raises(AssertionError):
        test()
