"""The quorum device on one real cluster: its main scenarios, manual recovery and fencing.

The tests ignore the scenarios' time limits, which a busy machine can exceed.
`python -m tools.lab run quorum-device` checks those too.
"""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tools.lab.quorum_device import CLONE, DB, SERVICE_LOG, set_quorum_policy
from tools.lab.scenarios import recall
from tools.lab.scenarios.quorum import SUITE, QuorumContext
from tools.lab.scenarios.runner import Options

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(400)]

FENCE_LOG, FENCE_DONE = SERVICE_LOG.with_name("fence.log"), SERVICE_LOG.with_name("fence.done")
FAKE_FENCE_AGENT = f"""#!/bin/sh
case $(cat) in
*action=metadata*) echo '<resource-agent name="fake"><parameters/><actions/></resource-agent>' ;;
*action=reboot* | *action=off*)
    hostname >> {FENCE_LOG}
    until [ -e {FENCE_DONE} ]; do sleep 0.1; done ;;
esac
"""
"""Logs the node that runs it, and succeeds once the test has powered off the other node."""


@pytest.fixture(scope="module")
def ctx() -> Iterator[QuorumContext]:
    with SUITE.start_cluster("freeze", Options()) as context:
        yield context


def use_policy(ctx: QuorumContext, policy: str) -> None:
    """Restore the steady state and set `no-quorum-policy`. The `sync_timeout` stays at 3 s."""
    ctx.prepare()
    if ctx.policy != policy:
        set_quorum_policy(ctx.cluster, policy)
        ctx.policy = policy


@pytest.mark.parametrize(
    ("policy", "scenario"),
    [
        ("freeze", "offline-partition"),
        ("freeze", "offline-power-loss"),
    ],
)
def test_scenario_meets_its_expectations(ctx: QuorumContext, policy: str, scenario: str) -> None:
    use_policy(ctx, policy)
    assert SUITE.run_scenario(ctx, scenario).failures == []


@pytest.mark.parametrize(("policy", "scenario"), [("freeze", "ban"), ("stop", "force")])
def test_recall_moves_the_services_without_overlap(
    ctx: QuorumContext, policy: str, scenario: str
) -> None:
    """Each of these scenarios also makes all checks of the `partition` scenario."""
    use_policy(ctx, policy)
    assert recall.SUITE.run_scenario(ctx, scenario).failures == []


def test_operator_can_start_services_on_a_refused_node_without_aws(ctx: QuorumContext) -> None:
    use_policy(ctx, "freeze")
    ctx.start_phase("manual recovery")
    ctx.cluster.partition(ctx.standby)
    ctx.wait_for_winner(ctx.active)
    ctx.block_aws("blackhole")
    ctx.cluster.power_off(ctx.active)
    ctx.cluster.pcs(ctx.standby, "property", "set", "no-quorum-policy=ignore")
    ctx.wait(lambda: ctx.running_on(DB) == {ctx.standby}, "the database starts")
    ctx.cluster.pcs(ctx.standby, "property", "set", "no-quorum-policy=freeze")


# This test must be the last one, because it leaves fencing enabled.
def test_only_the_node_with_the_vote_fences(ctx: QuorumContext) -> None:
    cluster = ctx.cluster
    use_policy(ctx, "stop")
    cluster.install("/usr/sbin/fence_fake", FAKE_FENCE_AGENT, 0o755)
    cluster.pcs("n1", "stonith", "create", "fake", "fence_fake", "pcmk_host_list=n1,n2", "--force")
    cluster.pcs("n1", "property", "set", "stonith-enabled=true")
    ctx.wait(lambda: cluster.started_on("fake"), "the fence device starts")

    ctx.start_phase("fencing")
    cluster.partition(ctx.standby)
    ctx.wait(FENCE_LOG.exists, "a node starts fencing")
    # Once the losing node stops its clone, its scheduler has run and would also have fenced.
    ctx.wait(lambda: ctx.standby not in ctx.running_on(CLONE), "the losing node stops its clone")
    cluster.power_off(ctx.standby)
    FENCE_DONE.touch()
    ctx.wait_for_winner(ctx.active)
    assert set(FENCE_LOG.read_text().split()) == {ctx.active}
    assert ctx.count_stops(ctx.active, [DB]) == 0
