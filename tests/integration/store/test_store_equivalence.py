"""Both stores through the same random steps: whatever they answer must be the same."""

# ruff: noqa: S311 - a run must be repeatable, nothing is secret

from __future__ import annotations

import random
from dataclasses import replace
from typing import Any

import pytest
from integration.store.both_stores import (
    NOW,
    Subject,
    in_dynamodb,
    in_memory,
    line,
    nothing,
    report,
    seen,
    unheld,
)
from simulation.product import (
    SHUTDOWN_STATES,
    ClusterState,
    FailoverRequest,
    HistoryEntry,
    Phase,
    Store,
    Takeover,
)
from support import builders
from support.builders import refused
from support.writes import remove_nodes, write_pause

from lab.embedded.cloud import EmbeddedAws

pytestmark = pytest.mark.long

STEPS = {
    "record": 4,
    "state": 4,
    "register": 3,
    "commit": 3,
    "settle": 2,
    "pause": 1,
    "forget": 1,
    "tell": 2,
    "sync_addresses": 1,
    "read": 1,
    "history": 1,
}
"""How often each is taken, so that most of them find what they are about."""
RETRIED = ("record", "commit", "settle", "pause", "forget")
"""Steps of one conditional write, which the client may have to send twice."""


class Twins:
    """Both stores through the same random steps; whatever they answer must be the same."""

    def __init__(self, one: Subject, other: Subject, seed: int) -> None:
        self.subjects = one, other
        self.cluster_id, self.rng = f"twins-{seed}", random.Random(seed)
        # An instance points to one cluster, and all tests share a table: each seed has its own.
        self._first = 16 * (seed + 64)
        self.old: list[ClusterState] = []
        self.at_ms = NOW

    def step(self) -> None:
        rng = self.rng
        self.at_ms += rng.randint(0, 3)
        number = rng.randint(1, 3)
        (name,) = rng.choices(list(STEPS), list(STEPS.values()))
        retried = name in RETRIED and rng.random() < 0.2
        answers = [self._answer(subject, name, number, retried) for subject in self.subjects]
        rng.random()
        assert answers[0] == answers[1], name
        snapshot = getattr(answers[0], "state", answers[0])
        if isinstance(snapshot, ClusterState):
            self.old.append(snapshot)

    def _answer(self, subject: Subject, name: str, number: int, retried: bool) -> Any:
        state = self.rng.getstate()

        def act() -> Any:
            return getattr(self, name)(subject.store, number, state)

        return subject.retried(act, nothing) if retried and self.old else act()

    def _again(self, state: Any) -> random.Random:
        rng = random.Random()
        rng.setstate(state)
        return rng

    def _old(self, rng: random.Random) -> ClusterState | None:
        if not self.old:
            return None
        return self.old[-1] if rng.random() < 0.6 else rng.choice(self.old[-6:])

    def record(self, store: Store, number: int, state: Any) -> Any:
        rng = self._again(state)
        said = report(
            self.cluster_id,
            number,
            seq=rng.randint(0, 12),
            incarnation=rng.randint(1, 2),
            lost=rng.choice(((), ("n2",))),
            awaiting=rng.choice(((), ("eip",))),
            state=rng.choice(("started", "starting", "stopped", "failed")),
            public_ips=rng.choice((None, (), ("203.0.113.1",))),
        )
        said = replace(said, instance_id=self._instance(number))
        return store.record_report(said, self.at_ms, rng.choice((0, 40_000)))

    def state(self, store: Store, number: int, state: Any) -> Any:
        rng = self._again(state)
        return store.record_instance_state(
            self._instance(number),
            rng.choice(SHUTDOWN_STATES),
            (self.at_ms // 1000 - rng.randint(0, 1)) * 1000,  # EC2's events tell whole seconds
        )

    def _instance(self, number: int) -> str:
        return builders.instance_id(self._first + number)

    def register(self, store: Store, number: int, state: Any) -> Any:
        rng = self._again(state)
        node = replace(
            builders.node(number, None),
            instance_id=self._instance(number),
            priority=rng.randint(0, 1),
            nofailover=rng.random() < 0.2,
        )
        addresses = rng.choice(((unheld(),), (unheld(), unheld("vip", 1))))
        store.register(self.cluster_id, node, addresses)
        return store.read(self.cluster_id)

    def sync_addresses(self, store: Store, number: int, state: Any) -> Any:
        snapshot = self._old(self._again(state))
        if snapshot is None:
            return None
        turned = {
            resource: replace(address, private_ip_index=number % 2)
            for resource, address in snapshot.addresses.items()
        }
        return store.write(snapshot, replace(snapshot, addresses=turned))

    def commit(self, store: Store, number: int, state: Any) -> Any:
        rng = self._again(state)
        snapshot = self._old(rng)
        if snapshot is None:
            return None
        resource = rng.choice(sorted(snapshot.addresses))
        holder = rng.choice((None, self._instance(number)))
        address = replace(
            snapshot.addresses[resource],
            holder=holder,
            term=snapshot.addresses[resource].term + rng.randint(0, 1),
            phase=rng.choice((Phase.MOVING, Phase.MOVING, Phase.SETTLED))
            if holder
            else Phase.SETTLED,
            changed_at_ms=self.at_ms,
            deadline_ms=self.at_ms + 9,
            rule=rng.choice(("R050", "R070")),
            takeovers=rng.choice(({}, {"i-1": Takeover(1, self.at_ms, 0)})),
            replies=rng.choice(({}, refused(self._instance(1), self.at_ms))),
            request=rng.choice(
                (None, FailoverRequest("o", self._instance(2), True, self.at_ms, NOW))
            ),
            ended_requests=rng.choice(((), ("0123456789abcdef", "0123456789"))),
        )
        rested_on = rng.choice(((), seen(snapshot)))
        entry = self._line(snapshot, rng)
        after = snapshot.with_addresses(address).without_entries(self._told(rng))
        return store.write(snapshot, after, rested_on, entry)

    def _line(self, snapshot: ClusterState, rng: random.Random) -> HistoryEntry | None:
        return line(snapshot, at_ms=self.at_ms) if rng.random() < 0.7 else None

    def _told(self, rng: random.Random) -> list[int]:
        """Lines that wait, of which some wait no longer."""
        waiting = self.old[-1].outbox if self.old else ()
        return [entry.version for entry in waiting if rng.random() < 0.5]

    def settle(self, store: Store, number: int, state: Any) -> Any:
        rng = self._again(state)
        snapshot = self._old(rng)
        if snapshot is None:
            return None
        address = snapshot.addresses[rng.choice(sorted(snapshot.addresses))]
        association = rng.choice((None, f"eipassoc-{number}"))
        return store.confirm_move(
            snapshot,
            replace(
                address,
                phase=Phase.SETTLED,
                association_id=association,
                interface_id=association and f"eni-{number}",
                changed_at_ms=self.at_ms,
            ),
            self._told(rng),
        )

    def pause(self, store: Store, number: int, state: Any) -> Any:
        rng = self._again(state)
        snapshot = self._old(rng)
        if snapshot is None:
            return None
        return write_pause(store, snapshot, self.at_ms * (number % 2), self._line(snapshot, rng))

    def forget(self, store: Store, number: int, state: Any) -> Any:
        rng = self._again(state)
        snapshot = self._old(rng)
        return snapshot and remove_nodes(
            store, snapshot, (self._instance(number),), self._line(snapshot, rng)
        )

    def tell(self, store: Store, number: int, state: Any) -> Any:  # noqa: ARG002
        told = self._told(self._again(state))
        if told:
            store.remove_from_outbox(self.cluster_id, told)
        return store.read(self.cluster_id)

    def read(self, store: Store, number: int, state: Any) -> Any:  # noqa: ARG002
        return store.read(self.cluster_id)

    def history(self, store: Store, number: int, state: Any) -> Any:  # noqa: ARG002
        store.append_history(
            HistoryEntry(self.cluster_id, 1, "eip", number, NOW, "grant", "a sentence", "{}")
        )
        return store.read(self.cluster_id)


@pytest.mark.parametrize("seed", range(4))
def test_both_stores_answer_every_step_the_same(aws: EmbeddedAws, seed: int) -> None:
    twins = Twins(in_memory(), in_dynamodb(aws), seed)
    for _ in range(90):
        twins.step()
    assert len({type(answer) for answer in twins.old}) == 1
