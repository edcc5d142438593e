"""Planned moves and faults on production clusters, evaluated from a client's record.

`tools.lab.production.context` defines the measurements, and the checks that all scenarios share.
`tools.lab.production.alert_invariants` compares the status and the alerts with the same record.
A control has no failover requests, so its switchover is the administrator's move.
"""

from __future__ import annotations

import contextlib
import re
import statistics
import subprocess
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

from tools.lab.deployment import CLUSTER_ID
from tools.lab.production import alert_advice
from tools.lab.production.alert_recorder import check_alerts
from tools.lab.production.context import ProductionContext
from tools.lab.production.moves import (
    activate,
    expect_refused_promotion,
    expect_replica_check,
    finish_demotion,
    move_manually,
    move_to_stalled_replica_without_aws,
    stall_replica,
    wait_for_demotion,
)
from tools.lab.production.postgres import Postgres
from tools.lab.production.variants import VARIANTS, VARIANTS_WITH_ARBITER, start_cluster
from tools.lab.scenarios import production_alerts
from tools.lab.scenarios.results import Result
from tools.lab.scenarios.runner import Options, Scenario, Suite
from tools.lab.solutions import RESOURCE

_VARIANTS_WITH_DATABASE = ["postgres", "postgres-control"]

# The outage outlasts the longest monitor interval of any IP resource, which is 60 s.
_AWS_OUTAGE_SECONDS = 70.0
# A partition lasts this long after the cluster has reacted to it.
_PARTITION_SECONDS, _SHORT_PARTITION_SECONDS = 20.0, 5.0
# This covers two monitor operations of the IP's resource.
_OBSERVATION_SECONDS = 20.0

_NO_GAP = "the client is served without a gap"
_NO_GAP_AFTER_MERGE = "the client is served without a gap after the partitions merge"


# Planned moves


def _request_move(ctx: ProductionContext, *command: str) -> subprocess.CompletedProcess[str]:
    return ctx.run_cli(*command, CLUSTER_ID, "--to", ctx.standby, "--yes")


def _expect_successful_request(
    ctx: ProductionContext, process: subprocess.CompletedProcess[str]
) -> None:
    ctx.expect(process.returncode == 0, "the CLI exits with code 0")
    ctx.expect(
        ctx.service.is_active(ctx.standby) and ctx.world.holder() == ctx.standby,
        "the target has the service and the IP when the CLI exits",
    )
    _expect_one_move(ctx)


def _expect_one_move(ctx: ProductionContext) -> None:
    ctx.wait_until_served(ctx.standby)
    ctx.wait_for_constraint_removal()
    ctx.wait_until_idle()
    ctx.expect(ctx.list_service_nodes() == [ctx.standby], "the service stays on the target")
    ctx.expect_unless_control(ctx.count_restarts() == 1, "the service starts once")
    ctx.expect(not ctx.fencing.fenced, "no node is fenced")
    if isinstance(ctx.service, Postgres):
        expect_replica_check(ctx)


def _move(ctx: ProductionContext) -> None:
    with move_manually(ctx):
        ctx.wait_until_served(ctx.standby)
    _expect_one_move(ctx)


def _switch_over(ctx: ProductionContext) -> None:
    if ctx.is_control:
        _move(ctx)
    else:
        _expect_successful_request(ctx, _request_move(ctx, "switchover"))


def _force_failover(ctx: ProductionContext) -> None:
    ctx.announce_fault(f"The service is banned from {ctx.standby}")
    role = "--promoted" if ctx.service.is_promotable else ""
    ctx.pacemaker.run(f"crm_resource --ban -r {ctx.service.top_resource} -N {ctx.standby} {role}")
    _expect_successful_request(ctx, _request_move(ctx, "failover", "--force"))


# Planned moves to a stalled replica


def _switch_over_to_stalled_replica(ctx: ProductionContext) -> None:
    stall_replica(ctx)
    if ctx.is_control:
        with move_manually(ctx):
            wait_for_demotion(ctx)
            finish_demotion(ctx)
            expect_refused_promotion(ctx)
        return
    with ThreadPoolExecutor(1) as pool:
        cli = pool.submit(_request_move, ctx, "switchover")
        wait_for_demotion(ctx)
        finish_demotion(ctx)
        process = cli.result()
    ctx.expect(process.returncode == 1, "the CLI reports that the request did not complete")
    names_resource = re.search(
        rf"\b{ctx.service.resource}\b.*fail", process.stdout + process.stderr
    )
    ctx.expect(names_resource, "the CLI names the resource that failed")
    expect_refused_promotion(ctx)


