"""Tests for how `doctor` and failover requests use Pacemaker's scheduler predictions."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest
from eip_arbiter.api.requests import RefusedError
from eip_contract.report import ReasonCode

from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter

BAN = "constraint cli-ban-eip-on-n2 bans eip"
BANNED = {
    "could_run": False,
    "next_node": "",
    "reason": BAN,
    "reason_code": ReasonCode.BANNED_BY_COMMAND,
}
NO_PREDICTION = {"could_run": None, "next_node": None}
CANNOT_RUN = f"n2 cannot run eip: Pacemaker reports “{BAN}”"


def report_prediction(cluster: Cluster, local: LocalArbiter, **prediction: Any) -> None:
    """Make n1 the active node and n2 a standby node that reports the given prediction."""
    local.settle_on_n1(cluster)
    local.deliver(cluster.runs("n1", for_ms=0))
    local.deliver(cluster.stands_by("n2", **prediction))


def plan(local: LocalArbiter, cluster: Cluster) -> dict[str, Any]:
    (address,) = local.query("doctor", cluster)["failovers"]
    return dict(address)


def test_doctor_reports_a_problem_until_the_ban_is_cleared(
    cluster: Cluster, local: LocalArbiter
) -> None:
    report_prediction(cluster, local, **BANNED)
    response = local.query("doctor", cluster)
    assert (response["outcome"], CANNOT_RUN in response["message"]) == ("problems", True)
    local.deliver(cluster.stands_by("n2"))
    assert local.query("doctor", cluster)["outcome"] == "ok"


def test_plan_predicts_that_no_node_would_serve_when_the_standby_node_is_banned(
    cluster: Cluster, local: LocalArbiter
) -> None:
    report_prediction(cluster, local, **BANNED)
    address = plan(local, cluster)
    assert (address["to"], address["rule"]) == (None, "R999")
    assert (address["pacemaker"], address["reasons"]) == ({"n2": ""}, [CANNOT_RUN])
    expected = f"no node would serve {cluster.public_ip} (eip): {CANNOT_RUN}"
    assert address["message"] == f"If n1 fails now, {expected}; Pacemaker starts eip nowhere."


def test_plan_notes_when_no_node_has_reported_a_prediction(
    cluster: Cluster, local: LocalArbiter
) -> None:
    report_prediction(cluster, local, **NO_PREDICTION)
    address = plan(local, cluster)
    assert (address["to"], address["rule"], address["pacemaker"]) == ("n2", "R070", {})
    assert "no node has reported where Pacemaker starts eip" in address["message"]
    assert address["reasons"] == ["n2 has not yet reported where Pacemaker would start eip"]


def test_plan_follows_pacemaker_when_the_rules_prefer_another_node(
    new_cluster: Callable[..., Cluster], local: LocalArbiter
) -> None:
    cluster = new_cluster(3)
    chosen = max("n2", "n3", key=cluster.instance)  # The rules prefer the lower instance ID.
    report_prediction(cluster, local, next_node=chosen)
    local.deliver(cluster.stands_by("n3", next_node=chosen))
    address = plan(local, cluster)
    assert (address["to"], address["pacemaker"]) == (chosen, {"n2": chosen, "n3": chosen})


def test_plan_does_not_follow_pacemaker_to_a_node_that_cannot_get_the_ip(
    new_cluster: Callable[..., Cluster], local: LocalArbiter
) -> None:
    cluster = new_cluster(3)
    report_prediction(cluster, local, next_node="n3")
    local.deliver(cluster.stands_by("n3"))
    n3 = cluster.snapshot.nodes[cluster.instance("n3")]
    local.arbiter.store.register(cluster.id, replace(n3, missing_private_ips=n3.private_ips), ())
    assert plan(local, cluster)["to"] == "n2", "Pacemaker tries n2 after n3"
    report_prediction(cluster, local, next_node="n3", could_run=False)
    address = plan(local, cluster)
    assert address["to"] is None
    assert address["message"].startswith("If n1 fails now, no node would serve ")
    assert address["message"].endswith("; Pacemaker starts eip on n3.")
    assert f"n3 does not have the private IP {n3.private_ips[0]}" in address["reasons"]


def test_plan_notes_when_the_predictions_of_the_nodes_differ(
    new_cluster: Callable[..., Cluster], local: LocalArbiter
) -> None:
    cluster = new_cluster(3)
    report_prediction(cluster, local)
    local.deliver(cluster.stands_by("n3"))
    assert (
        "the nodes disagree on where Pacemaker starts eip (n2 says n2, n3 says n3)"
        in plan(local, cluster)["message"]
    )


def test_failover_to_a_banned_node_requires_force(cluster: Cluster, local: LocalArbiter) -> None:
    report_prediction(cluster, local, **BANNED)
    with pytest.raises(RefusedError, match=CANNOT_RUN):
        local.request_failover(cluster)
    assert local.request_failover(cluster, force=True)["outcome"] == "accepted"


def test_claim_is_granted_regardless_of_the_prediction(
    cluster: Cluster, local: LocalArbiter
) -> None:
    report_prediction(cluster, local, **BANNED)
    local.deliver(cluster.report("n1", cause="release", for_ms=0))
    local.deliver(cluster.claims("n2", lost=(), **BANNED))
    assert (cluster.holder, cluster.address.rule) == ("n2", "R061")


def test_plan_excludes_a_node_that_just_failed(cluster: Cluster, local: LocalArbiter) -> None:
    """The last report of n1 is only seconds old and shows the service as running."""
    report_prediction(cluster, local)
    local.deliver(local.time_out_n1(cluster))
    local.deliver(cluster.runs("n2", lost=("n1",), for_ms=0))
    (address,) = local.query("doctor", cluster)["failovers"]
    assert (address["from"], address["to"], address["pacemaker"]) == ("n2", None, {})


@pytest.mark.parametrize("force", [False, True])
def test_configured_constraint_refuses_a_failover_but_an_agents_ban_can_be_forced(
    cluster: Cluster, local: LocalArbiter, force: bool
) -> None:
    banned: dict[str, Any] = {**BANNED, "reason_code": ReasonCode.BANNED_BY_CONSTRAINT}
    report_prediction(cluster, local, **banned, reason_subject="location-eip-n2--INFINITY")
    with pytest.raises(RefusedError, match="change or delete the constraint"):
        local.request_failover(cluster, force=force, dry_run=True)
    local.deliver(cluster.stands_by("n2", **banned, reason_subject="eip-arbiter-merge-eip"))
    assert local.request_failover(cluster, force=True, dry_run=True)["outcome"] == "would-move"


@pytest.mark.parametrize("code", [ReasonCode.AGENT_MISSING, ReasonCode.INTERFACE_MISSING])
def test_unmet_requirement_is_a_problem_and_refuses_a_requested_move(
    cluster: Cluster, local: LocalArbiter, code: ReasonCode
) -> None:
    report_prediction(cluster, local, could_run=False, reason="missing", reason_code=code)
    response = local.query("doctor", cluster)
    assert (response["outcome"], "eip-agent doctor" in str(response)) == ("problems", True)
    with pytest.raises(RefusedError, match="its agent reports"):
        local.request_failover(cluster, force=True, dry_run=True)


def test_node_without_its_interface_is_not_advised_to_end_standby_mode(
    cluster: Cluster, local: LocalArbiter
) -> None:
    report_prediction(cluster, local)
    report = cluster.stands_by("n2", could_run=False, reason_code=ReasonCode.INTERFACE_MISSING)
    local.deliver(replace(report, pacemaker=replace(report.pacemaker, state="standby")))
    assert local.query("status", cluster)["problems"][0]["command"] == "eip-agent doctor"
