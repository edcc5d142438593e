"""Executes a run on a production cluster, which has a real service and a client.

After any faults, the service must run on one node and serve the client, without an operator's help.
Faults that affect only AWS or the agents must cause no gap and lose no write. `service_invariants`
defines when the service may stop, and `alert_invariants` what the status and the alerts must show.
"""

from __future__ import annotations

import time
from collections.abc import Iterator

from tools.lab.faults.base import Lab
from tools.lab.production.alert_recorder import check_alerts
from tools.lab.production.context import ProductionContext
from tools.lab.production.variants import WEB, Variant
from tools.lab.random_faults.execution import FaultScheduler
from tools.lab.random_faults.outcome import Outcome
from tools.lab.random_faults.pacemaker_log import parse_operations
from tools.lab.random_faults.plan import KINDS, Plan
from tools.lab.random_faults.record import InjectedFault, Operation
from tools.lab.random_faults.service_invariants import (
    MERGING_FAULTS,
    ServiceRecord,
    find_service_violations,
)
from tools.lab.random_faults.stalls import StallDetector
from tools.lab.scenarios.context import sleep_until
from tools.lab.scenarios.runner import Scenario
from tools.lab.solutions import RESOURCE

# A reaction can follow the end of a fault, for example at the next monitor operation.
_OBSERVATION_SECONDS = 20.0
# This exceeds the monitor interval, and the time for which an agent leaves a duplicate to its peer.
_SETTLED_SECONDS = 12.0
# Each poll starts several processes, and many clusters can share a machine.
_POLL_SECONDS = 2.0
_MERGE_BAN_PREFIX = "eip-arbiter-merge"


