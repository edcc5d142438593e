"""The steps and checks that the merge scenarios share.

`ctx.active` remains the node that was active when the scenario began. After `merge`, durations
such as `ctx.elapsed_seconds` count from the merge.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator

from tools.lab.production.context import ProductionContext
from tools.lab.production.moves import activate
from tools.lab.solutions import RESOURCE

STALE_STOP_SECONDS = 15.0
"""The time after a merge within which a stale instance must begin to stop."""
GRANT_PUBLICATION_SECONDS = 2.0
"""The time that a new holder gets to publish its grant before it loses AWS or its agent."""
BAN_PREFIX = "eip-arbiter-merge-"
"""The start of the ID of each ban that an agent creates after a merge."""

# This is longer than the delay after which an agent cleans up a peer's failed instance.
_STABLE_SECONDS = 7.0
# A wait continues this long after its limit, to distinguish a slow recovery from none.
_OVERRUN_SECONDS = 25.0
_RECOVERY_SECONDS = 130.0


# Preparation and faults


def arrange(ctx: ProductionContext, active: str, dc: str = "") -> None:
    """Choose the active node, and optionally the node that will be the DC after the merge."""
    activate(ctx, active)
    if dc:
        ctx.pacemaker.favor_in_elections(dc)
    time.sleep(_STABLE_SECONDS)


def prefer_active_node(ctx: ProductionContext, score: str, *resources: str) -> None:
    """Add location constraints that last until the end of the scenario."""
    for resource in resources:
        attributes = f'id="prefer-{resource}" rsc="{resource}" node="{ctx.active}" score="{score}"'
        ctx.pacemaker.run(f"cibadmin --create -o constraints -X '<rsc_location {attributes}/>'")
    ctx.wait_until_idle()


def fail_dynamodb(ctx: ProductionContext) -> None:
    """Make DynamoDB fail for the nodes and the arbiter."""
    ctx.announce_fault("DynamoDB fails")
    ctx.aws.faults.set("error", service="dynamodb")


def fail_ec2(ctx: ProductionContext) -> None:
    """Make the EC2 calls fail that move an IP."""
    ctx.announce_fault("EC2 fails")
    for operation in ("AssociateAddress", "ReplaceRoute"):
        ctx.aws.faults.set("error", operation=operation, code="Unavailable", status=503)


def block_aws(ctx: ProductionContext, *nodes: str) -> None:
    """Drop the packets from these nodes to AWS."""
    ctx.announce_fault(f"AWS becomes unreachable from {' and '.join(nodes)}")
    for node in nodes:
        ctx.cluster.block_aws(node, "blackhole")


def partition(ctx: ProductionContext, node: str) -> None:
    """Disconnect a node from its peers."""
    ctx.may_lose_writes = True
    ctx.announce_fault(f"{node} loses contact with the other nodes")
    ctx.cluster.partition(node)


def isolate_active_node(ctx: ProductionContext) -> str:
    """Disconnect the active node from its peers and AWS, and return the node that takes over."""
    block_aws(ctx, ctx.active)
    partition(ctx, ctx.active)
    ctx.wait(lambda: set(ctx.list_service_nodes()) - {ctx.active}, "a standby node takes over")
    return min(set(ctx.list_service_nodes()) - {ctx.active})


def merge(ctx: ProductionContext, dc: str = "") -> None:
    """End the partition, and wait until all nodes agree on a DC, which must be `dc` if given."""

    def has_merged() -> bool:
        views = map(ctx.cluster.view, ctx.cluster.nodes)
        dcs = {view.dc if view and view.online == ctx.cluster.nodes else None for view in views}
        elected = dcs.pop() if len(dcs) == 1 else None
        ctx.record(dc=elected)
        return elected is not None

    ctx.cluster.heal()
    ctx.links_up_at = time.monotonic()
    ctx.wait(has_merged, "the partitions merge")
    ctx.started_at = time.monotonic()
    ctx.log(f"The partitions have merged, and {ctx.result.values['dc']} is the DC")
    ctx.expect(dc in ("", ctx.result.values["dc"]), f"{dc} is the DC after the merge")


# Starts of the IP's resource on the standby nodes


def count_ip_starts(ctx: ProductionContext, node: str = "") -> int:
    """Count the starts that have begun in this scenario, by default on all standby nodes."""
    return _count_requests(ctx, "start", RESOURCE, node or f"(?!{ctx.active})")


def wait_for_ip_start(ctx: ProductionContext) -> None:
    """Wait until a start has begun."""
    ctx.wait(lambda: count_ip_starts(ctx), "a standby node tries to start the IP")


def is_ip_starting(ctx: ProductionContext) -> bool:
    """Return True if a start is in progress."""
    return count_ip_starts(ctx) > _count_ended_ip_starts(ctx)


def wait_until_ip_starts_end(ctx: ProductionContext, count: int) -> None:
    """Wait until this many starts have succeeded or failed."""
    ctx.wait(lambda: _count_ended_ip_starts(ctx) >= count, "the waiting start ends")


def _count_ended_ip_starts(ctx: ProductionContext) -> int:
    pattern = f"Result of start operation for {RESOURCE} on (?!{ctx.active})"
    return len(ctx.pacemaker.search_logs(pattern))


def _count_requests(ctx: ProductionContext, action: str, resource: str, node: str) -> int:
    pattern = f"Requesting local execution of {action} operation for {resource} on {node}"
    return len(ctx.pacemaker.search_logs(pattern))


# Checks


@contextlib.contextmanager
def expect_service(ctx: ProductionContext, holder: str, max_restarts: int = 0) -> Iterator[None]:
    """Wait until a node serves the client, and limit its restarts and the gaps during the block."""
    ctx.wait_until_served(holder)
    since = time.monotonic()
    with limit_restarts(ctx, holder, max_restarts):
        yield
    gaps = ctx.measure_gaps(since)
    ctx.record(holder_downtime_seconds=round(sum(gaps, 0.0), 1))
    ctx.expect(len(gaps) <= max_restarts, f"at most {max_restarts} gaps, but found {len(gaps)}")
    nodes = {attempt.node for attempt in ctx.client.list_attempts(since)}
    ctx.expect(nodes - {None} == {holder}, f"only {holder} serves the client")


@contextlib.contextmanager
def limit_restarts(ctx: ProductionContext, holder: str, limit: int) -> Iterator[None]:
    """Limit the service's stops or demotions on a node, which must serve after the block."""
    action = "demote" if ctx.service.is_promotable else "stop"
    before = _count_requests(ctx, action, ctx.service.resource, holder)
    yield
    count = _count_requests(ctx, action, ctx.service.resource, holder) - before
    ctx.record(holder_restarts=count)
    ctx.expect(count <= limit, f"at most {limit} restarts on {holder}, but found {count}")
    ctx.expect(ctx.client.get_serving_node() == holder, f"{holder} serves the client")


