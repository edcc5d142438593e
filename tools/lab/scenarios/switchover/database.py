"""Switchovers of a fenced PostgreSQL cluster, most of them to a replica that has just stalled."""

from __future__ import annotations

import contextlib
import shlex
import time
from collections.abc import Iterator
from dataclasses import replace
from functools import partial

from tools.lab.deployment import CLUSTER_ID
from tools.lab.production.context import ProductionContext
from tools.lab.production.moves import (
    expect_refused_promotion,
    expect_replica_check,
    finish_demotion,
    move_to_stalled_replica_without_aws,
    stall_replica,
    wait_for_demotion,
)
from tools.lab.production.postgres import Postgres
from tools.lab.production.variants import POSTGRES
from tools.lab.scenarios.runner import Scenario
from tools.lab.scenarios.switchover import steps

# Setup converts `aws-vpc-move-ip`, and repeats its order for the local resource.
CONVERTED_VARIANT = replace(
    POSTGRES,
    has_overlay_ip=True,
    placement=[
        f"constraint colocation add eip with Promoted {Postgres.top_resource}",
        f"constraint order promote {Postgres.top_resource} then start eip symmetrical=false",
    ],
)


@contextlib.contextmanager
def _use_infinite_stickiness(ctx: ProductionContext) -> Iterator[None]:
    default = "crm_attribute --type rsc_defaults --name resource-stickiness"
    of_ip = "crm_resource --resource eip --meta --set-parameter resource-stickiness -v"
    previous = ctx.pacemaker.run(f"{default} --query --quiet")
    ctx.pacemaker.run(f"{default} --update INFINITY; {of_ip} INFINITY")
    steps.wait_until_ready(ctx)
    yield
    ctx.wait_until_idle()
    ctx.pacemaker.run(f"{default} --update {previous}; {of_ip} 1")


@contextlib.contextmanager
def _remove_order(ctx: ProductionContext) -> Iterator[None]:
    """Let the IP start before the promotion, as in a cluster without the promotion order."""
    order = ctx.pacemaker.run("cibadmin --query --xpath //rsc_order")
    ctx.pacemaker.run("cibadmin --delete --xpath //rsc_order")
    yield
    ctx.wait_until_idle()
    ctx.pacemaker.run(f"cibadmin --create --scope constraints --xml-text {shlex.quote(order)}")


def _begin_stalled_switchover(ctx: ProductionContext) -> None:
    stall_replica(ctx)
    steps.request_switchover(ctx)
    wait_for_demotion(ctx)


def _switch_over(ctx: ProductionContext) -> None:
    with _use_infinite_stickiness(ctx):
        steps.expect_move(ctx)
    expect_replica_check(ctx)


def _refuse(ctx: ProductionContext) -> None:
    _begin_stalled_switchover(ctx)
    finish_demotion(ctx)
    expect_refused_promotion(ctx)


def _cancel_after_ip_has_moved(ctx: ProductionContext) -> None:
    with _remove_order(ctx), _use_infinite_stickiness(ctx):
        _begin_stalled_switchover(ctx)
        ctx.wait(lambda: ctx.world.holder() == ctx.standby, "the IP has moved")
        steps.cancel(ctx)
        finish_demotion(ctx)
        expect_refused_promotion(ctx)


def _replace_with_forced_request(ctx: ProductionContext) -> None:
    _begin_stalled_switchover(ctx)
    response = ctx.call_api("failover", target=ctx.active, force=True, wait_seconds=0)
    ctx.expect(response.get("outcome") == "accepted", "the second request is pending")
    finish_demotion(ctx)
    expect_refused_promotion(ctx)


def _block_aws_on_target(ctx: ProductionContext) -> None:
    stall_replica(ctx)
    steps.request_switchover(ctx)
    ctx.wait_for_log("Actions: Demote")
    ctx.cluster.block_aws(ctx.standby, "blackhole")
    wait_for_demotion(ctx)
    finish_demotion(ctx, 35)  # Without the order, the IP's start would have failed by then.
    expect_refused_promotion(ctx)


