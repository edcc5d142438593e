"""A cluster that cannot be evaluated must not hide the other clusters."""

from __future__ import annotations

from unittest.mock import Mock

from eip_arbiter.health.checker import ClusterRecord, HealthChecker

from tests.support.builders import POLICY, snapshot


def test_error_in_the_evaluation_makes_the_cluster_at_risk() -> None:
    checker = HealthChecker(POLICY, clock=Mock(side_effect=OverflowError("too late")))
    (problem,) = checker.check_record(ClusterRecord("web", snapshot())).problems
    assert (problem.severity, problem.details) == ("warning", "Reason: OverflowError: too late.")
