"""A move that EC2 did not finish resumes only if it cannot take the IP from a serving node.

In each scenario, EC2 fails during a failover and recovers after the cluster has changed again.
The last three scenarios fail if the arbiter simply never resumes a move to a stopped node.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from tests.simulation.invariants import queries
from tests.simulation.model.node import Node
from tests.simulation.product import Address, Phase, RuleContext
from tests.simulation.scripted_run import ScriptedRun
from tests.simulation.setups import Overlay
from tests.simulation.world import SimulatedCluster
from tests.support.agent.records import with_fields

pytestmark = pytest.mark.nightly

WEB = "web"
"""The resource that another resource agent runs, so that its start does not wait for the IP."""


def make_web_cluster(seed: int, nodes: int = 2, **options: object) -> ScriptedRun:
    """Return a cluster whose `active` node is the one that runs the web resource."""
    sim = ScriptedRun(seed, nodes, addresses=2, third_party=True, **options)  # type: ignore[arg-type]
    sim.active, *sim.others = sorted(
        sim.cluster.nodes, key=lambda n: not queries.is_running(n, WEB)
    )
    return sim


def make_migrating_cluster(seed: int, nodes: int = 2, *, overlay: bool = False) -> ScriptedRun:
    """Return a cluster in which `awseip` or `aws-vpc-move-ip` still moves the IP on each start."""
    started_runs: list[ScriptedRun] = []

    def install_other_agent(cluster: SimulatedCluster, node: Node) -> None:
        view, run_action = node.pacemaker_view, node._run_third_party  # noqa: SLF001

        def run_and_move(resource: str, action: str, done: Callable[[int], None]) -> None:
            def finish(exit_code: int) -> None:
                if action == "start" and started_runs:
                    started_runs[0].world.move_ip_manually(
                        cluster, node, disassociate=False, resource=WEB
                    )
                done(exit_code)

            run_action(resource, action, finish)

        node.pacemaker_view = lambda: with_fields(
            view(), resources__externally_managed=(WEB,) if view().resources.roles else ()
        )
        node._run_third_party = run_and_move  # type: ignore[method-assign] # noqa: SLF001

    def prepare(cluster: SimulatedCluster) -> None:
        for node in cluster.nodes:
            install_other_agent(cluster, node)

    routes = Overlay((1,), 2, True) if overlay else None
    started_runs.append(make_web_cluster(seed, nodes, overlay=routes, prepare=prepare))
    return started_runs[0]


def get_address(sim: ScriptedRun, resource: str = "eip") -> Address:
    return queries.get_address(sim.world.observer, sim.cluster.cluster_id, resource)


def move_web_to(sim: ScriptedRun, target: Node, wait_seconds: float = 15) -> None:
    """Move the resource as `pcs resource move` does, and let the arbiter try to follow."""
    pacemaker = sim.cluster.pacemaker
    bans = [(WEB, node.name) for node in sim.cluster.nodes if node is not target]
    pacemaker.configuration.bans.update(bans)
    pacemaker.on_configuration_changed()
    sim.advance_until(lambda: queries.is_running(target, WEB))
    for ban in bans:
        del pacemaker.configuration.bans[ban]
    pacemaker.on_configuration_changed()
    sim.advance(wait_seconds)


def measure_misplaced_seconds(sim: ScriptedRun, seconds: int) -> float:
    """Let time pass, and return for how long the IP was not on the node that ran the resource."""
    total = 0.0
    for _ in range(2 * seconds):
        sim.advance(0.5)
        total += 0.5 * queries.is_misplaced(sim.world.observer, sim.cluster, WEB)
    return total


def get_severity(sim: ScriptedRun) -> str:
    responses: list[Any] = []
    request = {"action": "status", "cluster": sim.cluster.cluster_id}
    sim.world.region.operate(request, "status", lambda response, _: responses.append(response))
    sim.advance_until(lambda: responses)
    return str(responses[0]["severity"])


def stop_agent(node: Node) -> None:
    assert node.agent is not None
    node.agent.kill()


def fail_over_and_back_without_ec2(sim: ScriptedRun, phase: Phase = Phase.MOVING) -> None:
    stop_agent(sim.active)
    sim.world.error_rates.begin("ec2_error", 1.0)
    move_web_to(sim, sim.others[0])
    move_web_to(sim, sim.active)
    assert get_address(sim, WEB).phase is phase
    sim.world.error_rates.clear()


@pytest.mark.variants(overlay=[False, True])
def test_ip_stays_when_the_service_returned_to_a_node_without_an_agent(
    seed: int, overlay: bool
) -> None:
    sim = make_migrating_cluster(seed, overlay=overlay)
    fail_over_and_back_without_ec2(sim, Phase.SETTLED)
    assert measure_misplaced_seconds(sim, 130) == 0


def test_move_waits_when_the_service_returned_to_a_node_without_an_agent(seed: int) -> None:
    sim = make_web_cluster(seed)
    fail_over_and_back_without_ec2(sim)
    assert measure_misplaced_seconds(sim, 130) == 0


def test_invariant_rejects_a_move_that_does_not_wait(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(RuleContext, "move_blocked_by", None)
    sim = make_web_cluster(1)
    fail_over_and_back_without_ec2(sim)
    with pytest.raises(AssertionError, match="no_move_from_serving_to_stopped"):
        sim.advance(30)


def test_ip_stays_when_another_agent_moved_it_to_a_third_node_without_an_agent(seed: int) -> None:
    sim = make_migrating_cluster(seed, nodes=3, overlay=True)
    second, third = sim.others
    stop_agent(third)
    sim.world.error_rates.begin("ec2_error", 1.0)
    move_web_to(sim, second)
    move_web_to(sim, third)
    sim.world.error_rates.clear()
    for _ in range(18):
        assert measure_misplaced_seconds(sim, 7) == 0
        assert get_severity(sim) == "warning"


@pytest.mark.variants(fault=["Corosync dies", "instance stops"])
def test_ip_stays_when_the_stopped_target_fails(seed: int, fault: str) -> None:
    sim = make_web_cluster(seed)
    (target,) = sim.others
    fail_over_and_back_without_ec2(sim)
    if fault == "Corosync dies":
        sim.cluster.pacemaker.lose_corosync(target.peer, "dead")
    else:
        target.cut_power()
        sim.world.publish_instance_state(target, "stopped")
    assert measure_misplaced_seconds(sim, 130) == 0


def test_waiting_move_resumes_when_its_target_starts_the_service(seed: int) -> None:
    sim = make_web_cluster(seed)
    fail_over_and_back_without_ec2(sim)
    assert measure_misplaced_seconds(sim, 30) == 0
    move_web_to(sim, sim.others[0])
    assert measure_misplaced_seconds(sim, 10) == 0
    assert get_address(sim, WEB).phase is Phase.SETTLED


def test_target_of_a_waiting_move_reports_at_the_steady_state_interval() -> None:
    sim = make_web_cluster(1)
    fail_over_and_back_without_ec2(sim)
    sim.advance(30)
    assert get_address(sim, WEB).phase is Phase.MOVING
    report = sim.world.observer.last_reports[sim.others[0].instance_id].report
    assert report.next_report_within_ms == 10_000


def test_ip_stays_when_the_service_returned_to_a_node_that_cannot_reach_aws(seed: int) -> None:
    """The first node last reported "stopped", but that report is older than the target's."""
    sim = ScriptedRun(seed)
    sim.world.error_rates.begin("ec2_error", 1.0)
    sim.set_standby_mode()
    sim.advance_until_granted()
    sim.disconnect_active()
    sim.advance(10)
    sim.cluster.pacemaker.configuration.standby[sim.others[0].name] += 1
    sim.set_standby_mode(-1)
    for _ in range(3):
        sim.advance_until(lambda: sim.is_serving(sim.active))
    sim.advance(10)
    sim.world.error_rates.clear()
    assert sim.advance(120) == 0


