"""The fallback's EC2 client with an overlay IP in many large route tables."""

import threading
import time

import pytest
from eip_agent.aws.http import AwsError
from eip_contract.state import Node

from tests.support.route_server import NEW, OLD, serve_routes

NODE = Node("i-0bbbbbbbbbbbbbbb2", NEW, ())


@pytest.mark.parametrize(("tables", "routes"), [(100, 45), (11, 2000)])
def test_lookup_reads_large_tables(tables, routes):
    with serve_routes(tables, routes) as server:
        server.targets[max(server.targets)] = NEW
        assert server.create_agent_client().locate(server.address) == {OLD, NEW}


def test_routes_change_in_parallel():
    barrier = threading.Barrier(25, timeout=10)
    with serve_routes(100) as server:
        server.may_change = lambda: barrier.wait() >= 0
        server.create_agent_client().move(server.address, NODE)
        assert set(server.targets.values()) == {NEW}


def test_throttled_move_is_finished_by_the_next_attempt():
    with serve_routes(100) as server:
        ec2 = server.create_agent_client()
        for _ in range(2):
            tokens = threading.Semaphore(75)
            server.may_change = lambda tokens=tokens: tokens.acquire(blocking=False)
            assert OLD in ec2.locate(server.address)
            with pytest.raises(AwsError, match="RequestLimitExceeded"):
                ec2.move(server.address, NODE)
        assert ec2.locate(server.address) == {NEW}


def test_calls_for_correct_tables_do_not_overtake_the_needed_calls(monkeypatch):
    with serve_routes(100) as server:
        server.targets.update(dict.fromkeys(list(server.targets)[:97], NEW))
        tokens, respond = threading.Semaphore(3), server.respond
        server.may_change = lambda: tokens.acquire(blocking=False)

        def delay_needed_calls(request):
            if server.targets.get(request.get("RouteTableId")) == OLD:
                time.sleep(0.1)
            return respond(request)

        monkeypatch.setattr(server, "respond", delay_needed_calls)
        ec2 = server.create_agent_client()
        assert ec2.locate(server.address) == {OLD, NEW}
        with pytest.raises(AwsError, match="RequestLimitExceeded"):
            ec2.move(server.address, NODE)
        assert ec2.locate(server.address) == {NEW}


@pytest.mark.slow
def test_correct_tables_get_no_late_call_after_a_timeout(monkeypatch):
    monkeypatch.setattr("eip_agent.aws.ec2._TIMEOUT_SECONDS", 2)
    calls, is_over = [], threading.Event()
    with serve_routes(2) as server:
        server.targets[max(server.targets)] = NEW
        server.may_change = lambda: calls.append(1) or is_over.wait()
        ec2 = server.create_agent_client()
        ec2.locate(server.address)
        with pytest.raises(AwsError, match="timeout"):
            ec2.move(server.address, NODE)
        is_over.set()
    assert len(calls) == 1
