"""Tests for how `doctor` and failover requests use Pacemaker's scheduler predictions."""

from __future__ import annotations

from typing import Any

import pytest

from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter

pytestmark = pytest.mark.usefixtures("each_store")

BANNED: dict[str, Any] = {"could_run": False}
CANNOT_RUN = "Pacemaker would not run eip on n2"


def report_prediction(cluster: Cluster, local: LocalArbiter, **prediction: Any) -> None:
    """Make n1 the active node and n2 a standby node that reports the given prediction."""
    local.settle_on_n1(cluster)
    local.deliver(cluster.runs("n1", for_ms=0))
    local.deliver(cluster.stands_by("n2", **prediction))


@pytest.mark.slow
def test_doctor_reports_a_problem_until_the_ban_is_cleared(
    cluster: Cluster, local: LocalArbiter
) -> None:
    report_prediction(cluster, local, **BANNED)
    response = local.query("doctor", cluster)
    assert (response["outcome"], CANNOT_RUN in response["message"]) == ("problems", True)
    local.deliver(cluster.stands_by("n2"))
    assert local.query("doctor", cluster)["outcome"] == "ok"


@pytest.mark.parametrize("action", ["switchover", "failover"])
def test_request_is_left_to_the_agent_although_a_failover_would_not_work(
    cluster: Cluster, local: LocalArbiter, action: str
) -> None:
    report_prediction(cluster, local, **BANNED)
    assert local.request_failover(cluster, action=action, dry_run=True)["outcome"] == "would-move"
    assert local.request_failover(cluster, action=action)["outcome"] == "accepted"


@pytest.mark.parametrize(
    ("could_run", "force", "codes"),
    [
        (False, True, ["may_stay_down", "unchecked"]),
        (False, False, ["may_stay_down"]),
        (True, True, ["unchecked"]),
        (True, False, []),
    ],
)
def test_preview_warns_of_a_negative_prediction_and_of_every_forced_request(
    cluster: Cluster, local: LocalArbiter, could_run: bool, force: bool, codes: list[str]
) -> None:
    report_prediction(cluster, local, could_run=could_run)
    preview = local.request_failover(cluster, force=force, dry_run=True)
    assert [warning["code"] for warning in preview["warnings"]] == codes


def test_claim_is_granted_regardless_of_the_prediction(
    cluster: Cluster, local: LocalArbiter
) -> None:
    report_prediction(cluster, local, **BANNED)
    local.deliver(cluster.report("n1", for_ms=0))
    local.deliver(cluster.claims("n2", lost=(), **BANNED))
    assert (cluster.holder, cluster.address.decision.rule) == ("n2", "resource-stopped")


def test_unknown_result_is_a_problem_but_leaves_a_request_to_the_agent(
    cluster: Cluster, local: LocalArbiter
) -> None:
    report_prediction(cluster, local, could_run=None)
    response = local.query("doctor", cluster)
    assert response["outcome"] == "problems"
    assert "could run the service" not in str(response["checks"])
    assert local.request_failover(cluster)["outcome"] == "accepted"
