"""Regression scenarios that random faults rarely produce.

A scenario fails if it violates an invariant, or if a user would see the wrong result.
"""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.simulation.faults.cluster_faults import break_tool
from tests.simulation.faults.schedules import Fault
from tests.simulation.invariants import queries
from tests.simulation.model.region_ports import current_invocation
from tests.simulation.scripted_run import ScriptedRun, has_timeline_line, make_scripted_setup
from tests.simulation.setups import Overlay
from tests.simulation.world import run

with_two_seeds = pytest.mark.parametrize("seed", [1, 2])
DOWN = "the service is down for too long"


# Commits and moves.


@with_two_seeds
def test_planned_move(seed: int) -> None:
    sim = ScriptedRun(seed)
    sim.set_standby_mode()
    sim.advance(10)
    assert all(ip_change.after for ip_change in sim.ec2.journal), "the address was with nobody"


@with_two_seeds
def test_pause_between_two_grants(seed: int) -> None:
    sim = ScriptedRun(seed, group=True)
    sim.cluster.pacemaker.stop(sim.active.peer)
    sim.advance_until_granted()
    sim.world.operator_pause(sim.cluster)
    assert sim.advance(30) <= 15, DOWN


@with_two_seeds
def test_holder_answers_at_the_last_moment(seed: int) -> None:
    """DynamoDB is slow, so that the answer may come between a decision and its commit."""
    sim = ScriptedRun(seed)
    sim.world.error_rates.begin("dynamodb_slow", 1.0)
    sim.partition_active()
    sim.disconnect_active()
    sim.advance(4)
    sim.disconnect_active(-1)
    sim.advance(10)


@with_two_seeds
def test_order_back_during_a_slow_call(seed: int) -> None:
    """The old holder still runs the service, so its claim is there at once."""
    sim = ScriptedRun(seed)
    sim.world.region.move_seconds = (5.5, 5.5)
    sim.partition_active()
    sim.disconnect_active()
    sim.advance_until_granted()
    sim.disconnect_active(-1)
    sim.advance(2)
    sim.world.region.move_seconds = (0.5, 0.5)
    sim.world.operator_failover(sim.cluster, sim.active, force=True)
    sim.advance(10)


def _there_and_back(sim: ScriptedRun, *, throttled_calls: int) -> None:
    (other,) = sim.others
    sim.set_standby_mode()
    sim.advance_until(lambda: sim.is_serving(other))
    sim.ec2.calls_to_throttle = throttled_calls
    sim.set_standby_mode(-1)
    sim.cluster.pacemaker.stop(other.peer)
    sim.advance(30)


@with_two_seeds
def test_move_back_while_ec2_describes_the_old_place(seed: int) -> None:
    _there_and_back(ScriptedRun(seed, metadata_lag_seconds=14.0), throttled_calls=1)


@with_two_seeds
def test_function_wakes_up_during_the_next_move(seed: int) -> None:
    sim = ScriptedRun(seed)

    def stall(_ip_change: object) -> None:
        sim.ec2.on_change = lambda _ip_change: None
        if caller := current_invocation():
            caller.planned_failure, caller.fails_at_call = "invocation_stall_after", caller.calls

    sim.ec2.on_change = stall
    sim.world.region.faults_end_at = sim.world.loop.now + 20  # no stall lasts longer
    _there_and_back(sim, throttled_calls=8)


# What a holder says, and when.


@with_two_seeds
def test_split_brain(seed: int) -> None:
    sim = ScriptedRun(seed)
    sim.partition_active()
    sim.advance(20)
    history = sim.world.region.store.history.values()
    assert sum(line.rule in ("R072", "R999") for line in history) <= 1, "the history repeats itself"


@with_two_seeds
def test_holder_no_longer_names_the_resource(seed: int) -> None:
    sim = ScriptedRun(seed)
    sim.active.watched = ("nothing",)
    sim.active.restart_agent(cleanly=True)
    sim.advance(3)
    sim.set_standby_mode()
    assert sim.advance(30) <= 15, DOWN


