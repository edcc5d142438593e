"""How a running agent reacts when the IP leaves or arrives. AWS and Pacemaker are fakes."""

from __future__ import annotations

from tests.support.agent.fake_node import PEER, PUBLIC_IP, FakeNode, wait_until
from tests.support.agent.ocf_actions import start_agent_and_resource, start_in_background

OCF_SUCCESS, OCF_NOT_RUNNING = 0, 7
ALL_ENDPOINTS = ("events", "dynamodb", "url")


def restart_without_aws(node: FakeNode) -> None:
    """Restart the agent while only the metadata service responds."""
    wait_until((node.folder / "state/last-known.json").exists, "the agent saves the state")
    node.stop()
    node.region.unreachable_services = ALL_ENDPOINTS
    node.start()


def wait_for_metadata_polls(node: FakeNode) -> None:
    """Wait until the agent has processed two more responses of the metadata service."""
    expected = node.region.metadata_reads + 3
    wait_until(lambda: node.region.metadata_reads >= expected, "the agent polls the metadata")


def test_agent_refreshes_a_resource_that_is_also_active_on_the_new_node(node: FakeNode) -> None:
    """With multiple-active=block, Pacemaker runs no monitor that would detect the loss."""
    start_agent_and_resource(node)
    node.write_cluster(peer_runs=True)
    node.region.grants_claims = False
    node.region.grant(PEER)
    wait_until(node.calls, "the agent runs crm_resource")
    assert node.calls()[0] == "--refresh --force --resource eip --node n1"


def test_node_is_banned_before_its_first_probe_reports_the_loss(node: FakeNode) -> None:
    """After a restart of Corosync, Pacemaker has no record of the instance that survived here."""
    start_agent_and_resource(node)
    node.region.grants_claims = False
    node.region.grant(PEER)
    node.write_cluster(resource_state="Stopped", peer_runs=True)
    wait_until(
        lambda: node.run_action("monitor").returncode == OCF_NOT_RUNNING, "the probe finds the loss"
    )
    assert any('id="eip-arbiter-merge-eip-on-n1"' in call for call in node.calls("cibadmin"))


def hide_ip_from_the_active_node(node: FakeNode, lag_seconds: int) -> None:
    """Leave the metadata service as the only evidence, and have it show no IP.

    The agent is restarted because it otherwise trusts the last state that it read for 15 s.
    """
    node.patch_timing(METADATA_LAG_SECONDS=lag_seconds)
    start_agent_and_resource(node)
    restart_without_aws(node)
    node.region.public_ips = []
    wait_for_metadata_polls(node)


def test_monitor_succeeds_while_the_metadata_service_may_still_lag(node: FakeNode) -> None:
    hide_ip_from_the_active_node(node, lag_seconds=120)
    assert node.run_action("monitor").returncode == OCF_SUCCESS


def test_monitor_fails_once_the_metadata_service_can_no_longer_lag(node: FakeNode) -> None:
    hide_ip_from_the_active_node(node, lag_seconds=1)
    wait_until(
        lambda: node.run_action("monitor").returncode == OCF_NOT_RUNNING, "the monitor fails"
    )


def test_restarted_agent_accepts_a_manual_move_while_aws_is_unreachable(node: FakeNode) -> None:
    """Only the saved state tells the new agent which IP belongs to the resource."""
    node.region.grant(PEER)
    node.start()
    restart_without_aws(node)
    with start_in_background(node, timeout_ms=20_000) as start:
        wait_until(lambda: "eip" in node.status()["last_actions"], "the start reaches the agent")
        wait_for_metadata_polls(node)
        node.region.public_ips = [PUBLIC_IP]
        _, errors = start.communicate(timeout=60)
    assert start.returncode == OCF_SUCCESS, errors
