"""What cannot be read is no evidence: crm_mon fails on either side of real trouble.

Played and judged as the fault rounds are, by plans made by hand: chance seldom draws these pairs.
"""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tools.lab.faults.base import Lab
from tools.lab.random_faults.execution import execute_plan
from tools.lab.random_faults.invariants import find_violations
from tools.lab.random_faults.plan import HOLDER, Fault, Plan
from tools.lab.random_faults.record import RunRecord
from tools.lab.random_faults.recorder import Recorder
from tools.lab.random_faults.worker import start_lab

pytestmark = [pytest.mark.real_cluster, pytest.mark.timeout(300)]

STANDBY = 1
SPLIT = Fault("partition", HOLDER, 0.0, 16.0)


@pytest.fixture(scope="module")
def place() -> Iterator[tuple[Lab, Recorder]]:
    with start_lab(2) as place:
        yield place


def played(place: tuple[Lab, Recorder], *faults: Fault) -> RunRecord:
    facts = execute_plan(*place, Plan(0, 1, 2, faults))
    assert find_violations(facts) == (), facts.history
    return facts


def test_a_holder_in_a_split_brain_keeps_its_address_though_pacemaker_cannot_be_read(
    place: tuple[Lab, Recorder],
) -> None:
    facts = played(place, SPLIT, Fault("crm_mon_hangs", HOLDER, 5.0, 9.0))
    assert facts.moves == ()


def test_a_survivor_takes_over_in_time_though_pacemaker_cannot_be_read(
    place: tuple[Lab, Recorder],
) -> None:
    dies = Fault("power_loss", HOLDER, 1.0, 15.0)
    facts = played(place, Fault("crm_mon_fails", STANDBY, 0.0, 14.0), dies)
    (power,) = (put for put in facts.faults if put.kind.powers_off)
    (move,) = facts.moves
    assert move.at < power.clearing_at
