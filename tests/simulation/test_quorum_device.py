"""The quorum device never gives its vote to both partitions of a two-node cluster.

These tests run the agent's lease logic against the arbiter's vote decision. Corosync, Pacemaker and
the network are fakes; tests/e2e/cluster uses the real ones.
"""

from __future__ import annotations

import heapq
import itertools
import math
import os
import random
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from functools import partial

import pytest
from eip_contract.report import NodeReport, ReasonCode, Suspect
from eip_contract.state import ClusterStatus, read_plain_status
from eip_contract.vote import DEVICE_TIMEOUT_MS, GRANTED, RECALLED, REFUSED

from tests.simulation.model.memory_store import MemoryStore
from tests.simulation.product import (
    NEVER,
    VOTE_PENDING,
    ArbiterView,
    ClusterState,
    ClusterView,
    Committed,
    FailoverRequest,
    LastAction,
    Lease,
    Membership,
    NodeMembership,
    NodeState,
    encode_state_for_nodes,
    qdevice,
    quorum_device,
)
from tests.support.builders import NOW, POLICY, address, instance_id, node, node_report
from tools.lab.limits import Limit

FIRST_SEED = int(os.environ.get("VOTE_FIRST_SEED", "0"))
RANDOM_RUNS = int(os.environ.get("VOTE_SEEDS", "12"))
FAULT_KINDS = (
    *("ring", "own ring", "power", "hung", "restart", "can_send", "can_receive", "reconnect"),
    *("failed", "force", "table"),
)
TICK_SECONDS, FAULTS_SECONDS, RECOVERY_SECONDS = 0.25, 200, 60


@dataclass
class Machine:
    """A node whose fake Corosync counts a vote until the device times out or the ring changes.

    Attributes:
        start_seconds: How long the node needs quorum before it runs the service.
        stop_seconds: How long the service takes to stop after a recall or a refusal.
        obstacle: The reason code that the node reports while the service is not running.
    """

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
    pacemaker_state: str = "online"
    is_serving: bool = False
    start_seconds: float = 0.0
    stop_seconds: float = 0.0
    obstacle: ReasonCode | None = None
    quorate_since: float = math.inf
    outvoted_since: float = math.inf

    def restart_agent(self) -> None:
        self.lease, self.status, self.hung = Lease(), None, False
        self.report_id = (self.report_id[0] + 1, 0)


