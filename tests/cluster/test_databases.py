"""Crashes of a database whose IP is a Dummy, so that clients can reach the restarted server.

Each crash runs with the setting from docs/databases.md, and again without it. The resource agent is
paused until the restarted server has responded to the client, so the result does not depend on
timing. The nodes have no `nft`, without which the Dummy cannot keep clients out.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from itertools import dropwhile
from math import inf
from typing import Any

import pytest

from tests.cluster.harness.cluster import Cluster
from tests.cluster.harness.history import Attempt
from tests.cluster.harness.pacemaker import parse_log_time
from tests.cluster.harness.scenario import scenario
from tests.cluster.harness.services.database import Database

MIN_RESPONSES = 10

Crash = Callable[[Cluster], float]
"""Crashes the primary, waits for the recovery, and returns the `time.monotonic()` of the crash."""


def get_database(cluster: Cluster) -> Database:
    assert isinstance(cluster.service, Database)
    return cluster.service


def list_responses(cluster: Cluster, crashed_at: float) -> list[Attempt]:
    """Return the writes that were acknowledged or refused after the client noticed a crash."""
    attempts = cluster.client.list_attempts(crashed_at)
    after_crash = dropwhile(lambda each: each.node or each.is_refused, attempts)
    return [each for each in after_crash if each.node or each.is_refused]


def crash_and_wait_for_responses(cluster: Cluster) -> float:
    crashed_at = time.monotonic()
    cluster.log(f"The database crashes on {cluster.active}")
    cluster.service.crash(cluster.active)
    cluster.wait(
        lambda: len(list_responses(cluster, crashed_at)) >= MIN_RESPONSES,
        "the restarted server responds to the client",
    )
    return crashed_at


def crash_and_promote(cluster: Cluster, node: str) -> float:
    with get_database(cluster).pause_resource_agent(cluster.active):
        crashed_at = crash_and_wait_for_responses(cluster)
        # The resource agents give both nodes about the same score, so either could be promoted.
        (other_node,) = set(cluster.nodes) - {node}
        cluster.ban(other_node)
    cluster.wait_for_log(f"Result of promote operation for .* on {node}: ok")
    cluster.wait_until_idle()
    cluster.wait_until_served(node)
    return crashed_at


def crash_and_promote_same_node(cluster: Cluster) -> float:
    return crash_and_promote(cluster, cluster.active)


def crash_and_promote_other_node(cluster: Cluster) -> float:
    return crash_and_promote(cluster, cluster.standby)


def crash_during_switchover(cluster: Cluster) -> float:
    with get_database(cluster).pause_resource_agent(cluster.active):
        assert cluster.request_move("--no-wait").returncode == 0
        cluster.wait_for_log("Initiating notify operation .*pre_notify_demote")
        crashed_at = crash_and_wait_for_responses(cluster)
    cluster.wait(cluster.count_restarts, "a node is promoted")
    cluster.wait_until_unbanned()
    cluster.wait_until_served()
    return crashed_at


def count_writes_before_promotion(cluster: Cluster, crash: Crash) -> int:
    """Crash the primary, and count the writes that it acknowledges before it is promoted again."""
    for node in cluster.nodes:
        cluster.run("rm /usr/sbin/nft", node)
    crashed_at = crash(cluster)
    pattern = f"Requesting local execution of promote operation for .* on {cluster.active}"
    promoted_at = min(map(parse_log_time, cluster.pacemaker.search_logs(pattern)), default=inf)
    responses = [each for each in list_responses(cluster, crashed_at) if each.at < promoted_at]
    writes = sum(each.node == cluster.active for each in responses)
    refusals = sum(each.is_refused for each in responses)
    cluster.log(f"Before its promotion, the server acknowledged {writes} and refused {refusals}")
    assert writes + refusals >= MIN_RESPONSES, "The client did not reach the restarted server"
    return writes


for_each_crash = pytest.mark.parametrize(
    "crash", [crash_and_promote_same_node, crash_and_promote_other_node, crash_during_switchover]
)
# After the ban of a switchover has ended, Pacemaker can promote the old primary again.
LIMITS: Mapping[str, Any] = {"downtime_seconds": 120, "moves": 2, "restarts": 2}


@for_each_crash
@scenario("mariadb", lost_writes=5, **LIMITS)  # Replication can lag behind the acknowledgment.
@scenario("redis", **LIMITS)
def test_restarted_database_acknowledges_no_write_before_promotion(
    cluster: Cluster, crash: Crash
) -> None:
    assert count_writes_before_promotion(cluster, crash) == 0


@for_each_crash
@scenario("mariadb", "redis", lost_writes=1000, **LIMITS)
def test_database_without_the_setting_acknowledges_writes_before_promotion(
    cluster: Cluster, crash: Crash
) -> None:
    get_database(cluster).remove_read_only_setting()
    assert count_writes_before_promotion(cluster, crash) >= MIN_RESPONSES


@scenario("redis", **LIMITS)
def test_redis_starts_read_only_after_config_rewrite(cluster: Cluster) -> None:
    """`CONFIG REWRITE` deletes `replicaof` from a primary's main file, but not from an include."""
    cluster.run("chown redis /etc/redis /etc/redis/lab.conf", cluster.active)
    assert cluster.run("redis-cli config rewrite", cluster.active).strip() == "OK"
    assert count_writes_before_promotion(cluster, crash_and_promote_other_node) == 0
