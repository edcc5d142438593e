"""Who sees a whole run: the region, the nodes, the operators, and how it ends."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Any

from eip_contract.report import NodeReport

from tests.simulation.invariants import availability, bounds, liveness, operators, queries, service
from tests.simulation.invariants.node_observer import NodeObserver
from tests.simulation.invariants.observer import NEVER
from tests.simulation.invariants.region_observer import RegionObserver
from tools.lab.limits import Limit

if TYPE_CHECKING:
    from tests.simulation.invariants.observer import Observer
    from tests.simulation.world import SimulatedCluster


class RunObserver(RegionObserver, NodeObserver):
    """Notes of one run from all who take part, and its verdict."""

    def on_clock_jump(self, seconds: float) -> None:
        """The arbiter's clock was set."""
        self.clock_jumps.append((self.now, abs(seconds)))
        self.region_disturbed_at = self.now

    def on_request_response(self, order_id: str, verb: str, answer: Any) -> None:
        """An operator was answered."""
        if self.world.region.uses_replaced_table:
            return  # the table that took it was lost meanwhile
        outcome = answer.get("outcome") if isinstance(answer, dict) else type(answer).__name__
        self.world.result.counts[f"order {verb} {outcome}"] += 1
        if not isinstance(answer, dict) and outcome != "Killed":
            self.record_violation(
                f"operator_gets_response: {verb} of {order_id} ended with {answer!r}"
            )

    def on_pause_response(
        self, cluster: SimulatedCluster, requested_at: float, answer: Any
    ) -> None:
        """An operator was answered that a cluster is paused."""
        overtaken = requested_at <= self.resumed_at.get(cluster.cluster_id, NEVER)
        paused = isinstance(answer, dict) and answer.get("outcome") == "paused"
        of_old = (
            self.world.region.uses_replaced_table
        )  # a table that was replaced since it was asked
        if paused and not overtaken and not of_old and self.is_paused(cluster):
            self.paused_from[cluster.cluster_id] = self.now

    def on_resume_request(self, cluster: SimulatedCluster) -> None:
        """An operator asks to resume a cluster."""
        self.paused_from.pop(cluster.cluster_id, None)
        self.resumed_at[cluster.cluster_id] = self.now

    def run(self) -> None:
        """Faults, then calm until all is well and stays so."""
        world = self.world
        sampler = Sampler(self)
        world.loop.at(1.0, sampler.sample)
        world.loop.run_until(world.setup.faults_end_at)
        well_since: float | None = None
        recovery = liveness.RecoveryChecker(self)
        while self.now < world.setup.faults_end_at + Limit.HEALTHY.seconds:
            world.loop.run_until(self.now + 1.0)
            recovery.step()
            if queries.is_everything_healthy(self):
                well_since = self.now if well_since is None else well_since
                if self.now - well_since >= service.STABLE_SECONDS:
                    break
            else:
                well_since = None
        if well_since is None:
            self.check(service.check_cluster_recovers)
        else:
            world.result.settle_seconds = well_since - world.setup.faults_end_at
            world.result.recovery.append(recovery.longest)
            recovery.check_moves()
            self._replay_old_reports()
        self.check(operators.check_request_outcome_is_recorded)
        self.check(operators.check_request_author_is_recorded)
        self.check(bounds.check_ec2_call_rate)
        self.check(bounds.check_alert_rate)
        self.check(service.check_one_move_per_fault)
        if service.are_moves_checked(self):
            world.result.applied.add(service.ONE_MOVE_PER_FAULT)
        sampler.finish()
        if well_since is not None:
            availability.run_final_failover(self)

    def _replay_old_reports(self) -> None:
        """I5: reports of long ago change nothing."""
        world = self.world
        before = queries.list_holders(self)
        for report in list(self.recent_reports):
            if (report.incarnation, report.seq) < self._newest(report):
                world.region.deliver(report)
        world.loop.run_until(self.now + 5.0)
        self.check(service.check_replay_changes_nothing, before)

    def _newest(self, report: NodeReport) -> tuple[int, int]:
        heard = self.last_reports.get(
            report.instance_id
        )  # of a node with a forged counter none was
        return (heard.report.incarnation, heard.report.seq) if heard else (0, 0)


# What is looked at each half second of a run: where addresses are, and what lasts too long.


class Sampler:
    """Samples where addresses are against where Pacemaker runs their resources."""

    STEP_SECONDS = 0.5

    def __init__(self, observer: Observer) -> None:
        self._observer = observer
        self._wrong: Counter[int] = Counter()
        self._lasting = liveness.LostIpChecker(observer)
        self._unserved = availability.DowntimeChecker(observer, observer.world.clusters[0])

    def sample(self) -> None:
        """One look; comes again by itself."""
        observer = self._observer
        for cluster in observer.world.clusters:
            for resource in queries.list_enabled_resources(cluster):
                running = [node for node in cluster.nodes if queries.is_running(node, resource)]
                if queries.is_elsewhere(observer, cluster, resource, running):
                    self._wrong[len(observer.faults)] += 1
                self._lasting.sample(cluster, resource, running)
        if observer.world.setup.persistent and observer.now < observer.world.setup.faults_end_at:
            self._unserved.sample()
        observer.world.loop.at(self.STEP_SECONDS, self.sample)

    def finish(self) -> None:
        """Puts figures by fault into the result, where one fault came at a time."""
        observer = self._observer
        if not observer.world.setup.serial:
            return
        result = observer.world.result
        for number in range(1, len(observer.faults) + 1):
            result.misplaced_seconds.append(self._wrong[number] * self.STEP_SECONDS)
        for count in queries.count_moves_per_fault(observer):
            result.moves_per_fault[count] += 1
