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
from tests.simulation.scripted_run import ScriptedRun, make_scripted_setup
from tests.simulation.setups import Overlay, Setup
from tests.simulation.world import run

TOO_MUCH_DOWNTIME = "the service is down for too long"


def run_and_list_events(setup: Setup) -> list[str]:
    """Run a setup that must violate no invariant, and return its timeline without the times."""
    result = run(setup, keep_timeline=True)
    assert not result.violations, result.violations[0]
    return [entry.split(maxsplit=1)[1] for entry in result.timeline]


# Commits and moves.


def test_planned_move_never_leaves_the_ip_unassociated(seed: int) -> None:
    sim = ScriptedRun(seed)
    sim.set_standby_mode()
    sim.advance(10)
    assert all(ip_change.after for ip_change in sim.ec2.journal)


def test_holder_report_that_races_with_a_commit_violates_no_invariant(seed: int) -> None:
    """DynamoDB is slow, so the report can arrive between a decision and its commit."""
    sim = ScriptedRun(seed)
    sim.world.error_rates.begin("dynamodb_slow", 1.0)
    sim.partition_active()
    sim.disconnect_active()
    sim.advance(4)
    sim.disconnect_active(-1)
    sim.advance(10)


def test_failback_request_during_a_slow_ec2_call_violates_no_invariant(seed: int) -> None:
    """The old holder still runs the service, so it claims the IP immediately."""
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


