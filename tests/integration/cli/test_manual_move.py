"""The runbook's EC2 command for an outage works, and the arbiter accepts its result."""

from __future__ import annotations

import re
from string import Template

import pytest

from tests import ROOT
from tests.support.cli.manual_move import run_aws_cli
from tests.support.cluster_driver import Cluster
from tests.support.local_arbiter import LocalArbiter

pytestmark = pytest.mark.slow


def build_command(cluster: Cluster, target: str) -> str:
    """Return the runbook's command that moves the cluster's floating IP to a node."""
    address, node = cluster.address, cluster.snapshot.nodes[cluster.instance(target)]
    private_ip = node.private_ip(address.floating_ip)
    runbook = (ROOT / "docs/runbook.md").read_text().replace("\\\n", "")
    (template,) = re.findall(r"^aws ec2 associate-address .*", runbook, re.MULTILINE)
    command = Template(template).substitute(
        ALLOCATION=address.id, INTERFACE=node.interface_id, PRIVATE_IP=private_ip
    )
    return f"{command} --region {cluster.aws.region}"


def test_manually_moved_ip_stays_on_the_target_and_is_recorded_in_the_history(
    cluster: Cluster, local: LocalArbiter
) -> None:
    """Node n1 failed while the arbiter was unavailable, so the arbiter learns of it from n2."""
    local.settle_on_n1(cluster)
    assert cluster.world.holder() == "n1"
    local.now_ms += 16_000  # Instance metadata is no evidence for 15 s after the first grant.
    run_aws_cli(cluster, build_command(cluster, "n2"))
    assert cluster.world.holder() == "n2"
    move_count = len(cluster.moves())
    for for_ms in range(0, 6_000, 1_000):
        local.deliver(
            cluster.claims("n2", state="started", for_ms=for_ms, public_ips=(cluster.public_ip,))
        )
        local.now_ms += 1_000
    assert (cluster.holder, cluster.world.holder()) == ("n2", "n2")
    assert {move.to_instance for move in cluster.moves()[move_count:]} <= {cluster.instance("n2")}
    assert "its instance metadata already shows the IP" in str(cluster.history("grant"))
