"""Schedules of faults that chance meets once in many thousand seeds."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.simulation.faults import Fault
from tests.simulation.mutants import planted, play
from tests.simulation.overlay import Overlay
from tests.simulation.scenes import SCENES
from tests.simulation.stage import says, scene
from tests.simulation.world import run


def test_a_table_that_ec2_refuses_keeps_no_service_from_starting_where_the_others_lead() -> None:
    """Another node would not have that table either."""
    refused = scene(
        *(1, 120.0),
        Fault("table_refused", 40.0, 70.0, 0, 0, 0.5),
        Fault("holder_dies", 45.0, 70.0, 0, 0, 0.9),
        overlay=Overlay((0,), tables=3, in_one_vpc=False),
    )
    assert says(refused, "c1/n2: start eip -> 0")
    assert not says(refused, "c1/n2: start eip -> 1")


def test_a_target_that_dies_at_once_leaves_no_ban_of_a_node_that_did_not_see_the_order() -> None:
    """Of a resource without our agent, which nobody tells that it stops."""
    for seed, at in ((70, 61.5), (85, 60.25), (90, 60.5)):
        faults = (
            Fault("url_dead", 40.0, 40.0, 0, 0, 0.0),
            Fault("order_then_death", at, 22.0, 0, 1, 0.51),
        )
        two = replace(scene(seed, 90.0, *faults), sizes=(2,), addresses=2, token_seconds=3.0)
        two = replace(two, stops_without_quorum=True, plain=True, second_way=True)
        assert not run(two).violations


def test_what_a_crashed_pacemaker_has_yet_to_look_at_is_not_given_up() -> None:
    """It looks only once a start on n2 has ended. That start waits, since no node is heard."""
    crashed = scene(
        *(1, 110.0),
        Fault("cut_aws", 20.0, 58.0, 0, 0, 0.5),
        Fault("cut_aws", 20.0, 55.0, 0, 1, 0.5),
        Fault("cut_aws", 20.0, 58.0, 0, 2, 0.5),
        Fault("kill_pacemaker", 50.0, 1.5, 0, 0, 0.5),
    )
    assert not run(crashed).violations
    with planted("unprobed_counts_as_stopped"):
        assert run(crashed).violations


def test_a_holder_whose_pacemaker_starts_again_is_not_cut_off() -> None:
    crashed = scene(1, 110.0, Fault("kill_pacemaker", 50.0, 8.0, 0, 0, 0.5))
    assert says(crashed, "c1/n2: start eip -> 1")


@pytest.mark.parametrize("bug", SCENES)
def test_the_shipped_code_passes_the_scene_of_a_planted_bug(bug: str) -> None:
    assert not play(bug, 1) | play(bug, 2)
