"""A move that EC2 did not finish resumes only if it cannot take the IP from a serving node.

In each scenario, EC2 fails during a failover and recovers after the cluster has changed again.
The last three scenarios fail if the arbiter simply never resumes a move to a stopped node.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from tests.simulation import truth
from tests.simulation.node import Node
from tests.simulation.overlay import Overlay
from tests.simulation.product import Address, Phase, RuleContext
from tests.simulation.stage import Stage
from tests.simulation.test_standing_by import seed
from tests.simulation.world import SimulatedCluster
from tests.support.agent.records import with_fields

__all__ = ["seed"]

WEB = "web"
"""The resource that another resource agent runs, so that its start does not wait for the IP."""


def web_cluster(seed: int, nodes: int = 2, **more: object) -> Stage:
    """Return a cluster whose `active` node is the one that runs the web resource."""
    stage = Stage(seed, nodes, addresses=2, plain=True, **more)  # type: ignore[arg-type]
    stage.active, *stage.others = sorted(stage.cluster.nodes, key=lambda n: not truth.runs(n, WEB))
    return stage


def migrating_cluster(seed: int, nodes: int = 2, *, overlay: bool = False) -> Stage:
    """Return a cluster in which `awseip` or `aws-vpc-move-ip` still moves the IP on each start."""
    stages: list[Stage] = []

    def install_other_agent(cluster: SimulatedCluster, node: Node) -> None:
        view, run_action = node.pacemaker_view, node._run_plain  # noqa: SLF001

        def run_and_move(resource: str, action: str, done: Callable[[int], None]) -> None:
            def finish(exit_code: int) -> None:
                if action == "start" and stages:
                    stages[0].world.meddle(cluster, node, takes_off=False, resource=WEB)
                done(exit_code)

            run_action(resource, action, finish)

        node.pacemaker_view = lambda: with_fields(
            view(), resources__externally_managed=(WEB,) if view().resources.roles else ()
        )
        node._run_plain = run_and_move  # type: ignore[method-assign] # noqa: SLF001

    def prepare(cluster: SimulatedCluster) -> None:
        for node in cluster.nodes:
            install_other_agent(cluster, node)

    routes = Overlay((1,), 2, True) if overlay else None
    stages.append(web_cluster(seed, nodes, overlay=routes, prepare=prepare))
    return stages[0]


def address(stage: Stage, resource: str = "eip") -> Address:
    return truth.address_of(stage.world.watch, stage.cluster.cluster_id, resource)


def move_web_to(stage: Stage, target: Node) -> None:
    """Move the resource as `pcs resource move` does, and let the arbiter try to follow."""
    pacemaker = stage.cluster.pacemaker
    bans = [(WEB, node.name) for node in stage.cluster.nodes if node is not target]
    pacemaker.configuration.bans.update(bans)
    pacemaker.configured()
    stage.until(lambda: truth.runs(target, WEB))
    for ban in bans:
        del pacemaker.configuration.bans[ban]
    pacemaker.configured()
    stage.unserved(15)


def seconds_misplaced(stage: Stage, seconds: int) -> float:
    """Let time pass, and return for how long the IP was not on the node that ran the resource."""
    total = 0.0
    for _ in range(2 * seconds):
        stage.unserved(0.5)
        total += 0.5 * truth.is_misplaced(stage.world.watch, stage.cluster, WEB)
    return total


def get_severity(stage: Stage) -> str:
    responses: list[Any] = []
    request = {"action": "status", "cluster": stage.cluster.cluster_id}
    stage.world.region.operate(request, "status", lambda response, _: responses.append(response))
    stage.until(lambda: responses)
    return str(responses[0]["severity"])


def stop_agent(node: Node) -> None:
    assert node.agent is not None
    node.agent.kill()


def fail_over_and_back_without_ec2(stage: Stage) -> None:
    stop_agent(stage.active)
    stage.world.weather.begin("ec2_error", 1.0)
    move_web_to(stage, stage.others[0])
    move_web_to(stage, stage.active)
    assert address(stage, WEB).phase is Phase.MOVING
    stage.world.weather.clear()


@pytest.mark.parametrize("overlay", [False, True])
def test_ip_stays_when_the_service_returned_to_a_node_without_an_agent(
    seed: int, overlay: bool
) -> None:
    stage = migrating_cluster(seed, overlay=overlay)
    fail_over_and_back_without_ec2(stage)
    assert seconds_misplaced(stage, 130) == 0


def test_invariant_rejects_a_move_that_does_not_wait(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(RuleContext, "move_blocked_by", None)
    stage = migrating_cluster(1)
    fail_over_and_back_without_ec2(stage)
    with pytest.raises(AssertionError, match="no_move_from_serving_to_stopped"):
        stage.unserved(30)


def test_ip_stays_when_another_agent_moved_it_to_a_third_node_without_an_agent(seed: int) -> None:
    stage = migrating_cluster(seed, nodes=3, overlay=True)
    second, third = stage.others
    stop_agent(third)
    stage.world.weather.begin("ec2_error", 1.0)
    move_web_to(stage, second)
    move_web_to(stage, third)
    stage.world.weather.clear()
    for _ in range(18):
        assert seconds_misplaced(stage, 7) == 0
        assert get_severity(stage) == "warning"


@pytest.mark.parametrize("fault", ["Corosync dies", "instance stops"])
def test_ip_stays_when_the_stopped_target_fails(seed: int, fault: str) -> None:
    stage = web_cluster(seed)
    (target,) = stage.others
    fail_over_and_back_without_ec2(stage)
    if fault == "Corosync dies":
        stage.cluster.pacemaker.lose(target.peer, "dead")
    else:
        target.cut_power()
        stage.world.tell_instance_state(target, "stopped")
    assert seconds_misplaced(stage, 130) == 0


def test_waiting_move_resumes_when_its_target_starts_the_service(seed: int) -> None:
    stage = web_cluster(seed)
    fail_over_and_back_without_ec2(stage)
    assert seconds_misplaced(stage, 30) == 0
    move_web_to(stage, stage.others[0])
    assert seconds_misplaced(stage, 10) == 0
    assert address(stage, WEB).phase is Phase.SETTLED


def test_target_of_a_waiting_move_reports_at_the_steady_state_interval() -> None:
    stage = web_cluster(1)
    fail_over_and_back_without_ec2(stage)
    stage.unserved(30)
    assert address(stage, WEB).phase is Phase.MOVING
    report = stage.world.watch.heard[stage.others[0].instance_id].report
    assert report.next_report_within_ms == 10_000


def test_ip_stays_when_the_service_returned_to_a_node_that_cannot_reach_aws(seed: int) -> None:
    """The last report of the first node says "stopped", but it is older than the target's."""
    stage = Stage(seed)
    stage.world.weather.begin("ec2_error", 1.0)
    stage.standby()
    stage.until_granted()
    stage.mute()
    stage.unserved(10)
    stage.cluster.pacemaker.configuration.standby[stage.others[0].name] += 1
    stage.standby(-1)
    for _ in range(3):
        stage.until(lambda: stage.serves(stage.active))
    stage.unserved(10)
    stage.world.weather.clear()
    assert stage.unserved(120) == 0


