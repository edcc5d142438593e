"""The third vote on a real cluster: one round of the scenes that matter most.

What is expected of each is in `tools.lab.vote.scenes`. What was only late is left to `make lab-vote`.
"""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tools.lab.quorum_device import set_quorum_policy
from tools.lab.vote.scenes import play
from tools.lab.vote.stage import Stage, stage_of

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(400)]


@pytest.fixture(scope="module")
def stage() -> Iterator[Stage]:
    """One cluster, which the tests share one after the other."""
    with stage_of("freeze") as made:
        yield made


def test_a_link_cut_leaves_one_copy_and_its_heal_restarts_nothing(stage: Stage) -> None:
    assert play(stage, "cut").missed == []


def test_with_freeze_a_cut_stops_nothing_while_the_arbiter_is_away(stage: Stage) -> None:
    assert play(stage, "away-cut").missed == []


def test_nobody_takes_over_until_the_arbiter_is_back(stage: Stage) -> None:
    assert play(stage, "away-power").missed == []


def test_with_stop_a_link_cut_leaves_the_healthy_copy_alone(stage: Stage) -> None:
    set_quorum_policy(stage.cluster, "stop")
    stage.column = "stop"
    assert play(stage, "cut").missed == []
