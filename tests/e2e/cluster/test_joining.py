"""A node that is taken out of a running cluster, and one that joins it, by plans made by hand.

Played and judged as the fault rounds are. The quorum mode changes both times.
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


@pytest.fixture(scope="module")
def place() -> Iterator[tuple[Lab, Recorder]]:
    with start_lab(3) as place:
        yield place


def test_the_address_leaves_a_holder_that_is_taken_out_and_stays_when_one_joins(
    place: tuple[Lab, Recorder],
) -> None:
    facts = execute_plan(*place, Plan(0, 4, 3, (Fault("leaves_and_joins", HOLDER, 0.0, 4.0),)))
    assert find_violations(facts) == (), facts.history
    assert len(facts.moves) == 1