def has_single_instance(ctx: ProductionContext) -> bool:
    """Return True if only the holder runs the IPs and the service, and nothing is blocked."""
    holder = ctx.client.get_serving_node()
    if holder is None or ctx.list_service_nodes() != [holder]:
        return False
    view = ctx.cluster.view(holder)
    return (
        view is not None
        and ctx.deployment.state_file(holder).exists()
        and all(ctx.world.holder(ip) == holder for ip in ctx.world.resources)
        and all(view.started_on(ip) == (holder,) for ip in ctx.world.resources)
        and not any(r.blocked or r.failed or len(r.running_on) > 1 for r in view.resources)
        and all(r.pending in (None, "Monitoring") for r in view.resources)
    )


def expect_single_instance(
    ctx: ProductionContext, limit_seconds: float, observe_seconds: float = 0.0
) -> None:
    """Expect a lasting single instance within a limit. Both durations count from the merge."""
    seconds = _wait_for_single_instance(ctx, limit_seconds + _OVERRUN_SECONDS, observe_seconds)
    ctx.record_with_limit("single_instance_seconds", round(seconds, 1), limit_seconds)


def recover(ctx: ProductionContext) -> None:
    """End all faults, and expect a single instance and no ban, without an administrator's help."""
    ctx.log("All faults end")
    ctx.clear_faults()
    ctx.wait(lambda: not has_ban(ctx), "the agents have removed their bans", _RECOVERY_SECONDS)
    _wait_for_single_instance(ctx, ctx.elapsed_seconds + _RECOVERY_SECONDS)
    # The removal of a stale instance that has outlasted the faults needs a new ban.
    ctx.wait(
        lambda: not has_ban(ctx) and has_single_instance(ctx),
        "a single instance and no ban remain",
        _RECOVERY_SECONDS,
    )


def has_ban(ctx: ProductionContext) -> bool:
    """Return True if the CIB contains a merge ban."""
    return bool(ctx.pacemaker.list_location_constraints(BAN_PREFIX))


def _wait_for_single_instance(
    ctx: ProductionContext, deadline_seconds: float, observe_seconds: float = 0.0
) -> float:
    """Return the `ctx.elapsed_seconds` value since which there has been a single instance."""
    streak: list[float] = []

    def is_stable() -> bool:
        if not has_single_instance(ctx):
            streak.clear()
            return False
        streak.append(ctx.elapsed_seconds)
        return streak[-1] >= max(streak[0] + _STABLE_SECONDS, observe_seconds)

    timeout_seconds = deadline_seconds + _STABLE_SECONDS - ctx.elapsed_seconds
    ctx.wait(is_stable, "only the holder runs the service, and nothing is blocked", timeout_seconds)
    return streak[0]
