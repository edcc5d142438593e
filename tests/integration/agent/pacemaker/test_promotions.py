"""Whether a copy would be promoted, as far as anybody but its resource agent knows."""

from __future__ import annotations

import pytest
from eip_agent.state import Placement
from support.agent.cibs import cib, clone, primitive, ran
from support.agent.offline_cluster import EIP, NOT_HERE, Files

pytestmark = pytest.mark.long

DB = clone(primitive("db", kind="Stateful"), "promotable=true")
ONLY = DB.replace(
    "</meta_attributes>", "<nvpair id='x' name='clone-max' value='1'/></meta_attributes>", 1
)
PROMOTED = {
    "n1": ran("db", task="promote", kind="Stateful"),
    "n2": ran("db", kind="Stateful"),
}


def test_an_unpromoted_copy_with_a_score_would_be_promoted(files: Files) -> None:
    scores = {"n1": "master-db=10", "n2": "master-db=5"}
    text = cib(DB, nodes=PROMOTED, transient=scores)
    assert files.ask(text, resource="db") == Placement(could_run=True, next_node="n2")


def test_an_unpromoted_copy_without_a_score_would_not(files: Files) -> None:
    text = cib(DB, nodes=PROMOTED, transient={"n1": "master-db=10"})
    found = files.ask(text, resource="db")
    assert (found.could_run, found.next_node) == (False, "")


def test_whether_a_copy_that_has_yet_to_start_is_promoted_is_not_known(files: Files) -> None:
    text = cib(ONLY, nodes={**PROMOTED, "n2": ""}, transient={"n1": "master-db=10"})
    found = files.ask(text, resource="db")
    assert (found.could_run, found.next_node) == (None, None)
    assert "is for its resource agent" in found.reason


WITH_PROMOTED = (
    "<rsc_colocation id='co' rsc='eip' with-rsc='c' with-rsc-role='Promoted' score='INFINITY'/>"
    "<rsc_order id='oo' first='c' first-action='promote' then='eip' then-action='start'/>"
)


def test_what_needs_a_promotion_that_nobody_knows_is_not_known_either(files: Files) -> None:
    nodes = {"n1": PROMOTED["n1"] + ran("eip"), "n2": ""}
    scores = {"n1": "master-db=10"}
    text = cib(ONLY + EIP, nodes=nodes, constraints=WITH_PROMOTED, transient=scores)
    found = files.ask(text)
    assert (found.could_run, found.next_node) == (None, None)
    assert "is for its resource agent" in found.reason
    kept = {"n1": "master-db=10", "n2": "master-db=5"}
    text = cib(ONLY + EIP, nodes=nodes, constraints=WITH_PROMOTED, transient=kept)
    assert files.ask(text) == Placement(could_run=True, next_node="n2")
    banned = cib(
        ONLY + EIP,
        nodes=nodes,
        constraints=WITH_PROMOTED + NOT_HERE.format("eip"),
        transient=scores,
    )
    assert files.ask(banned).could_run is False
