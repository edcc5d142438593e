"""A cluster that cannot be evaluated must not hide the other clusters."""

from __future__ import annotations

import itertools
from unittest.mock import Mock

from eip_arbiter.health.checker import ClusterRecord, HealthChecker

from tests.support.builders import NOW, POLICY, snapshot
from tests.support.health.problems import n1, n2


def test_error_in_the_evaluation_makes_the_cluster_at_risk() -> None:
    checker = HealthChecker(POLICY, clock=Mock(side_effect=OverflowError("too late")))
    (problem,) = checker.check_record(ClusterRecord("web", snapshot())).problems
    assert (problem.severity, problem.details) == ("warning", "Reason: OverflowError: too late.")


def test_list_evaluates_each_cluster_as_of_its_read():
    state = snapshot(n1(next_report_within_ms=250), n2(next_report_within_ms=250))
    reader = Mock(list_cluster_ids=lambda: {"web"})
    reader.read_clusters.return_value = [ClusterRecord("web", state)]
    clock = Mock(side_effect=itertools.chain([NOW, NOW], itertools.repeat(NOW + 5_000)))
    (cluster,) = HealthChecker(POLICY, clock).check_fleet(reader).clusters
    assert cluster.problems == ()
