"""The memory store and the DynamoDB store return the same results for the same random steps."""

# ruff: noqa: S311 - runs must be repeatable, and no value is a secret

from __future__ import annotations

import random
from dataclasses import replace
from typing import Any

import pytest
from eip_arbiter.decision.policy import SHUTDOWN_STATES
from eip_arbiter.ports import Store
from eip_contract.address import ElasticIp, FailoverRequest, FailureKind, Phase
from eip_contract.history import HistoryEntry
from eip_contract.state import ClusterState

from tests.integration.store.both_stores import (
    NOW,
    Subject,
    build_history_entry,
    build_unheld_address,
    do_nothing,
    in_dynamodb,
    in_memory,
    report,
)
from tests.support import builders
from tests.support.writes import remove_nodes, write_members
from tools.lab.emulator.cloud import AwsEmulator

pytestmark = pytest.mark.nightly

STEP_WEIGHTS = {
    "record": 4,
    "state": 4,
    "register": 3,
    "commit": 5,
    "members": 1,
    "forget": 1,
    "flush_outbox": 2,
    "sync_addresses": 1,
    "read": 1,
    "history": 1,
}
"""The weight of each step, chosen so that most steps find the data that they act on."""
RETRIED_STEPS = ("record", "commit", "members", "forget")
"""The steps that consist of one conditional write, which the client may have to retry."""


