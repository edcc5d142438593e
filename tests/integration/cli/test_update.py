"""Tests that a pause protects a cluster whose agents are too old for the stack.

Reports simulate the nodes, and the stack runs the new version throughout.
"""

from __future__ import annotations

import json

from tests.support.cli_fixtures import Run
from tests.support.cluster_driver import Cluster
from tests.support.invocations import messages
from tests.support.local_arbiter import LocalArbiter

NOT_REPORTING = "n1 stopped reporting"


def assert_old_reports_are_rejected(cluster: Cluster) -> None:
    before, report = cluster.item(), cluster.runs("n1")
    for version in (1, 2):
        detail = json.dumps(report.to_detail() | {"schema_version": version})
        rejected = cluster.send(report, Detail=detail)
        assert "pause the cluster, then upgrade eip-agent" in messages(rejected)
    assert cluster.item() == before


def test_pause_keeps_the_address_on_the_active_node_while_its_reports_are_rejected(
    cluster: Cluster, local: LocalArbiter, run: Run
) -> None:
    def run_step(command: str, *options: str) -> str:
        result = run(command, cluster.id, *options)
        return " ".join(result.out.split())

    local.wait(-120)  # Make the last report of n1 overdue by the time of the check.
    local.settle_on_n1(cluster)
    assert "is paused" in run_step("pause", "--minutes", "240", "-m", "upgrade")

    assert_old_reports_are_rejected(cluster)

    # The standby node is upgraded first, and it claims the address.
    local.deliver(local.time_out_n1(cluster))
    assert "otherwise R070 would apply" in str(local.telemetry), "only the pause prevents the move"
    assert NOT_REPORTING in run_step("status")

    cluster.send(cluster.stands_by("n2"))
    cluster.send(cluster.runs("n1", next_report_within_ms=60_000))
    assert NOT_REPORTING not in run_step("status")
    run_step("resume", "--yes")
    assert (cluster.world.holder(), cluster.address.term) == ("n1", 1)

    local.wait(600)
    local.deliver(local.time_out_n1(cluster))
    assert cluster.world.holder() == "n2"
