"""Metric values for a given node state. Unknown values are omitted."""

from __future__ import annotations

import dataclasses
from itertools import chain

import pytest
from eip_agent.log import CallStatus
from eip_agent.metrics import (
    METRICS,
    collect_calls,
    collect_cluster,
    collect_registration,
    collect_resources,
    format_metrics,
)
from eip_agent.node_state import NEVER, ClusterView, LastAction, NodeState, Placement

from tests.support.agent.metrics import ACTIVE_NODE, ADDRESS, PEER, STATUS
from tests.support.agent.records import with_fields


def collect_values(state: NodeState) -> dict[str, int]:
    """Return the values, keyed by name and label, such as `quorate` or `peer_reachable n2`."""
    values: dict[str, int] = {}
    for name, labels, value in chain(
        collect_registration(state), collect_cluster(state), collect_resources(state, ["eip"])
    ):
        if value is not None:
            shown = [text for key, text in labels.items() if key in ("state", "peer")]
            values[" ".join([name, *shown])] = int(value)
    return values


def test_active_node_of_healthy_cluster_exports_all_values() -> None:
    assert collect_values(ACTIVE_NODE) == {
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


def test_initial_state_exports_no_values() -> None:
    assert collect_values(NodeState("n1", "i-0aaaaaaaaaaaaaaa1", 100.0)) == {}


def test_address_metrics_remain_without_pacemaker() -> None:
    state = with_fields(ACTIVE_NODE, pacemaker=ClusterView(), corosync__links=None)
    assert collect_values(state) == {
        "registered": 1,
        "address_held": 1,
        "address_term": 3,
        "address_associated": 1,
    }


def test_arbiter_metrics_expire_when_reads_fail() -> None:
    for age, known in ((59.0, True), (61.0, False)):
        state = with_fields(
            ACTIVE_NODE, errors__status_read="no response", arbiter__read_at=100.0 - age
        )
        assert ("address_held" in collect_values(state), "registered" in collect_values(state)) == (
            known,
            known,
        )
        assert collect_values(state)["address_associated"] == 1, "this value comes from IMDS"


def test_status_cached_on_disk_is_not_exported() -> None:
    assert "address_held" not in collect_values(with_fields(ACTIVE_NODE, arbiter__read_at=NEVER))


def test_peer_is_omitted_after_clean_shutdown_and_unreachable_when_lost() -> None:
    view = with_fields(
        ACTIVE_NODE.pacemaker, membership__members=("n1",), membership__shut_down=frozenset({"n2"})
    )
    assert "peer_reachable n2" not in collect_values(
        dataclasses.replace(ACTIVE_NODE, pacemaker=view)
    )
    view = with_fields(
        ACTIVE_NODE.pacemaker, membership__members=("n1",), membership__lost=frozenset({"n2"})
    )
    assert (
        collect_values(dataclasses.replace(ACTIVE_NODE, pacemaker=view))["peer_reachable n2"] == 0
    )


@pytest.mark.parametrize(
    ("placement", "shown"),
    [(Placement(), None), (Placement(next_node=""), 0), (Placement(next_node="n2"), 1)],
)
def test_failover_possible_is_omitted_when_placement_is_unknown(
    placement: Placement, shown: int | None
) -> None:
    state = with_fields(ACTIVE_NODE, forecast__placements={"eip": placement})
    assert collect_values(state).get("failover_possible") == shown


def test_waiting_start_on_unregistered_instance_is_pending() -> None:
    other = dataclasses.replace(ADDRESS, holder=PEER)
    status = dataclasses.replace(STATUS, addresses={"eip": other})
    last_actions = {"eip": LastAction("starting", 90.0)}
    state = with_fields(
        ACTIVE_NODE,
        arbiter__status=status,
        last_actions=last_actions,
        arbiter__unregistered_since=80.0,
    )
    assert (
        collect_values(state)["address_pending"],
        collect_values(state)["address_held"],
        collect_values(state)["registered"],
    ) == (1, 0, 0)


def test_calls_are_omitted_until_attempted() -> None:
    never, failed, worked = (CallStatus("Calling") for _ in range(3))
    failed.record_failure("timeout", "no response")
    worked.succeeded_at = 95.0
    samples = list(collect_calls({"a": never, "b": failed, "c": worked}, 100.0, 5000.0))
    assert samples == [
        ("call_success", {"call": "b"}, False),
        ("call_success", {"call": "c"}, True),
        ("last_success_timestamp_seconds", {"call": "c"}, 4995.0),
    ]


def test_label_values_are_escaped() -> None:
    text = format_metrics(
        {"node_name": 'a"b\\c\nd'}, [("quorate", {}, True), ("registered", {}, None)]
    )
    assert text == (
        f"# HELP eip_agent_quorate {METRICS['quorate']}\n# TYPE eip_agent_quorate gauge\n"
        'eip_agent_quorate{node_name="a\\"b\\\\c\\nd"} 1\n# EOF\n'
    )
