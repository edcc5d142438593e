"""A comparison with other resource agents under the same faults.

The measurements come only from Pacemaker and from the AWS emulator's journal, so they mean the
same for every solution. `make bench` runs these scenarios and checks the results against goals.

Measurements, in seconds after the fault unless they are durations:
    address_seconds: The other node has the IP. For an overlay IP, all route tables point to it.
        For Dummy, which has no IP, its start has finished.
    started_seconds: Pacemaker on the other node reports "Started".
    unassigned_seconds: How long no running node had the IP.
    successor_seconds: The time to take over after a final power loss, without manual cleanup.
"""

from __future__ import annotations

import contextlib
import re
import time
from collections.abc import Callable, Iterator
from functools import partial

from tools.lab.deployment import OVERLAY_IP
from tools.lab.environment import Environment, real_cluster
from tools.lab.scenarios.context import RealContext, sleep_until
from tools.lab.scenarios.runner import Options, Scenario, Suite
from tools.lab.solutions import RESOURCE, Awseip, AwsVpcMoveIp, Dummy, EipArbiter, Solution

SOLUTIONS: dict[str, Callable[..., Solution]] = {
    "dummy": Dummy,
    "awseip": Awseip,
    "eip-arbiter": EipArbiter,
    "aws-vpc-move-ip": AwsVpcMoveIp,
    "eip-arbiter-overlay": EipArbiter,
}
OVERLAY_VARIANTS = ("aws-vpc-move-ip", "eip-arbiter-overlay")
VARIANTS_WITH_IP = ("awseip", "eip-arbiter", *OVERLAY_VARIANTS)

_AWS_OUTAGE_SECONDS = 60.0
_ROUTE_DENIAL_SECONDS, _ROUTE_RECOVERY_SECONDS = 30.0, 60.0
_DRIFT_TIMEOUT_SECONDS = 150.0
"""Enough for two checks at one-minute intervals, because the first check skips a recent move."""
_OPERATION_RESULT = re.compile(rf"Result of (start|stop) operation for {RESOURCE} on (\S+?): ")


class SolutionContext(RealContext):
    """A real cluster on which a solution's resource has already been created."""

    def __init__(self, environment: Environment, solution: Solution) -> None:
        super().__init__(environment)
        self.solution = solution
        # Times are measured by polling, so the polling must not back off.
        self.cluster.max_poll_seconds = 0.0

    def wait_for_steady_state(self) -> str:
        """Clean up failures if the solution needs that, and wait until one node serves."""
        self.cluster.wait_online()
        if self.solution.needs_cleanup:
            self.cluster.clean_up(RESOURCE)
        return self._wait_for_serving_node(
            self.timeout_seconds + self.solution.takeover_timeout_seconds,
            lambda node: self.started_on() == (node,) and self.solution.is_steady(self.environment),
        )

    def wait_for_links(self) -> None:
        """Wait for the links, and for at least a second in which nothing polls the cluster."""
        time.sleep(1.0)
        super().wait_for_links()

    def _wait_for_serving_node(self, seconds: float, is_ready: Callable[[str], bool]) -> str:
        """Wait until exactly one node serves and is ready, and return that node."""
        # Keep the last observation. A second query could already give a different result.
        nodes: list[str] = []

        def is_one_serving() -> bool:
            nodes[:] = self.serving_on()
            return len(nodes) == 1 and is_ready(nodes[0])

        self.wait(is_one_serving, f"{self.solution.name} serves on one node", seconds)
        return nodes[0]

    @contextlib.contextmanager
    def observe(self) -> Iterator[None]:
        """Restore AWS access and power after each scenario."""
        yield
        self.restore_aws()
        self.power_on_all()

    def started_on(self) -> tuple[str, ...]:
        """Return the nodes on which Pacemaker has started the whole service."""
        return self.cluster.started_on(self.solution.last_resource)

    def serving_on(self) -> tuple[str, ...]:
        """Return the nodes that run the service and have the IP, if the solution has an IP."""
        return tuple(filter(self.has_ip, self.started_on()))

    def has_ip(self, node: str) -> bool:
        """Return True if the IP is on this node, or if the solution has no IP."""
        return not self.solution.has_address or self.world.holder(RESOURCE) == node

    def count_operations(self, *nodes: str, action: str = "") -> int:
        """Count the resource's starts and stops, or only one action, in Pacemaker's logs."""
        count = 0
        for node in nodes or self.cluster.nodes:
            log = self.cluster.node(node).disk / "var/log/pacemaker/pacemaker.log"
            text = log.read_text(errors="replace") if log.exists() else ""
            for logged_action, logged_node in _OPERATION_RESULT.findall(text):
                count += logged_node == node and action in ("", logged_action)
        return count


def _measure_monitor(ctx: SolutionContext) -> None:
    ctx.record(cpu_seconds=ctx.solution.measure_monitor_cpu(ctx.environment, ctx.active))


def measure_takeover(ctx: SolutionContext) -> float:
    """Wait for the standby node to take over, record the times, and return `address_seconds`."""
    timeout_seconds = 2 * ctx.solution.takeover_timeout_seconds
    # Until the IP has moved, run no command that would compete with the takeover for CPU time.
    if ctx.solution.has_address:
        target = ctx.world.nodes[ctx.standby].instance_id

        def list_arrivals() -> list[float]:
            moves = ctx.world.moves(RESOURCE, ctx.started_at)
            return [move.at for move in moves if move.to_instance == target]

        ctx.wait(list_arrivals, f"{ctx.standby} has the IP", timeout_seconds)
        seconds = list_arrivals()[0] - ctx.started_at
    else:
        file = ctx.cluster.node(ctx.standby).path(f"/run/resource-agents/Dummy-{RESOURCE}.state")
        ctx.wait(file.exists, f"{ctx.standby} starts the resource", timeout_seconds)
        seconds = file.stat().st_mtime - (time.time() - ctx.elapsed_seconds)
    started_seconds = ctx.wait(
        lambda: ctx.started_on() == (ctx.standby,) and ctx.has_ip(ctx.standby),
        f"{ctx.standby} takes over",
        timeout_seconds,
    )
    ctx.record(address_seconds=seconds, started_seconds=started_seconds)
    return seconds


