"""Routine operations in each network layout, compared with `awseip`.

In some layouts, moving the Elastic IP interrupts a node's own connection to AWS. Both solutions
run with `migration-threshold=1`, so a single failed operation bans the node. EIP Arbiter must
recover without manual cleanup. The problems of `awseip` are only reported.

Measurements:
    address_seconds: When EC2 first moved the IP, in seconds after the fault.
    traffic_seconds: The same, plus the layout's delay until packets reach the new node.
    downtime_seconds: How long no node had both the resource and the IP.
"""

from __future__ import annotations

import contextlib
import dataclasses
import time
from collections.abc import Iterator

from tools.lab.cluster.protocol import ClusterError
from tools.lab.deployment import START_TIMEOUT_SECONDS, fail_over
from tools.lab.emulator.connectivity import LAYOUTS, Layout
from tools.lab.environment import Environment, real_cluster
from tools.lab.scenarios.context import RealContext
from tools.lab.scenarios.peers import SOLUTIONS
from tools.lab.scenarios.runner import Options, Scenario, Suite
from tools.lab.solutions import RESOURCE, Solution

_REBOOT_SECONDS = 5.0
_ARBITER_VARIANTS = [f"{name}/eip-arbiter" for name in LAYOUTS]
# awseip takes one private IP for all nodes, so it cannot manage several Elastic IPs.
_AWSEIP_VARIANTS = [f"{name}/awseip" for name in LAYOUTS if len(LAYOUTS[name].resources) == 1]


class LayoutContext(RealContext):
    """A real cluster with one solution in one network layout."""

    def __init__(self, environment: Environment, solution: Solution, layout: Layout) -> None:
        super().__init__(environment)
        self._solution, self._layout = solution, layout
        self.timeout_seconds += self.world.auto_ips.max_offline_seconds + START_TIMEOUT_SECONDS

    def wait_for_steady_state(self) -> str:
        """Wait until the cluster has been healthy for a while, and return the active node."""
        self.wait(self._is_healthy, "the cluster is healthy")
        # Right after a node joins, the active node has not yet reported that it sees that node.
        time.sleep(self.deployment.link_settle_seconds)
        return str(self.world.holder(RESOURCE))

    @contextlib.contextmanager
    def observe(self) -> Iterator[None]:
        """Measure the downtime and the moves until the cluster is healthy again."""
        with self.record_durations(lambda: {"downtime_seconds": not self._find_serving_node()}):
            yield
            if self.try_wait(self._is_healthy) is None:
                self.result.failures.append("the cluster needed `crm_resource --cleanup`")
                self.cluster.clean_up(RESOURCE)
                self.expect_eventually(self._is_healthy, "the cluster is healthy after the cleanup")
        allocation_id = self.world.addresses[RESOURCE].allocation_id
        move_times = [
            move.at - self.started_at
            for move in self.aws.journal.moves(since=self.started_at, allocation_id=allocation_id)
            if move.to_instance and move.to_interface != move.from_interface
        ]
        self.record(moves=len(move_times))
        if move_times:
            first = move_times[0]
            self.record(address_seconds=first, traffic_seconds=first + self._layout.mapping_seconds)
        self.record(problems=len(self.result.failures))
        if self._solution.is_baseline:
            for failure in self.result.failures:
                self.log(f"{self._solution.name}: {failure.splitlines()[0]}")
            self.result.failures.clear()

    def expect_serving(self, node: str) -> None:
        """Expect that the node will run all resources and have their IPs."""
        self.expect_eventually(lambda: self._find_serving_node() == node, f"{node} serves")

    def _find_serving_node(self) -> str | None:
        """Return the node that runs every resource and has all of their IPs, if there is one."""
        node = self.world.holder(RESOURCE)
        try:
            view = self.cluster.view(node) if node else None
        except ClusterError:  # The node lost power during the query.
            return None
        is_serving = view is not None and all(
            node in view.started_on(resource) and self.world.holder(resource) == node
            for resource in self.world.addresses
        )
        return node if is_serving else None

    def _is_healthy(self) -> bool:
        """Return True if one node serves, and all are online, free of bans and connected to AWS."""
        if self.world.auto_ips.offline_nodes() or not (node := self._find_serving_node()):
            return False
        return all(
            view is not None
            and set(view.online) == set(self.cluster.nodes)
            and not view.failures
            and all(view.started_on(resource) == (node,) for resource in self.world.addresses)
            for view in map(self.cluster.view, self.cluster.nodes)
        ) and self._solution.is_steady(self.environment)


def _stop_active_node(ctx: LayoutContext) -> None:
    with ctx.stop_active_node():
        ctx.expect_serving(ctx.standby)
    ctx.cluster.start(ctx.active)


def _power_off_active_node(ctx: LayoutContext) -> None:
    ctx.power_off_active_node()
    ctx.expect_serving(ctx.standby)
    ctx.cluster.power_on(ctx.active)


def _switch_over_and_back(ctx: LayoutContext) -> None:
    command = ["crm_resource", "-r", RESOURCE]
    for node in (ctx.standby, ctx.active):
        ctx.cluster.run(node, [*command, "--move", "-N", node, "--lifetime", "PT10M", "--force"])
        ctx.expect_serving(node)
        ctx.cluster.run(node, [*command, "--clear"])  # Removes the ban that --force created.


def _request_failover(ctx: LayoutContext) -> None:
    error = fail_over(ctx.aws, ctx.standby)
    ctx.expect(not error, f"the request succeeds, not: {error}")
    ctx.expect_serving(ctx.standby)


def _reboot_both_nodes(ctx: LayoutContext) -> None:
    def reboot(node: str, peer: str) -> None:
        ctx.cluster.pcs(peer, "node", "standby", node)
        ctx.expect_eventually(
            lambda: node not in ctx.cluster.started_on(RESOURCE), f"{node} stops the resource"
        )
        ctx.cluster.power_off(node)
        time.sleep(_REBOOT_SECONDS)
        ctx.cluster.power_on(node)
        ctx.cluster.wait_online()
        ctx.cluster.pcs(peer, "node", "unstandby", node)

    reboot(ctx.active, ctx.standby)
    reboot(ctx.standby, ctx.active)


@contextlib.contextmanager
def _start_cluster(variant: str, options: Options) -> Iterator[LayoutContext]:
    layout_name, solution_name = variant.split("/")
    layout = dataclasses.replace(options, layout=layout_name).build_layout()
    solution = SOLUTIONS[solution_name]()
    with real_cluster(token_ms=options.token_ms, layout=layout) as environment:
        if solution.is_baseline:
            solution.create(environment)  # Unlike `install`, this keeps `migration-threshold=1`.
        else:
            solution.install(environment)
        yield LayoutContext(environment, solution, layout)


SUITE = Suite(
    variants=sorted(_ARBITER_VARIANTS + _AWSEIP_VARIANTS),
    start_cluster=_start_cluster,
    scenarios=[
        Scenario("planned-stop", "Planned stop of the active node", _stop_active_node),
        Scenario("power-loss", "Power loss on the active node", _power_off_active_node),
        Scenario("switchover", "Switchover and immediate switchback", _switch_over_and_back),
        Scenario(
            "forced-failover",
            "Failover requested by an operator",
            _request_failover,
            variants=_ARBITER_VARIANTS,
        ),
        Scenario("rolling-reboot", "Reboot of each node in standby mode", _reboot_both_nodes),
    ],
)
