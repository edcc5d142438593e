"""Planted bugs that chance meets once in many thousand seeds: each has a scene of its own here."""

from __future__ import annotations

from dataclasses import replace

from simulation.faults import Fault
from simulation.mutants import planted
from simulation.overlay import Overlay
from simulation.setup import Setup
from simulation.world import run


def scene(
    seed: int,
    calm_from: float,
    *faults: Fault,
    public_ways: bool = False,
    overlay: Overlay | None = None,
) -> Setup:
    """Three nodes, of which the seed decides all that the faults do not."""
    return Setup(
        *(seed, (3,), 1, 1.0, False, {}, faults),
        serial=False,
        calm_from=calm_from,
        public_ways=public_ways,
        overlay=overlay,
    )


def breaks(setup: Setup, bug: str) -> bool:
    """Whether a bug breaks what is whole without it."""
    assert not run(setup).violations
    with planted(bug):
        return bool(run(setup).violations)


def says(setup: Setup, line: str) -> bool:
    """Whether a line ends one of the timeline's, of a run that breaks nothing."""
    result = run(setup, keep_timeline=True)
    assert not result.violations
    return any(said.endswith(line) for said in result.timeline)


def test_a_copy_that_a_person_gave_the_address_to_outlasts_the_grants_of_before_the_outage() -> (
    None
):
    """n3, cut off meanwhile, knows of the first term only; the state knows of n2's second one."""
    by_hand = scene(
        *(1, 112.0),
        Fault("cut_aws", 35.0, 50.0, 0, 2, 0.5),
        Fault("holder_dies", 42.0, 60.0, 0, 0, 0.9),
        Fault("dynamodb_outage", 50.0, 38.0, 0, 0, 0.99),
        Fault("holder_dies", 51.5, 60.0, 0, 0, 0.9),
        Fault("drift", 62.0, 0.0, 0, 2, 0.9),
    )
    assert says(by_hand, "c1/n3: start eip -> 0")
    assert not says(by_hand, "c1/n3: stop eip -> 0")
    with planted("terms_of_before_an_outage_count"):
        assert says(by_hand, "c1/n3: stop eip -> 0")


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
    """It looks only once a start on n2 has ended, which can ask nobody for the address."""
    crashed = scene(
        *(1, 110.0),
        Fault("cut_aws", 45.0, 30.0, 0, 1, 0.5),
        Fault("cut_aws", 45.0, 30.0, 0, 2, 0.5),
        Fault("kill_pacemaker", 50.0, 1.5, 0, 0, 0.5),
    )
    assert breaks(crashed, "unprobed_counts_as_stopped")


def test_a_holder_whose_pacemaker_starts_again_is_not_cut_off() -> None:
    crashed = scene(1, 110.0, Fault("kill_pacemaker", 50.0, 8.0, 0, 0, 0.5))
    assert says(crashed, "c1/n2: start eip -> 1")


def test_a_holder_whose_way_to_aws_its_own_move_has_cut_is_not_taken_for_dead() -> None:
    """The first holder dies, and the second one is cut off from its peer while it cannot speak."""
    died = Fault("holder_dies", 40.0, 70.0, 0, 0, 0.9)
    mute = (
        scene(seed, 112.0, died, Fault("partition", 44.0, 30.0, 0, 2, 0.2), public_ways=True)
        for seed in (1, 23, 54)
    )
    assert any(breaks(setup, "new_holder_has_a_way") for setup in mute)
