"""Tests for agents that are too old for the stack."""

from __future__ import annotations

import json

from tests.support.cluster_driver import Cluster
from tests.support.invocations import messages


def test_old_reports_are_rejected(cluster: Cluster) -> None:
    cluster.settle_on_n1()
    before, report = cluster.item(), cluster.runs("n1")
    for version in (1, 2):
        detail = json.dumps(report.to_detail() | {"schema_version": version})
        rejected = cluster.send(report, Detail=detail)
        assert "upgrade eip-agent" in messages(rejected)
    assert cluster.item() == before
