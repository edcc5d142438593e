"""What a node's Pacemaker would do, beside the rules: in plan, doctor and the fitness of orders."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest
from eip_arbiter.api.requests import RefusedError
from eip_contract.report import ReasonCode
from support.cluster_driver import Cluster
from support.local_arbiter import Local

pytestmark = pytest.mark.long

BAN = "constraint cli-ban-eip-on-n2 keeps eip off"
BANNED = {
    "could_run": False,
    "next_node": "",
    "reason": BAN,
    "reason_code": ReasonCode.BANNED_BY_COMMAND,
}
UNASKED = {"could_run": None, "next_node": None}
COULD_NOT = f"n2 cannot run eip: Pacemaker reports “{BAN}”"


def heard(cluster: Cluster, local: Local, **word: Any) -> None:
    """n1 holds and runs it, and n2 stands by and says this of its Pacemaker."""
    local.settle_on_n1(cluster)
    local.hear(cluster.runs("n1", for_ms=0))
    local.hear(cluster.stands_by("n2", **word))


def plan(local: Local, cluster: Cluster) -> dict[str, Any]:
    (address,) = local.query("plan", cluster, node="n1")["addresses"]
    return dict(address)


def test_a_ban_makes_doctor_ill_and_its_end_makes_it_well(cluster: Cluster, local: Local) -> None:
    heard(cluster, local, **BANNED)
    answer = local.query("doctor", cluster)
    assert (answer["outcome"], COULD_NOT in answer["message"]) == ("problems", True)
    local.hear(cluster.stands_by("n2"))
    assert local.query("doctor", cluster)["outcome"] == "ok"


def test_a_plan_tells_that_nobody_would_serve(cluster: Cluster, local: Local) -> None:
    heard(cluster, local, **BANNED)
    address = plan(local, cluster)
    assert (address["to"], address["rule"]) == (None, "R999")
    assert (address["pacemaker"], address["reasons"]) == ({"n2": ""}, [COULD_NOT])
    nobody = f"no node would serve {cluster.public_ip} (eip): {COULD_NOT}"
    assert address["message"] == f"if n1 fails now, {nobody}; Pacemaker starts eip nowhere"


def test_a_plan_tells_that_nobody_said_what_pacemaker_would_do(
    cluster: Cluster, local: Local
) -> None:
    heard(cluster, local, **UNASKED)
    address = plan(local, cluster)
    assert (address["to"], address["rule"], address["pacemaker"]) == ("n2", "R070", {})
    assert "no node has reported where Pacemaker starts eip" in address["message"]
    assert address["reasons"] == ["n2 has not yet reported where Pacemaker would start eip"]


def test_a_plan_follows_pacemaker_where_the_rules_would_prefer_another_node(
    new_cluster: Callable[..., Cluster], local: Local
) -> None:
    cluster = new_cluster(3, instance_tags={"n3": {"eip-arbiter:priority": "5"}})
    heard(cluster, local)
    local.hear(cluster.stands_by("n3", next_node="n2"))
    address = plan(local, cluster)
    assert (address["to"], address["pacemaker"]) == ("n2", {"n2": "n2", "n3": "n2"})


def test_a_plan_tells_where_the_address_does_not_follow_pacemaker(
    new_cluster: Callable[..., Cluster], local: Local
) -> None:
    cluster = new_cluster(3, instance_tags={"n3": {"eip-arbiter:nofailover": "true"}})
    heard(cluster, local, next_node="n3")
    local.hear(cluster.stands_by("n3"))
    assert plan(local, cluster)["to"] == "n2", "Pacemaker tries it next"
    heard(cluster, local, next_node="n3", could_run=False)
    address = plan(local, cluster)
    assert address["to"] is None
    assert address["message"].startswith("if n1 fails now, no node would serve ")
    assert address["message"].endswith("; Pacemaker starts eip on n3")
    assert "n3 is tagged nofailover" in address["reasons"]


def test_a_plan_tells_that_the_nodes_differ(
    new_cluster: Callable[..., Cluster], local: Local
) -> None:
    cluster = new_cluster(3)
    heard(cluster, local)
    local.hear(cluster.stands_by("n3"))
    assert (
        "the nodes disagree on where Pacemaker starts eip (n2 says n2, n3 says n3)"
        in plan(local, cluster)["message"]
    )


def test_an_order_to_a_node_that_could_not_run_it_takes_force(
    cluster: Cluster, local: Local
) -> None:
    heard(cluster, local, **BANNED)
    with pytest.raises(RefusedError, match=COULD_NOT):
        local.order(cluster)
    assert local.order(cluster, force=True)["outcome"] == "accepted"


def test_a_claim_is_granted_whatever_the_scheduler_said(cluster: Cluster, local: Local) -> None:
    heard(cluster, local, **BANNED)
    local.hear(cluster.report("n1", cause="release", for_ms=0))
    local.hear(cluster.claims("n2", lost=(), **BANNED))
    assert (cluster.holder, cluster.address.rule) == ("n2", "R061")


def test_a_plan_does_not_count_on_the_node_that_has_just_died(
    cluster: Cluster, local: Local
) -> None:
    """Its last word, some seconds ago, was that it runs the service."""
    heard(cluster, local)
    local.hear(local.n1_dies(cluster))
    local.hear(cluster.runs("n2", lost=("n1",), for_ms=0))
    (address,) = local.query("plan", cluster, node="n2")["addresses"]
    assert (address["from"], address["to"], address["pacemaker"]) == ("n2", None, {})
