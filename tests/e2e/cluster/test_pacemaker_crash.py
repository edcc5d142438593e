"""Only Pacemaker dies on the holder, and starts again: what it ran goes on, and the address stays.

Played and judged as the fault rounds are.
"""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tools.lab.rounds.judge import judge
from tools.lab.rounds.place import Lab
from tools.lab.rounds.plan import HOLDER, Fault, Plan
from tools.lab.rounds.play import play
from tools.lab.rounds.recorder import Recorder
from tools.lab.rounds.worker import lab_of

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(300)]

DOWN_SECONDS, UNSEEN_SECONDS = 1.5, 38.0
"""Longer than a view that contradicts the resource agent is doubted."""


@pytest.fixture(scope="module")
def place() -> Iterator[tuple[Lab, Recorder]]:
    with lab_of(3) as place:
        yield place


def test_the_address_stays_where_only_pacemaker_has_crashed(place: tuple[Lab, Recorder]) -> None:
    """The others start the service at once; the holder notices, and answers in time."""
    facts = play(*place, Plan(0, 2, 3, (Fault("kill_pacemaker", HOLDER, 0.0, 6.0),)))
    assert judge(facts) == (), facts.lines
    assert facts.moves == (), facts.lines


def test_what_pacemaker_has_yet_to_look_at_is_not_given_up(place: tuple[Lab, Recorder]) -> None:
    """It looks only once the start on another node has ended, which can ask nobody meanwhile."""
    away = [Fault("aws_refused", standby, 0.0, UNSEEN_SECONDS) for standby in (1, 2)]
    crash = Fault("kill_pacemaker", HOLDER, 1.0, DOWN_SECONDS)
    facts = play(*place, Plan(0, 4, 3, (*away, crash)))
    assert judge(facts) == (), facts.lines
    assert facts.moves == ()
