"""EC2 does not move the address: the service starts without it, if the arbiter says so."""

from __future__ import annotations

import pytest
from support.agent.fake_node import ME, PUBLIC_IP, FakeNode, wait_until

pytestmark = pytest.mark.long


def test_a_service_runs_without_its_address_and_is_not_stopped_for_want_of_it(
    node: FakeNode,
) -> None:
    node.write_config(metadata_lag_seconds=1)
    node.region.phase, node.region.reply_reason = "moving", "early"
    node.start()
    assert node.run_action("start").returncode == 0
    assert f"EC2 has not moved {PUBLIC_IP} here yet" in node.log()
    node.write_cluster(resource_state="Started")
    node.region.unreachable_services = (
        "events",
        "dynamodb",
        "url",
    )  # nobody but the metadata service tells now
    reads = node.region.metadata_reads
    wait_until(lambda: node.region.metadata_reads > reads + 3, "the address is not here")
    assert node.run_action("monitor").returncode == 0
    node.region.unreachable_services, node.region.phase = (), "settled"
    node.region.public_ips = [PUBLIC_IP]
    wait_until(lambda: node.status()["last_actions"]["eip"]["address"] == PUBLIC_IP, "it has come")
    assert node.run_action("monitor").returncode == 0
    assert node.region.holder == ME
    mark = (node.folder / "rsctmp/eip-arbiter-eip.state").read_text()
    assert mark.startswith(PUBLIC_IP), "without the agent, the resource agent misses it from now on"
