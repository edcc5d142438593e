"""Only Pacemaker dies on the holder, and starts again: what it ran goes on, and the address stays.

Played and judged as the fault rounds are.
"""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tools.lab.faults.base import Lab
from tools.lab.random_faults.execution import execute_plan
from tools.lab.random_faults.invariants import find_violations
from tools.lab.random_faults.plan import HOLDER, Fault, Plan
from tools.lab.random_faults.recorder import Recorder
from tools.lab.random_faults.worker import start_lab

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(300)]

DOWN_SECONDS, UNSEEN_SECONDS = 1.5, 38.0
"""Longer than a view that contradicts the resource agent is doubted."""


@pytest.fixture(scope="module")
def place() -> Iterator[tuple[Lab, Recorder]]:
    with start_lab(3) as place:
        yield place


def test_the_address_stays_where_only_pacemaker_has_crashed(place: tuple[Lab, Recorder]) -> None:
    """The others start the service at once; the holder notices, and answers in time."""
    facts = execute_plan(*place, Plan(0, 2, 3, (Fault("kill_pacemaker", HOLDER, 0.0, 6.0),)))
    assert find_violations(facts) == (), facts.history
    assert facts.moves == (), facts.history


def test_what_pacemaker_has_yet_to_look_at_is_not_given_up(place: tuple[Lab, Recorder]) -> None:
    """It looks only once the start on another node has ended, which can ask nobody meanwhile."""
    away = [Fault("aws_refused", standby, 0.0, UNSEEN_SECONDS) for standby in (1, 2)]
    crash = Fault("kill_pacemaker", HOLDER, 1.0, DOWN_SECONDS)
    facts = execute_plan(*place, Plan(0, 4, 3, (*away, crash)))
    assert find_violations(facts) == (), facts.history
    assert facts.moves == ()
