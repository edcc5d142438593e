"""While another resource agent manages an IP, the arbiter moves it only on request."""

from __future__ import annotations

import pytest

from tests.e2e.simulation.test_unfinished_moves import (
    WEB,
    get_address,
    make_migrating_cluster,
    measure_misplaced_seconds,
    move_web_to,
)
from tests.simulation.model.node import Node
from tests.simulation.scripted_run import ScriptedRun
from tests.support.agent.records import with_fields

pytestmark = pytest.mark.nightly


def report_as_followed(node: Node, *resources: str) -> None:
    view = node.pacemaker_view
    node.pacemaker_view = lambda: with_fields(view(), resources__externally_managed=resources)


def test_no_late_call_undoes_a_failback_by_the_other_agent(seed: int) -> None:
    sim = make_migrating_cluster(seed, overlay=True)
    sim.world.error_rates.begin("ec2_late", 1.0)
    move_web_to(sim, sim.others[0], wait_seconds=2)
    sim.world.error_rates.clear()
    move_web_to(sim, sim.active, wait_seconds=0)
    assert measure_misplaced_seconds(sim, 120) == 0
    assert get_address(sim, WEB).holder == sim.active.instance_id


def test_forced_failover_moves_the_ip_in_a_split_brain(seed: int) -> None:
    sim = make_migrating_cluster(seed)
    sim.partition_active()
    sim.advance(40)
    for target in (sim.others[0], sim.active):
        payload = {"action": "failover", "force": True}
        sim.world._request_move(sim.cluster, target, WEB, payload, 0.0)  # noqa: SLF001
        sim.advance(30)
        address = get_address(sim, WEB)
        location = sim.ec2.locate(address.allocation_id)
        assert location is not None
        assert (address.holder, location.interface_id) == (target.instance_id, target.interface_id)


def test_own_start_moves_the_ip_although_the_report_still_names_the_other_agent(seed: int) -> None:
    sim = ScriptedRun(seed)
    for node in sim.cluster.nodes:
        report_as_followed(node, "eip")
    sim.advance(15)
    sim.active.cut_power()
    sim.advance(15)
    assert sim.is_serving(sim.others[0])


def test_arbiter_takes_over_after_a_failover_by_the_other_agent(seed: int) -> None:
    sim = make_migrating_cluster(seed)
    move_web_to(sim, sim.others[0], wait_seconds=30)
    for node in sim.cluster.nodes:
        report_as_followed(node)
        del node._run_third_party  # noqa: SLF001
    assert measure_misplaced_seconds(sim, 60) == 0
    assert get_address(sim, WEB).association_id
    move_web_to(sim, sim.active, wait_seconds=0)
    assert measure_misplaced_seconds(sim, 60) <= 3