def test_move_finishes_when_the_service_is_disabled_on_all_nodes(seed: int) -> None:
    stage = Stage(seed)
    stage.world.weather.begin("ec2_error", 1.0)
    stage.standby()
    stage.until_granted()
    stage.unserved(3)
    stage.cluster.pacemaker.disable("eip")
    stage.unserved(70)
    stage.world.weather.clear()
    stage.unserved(20)
    assert address(stage).phase is Phase.SETTLED
    stage.cluster.pacemaker.enable("eip")
    assert stage.unserved(30) <= 2


def test_move_finishes_when_the_target_loses_corosync_and_keeps_the_service(seed: int) -> None:
    stage = web_cluster(seed)
    (target,) = stage.others
    stage.world.weather.begin("ec2_error", 1.0)
    stage.active.cut_power()
    for _ in range(3):
        stage.until(lambda: address(stage, WEB).holder == target.instance_id)
    stage.cluster.pacemaker.lose(target.peer, "dead")
    stage.unserved(45)
    stage.world.weather.clear()
    assert seconds_misplaced(stage, 120) <= 15
    assert address(stage, WEB).phase is Phase.SETTLED


@pytest.mark.parametrize("first_node_dies", [False, True])
def test_move_finishes_when_the_target_starts_the_service_without_reporting_it(
    seed: int, first_node_dies: bool
) -> None:
    stage = web_cluster(seed)
    stage.world.weather.begin("ec2_error", 1.0)
    stage.standby()
    stage.unserved(20)
    stage.cluster.pacemaker.disable(WEB)
    stage.unserved(70)
    stop_agent(stage.others[0])
    stage.cluster.pacemaker.enable(WEB)
    stage.unserved(15)
    if first_node_dies:
        stage.active.cut_power()
        stage.unserved(40)
    stage.world.weather.clear()
    # Without any report, only the per-minute check resumes the move.
    assert seconds_misplaced(stage, 120) <= (70 if first_node_dies else 20)
    assert address(stage, WEB).phase is Phase.SETTLED
