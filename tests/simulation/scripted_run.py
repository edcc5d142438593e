"""Helpers for tests that choose their own faults, either step by step or as a fixed schedule."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

from tests.simulation.faults.basic_faults import disconnect_pairs
from tests.simulation.faults.schedules import Fault
from tests.simulation.invariants import queries
from tests.simulation.invariants.availability import is_serving
from tests.simulation.model.node import Node
from tests.simulation.setups import Overlay, Setup, make_persistent_setup
from tests.simulation.world import SimulatedCluster, World


class ScriptedRun:
    """A cluster that has run without faults for a minute. Only the test injects faults.

    `prepare` is called before the nodes boot. Other keyword arguments override fields of `Setup`.
    """

    def __init__(
        self,
        seed: int,
        nodes: int = 2,
        *,
        group: bool = False,
        prepare: Callable[[SimulatedCluster], object] = lambda _: None,
        **overrides: Any,
    ) -> None:
        fault_free = replace(
            make_persistent_setup(seed), faults=(), faults_end_at=1e9, stops_without_quorum=False
        )
        overrides.setdefault("addresses", 1 + group)
        self.world = World(replace(fault_free, sizes=(nodes,), group=group, **overrides))
        prepare(self.world.clusters[0])
        self.world.begin()
        self.cluster, self.ec2 = self.world.clusters[0], self.world.region.ec2
        self.advance(60)
        self.active, *self.others = sorted(self.cluster.nodes, key=lambda n: not self.is_serving(n))

    def is_serving(self, node: Node) -> bool:
        return is_serving(self.world.observer, node)

    def advance(self, seconds: float) -> float:
        """Advance virtual time, and return the number of seconds in which no node was serving."""
        downtime_seconds = 0.0
        for _ in range(int(2 * seconds)):
            self.world.loop.run_until(self.world.loop.now + 0.5)
            downtime_seconds += 0.5 * (not any(map(self.is_serving, self.cluster.nodes)))
        assert not self.world.observer.violations, self.world.observer.violations[0]
        return downtime_seconds

    def advance_until(self, condition: Callable[[], object]) -> None:
        """Advance virtual time until the condition is true, but by no more than 30 seconds."""
        loop = self.world.loop
        end = loop.now + 30
        while not condition() and loop.now < end:
            loop.run_until(loop.now + 0.01)

    def advance_until_granted(self) -> None:
        term = self.term
        self.advance_until(lambda: self.term > term)

    def disconnect_active(self, change: int = 1) -> None:
        self.active.aws_disconnections += change
        self.world.observer.mark_disturbed(self.active)

    def partition_active(self) -> None:
        disconnect_pairs(self.cluster, [(self.active.name, other.name) for other in self.others])

    def set_standby_mode(self, change: int = 1) -> None:
        self.cluster.pacemaker.configuration.standby[self.active.name] += change
        self.cluster.pacemaker.on_configuration_changed()

    @property
    def term(self) -> int:
        return queries.get_address(self.world.observer, self.cluster.cluster_id, "eip").term


def make_scripted_setup(
    seed: int,
    faults_end_at: float,
    *faults: Fault,
    uses_public_ips: bool = False,
    overlay: Overlay | None = None,
) -> Setup:
    """Return a three-node setup with the given faults. The seed determines all random delays."""
    return Setup(
        *(seed, (3,), 1, 1.0, False, {}, faults),
        serial=False,
        faults_end_at=faults_end_at,
        uses_public_ips=uses_public_ips,
        overlay=overlay,
    )
