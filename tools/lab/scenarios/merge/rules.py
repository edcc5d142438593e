"""Merges with a second fault. Each scenario's docstring names the simpler rule that it refutes.

The service is in a group after the IP, and it must not stop on the holder. Each time limit is for
the complete removal of the stale instance.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import replace
from functools import partial

from tools.lab.production.context import ProductionContext
from tools.lab.production.web import SlowService
from tools.lab.scenarios.merge import steps
from tools.lab.scenarios.merge.shapes import GROUP
from tools.lab.scenarios.merge.steps import GRANT_PUBLICATION_SECONDS, STALE_STOP_SECONDS
from tools.lab.scenarios.runner import Scenario
from tools.lab.solutions import RESOURCE

_ELASTIC, _OVERLAY = "group", "group-overlay"
VARIANTS = {_ELASTIC: GROUP, _OVERLAY: replace(GROUP, has_overlay_ip=True)}

_STOP_SECONDS, _SLOW_STOP_SECONDS = 0.5, 8.0
_MONITOR_SECONDS = 10.0
_START_TIMEOUT_SECONDS = 60.0
# A monitor trusts instance metadata only 45 s after a grant.
_METADATA_SECONDS = 45.0 + _MONITOR_SECONDS


def _merge_and_keep(
    ctx: ProductionContext, holder: str, limit_seconds: float = STALE_STOP_SECONDS, dc: str = ""
) -> None:
    with steps.expect_service(ctx, holder):
        steps.merge(ctx, dc)
        steps.expect_single_instance(ctx, limit_seconds)


def _begin_waiting_start(ctx: ProductionContext) -> None:
    steps.fail_dynamodb(ctx)
    steps.partition(ctx, ctx.standby)
    steps.wait_for_ip_start(ctx)


def _add_weak_preference(ctx: ProductionContext) -> None:
    """Add a preference that outweighs the IP's stickiness, but not the service's."""
    steps.prefer_active_node(ctx, "100", RESOURCE, ctx.service.resource)


def _fail_start_without_agent(ctx: ProductionContext) -> None:
    """Refute that each agent can clean up only its own node, or can wait for AWS to do so."""
    ctx.kill_agent(ctx.standby)
    with steps.expect_service(ctx, ctx.active):
        _begin_waiting_start(ctx)
        steps.merge(ctx)
        ctx.expect(steps.is_ip_starting(ctx), "the start is still waiting at the merge")
        limit_seconds = _START_TIMEOUT_SECONDS + STALE_STOP_SECONDS
        steps.expect_single_instance(ctx, limit_seconds, limit_seconds + _MONITOR_SECONDS)


def _kill_agent_of_holder(ctx: ProductionContext) -> None:
    """Refute that the holder can remove the stale instance, or that a probe needs no --force."""
    ctx.pacemaker.favor_in_elections(ctx.standby)
    holder = steps.isolate_active_node(ctx)
    time.sleep(GRANT_PUBLICATION_SECONDS)
    ctx.kill_agent(holder)
    _merge_and_keep(ctx, holder, dc=holder)


def _crash_corosync(ctx: ProductionContext) -> None:
    """Refute that the agent can wait for a monitor. An instance that a probe finds has none."""
    steps.block_aws(ctx, ctx.active)
    ctx.announce_fault(f"Corosync crashes on {ctx.active}")
    ctx.cluster.kill_corosync(ctx.active)
    with steps.expect_service(ctx, ctx.standby):
        ctx.cluster.restart_cluster_stack(ctx.active)
        steps.merge(ctx)
        steps.expect_single_instance(ctx, STALE_STOP_SECONDS)


def _break_glass(ctx: ProductionContext) -> None:
    """Refute that the arbiter's last status identifies the holder."""
    _begin_waiting_start(ctx)
    time.sleep(2)
    ctx.world.associate(ctx.standby)
    _merge_and_keep(ctx, ctx.standby, _METADATA_SECONDS)


def _delay_granted_start(ctx: ProductionContext) -> None:
    """Refute that a waiting start can give up if a peer runs the resource."""
    steps.block_aws(ctx, ctx.active)
    # The standby node's reports still arrive via EventBridge, but the node cannot read its grant.
    for service in ("dynamodb", "lambda"):
        ctx.aws.faults.set("error", service=service, principal=ctx.standby)
    steps.partition(ctx, ctx.standby)
    ctx.wait(lambda: ctx.world.holder() == ctx.standby, "the IP moves")
    with steps.limit_restarts(ctx, ctx.standby, 0):
        steps.merge(ctx)
        time.sleep(4)
        ctx.expect(not ctx.service.is_active(ctx.standby), "the start is still waiting")
        ctx.aws.faults.clear()
        steps.expect_single_instance(ctx, STALE_STOP_SECONDS + _MONITOR_SECONDS)
    ctx.expect(not steps.count_ip_starts(ctx, ctx.active), "no start on the former active node")


def _prefer_stale_node(ctx: ProductionContext) -> None:
    """Refute that a cleanup needs no ban."""
    _add_weak_preference(ctx)
    holder = steps.isolate_active_node(ctx)
    time.sleep(GRANT_PUBLICATION_SECONDS)
    _merge_and_keep(ctx, holder)


