"""Merges after which the holder must serve the client, whether or not AWS is available.

There are three faults:
    outage: A partition during an AWS outage. The IP cannot move, so a standby node's start fails.
    isolation: The active node loses its peers and AWS. It rejoins after a takeover, without AWS.
    sweep: A partition that ends at about the time at which the cluster reacts to it.

Pacemaker prefers n1 if the scores are equal, so the holder at the merge is another node. The
instance numbers of a clone also break ties, so `mirrored` scenarios make n1 the holder.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator, Sequence
from functools import partial

from tools.lab.production.context import ProductionContext
from tools.lab.production.moves import activate
from tools.lab.production.postgres import Postgres
from tools.lab.scenarios.context import sleep_until
from tools.lab.scenarios.merge import database, steps
from tools.lab.scenarios.merge.shapes import SHAPES, Shape
from tools.lab.scenarios.runner import Scenario
from tools.lab.solutions import RESOURCE

_RECOVERY_SECONDS = 30.0
# After the recovery limit, this covers the timeout of a start that began at the merge.
_FAILBACK_SECONDS = 40.0
_BAN_LIFETIME_SECONDS = 600.0
# A node without quorum starts nothing. It has applied its `no-quorum-policy` after this time.
_QUORUM_LOSS_SECONDS = 30.0
_SWEEP_SECONDS = [half_seconds / 2 for half_seconds in range(8, 25)]

_MAIN_SHAPES = ["web", "overlay", "chain"]
_OTHER_SHAPES = [name for name in SHAPES if name not in _MAIN_SHAPES]
_CLONES = ["promotable", "paf"]
_THREE_NODES = ["three-ignore", "three-stop"]


def _get_shape(ctx: ProductionContext) -> Shape:
    return SHAPES[ctx.result.variant]


@contextlib.contextmanager
def _protect(ctx: ProductionContext, holder: str, *, must_stop: bool = False) -> Iterator[None]:
    """Apply the shape's restart limit to the block, and to the recovery from all faults after it.

    Args:
        ctx: The scenario's context.
        holder: The node that must serve the client.
        must_stop: True if `no-quorum-policy` stops the service during the partition.
    """
    shape = _get_shape(ctx)
    fails_back = shape.fails_back and holder != ctx.active
    with contextlib.ExitStack() as checks:
        if isinstance(ctx.service, Postgres):
            checks.enter_context(database.expect_one_primary(ctx, holder))
        max_restarts = 1 if must_stop else shape.max_restarts
        checks.enter_context(steps.expect_service(ctx, holder, max_restarts))
        yield
        if not fails_back:
            steps.recover(ctx)
    if fails_back:
        steps.recover(ctx)
        ctx.wait_until_served(ctx.active)


def _expect_lasting_service(ctx: ProductionContext, since: float, extra_seconds: float) -> None:
    """Expect no failed request after the recovery limit, and observe for `extra_seconds` more."""
    limit_seconds = _RECOVERY_SECONDS + _get_shape(ctx).restart_seconds
    sleep_until(since + limit_seconds + extra_seconds)
    if database.is_holder_rejected(ctx, str(ctx.world.holder())):
        raise database.HolderRejectedError
    failures = [attempt.at for attempt in ctx.client.list_attempts(since) if attempt.node is None]
    seconds = round(max(failures, default=since) - since, 1)
    ctx.record_with_limit("recovery_seconds", seconds, limit_seconds)
    ctx.expect(ctx.client.get_serving_node(), "the client is served before AWS returns")
    ctx.expect(
        steps.has_single_instance(ctx),
        f"a single instance remains before AWS returns: {ctx.cluster.view(ctx.active)}",
    )


def _partition_in_outage(
    ctx: ProductionContext,
    dc: str = "",
    *,
    is_total: bool = True,
    is_long: bool = False,
    isolates_holder: bool = False,
) -> None:
    """Partition and merge the cluster during an AWS outage.

    Args:
        ctx: The scenario's context.
        dc: The node that must be the DC after the merge, if any.
        is_total: True if all of AWS is unreachable, and False if only DynamoDB fails.
        is_long: True if the standby node's start fails before the merge instead of after it.
        isolates_holder: True if the active node is the minority, instead of a standby node.
    """
    shape = _get_shape(ctx)
    tries_start = isolates_holder or shape.quorum_policy == "ignore"
    with _protect(ctx, ctx.active, must_stop=isolates_holder and shape.quorum_policy == "stop"):
        if is_total:
            steps.block_aws(ctx, *ctx.cluster.nodes)
        else:
            steps.fail_dynamodb(ctx)
        steps.partition(ctx, ctx.active if isolates_holder else ctx.standby)
        if tries_start:
            steps.wait_for_ip_start(ctx)
        else:
            time.sleep(_QUORUM_LOSS_SECONDS)
        if is_long:
            steps.wait_until_ip_starts_end(ctx, steps.count_ip_starts(ctx))
        time.sleep(5)
        starts = steps.count_ip_starts(ctx)
        ctx.record(standby_starts=starts)
        steps.merge(ctx, dc)
        if tries_start and not is_long:
            ctx.expect(steps.is_ip_starting(ctx), "the start is still waiting at the merge")
        steps.wait_until_ip_starts_end(ctx, starts)
        _expect_lasting_service(ctx, time.monotonic(), _FAILBACK_SECONDS if is_total else 0)


def _rejoin_after_takeover(
    ctx: ProductionContext, dc: str = "", *, has_aws: bool = False, extra_seconds: float = 0.0
) -> None:
    """Let an isolated node rejoin. `has_aws` is True if the other nodes can still reach AWS."""
    with _protect(ctx, steps.isolate_active_node(ctx)):
        time.sleep(steps.GRANT_PUBLICATION_SECONDS)
        if not has_aws:
            steps.block_aws(ctx, *(node for node in ctx.cluster.nodes if node != ctx.active))
        steps.merge(ctx, dc)
        ctx.try_wait(lambda: not ctx.service.is_active(ctx.active), _RECOVERY_SECONDS)
        seconds = round(ctx.elapsed_seconds, 1)
        _expect_lasting_service(ctx, ctx.started_at, extra_seconds)
        ctx.record_with_limit("stale_stop_seconds", seconds, steps.STALE_STOP_SECONDS)


def _rejoin_during_stuck_move(ctx: ProductionContext) -> None:
    """Let a standby node start the service without the IP, which EC2 fails to move."""
    with _protect(ctx, ctx.active):
        steps.fail_ec2(ctx)
        steps.isolate_active_node(ctx)
        steps.merge(ctx)
        _expect_lasting_service(ctx, ctx.started_at, 0)


def _rejoin_after_manual_failover(ctx: ProductionContext) -> None:
    """Move an overlay IP as `break-glass` describes, so that no node has a newer grant."""
    steps.fail_dynamodb(ctx)
    steps.partition(ctx, ctx.standby)
    ctx.wait(
        lambda: f"{RESOURCE}: starting" in ctx.cluster.shell(ctx.standby, "eip-agent status"),
        "the standby node's start waits",
    )
    overlay = ctx.world.overlays[RESOURCE]
    for table in overlay.tables:
        ctx.aws.client("ec2", "operator").replace_route(
            RouteTableId=table,
            DestinationCidrBlock=overlay.destination,
            NetworkInterfaceId=ctx.world.nodes[ctx.standby].interface_id,
        )
    ctx.cluster.shell(ctx.standby, f"eip-agent break-glass --moved {RESOURCE}")
    with _protect(ctx, ctx.standby):
        steps.merge(ctx)
        _expect_lasting_service(ctx, ctx.started_at, 0)


def _partition_briefly(ctx: ProductionContext, seconds: float, *, has_aws: bool) -> None:
    with _protect(ctx, ctx.active):
        if not has_aws:
            steps.block_aws(ctx, *ctx.cluster.nodes)
        steps.partition(ctx, ctx.standby)
        time.sleep(seconds)
        steps.merge(ctx)
        # Corosync can still change the membership after the network has recovered.
        sleep_until(ctx.links_up_at + 2 * ctx.cluster.token_ms / 1000)
        starts = steps.count_ip_starts(ctx)
        ctx.record(standby_starts=starts)
        if starts and not has_aws:
            steps.wait_until_ip_starts_end(ctx, starts)
            steps.expect_single_instance(ctx, ctx.elapsed_seconds + steps.STALE_STOP_SECONDS)


def _prepare(ctx: ProductionContext, active: str, dc: str = "") -> None:
    steps.arrange(ctx, active, dc)
    if isinstance(ctx.service, Postgres):
        ctx.is_reusable = False  # Both nodes will be promoted, so their data will diverge.
    if _get_shape(ctx).fails_back:
        steps.prefer_active_node(ctx, "INFINITY", ctx.service.top_resource)


def _define_outage(
    name: str, title: str, variants: Sequence[str], dc: str = "", **options: bool
) -> Scenario[ProductionContext]:
    def run(ctx: ProductionContext) -> None:
        _partition_in_outage(ctx, dc, **options)

    prepare = partial(_prepare, active="n2", dc=dc)
    return Scenario(name, title, run, variants=variants, prepare=prepare)


def _define_isolation(
    name: str,
    title: str,
    variants: Sequence[str],
    dc: str = "",
    *,
    has_aws: bool = False,
    extra_seconds: float = 0.0,
) -> Scenario[ProductionContext]:
    run = partial(_rejoin_after_takeover, dc=dc, has_aws=has_aws, extra_seconds=extra_seconds)
    prepare = partial(_prepare, active="n1", dc=dc)
    return Scenario(name, title, run, variants=variants, prepare=prepare)


def _define_for_dc(dc: str) -> list[Scenario[ProductionContext]]:
    return [
        _define_isolation(
            f"isolation-aws-dc-{dc}",
            f"The former active node rejoins, only the holder has AWS, and {dc} is the DC",
            _MAIN_SHAPES,
            dc,
            has_aws=True,
        ),
        _define_isolation(
            f"isolation-dc-{dc}",
            f"The former active node rejoins, no node has AWS, and {dc} is the DC",
            _MAIN_SHAPES,
            dc,
        ),
        _define_outage(
            f"outage-dc-{dc}",
            f"A start waits for DynamoDB at the merge, and {dc} is the DC",
            _MAIN_SHAPES,
            dc,
            is_total=False,
        ),
    ]


SCENARIOS = [
    *_define_for_dc("n1"),
    *_define_for_dc("n2"),
    _define_isolation(
        "isolation",
        "The former active node rejoins, and no node has AWS",
        _OTHER_SHAPES,
        extra_seconds=_FAILBACK_SECONDS,
    ),
    _define_outage("outage", "A standby node rejoins during an AWS outage", _OTHER_SHAPES),
    _define_outage(
        "outage-long",
        "A standby node rejoins after its start has failed",
        # With any other policy, the standby node attempts no start, so `outage` covers it.
        [name for name, shape in SHAPES.items() if shape.quorum_policy == "ignore"],
        is_long=True,
    ),
    _define_outage(
        "minority",
        "The active node rejoins the majority during an AWS outage",
        _THREE_NODES,
        isolates_holder=True,
    ),
    _define_outage(
        "minority-long",
        "The active node rejoins after a start in the majority has failed",
        _THREE_NODES,
        isolates_holder=True,
        is_long=True,
    ),
    _define_isolation(
        "ban-renewal",
        "The preferred node rejoins, and has no AWS for longer than a ban lasts",
        ["preference"],
        extra_seconds=_BAN_LIFETIME_SECONDS + _FAILBACK_SECONDS,
    ),
    Scenario(
        "isolation-mirrored",
        "The former active node is n2, and no node has AWS when it rejoins",
        partial(_rejoin_after_takeover, extra_seconds=_FAILBACK_SECONDS),
        variants=_CLONES,
        prepare=partial(_prepare, active="n2"),
    ),
    Scenario(
        "outage-mirrored",
        "The standby node is n2, and it rejoins during an AWS outage",
        _partition_in_outage,
        variants=_CLONES,
        prepare=partial(_prepare, active="n1"),
    ),
    Scenario(
        "manual-failover",
        "The former active node rejoins after an operator has moved the routes",
        _rejoin_after_manual_failover,
        variants=["overlay", "ip-last-overlay"],
        prepare=partial(_prepare, active="n1"),
    ),
    Scenario(
        "stuck-move",
        "The active node rejoins while EC2 fails to move the IP away from it",
        _rejoin_during_stuck_move,
        variants=["overlay", "promotable", "ip-with-service", "service-with-ip", "ip-group"],
        prepare=partial(_prepare, active="n2"),
    ),
    *(
        Scenario(
            f"sweep-{'aws' if has_aws else 'outage'}-{seconds:.1f}",
            f"A partition of {seconds:g} s {'with' if has_aws else 'without'} AWS",
            partial(_partition_briefly, seconds=seconds, has_aws=has_aws),
            needs_settled_links=True,
            variants=["web"],
            prepare=partial(activate, node="n2"),
        )
        for has_aws in (True, False)
        for seconds in _SWEEP_SECONDS
    ),
]