def test_request_that_races_with_a_refused_start_moves_the_ip_once(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The target's start has just failed, but its last claims are still in transit."""
    sim = ScriptedRun(seed, has_function_url=False)
    (target,), region, term = sim.others, sim.world.region, sim.term
    publish, loop = region.publish, sim.world.loop
    monkeypatch.setattr(region, "publish", lambda handle: loop.at(0.7, lambda: publish(handle)))
    sim.partition_active()
    sim.advance_until(lambda: target.peer.resources["eip"].busy)
    sim.advance_until(lambda: not target.peer.resources["eip"].busy)
    sim.world.operator_failover(sim.cluster, target, force=True)
    sim.advance(30)
    assert sim.is_serving(target)
    assert sim.term == term + 1


def _move_and_move_back(sim: ScriptedRun, *, throttled_calls: int) -> None:
    (other,) = sim.others
    sim.set_standby_mode()
    sim.advance_until(lambda: sim.is_serving(other))
    sim.ec2.calls_to_throttle = throttled_calls
    sim.set_standby_mode(-1)
    sim.cluster.pacemaker.stop(other.peer)
    sim.advance(30)


def test_failback_is_safe_while_ec2_still_describes_the_old_association(seed: int) -> None:
    _move_and_move_back(ScriptedRun(seed, metadata_lag_seconds=14.0), throttled_calls=1)


def test_stalled_invocation_is_harmless_when_it_resumes_during_the_next_move(seed: int) -> None:
    sim = ScriptedRun(seed)

    def stall(_ip_change: object) -> None:
        sim.ec2.on_change = lambda _ip_change: None
        if caller := current_invocation():
            caller.planned_failure, caller.fails_at_call = "invocation_stall_after", caller.calls

    sim.ec2.on_change = stall
    sim.world.region.faults_end_at = sim.world.loop.now + 20  # This limits the stall.
    _move_and_move_back(sim, throttled_calls=8)


# Missing, late and repeated reports.


def test_split_brain_adds_at_most_one_refusal_to_the_history(seed: int) -> None:
    sim = ScriptedRun(seed)
    sim.partition_active()
    sim.advance(20)
    history = sim.world.region.store.history.values()
    assert sum(entry.rule in ("R072", "R999") for entry in history) <= 1


def test_failover_works_when_the_holder_no_longer_reports_the_resource(seed: int) -> None:
    sim = ScriptedRun(seed)
    sim.active.watched = ("nothing",)
    sim.active.restart_agent(cleanly=True)
    sim.advance(3)
    sim.set_standby_mode()
    assert sim.advance(30) <= 15, TOO_MUCH_DOWNTIME


def test_delayed_reports_from_a_dead_holder_do_not_delay_failover(seed: int) -> None:
    sim = ScriptedRun(seed)
    held_reports = sim.world.region.hold_reports(sim.active.instance_id)
    sim.advance(130)
    sim.active.cut_power()
    downtime = 0.0
    for report in held_reports[:10]:
        sim.world.region.invoke(report)
        downtime += sim.advance(2)
    assert downtime <= 10, TOO_MUCH_DOWNTIME


def test_outdated_report_is_ignored_after_its_node_was_removed(seed: int) -> None:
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
    stored_node = snapshot.nodes.get(node.instance_id) if snapshot else None
    assert not (stored_node and stored_node.report), "the arbiter accepted an outdated report"


def test_partition_is_safe_while_the_new_holder_reconnects_to_aws(seed: int) -> None:
    power_loss = Fault("holder_dies", 40.0, 70.0, 0, 0, 0.9)
    partition = Fault("partition", 44.0, 30.0, 0, 2, 0.2)
    violations = run(
        make_scripted_setup(seed, 112.0, power_loss, partition, uses_public_ips=True)
    ).violations
    assert not violations, violations[0]


# Nodes on which `crm_mon` fails. The agent keeps using its last view for 30 s.


def test_partition_of_a_holder_without_crm_mon_violates_no_invariant(seed: int) -> None:
    sim = ScriptedRun(seed)
    break_tool(sim.active, "crm_mon", "fails")
    sim.advance(40)
    sim.partition_active()
    sim.advance(10)


def test_standby_node_takes_over_without_crm_mon(seed: int) -> None:
    sim = ScriptedRun(seed)
    break_tool(sim.others[0], "crm_mon", "fails")
    sim.advance(40)
    sim.active.cut_power()
    assert sim.advance(20) <= 10, TOO_MUCH_DOWNTIME


def test_standby_node_takes_over_after_rejoining_without_crm_mon(seed: int) -> None:
    sim = ScriptedRun(seed)
    (other,), pacemaker = sim.others, sim.cluster.pacemaker
    pacemaker.stop(other.peer)
    sim.advance(2)
    break_tool(other, "crm_mon", "not_connected")
    pacemaker.start(other.peer)
    sim.advance(4)
    sim.set_standby_mode()
    assert sim.advance(20) <= 10, TOO_MUCH_DOWNTIME


def test_third_party_resource_restart_without_crm_mon_violates_no_invariant(seed: int) -> None:
    sim = ScriptedRun(seed, addresses=2, third_party=True)
    sim.cluster.pacemaker.disable("web")
    sim.advance(3)
    break_tool(sim.active, "crm_mon", "fails")
    sim.cluster.pacemaker.enable("web")
    sim.advance(10)
    sim.partition_active()
    sim.advance(10)


def test_takeover_by_a_refused_node_without_crm_mon_violates_no_invariant(seed: int) -> None:
    """The node's last view shows its failed start. The old holder then claims the IP again."""
    sim = ScriptedRun(seed)
    (other,), unmanaged = sim.others, sim.cluster.pacemaker.configuration.unmanaged
    sim.partition_active()
    sim.advance_until(lambda: other.peer.resources["eip"].busy)
    unmanaged["eip"] += 1  # Otherwise Pacemaker stops the resource before the agent polls.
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


def test_dynamodb_outage_during_a_failover_request_causes_no_downtime(seed: int) -> None:
    """The target is delayed for several seconds, and EventBridge still accepts its reports."""
    sim = ScriptedRun(seed, has_function_url=False)
    (target,) = sim.others
    restore_crm_mon = break_tool(target, "crm_mon", "fails")
    sim.world.operator_failover(sim.cluster, target, force=False)
    sim.advance(6)
    sim.world.error_rates.begin("dynamodb_error", 1.0)
    sim.advance(6)
    restore_crm_mon()
    assert sim.advance(15) == 0, "a healthy service was stopped"


def test_service_runs_on_one_node_if_the_ip_moves_while_an_unreachable_holder_restarts(
    seed: int,
) -> None:
    """The old holder's metadata service keeps showing the IP for several seconds."""
    sim = ScriptedRun(seed)
    sim.disconnect_active()
    sim.cluster.pacemaker.disable("eip")
    sim.advance(3)
    sim.cluster.pacemaker.enable("eip")
    sim.advance(1)
    sim.partition_active()
    sim.advance(15)
    assert not all(queries.is_running(node, "eip") for node in sim.cluster.nodes)


def test_manual_move_during_an_outage_starts_the_service_and_keeps_it_running(seed: int) -> None:
    """Node n3 was disconnected and knows only term 1, while the table has n2 in term 2."""
    setup = make_scripted_setup(
        *(seed, 112.0),
        Fault("aws_unreachable", 35.0, 50.0, 0, 2, 0.5),
        Fault("holder_dies", 42.0, 60.0, 0, 0, 0.9),
        Fault("dynamodb_outage", 50.0, 38.0, 0, 0, 0.99),
        Fault("holder_dies", 51.5, 60.0, 0, 0, 0.9),
        Fault("drift", 62.0, 0.0, 0, 2, 0.9),
    )
    events = run_and_list_events(setup)
    assert "c1/n3: start eip -> 0" in events, TOO_MUCH_DOWNTIME
    assert "c1/n3: stop eip -> 0" not in events, "a healthy service was stopped"


# Fault schedules that occur only once in several thousand seeds.


def test_service_starts_although_ec2_rejects_one_of_its_route_tables() -> None:
    """Failing the start would not help, because EC2 rejects that table for every node."""
    setup = make_scripted_setup(
        *(1, 120.0),
        Fault("table_refused", 40.0, 70.0, 0, 0, 0.5),
        Fault("holder_dies", 45.0, 70.0, 0, 0, 0.9),
        overlay=Overlay((0,), tables=3, in_one_vpc=False),
    )
    events = run_and_list_events(setup)
    assert "c1/n2: start eip -> 0" in events
    assert "c1/n2: start eip -> 1" not in events


@pytest.mark.variants(timing=[(70, 61.5), (85, 60.25), (90, 60.5)])
def test_no_ban_remains_if_the_target_dies_before_the_holder_sees_the_request(
    timing: tuple[int, float],
) -> None:
    """The resource uses a third-party resource agent, so the agent is not notified of its stop."""
    seed, requested_at = timing
    faults = (
        Fault("url_dead", 40.0, 40.0, 0, 0, 0.0),
        Fault("request_target_dies", requested_at, 22.0, 0, 1, 0.51),
    )
    setup = replace(
        make_scripted_setup(seed, 90.0, *faults),
        sizes=(2,),
        addresses=2,
        token_seconds=3.0,
        stops_without_quorum=True,
        third_party=True,
        has_function_url=True,
    )
    assert not run(setup).violations


def test_unprobed_resource_is_not_released_after_a_pacemaker_crash() -> None:
    """The probe waits for a start on n2, which is blocked because no node can reach AWS."""
    setup = make_scripted_setup(
        *(1, 110.0),
        Fault("aws_unreachable", 20.0, 58.0, 0, 0, 0.5),
        Fault("aws_unreachable", 20.0, 55.0, 0, 1, 0.5),
        Fault("aws_unreachable", 20.0, 58.0, 0, 2, 0.5),
        Fault("kill_pacemaker", 50.0, 1.5, 0, 0, 0.5),
    )
    assert not run(setup).violations


def test_holder_is_not_treated_as_partitioned_while_its_pacemaker_restarts() -> None:
    setup = make_scripted_setup(1, 110.0, Fault("kill_pacemaker", 50.0, 8.0, 0, 0, 0.5))
    assert "c1/n2: start eip -> 1" in run_and_list_events(setup)