def _stop_active_node(ctx: SolutionContext) -> None:
    with ctx.stop_active_node():
        assigned_at = ctx.started_at + measure_takeover(ctx)
    moves = ctx.world.moves(RESOURCE, ctx.started_at)
    released_at = next((move.at for move in moves if not move.to_instance), assigned_at)
    ctx.record(unassigned_seconds=max(0.0, assigned_at - released_at))
    ctx.cluster.start(ctx.active)
    ctx.links_up_at = time.monotonic()


def _power_off_active_node(ctx: SolutionContext) -> None:
    ctx.power_off_active_node()
    ctx.record(unassigned_seconds=measure_takeover(ctx))


def _block_aws_then_power_off(ctx: SolutionContext) -> None:
    before = ctx.count_operations()
    ctx.cluster.block_aws(ctx.active, "blackhole")
    time.sleep(_AWS_OUTAGE_SECONDS)
    ctx.record(operations=ctx.count_operations() - before, serving_nodes=len(ctx.serving_on()))
    ctx.power_off_active_node()
    timeout_seconds = ctx.solution.takeover_timeout_seconds
    seconds = ctx.try_wait(lambda: ctx.serving_on() == (ctx.standby,), timeout_seconds)
    ctx.record(successor_seconds=seconds)


def _deny_route_changes(ctx: SolutionContext, *, all_tables: bool) -> None:
    """Measure when the permitted routes move, and how soon after the denial the rest follow."""
    tables = ctx.world.overlays[RESOURCE].tables
    denied = tables if all_tables else tables[:1]
    for table in denied:
        ctx.aws.faults.set(
            "error",
            service="ec2",
            operation="ReplaceRoute",
            resource=table,
            code="UnauthorizedOperation",
            status=403,
        )

    def have_other_routes_moved() -> bool:
        targets = ctx.world.route_targets(RESOURCE)
        return all(targets[table] == ctx.standby for table in tables if table not in denied)

    ctx.power_off_active_node()
    ctx.record(other_routes_seconds=ctx.try_wait(have_other_routes_moved, _ROUTE_DENIAL_SECONDS))
    sleep_until(ctx.started_at + _ROUTE_DENIAL_SECONDS)
    ctx.aws.faults.clear()
    ctx.started_at = time.monotonic()
    seconds = ctx.try_wait(lambda: ctx.serving_on() == (ctx.standby,), _ROUTE_RECOVERY_SECONDS)
    ctx.record(recovery_seconds=seconds)


def _change_route_manually(ctx: SolutionContext) -> None:
    overlay = ctx.world.overlays[RESOURCE]

    def point_route_to(node: str) -> None:
        ctx.aws.client("ec2", "operator").replace_route(
            RouteTableId=overlay.tables[0],
            DestinationCidrBlock=overlay.destination,
            NetworkInterfaceId=ctx.world.nodes[node].interface_id,
        )

    def is_repaired() -> bool:
        return set(ctx.world.route_targets(RESOURCE).values()) == {ctx.active}

    point_route_to(ctx.standby)
    ctx.record(recovery_seconds=ctx.try_wait(is_repaired, _DRIFT_TIMEOUT_SECONDS))
    point_route_to(ctx.active)


@contextlib.contextmanager
def start_cluster(variant: str, options: Options) -> Iterator[SolutionContext]:
    """Start a cluster with the variant's solution and the type of IP that it manages."""
    is_overlay = variant in OVERLAY_VARIANTS
    with real_cluster(
        token_ms=options.token_ms,
        resources=() if is_overlay else None,
        overlays={RESOURCE: OVERLAY_IP} if is_overlay else None,
    ) as environment:
        solution = SOLUTIONS[variant]()
        solution.install(environment)
        yield SolutionContext(environment, solution)


SUITE = Suite(
    variants=list(SOLUTIONS),
    start_cluster=start_cluster,
    scenarios=[
        Scenario("monitor", "CPU time of one monitor operation", _measure_monitor),
        Scenario("planned-stop", "Planned stop of the active node", _stop_active_node),
        Scenario(
            "power-loss",
            "Power loss on the active node",
            _power_off_active_node,
            needs_settled_links=True,
        ),
        Scenario(
            "offline-power-loss",
            "Power loss on an active node that cannot reach AWS",
            _block_aws_then_power_off,
            variants=VARIANTS_WITH_IP,
        ),
        Scenario(
            "one-route-denied",
            "Power loss while EC2 denies changes to one route table",
            partial(_deny_route_changes, all_tables=False),
            needs_settled_links=True,
            variants=OVERLAY_VARIANTS,
        ),
        Scenario(
            "all-routes-denied",
            "Power loss while EC2 denies changes to all route tables",
            partial(_deny_route_changes, all_tables=True),
            needs_settled_links=True,
            variants=OVERLAY_VARIANTS,
        ),
        Scenario(
            "drift", "Manual change of one route", _change_route_manually, variants=OVERLAY_VARIANTS
        ),
    ],
)
