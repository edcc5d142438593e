"""What `test_arbiter_outage.py` shares with other tests."""

from __future__ import annotations

from tests.simulation.faults import Fault

PARTITION = Fault("partition", at=1.0, seconds=40.0)
