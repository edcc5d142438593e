"""The real daemon keeps reporting while one of its transports, or a part of IMDS, fails."""

from __future__ import annotations

import json

import pytest

from tests.support.agent.fake_node import ME, PUBLIC_IP, FakeNode, wait_until

ROLES, ROLE = "security-credentials/", "security-credentials/node"


def take_over_and_release(node: FakeNode) -> None:
    """Start the service on the node and move it back, and wait until the arbiter has seen both."""
    node.run_service_on("n1")
    node.wait_for_report(lambda report: report.pending_claims == ("eip",), "the claim arrives")
    node.wait_for_report(lambda report: not report.pending_claims, "the agent sees the grant")
    assert node.region.holder == ME
    node.run_service_on("n2")
    node.wait_for_report(lambda r: r.resources["eip"].state == "stopped", "the release arrives")


@pytest.mark.parametrize("unreachable", [("events",), ("events", "dynamodb"), ("url",)], ids=str)
def test_claim_and_release_arrive_while_one_transport_is_unreachable(
    node: FakeNode, unreachable: tuple[str, ...]
) -> None:
    node.write_config(function_url=f"{node.url}/")
    node.region.unreachable_services = unreachable
    node.start()
    take_over_and_release(node)


def test_reports_use_only_eventbridge_if_the_url_is_disabled(node: FakeNode) -> None:
    node.write_config(function_url="none")
    node.start()
    take_over_and_release(node)
    assert node.region.function_url_reports == []


@pytest.mark.slow
@pytest.mark.parametrize(("service", "task"), [("events", "eventbridge"), ("url", "function_url")])
def test_heartbeats_reveal_a_broken_transport_and_its_recovery(
    node: FakeNode, service: str, task: str
) -> None:
    node.write_config(function_url=node.url)
    node.set_constant("rules.report.STEADY_SECONDS", 1.5)
    node.start()
    node.region.unreachable_services = (service,)
    node.wait_for_log(f'Task failed  task="{task}"')
    seq = node.region.reports[-1].seq
    node.wait_for_report(lambda report: report.seq > seq + 1, "heartbeats still arrive")
    logged = len(node.log())
    node.region.unreachable_services = ()
    wait_until(lambda: f'Task recovered  task="{task}"' in node.log()[logged:], "it recovers")


def test_release_arrives_after_an_outage_of_aws_without_any_change_to_the_cluster(
    node: FakeNode,
) -> None:
    node.run_service_on("n1")
    node.start()
    node.region.behavior = "drop"
    node.run_service_on("n2")
    node.wait_for_log('resources={"eip": "stopped"}')
    node.wait_for_log('Task failed  task="eventbridge"')
    node.region.behavior = "ok"
    node.wait_for_report(lambda r: r.resources["eip"].state == "stopped", "the release arrives")
    assert node.machine.read_new_changes() == []


@pytest.mark.slow
@pytest.mark.parametrize(
    "faults",
    [
        {ROLE: (200, json.dumps({"Code": "AssumeRoleUnauthorizedAccess"}))},
        {ROLES: (404, "")},
        {ROLE: None},
    ],
    ids=["untrusted", "detached", "hanging"],
)
def test_agent_starts_without_credentials_and_reports_once_they_arrive(
    node: FakeNode, faults: dict[str, tuple[int, str] | None]
) -> None:
    node.region.metadata_faults, node.region.public_ips = faults, [PUBLIC_IP]
    node.spawn()
    node.wait_for_log('Task failed  task="metadata"')
    assert node.region.reports == []
    node.region.metadata_faults = {}
    node.wait_for_report(lambda report: report.public_ips == (PUBLIC_IP,), "a report arrives")


def test_credentials_are_refreshed_when_addresses_cannot_be_read(node: FakeNode) -> None:
    node.region.metadata_faults = {ROLES: (404, ""), "macs/": None}
    node.spawn()
    node.wait_for_log("The agent is ready")
    node.region.metadata_faults = {"macs/": None}
    assert node.wait_for_report(bool, "a signed report arrives").public_ips is None
