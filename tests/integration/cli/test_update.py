"""Tests the upgrade from 0.2 by running the operator's commands from docs/deploy.md.

Reports simulate the nodes, and the stack runs the new version throughout.
"""

from __future__ import annotations

import json
import shlex

from tests.e2e.docs.pages import read_blocks
from tests.integration.cli.conftest import Run
from tests.support.cluster_driver import Cluster
from tests.support.invocations import messages
from tests.support.local_arbiter import Local

NOT_REPORTING = "n1 stopped reporting"


def assert_old_reports_are_rejected(cluster: Cluster) -> None:
    before, report = cluster.item(), cluster.runs("n1")
    for version in (1, 2):
        detail = json.dumps(report.to_detail() | {"schema_version": version})
        rejected = cluster.send(report, Detail=detail)
        assert "pause the cluster, then upgrade eip-agent" in messages(rejected)
    assert cluster.item() == before


def test_pause_keeps_the_address_on_the_active_node_while_its_reports_are_rejected(
    cluster: Cluster, local: Local, run: Run
) -> None:
    def run_step(command: str) -> str:
        result = run(*shlex.split(command.replace(" web", f" {cluster.id}"))[1:])
        return " ".join(result.out.split())

    steps = [block.text for block in read_blocks("deploying.md") if block.mark == "update"]
    pause, deploy, install, check, resume = steps
    local.wait(-120)  # Make the last report of n1 overdue by the time of the check.
    local.settle_on_n1(cluster)
    assert "is paused" in run_step(pause)

    assert deploy.startswith("make deploy")
    assert_old_reports_are_rejected(cluster)

    # Contrary to the documentation, the standby node is upgraded first, and it claims the address.
    assert "eip-agent" in install
    local.deliver(local.n1_dies(cluster))
    assert "otherwise R070 would apply" in str(local.telemetry), "only the pause prevents the move"
    assert NOT_REPORTING in run_step(check)

    cluster.send(cluster.stands_by("n2"))
    cluster.send(cluster.runs("n1", next_report_within_ms=60_000))
    assert NOT_REPORTING not in run_step(check)
    run_step(resume)
    assert (cluster.world.holder(), cluster.address.term) == ("n1", 1)

    local.wait(600)
    local.deliver(local.n1_dies(cluster))
    assert cluster.world.holder() == "n2"
