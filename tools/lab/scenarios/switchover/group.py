"""Switchovers of a group of the IP and a service, with infinite stickiness and no fencing."""

from __future__ import annotations

import time
from functools import partial

from tools.lab.production.context import ProductionContext
from tools.lab.production.variants import Variant
from tools.lab.production.web import SLOW_AGENT, SlowService
from tools.lab.scenarios.runner import Scenario
from tools.lab.scenarios.switchover import steps
from tools.lab.scenarios.switchover.steps import RETURN_SECONDS, STOP_SECONDS

VARIANT = Variant(partial(SlowService, group="service"), defaults={"migration-threshold": "5"})
_IP_START_TIMEOUT_SECONDS = 60
_SLOW_SCHEDULER = "/usr/local/sbin/crm_simulate"


def _switch_over(ctx: ProductionContext) -> None:
    steps.expect_move(ctx)
    steps.expect_two_configuration_changes(ctx)


def _abort_during_slow_stop(ctx: ProductionContext) -> None:
    steps.begin_slow_stop(ctx, 25)
    ctx.pacemaker.run(f"attrd_updater --name other --update {time.time()}")
    ctx.wait_until_served(ctx.standby, seconds=25 + RETURN_SECONDS)


def _power_off_target(ctx: ProductionContext) -> None:
    steps.begin_slow_stop(ctx)
    ctx.cluster.power_off(ctx.standby)
    ctx.wait_until_served(ctx.active, seconds=STOP_SECONDS + RETURN_SECONDS)
    ctx.power_on_all()
    ctx.cluster.wait_online()
    time.sleep(12)
    ctx.expect(ctx.count_restarts() == 1, "the target's return does not restart the service")
    ctx.wait_until_served(ctx.active, seconds=RETURN_SECONDS)


def _fail_start(ctx: ProductionContext) -> None:
    # The scheduler is slow, as on a busy node, so the result cannot come from a prediction.
    target = ctx.cluster.node(ctx.standby)
    target.install(_SLOW_SCHEDULER, '#!/bin/sh\nsleep 1\nexec /usr/sbin/crm_simulate "$@"\n', 0o755)
    ctx.get_service(SlowService).break_start(ctx.standby)
    steps.expect_failed_switchover(ctx, "app")
    ctx.wait_until_served(ctx.active, seconds=RETURN_SECONDS)
    target.path(_SLOW_SCHEDULER).unlink()


def _fail_start_forever(ctx: ProductionContext) -> None:
    service = ctx.get_service(SlowService)
    service.break_start(ctx.standby)
    service.set_delay(ctx.standby, "start", 2)
    with steps.set_property(ctx, "start-failure-is-fatal", "false"):
        steps.expect_failed_switchover(ctx, "app")
        ctx.wait_until_served(ctx.active, seconds=45)


def _fail_dependent_resource(ctx: ProductionContext) -> None:
    ctx.pacemaker.run(
        f"pcs resource create worker {SLOW_AGENT} --disabled\n"
        "pcs constraint colocation add worker with service\n"
        "pcs constraint order service then worker\n"
        "pcs resource enable worker"
    )
    steps.wait_until_ready(ctx)
    service = ctx.get_service(SlowService)
    service.set_delay(ctx.standby, "start", 15, "worker")
    service.break_start(ctx.standby, "worker")
    steps.expect_failed_switchover(ctx, "worker")
    ctx.wait_until_served(ctx.active, seconds=RETURN_SECONDS)
    ctx.pacemaker.run("pcs resource delete worker")


def _cancel(ctx: ProductionContext) -> None:
    steps.begin_slow_stop(ctx, 15)
    steps.cancel(ctx)
    ctx.wait_until_served(ctx.active, seconds=15 + RETURN_SECONDS)


def _replace_request(ctx: ProductionContext) -> None:
    steps.begin_slow_stop(ctx, 20)
    steps.expect_move(ctx, "failover", target=ctx.active)


def _restart_target_agent(ctx: ProductionContext) -> None:
    steps.begin_slow_stop(ctx, 15)
    ctx.kill_agent(ctx.standby)
    ctx.start_agent(ctx.standby)
    ctx.wait_until_served(ctx.standby, seconds=15 + RETURN_SECONDS)
    steps.expect_two_configuration_changes(ctx)


def _kill_target_agent(ctx: ProductionContext) -> None:
    steps.begin_slow_stop(ctx)
    ctx.kill_agent(ctx.standby)
    _wait_for_return(ctx, failed_starts=1)


def _block_aws_on_target(ctx: ProductionContext) -> None:
    steps.begin_slow_stop(ctx)
    ctx.cluster.block_aws(ctx.standby, "blackhole")
    _wait_for_return(ctx, failed_starts=1)


def _block_aws_everywhere(ctx: ProductionContext) -> None:
    steps.begin_slow_stop(ctx)
    ctx.block_aws("blackhole")
    _wait_for_return(ctx, failed_starts=2)


def _wait_for_return(ctx: ProductionContext, failed_starts: int) -> None:
    seconds = STOP_SECONDS + failed_starts * _IP_START_TIMEOUT_SECONDS + RETURN_SECONDS
    ctx.wait_until_served(ctx.active, seconds=seconds)