@with_two_seeds
def test_reports_of_a_dead_holder_trickle_in(seed: int) -> None:
    sim = ScriptedRun(seed)
    words = sim.world.region.hold_reports(sim.active.instance_id)
    sim.advance(130)
    sim.active.cut_power()
    down = 0.0
    for word in words[:10]:
        sim.world.region.invoke(word)
        down += sim.advance(2)
    assert down <= 10, DOWN


@with_two_seeds
def test_outdated_report_arrives_after_its_node_was_removed(seed: int) -> None:
    sim = ScriptedRun(seed)
    (node,), region = sim.others, sim.world.region
    outdated = sim.world.observer.last_reports[node.instance_id].report
    sim.advance(15)
    node.cut_power()
    sim.world.operator_remove_node(sim.cluster, node)
    sim.advance(2)
    region.deliver_duplicate(outdated)
    sim.advance(2)
    snapshot = region.store.read(node.cluster_id)
    known = snapshot.nodes.get(node.instance_id) if snapshot else None
    assert not (known and known.report), "the arbiter accepted an outdated report"


@with_two_seeds
def test_cut_while_a_move_keeps_the_holder_from_aws(seed: int) -> None:
    died = Fault("holder_dies", 40.0, 70.0, 0, 0, 0.9)
    cut = Fault("partition", 44.0, 30.0, 0, 2, 0.2)
    violations = run(make_scripted_setup(seed, 112.0, died, cut, uses_public_ips=True)).violations
    assert not violations, violations[0]


# Nodes that cannot read their Pacemaker. Its last view stands for 30 s.


@with_two_seeds
def test_blind_holder_is_cut_off(seed: int) -> None:
    sim = ScriptedRun(seed)
    break_tool(sim.active, "crm_mon", "fails")
    sim.advance(40)
    sim.partition_active()
    sim.advance(10)


@with_two_seeds
def test_blind_standby_takes_over(seed: int) -> None:
    sim = ScriptedRun(seed)
    break_tool(sim.others[0], "crm_mon", "fails")
    sim.advance(40)
    sim.active.cut_power()
    assert sim.advance(20) <= 10, DOWN


@with_two_seeds
def test_standby_comes_back_blind(seed: int) -> None:
    sim = ScriptedRun(seed)
    (other,), pacemaker = sim.others, sim.cluster.pacemaker
    pacemaker.stop(other.peer)
    sim.advance(2)
    break_tool(other, "crm_mon", "not_connected")
    pacemaker.start(other.peer)
    sim.advance(4)
    sim.set_standby_mode()
    assert sim.advance(20) <= 10, DOWN


@with_two_seeds
def test_service_without_our_agent_restarts_unseen(seed: int) -> None:
    sim = ScriptedRun(seed, addresses=2, third_party=True)
    sim.cluster.pacemaker.disable("web")
    sim.advance(3)
    break_tool(sim.active, "crm_mon", "fails")
    sim.cluster.pacemaker.enable("web")
    sim.advance(10)
    sim.partition_active()
    sim.advance(10)


@with_two_seeds
def test_refused_node_takes_over_blind(seed: int) -> None:
    """The last that it saw is its failed start. Then the old holder wants the address back."""
    sim = ScriptedRun(seed)
    (other,), unmanaged = sim.others, sim.cluster.pacemaker.configuration.unmanaged
    sim.partition_active()
    sim.advance_until(lambda: other.peer.resources["eip"].busy)
    unmanaged["eip"] += 1  # or the failed copy is stopped before the agent looks
    sim.advance(5)
    break_tool(other, "crm_mon", "fails")
    unmanaged.clear()
    sim.set_standby_mode()
    sim.advance(2)
    sim.cluster.pacemaker.clean_up(other.peer, "eip", other.name)
    sim.advance(5)
    sim.set_standby_mode(-1)
    sim.advance(10)


# Nodes that cannot read the state.