def _block_aws_on_healthy_target(ctx: ProductionContext) -> None:
    steps.request_switchover(ctx)
    ctx.wait_for_log("Actions: Demote")
    ctx.cluster.block_aws(ctx.standby, "blackhole")
    ctx.wait_for_log(f"Result of start operation for eip on {ctx.standby}: error")
    ctx.wait_until_served(ctx.active, seconds=60)


def _warn_about_missing_order(ctx: ProductionContext) -> None:
    dry_run = partial(ctx.call_api, "switchover", target=ctx.standby, dry_run=True)
    ctx.expect(not dry_run().get("warnings"), "there is no warning with the order")
    with _remove_order(ctx):
        ctx.wait(lambda: dry_run().get("warnings"), "a dry run warns")
        cli = ctx.run_cli("switchover", CLUSTER_ID, "--to", ctx.standby, "--dry-run")
        ctx.expect("Warning: " in cli.stdout + cli.stderr, "the CLI warns")
        doctor = ctx.cluster.run(ctx.active, ["eip-agent", "doctor"], check=False, seconds=180)
        ctx.expect(
            "before db-clone is promoted" in doctor.stdout and doctor.returncode, "the doctor warns"
        )


def _restart_agents(ctx: ProductionContext) -> None:
    _begin_stalled_switchover(ctx)
    for node in ctx.cluster.nodes:
        ctx.kill_agent(node)
        ctx.start_agent(node)
    finish_demotion(ctx)
    expect_refused_promotion(ctx)


def _kill_agents(ctx: ProductionContext) -> None:
    _begin_stalled_switchover(ctx)
    for node in ctx.cluster.nodes:
        ctx.kill_agent(node)
    finish_demotion(ctx)
    ctx.wait_for_log(f"Result of start operation for db on {ctx.standby}")
    ctx.wait_until_idle()
    # A new transition has no demotion, so PAF would not check a second promotion of the target.
    ctx.pacemaker.run(f"attrd_updater --name other --update {time.time()}")
    time.sleep(2)
    ctx.wait_until_idle()
    for node in ctx.cluster.nodes:
        ctx.start_agent(node)
    expect_refused_promotion(ctx)


def _power_off_target(ctx: ProductionContext) -> None:
    _begin_stalled_switchover(ctx)
    ctx.cluster.power_off(ctx.standby)
    ctx.wait_until_served(ctx.active)
    ctx.expect(ctx.fencing.fenced == [ctx.standby], "only the target is fenced")


SCENARIOS = [
    Scenario("paf-healthy-sticky", "The move overcomes infinite stickiness", _switch_over),
    Scenario("paf-refuses", "PAF refuses, and the database returns", _refuse),
    Scenario("paf-cancel", "PAF's check survives a cancel", _cancel_after_ip_has_moved),
    Scenario("paf-replaced", "PAF's check survives a new request", _replace_with_forced_request),
    Scenario("paf-agents-restart", "PAF's check survives agent restarts", _restart_agents),
    Scenario("paf-agents-die", "A refusal is final even if the ban remains", _kill_agents),
    Scenario("paf-ip-fails-ordered", "PAF's check does not need AWS", _block_aws_on_target),
    Scenario("paf-ip-fails-unordered", "A missing order is reported", _warn_about_missing_order),
    Scenario(
        "paf-target-loses-aws", "The database returns to the IP", _block_aws_on_healthy_target
    ),
    Scenario("paf-target-dies", "The database returns after fencing", _power_off_target),
    Scenario(
        "paf-admin-aws-lost", "The instance attribute waits", move_to_stalled_replica_without_aws
    ),
    Scenario("converted-healthy", "The move succeeds with a converted overlay IP", _switch_over),
    Scenario("converted-refuses", "PAF's check works with a converted overlay IP", _refuse),
    Scenario("converted-ip-fails", "PAF's check does not need the routes", _block_aws_on_target),
]
