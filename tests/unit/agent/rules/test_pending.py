"""Tests which results count as pending, and the recheck that commands ask for."""

from __future__ import annotations

import os

import pytest
from eip_agent.aws.http import AwsError
from eip_agent.cluster import Event
from eip_agent.ipc import recheck
from eip_agent.rules.pending import STARTUP_SECONDS, list_pending
from eip_agent.rules.snapshot import Task
from eip_contract.report import NodeState
from eip_contract.state import Membership

from tests.unit.agent.harness import N1, Node

DENIED = AwsError("refused", "UnauthorizedOperation")


def launch(node: Node) -> Node:
    node.agent.shared.update(launched_at=node.now)
    return node


def get_pending(node: Node) -> list[str]:
    return list(list_pending(node.snapshot))


@pytest.mark.parametrize("function_url", ["https://a", ""])
def test_results_are_pending_only_until_the_arbiter_has_them(function_url):
    node = launch(Node(fallback="on", function_url=function_url))
    assert get_pending(node)
    assert get_pending(node.run(4)) == []
    assert node.arbiter_state.nodes[N1].report.resources["eip"].could_run


@pytest.mark.parametrize("call", ["dry_run", Task.DYNAMODB, Task.FUNCTION_URL])
def test_denial_is_pending_only_after_a_start(call):
    node = launch(Node(fallback="on"))
    node.errors[call] = DENIED
    assert get_pending(node.run(STARTUP_SECONDS / 2))
    assert get_pending(node.run(STARTUP_SECONDS)) == []


def test_first_node_does_not_wait_for_pacemaker_or_a_peer():
    node = launch(Node(fallback="on"))
    node.set_cluster(state=NodeState.OFFLINE)
    node.set_arbiter_state(membership=Membership())
    assert get_pending(node.run(4)) == []
    assert "no other node has confirmed" in node.snapshot.fallback_check.error


@pytest.mark.parametrize("call", ["dry_run", Task.DYNAMODB, Task.EVENTBRIDGE, Task.TAKEOVER])
def test_recheck_ends_an_old_error_immediately(call):
    node = Node(fallback="on")
    node.errors[call] = DENIED
    node.run(403).errors.clear()
    assert node.snapshot.fallback_check.error or any(node.snapshot.errors.values())
    node.agent.request_recheck()
    snapshot = node.run(1).snapshot
    assert {snapshot.fallback_check.error, *snapshot.errors.values()} == {""}
    assert not snapshot.rechecks


def test_recheck_of_a_working_fallback_makes_no_dry_run():
    node = Node(fallback="on").run(30)
    node.calls.clear()
    node.agent.request_recheck()
    assert "dry_run" not in node.run(1).calls


def test_change_of_the_configuration_causes_one_poll():
    node = Node().run(22)
    node.calls.clear()
    node.event = Event(is_only_configuration=True)
    assert len(node.run(1).calls[Task.CLUSTER]) == 1
    assert len(node.run(8).calls[Task.CLUSTER]) == 1


def test_scheduler_is_not_asked_during_the_maintenance_mode_of_setup():
    node = Node().run(5)
    node.set_cluster(state=NodeState.MAINTENANCE, needs_setup=True)
    node.calls.clear()
    assert Task.SCHEDULER not in node.run(10).calls
    node.set_cluster(state=NodeState.ONLINE, needs_setup=False)
    assert Task.SCHEDULER in node.run(1).calls


def test_request_needs_a_listening_daemon_and_writes_to_no_file(tmp_path):
    pipe = recheck.listen(str(tmp_path))
    assert recheck.request(str(tmp_path))
    recheck.receive(pipe)
    os.close(pipe)
    assert not recheck.request(str(tmp_path))
    (tmp_path / "recheck").unlink()
    (tmp_path / "recheck").write_text("kept")
    assert not recheck.request(str(tmp_path))
    assert (tmp_path / "recheck").read_text() == "kept"