@with_two_seeds
def test_table_fails_after_an_order_was_read(seed: int) -> None:
    """The target is held up for some seconds, and EventBridge still takes its reports."""
    sim = ScriptedRun(seed, has_function_url=False)
    (target,) = sim.others
    readable = break_tool(target, "crm_mon", "fails")
    sim.world.operator_failover(sim.cluster, target, force=False)
    sim.advance(6)
    sim.world.error_rates.begin("dynamodb_error", 1.0)
    sim.advance(6)
    readable()
    assert sim.advance(15) == 0, "a healthy service was stopped"


@with_two_seeds
def test_address_leaves_while_a_mute_holder_restarts(seed: int) -> None:
    """Its metadata service goes on to show the address for some seconds."""
    sim = ScriptedRun(seed)
    sim.disconnect_active()
    sim.cluster.pacemaker.disable("eip")
    sim.advance(3)
    sim.cluster.pacemaker.enable("eip")
    sim.advance(1)
    sim.partition_active()
    sim.advance(15)
    assert not all(queries.is_running(n, "eip") for n in sim.cluster.nodes), (
        "the service runs twice"
    )


@with_two_seeds
def test_person_moves_the_address_in_an_outage(seed: int) -> None:
    """n3, cut off meanwhile, knows of the first term only; the state knows of n2's second one."""
    by_hand = make_scripted_setup(
        *(seed, 112.0),
        Fault("aws_unreachable", 35.0, 50.0, 0, 2, 0.5),
        Fault("holder_dies", 42.0, 60.0, 0, 0, 0.9),
        Fault("dynamodb_outage", 50.0, 38.0, 0, 0, 0.99),
        Fault("holder_dies", 51.5, 60.0, 0, 0, 0.9),
        Fault("drift", 62.0, 0.0, 0, 2, 0.9),
    )
    assert has_timeline_line(by_hand, "c1/n3: start eip -> 0"), DOWN
    assert not has_timeline_line(by_hand, "c1/n3: stop eip -> 0"), "a healthy service was stopped"


# Schedules of faults that chance meets once in many thousand seeds.


def test_a_table_that_ec2_refuses_keeps_no_service_from_starting_where_the_others_lead() -> None:
    """Another node would not have that table either."""
    refused = make_scripted_setup(
        *(1, 120.0),
        Fault("table_refused", 40.0, 70.0, 0, 0, 0.5),
        Fault("holder_dies", 45.0, 70.0, 0, 0, 0.9),
        overlay=Overlay((0,), tables=3, in_one_vpc=False),
    )
    assert has_timeline_line(refused, "c1/n2: start eip -> 0")
    assert not has_timeline_line(refused, "c1/n2: start eip -> 1")


def test_a_target_that_dies_at_once_leaves_no_ban_of_a_node_that_did_not_see_the_order() -> None:
    """Of a resource without our agent, which nobody tells that it stops."""
    for seed, at in ((70, 61.5), (85, 60.25), (90, 60.5)):
        faults = (
            Fault("url_dead", 40.0, 40.0, 0, 0, 0.0),
            Fault("request_target_dies", at, 22.0, 0, 1, 0.51),
        )
        two = replace(
            make_scripted_setup(seed, 90.0, *faults), sizes=(2,), addresses=2, token_seconds=3.0
        )
        two = replace(two, stops_without_quorum=True, third_party=True, has_function_url=True)
        assert not run(two).violations


def test_what_a_crashed_pacemaker_has_yet_to_look_at_is_not_given_up() -> None:
    """It looks only once a start on n2 has ended. That start waits, since no node is heard."""
    crashed = make_scripted_setup(
        *(1, 110.0),
        Fault("aws_unreachable", 20.0, 58.0, 0, 0, 0.5),
        Fault("aws_unreachable", 20.0, 55.0, 0, 1, 0.5),
        Fault("aws_unreachable", 20.0, 58.0, 0, 2, 0.5),
        Fault("kill_pacemaker", 50.0, 1.5, 0, 0, 0.5),
    )
    assert not run(crashed).violations


def test_a_holder_whose_pacemaker_starts_again_is_not_cut_off() -> None:
    crashed = make_scripted_setup(1, 110.0, Fault("kill_pacemaker", 50.0, 8.0, 0, 0, 0.5))
    assert has_timeline_line(crashed, "c1/n2: start eip -> 1")
