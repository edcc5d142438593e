"""What `test_alerts.py` shares with other tests."""

from __future__ import annotations

import time

from tests.cluster.harness.cluster import Cluster
from tools.lab.limits import Limit


def observe_with_reconciler(cluster: Cluster, seconds: float) -> list[str]:
    """Run the reconciler often, so that a wrong alert needs no full minute. Return the states."""
    deadline, states = time.monotonic() + seconds, []
    while time.monotonic() < deadline:
        cluster.observe(Limit.HEARTBEAT.seconds)
        cluster.run_reconciler()
        states.append(cluster.read_status()["state"])
    return states
