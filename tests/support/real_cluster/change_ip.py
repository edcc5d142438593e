"""What `test_change_ip.py` shares with other tests."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor

from eip_arbiter_cli import __version__

from tests.cluster.harness.cluster import Cluster
from tests.cluster.harness.procedures import (
    Procedure,
    follow_new_ip,
)
from tools.lab.emulator.world import Address


def run_replace(cluster: Cluster, new: Address) -> str:
    """Run the command of "Change the Elastic IP", which must have moved the IP when it ends."""
    values = {"203.0.113.10": cluster.client.network.address, "203.0.113.20": new.public_ip}
    page = Procedure(cluster, "changes.md", "Change the Elastic IP", values)
    journal = cluster.aws.journal
    started_at = journal.now()
    versions = {node["agent_version"] for node in cluster.read_status()["nodes"]}
    output = page.run("eip-arbiter join", "2>&1")
    assert ("sha256sum" in output) == (versions != {__version__})
    (move,) = journal.moves(allocation_id=new.allocation_id)
    times = f"{move.at - started_at:.1f} s, and ended after {journal.now() - started_at:.1f} s"
    cluster.log(f"join --replace moved the IP after {times}")
    return output


def replace_ip(cluster: Cluster, new: Address) -> None:
    """Follow "Change the Elastic IP". The client changes its address as soon as the IP moves."""
    # An arbiter of 0.10.0 does not know what restarts, and neither do its agents restart anything.
    announced = {n for each in cluster.read_status()["addresses"] for n in each.get("restarts", ())}
    before = cluster.count_restarts()
    with ThreadPoolExecutor(1) as workstation:
        command = workstation.submit(run_replace, cluster, new)
        follow_new_ip(cluster, new)
        command.result()
        cluster.wait_until_ready()
    assert cluster.count_restarts() - before == (cluster.service.resource in announced)
