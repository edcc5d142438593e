"""What `test_timeline.py` shares with other tests."""

from __future__ import annotations

import json
import time

from tests.cluster.harness.history import find_gaps
from tools.lab.deployment import CLUSTER_ID

TOLERANCE_SECONDS = 2


def wait_for_grant(cluster):
    """Return the complete entry of the move to the standby node."""
    cluster.wait_until_served(cluster.standby)
    cluster.wait_until_idle()
    cluster.observe(3)

    def read_grant():
        entries = json.loads(cluster.run_cli("history", CLUSTER_ID, "--json").stdout)["entries"]
        return next(each for each in entries if each["kind"] == "grant")

    cluster.wait(lambda: read_grant()["facts"]["node"] == cluster.standby, "the grant is recorded")
    cluster.run_reconciler()
    return read_grant()


def measure_gap_seconds(cluster):
    since = cluster.started_at
    gaps = find_gaps(cluster.client.list_attempts(since), since, time.monotonic())
    return sum(gap.end - gap.start for gap in gaps)
