"""Tests Pacemaker crashes and membership changes in a three-node cluster.

The tests use the runner and the invariant checks of `tools.lab.random_faults`, with fixed plans.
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

CRASH_SECONDS = 1.5
PROBE_DELAY_SECONDS = 38.0
"""Longer than the agent's grace period for a Pacemaker status that contradicts its own record."""


@pytest.fixture(scope="module")
def lab() -> Iterator[tuple[Lab, Recorder]]:
    with start_lab(3) as lab:
        yield lab


def test_ip_stays_on_the_active_node_if_only_pacemaker_crashes(lab: tuple[Lab, Recorder]) -> None:
    """Another node claims the IP immediately, but the active node reports in time to keep it."""
    record = execute_plan(*lab, Plan(0, 2, 3, (Fault("kill_pacemaker", HOLDER, 0.0, 6.0),)))
    assert find_violations(record) == (), record.history
    assert record.moves == (), record.history


def test_active_node_keeps_the_ip_until_restarted_pacemaker_has_probed_it(
    lab: tuple[Lab, Recorder],
) -> None:
    """Pacemaker delays the probe while a standby node without AWS access tries to start."""
    outages = [Fault("aws_refused", standby, 0.0, PROBE_DELAY_SECONDS) for standby in (1, 2)]
    crash = Fault("kill_pacemaker", HOLDER, 1.0, CRASH_SECONDS)
    record = execute_plan(*lab, Plan(0, 4, 3, (*outages, crash)))
    assert find_violations(record) == (), record.history
    assert record.moves == ()


def test_ip_moves_when_the_active_node_is_removed_and_stays_when_it_rejoins(
    lab: tuple[Lab, Recorder],
) -> None:
    """Corosync's quorum mode changes both when the node is removed and when it rejoins."""
    record = execute_plan(*lab, Plan(0, 4, 3, (Fault("leaves_and_joins", HOLDER, 0.0, 4.0),)))
    assert find_violations(record) == (), record.history
    assert len(record.moves) == 1
