"""Tests for the text that `eip-agent status` prints."""

from __future__ import annotations

from typing import Any

import pytest
from eip_agent.tools.doctor.node import check_serving
from eip_agent.tools.status import format_status, list_problems
from eip_contract.service import SERVICE_STATES, ServiceInstance, ServiceStatus

NOW = 1_795_352_400_000


def build_response(**changes: Any) -> dict[str, Any]:
    """Return a status response. Each operation named in `changes` also gets an error code."""
    pacemaker: dict[str, Any] = {"state": "online", "quorate": True, "members": ["n1"]}
    pacemaker["quorum_mode"] = "two_node"
    report = {
        "pacemaker": pacemaker,
        "resources": {"eip": {"state": "starting"}},
        "suspects": [{"node_name": "n2"}],
        "health": {"failing": []},
        "public_ips": [],
        "observed_at_ms": NOW - 1_500,
        "incarnation": 4,
        "seq": 9,
        "cause": "claim",
    }
    address = {"address": "203.0.113.7", "active_node": "i-2", "term": 3, "phase": "settled"}
    response = {
        "version": "1.0",
        "report": report,
        "publishing": "ok",
        "last_sent": {"incarnation": 4, "seq": 9, "cause": "claim", "age_seconds": 1.4},
        "reports_sent": 9,
        "duration_seconds": {"peer n2": 4.2},
        "status_age_seconds": 0.2,
        "state_reads": "ok",
        "addresses": {"eip": address},
        "node_names": {"i-2": "n2"},
        "refused_starts": ["eip"],
    }
    failing = changes.keys() & {"publishing", "state_reads", "cluster_polls", "metadata"}
    return response | {"error_codes": dict.fromkeys(failing, "timeout")} | changes


def test_status_lists_problems_before_the_other_sections() -> None:
    assert format_status(build_response(), NOW).splitlines() == [
        "agent        version 1.0",
        "problems     this node cannot reach n2 (for 4 s)",
        "             a start of eip was refused; the agent will clean up the failure",
        "service      unknown: the service of eip",
        "cluster      Pacemaker online, quorate (two_node), members: n1",
        "             eip: starting",
        "             public IPs on this node: none",
        "last sent    report 4.9, claim, 1.4 s ago, 9 sent",
        "arbiter      state read 0.2 s ago",
        "             eip: 203.0.113.7 is on n2",
    ]


def test_status_of_a_healthy_node_lists_no_problems() -> None:
    response = build_response(refused_starts=[])
    response["report"] |= {"suspects": []}
    assert "problems     none detected on this node" in format_status(response, NOW)


def test_status_before_the_first_report_shows_sanitized_errors() -> None:
    output = format_status(
        build_response(report=None, status_age_seconds=None, state_reads="x\x1b[2J"), NOW
    )
    assert "cannot read the arbiter's state: x?[2J" in output
    assert "the agent has not built its first report yet" in output
    assert "arbiter      state not read yet" in output
    assert "last sent" not in output


def test_rejected_report_is_shown_as_not_sent() -> None:
    last_sent = {"incarnation": 4, "seq": 7, "cause": "heartbeat", "age_seconds": 85.0}
    response = build_response(
        publishing="dns: x", duration_seconds={"publishing": 85.0}, last_sent=last_sent
    )
    lines = format_status(response, NOW).splitlines()
    assert lines[1] == "problems     cannot send reports to EventBridge (for 85 s): dns: x"
    assert "last sent    report 4.7, heartbeat, 85.0 s ago, 9 sent" in lines
    assert "             not sent yet: report 4.9, claim, 1.5 s old" in lines
    assert not [line for line in lines if "ok" in line.split()], (
        "a failing agent is not shown as ok"
    )
    output = format_status(build_response(publishing="dns: x", last_sent=None), NOW)
    assert "last sent    none: AWS has not accepted a report from this agent yet" in output


def test_unregistered_instance_is_the_first_problem_after_the_grace_period() -> None:
    durations = {"unregistered": 600.0, "publishing": 3.0}
    output = format_status(build_response(duration_seconds=durations, publishing="timeout: x"), NOW)
    first = output.splitlines()[1]
    assert first.startswith("problems     this instance is not registered with the arbiter")
    assert "(for 10 min)" in first
    assert first.endswith("eip-arbiter:cluster tag.")
    assert "not registered" not in format_status(
        build_response(duration_seconds={"unregistered": 2.0}), NOW
    )


def test_problems_are_ordered_by_severity() -> None:
    response = build_response(
        cluster_polls="crm_mon: timed out after 5 s",
        state_reads="timeout: x",
        metadata="connect: y",
        interface_problems={"eip": "has no private address number 1"},
        endangered_ip="198.51.100.7",
        conflicting_report="9.1",
        duration_seconds={
            "pacemaker": 7.0,
            "resource eip": 8.0,
            "quorum": 200.0,
            "cluster_polls": 6.0,
        },
    )
    response["report"] |= {
        "pacemaker": {"state": "standby", "quorate": False, "members": ["n1"]},
        "resources": {"eip": {"state": "failed"}},
        "health": {"failing": ["unit web.service"]},
    }
    assert list_problems(response) == [
        "cannot read the arbiter's state: timeout: x",
        "cannot read Pacemaker's status (for 6 s): crm_mon: timed out after 5 s",
        "this node's Pacemaker state is standby (for 7 s), so it cannot take over",
        "eip has failed on this node (for 8 s)",
        "this node is unhealthy: unit web.service",
        "this node cannot reach n2",
        (
            "the floating IP of eip cannot move to this node:"
            " the instance has no private address number 1"
        ),
        "a failover to this node would disassociate its own Elastic IP 198.51.100.7",
        "cannot read instance metadata: connect: y",
        "a start of eip was refused; the agent will clean up the failure",
        (
            "the arbiter had report 9.1 from this node, which is newer than any that this agent"
            " had sent; the agent continued with higher report numbers"
        ),
    ]
    response["report"]["pacemaker"]["state"] = "online"
    assert "this node's partition has no quorum (for 3 min)" in list_problems(response)


@pytest.mark.parametrize("state", SERVICE_STATES)
def test_status_and_doctor_accept_only_a_running_service_on_the_active_node(state: str) -> None:
    response = build_response(refused_starts=[])
    service = ServiceStatus((ServiceInstance("n2", state, "nginx"),)).to_detail()
    response["report"] |= {
        "suspects": [],
        "resources": {"eip": {"state": "stopped", "service": service}},
    }
    assert not list_problems(response), "a node outside the partition cannot be observed"
    response["report"]["pacemaker"]["members"] = ["n1", "n2"]
    assert f"service      {state} on n2: nginx" in format_status(response, NOW)
    expected = int(state != "running")
    assert len(list_problems(response)) == len(list(check_serving(response))) == expected
