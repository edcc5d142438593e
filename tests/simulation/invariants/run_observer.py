"""The observer that drives a run through its fault phase, recovery phase and final checks."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Any

from eip_contract.report import NodeReport

from tests.simulation.invariants import availability, bounds, liveness, operators, queries, service
from tests.simulation.invariants.node_observer import NodeObserver
from tests.simulation.invariants.region_observer import RegionObserver
from tools.lab.limits import Limit

if TYPE_CHECKING:
    from tests.simulation.invariants.observer import Observer


class RunObserver(RegionObserver, NodeObserver):
    """Combines the events from AWS, the nodes and the operators, and evaluates the run."""

    def on_clock_jump(self, seconds: float) -> None:
        """Record a jump of the arbiter's clock."""
        self.clock_jumps.append((self.now, abs(seconds)))
        self.region_disturbed_at = self.now

    def on_request_response(self, request_id: str, action: str, response: Any) -> None:
        """Count the outcome of a failover request, and reject an unhandled exception."""
        if self.world.region.uses_replaced_table:
            return  # The table that stored the request has been replaced.
        outcome = response.get("outcome") if isinstance(response, dict) else type(response).__name__
        self.world.result.counts[f"request {action} {outcome}"] += 1
        self.mark_applied("operator_gets_response")
        if not isinstance(response, dict) and outcome != "Killed":
            self.record_violation(
                f"operator_gets_response: {action} of {request_id} ended with {response!r}"
            )

    def run(self) -> None:
        """Run the faults, wait until all clusters stay healthy, and run the final checks."""
        world = self.world
        sampler = Sampler(self)
        world.loop.at(1.0, sampler.sample)
        world.loop.run_until(world.setup.faults_end_at)
        healthy_since: float | None = None
        recovery = liveness.RecoveryChecker(self)
        while self.now < world.setup.faults_end_at + Limit.HEALTHY.seconds:
            world.loop.run_until(self.now + 1.0)
            recovery.step()
            if queries.is_everything_healthy(self):
                healthy_since = self.now if healthy_since is None else healthy_since
                if self.now - healthy_since >= service.STABLE_SECONDS:
                    break
            else:
                healthy_since = None
        if healthy_since is None:
            self.check(service.check_cluster_recovers)
        else:
            self.mark_applied("cluster_recovers")
            world.result.settle_seconds = healthy_since - world.setup.faults_end_at
            world.result.recovery.append(recovery.longest)
            recovery.check_moves()
            self._replay_old_reports()
        self.check(operators.check_request_outcome_is_recorded)
        self.check(operators.check_request_author_is_recorded)
        self.check(bounds.check_ec2_call_rate)
        self.check(bounds.check_alert_rate)
        self.check(service.check_one_move_per_fault)
        sampler.finish()
        if healthy_since is not None:
            availability.run_final_failover(self)

    def _replay_old_reports(self) -> None:
        """Deliver superseded reports again, and check that they change nothing."""
        world = self.world
        before = queries.list_holders(self)
        for report in list(self.recent_reports):
            if (report.incarnation, report.seq) < self._get_last_report_id(report):
                world.region.deliver(report)
        world.loop.run_until(self.now + 5.0)
        self.check(service.check_replay_changes_nothing, before)

    def _get_last_report_id(self, report: NodeReport) -> tuple[int, int]:
        # If a node's counters were forged, the arbiter may have stored none of its reports.
        received = self.last_reports.get(report.instance_id)
        return (received.report.incarnation, received.report.seq) if received else (0, 0)


class Sampler:
    """Periodically compares the location of each IP with the nodes that run its resource."""

    STEP_SECONDS = 0.5

    def __init__(self, observer: Observer) -> None:
        self._observer = observer
        self._misplaced_samples: Counter[int] = Counter()
        self._lost_ip_checker = liveness.LostIpChecker(observer)
        self._downtime_checker = availability.DowntimeChecker(observer, observer.world.clusters[0])

    def sample(self) -> None:
        """Take one sample, check the time limits, and schedule the next sample."""
        observer = self._observer
        for cluster in observer.world.clusters:
            for resource in queries.list_enabled_resources(cluster):
                running = [node for node in cluster.nodes if queries.is_running(node, resource)]
                if queries.is_elsewhere(observer, cluster, resource, running):
                    self._misplaced_samples[len(observer.faults)] += 1
                self._lost_ip_checker.sample(cluster, resource, running)
        if observer.world.setup.persistent and observer.now < observer.world.setup.faults_end_at:
            self._downtime_checker.sample()
        observer.world.loop.at(self.STEP_SECONDS, self.sample)

    def finish(self) -> None:
        """Add per-fault statistics to the result, if the run had one fault at a time."""
        observer = self._observer
        if not observer.world.setup.serial:
            return
        result = observer.world.result
        for number in range(1, len(observer.faults) + 1):
            result.misplaced_seconds.append(self._misplaced_samples[number] * self.STEP_SECONDS)
        for count in queries.count_moves_per_fault(observer):
            result.moves_per_fault[count] += 1
