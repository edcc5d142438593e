"""The queries of the state's version between two reads."""

from dataclasses import replace

import pytest
from eip_agent.aws.http import AwsError
from eip_agent.cluster import BeginMove
from eip_agent.daemon import request_watch
from eip_agent.rules.snapshot import STATE_READ_SECONDS, Task

from tests.unit.agent.harness import Node


def count_queries(node, seconds):
    count, end = 0, node.now + seconds
    while node.now < end:
        node.run(request_watch.get_pause_seconds(node.snapshot, node.now) + 0.001)
        count += request_watch.needs_query(node.snapshot, node.now)
    return count


def run_until_report(node):
    """Run until the function URL has returned the state, so that no read is due soon."""
    count = len(node.calls[Task.FUNCTION_URL])
    while len(node.calls[Task.FUNCTION_URL]) == count:
        node.run(0.1)
    return node


def test_standby_node_makes_the_queries_that_the_cost_includes():
    expected = request_watch.QUERIES_PER_READ * 100 / STATE_READ_SECONDS
    assert count_queries(Node().run(30), 100) == pytest.approx(expected, abs=1)


def test_active_node_makes_no_queries():
    assert count_queries(Node(active="n1").run(30), 20) == 0


def test_no_queries_are_made_while_reads_fail():
    node = Node().run(30)
    node.errors = dict.fromkeys((Task.DYNAMODB, Task.FUNCTION_URL), AwsError("timeout", ""))
    assert count_queries(node.run(5), 20) == 0


def test_newer_version_makes_the_move_begin_before_the_next_read():
    node = run_until_report(Node().run(30))
    node.request()
    node.arbiter_state = replace(node.arbiter_state, version=node.arbiter_state.version + 1)
    assert not node.run(1).snapshot.request
    request_watch.query(node.agent.shared, lambda: node.arbiter_state.version)
    assert any(isinstance(change, BeginMove) for change in node.run(1).changes)


def test_same_version_or_an_error_changes_nothing():
    def fail():
        raise AwsError("timeout", "")

    node = Node().run(30)
    before = node.snapshot
    for read_version in (lambda: node.arbiter_state.version, fail):
        request_watch.query(node.agent.shared, read_version)
    assert node.snapshot is before
