"""Random faults on a production cluster, where the client's record decides the result.

After any faults, the service must run on one node and serve the client, without an operator's help.
Faults that affect only AWS or the agents must cause no gap and lose no write.
"""

from __future__ import annotations

import time
from functools import partial

from tools.lab.faults.base import Lab
from tools.lab.production.context import ProductionContext
from tools.lab.production.variants import Variant
from tools.lab.random_faults.execution import FaultScheduler
from tools.lab.random_faults.outcome import Outcome
from tools.lab.random_faults.plan import KINDS, Plan
from tools.lab.scenarios.runner import Scenario
from tools.lab.solutions import RESOURCE

_COMPONENTS_OUTSIDE_NODES = {"ring", "aws", "services", "events"}
# A reaction can follow the end of a fault, for example at the next monitor operation.
_OBSERVATION_SECONDS = 20.0


def is_supported(kind_name: str, variant: Variant) -> bool:
    """Return True if a kind of fault can be injected into a variant's cluster and cleared again.

    Fencing can power a node off at any time, after which no injector could clear a fault inside it.
    """
    kind = KINDS[kind_name]
    survives_fencing = kind.permanent or set(kind.components) <= _COMPONENTS_OUTSIDE_NODES
    return (
        kind.min_nodes <= variant.size
        and not kind.needs_overlay
        and (survives_fencing or not variant.has_fencing)
    )


def evaluate_plan(ctx: ProductionContext, plan: Plan) -> Outcome:
    """Execute a run. The cluster can be reused if `ctx.is_reusable` is still true."""
    result = Scenario("random", str(plan), partial(_inject_faults, plan=plan)).execute(ctx)
    timeline = [
        f"{event.at - ctx.started_at:6.1f} s  {event.text}"
        for event in sorted(ctx.timeline.since(ctx.started_at), key=lambda event: event.at)
    ]
    return Outcome(
        number=plan.number,
        size=plan.size,
        plan=str(plan),
        categories=[fault.kind for fault in plan.faults],
        violations=result.failures,
        details=timeline,
        moves=sum(bool(move.to_instance) for move in ctx.world.moves(RESOURCE, ctx.started_at)),
        recovery_seconds=result.values.get("downtime_seconds"),
    )


def _inject_faults(ctx: ProductionContext, plan: Plan) -> None:
    kinds = [KINDS[fault.kind] for fault in plan.faults]
    may_fail_over = any(kind.ends_service or kind.partitions for kind in kinds)
    # This fault disables the interface through which the node also serves its clients.
    blocks_client = any(fault.kind == "aws_unreachable" for fault in plan.faults)
    ctx.may_lose_writes = may_fail_over

    scheduler = FaultScheduler(Lab(ctx.deployment, ctx.cluster, ctx.aws, ctx.world), ctx.active)
    for fault in scheduler.inject_all(plan.faults):
        error = fault.verification_error
        ctx.expect(not error, f"{fault} takes effect ({error})")
    ctx.result.failures += scheduler.errors
    ctx.expect(not scheduler.crashed_agents, "no agent crashes")

    time.sleep(_OBSERVATION_SECONDS)
    ctx.wait(
        lambda: (
            ctx.pacemaker.is_idle() and ctx.list_service_nodes() == [ctx.client.get_serving_node()]
        ),
        "the service is active only on the node that serves the client",
    )
    if not may_fail_over:
        ctx.expect(blocks_client or not ctx.measure_gaps(), "the client is served without a gap")
        ctx.expect(not ctx.count_restarts(), "the service does not restart")
        ctx.expect(not ctx.fencing.fenced, "no node is fenced")
