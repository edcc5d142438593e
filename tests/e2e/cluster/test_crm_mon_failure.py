"""Tests that a failing `crm_mon` neither causes a failover nor prevents one.

The tests use the runner and the invariant checks of `tools.lab.random_faults`. They have fixed
plans, because random plans rarely contain these pairs of faults.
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
PARTITION = Fault("partition", HOLDER, 0.0, 16.0)


@pytest.fixture(scope="module")
def lab() -> Iterator[tuple[Lab, Recorder]]:
    with start_lab(2) as lab:
        yield lab


def run_and_check(lab: tuple[Lab, Recorder], *faults: Fault) -> RunRecord:
    record = execute_plan(*lab, Plan(0, 1, 2, faults))
    assert find_violations(record) == (), record.history
    return record


def test_active_node_keeps_the_ip_in_a_split_brain_while_crm_mon_hangs(
    lab: tuple[Lab, Recorder],
) -> None:
    record = run_and_check(lab, PARTITION, Fault("crm_mon_hangs", HOLDER, 5.0, 9.0))
    assert record.moves == ()


def test_standby_node_takes_over_in_time_while_crm_mon_fails(
    lab: tuple[Lab, Recorder],
) -> None:
    power_loss = Fault("power_loss", HOLDER, 1.0, 15.0)
    record = run_and_check(lab, Fault("crm_mon_fails", STANDBY, 0.0, 14.0), power_loss)
    (injected,) = (fault for fault in record.faults if fault.kind.powers_off)
    (move,) = record.moves
    assert move.at < injected.clearing_at
