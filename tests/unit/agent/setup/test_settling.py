"""Tests what `setup` waits for before it returns, and its exit status."""

from __future__ import annotations

from dataclasses import replace

import pytest
from eip_agent.aws.http import AwsError
from eip_agent.cluster import Mode
from eip_agent.ipc import status_reader
from eip_agent.ipc.status import AgentStatus
from eip_agent.setup.migrate import settling
from eip_contract.address import Phase
from eip_contract.findings import FindingCode, NodeFinding
from eip_contract.report import CheckCode, NodeState
from eip_contract.state import Membership

from tests.unit.agent.harness import N1, N2, N3, Node


@pytest.fixture
def node(tmp_path) -> Node:
    """Return the standby node n1 of two nodes. `publish` gives n2 a matching report."""
    node = Node("n2", run_dir=str(tmp_path))
    node.set_cluster(members={"n1": 1, "n2": 2}, instance_ids=frozenset({N1, N2}))
    return publish(node)


def publish(node: Node) -> Node:
    report = node.run(3).arbiter_state.nodes[N1].report
    node.set_node(N2, report=replace(report, node_name="n2"))
    return node


def compare(node: Node, *, would_take_over: bool = True) -> settling.Comparison:
    states = dict.fromkeys(node.cluster.members, node.cluster.state)
    return settling.Comparison(
        node.cluster,
        states,
        node.arbiter_state,
        node.now_ms(),
        lambda *_: would_take_over,
        lambda _: True,
    )


def set_resource(node: Node, **fields) -> None:
    resource = node.arbiter_state.nodes[N1].report.resources["eip"]
    node.set_report(N1, resources={"eip": replace(resource, **fields)})


GAPS = {
    "accepted finding": (
        lambda node: node.set_report(N1, findings=(NodeFinding(FindingCode.NO_APPLICATION),)),
        "n1 to report the current configuration",
    ),
    "old report": (lambda n: n.set_report(N2, received_at_ms=0), "a report from n2"),
    "farewell": (lambda n: n.set_report(N2, has_left=True), "a report from n2"),
    "settings": (lambda n: n.set_report(N2, needs_setup=True), "n2 to report the current"),
    "mover": (lambda n: n.set_report(N2, externally_managed=("eip",)), "n2 to report the current"),
    "maintenance": (lambda n: n.set_report(N2, pacemaker_state="maintenance"), "n2 to report the"),
    "other resource": (lambda n: n.set_report(N2, resources={}), "n2 to report the current"),
    "fallback": (lambda n: n.set_report(N2, fallback_error="denied"), "fallback on n2 (denied)"),
    "fencing": (lambda n: n.set_report(N1, fence_checks={"n2": CheckCode.PENDING}), "fencing on"),
    "membership": (lambda n: n.set_arbiter_state(membership=Membership((N2,), (N1,))), "confirm"),
    "no grant": (lambda n: n.decide(holder=None), "to assign"),
    "moving": (lambda n: n.decide(phase=Phase.MOVING), "to assign"),
    "no IP": (lambda n: n.set_arbiter_state(addresses={}), "to find the floating IP"),
    "no prediction": (lambda n: set_resource(n, could_run=None), "would run eip there"),
    "old prediction": (lambda n: set_resource(n, could_run=False), "would run eip there"),
}


@pytest.mark.parametrize("gap", GAPS)
def test_each_gap_between_the_arbiter_and_the_cluster_is_named(node, gap):
    assert list(compare(node).list_missing()) == []
    cause, text = GAPS[gap]
    cause(node)
    (missing,) = compare(node).list_missing()
    assert text in missing


PLANNED_WORK = {
    "stopped service": lambda node: (node.place(), node.set_service(mode=Mode.DISABLED)),
    "unmanaged service": lambda node: node.set_service(mode=Mode.UNMANAGED),
    "maintenance mode": lambda node: node.set_cluster(state=NodeState.MAINTENANCE),
    "standby mode": lambda node: node.set_cluster(state=NodeState.STANDBY),
    "one node": lambda node: node.set_cluster(members={"n2": 2}, instance_ids=frozenset({N2})),
}


@pytest.mark.parametrize("work", PLANNED_WORK)
def test_planned_work_causes_no_wait(node, work):
    PLANNED_WORK[work](node)
    cluster = node.cluster
    publish(node).cluster = cluster
    comparison = compare(node, would_take_over=False)
    assert list(comparison.list_missing()) == []


def test_first_members_are_awaited_only_if_a_service_runs(node):
    node.set_arbiter_state(membership=Membership())
    assert "another node to confirm that n1 is a member" in compare(node).list_missing()
    PLANNED_WORK["stopped service"](node)
    publish(node).set_arbiter_state(membership=Membership())
    comparison = compare(node)
    assert list(comparison.list_missing()) == []


def test_ip_whose_mover_runs_on_another_node_needs_no_grant(node):
    node.set_service(moves_ip=True)
    publish(node).decide(holder=None)
    assert list(compare(node).list_missing()) == []


def test_third_member_is_awaited_only_if_it_has_an_agent(node):
    node.set_cluster(members={"n1": 1, "n2": 2, "n3": 3})
    assert list(compare(node).list_missing()) == []
    node.set_cluster(instance_ids=frozenset({N1, N2, N3}))
    assert list(compare(node).list_missing()) == ["a report from n3"]


@pytest.fixture
def wait(node, monkeypatch):
    """Return a function that runs the wait, given the result of each read."""
    monkeypatch.setattr(settling, "_POLL_SECONDS", 0)
    monkeypatch.setattr(status_reader, "read_status", lambda _: AgentStatus())

    def run(*results):
        remaining = list(results)

        def read(_):
            if isinstance(result := remaining.pop(0), Exception):
                raise result
            return result

        monkeypatch.setattr(f"{settling.__name__}._Reader.read", read)
        return settling.wait_until_in_effect(node.settings), remaining

    return run


def test_wait_outlasts_an_error_and_shows_each_gap_once(node, wait, capsys):
    complete = compare(node)
    node.set_report(N2, needs_setup=True)
    assert wait(AwsError("refused", "denied"), compare(node), compare(node), complete) == (0, [])
    assert capsys.readouterr().out.count("Waiting for n2") == 1


def test_timeout_fails_and_says_that_pacemaker_is_set_up(wait, monkeypatch, capsys):
    monkeypatch.setattr(settling, "TIMEOUT_SECONDS", 0)
    assert wait(AwsError("timeout", "no response")) == (69, [])
    error = capsys.readouterr().err
    assert "Pacemaker is set up" in error
    assert "no response" in error
