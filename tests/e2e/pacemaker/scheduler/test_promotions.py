"""Tests the forecast for promotable clones."""

from __future__ import annotations

from eip_agent.node_state import Placement

from tests.support.agent.cibs import cib, clone, op_history, primitive
from tests.support.agent.offline_cluster import BAN_ON_N2, EIP, OfflineCluster

DB = clone(primitive("db", kind="Stateful"), "promotable=true")
SINGLE_INSTANCE_DB = DB.replace(
    "</meta_attributes>", "<nvpair id='x' name='clone-max' value='1'/></meta_attributes>", 1
)
PROMOTED = {
    "n1": op_history("db", task="promote", kind="Stateful"),
    "n2": op_history("db", kind="Stateful"),
}


def test_unpromoted_instance_with_score_takes_over(cluster: OfflineCluster) -> None:
    scores = {"n1": "master-db=10", "n2": "master-db=5"}
    text = cib(DB, nodes=PROMOTED, transient=scores)
    assert cluster.predict(text, resource="db") == Placement(could_run=True, next_node="n2")


def test_unpromoted_instance_without_score_does_not_take_over(cluster: OfflineCluster) -> None:
    text = cib(DB, nodes=PROMOTED, transient={"n1": "master-db=10"})
    placement = cluster.predict(text, resource="db")
    assert (placement.could_run, placement.next_node) == (False, "")


def test_promotion_is_unknown_if_instance_has_not_started(cluster: OfflineCluster) -> None:
    text = cib(SINGLE_INSTANCE_DB, nodes={**PROMOTED, "n2": ""}, transient={"n1": "master-db=10"})
    placement = cluster.predict(text, resource="db")
    assert (placement.could_run, placement.next_node) == (None, None)
    assert "depends on its resource agent" in placement.reason


WITH_PROMOTED = (
    "<rsc_colocation id='co' rsc='eip' with-rsc='c' with-rsc-role='Promoted' score='INFINITY'/>"
    "<rsc_order id='oo' first='c' first-action='promote' then='eip' then-action='start'/>"
)


def test_placement_is_unknown_if_it_depends_on_unknown_promotion(cluster: OfflineCluster) -> None:
    nodes = {"n1": PROMOTED["n1"] + op_history("eip"), "n2": ""}
    scores = {"n1": "master-db=10"}
    text = cib(SINGLE_INSTANCE_DB + EIP, nodes=nodes, constraints=WITH_PROMOTED, transient=scores)
    placement = cluster.predict(text)
    assert (placement.could_run, placement.next_node) == (None, None)
    assert "depends on its resource agent" in placement.reason
    both_scores = {"n1": "master-db=10", "n2": "master-db=5"}
    text = cib(
        SINGLE_INSTANCE_DB + EIP, nodes=nodes, constraints=WITH_PROMOTED, transient=both_scores
    )
    assert cluster.predict(text) == Placement(could_run=True, next_node="n2")
    banned = cib(
        SINGLE_INSTANCE_DB + EIP,
        nodes=nodes,
        constraints=WITH_PROMOTED + BAN_ON_N2.format("eip"),
        transient=scores,
    )
    assert cluster.predict(banned).could_run is False
