"""Two ways to play faults that were picked by hand: step by step, or as the schedule of a run."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

from tests.simulation import truth
from tests.simulation.acts import cut_pairs
from tests.simulation.faults import Fault
from tests.simulation.node import Node
from tests.simulation.overlay import Overlay
from tests.simulation.setup import Setup, lasting_setup
from tests.simulation.standing_by import serves
from tests.simulation.world import SimulatedCluster, World, run


class Stage:
    """A cluster that has been calm for a minute. Nothing happens but what a test does.

    `prepare` is called before the nodes boot.
    """

    def __init__(
        self,
        seed: int,
        nodes: int = 2,
        *,
        group: bool = False,
        prepare: Callable[[SimulatedCluster], object] = lambda _: None,
        **more: Any,
    ) -> None:
        calm = replace(lasting_setup(seed), faults=(), calm_from=1e9, stops_without_quorum=False)
        more.setdefault("addresses", 1 + group)
        self.world = World(replace(calm, sizes=(nodes,), group=group, **more))
        prepare(self.world.clusters[0])
        self.world.begin()
        self.cluster, self.ec2 = self.world.clusters[0], self.world.region.ec2
        self.unserved(60)
        self.active, *self.others = sorted(self.cluster.nodes, key=lambda n: not self.serves(n))

    def serves(self, node: Node) -> bool:
        return serves(self.world.watch, node)

    def unserved(self, seconds: float) -> float:
        """Lets time pass; returns for how many seconds of it nobody served."""
        down = 0.0
        for _ in range(int(2 * seconds)):
            self.world.loop.run_until(self.world.loop.now + 0.5)
            down += 0.5 * (not any(map(self.serves, self.cluster.nodes)))
        assert not self.world.watch.violations, self.world.watch.violations[0]
        return down

    def until(self, has_happened: Callable[[], object]) -> None:
        """Lets time pass until that very moment, for half a minute at the most."""
        loop = self.world.loop
        end = loop.now + 30
        while not has_happened() and loop.now < end:
            loop.run_until(loop.now + 0.01)

    def until_granted(self) -> None:
        term = self.term
        self.until(lambda: self.term > term)

    def mute(self, change: int = 1) -> None:
        self.active.cuts_from_aws += change
        self.world.watch.disturb(self.active)

    def cut(self) -> None:
        cut_pairs(self.cluster, [(self.active.name, other.name) for other in self.others])

    def standby(self, change: int = 1) -> None:
        self.cluster.pacemaker.configuration.standby[self.active.name] += change
        self.cluster.pacemaker.configured()

    @property
    def term(self) -> int:
        return truth.address_of(self.world.watch, self.cluster.cluster_id, "eip").term


def scene(
    seed: int,
    calm_from: float,
    *faults: Fault,
    public_ways: bool = False,
    overlay: Overlay | None = None,
) -> Setup:
    """Three nodes, of which the seed decides all that the faults do not."""
    return Setup(
        *(seed, (3,), 1, 1.0, False, {}, faults),
        serial=False,
        calm_from=calm_from,
        public_ways=public_ways,
        overlay=overlay,
    )


def says(setup: Setup, line: str) -> bool:
    """Whether a line ends one of the timeline's, of a run that breaks nothing."""
    result = run(setup, keep_timeline=True)
    assert not result.violations, result.violations[0]
    return any(said.endswith(line) for said in result.timeline)