def _cancel_switchover_to_stalled_replica(ctx: ProductionContext) -> None:
    stall_replica(ctx)
    _request_move(ctx, "switchover", "--no-wait")
    wait_for_demotion(ctx)
    ctx.expect(ctx.call_api("cancel").get("outcome") == "canceled", "the request is canceled")
    ctx.log("The operator has canceled the request")
    finish_demotion(ctx)
    expect_refused_promotion(ctx)


# Faults


def _rejoin(ctx: ProductionContext) -> None:
    """End a partition, boot the nodes that are off, and observe the complete cluster."""
    ctx.log("The nodes rejoin")
    ctx.cluster.heal()
    ctx.power_on_all()
    ctx.cluster.wait_online(seconds=ctx.timeout_seconds)
    time.sleep(_OBSERVATION_SECONDS)


def _expect_takeover(ctx: ProductionContext) -> None:
    ctx.may_lose_writes = True
    ctx.wait_until_served(ctx.standby)
    if ctx.fencing.is_enabled:
        ctx.expect(ctx.fencing.fenced == [ctx.active], "the old active node is fenced first")


def _power_off_active_node(ctx: ProductionContext) -> None:
    ctx.power_off_active_node()
    _expect_takeover(ctx)
    recovered_at = time.monotonic()
    _rejoin(ctx)
    ctx.expect_unless_control(not ctx.measure_gaps(recovered_at), "the reboot causes no gap")


def _crash_service(ctx: ProductionContext) -> None:
    ctx.may_lose_writes = True
    ctx.announce_fault(f"{ctx.service.resource} crashes on {ctx.active}")
    ctx.service.crash(ctx.active)
    ctx.wait(ctx.count_restarts, "Pacemaker recovers the service")
    ctx.wait_until_idle()
    ctx.expect(ctx.measure_gaps(), "the client notices the crash")
    ctx.expect_unless_control(ctx.count_restarts() == 1, "the service starts once")


def _partition(ctx: ProductionContext) -> None:
    """Partition the cluster, and wait until a node is fenced or tries to take the IP."""
    ctx.may_lose_writes = True
    ctx.announce_fault("The network between the nodes fails")
    ctx.cluster.partition(ctx.standby)
    if ctx.fencing.is_enabled:
        ctx.wait(lambda: ctx.fencing.fenced, "a node is fenced")
    else:
        ctx.wait_for_log(f"local execution of start operation for {RESOURCE} on {ctx.standby}")


def _partition_and_merge(ctx: ProductionContext) -> None:
    _partition(ctx)
    time.sleep(_PARTITION_SECONDS)
    ctx.expect_unless_control(not ctx.measure_gaps(), _NO_GAP)
    merged_at = time.monotonic()
    _rejoin(ctx)
    ctx.expect_unless_control(not ctx.measure_gaps(merged_at), _NO_GAP_AFTER_MERGE)


def _partition_and_merge_without_dynamodb(ctx: ProductionContext) -> None:
    ctx.announce_fault("DynamoDB fails")
    outage = ctx.aws.faults.set("error", service="dynamodb")
    _partition(ctx)
    time.sleep(_SHORT_PARTITION_SECONDS)
    ctx.expect_unless_control(not ctx.measure_gaps(), _NO_GAP)
    merged_at = time.monotonic()
    _rejoin(ctx)
    ctx.expect_unless_control(not ctx.measure_gaps(merged_at), _NO_GAP_AFTER_MERGE)
    ctx.log("DynamoDB recovers")
    outage.clear()


def _isolate_active_node(ctx: ProductionContext) -> None:
    ctx.announce_fault(f"{ctx.active} loses its peer and AWS, but not its clients")
    ctx.cluster.block_aws(ctx.active, "blackhole")
    ctx.cluster.partition(ctx.active)
    _expect_takeover(ctx)
    merged_at = time.monotonic()
    _rejoin(ctx)
    gaps = ctx.measure_gaps(merged_at)
    if ctx.world.overlays:
        ctx.wait_until_idle()
        stops = ctx.pacemaker.search_logs(
            f"Result of stop operation for {ctx.service.resource} on {ctx.standby}"
        )
        ctx.expect_unless_control(
            max(len(stops), len(gaps)) <= 1 and ctx.service.is_active(ctx.standby),
            "the service runs on the node that has the IP, after at most one restart",
        )
    else:
        ctx.expect_unless_control(not gaps, _NO_GAP_AFTER_MERGE)
    ctx.log(f"{ctx.active} reaches AWS again")
    ctx.restore_aws()


def _block_aws(ctx: ProductionContext) -> None:
    ctx.announce_fault("All nodes lose access to AWS")
    ctx.may_lose_writes = ctx.is_control
    ctx.block_aws("refuse")
    time.sleep(_AWS_OUTAGE_SECONDS)
    ctx.log("The nodes reach AWS again")
    ctx.restore_aws()
    _expect_no_reaction(ctx)


