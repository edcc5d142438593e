"""Tests for a node that is silent just after it got the IP. A move can cut its connections."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter

pytestmark = pytest.mark.slow


def count_seconds_until_n1_has_ip(
    cluster: Cluster, local: LocalArbiter, partition_age_ms: int
) -> int:
    """Let n1 claim the IP every second from a partition of the given age, while n2 is silent."""
    for seconds in range(30):
        if cluster.world.holder() == "n1":
            return seconds
        age_ms = partition_age_ms + 1_000 * seconds
        claim = cluster.claims("n1", state="started", lost=("n2",), for_ms=age_ms)
        local.deliver(replace(claim, suspects={"n2": age_ms}), after_seconds=1)
    raise AssertionError("n1 did not get the IP")


def test_node_gets_time_to_reconnect_after_a_move_during_the_same_split_brain(
    cluster: Cluster, local: LocalArbiter
) -> None:
    local.settle_on_n1(cluster)
    local.deliver(local.time_out_n1(cluster))
    assert count_seconds_until_n1_has_ip(cluster, local, partition_age_ms=10_000) == 23


def test_node_that_dies_just_after_a_move_gets_no_extra_time(
    cluster: Cluster, local: LocalArbiter
) -> None:
    local.settle_on_n1(cluster)
    local.deliver(cluster.stands_by("n1"))
    local.deliver(cluster.claims("n2", lost=()))
    assert count_seconds_until_n1_has_ip(cluster, local, partition_age_ms=0) == 4


def test_switchover_completes_although_its_target_is_silent_after_the_move(
    cluster: Cluster, local: LocalArbiter
) -> None:
    local.settle_on_n1(cluster)
    local.request_failover(cluster)
    local.deliver(cluster.stands_by("n1"))
    local.deliver(cluster.claims("n2", lost=()))
    for _ in range(2):
        local.deliver(cluster.stands_by("n1"), after_seconds=9.5)
    local.deliver(cluster.completes("n2"))
    newest = local.query("history", cluster)["entries"][0]
    assert newest["facts"]["request_outcome"] == "completed"
