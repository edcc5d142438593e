"""The failover suite on a real cluster. The expectations are in `tools.lab.scenarios.failover`."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator

import pytest

from tools.lab.cluster.real import RealCluster
from tools.lab.environment import RESOURCE_AGENT_PATH, real_deployment
from tools.lab.scenarios.failover import SUITE, FailoverContext
from tools.lab.scenarios.results import Result
from tools.lab.timeline import Verbosity

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(240)]


@pytest.fixture(scope="module")
def ctx() -> Iterator[FailoverContext]:
    with real_deployment() as deployment:
        # These tests do not compare times, so they need not wait for the links to settle.
        context = FailoverContext(dataclasses.replace(deployment, link_settle_seconds=0.0))
        context.timeline.verbosity = Verbosity.VERBOSE
        yield context


def test_power_loss_moves_the_ip_once_after_the_claim(ctx: FailoverContext) -> None:
    result = SUITE.run_scenario(ctx, "power-loss")
    assert result.ok, "\n".join(result.failures)
    assert (result.values["moves"], result.values["rule"]) == (1, "R070")
    stages = ("suspicion_seconds", "claim_seconds", "address_seconds")
    times = [result.values[stage] for stage in stages]
    assert times == sorted(times)


@pytest.mark.parametrize(
    ("scenario", "moves"),
    [
        ("planned-stop", 1),
        ("steady-state", 0),
        ("split-brain", 0),
        ("short-partition", 0),
        ("aws-outage", 0),
        ("offline-power-loss", 1),
        ("corosync-crash", 1),
        ("forced-failover", 1),
    ],
)
def test_scenario_meets_its_expectations(ctx: FailoverContext, scenario: str, moves: int) -> None:
    result = SUITE.run_scenario(ctx, scenario)
    assert result.ok, "\n".join(result.failures)
    assert result.values["moves"] == moves


def test_refused_node_takes_over_after_a_stop_but_not_after_a_restart(ctx: FailoverContext) -> None:
    cluster = ctx.cluster
    assert isinstance(cluster, RealCluster)
    active, standby = ctx.prepare()
    ctx.result = Result("restart and stop during a partition")
    ctx.announce_fault("The network between the nodes fails")
    cluster.partition(standby)
    ctx.wait(lambda: ctx.has_failed_start(standby), "the standby node's start is refused", 70)

    # Call the resource agent directly. On a busy machine, Pacemaker pauses between the two actions.
    restart = f"{RESOURCE_AGENT_PATH} stop && {RESOURCE_AGENT_PATH} start"
    cluster.run(active, ["sh", "-c", restart], env={"OCF_RESOURCE_INSTANCE": "eip"})
    assert ctx.deployment.running_on() == [active]
    assert ctx.aws.journal.moves(since=ctx.started_at) == []

    cluster.stop(active)
    # Measure from the end of the stop, because its duration depends on the machine's load.
    stopped_seconds = ctx.elapsed_seconds
    ctx.expect_takeover()
    assert ctx.elapsed_seconds - stopped_seconds < 10

    cluster.heal()
    cluster.start(active)
    ctx.expect_recovery(standby)
    assert ctx.result.failures == []
