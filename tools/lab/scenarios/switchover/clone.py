"""Switchovers on three nodes. The group follows a promoted instance with slow notifications."""

from __future__ import annotations

import time
from dataclasses import replace

from tools.lab.production.context import ProductionContext
from tools.lab.production.web import SlowService
from tools.lab.scenarios.runner import Scenario
from tools.lab.scenarios.switchover import group, steps

_SLOW_NOTIFICATIONS = "ocf:pacemaker:Stateful notify_delay=4 op notify timeout=60"
VARIANT = replace(
    group.VARIANT,
    size=3,
    properties={"no-quorum-policy": "stop"},
    before_setup=[
        f"pcs resource create db {_SLOW_NOTIFICATIONS} promotable notify=true",
        "pcs constraint colocation add service with Promoted db-clone",
        "pcs constraint order promote db-clone then start service",
    ],
)
# A move of the promoted role has four notifications.
_RECOVERY_SECONDS = 20 + steps.RETURN_SECONDS


def _list_other_nodes(ctx: ProductionContext) -> list[str]:
    """Return the old node and the node that is not involved in the move."""
    return [ctx.active, *set(ctx.cluster.nodes) - {ctx.active, ctx.standby}]


def _switch_over(ctx: ProductionContext) -> None:
    steps.expect_move(ctx)
    steps.expect_two_configuration_changes(ctx)
    ctx.expect(not ctx.pacemaker.count_operations("stop", "db"), "the clone is not stopped")


def _power_off_target(ctx: ProductionContext) -> None:
    steps.begin_slow_stop(ctx)
    ctx.cluster.power_off(ctx.standby)
    ctx.wait_until_served(*_list_other_nodes(ctx), seconds=_RECOVERY_SECONDS)


def _fail_start(ctx: ProductionContext) -> None:
    ctx.get_service(SlowService).break_start(ctx.standby)
    steps.expect_failed_switchover(ctx, "app")
    ctx.wait_until_served(*_list_other_nodes(ctx), seconds=_RECOVERY_SECONDS)


def _replace_request(ctx: ProductionContext) -> None:
    _, third = _list_other_nodes(ctx)
    steps.begin_slow_stop(ctx)
    steps.expect_move(ctx, "failover", target=third)
    promotions = ctx.pacemaker.search_logs(f"Result of promote operation for db on {ctx.standby}")
    ctx.expect(promotions, "the first move is not interrupted")


def _clean_up_during_manual_move(ctx: ProductionContext) -> None:
    old, third = _list_other_nodes(ctx)
    run, ban_old_node = ctx.pacemaker.run, f"crm_resource --ban --promoted -r db-clone -N {old}"
    # First, make the IP's start fail on the third node, whose agent must clean that up later.
    ctx.cluster.block_aws(third, "blackhole")
    run(f"crm_resource --ban -r service -N {ctx.standby}; {ban_old_node}")
    ctx.wait_for_log(f"Result of start operation for eip on {third}: error")
    run("crm_resource --clear -r db-clone; crm_resource --wait; crm_resource --clear -r service")
    ctx.wait_until_served(old)

    ctx.get_service(SlowService).set_delay(old, "stop", 25)
    run(ban_old_node)
    ctx.wait(lambda: not ctx.service.is_active(old), "the stop has begun")
    ctx.cluster.restore_aws(third)
    time.sleep(20)
    cleanup = "aborted by deletion of .*fail-count-eip"
    ctx.expect(not ctx.pacemaker.search_logs(cleanup), "the cleanup waits for the transition")
    ctx.wait_for_log(cleanup, 70)


def _switch_over_while_busy(ctx: ProductionContext) -> None:
    # Each failed start aborts the transition. Pacemaker never reaches the demotion, even in its own
    # move, unless a notification is shorter than the interval between those failures.
    set_delay = "crm_resource --resource db --set-parameter notify_delay --parameter-value"
    ctx.pacemaker.run(f"{set_delay} 2")
    ctx.prepare()
    ctx.is_reusable = False
    with steps.keep_pacemaker_busy(ctx):
        steps.request_switchover(ctx)
        ctx.wait_until_served(ctx.standby, seconds=220)
        ctx.wait(lambda: not ctx.call_api("status")["addresses"][0]["request"], "the request ends")
        ctx.wait_for_constraint_removal()


SCENARIOS = [
    Scenario("three-plain", "The clone is demoted, and not stopped", _switch_over),
    Scenario("three-target-dies", "A surviving node serves", _power_off_target),
    Scenario("three-start-fails", "The promoted role moves again", _fail_start),
    Scenario("three-replaced", "A second request waits for the first move", _replace_request),
    Scenario("three-admin-cleanup", "A cleanup waits for a move", _clean_up_during_manual_move),
    Scenario("three-never-idle", "Each wait for an idle DC is limited", _switch_over_while_busy),
]