def _restart_agents(ctx: ProductionContext) -> None:
    ctx.announce_fault("The agents crash")
    for node in ctx.cluster.nodes:
        ctx.kill_agent(node)
    time.sleep(_OBSERVATION_SECONDS)
    ctx.log("The agents start")
    for node in ctx.cluster.nodes:
        ctx.start_agent(node)
    _expect_no_reaction(ctx)


def _expect_no_reaction(ctx: ProductionContext) -> None:
    time.sleep(_OBSERVATION_SECONDS)
    ctx.expect_unless_control(not ctx.measure_gaps(), _NO_GAP)
    ctx.expect_unless_control(not ctx.count_restarts(), "the service does not restart")
    ctx.expect_unless_control(not ctx.fencing.fenced, "no node is fenced")


# The suite


def _compare_write_gaps(results: Sequence[Result]) -> None:
    """Fail the last PostgreSQL switchover if the median gap is longer than the control's."""
    measured = [r for r in results if r.scenario == "switchover" and "downtime_seconds" in r.values]
    runs, control_runs = (
        [r for r in measured if r.variant == name] for name in _VARIANTS_WITH_DATABASE
    )
    if not runs or not control_runs:
        return
    gap, control_gap = (
        statistics.median(result.values["downtime_seconds"] for result in each)
        for each in (runs, control_runs)
    )
    if gap > control_gap:
        runs[-1].overruns.append(
            f"the median write gap is {gap:g} s, but the control's is {control_gap:g} s"
        )


def _start_cluster(
    name: str, options: Options
) -> contextlib.AbstractContextManager[ProductionContext]:
    """Start a variant's cluster. The option `--token-ms` can only raise its token timeout."""
    variant = VARIANTS[name]
    return start_cluster(replace(variant, token_ms=max(variant.token_ms, options.token_ms)))


def _add_alert_checks(scenario: Scenario[ProductionContext]) -> Scenario[ProductionContext]:
    def run(ctx: ProductionContext) -> None:
        with contextlib.nullcontext() if ctx.is_control else check_alerts(ctx):
            scenario.run(ctx)

    return replace(scenario, run=run)


_SCENARIOS: list[Scenario[ProductionContext]] = [
    Scenario("switchover", "Switchover", _switch_over),
    Scenario("manual-move", "Move with crm_resource", _move),
    Scenario(
        "forced-failover",
        "Forced failover to a banned node",
        _force_failover,
        variants=VARIANTS_WITH_ARBITER,
    ),
    Scenario(
        "stalled-switchover",
        "Switchover to a stalled replica",
        _switch_over_to_stalled_replica,
        variants=_VARIANTS_WITH_DATABASE,
    ),
    Scenario(
        "stalled-cancel",
        "Canceled switchover to a stalled replica",
        _cancel_switchover_to_stalled_replica,
        variants=["postgres"],
    ),
    Scenario(
        "stalled-manual-move",
        "Move with crm_resource to a stalled replica while the primary loses AWS",
        move_to_stalled_replica_without_aws,
        variants=_VARIANTS_WITH_DATABASE,
    ),
    Scenario("power-loss", "Power loss on the active node", _power_off_active_node),
    Scenario(
        "fencing-working",
        "Following the alerts while fencing is working",
        alert_advice.follow_alerts_with_working_fencing,
        variants=["postgres"],
    ),
    Scenario(
        "fencing-slow",
        "Following the alerts while fencing is slow",
        alert_advice.follow_alerts_with_slow_fencing,
        variants=["postgres"],
    ),
    Scenario(
        "fencing-denied",
        "Following the alerts while fencing is denied",
        alert_advice.follow_alerts_with_denied_fencing,
        variants=["postgres"],
    ),
    Scenario("service-crash", "Crash of the service", _crash_service),
    Scenario(
        "agent-restart",
        "Restart of all agents",
        _restart_agents,
        variants=VARIANTS_WITH_ARBITER,
    ),
    Scenario("partition", "Partition and merge", _partition_and_merge),
    Scenario(
        "isolation",
        "Isolation of the active node, which rejoins before it reaches AWS",
        _isolate_active_node,
        # Pacemaker prefers n1 if a resource is active on multiple nodes.
        prepare=lambda ctx: activate(ctx, "n1"),
    ),
    Scenario("aws-outage", "Outage of the AWS APIs", _block_aws),
    Scenario(
        "partition-in-outage",
        "Partition and merge during a DynamoDB outage",
        _partition_and_merge_without_dynamodb,
        variants=["postgres"],  # The merge suite covers the clusters without fencing.
    ),
]

SUITE = Suite(
    variants=list(VARIANTS),
    start_cluster=_start_cluster,
    compare=_compare_write_gaps,
    scenarios=[*map(_add_alert_checks, _SCENARIOS), *production_alerts.SCENARIOS],
)
