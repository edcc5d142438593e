"""Runs the loop in docs/operations.md that moves all services out of an Availability Zone."""

from __future__ import annotations

import os
import shlex
import shutil
import subprocess
import sys
import time

import pytest

from tests import ROOT
from tests.docs.pages import read_blocks
from tests.support.cli.healthy_cluster import make_healthy
from tests.support.cluster_driver import Cluster
from tests.support.prerequisites import require
from tests.support.stack_fixtures import NewCluster

pytestmark = [pytest.mark.timeout(600), pytest.mark.slow]


def start_loop() -> subprocess.Popen[bytes]:
    (block,) = read_blocks("operations.md", "Move all services out of an Availability Zone")
    wrapper = f'eip-arbiter() {{ {shlex.quote(sys.executable)} -m eip_arbiter_cli "$@"; }}\n'
    environment = os.environ | {"PYTHONPATH": os.pathsep.join(sys.path)}
    return subprocess.Popen(["bash", "-euc", wrapper + block.text], env=environment, cwd=ROOT)


def act_as_nodes(cluster: Cluster) -> None:
    """Complete a pending request for n2, or else send each node's periodic report."""
    if request := cluster.address.decision.request:
        cluster.send(cluster.stands_by("n1", could_run=None))
        cluster.send(cluster.keeps_claiming("n2", lost=()))
        cluster.send(cluster.completes("n2", request.id, for_ms=0))
    for node in cluster.world.nodes:
        build = cluster.runs if node == cluster.holder else cluster.stands_by
        cluster.send(build(node, next_report_within_ms=60_000))


@pytest.mark.usefixtures("shell")
def test_loop_switches_over_only_the_clusters_that_are_active_in_the_zone(
    new_cluster: NewCluster,
) -> None:
    require("jq", available=shutil.which("jq") is not None)
    # n1 is in zone a, which the page uses. n2 is in zone b.
    outside = make_healthy(new_cluster())
    outside.local.switch_over(outside)
    inside = [make_healthy(new_cluster()) for _ in range(2)]
    clusters = [outside, *inside]
    outside.local.fleet.save_cluster_ids(frozenset(cluster.id for cluster in clusters))
    terms = [cluster.address.decision.term for cluster in clusters]

    with start_loop() as loop:
        while loop.poll() is None:
            for cluster in clusters:
                act_as_nodes(cluster)
            time.sleep(1)

    assert loop.returncode == 0
    assert [cluster.holder for cluster in clusters] == ["n2"] * 3
    assert [
        cluster.address.decision.term - term for cluster, term in zip(clusters, terms, strict=True)
    ] == [
        0,
        1,
        1,
    ]
