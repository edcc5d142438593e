"""Replays of real AWS outages, shortened from hours to minutes, for each solution.

Measurements:
    stopped_seconds: How long no node ran the resource.
    downtime_seconds: How long no node had both the resource and the IP.
    healthy_stops: How often the resource was stopped on a node that still had power.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from tools.lab.cluster.protocol import ClusterError
from tools.lab.scenarios.context import sleep_until
from tools.lab.scenarios.peers import VARIANTS_WITH_IP, SolutionContext, start_cluster
from tools.lab.scenarios.results import Result
from tools.lab.scenarios.runner import Scenario, Suite
from tools.lab.solutions import RESOURCE

_FAULT_AT_SECONDS = 5.0
_TOLERANCE_SECONDS = 1.0
_BASELINES = {"eip-arbiter": "awseip", "eip-arbiter-overlay": "aws-vpc-move-ip"}


@dataclass(frozen=True)
class Outage:
    """An AWS outage. Times are seconds after the start of the replay.

    Attributes:
        title: The region, the date and what failed.
        inject: Injects the faults.
        recovery_seconds: When AWS recovers.
        end_seconds: When the measurement ends.
    """

    title: str
    inject: Callable[[SolutionContext], None]
    recovery_seconds: float = 95.0
    end_seconds: float = 120.0

    def replay(self, ctx: SolutionContext) -> None:
        """Replay the outage and measure how the solution behaves."""

        def sample() -> dict[str, bool]:
            try:
                nodes = ctx.started_on()
            except ClusterError:  # The active node lost power during the query.
                nodes = ()
            is_serving = ctx.world.holder(RESOURCE) in nodes
            return {"stopped_seconds": not nodes, "downtime_seconds": not is_serving}

        before = {node: ctx.count_operations(node, action="stop") for node in ctx.cluster.nodes}
        with ctx.record_durations(sample, interval_seconds=0.25):
            sleep_until(ctx.started_at + _FAULT_AT_SECONDS)
            ctx.log("The outage begins")
            self.inject(ctx)
            sleep_until(ctx.started_at + self.recovery_seconds)
            ctx.log("AWS has recovered")
            ctx.aws.faults.clear()
            ctx.aws.functions.async_queue_stalled = False
            sleep_until(ctx.started_at + self.end_seconds)
        stops = sum(
            ctx.count_operations(node, action="stop") - before[node]
            for node in ctx.cluster.nodes
            if ctx.cluster.node(node).is_powered_on
        )
        ctx.record_with_limit("healthy_stops", stops, None if ctx.solution.is_baseline else 0)


def _get_move_operation(ctx: SolutionContext) -> str:
    return "ReplaceRoute" if RESOURCE in ctx.world.overlays else "AssociateAddress"


def _fail_regional_services(ctx: SolutionContext) -> None:
    ctx.aws.faults.set("error", service="dynamodb", code="InternalServerError", status=503)
    ctx.aws.faults.set("error", service="ec2", code="RequestLimitExceeded", status=503)
    ctx.aws.functions.async_queue_stalled = True


def _fail_zone_and_moves(ctx: SolutionContext) -> None:
    ctx.aws.faults.set("error", operation=_get_move_operation(ctx), code="Unavailable", status=503)
    ctx.cluster.power_off(ctx.active)


def _fail_zone_and_throttle(ctx: SolutionContext) -> None:
    ctx.aws.faults.set("throttle", operation=_get_move_operation(ctx), times=4)
    ctx.cluster.power_off(ctx.active)


def _compare_with_baselines(results: Sequence[Result]) -> None:
    """Fail each run in which the service was stopped longer than with the other resource agent."""
    stopped = {
        (result.scenario, result.run, result.variant): result.values.get("stopped_seconds")
        for result in results
    }
    for result in results:
        baseline = _BASELINES.get(result.variant, "")
        limit = stopped.get((result.scenario, result.run, baseline))
        seconds = result.values.get("stopped_seconds", 0)
        if limit is not None and seconds > limit + _TOLERANCE_SECONDS:
            result.failures.append(f"stopped for {seconds} s, but only {limit} s with {baseline}")


OUTAGES = {
    "2025-10": Outage(
        "us-east-1, October 20, 2025: DynamoDB is down, Lambda delays asynchronous events and "
        "EC2 throttles calls, while the instances stay healthy",
        _fail_regional_services,
    ),
    "2026-03": Outage(
        "me-central-1, March 1, 2026: a zone loses power, and EC2 cannot move IPs for half a day",
        _fail_zone_and_moves,
    ),
    "2026-05": Outage(
        "us-east-1, May 7, 2026: a zone is lost, and all of its customers fail over simultaneously",
        _fail_zone_and_throttle,
        recovery_seconds=45.0,
        end_seconds=45.0,
    ),
}

SUITE = Suite(
    variants=VARIANTS_WITH_IP,
    start_cluster=start_cluster,
    compare=_compare_with_baselines,
    scenarios=[
        Scenario(name, outage.title, outage.replay, needs_settled_links=True)
        for name, outage in OUTAGES.items()
    ],
)
