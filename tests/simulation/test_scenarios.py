"""Scenarios with an expected result. Each must also pass all checks of the simulation."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.simulation.checks import Check
from tests.simulation.episodes import run, run_episode, run_scenario
from tests.simulation.faults import Fault
from tests.simulation.model.pacemaker import Options
from tests.simulation.plans import OUTAGE_SECONDS, Plan, make_plan
from tests.simulation.world import open_world
from tools.lab.limits import Limit

GROUP = Plan(options=Options(("eip", "vip", "web")), ips={"eip": "elastic", "vip": "overlay"})


@pytest.mark.slow
def test_all_ips_of_a_group_follow_a_switchover() -> None:
    outcome = run_scenario(GROUP, Fault("switchover", seconds=20, node=1))
    assert (outcome.serving_at_end, outcome.grants) == ("n2", {"failover-request": 2})


@pytest.mark.slow
def test_forced_failover_moves_the_ip_in_a_split_brain_and_the_merge_keeps_it_there() -> None:
    outcome = run_scenario(Plan(), Fault("partition", 0, 30), Fault("failover", 10, 15, 1, 1.0))
    assert (outcome.serving_at_end, outcome.moves, outcome.downtime_seconds) == ("n2", 1, 0)


@pytest.mark.slow
def test_forced_failover_to_a_slow_node_in_a_split_brain_moves_the_ip_once() -> None:
    """The request favors n2, while only n1 runs the whole service for 40 s."""
    plan = Plan(options=Options(("eip", "web")), ips={"eip": "elastic"})
    faults = Fault("partition", 0, 70, node=1), Fault("failover", 10, 55, node=1, amount=1.0)
    with open_world(plan) as world:
        run_episode(world, ())
        world.pacemaker.options = replace(plan.options, start_seconds=40.0)
        outcome = run_episode(world, faults)
        assert not world.verdicts.violations
    assert outcome.first_served_at["n2"] > 30
    assert (outcome.serving_at_end, outcome.moves) == ("n2", 1)


@pytest.mark.slow
def test_standby_node_takes_over_when_the_active_node_dies_in_a_split_brain() -> None:
    outcome = run_scenario(Plan(), Fault("partition", 0, 40), Fault("power_loss", 15, 25))
    assert outcome.serving_at_end == "n2"
    assert outcome.downtime_seconds <= 5


@pytest.mark.slow
@pytest.mark.parametrize("at", [0, 40])
def test_start_that_ends_while_corosync_waits_for_a_dead_node_is_no_confirmed_down(at: int) -> None:
    """The service runs, but the CIB shows it as starting for more than a token timeout."""
    options = Options(
        ("web", "eip"),
        token_seconds=30,
        start_seconds=8,
        stops_without_quorum=True,
        fencing="power",
    )
    plan = Plan(size=3, options=options, ips={"eip": "elastic"})
    outcome = run_scenario(plan, Fault("standby_mode", at, 40), Fault("power_loss", at + 5, 110))
    assert outcome.first_served_at["n2"] < at + 15


@pytest.mark.slow
def test_node_that_is_fenced_but_powered_on_loses_the_ip() -> None:
    plan = Plan(options=Options(fencing="network"))
    outcome = run_scenario(plan, Fault("broken_fencing", 0, 25), Fault("partition", 0, 25))
    assert (outcome.serving_at_end, outcome.grants) == ("n2", {"fenced": 1})


@pytest.mark.slow
def test_switchover_that_ec2_denies_returns_the_service_to_its_ip() -> None:
    refusal = Fault("refused_interface", 0.6, 40, node=1)  # It begins after the dry run.
    outcome = run_scenario(Plan(), Fault("switchover", 0, 1, node=1), refusal)
    assert outcome.serving_at_end == "n1"
    assert 0 < outcome.downtime_seconds <= 25


@pytest.mark.slow
def test_unfinished_move_does_not_resume_to_a_node_that_has_died() -> None:
    outcome = run_scenario(
        Plan(),
        Fault("ec2_outage", 0, 50),
        Fault("standby_mode", 2, 10),
        Fault("dead_agent", 10, 60),
        Fault("power_loss", 15, 55, node=1),
    )
    assert outcome.serving_at_end == "n1"


@pytest.mark.slow
def test_clones_get_no_ip_even_if_all_members_are_down() -> None:
    faults = Fault("clone", 0, 50, amount=1.0), Fault("power_loss_everywhere", 10, 40)
    assert "active-node-silent" not in run_scenario(Plan(), *faults).grants


@pytest.mark.slow
@pytest.mark.slow_after_first
@pytest.mark.parametrize("kind", ["ban_everywhere", "power_loss_everywhere"])
def test_lasting_outage_opens_down_in_time(kind: str) -> None:
    outcome = run_scenario(Plan(), Fault(kind, 0, OUTAGE_SECONDS))
    assert outcome.alerted_after_seconds <= Limit.DOWN_ALERT.seconds < outcome.downtime_seconds


@pytest.mark.slow
def test_replacement_node_takes_over() -> None:
    outcome = run_scenario(Plan(), Fault("replacement", 0, 10, 1), Fault("power_loss", 40, 20))
    assert outcome.serving_at_end == "n2"


@pytest.mark.slow
def test_member_without_its_tag_still_takes_over() -> None:
    outcome = run_scenario(Plan(), Fault("removed_tag", 0, 150, 1, 0), Fault("power_loss", 130, 20))
    assert outcome.serving_at_end == "n2"


@pytest.mark.parametrize("kind", ["elastic", "overlay"])
def test_arbiter_makes_no_call_while_another_resource_agent_moves_the_ip(kind: str) -> None:
    with open_world(Plan(ips={"web": kind})) as world:
        by_host = {node.host: node for node in world.nodes}
        world.pacemaker.on_start = lambda host, _: world.move_ip_manually(by_host[host])
        for node in world.nodes:
            node.has_stock_agent = True
        world.loop.run_until(30)
        world.pacemaker.configure(world.nodes[0].host, standby=frozenset({"n1"}))
        world.loop.run_until(60)
        assert world.find_serving_node() is world.nodes[1]
        assert world.observer.moves["web"] == 1
        assert Check.CALL_HAS_GRANT not in world.verdicts.evaluated


@pytest.mark.slow
def test_node_that_is_still_a_member_causes_no_confirmed_down() -> None:
    """Its agent hangs just as its link fails, and Corosync needs 30 s to drop it."""
    faults = Fault("frozen_agent", 12, 110), Fault("partition", 15, 110, node=1)
    plan = Plan(episodes=(faults,), options=Options(token_seconds=30.0))
    assert not run(plan).violations


@pytest.mark.slow
def test_overlay_ip_whose_move_got_no_response_causes_no_confirmed_down() -> None:
    """The routes have changed, the old node is stopping, and EC2 throttles each lookup."""
    assert not run(make_plan(23000655)).violations


@pytest.mark.slow
def test_move_by_hand_to_the_other_side_of_a_split_brain_causes_no_down() -> None:
    """The reconciler finds the overlay IP there before that node has reported again."""
    assert not run(make_plan(23001082)).violations


@pytest.mark.slow
def test_ip_does_not_return_to_a_holder_that_is_only_joining():
    """An old report of the survivor still shows the service on that holder."""
    assert not run(make_plan(30001377)).violations


@pytest.mark.slow
def test_old_reports_do_not_take_the_ip_that_the_holder_has_taken_back():
    assert not run(make_plan(30001602)).violations


@pytest.mark.slow
def test_start_trusts_metadata_after_the_agent_has_started_without_the_arbiter():
    assert not run(make_plan(32000119)).violations
