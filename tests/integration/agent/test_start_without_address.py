"""If EC2 does not move the IP, the arbiter can allow the service to start without it."""

from __future__ import annotations

from tests.support.agent.fake_node import ME, PUBLIC_IP, FakeNode, wait_until


def test_service_started_without_its_ip_keeps_running(
    node: FakeNode,
) -> None:
    node.patch_timing(METADATA_LAG_SECONDS=1)
    node.region.phase, node.region.reply_reason = "moving", "early"
    node.start()
    assert node.run_action("start").returncode == 0
    assert f"EC2 has not moved {PUBLIC_IP} here yet" in node.log()
    node.write_cluster(resource_state="Started")
    node.region.unreachable_services = ("events", "dynamodb", "url")  # Only IMDS responds.
    reads = node.region.metadata_reads
    wait_until(lambda: node.region.metadata_reads > reads + 3, "the agent polls IMDS")
    assert node.run_action("monitor").returncode == 0
    node.region.unreachable_services, node.region.phase = (), "settled"
    node.region.public_ips = [PUBLIC_IP]
    wait_until(
        lambda: node.status()["last_actions"]["eip"]["address"] == PUBLIC_IP, "the IP arrives"
    )
    assert node.run_action("monitor").returncode == 0
    assert node.region.holder == ME
    state_text = (node.folder / "rsctmp/eip-arbiter-eip.state").read_text()
    assert state_text.startswith(PUBLIC_IP), "the resource agent can now detect a loss by itself"
