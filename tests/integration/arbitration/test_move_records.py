"""Tests that the history and the events show each move once, whichever way the move completes."""

from __future__ import annotations

import pytest
from eip_arbiter.arbitration.notifications import ADDRESS_MOVED
from eip_contract.address import Phase

from tests.support.arbiter.fallback import Web, both_kinds, web
from tests.support.stack_fixtures import needs_dynamodb

pytestmark = pytest.mark.usefixtures("each_store")

__all__ = ["web"]


def list_entries(web: Web) -> list[tuple[str, str, str]]:
    """Return the kind, reason and node of each entry after the first grant, oldest first."""
    entries = reversed(web.local.query("history", web.cluster)["entries"])
    return [
        (entry["kind"], entry["rule"], entry["facts"]["node"])
        for entry in entries
        if entry["rule"] != "no-active-node" and "node" in entry["facts"]
    ]


def list_events(web: Web) -> list[tuple[str, str, str]]:
    """Return the reason, previous node and new node of each announced move."""
    details = [each.detail for each in web.list_sent(ADDRESS_MOVED)]
    return [(each["rule"], each["from"]["node"], each["active_node"]["node"]) for each in details]


def report_until_settled(web: Web, active: str, first: str) -> None:
    """Let both nodes report in turn, for longer than EC2 and the instance metadata can lag."""
    for node in [first, "n2" if first == "n1" else "n1"] * 3:
        web.deliver(web.report(node, "started" if node == active else "stopped"))
        web.local.wait(4)
    assert web.cluster.holder == web.cluster.world.holder() == active
    assert web.cluster.address.decision.phase is Phase.SETTLED


@pytest.mark.slow_after_first
@both_kinds
@pytest.mark.parametrize("first", ["n1", "n2"])
@pytest.mark.parametrize("outage_seconds", [7, 40])
def test_fallback_move_soon_after_another_move_is_recorded_once(
    web: Web, first: str, outage_seconds: int
) -> None:
    web.deliver(web.report("n1", "stopped"))
    web.deliver(web.report("n2", "started"))
    web.use_fallback("n1", outage_seconds)
    report_until_settled(web, "n1", first)
    assert list_entries(web) == [("grant", "resource-stopped", "n2"), ("grant", "fallback", "n1")]
    assert list_events(web) == [("resource-stopped", "n1", "n2"), ("fallback", "n2", "n1")]
    assert web.list_sent(ADDRESS_MOVED)[1].detail["fallback_moved_at_ms"] == web.moved_at_ms["n1"]


@pytest.mark.slow
@needs_dynamodb
@pytest.mark.slow_after_first
@both_kinds
@pytest.mark.parametrize("first", ["n1", "n2"])
@pytest.mark.parametrize("outage_seconds", [7, 40])
def test_fallback_that_finishes_a_move_causes_no_second_grant_or_event(
    web: Web, first: str, outage_seconds: int
) -> None:
    web.deliver(web.report("n1", "stopped"))
    claim = web.report("n2", "started")
    web.local.run_and_crash(3, lambda: web.deliver(claim))
    web.use_fallback("n2", outage_seconds)
    report_until_settled(web, "n2", first)
    assert list_entries(web) == [("grant", "resource-stopped", "n2"), ("update", "fallback", "n2")]
    assert [event[1:] for event in list_events(web)] == [("n1", "n2")]
    assert web.cluster.world.moves("eip", web.since) == []


@pytest.mark.slow_after_first
@both_kinds
@pytest.mark.parametrize("seconds", [10, 20], ids=["repeated call", "lookup"])
def test_move_whose_response_was_lost_has_one_grant_and_one_event(web: Web, seconds: int) -> None:
    web.deliver(web.report("n1", "stopped"))
    fault = web.cluster.aws.faults.set("lost_reply", principal="local", service="ec2")
    web.deliver(web.report("n2", "started"))
    fault.clear()
    web.local.wait(seconds)
    report_until_settled(web, "n2", first="n2")
    assert list_entries(web) == [
        ("grant", "resource-stopped", "n2"),
        ("update", "move-delayed", "n2"),
    ]
    assert list_events(web) == [("resource-stopped", "n1", "n2")]


@pytest.mark.slow_after_first
@both_kinds
def test_fallback_move_that_first_arrives_in_a_delayed_report_is_recorded_once(web: Web) -> None:
    """EventBridge delivers its backlog after an outage, and such an old claim does not count."""
    web.use_fallback("n2", 80)
    web.deliver(web.report("n2", "started", alone=True), delay_ms=35_000)
    web.deliver(web.report("n2", "started", alone=True), after_seconds=2)
    assert list_entries(web) == [("grant", "fallback", "n2")]
    assert list_events(web) == [("fallback", "n1", "n2")]
