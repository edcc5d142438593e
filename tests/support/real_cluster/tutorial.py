"""What `test_tutorial.py` shares with other tests."""

from __future__ import annotations

from tests.cluster.harness.cluster import Cluster
from tests.cluster.harness.terminal import Terminal


def open_terminal(cluster: Cluster) -> Terminal:
    return Terminal(cluster.environment, cluster.log, cluster.client.network)