def test_move_finishes_when_the_service_is_disabled_on_all_nodes(seed: int) -> None:
    sim = ScriptedRun(seed)
    sim.world.error_rates.begin("ec2_error", 1.0)
    sim.set_standby_mode()
    sim.advance_until_granted()
    sim.advance(3)
    sim.cluster.pacemaker.disable("eip")
    sim.advance(70)
    sim.world.error_rates.clear()
    sim.advance(20)
    assert get_address(sim).phase is Phase.SETTLED
    sim.cluster.pacemaker.enable("eip")
    assert sim.advance(30) <= 2


def test_move_finishes_when_the_target_loses_corosync_and_keeps_the_service(seed: int) -> None:
    sim = make_web_cluster(seed)
    (target,) = sim.others
    sim.world.error_rates.begin("ec2_error", 1.0)
    sim.active.cut_power()
    for _ in range(3):
        sim.advance_until(lambda: get_address(sim, WEB).holder == target.instance_id)
    sim.cluster.pacemaker.lose_corosync(target.peer, "dead")
    sim.advance(45)
    sim.world.error_rates.clear()
    assert measure_misplaced_seconds(sim, 120) <= 15
    assert get_address(sim, WEB).phase is Phase.SETTLED


@pytest.mark.variants(first_node_dies=[True, False])
def test_move_finishes_when_the_target_starts_the_service_without_reporting_it(
    seed: int, first_node_dies: bool
) -> None:
    sim = make_web_cluster(seed)
    sim.world.error_rates.begin("ec2_error", 1.0)
    sim.set_standby_mode()
    sim.advance(20)
    sim.cluster.pacemaker.disable(WEB)
    sim.advance(70)
    stop_agent(sim.others[0])
    sim.cluster.pacemaker.enable(WEB)
    sim.advance(15)
    if first_node_dies:
        sim.active.cut_power()
        sim.advance(40)
    sim.world.error_rates.clear()
    # Without any report, only the reconciler resumes the move.
    assert measure_misplaced_seconds(sim, 120) <= (70 if first_node_dies else 20)
    assert get_address(sim, WEB).phase is Phase.SETTLED
