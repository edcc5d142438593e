"""The moves and faults whose effects are compared between the versions.

Each function returns when the cluster has recovered without an administrator's help.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from tools.lab.deployment import CLUSTER_ID
from tools.lab.production.pacemaker import REQUEST_CONSTRAINT_PREFIX
from tools.lab.scenarios.merge import steps
from tools.lab.scenarios.upgrade.context import OLD_VERSION, UpgradeContext
from tools.lab.solutions import RESOURCE

_RECOVERY_SECONDS = 90.0
# An agent bans a peer 6 s after it has seen the peer's failed instance.
_BAN_SECONDS = 12.0
# A transition that stops nginx takes a little more than a second.
_TRANSITION_SECONDS = 2.0
_AWS_OUTAGE_SECONDS = 6.0

# Allows for Corosync's detection time, a cold start, EC2's latency and the client's timeouts.
_TOLERANCE_SECONDS = 3.0
# After AWS returns, the recovery also depends on when the agent next reports and polls, and on
# whether a monitor operation fails before the agent requests a probe, which adds 3 s. With
# version 0.3.0 alone, five runs of `takeover` had between 10.5 and 14.4 s of downtime.
_AWS_RECOVERY_TOLERANCE_SECONDS = 6.0


def _switch_over(ctx: UpgradeContext) -> None:
    # Version 0.3.0 keeps interrupting a promotion with slow notifications, until the request fails.
    may_fail = ctx.service.is_promotable and ctx.get_agent_version(ctx.standby) == OLD_VERSION
    process = ctx.run_cli("switchover", CLUSTER_ID, "--to", ctx.standby, "--yes")
    ctx.record_with_limit("failed_requests", int(process.returncode != 0), None if may_fail else 0)
    ctx.wait_until_served(*([] if process.returncode else [ctx.standby]))
    _wait_for_recovery(ctx)


def _lose_power(ctx: UpgradeContext) -> None:
    ctx.may_lose_writes = True
    ctx.power_off_active_node()
    # If the standby node lacks AWS, its first report must not race with its detection of the loss.
    ctx.wait(
        lambda: (view := ctx.cluster.view(ctx.standby)) and ctx.active not in view.online,
        f"{ctx.standby} detects the loss",
    )
    ctx.restore_aws()
    ctx.wait_until_served(ctx.standby, seconds=_RECOVERY_SECONDS)
    _wait_for_recovery(ctx)


def _merge(ctx: UpgradeContext) -> None:
    steps.partition(ctx, ctx.standby)
    if ctx.fencing.is_enabled:
        ctx.wait(lambda: ctx.fencing.fenced, "a node is fenced")
        ctx.cluster.heal()
    else:
        steps.wait_until_ip_starts_end(ctx, 1)
        # A merge before the failed instance has stopped would be a different fault.
        ctx.wait_for_log(f"Result of stop operation for {RESOURCE} on {ctx.standby}")
        steps.merge(ctx)
    _wait_for_recovery(ctx)


def _merge_after_takeover(ctx: UpgradeContext) -> None:
    ctx.wait_until_served(steps.isolate_active_node(ctx))
    steps.merge(ctx)
    # With version 0.3.0, the second transition after the merge stops the remaining instance. Any
    # change to the CIB starts that transition, so make a change at the same time in every run.
    time.sleep(_TRANSITION_SECONDS)
    ctx.pacemaker.run(f"attrd_updater --name lab-merged-at --update {time.time():.0f}")
    # With AWS, the isolated node's next monitor operation would fail, and race with the merge.
    # Version 0.3.0 then has anywhere from 0.3 to 7 s of downtime, which cannot serve as a baseline.
    time.sleep(_AWS_OUTAGE_SECONDS)
    ctx.restore_aws()
    _wait_for_recovery(ctx)
    # Both versions count this takeover as a false positive, and delay later failovers until the
    # isolated node's agent restarts. The next scenario must begin as its baseline did.
    ctx.restart_agent(ctx.active)


def _lose_target(ctx: UpgradeContext) -> None:
    ctx.may_lose_writes = True
    with ThreadPoolExecutor(1) as pool:
        pool.submit(
            ctx.run_cli, "switchover", CLUSTER_ID, "--to", ctx.standby, "--yes", "--no-wait"
        )
        ctx.wait_for_log(f"local execution of (stop|demote) operation for {ctx.service.resource} ")
        ctx.announce_fault(f"{ctx.standby} loses power")
        ctx.cluster.power_off(ctx.standby)
    ctx.wait(lambda: not ctx.service.is_active(ctx.active), "the service stops")
    ctx.wait_until_served(ctx.active, seconds=_RECOVERY_SECONDS)
    ctx.call_api("cancel")  # The target would otherwise resume the request after its boot.
    _wait_for_recovery(ctx)
    # With both versions, the expired constraints of a target that failed remain in the CIB.
    for constraint in ctx.pacemaker.list_location_constraints(REQUEST_CONSTRAINT_PREFIX):
        ctx.pacemaker.delete_location_constraint(constraint)


def _lose_power_after_merge(ctx: UpgradeContext) -> None:
    # Only the DC keeps the record of its own waiting start, which then becomes a failed instance.
    ctx.pacemaker.favor_in_elections(ctx.standby)
    steps.block_aws(ctx, ctx.standby)
    steps.partition(ctx, ctx.standby)
    steps.wait_for_ip_start(ctx)
    steps.merge(ctx)
    steps.wait_until_ip_starts_end(ctx, 1)
    time.sleep(_BAN_SECONDS)
    ctx.record(merge_bans=len(ctx.pacemaker.list_location_constraints(steps.BAN_PREFIX)))
    _lose_power(ctx)


def _wait_for_recovery(ctx: UpgradeContext) -> None:
    ctx.power_on_all()
    ctx.cluster.wait_online(seconds=ctx.timeout_seconds)
    steps.expect_single_instance(ctx, ctx.elapsed_seconds + _RECOVERY_SECONDS)
    ctx.wait(lambda: not steps.has_ban(ctx), "the agents have removed their bans")


class Fault(NamedTuple):
    """A move or a fault.

    Attributes:
        name: The second part of the scenario's name.
        title: A one-line description.
        run: Injects the fault, and waits for the recovery.
        active: The active node at the start. It is fixed, because Pacemaker prefers n1 in a tie.
        variants: The variants that support the fault. Empty means all of them.
        states: The states in which the fault is injected. Empty means all of them.
        tolerance_seconds: How much longer than the baseline's downtime the downtime may be.
    """

    name: str
    title: str
    run: Callable[[UpgradeContext], None]
    active: str
    variants: Sequence[str] = ()
    states: Sequence[str] = ()
    tolerance_seconds: float = _TOLERANCE_SECONDS


_UNFENCED = ("web", "overlay")
FAULTS = [
    Fault("switchover", "Switchover", _switch_over, "n1"),
    # In this fault and the next, the only agent that could remove a new agent's ban loses power.
    Fault(
        "target-loss",
        "Power loss on the target of a switchover",
        _lose_target,
        "n2",
        states=("baseline", "n1-upgraded"),
    ),
    Fault(
        "merge-and-loss",
        "Merge with a node that lacks AWS, and then power loss on the active node",
        _lose_power_after_merge,
        "n2",
        _UNFENCED,
        states=("baseline", "n1-downgraded"),
        tolerance_seconds=_AWS_RECOVERY_TOLERANCE_SECONDS,
    ),
    Fault("failover", "Power loss on the active node", _lose_power, "n2"),
    Fault("merge", "Partition and merge", _merge, "n1"),
    Fault(
        "takeover",
        "Merge after a takeover from an isolated node",
        _merge_after_takeover,
        "n1",
        _UNFENCED,
        tolerance_seconds=_AWS_RECOVERY_TOLERANCE_SECONDS,
    ),
]
