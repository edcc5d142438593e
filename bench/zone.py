"""A lost zone: every cluster's address has to move at once, and EC2 takes a few calls a second.

The shipped arbiter on a store in memory, in virtual time; EC2's bucket is the published one.
https://docs.aws.amazon.com/ec2/latest/devguide/ec2-api-throttling.html
"""

from __future__ import annotations

import heapq
import random
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from typing import Any

import builders
from eip_arbiter.arbitrate.announcing import Silent
from eip_arbiter.arbitrate.arbitration import Arbiter
from eip_arbiter.decision.snapshot import Node, Phase
from eip_arbiter.ports import MoveFailedError, StoreUnansweredError
from eip_contract.report import NodeReport, Suspect
from simulation.memory_store import MemoryStore

from bench.decision import _Silent

BURST, PER_SECOND = 50, 5
CALL_MS, PAUSE_MS = 300, 500
CLAIMS_AFTER_MS = 2_200, 3_400
"""When the survivor's claim comes after the fault, as docs/timing.md says."""
EACH_MS = 1_000
"""How often a node reports while its partner is dead."""
FIRST_EVERY = 50
"""Each such cluster's address has a priority."""
AT_THE_MOST_MS = 1_800_000
NEW_TERM = builders.address().term + 1


@dataclass
class Ec2:
    """Implements `FloatingIps`, with the time that its calls take and its limit on them."""

    now_ms: int = builders.NOW
    tokens: float = BURST
    filled_at_ms: int = builders.NOW
    calls: Counter[str] = field(default_factory=Counter)

    def associate(
        self,
        allocation_id: str,
        interface_id: str,
        private_ip: str,
        *,
        take: bool = True,
        told: bool = False,
    ) -> str:
        """Throttled where no token is left, after one more try as `Ec2Addresses` makes it."""
        del interface_id, private_ip, take, told  # nobody else is there
        for pause_ms in (PAUSE_MS, 0):
            if self._has_token():
                self.now_ms += CALL_MS
                return f"eipassoc-{allocation_id}"
            self.now_ms += pause_ms
        raise MoveFailedError("RequestLimitExceeded", "Request limit exceeded.", refused=True)

    def dry_run(self, _allocation_id: str, _interface_id: str, _private_ip: str) -> str | None:
        """Refuses nothing."""
        return None

    def disassociate(self, association_id: str) -> None:
        """Has a limit of its own."""
        del association_id
        self.calls["disassociated"] += 1

    def locate(self, allocation_id: str, after_ms: int = 0) -> None:
        """As where DescribeAddresses says nothing yet."""
        del allocation_id, after_ms

    def _has_token(self) -> bool:
        since_s = (self.now_ms - self.filled_at_ms) / 1000
        self.tokens = min(BURST, self.tokens + max(0.0, since_s) * PER_SECOND)
        self.filled_at_ms = max(self.filled_at_ms, self.now_ms)
        taken = self.tokens >= 1
        self.tokens -= taken
        self.calls["made" if taken else "throttled"] += 1
        return taken


class _NoTurns(MemoryStore):
    """What the peer has: each address is tried again after two seconds."""

    def take_turn(self, at_ms: int, step_ms: int, *, first: bool) -> int:  # noqa: ARG002 - as is
        raise StoreUnansweredError("each for itself")


class _Unasked:
    """An inventory that says nothing new."""

    def node(self, _instance_id: str) -> Any:
        """As where DescribeInstances is throttled as well."""
        raise MoveFailedError("RequestLimitExceeded", "Request limit exceeded.", refused=True)


class _Survivor:
    """The node of a cluster that is left, and what it reports."""

    def __init__(self, number: int) -> None:
        self.cluster = f"c{number}"
        self.goes_first = number % FIRST_EVERY == 0
        self._seq = 1

    def nodes(self) -> Iterator[Node]:
        """The dead holder and this one, as they were in calm."""
        for each in (builders.dead(silent_ms=5_000), builders.standing_by()):
            yield replace(each, instance_id=self._own(each.instance_id))

    def register(self, store: MemoryStore) -> None:
        """The cluster as it was when the zone went."""
        holder, standby = self.nodes()
        address = builders.address(
            holder=holder.instance_id,
            allocation_id=f"eipalloc-{self.cluster}",
            goes_first=self.goes_first,
        )
        for node in (holder, standby):
            store.register(self.cluster, replace(node, report=None), (address,))
        for number in (1, 2):
            state = "started" if number == 1 else "stopped"
            report = self._named(builders.node_report(number, seq=1, state=state), number)
            store.record_report(report, builders.NOW)

    def report(self, lasts_ms: int, *, runs: bool) -> NodeReport:
        """Its claim; once it knows that the address has to wait, the service runs without it."""
        self._seq += 1
        state = {"state": "started"} if runs else {"state": "starting", "awaiting": ("eip",)}
        made = builders.node_report(2, seq=self._seq, lost=("n1",), **state)
        return self._named(replace(made, suspects=(Suspect("n1", lasts_ms),)), 2)

    def _named(self, report: NodeReport, number: int) -> NodeReport:
        mine = self._own(builders.instance_id(number))
        return replace(report, cluster_id=self.cluster, instance_id=mine)

    def _own(self, instance_id: str) -> str:
        return f"{instance_id}-{self.cluster}"


def lost_zone(clusters: int, *, turns: bool = True) -> dict[str, Any]:
    """So many clusters lose the zone of their holder at once: when each address has moved."""
    ec2, store = Ec2(), MemoryStore() if turns else _NoTurns()
    chance = random.Random(1)  # noqa: S311 - no secret
    arbiter = Arbiter(
        store=store,
        floating_ips=ec2,
        inventory=_Unasked(),  # type: ignore[arg-type] # nobody joins
        telemetry=_Silent(),
        policy=builders.POLICY,
        clock=lambda: ec2.now_ms,
        announcer=Silent(),
    )
    due = []
    for number in range(clusters):
        survivor = _Survivor(number)
        survivor.register(store)
        due.append((builders.NOW + chance.randint(*CLAIMS_AFTER_MS), number, survivor))
    heapq.heapify(due)
    moved: dict[bool, list[float]] = {True: [], False: []}
    while due and due[0][0] < builders.NOW + AT_THE_MOST_MS:
        at_ms, number, survivor = heapq.heappop(due)
        ec2.now_ms = at_ms
        before = store.read(survivor.cluster)
        waits = before is not None and before.addresses["eip"].turn_ms > 0
        report = survivor.report(at_ms - builders.NOW, runs=waits)
        address = arbiter.on_report(report, at_ms).addresses["eip"]
        if (address.phase, address.term) == (Phase.SETTLED, NEW_TERM):
            moved[survivor.goes_first].append((ec2.now_ms - builders.NOW) / 1000)
        else:
            heapq.heappush(due, (at_ms + EACH_MS, number, survivor))
    return {
        "clusters": clusters,
        "turns": turns,
        "moved": sum(map(len, moved.values())),
        "last_s": round(max(map(max, moved.values())), 1),
        "last_with_priority_s": round(max(moved[True]), 1),
        "limit_s": (clusters - BURST) / PER_SECOND,
        "throttled_calls": ec2.calls["throttled"],
    }