def _restore_aws_during_stop(ctx: ProductionContext) -> None:
    """Refute that an agent can always write its node attribute, which aborts the transition."""
    for node in ctx.cluster.nodes:
        ctx.get_service(SlowService).set_delay(node, "stop", _SLOW_STOP_SECONDS)
    with steps.expect_service(ctx, steps.isolate_active_node(ctx)):
        ctx.wait(
            lambda: "-unheard" in ctx.cluster.shell(ctx.active, "crm_mon -1A"),
            f"{ctx.active} publishes that it cannot reach the arbiter",
        )
        steps.merge(ctx)
        ctx.wait(lambda: not ctx.service.is_active(ctx.active), "the stop has begun", 60)
        ctx.restore_aws()
        steps.expect_single_instance(ctx, STALE_STOP_SECONDS + _SLOW_STOP_SECONDS)


def _fail_ec2(ctx: ProductionContext, *, restores_aws: bool = False) -> None:
    """Refute that the newer grant can win if the IP never moved. Both instances may remain."""
    steps.fail_ec2(ctx)
    with steps.expect_service(ctx, ctx.active):
        steps.isolate_active_node(ctx)
        steps.merge(ctx)
        if restores_aws:
            ctx.restore_aws()
            time.sleep(_METADATA_SECONDS)
        time.sleep(STALE_STOP_SECONDS + _MONITOR_SECONDS)


def _move_ip_back(ctx: ProductionContext) -> None:
    """Refute that the newer grant can win against instance metadata."""
    steps.isolate_active_node(ctx)
    time.sleep(GRANT_PUBLICATION_SECONDS)
    steps.fail_dynamodb(ctx)
    ctx.world.associate(ctx.active)
    _merge_and_keep(ctx, ctx.active, _METADATA_SECONDS + _MONITOR_SECONDS)


def _kill_agent_of_stale_node(ctx: ProductionContext) -> None:
    """Refute that the stale node's agent is always available to create the ban."""
    _add_weak_preference(ctx)
    ip, state_file = ctx.world.addresses[RESOURCE].public_ip, ctx.deployment.state_file(ctx.active)
    ctx.wait(lambda: ip in state_file.read_text(), "the resource agent has recorded the IP")
    ctx.kill_agent(ctx.active)
    _merge_and_keep(ctx, steps.isolate_active_node(ctx), _METADATA_SECONDS)


def _power_off_holder(ctx: ProductionContext) -> None:
    """Refute that a block or a ban can remain after the holder is lost."""
    holder = steps.isolate_active_node(ctx)
    ctx.kill_agent(ctx.active)  # This keeps the group blocked.
    steps.merge(ctx)
    ctx.wait(
        lambda: (view := ctx.cluster.view(holder)) and any(r.blocked for r in view.resources),
        "the group is blocked",
    )
    ctx.cluster.power_off(holder)
    ctx.start_agent(ctx.active)
    ctx.restore_aws()
    steps.expect_single_instance(ctx, 40)


def _crash_service(ctx: ProductionContext) -> None:
    """Refute that the service can stay blocked. Pacemaker would not restart it."""
    configure = f"crm_resource --resource {ctx.service.resource} --meta"
    ctx.pacemaker.run(f"{configure} --set-parameter migration-threshold --parameter-value 3")
    holder = steps.isolate_active_node(ctx)
    steps.merge(ctx)
    ctx.service.crash(holder)
    steps.expect_single_instance(ctx, STALE_STOP_SECONDS + _MONITOR_SECONDS)
    ctx.pacemaker.run(f"crm_resource --cleanup --force -r {ctx.service.resource} -N {holder}")
    ctx.pacemaker.run(f"{configure} --delete-parameter migration-threshold")


def _define(
    variant: str,
    name: str,
    title: str,
    inject: Callable[[ProductionContext], None],
    active: str = "n1",
) -> Scenario[ProductionContext]:
    def prepare(ctx: ProductionContext) -> None:
        steps.arrange(ctx, active)
        for node in ctx.cluster.nodes:
            ctx.get_service(SlowService).set_delay(node, "stop", _STOP_SECONDS)

    def run(ctx: ProductionContext) -> None:
        inject(ctx)
        steps.recover(ctx)

    return Scenario(name, title, run, variants=[variant], prepare=prepare)


SCENARIOS = [
    _define(_ELASTIC, "refused-no-agent", "A start has no agent", _fail_start_without_agent),
    _define(_ELASTIC, "corosync-crash", "A probe finds the stale instance", _crash_corosync),
    _define(_ELASTIC, "break-glass", "An operator moves the IP in a partition", _break_glass),
    _define(_ELASTIC, "stale-preferred", "The stale node is preferred", _prefer_stale_node),
    _define(_ELASTIC, "moved-back", "An operator moves the IP back", _move_ip_back),
    _define(_ELASTIC, "stale-no-agent", "The stale node has no agent", _kill_agent_of_stale_node),
    _define(_ELASTIC, "service-crashes", "The holder's service crashes", _crash_service),
    _define(_OVERLAY, "granted-start", "The waiting start has the grant", _delay_granted_start),
    _define(_OVERLAY, "holder-no-agent", "The holder has no agent", _kill_agent_of_holder, "n2"),
    _define(_OVERLAY, "aws-returns", "AWS returns during the stop", _restore_aws_during_stop),
    _define(_OVERLAY, "ec2-down", "The newer grant never moved the IP", _fail_ec2),
    _define(_OVERLAY, "holder-dies", "The holder loses power after the merge", _power_off_holder),
    replace(
        _define(
            _OVERLAY,
            "ec2-down-aws-returns",
            "The holder reads a newer grant that never moved the IP",
            partial(_fail_ec2, restores_aws=True),
        ),
        variants=list(VARIANTS),
    ),
]