class StorePair:
    """Applies the same random steps to two stores, and asserts that the results are equal."""

    def __init__(self, first: Subject, second: Subject, seed: int) -> None:
        self.subjects = first, second
        self.cluster_id, self.rng = f"twins-{seed}", random.Random(seed)
        # An instance belongs to one cluster and all tests share a table, so each seed uses its own
        # instance IDs.
        self._first = 16 * (seed + 64)
        self.states: list[ClusterState] = []
        self.at_ms = NOW

    def step(self) -> None:
        rng = self.rng
        self.at_ms += rng.randint(0, 3)
        number = rng.randint(1, 3)
        (name,) = rng.choices(list(STEP_WEIGHTS), list(STEP_WEIGHTS.values()))
        retried = name in RETRIED_STEPS and rng.random() < 0.2
        results = [self._run_step(subject, name, number, retried) for subject in self.subjects]
        rng.random()
        assert results[0] == results[1], name
        state = getattr(results[0], "state", results[0])
        if isinstance(state, ClusterState):
            self.states.append(state)

    def _run_step(self, subject: Subject, name: str, number: int, retried: bool) -> Any:
        rng_state = self.rng.getstate()

        def act() -> Any:
            return getattr(self, name)(subject.store, number, rng_state)

        return subject.run_with_retry(act, do_nothing) if retried and self.states else act()

    def _restore_rng(self, rng_state: Any) -> random.Random:
        rng = random.Random()
        rng.setstate(rng_state)
        return rng

    def _pick_state(self, rng: random.Random) -> ClusterState | None:
        if not self.states:
            return None
        return self.states[-1] if rng.random() < 0.6 else rng.choice(self.states[-6:])

    def record(self, store: Store, number: int, rng_state: Any) -> Any:
        rng = self._restore_rng(rng_state)
        node_report = report(
            self.cluster_id,
            number,
            seq=rng.randint(0, 12),
            incarnation=rng.randint(1, 2),
            lost=rng.choice(((), ("n2",))),
            pending_claims=rng.choice(((), ("eip",))),
            state=rng.choice(("started", "starting", "stopped", "failed")),
            public_ips=rng.choice((None, (), ("203.0.113.1",))),
        )
        node_report = replace(node_report, instance_id=self._instance(number))
        return store.record_report(node_report, self.at_ms, rng.choice((0, 40_000)))

    def state(self, store: Store, number: int, rng_state: Any) -> Any:
        rng = self._restore_rng(rng_state)
        return store.record_instance_state(
            self._instance(number),
            rng.choice(SHUTDOWN_STATES),
            (self.at_ms // 1000 - rng.randint(0, 1)) * 1000,  # EC2's event times are whole seconds.
        )

    def _instance(self, number: int) -> str:
        return builders.instance_id(self._first + number)

    def register(self, store: Store, number: int, rng_state: Any) -> Any:
        rng = self._restore_rng(rng_state)
        node = replace(
            builders.node(number, None),
            instance_id=self._instance(number),
            zone=rng.choice(("eu-central-1a", "eu-central-1b")),
            has_multiple_interfaces=rng.random() < 0.2,
        )
        addresses = rng.choice(
            ((build_unheld_address(),), (build_unheld_address(), build_unheld_address("vip", 1)))
        )
        store.register(self.cluster_id, node, addresses)
        return store.read(self.cluster_id)

    def sync_addresses(self, store: Store, number: int, rng_state: Any) -> Any:
        state = self._pick_state(self._restore_rng(rng_state))
        if state is None:
            return None
        updated = {
            resource: replace(address, floating_ip=ElasticIp(str(address.id), number % 2))
            for resource, address in state.addresses.items()
        }
        return store.write(state, replace(state, addresses=updated))

    def commit(self, store: Store, number: int, rng_state: Any) -> Any:
        rng = self._restore_rng(rng_state)
        state = self._pick_state(rng)
        if state is None:
            return None
        resource = rng.choice(sorted(state.addresses))
        holder = rng.choice((None, self._instance(number)))
        address = (
            state.addresses[resource]
            .with_decision(
                holder=holder,
                term=max(1, state.addresses[resource].decision.term + rng.randint(0, 1)),
                phase=rng.choice((Phase.MOVING, Phase.MOVING, Phase.SETTLED))
                if holder
                else Phase.SETTLED,
                changed_at_ms=self.at_ms,
                deadline_ms=self.at_ms + 9,
                rule=rng.choice(("no-active-node", "active-node-silent")),
                split_brain_claimant=rng.choice((None, self._instance(1))),
                request=rng.choice(
                    (None, FailoverRequest("o", self._instance(2), True, self.at_ms, NOW))
                ),
                ended_requests=rng.choice(((), ("0123456789abcdef", "0123456789"))),
                failure=rng.choice((None, *FailureKind)),
            )
            .with_observed(association_id=rng.choice((None, f"eipassoc-{number}")))
        )
        return store.write(state, state.with_addresses(address), self._maybe_entry(state, rng))

    def _maybe_entry(self, state: ClusterState, rng: random.Random) -> HistoryEntry | None:
        return build_history_entry(state, at_ms=self.at_ms) if rng.random() < 0.7 else None

    def _pick_flushed(self, rng: random.Random) -> list[int]:
        """Pick random outbox entries to treat as flushed, and return their versions."""
        outbox = self.states[-1].outbox if self.states else ()
        return [entry.version for entry in outbox if rng.random() < 0.5]

    def members(self, store: Store, number: int, rng_state: Any) -> Any:
        rng = self._restore_rng(rng_state)
        state = self._pick_state(rng)
        if state is None:
            return None
        # Always change the members. A retried write that changes nothing compares the whole state,
        # including the table ID, which differs between the two stores.
        members = [] if state.membership.members else [self._instance(number)]
        return write_members(store, state, *members, entry=self._maybe_entry(state, rng))

    def forget(self, store: Store, number: int, rng_state: Any) -> Any:
        rng = self._restore_rng(rng_state)
        state = self._pick_state(rng)
        return state and remove_nodes(
            store, state, (self._instance(number),), self._maybe_entry(state, rng)
        )

    def flush_outbox(self, store: Store, number: int, rng_state: Any) -> Any:  # noqa: ARG002
        flushed = self._pick_flushed(self._restore_rng(rng_state))
        if flushed:
            store.remove_from_outbox(self.cluster_id, flushed)
        return store.read(self.cluster_id)

    def read(self, store: Store, number: int, rng_state: Any) -> Any:  # noqa: ARG002
        return store.read(self.cluster_id)

    def history(self, store: Store, number: int, rng_state: Any) -> Any:  # noqa: ARG002
        store.append_history(
            HistoryEntry(self.cluster_id, 1, "eip", number, NOW, "grant", "a message", {})
        )
        return store.read(self.cluster_id)


@pytest.mark.parametrize("seed", range(4))
def test_both_stores_return_the_same_result_for_every_step(aws: AwsEmulator, seed: int) -> None:
    pair = StorePair(in_memory(), in_dynamodb(aws), seed)
    for _ in range(90):
        pair.step()
    assert len({type(state) for state in pair.states}) == 1
