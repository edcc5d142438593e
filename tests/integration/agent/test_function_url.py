"""A real agent uses the function URL as its second transport. AWS and Pacemaker are fakes."""

from __future__ import annotations

import time

import pytest

from tests.support.agent.fake_node import ME, FakeNode, wait_until
from tests.support.agent.ocf_actions import start_agent_and_resource


@pytest.fixture
def node(node: FakeNode) -> FakeNode:
    node.write_config(function_url=f"{node.url}/")
    return node


def test_first_reports_of_an_idle_agent_use_only_eventbridge(node: FakeNode) -> None:
    node.start()
    wait_until(lambda: len(node.region.reports) > 1, "the agent reports")
    assert node.region.function_url_reports == []


@pytest.mark.parametrize("unreachable", [("events",), ("events", "dynamodb"), ("url",)])
def test_start_is_granted_while_one_transport_is_unreachable(
    node: FakeNode, unreachable: tuple[str, ...]
) -> None:
    node.start()
    node.region.unreachable_services = unreachable
    started_at = time.monotonic()
    assert node.run_action("start").returncode == 0
    assert time.monotonic() - started_at < 5
    assert node.region.holder == ME


def test_release_arrives_while_eventbridge_is_unreachable(node: FakeNode) -> None:
    start_agent_and_resource(node)
    node.region.unreachable_services = ("events",)
    assert node.run_action("stop").returncode == 0
    wait_until(
        lambda: node.region.reports[-1].resources["eip"].state == "stopped", "the release arrives"
    )
    assert node.region.function_url_reports[-1].resources["eip"].state == "stopped"


def test_heartbeats_use_the_url_while_eventbridge_is_unreachable(node: FakeNode) -> None:
    node.write_config(function_url=f"{node.url}/")
    node.patch_timing(REPORT_INTERVAL_SECONDS=1.6, READ_TIMEOUT_SECONDS=1)
    node.start()
    node.region.unreachable_services = ("events",)
    before = len(node.region.function_url_reports)

    def count_heartbeats() -> int:
        """Other reports can come in between, because the agent has only just started."""
        return sum(
            report.cause == "heartbeat" for report in node.region.function_url_reports[before:]
        )

    wait_until(lambda: count_heartbeats() > 1, "heartbeats arrive via the function URL")
    assert "Operation failed  operation=publish_report" in node.log()
    node.region.unreachable_services = ()
    wait_until(
        lambda: "Operation recovered  operation=publish_report" in node.log(), "EventBridge is back"
    )


def test_start_uses_only_eventbridge_if_the_url_is_disabled(node: FakeNode) -> None:
    node.write_config(function_url="none")
    node.start()
    assert node.run_action("start").returncode == 0
    assert node.region.function_url_reports == []
