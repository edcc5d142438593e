"""What `test_witness.py` shares with other tests."""

from __future__ import annotations

from tests.simulation.faults import Fault

FAILED_START = (
    Fault("delayed_reports", 0, 45, node=0, amount=0.5),
    Fault("broken_service", 0, 45, node=1),
    Fault("standby_mode", 3, 42, node=0),
)
"""The active node sees the service start on n2. Its report arrives after that start has failed."""
