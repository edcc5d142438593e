"""What the metrics say of a node; what is unknown is left out."""

from __future__ import annotations

import dataclasses
from itertools import chain

import pytest
from eip_agent.log import CallStatus
from eip_agent.metrics import METRICS, exposition, of_calls, of_cluster, of_record, of_resources
from eip_agent.state import NEVER, ClusterView, LastAction, NodeState, Placement
from support.agent.metrics import ACTIVE_NODE, ADDRESS, PEER, STATUS
from support.agent.records import with_fields


def said(s: NodeState) -> dict[str, int]:
    """The exported values by metric and labels, as `quorate` or `peer_reachable n2`."""
    values: dict[str, int] = {}
    for name, labels, value in chain(of_record(s), of_cluster(s), of_resources(s, ["eip"])):
        if value is not None:
            shown = [text for key, text in labels.items() if key in ("state", "peer")]
            values[" ".join([name, *shown])] = int(value)
    return values


def test_the_active_node_of_a_whole_cluster() -> None:
    assert said(ACTIVE_NODE) == {
        "registered": 1,
        "pacemaker_state online": 1,
        "pacemaker_state standby": 0,
        "pacemaker_state maintenance": 0,
        "pacemaker_state pending": 0,
        "pacemaker_state offline": 0,
        "quorate": 1,
        "node_healthy": 1,
        "peer_reachable n2": 1,
        "resource_state started": 1,
        "resource_state starting": 0,
        "resource_state stopped": 0,
        "resource_state failed": 0,
        "address_pending": 0,
        "resource_could_run": 1,
        "failover_possible": 1,
        "address_held": 1,
        "address_term": 3,
        "address_associated": 1,
    }


def test_a_node_that_knows_nothing_says_nothing() -> None:
    assert said(NodeState("n1", "i-0aaaaaaaaaaaaaaa1", 100.0)) == {}


def test_without_pacemaker_the_rest_is_still_said() -> None:
    s = with_fields(ACTIVE_NODE, pacemaker=ClusterView(), corosync__links=None)
    assert said(s) == {
        "registered": 1,
        "address_held": 1,
        "address_term": 3,
        "address_associated": 1,
    }


def test_a_state_that_cannot_be_read_is_soon_no_evidence_of_who_holds_the_address() -> None:
    for age, known in ((59.0, True), (61.0, False)):
        s = with_fields(ACTIVE_NODE, errors__status_read="no answer", arbiter__read_at=100.0 - age)
        assert ("address_held" in said(s), "registered" in said(s)) == (known, known)
        assert said(s)["address_associated"] == 1, "the metadata service says that"


def test_what_an_earlier_agent_left_on_disk_is_not_how_it_is_now() -> None:
    assert "address_held" not in said(with_fields(ACTIVE_NODE, arbiter__read_at=NEVER))


def test_a_peer_that_left_cleanly_is_neither_seen_nor_lost() -> None:
    view = with_fields(
        ACTIVE_NODE.pacemaker, membership__members=("n1",), membership__shut_down=frozenset({"n2"})
    )
    assert "peer_reachable n2" not in said(dataclasses.replace(ACTIVE_NODE, pacemaker=view))
    view = with_fields(
        ACTIVE_NODE.pacemaker, membership__members=("n1",), membership__lost=frozenset({"n2"})
    )
    assert said(dataclasses.replace(ACTIVE_NODE, pacemaker=view))["peer_reachable n2"] == 0


@pytest.mark.parametrize(
    ("chance", "shown"),
    [(Placement(), None), (Placement(next_node=""), 0), (Placement(next_node="n2"), 1)],
)
def test_readiness_is_unknown_unless_pacemaker_could_be_asked(
    chance: Placement, shown: int | None
) -> None:
    s = with_fields(ACTIVE_NODE, readiness__placements={"eip": chance})
    assert said(s).get("failover_possible") == shown


def test_a_start_that_waits_and_an_instance_that_the_control_plane_does_not_have() -> None:
    other = dataclasses.replace(ADDRESS, holder=PEER)
    status = dataclasses.replace(STATUS, addresses={"eip": other})
    words = {"eip": LastAction("starting", 90.0)}
    s = with_fields(
        ACTIVE_NODE, arbiter__status=status, last_actions=words, arbiter__unregistered_since=80.0
    )
    assert (said(s)["address_pending"], said(s)["address_held"], said(s)["registered"]) == (1, 0, 0)


def test_calls_that_were_never_made_are_left_out() -> None:
    never, failed, worked = (CallStatus("Calling") for _ in range(3))
    failed.record_failure("timeout", "no answer")
    worked.succeeded_at = 95.0
    found = list(of_calls({"a": never, "b": failed, "c": worked}, 100.0, 5000.0))
    assert found == [
        ("call_success", {"call": "b"}, False),
        ("call_success", {"call": "c"}, True),
        ("last_success_timestamp_seconds", {"call": "c"}, 4995.0),
    ]


def test_a_label_cannot_break_out_of_its_quotes() -> None:
    text = exposition({"node_name": 'a"b\\c\nd'}, [("quorate", {}, True), ("registered", {}, None)])
    assert text == (
        f"# HELP eip_agent_quorate {METRICS['quorate']}\n# TYPE eip_agent_quorate gauge\n"
        'eip_agent_quorate{node_name="a\\"b\\\\c\\nd"} 1\n# EOF\n'
    )
