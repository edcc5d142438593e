"""What `test_commands.py` shares with other tests."""

from __future__ import annotations

import pytest

from tests.support.cluster_driver import Cluster


def make_healthy(cluster: Cluster) -> Cluster:
    """Make n1 the active node and n2 a ready standby node, then run the reconciler."""
    cluster.settle_on_n1()
    # No agent repeats these reports, so they must stay fresh throughout a slow test.
    cluster.send(cluster.runs("n1", next_report_within_ms=60_000))
    cluster.send(cluster.stands_by("n2", next_report_within_ms=60_000))
    cluster.aws.invoke("Reconciler", {})
    return cluster


@pytest.fixture
def web(cluster: Cluster) -> Cluster:
    """Return a healthy cluster."""
    return make_healthy(cluster)
