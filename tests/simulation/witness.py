"""Who sees a whole run: the region, the nodes, the operators, and how it ends."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from eip_contract.report import NodeReport

from tests.simulation import bounds, liveness, operators, serving, standing_by, truth
from tests.simulation.sampler import Sampler
from tests.simulation.told_by_nodes import ToldByNodes
from tests.simulation.told_by_region import ToldByRegion
from tests.simulation.watch import NEVER
from tools.lab.limits import Limit

if TYPE_CHECKING:
    from tests.simulation.world import SimulatedCluster


class Witness(ToldByRegion, ToldByNodes):
    """Notes of one run from all who take part, and its verdict."""

    def clock_jumped(self, seconds: float) -> None:
        """The arbiter's clock was set."""
        self.clock_jumps.append((self.now, abs(seconds)))
        self.region_disturbed_at = self.now

    def ordered(self, order_id: str, verb: str, answer: Any) -> None:
        """An operator was answered."""
        if self.world.region.is_of_old:
            return  # the table that took it was lost meanwhile
        outcome = answer.get("outcome") if isinstance(answer, dict) else type(answer).__name__
        self.world.result.counts[f"order {verb} {outcome}"] += 1
        if not isinstance(answer, dict) and outcome != "Killed":
            self.violate(f"operator_is_answered: {verb} of {order_id} ended with {answer!r}")

    def paused(self, cluster: SimulatedCluster, asked_at: float, answer: Any) -> None:
        """An operator was answered that a cluster is paused."""
        overtaken = asked_at <= self.resumed_at.get(cluster.cluster_id, NEVER)
        paused = isinstance(answer, dict) and answer.get("outcome") == "paused"
        of_old = self.world.region.is_of_old  # a table that was replaced since it was asked
        if paused and not overtaken and not of_old and self.is_paused(cluster):
            self.paused_from[cluster.cluster_id] = self.now

    def resumed(self, cluster: SimulatedCluster) -> None:
        """An operator asks to resume a cluster."""
        self.paused_from.pop(cluster.cluster_id, None)
        self.resumed_at[cluster.cluster_id] = self.now

    def run(self) -> None:
        """Faults, then calm until all is well and stays so."""
        world = self.world
        sampler = Sampler(self)
        world.loop.at(1.0, sampler.sample)
        world.loop.run_until(world.setup.calm_from)
        well_since: float | None = None
        recovery = liveness.Recovery(self)
        while self.now < world.setup.calm_from + Limit.HEALTHY.seconds:
            world.loop.run_until(self.now + 1.0)
            recovery.step()
            if truth.all_is_well(self):
                well_since = self.now if well_since is None else well_since
                if self.now - well_since >= serving.STAYS_WELL_SECONDS:
                    break
            else:
                well_since = None
        if well_since is None:
            self.check(serving.i6_recovers)
        else:
            world.result.settle_seconds = well_since - world.setup.calm_from
            world.result.recovery.append(recovery.longest)
            recovery.judge_moves()
            self._replay_old_reports()
        self.check(operators.i9_orders_end)
        self.check(operators.orders_are_on_record)
        self.check(bounds.calls_are_bounded)
        self.check(bounds.notices_are_bounded)
        self.check(serving.i7_moves)
        if serving.are_moves_checked(self):
            world.result.applied.add(serving.ONE_MOVE_PER_FAULT)
        sampler.finish()
        if well_since is not None:
            standing_by.run_final_failover(self)

    def _replay_old_reports(self) -> None:
        """I5: reports of long ago change nothing."""
        world = self.world
        before = truth.holders(self)
        for report in list(self.lately):
            if (report.incarnation, report.seq) < self._newest(report):
                world.region.deliver(report)
        world.loop.run_until(self.now + 5.0)
        self.check(serving.i5_replay, before)

    def _newest(self, report: NodeReport) -> tuple[int, int]:
        heard = self.heard.get(report.instance_id)  # of a node with a forged counter none was
        return (heard.report.incarnation, heard.report.seq) if heard else (0, 0)
