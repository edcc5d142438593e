"""While the arbiter is down, the node that runs the service moves the IP itself (I10 to I13)."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.simulation.checks import Check
from tests.simulation.episodes import run, run_episode, run_scenario
from tests.simulation.faults import Fault
from tests.simulation.model.pacemaker import Options
from tests.simulation.plans import Plan
from tests.simulation.world import open_world

PLAN = Plan(has_fallback=True)
OUTAGE = Fault("dynamodb_outage", 0, 40)


@pytest.mark.slow_after_first
@pytest.mark.parametrize(
    ("outage", "fault", "kind"),
    [("lambda_outage", "power_loss", "elastic"), ("dynamodb_outage", "reboot", "overlay")],
)
def test_node_takes_the_ip_during_an_outage_and_the_arbiter_adopts_the_move(
    outage: str, fault: str, kind: str
) -> None:
    plan = replace(PLAN, ips={"web": kind})
    outcome = run_scenario(plan, Fault(outage, 0, 30), Fault(fault, 1, 35))
    assert outcome.first_served_at["n2"] <= 15
    assert (outcome.moves, outcome.grants) == (1, {"fallback": 1})


@pytest.mark.slow
def test_node_that_has_rebooted_during_the_outage_takes_the_ip() -> None:
    outcome = run_scenario(PLAN, OUTAGE, Fault("reboot", 1, 5, node=1), Fault("power_loss", 22, 18))
    assert outcome.serving_at_end == "n2"


@pytest.mark.slow
def test_short_outage_during_a_partition_causes_no_move() -> None:
    outcome = run_scenario(PLAN, Fault("partition", 0, 40), Fault("lambda_outage", 15, 12))
    assert (outcome.moves, outcome.downtime_seconds) == (0, 0)


@pytest.mark.slow
def test_partition_during_an_outage_causes_one_move_and_no_downtime() -> None:
    outcome = run_scenario(PLAN, Fault("lambda_outage", 0, 90), Fault("partition", 5, 75))
    assert (outcome.serving_at_end, outcome.moves, outcome.downtime_seconds) == ("n2", 1, 0)


@pytest.mark.slow
def test_node_does_not_wait_for_a_rival_whose_instance_is_stopped() -> None:
    faults = (
        Fault("partition", 0, 50),
        Fault("lambda_outage", 15, 35),
        Fault("instance_stop", 25, 25),
    )
    assert run_scenario(PLAN, *faults).serving_at_end == "n2"


@pytest.mark.slow
def test_majority_does_not_wait_for_a_rival_that_must_stop_without_quorum() -> None:
    faults = Fault("partition", 0, 40), Fault("lambda_outage", 2, 38)
    outcome = run_scenario(replace(PLAN, size=3), *faults)
    assert (outcome.serving_at_end, outcome.grants) == ("n2", {"fallback": 1})


@pytest.mark.slow
@pytest.mark.parametrize(
    ("report_fault", "reconciler_at"),
    [(Fault("dropped_reports", 34, 40), 43), (Fault("delayed_reports", 0, 74, 1, 0.8), 55)],
    ids=["old claim", "late witness"],
)
def test_reconciler_does_not_return_the_ip_to_a_dead_node(
    report_fault: Fault, reconciler_at: float
) -> None:
    """The active node dies 1 s after a report, so its claim outlasts the fallback's move."""
    with open_world(replace(PLAN, options=Options(token_seconds=3.0))) as world:
        run_episode(world, ())
        active = world.find_serving_node()
        assert active
        assert active.agent
        last_report = active.agent.shared.snapshot.outgoing
        while active.agent.shared.snapshot.outgoing is last_report:
            world.step()
        for lag_seconds in range(4):  # EC2 shows the move only after a random time.
            world.loop.at(reconciler_at + lag_seconds, world.region.run_reconciler)
        outcome = run_episode(world, (report_fault, Fault("power_loss", 31, 43)))
        assert not world.verdicts.violations
    assert (outcome.serving_at_end, outcome.moves) == ("n2", 1)
    assert outcome.downtime_seconds <= 15


@pytest.mark.slow
def test_minority_leaves_ip_of_a_clone_alone_although_its_cib_still_shows_quorum(monkeypatch):
    options = Options(is_cloned=True, quorum_lag_seconds=3.0)
    faults = Fault("dynamodb_outage", 0, 60), Fault("partition", 20, 30, node=1)
    plan = Plan(episodes=(faults,), size=3, options=options, has_fallback=True)
    assert not run(plan).violations
    monkeypatch.setattr("eip_agent.pacemaker.corosync.add_quorum", lambda cluster, *_: cluster)
    assert Check.SERVING_CLONE_KEEPS_IP in {each.check for each in run(plan).violations}