class World:
    """Two nodes and the arbiter, on a network that delays, reorders and drops messages."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)  # noqa: S311 - runs must be reproducible
        self.now, self.ring_changed_at = 0.0, 0.0
        self.machines, self.rings = (
            (Machine(1, is_serving=True), Machine(2)),
            itertools.count(100, 4),
        )
        self.queue: list[tuple[float, int, Callable[[], object]]] = []
        self.ids, self.vote_states = itertools.count(), Counter[str]()
        self.voters: list[int] = []  # The nodes that have had quorum, in order.
        self.no_quorum_seconds = 0.0
        self.min_delay_seconds, self.jitter_seconds = 0.0, self.random.choice((0.2, 2.0, 15.0))
        # Use only a few kinds per run. With all kinds, the faults would undo each other before a
        # lease could expire.
        self.kinds = ["aws", *self.random.sample(FAULT_KINDS, 3)]
        self.fault_interval_seconds = self.random.choice((3, 15))
        if self.random.random() < 0.7:
            self.form_ring(sees_peer=False)
        self.create_table()

    def create_table(self, **address_fields: object) -> None:
        self.store = MemoryStore()
        for number in (1, 2):
            self.store.register("web", node(number, None), (address(**address_fields),))

    def edit_state(self, edit: Callable[[ClusterState], ClusterState]) -> None:
        state = self.store.read("web")
        assert state
        assert isinstance(self.store.write(state, edit(state)), Committed)

    def force_failover(self, target: Machine | None) -> None:
        """Store a forced failover request, or cancel the request if `target` is None."""
        request = None
        if target:
            request = FailoverRequest("r", instance_id(target.number), True, NOW, 2 * NOW)
        self.edit_state(lambda s: s.with_addresses(replace(s.addresses["eip"], request=request)))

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

    def run(self, seconds: float, *, faults: bool = False) -> None:
        for _ in range(int(seconds / TICK_SECONDS)):
            self.now += TICK_SECONDS
            if faults and self.random.random() < TICK_SECONDS / self.fault_interval_seconds:
                self.inject_fault(self.random.choice(self.machines))
            while self.queue and self.queue[0][0] <= self.now:
                heapq.heappop(self.queue)[2]()
            for machine in self.machines:
                if machine.powered and not machine.hung:
                    self.step(machine)
            quorate = self.quorate
            assert len(quorate) < 2, f"two votes at {self.now} s"
            self.voters += quorate if quorate != self.voters[-1:] else []
            self.no_quorum_seconds += TICK_SECONDS * (not quorate)

    def measure_no_quorum_seconds(self, seconds: float) -> float:
        """Run for a time, and return how much of it neither node had the vote."""
        self.no_quorum_seconds = 0.0
        self.run(seconds)
        return self.no_quorum_seconds

    def inject_fault(self, machine: Machine) -> None:
        kind = self.random.choice(self.kinds)
        if kind == "ring" and all(each.powered for each in self.machines):
            self.form_ring(sees_peer=not machine.sees_peer)
        elif kind == "own ring":
            if not machine.sees_peer:
                machine.ring, machine.vote_expires_at = next(self.rings), NEVER
        elif kind == "force":
            self.force_failover(self.random.choice((machine, None)))
        elif kind == "table":
            self.create_table(changed_at_ms=0)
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

    def update_service(self, machine: Machine) -> bool:
        """Start or stop the service as with `freeze`. Return True if the node is outvoted."""
        is_outvoted = machine.lease.state in (REFUSED, RECALLED)
        can_start = machine.number in self.quorate and not is_outvoted
        machine.quorate_since = min(machine.quorate_since, self.now) if can_start else math.inf
        machine.outvoted_since = min(machine.outvoted_since, self.now) if is_outvoted else math.inf
        if machine.failed or self.now - machine.outvoted_since >= machine.stop_seconds:
            machine.is_serving = False
        elif self.now - machine.quorate_since >= machine.start_seconds:
            machine.is_serving = True
        return is_outvoted

    def step(self, machine: Machine) -> None:
        lost = () if machine.sees_peer else (f"n{3 - machine.number}",)
        shown_ids = () if self.update_service(machine) else (instance_id(machine.number),)
        membership = NodeMembership(lost=frozenset(lost), instance_ids=shown_ids)
        view = ClusterView(
            machine.pacemaker_state, has_services=machine.is_serving, membership=membership
        )
        state = NodeState(
            f"n{machine.number}",
            instance_id(machine.number),
            self.now,
            view,
            arbiter=ArbiterView(status=machine.status),
            last_actions={"eip": LastAction("started" if machine.is_serving else "stopped", 0.0)},
        )
        casts_vote = machine.lease.update(
            state, machine.ring, machine.report_id, has_majority=machine.sees_peer
        )
        if machine.lease.state != VOTE_PENDING:
            machine.vote_expires_at = self.now + DEVICE_TIMEOUT_MS / 1000 if casts_vote else NEVER
        ballot = machine.lease.ballot._replace(ring_age_ms=0)
        is_due = machine.lease.state == VOTE_PENDING or self.now - machine.last_sent[1] >= 1
        if ballot == machine.last_sent[0] and not is_due:
            return
        obstacle = ReasonCode.RESOURCE_FAILED if machine.failed else machine.obstacle
        report = node_report(
            machine.number,
            incarnation=machine.report_id[0],
            seq=machine.report_id[1],
            lost=lost,
            suspects=tuple(
                Suspect(name, int(1000 * (self.now - self.ring_changed_at))) for name in lost
            ),
            state="started" if machine.is_serving else "stopped",
            could_run=machine.is_serving or not obstacle,
            reason_code=None if machine.is_serving else obstacle,
            next_report_within_ms=1000,
            ballot=machine.lease.ballot,
        )
        report = replace(report, pacemaker=replace(report.pacemaker, state=machine.pacemaker_state))
        machine.report_id = (machine.report_id[0], machine.report_id[1] + 1)
        machine.last_sent = (ballot, self.now)
        if machine.can_send:
            self.call_later(partial(self.record, machine, report))

    def record(self, machine: Machine, report: NodeReport) -> None:
        written = self.store.record_report(report, self.now_ms)
        if isinstance(written, Committed):
            self.send_state(machine, written.state)
            # The function may stall between its decision and its write.
            if decision := quorum_device.decide_vote(written.state, POLICY, self.now_ms):
                self.call_later(partial(self.commit, self.store, machine, written.state, decision))

    def commit(
        self,
        store: MemoryStore,
        machine: Machine,
        snapshot: ClusterState,
        decision: quorum_device.VoteDecision,
    ) -> None:
        changed = replace(
            snapshot, votes=decision.votes, votes_known_since_ms=decision.known_since_ms
        )
        written = store.write(snapshot, changed, decision.read_set)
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
        self.force_failover(None)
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
        world.run(RECOVERY_SECONDS)
        assert len(world.quorate) == 1, seed
        vote_states += world.vote_states
    assert vote_states.keys() >= {GRANTED, RECALLED, REFUSED}


def make_healthy_world() -> World:
    """Return a cluster whose nodes see each other, and in which n1 has the IP."""
    world = World(0)
    world.jitter_seconds = 0.2
    world.form_ring(sees_peer=True)
    world.run(5)
    return world


def make_partitioned_world() -> World:
    """Return a partitioned cluster in which n1 has the IP and the vote."""
    world = make_healthy_world()
    world.form_ring(sees_peer=False)
    world.run(5)
    assert world.quorate == [1]
    return world


def test_lease_expires_before_the_other_partition_gets_the_vote() -> None:
    world = make_partitioned_world()
    world.machines[0].can_send = False
    for seconds, quorate in ((15, [1]), (10, []), (10, [2])):
        world.run(seconds)
        assert world.quorate == quorate


def make_world_with_lone_survivor() -> World:
    """Return a cluster in which n1 has the vote, and n2 has been off for longer than a lease."""
    world = make_partitioned_world()
    world.toggle_power(world.machines[1])
    world.run(40)
    return world


SHORTCUTS: dict[str, Callable[[World], object]] = {
    "nothing": lambda _world: None,
    "forced request": lambda world: world.force_failover(world.machines[1]),
    "stopping": lambda w: w.store.record_instance_state(instance_id(1), "stopping", w.now_ms),
    "lost table": lambda world: world.create_table(holder=None, changed_at_ms=0),
    "node removed": lambda world: world.edit_state(lambda s: s.without_nodes([instance_id(1)])),
}


@pytest.mark.parametrize("shortcut", SHORTCUTS)
def test_vote_of_an_unreachable_lone_survivor_moves_only_by_expiry(shortcut: str) -> None:
    world = make_world_with_lone_survivor()
    survivor, peer = world.machines
    survivor.can_send = survivor.can_receive = False
    world.toggle_power(peer)
    SHORTCUTS[shortcut](world)
    for seconds, quorate in ((15, [1]), (13, []), (5, [2])):
        world.run(seconds)
        assert world.quorate == quorate


def test_voter_keeps_quorum_when_the_table_is_lost() -> None:
    world = make_partitioned_world()
    world.create_table(holder=None, changed_at_ms=0, interface_id=node(2, None).interface_id)
    assert (world.measure_no_quorum_seconds(60), world.voters) == (0, [1])


def test_vote_of_a_dead_lone_survivor_expires() -> None:
    world = make_world_with_lone_survivor()
    for machine in world.machines:
        world.toggle_power(machine)
    assert world.measure_no_quorum_seconds(60) < 32
    assert world.quorate == [2]


@pytest.mark.parametrize(("outage_seconds", "limit_seconds"), [(15, 0), (60, 45)])
def test_lone_survivor_outlasts_a_short_aws_outage_and_recovers_from_a_long_one(
    outage_seconds: int, limit_seconds: int
) -> None:
    world = make_world_with_lone_survivor()
    survivor = world.machines[0]
    survivor.can_send = survivor.can_receive = False
    lost_seconds = world.measure_no_quorum_seconds(outage_seconds)
    assert lost_seconds >= outage_seconds - Limit.VOTE_LEASE.seconds
    survivor.can_send = survivor.can_receive = True
    assert lost_seconds + world.measure_no_quorum_seconds(30) <= limit_seconds


def test_device_waits_through_a_short_aws_outage_when_the_standby_node_dies() -> None:
    world = make_healthy_world()
    active, standby = world.machines
    active.can_send = active.can_receive = False
    world.toggle_power(standby)
    for _ in range(24):
        world.run(TICK_SECONDS)
        assert active.lease.state == VOTE_PENDING
    active.can_send = active.can_receive = True
    world.run(2)
    assert world.quorate == [1]


@pytest.mark.parametrize("sync_seconds", [3, 10])
def test_standby_node_gets_the_vote_when_the_isolated_node_stops_waiting(sync_seconds: int) -> None:
    world = make_healthy_world()
    active = world.machines[0]
    active.lease.sync_timeout_ms = 1000 * sync_seconds
    world.run(2)
    active.can_send = active.can_receive = False
    world.form_ring(sees_peer=False)
    world.run(sync_seconds - 0.5)
    assert (active.lease.state, world.quorate) == (VOTE_PENDING, [])
    active.ring = next(world.rings)  # Another membership change must not restart the wait.
    world.run(2)
    assert (active.lease.state, world.quorate) == ("", [2])


def test_repeated_membership_changes_do_not_keep_the_vote_from_the_standby_node() -> None:
    world = make_healthy_world()
    active, standby = world.machines
    active.can_send = active.can_receive = False
    world.form_ring(sees_peer=False)
    for _ in range(3):
        standby.ring = next(world.rings)
        world.run(4)
    assert world.quorate == [2]


def test_unconfirmed_replacement_gets_the_vote_if_the_only_member_is_stopped() -> None:
    world = make_healthy_world()
    membership = Membership((instance_id(1),), (instance_id(2),))
    world.edit_state(lambda state: replace(state, membership=membership))
    world.toggle_power(world.machines[0])
    assert world.measure_no_quorum_seconds(40) == 40
    world.store.record_instance_state(instance_id(1), "stopped", world.now_ms)
    assert world.measure_no_quorum_seconds(10) < 3


def test_vote_leaves_a_node_that_is_no_longer_a_member_although_it_keeps_reporting() -> None:
    world = make_partitioned_world()
    membership = Membership((instance_id(2),), (instance_id(1),))
    world.edit_state(lambda state: state.with_addresses(address(holder=instance_id(2))))
    world.edit_state(lambda state: replace(state, membership=membership))
    world.run(35)
    assert world.quorate == [2]


def test_holder_keeps_the_vote_if_it_reconnects_last_after_an_aws_outage() -> None:
    world = make_partitioned_world()
    holder, standby = world.machines
    holder.can_send = standby.can_send = False
    world.run(70)  # The standby node's last request is then older than `sync_timeout`.
    standby.can_send = True
    world.run(8)
    holder.can_send = True
    world.run(20)
    assert world.quorate == [1]


def test_survivor_gets_the_vote_when_aws_is_slow() -> None:
    world = make_healthy_world()
    world.min_delay_seconds = 1.5
    world.toggle_power(world.machines[0])
    world.run(30)
    assert world.quorate == [2]


def test_vote_moves_once_when_the_service_fails_on_the_winner() -> None:
    world = make_partitioned_world()
    world.machines[0].failed = True
    world.run(15)
    for _ in range(60):
        assert world.quorate == [2]
        world.run(1)


def test_vote_returns_to_a_repaired_node_after_a_second_failure() -> None:
    world = make_partitioned_world()
    first, second = world.machines
    first.failed = True
    world.run(30)
    first.failed, second.failed = False, True
    world.run(90)
    assert world.voters == [1, 2, 1]


def test_failed_voter_that_receives_no_responses_returns_the_vote() -> None:
    world = make_partitioned_world()
    world.machines[0].can_receive, world.machines[0].failed = False, True
    assert world.measure_no_quorum_seconds(60) < 3
    assert world.voters == [1, 2]


@pytest.mark.parametrize(("has_stopped", "voters"), [(True, [1, 2]), (False, [1])])
def test_voter_without_pacemaker_returns_the_vote_unless_it_still_serves(
    has_stopped: bool, voters: list[int]
) -> None:
    world = make_partitioned_world()
    world.machines[0].pacemaker_state, world.machines[0].failed = "unknown", has_stopped
    world.run(60)
    assert world.voters == voters


def test_recalled_node_keeps_the_vote_until_its_service_has_stopped() -> None:
    world = make_partitioned_world()
    world.machines[0].stop_seconds = 45
    world.force_failover(world.machines[1])
    assert (world.measure_no_quorum_seconds(44), world.voters) == (0, [1])
    world.run(6)
    assert [machine.is_serving for machine in world.machines] == [False, True]


def stop_service(world: World, start_seconds: float, obstacle: ReasonCode | None) -> None:
    """Make the service need a new start, which takes the same time on both nodes."""
    for machine in world.machines:
        machine.is_serving, machine.quorate_since = False, math.inf
        machine.start_seconds, machine.obstacle = start_seconds, obstacle


@pytest.mark.parametrize(
    ("seconds", "obstacle"),
    [
        (60, None),
        (60, ReasonCode.NOT_PROMOTED),
        (180, ReasonCode.NOT_PROMOTED),
        (60, ReasonCode.RESOURCE_DISABLED),
        (60, ReasonCode.RESOURCE_UNMANAGED),
    ],
)
def test_active_node_keeps_the_vote_while_it_is_not_at_fault(
    seconds: int, obstacle: ReasonCode | None
) -> None:
    world = make_partitioned_world()
    stop_service(world, seconds, obstacle)
    world.run(seconds + 1)
    assert (world.voters, world.machines[0].is_serving) == ([1], True)


def test_slow_replica_eventually_gets_enough_time_for_its_promotion() -> None:
    world = make_partitioned_world()
    stop_service(world, 60, ReasonCode.NOT_PROMOTED)
    world.machines[0].failed = True
    world.run(15 + 30 + 60 + 60 + 15)
    assert (world.voters, world.machines[1].is_serving) == ([1, 2, 1, 2], True)


def test_handovers_slow_down_if_the_service_fails_on_both_nodes() -> None:
    world = make_partitioned_world()
    stop_service(world, math.inf, ReasonCode.RESOURCE_FAILED)
    world.run(900)
    assert len(world.voters) == 6  # The handovers are after 15, 30, 60, 120 and 240 s.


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
            "_has_stopped_services",
            lambda _snapshot: True,
            test_recalled_node_keeps_the_vote_until_its_service_has_stopped,
        ),
        (
            quorum_device,
            "MAX_RECALL_GRACE_MS",
            15_000,
            test_slow_replica_eventually_gets_enough_time_for_its_promotion,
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
        "vote is returned before the stop",
        "grace period does not double",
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