def _kill_target_agent_early(ctx: ProductionContext) -> None:
    steps.begin_slow_stop(ctx, 45)
    time.sleep(4)
    ctx.kill_agent(ctx.standby)
    ctx.wait_until_served(ctx.active, seconds=30 + RETURN_SECONDS)


def _block_aws_early(ctx: ProductionContext) -> None:
    steps.begin_slow_stop(ctx, 25)
    ctx.block_aws("blackhole")
    ctx.wait_until_served(ctx.active, seconds=15 + RETURN_SECONDS)
    ctx.expect(not ctx.pacemaker.count_operations("stop", "eip"), "the IP is not stopped")


def _partition(ctx: ProductionContext) -> None:
    steps.begin_slow_stop(ctx)
    ctx.cluster.partition(ctx.standby)
    ctx.wait_until_served(seconds=60)
    time.sleep(10)
    ctx.cluster.heal()
    ctx.cluster.wait_online()
    time.sleep(10)
    ctx.wait_until_served(seconds=60)


def _switch_over_after_manual_move(ctx: ProductionContext) -> None:
    constraint = f"cli-prefer-service service {ctx.active} INFINITY"
    ctx.pacemaker.run(f"pcs constraint location add {constraint}")
    steps.expect_move(ctx)
    ctx.expect(not ctx.pacemaker.list_location_constraints("cli-"), "the preference is removed")


def _force_with_acls_and_delay(ctx: ProductionContext) -> None:
    ctx.pacemaker.run(
        "pcs acl role create agent read xpath /cib write xpath /cib/configuration/constraints"
        " write xpath /cib/status\n"
        "pcs acl user create eip-agent agent\n"
        f"crm_resource --ban --resource service --node {ctx.standby}"
    )
    with (
        steps.set_property(ctx, "enable-acl", "true"),
        steps.set_property(ctx, "transition-delay", "5s"),
    ):
        query = 'runuser -u eip-agent -g haclient -- crmadmin --status "$(crmadmin -qD)"'
        ctx.expect("S_" in ctx.pacemaker.run(query), "the agent's user can query the DC")
        steps.expect_move(ctx, "failover", "--force")
    ctx.pacemaker.run("cibadmin --delete --xml-text '<acls/>'")


def _power_off_both(ctx: ProductionContext) -> None:
    steps.begin_slow_stop(ctx)
    time.sleep(2)  # Pacemaker saves the CIB in the background.
    ctx.cluster.power_off(ctx.active)
    ctx.cluster.power_off(ctx.standby)
    ctx.cluster.power_on(ctx.active)
    ctx.wait_until_served(ctx.active, seconds=70)


def _power_off_target_while_busy(ctx: ProductionContext) -> None:
    with steps.keep_pacemaker_busy(ctx):
        steps.begin_slow_stop(ctx)
        ctx.cluster.power_off(ctx.standby)
        ctx.wait_until_served(ctx.active, seconds=STOP_SECONDS + RETURN_SECONDS)


def _outlast_ban(ctx: ProductionContext) -> None:
    ctx.pacemaker.run("pcs resource update app op stop timeout=900s")
    steps.begin_slow_stop(ctx, 620)
    ctx.wait_until_served(seconds=620 + RETURN_SECONDS)


SCENARIOS = [
    Scenario("web-plain", "A move changes the configuration twice", _switch_over),
    Scenario("web-slow-stop-and-abort", "A move survives an abort", _abort_during_slow_stop),
    Scenario("web-target-dies", "The service returns and stays", _power_off_target),
    Scenario("web-start-fails", "The service returns after a failed start", _fail_start),
    Scenario("web-start-fails-forever", "Retries do not keep the ban", _fail_start_forever),
    Scenario("web-dependent-fails", "The whole service must start", _fail_dependent_resource),
    Scenario("web-cancel", "A cancel keeps the service on the old node", _cancel),
    Scenario("web-replaced", "A second request returns the service", _replace_request),
    Scenario("web-agent-restarts", "A restarted agent continues the move", _restart_target_agent),
    Scenario("web-agent-dies", "The service returns without the agent", _kill_target_agent),
    Scenario("web-target-loses-aws", "The service returns to the IP", _block_aws_on_target),
    Scenario("web-all-lose-aws", "The service returns without AWS", _block_aws_everywhere),
    Scenario("web-abandoned-agent", "A target without agent is skipped", _kill_target_agent_early),
    Scenario("web-abandoned-aws", "A target without AWS is skipped", _block_aws_early),
    Scenario("web-partition", "A node serves during and after a partition", _partition),
    Scenario(
        "web-manual-move-left-over", "A preference is removed", _switch_over_after_manual_move
    ),
    Scenario("web-force-with-acls-and-delay", "The move succeeds", _force_with_acls_and_delay),
    Scenario("web-both-die", "The old node boots alone with the ban and serves", _power_off_both),
    Scenario("web-never-idle", "A busy cluster undoes a move", _power_off_target_while_busy),
    Scenario("web-ban-expires", "A stop of over ten minutes leaves no ban", _outlast_ban),
]
