"""The checks for a merge of two PostgreSQL primaries, whose data has diverged.

Pacemaker demotes one of them before any agent can act, and PAF can refuse to promote that node
again. If that node is the holder, the guarantees cannot be met. See the limits in
docs/internals/merge.md. Any other failure of the holder still fails the scenario.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator

from tools.lab.production.context import ProductionContext
from tools.lab.production.history import find_lost_writes
from tools.lab.production.postgres import Postgres
from tools.lab.scenarios.merge import steps

# When AWS returns, a waiting start can still fail. The agent then reconnects and retries it.
_IP_MOVE_SECONDS = 60.0


class HolderRejectedError(Exception):
    """Ends the checks of the holder's service, because `is_holder_rejected` is True."""


def is_holder_rejected(ctx: ProductionContext, holder: str) -> bool:
    """Return True if the holder was demoted before any ban, and PAF forbids its promotion."""
    if not isinstance(ctx.service, Postgres) or ctx.service.is_active(holder):
        return False
    demotion = f"local execution of demote operation for {ctx.service.resource} on {holder}"
    events = ctx.pacemaker.search_logs(f"{demotion}|{steps.BAN_PREFIX}")
    return bool(events) and demotion in events[0] and ctx.service.read_score(holder) < 0


@contextlib.contextmanager
def expect_one_primary(ctx: ProductionContext, holder: str) -> Iterator[None]:
    """Expect the holder to keep its rows or, if it is rejected, the IP to follow the primary."""
    ctx.wait_until_served(holder)
    since = time.monotonic()
    try:
        yield
    except HolderRejectedError:
        ctx.record(holder_rejected="yes")
        attempts = [each for each in ctx.client.list_attempts(since) if each.at < ctx.links_up_at]
        ctx.expect(all(each.node == holder for each in attempts), "no gap precedes the merge")
        _expect_ip_to_follow(ctx)
    else:
        ctx.record(holder_rejected="no")
        attempts = ctx.client.list_attempts(since)
        lost = find_lost_writes(attempts, ctx.get_service(Postgres).read_stored_numbers(holder))
        ctx.record_with_limit("holder_lost_writes", len(lost), 0)


def _expect_ip_to_follow(ctx: ProductionContext) -> None:
    primaries = ctx.list_service_nodes()
    ctx.expect(len(primaries) == 1, f"one primary runs before AWS returns, but found {primaries}")
    ctx.expect(not steps.has_ban(ctx), "no ban keeps the IP away from the primary")
    ctx.log("AWS returns")
    returned_seconds = ctx.elapsed_seconds
    ctx.clear_faults()
    seconds = ctx.wait_until_served(*primaries) - returned_seconds
    ctx.record_with_limit("ip_move_seconds", round(seconds, 1), _IP_MOVE_SECONDS)
    steps.recover(ctx)