class ProductionRun:
    """One plan on a running cluster of a variant."""

    def __init__(
        self, ctx: ProductionContext, variant: Variant, plan: Plan, stalls: StallDetector
    ) -> None:
        self._ctx, self._variant, self._plan, self._stalls = ctx, variant, plan, stalls
        self._kinds = [KINDS[fault.kind] for fault in plan.faults]
        self._has_merge = (
            any(fault.kind in MERGING_FAULTS for fault in plan.faults)
            and not any(kind.permanent for kind in self._kinds)
            and not variant.has_fencing
        )
        self._merged_at: float | None = None
        self._settled_since: float | None = None
        self._record: ServiceRecord | None = None

    def evaluate(self) -> Outcome:
        """Execute the run. The cluster can be reused if `ctx.is_reusable` is still true."""
        ctx, plan = self._ctx, self._plan
        result = Scenario("random", str(plan), self._execute).execute(ctx)
        events = sorted(self._list_events())
        return Outcome(
            number=plan.number,
            size=plan.size,
            plan=str(plan),
            categories=[fault.kind for fault in plan.faults],
            violations=result.failures + result.overruns,
            details=[f"{at - ctx.started_at:6.1f} s  {text}" for at, text in events],
            moves=sum(bool(move.to_instance) for move in ctx.world.moves(RESOURCE, ctx.started_at)),
            recovery_seconds=result.values.get("downtime_seconds"),
        )

    def _execute(self, ctx: ProductionContext) -> None:
        with check_alerts(ctx):
            self._inject_and_check_service(ctx)

    def _inject_and_check_service(self, ctx: ProductionContext) -> None:
        may_fail_over = any(kind.ends_service or kind.partitions for kind in self._kinds)
        ctx.may_lose_writes = may_fail_over
        scheduler = FaultScheduler(Lab(ctx.deployment, ctx.cluster, ctx.aws, ctx.world), ctx.active)
        faults = scheduler.inject_all(self._plan.faults, self._wait_until_settled)
        for fault in faults:
            error = fault.verification_error
            ctx.expect(not error, f"{fault} takes effect ({error})")
        ctx.result.failures += scheduler.errors
        ctx.expect(not scheduler.crashed_agents, "no agent crashes")

        sleep_until(max((fault.cleared_at for fault in faults), default=0) + _OBSERVATION_SECONDS)
        ctx.expect_eventually(
            self._has_recovered,
            "the service is active only on the node that serves the client, and no merge has left "
            "a ban or a failure of the IP's resource",
        )
        self._record = record = self._build_record(faults)
        ctx.result.failures += find_service_violations(record)
        for node in ctx.cluster.powered_nodes:
            ctx.expect(ctx.cluster.node(node).pids("eip-agent"), f"the agent runs on {node}")

        may_have_gap = may_fail_over and (
            record.may_restart_at_merge
            or any(node != record.holder for _, node in record.ip_locations)
            or any(fault.kind.ends_service and fault.node == record.holder for fault in faults)
        )
        # This fault disables the interface through which the node also serves its clients.
        if not may_have_gap and all(fault.name != "aws_unreachable" for fault in faults):
            ctx.expect(not ctx.measure_gaps(), "the client is served without a gap")
        if not may_fail_over:
            ctx.expect(not ctx.count_restarts(), "the service does not restart")
            ctx.expect(not ctx.fencing.fenced, "no node is fenced")

    def _wait_until_settled(self) -> None:
        """Wait for all reactions to a merge, including the end of a start that waits for AWS."""
        if self._has_merge:
            self._ctx.expect_eventually(
                self._poll_merge,
                "after the merge, Pacemaker is idle and the service runs on the node with the IP",
            )

    def _poll_merge(self) -> bool:
        """Record when the nodes have merged, and return True once the cluster has settled."""
        time.sleep(_POLL_SECONDS)
        ctx = self._ctx
        view, holder = ctx.cluster.view(ctx.active), ctx.world.holder(RESOURCE)
        if not (view and view.dc and set(view.online) == set(ctx.cluster.nodes)):
            self._merged_at = self._settled_since = None
            return False
        now = time.monotonic()
        self._merged_at = self._merged_at or now
        # A new DC can be idle while a start from the other partition is still waiting.
        latest = {op.node: op for op in self._read_operations(RESOURCE) if op.action != "monitor"}
        is_waiting = any(operation.rc is None for operation in latest.values())
        if is_waiting or not (holder and ctx.service.is_active(holder) and ctx.pacemaker.is_idle()):
            self._settled_since = None
            return False
        self._settled_since = self._settled_since or now
        return now - self._settled_since >= _SETTLED_SECONDS

    def _has_recovered(self) -> bool:
        ctx = self._ctx
        # The removal of a ban or a failure can cause a failback, which the record must include.
        if self._has_merge and (
            not (view := ctx.cluster.view(ctx.active))
            or any(failure.operation.startswith(f"{RESOURCE}_") for failure in view.failures)
            or ctx.pacemaker.list_location_constraints(_MERGE_BAN_PREFIX)
        ):
            return False
        is_idle = ctx.pacemaker.is_idle()
        return is_idle and ctx.list_service_nodes() == [ctx.client.get_serving_node()]

    def _read_operations(self, resource: str) -> tuple[Operation, ...]:
        """Return the operations of this run. The fourth field of a log line is its node."""
        return tuple(
            operation
            for line in self._ctx.pacemaker.search_logs("executing - rsc:|Result of ")
            for operation in parse_operations([line], line.split()[3], resource)
        )

    def _build_record(self, faults: tuple[InjectedFault, ...]) -> ServiceRecord:
        ctx = self._ctx
        names = {node.instance_id: name for name, node in ctx.world.nodes.items()}
        moves = ctx.world.moves(RESOURCE, ctx.started_at)
        return ServiceRecord(
            holder=ctx.active,
            started_at=ctx.started_at,
            ended_at=time.monotonic(),
            faults=faults,
            operations=self._read_operations(ctx.service.resource),
            ip_operations=self._read_operations(RESOURCE),
            ip_locations=tuple((move.at, names.get(move.to_instance, "")) for move in moves),
            merged_at=self._merged_at,
            stalls=self._stalls.list_stalls(ctx.started_at),
            is_promotable=ctx.service.is_promotable,
            may_restart_at_merge=self._variant != WEB,
        )

    def _list_events(self) -> Iterator[tuple[float, str]]:
        ctx, record = self._ctx, self._record
        yield from ((event.at, event.text) for event in ctx.timeline.since(ctx.started_at))
        if record is None:
            return
        clock = time.strftime("%X", time.localtime(time.time() - ctx.elapsed_seconds))
        yield record.started_at, f"The run starts at {clock}, and {record.holder} has the IP"
        for fault in record.faults:
            yield fault.started_at, f"Injecting {fault}"
            yield fault.clearing_at, f"Clearing {fault}"
        if record.merged_at:
            yield record.merged_at, "All nodes are members, and at most AWS faults remain"
        for start, end in record.stalls:
            yield start, f"The lab's process stalls for {end - start:.1f} s"
        by_resource = {RESOURCE: record.ip_operations, ctx.service.resource: record.operations}
        for resource, operations in by_resource.items():
            for each in operations:
                if each.action != "monitor" or each.rc:
                    result = "begins" if each.rc is None else f"returns {each.rc}"
                    yield each.at, f"{each.node}: {each.action} of {resource} {result}"
