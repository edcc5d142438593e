"""The steps and checks of planned moves, which several suites share."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator

from tools.lab.production.context import ProductionContext
from tools.lab.production.postgres import Postgres
from tools.lab.solutions import RESOURCE

_MIN_MISSING_ROWS = 20
# A demotion with a stalled replica lasts longer than the agents' report interval of 10 s, so any
# periodic CIB write would abort the transition.
_DEMOTION_SECONDS = 12.0
# An agent notices within this time that it has lost AWS, and then wants to update the CIB.
_AWS_LOSS_SECONDS = 30.0


def expect_replica_check(ctx: ProductionContext) -> None:
    """Expect PAF's check, which runs only if the demotion and the promotion share a transition."""
    has_checked = ctx.pacemaker.search_logs("Switchover in progress")
    ctx.expect(has_checked, "PAF checks that the replica has received all WAL")


@contextlib.contextmanager
def move_manually(ctx: ProductionContext) -> Iterator[None]:
    """Keep an administrator's move in effect until the block has ended and Pacemaker is idle."""
    ctx.log(f"The administrator moves {ctx.service.top_resource} to {ctx.standby}")
    ctx.pacemaker.begin_move(ctx.service, ctx.standby)
    yield
    ctx.wait_until_idle()
    ctx.pacemaker.end_move(ctx.service)


def activate(ctx: ProductionContext, node: str) -> None:
    """Make a node the active node before a scenario begins."""
    if ctx.active != node:
        ctx.standby = node
        with move_manually(ctx):
            ctx.wait_until_served(node)
        ctx.prepare()


def stall_replica(ctx: ProductionContext) -> None:
    """Stall replication, and wait until a promotion of the replica would lose rows."""
    ctx.announce_fault(f"Replication to {ctx.standby} stalls")
    ctx.get_service(Postgres).stall_replication(ctx.standby)
    ctx.wait(
        lambda: len(ctx.find_missing_writes(ctx.standby) or ()) >= _MIN_MISSING_ROWS,
        "the replica lacks acknowledged rows",
    )


def wait_for_demotion(ctx: ProductionContext) -> None:
    """Wait until the old primary has stopped accepting writes."""
    ctx.wait_for_log("Requesting local execution of demote")
    ctx.wait(lambda: not ctx.service.is_active(ctx.active), "the primary is shutting down")


def finish_demotion(ctx: ProductionContext, seconds: float = _DEMOTION_SECONDS) -> None:
    """Let the primary wait for its stalled replica for some time, and then end the wait."""
    time.sleep(seconds)
    missing_rows = len(ctx.find_missing_writes(ctx.standby) or ())
    ctx.record(unreplicated_writes=missing_rows)
    ctx.expect(missing_rows >= _MIN_MISSING_ROWS, "the replica is behind during the demotion")
    ctx.log(f"{ctx.active} stops waiting for the replica, which lacks {missing_rows} rows")
    ctx.get_service(Postgres).disconnect_replicas(ctx.active)


def expect_refused_promotion(ctx: ProductionContext) -> None:
    """Expect PAF to refuse the replica, and Pacemaker to promote the old primary again."""
    ctx.wait(ctx.count_restarts, "a node is promoted")
    # While an administrator's preference exists, each new transition demotes the old primary again.
    ctx.pacemaker.end_move(ctx.service)
    ctx.wait_for_constraint_removal()
    ctx.wait_until_idle()
    ctx.wait_until_served()
    expect_replica_check(ctx)
    ctx.expect(ctx.list_service_nodes() == [ctx.active], "the old primary is promoted again")
    ctx.expect(not ctx.fencing.fenced, "no node is fenced")


def move_to_stalled_replica_without_aws(ctx: ProductionContext) -> None:
    """Run an administrator's move to a stalled replica, during which the primary loses AWS."""
    stall_replica(ctx)
    with move_manually(ctx):
        wait_for_demotion(ctx)
        # If the stop of `awseip` failed, the node would be fenced, which is a different scenario.
        ctx.wait_for_log(f"Result of stop operation for {RESOURCE} ")
        ctx.announce_fault(f"{ctx.active} loses access to AWS")
        ctx.cluster.block_aws(ctx.active, "refuse")
        finish_demotion(ctx, _AWS_LOSS_SECONDS)
        ctx.restore_aws()
        expect_refused_promotion(ctx)
